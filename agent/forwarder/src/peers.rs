//! Connections to the forwarders of other machines, and to programs.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use libproc::Security;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsConnector, TlsStream};

use crate::frames::Framed;
use crate::relay::{Link, Tls};
use crate::request::{self, Answer, Connect};
use crate::{PeerFailure, socket_options};

/// Maximum time to connect to a machine or a program. After it, clients try another instance.
pub(crate) const CONNECT: Duration = Duration::from_secs(1);
/// Maximum time for another forwarder to answer. It includes the connection to the program.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum number of unused TLS connections to one machine.
const IDLE_MAX: usize = 64;
/// Time for which unused TLS connections are kept.
const IDLE: Duration = Duration::from_secs(60);

/// Why an instance could not be reached.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Its forwarder has refused the connection.
    Refused(Answer),
    /// Its forwarder does not answer.
    Unreachable(io::Error),
}

/// Connections to other forwarders.
#[derive(Debug)]
pub(crate) struct Peers {
    security: Security,
    /// Unused TLS connections, by address.
    idle: Mutex<HashMap<SocketAddr, Vec<Idle>>>,
}

#[derive(Debug)]
struct Idle {
    stream: Tls,
    since: Instant,
}

impl Peers {
    pub(crate) fn new(security: Security) -> Peers {
        Peers { security, idle: Mutex::default() }
    }

    /// Asks a forwarder to connect to one of its instances. Also returns whether that is a host.
    pub(crate) async fn open(
        &self,
        to: SocketAddr,
        connect: &Connect,
    ) -> Result<(Link, bool), Failure> {
        while let Some(mut stream) = self.take_idle(to) {
            // The other side may have closed it meanwhile.
            match timeout(CONNECT, request::ask(&mut stream, connect, &[], &self.security)).await {
                Ok(Ok(answer)) => return self.answered(answer, Stream::Tls(stream), to),
                Ok(Err(_)) => {}
                Err(_) => break, // a new connection shows whether the machine is slow or lost
            }
        }
        let asked = timeout(ANSWER, self.ask(to, connect)).await;
        let asked = asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let (answer, stream) = asked.map_err(Failure::Unreachable)?;
        self.answered(answer, stream, to)
    }

    /// Checks that a new connection to a forwarder works, with a request for an instance that does not exist.
    pub(crate) async fn probe(&self, from: SocketAddr, to: SocketAddr) -> Result<(), PeerFailure> {
        let connect = Connect::probe(from, to);
        match timeout(ANSWER, self.ask(to, &connect)).await {
            Ok(Ok((Answer::Denied, _))) => Err(PeerFailure::Denied),
            Ok(Ok(_)) => Ok(()),
            // An invalid answer, or a failed TLS handshake.
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Err(PeerFailure::Denied)
            }
            Ok(Err(_)) | Err(_) => Err(PeerFailure::NoAnswer),
        }
    }

    async fn ask(&self, to: SocketAddr, connect: &Connect) -> io::Result<(Answer, Stream)> {
        let mut stream = dial(to).await?;
        if let Some(config) = self.security.tls_client() {
            let name = ServerName::IpAddress(to.ip().into());
            let connector = TlsConnector::from(config);
            let stream = connector.connect(name, stream).await?;
            let mut stream = Box::new(TlsStream::from(stream));
            let answer = request::ask(&mut stream, connect, &[], &self.security).await?;
            return Ok((answer, Stream::Tls(stream)));
        }
        let challenge = request::challenged(&mut stream, &self.security).await?;
        let answer = request::ask(&mut stream, connect, &challenge, &self.security).await?;
        Ok((answer, Stream::Tcp(stream)))
    }

    fn answered(
        &self,
        answer: Answer,
        stream: Stream,
        to: SocketAddr,
    ) -> Result<(Link, bool), Failure> {
        let is_host = answer == Answer::ConnectedToHost;
        match (if is_host { Answer::Connected } else { answer }, stream) {
            (Answer::Connected, Stream::Tcp(stream)) => Ok((Link::Tcp(stream), is_host)),
            (Answer::Connected, Stream::Tls(stream)) => {
                Ok((Link::Tls(Framed::new(stream)), is_host))
            }
            (answer, Stream::Tls(stream)) => {
                self.keep(to, stream);
                Err(Failure::Refused(answer))
            }
            (answer, Stream::Tcp(_)) => Err(Failure::Refused(answer)),
        }
    }

    /// Keeps a connection for the next client, if the last one has ended regularly.
    pub(crate) fn give_back(&self, to: SocketAddr, link: Link) {
        if let Link::Tls(stream) = link
            && let Some(stream) = stream.finished()
        {
            self.keep(to, stream);
        }
    }

    fn keep(&self, to: SocketAddr, stream: Tls) {
        let mut idle = self.idle.lock();
        let idle = idle.entry(to).or_default();
        if idle.len() < IDLE_MAX {
            let since = Instant::now();
            idle.push(Idle { stream, since });
        }
    }

    /// Takes the connection that was used last, so that others can be closed.
    fn take_idle(&self, to: SocketAddr) -> Option<Tls> {
        let mut idle = self.idle.lock();
        Some(idle.get_mut(&to)?.pop()?.stream)
    }

    /// Closes connections that have not been used for some time.
    pub(crate) fn close_idle(&self) {
        self.idle.lock().retain(|_, idle| {
            idle.retain(|idle| idle.since.elapsed() < IDLE);
            !idle.is_empty()
        });
    }
}

enum Stream {
    Tcp(TcpStream),
    Tls(Tls),
}

/// Connects to a forwarder or a program.
pub(crate) async fn dial(to: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(CONNECT, TcpStream::connect(to)).await??;
    socket_options::set_outgoing(&stream, to);
    Ok(stream)
}
