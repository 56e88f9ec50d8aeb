//! This machine and its terminal, for the operations of the crate `deploy`.

use std::io;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;

use crate::output;

/// Maximum time for an agent on this machine to accept a connection.
const CONNECT: Duration = Duration::from_secs(1);

/// This machine and its terminal.
pub(crate) struct Here;

impl deploy::Workstation for Here {
    fn note(&self, text: &str) {
        output::note(text);
    }

    fn line(&self, text: &str) -> Result<()> {
        output::line(text)
    }

    fn confirm(&self, text: &str) -> Result<bool> {
        output::confirm(text)
    }

    fn build_output(&self) -> Stdio {
        io::stderr().into()
    }

    fn is_local(&self, agent: SocketAddr) -> bool {
        // With a tunnel to the master, agents seem to be here, but do not listen.
        UdpSocket::bind((agent.ip(), 0)).is_ok()
            && TcpStream::connect_timeout(&agent, CONNECT).is_ok()
    }

    fn is_temporary(&self, agent: SocketAddr) -> bool {
        local::temporary::is_marked(agent)
    }
}
