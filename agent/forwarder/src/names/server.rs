//! Receives the DNS queries of one container, over UDP and TCP.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use dns_message::Transport;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::answers::{Decision, decide, failure};
use super::upstream::{self, DATAGRAM_MAX};
use crate::ContainerNetwork;
use crate::session::Shared;

/// Maximum number of queries of a container that wait for other name servers. Each needs a file descriptor.
const WAITING_MAX: usize = 256;
/// Maximum number of its connections. Further ones wait to be accepted.
const CONNECTIONS_MAX: usize = 32;
/// Maximum time for a client to send a query over a connection, or to read the answer.
const IDLE: Duration = Duration::from_secs(10);
/// Pause after a failure to accept a connection, such as without free file descriptors.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// The name server of one container.
#[derive(Debug)]
pub(crate) struct NameServer {
    shared: Arc<Shared>,
    container: ContainerNetwork,
    waiting: Arc<Semaphore>,
}

impl NameServer {
    pub(crate) fn new(shared: Arc<Shared>, container: ContainerNetwork) -> Arc<NameServer> {
        Arc::new(NameServer { shared, container, waiting: Arc::new(Semaphore::new(WAITING_MAX)) })
    }

    /// Answers queries over UDP until the future is dropped.
    pub(crate) async fn serve_datagrams(self: Arc<Self>, socket: UdpSocket) {
        let (socket, mut buffer) = (Arc::new(socket), vec![0; DATAGRAM_MAX]);
        loop {
            // Errors are reports about earlier answers that a client has refused.
            let Ok((size, client)) = socket.recv_from(&mut buffer).await else { continue };
            let query = &buffer[..size];
            let answer = match self.decide(query, Transport::Udp) {
                Decision::Answer(answer) => Some(answer),
                Decision::Ignore => None,
                Decision::PassOn => match self.waiting.clone().try_acquire_owned() {
                    Err(_) => failure(query, Transport::Udp),
                    Ok(permit) => {
                        let (server, socket, query) =
                            (self.clone(), socket.clone(), query.to_vec());
                        tokio::spawn(async move {
                            if let Some(answer) = server.pass_on(&query, Transport::Udp).await {
                                let _ = socket.send_to(&answer, client).await; // datagrams can be lost
                            }
                            drop(permit);
                        });
                        None
                    }
                },
            };
            if let Some(answer) = answer {
                let _ = socket.send_to(&answer, client).await; // datagrams can be lost
            }
        }
    }

    /// Answers queries over TCP until the future is dropped.
    pub(crate) async fn serve_connections(self: Arc<Self>, listener: TcpListener) {
        let open = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(permit) = open.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(FULL_PAUSE).await;
                continue;
            };
            let server = self.clone();
            tokio::spawn(async move {
                let _ = server.serve_connection(stream).await; // ends when the client disconnects
                drop(permit);
            });
        }
    }

    async fn serve_connection(&self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let query = timeout(IDLE, upstream::receive(&mut stream)).await??;
            let answer = match self.decide(&query, Transport::Tcp) {
                Decision::Answer(answer) => Some(answer),
                Decision::PassOn => self.pass_on(&query, Transport::Tcp).await,
                Decision::Ignore => None,
            };
            let Some(answer) = answer else { return Ok(()) };
            timeout(IDLE, upstream::send(&mut stream, &answer)).await??;
        }
    }

    fn decide(&self, query: &[u8], transport: Transport) -> Decision {
        let place = (&self.container.viewer, self.container.services);
        decide(&self.shared.directory.read(), place, query, transport)
    }

    async fn pass_on(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let servers = match &self.container.upstream[..] {
            [] => self.shared.name_servers.current(),
            own => own.to_vec(),
        };
        let answer = upstream::ask(&servers, query, transport).await;
        answer.or_else(|| failure(query, transport))
    }
}
