//! Tells commands on this machine which agents lose their volumes when their cluster ends.
//!
//! The cluster holds an abstract Unix socket with the address of each such agent. The system closes it with the
//! process.

use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{self, UnixDatagram};

fn name(agent: SocketAddr) -> std::io::Result<net::SocketAddr> {
    net::SocketAddr::from_abstract_name(format!("tepui-temporary-{agent}"))
}

/// Marks an agent as temporary, until the socket is dropped. `None`: it is already marked.
pub(crate) fn mark(agent: SocketAddr) -> Option<UnixDatagram> {
    UnixDatagram::bind_addr(&name(agent).ok()?).ok()
}

/// Returns whether the agent at an address belongs to a temporary cluster on this machine.
pub fn is_marked(agent: SocketAddr) -> bool {
    let connect = || UnixDatagram::unbound()?.connect_addr(&name(agent)?);
    connect().is_ok()
}
