//! Options of forwarded TCP connections. Each option costs a system call, which matters for short connections.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt;

/// Silence after which a connection is checked, interval of the checks, and number of failed ones after which it
/// breaks: 60 s in total.
const KEEPALIVE: (Duration, Duration, u32) = (Duration::from_secs(30), Duration::from_secs(10), 3);
/// Maximum time until the other side confirms data, in milliseconds.
const UNCONFIRMED_MS: u32 = 60_000;

/// Makes a socket send data without delay, and notice when the other machine has failed. If it listens, the connections
/// that arrive from now on inherit that.
pub(crate) fn set(socket: &impl AsFd) {
    let (idle, interval, count) = KEEPALIVE;
    // These calls fail only if the connection has just ended.
    let _ = sockopt::set_tcp_nodelay(socket, true);
    let _ = sockopt::set_socket_keepalive(socket, true);
    let _ = sockopt::set_tcp_keepidle(socket, idle);
    let _ = sockopt::set_tcp_keepintvl(socket, interval);
    let _ = sockopt::set_tcp_keepcnt(socket, count);
    let _ = sockopt::set_tcp_user_timeout(socket, UNCONFIRMED_MS);
}

/// Like [`set`], for a connection to `to`. A connection to a loopback address needs no checks: the kernel closes it
/// when the other process exits.
pub(crate) fn set_outgoing(socket: &impl AsFd, to: SocketAddr) {
    if to.ip().is_loopback() {
        let _ = sockopt::set_tcp_nodelay(socket, true);
    } else {
        set(socket);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::bound::{Bound, Protocol};

    #[test]
    fn accepted_connections_inherit_all_options() {
        let opened = Bound::open(Protocol::Tcp, ([127, 0, 0, 1], 0).into()).unwrap();
        let inherited = TcpListener::bind("127.0.0.1:0").unwrap();
        for bound in [opened, Bound::of(Protocol::Tcp, inherited.into())] {
            let Bound::Tcp(listener) = bound else {
                panic!("{bound:?}");
            };
            listener.set_nonblocking(false).unwrap();
            let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (stream, _) = listener.accept().unwrap();
            assert!(stream.nodelay().unwrap() && sockopt::socket_keepalive(&stream).unwrap());
            let keepalive = (
                sockopt::tcp_keepidle(&stream).unwrap(),
                sockopt::tcp_keepintvl(&stream).unwrap(),
                sockopt::tcp_keepcnt(&stream).unwrap(),
            );
            assert_eq!(keepalive, KEEPALIVE);
            assert_eq!(sockopt::tcp_user_timeout(&stream), Ok(UNCONFIRMED_MS));
        }
    }
}
