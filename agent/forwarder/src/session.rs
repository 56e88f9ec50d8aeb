//! Connections of clients: finds an instance for each, and another one if that ends.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use libproc::Security;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::datagrams::tunnel_to;
use crate::frames::Framed;
use crate::instances::Instances;
use crate::peers::{Failure, Peers};
use crate::reachability::Reachability;
use crate::relay::{Link, Stop, Tls, Watch, next_data, now_ms, relay};
use crate::request::{self, Answer, Connect};
use crate::targets::{Chosen, Target, Targets};
use crate::{Backend, Program, Protocol, proxy};

/// Maximum time that a client waits until an instance is ready.
const WAIT: Duration = Duration::from_secs(5);
/// Pause before all instances are tried again.
const RETRY: Duration = Duration::from_millis(50);
/// Maximum time for a new connection of another forwarder to send its request.
const REQUEST: Duration = Duration::from_secs(5);

/// State that all connections share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) targets: Targets,
    pub(crate) instances: Instances,
    pub(crate) peers: Peers,
    pub(crate) security: Security,
    /// Results of the probes of other forwarders.
    pub(crate) reachability: Mutex<Reachability>,
    /// Address at which other forwarders reach this one. `None`: not known yet.
    pub(crate) own: Mutex<Option<SocketAddr>>,
    /// Whether a successor accepts the new connections.
    pub(crate) retired: watch::Sender<bool>,
    /// Number of forwarded flows of datagrams.
    flows: AtomicUsize,
}

/// A client and what it wants.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    /// Number of the service.
    pub(crate) service: u16,
    /// Protocol of the port.
    pub(crate) protocol: Protocol,
    /// Port that the instances serve.
    pub(crate) port: u16,
    /// Address of the client.
    pub(crate) client: SocketAddr,
    /// Address to which the client has connected.
    pub(crate) server: SocketAddr,
}

impl Wanted {
    /// Returns the request of a client that has used the address of a service, whose last two bytes are its number.
    pub(crate) fn at_name(address: SocketAddrV4, protocol: Protocol, client: SocketAddr) -> Wanted {
        Wanted {
            service: address.ip().to_bits() as u16,
            protocol,
            port: address.port(),
            client,
            server: address.into(),
        }
    }
}

/// A connection to an instance.
pub(crate) struct Server {
    pub(crate) link: Link,
    watch: Watch,
    /// Address of its forwarder. `None`: the instance is on this machine.
    peer: Option<SocketAddr>,
    /// Counts the connection, for the choice of the next instance.
    #[expect(dead_code, reason = "counts until it is dropped")]
    chosen: Option<Chosen>,
}

impl Shared {
    pub(crate) fn new(security: Security) -> Shared {
        Shared {
            targets: Targets::default(),
            instances: Instances::default(),
            peers: Peers::new(security.clone()),
            security,
            reachability: Mutex::default(),
            own: Mutex::default(),
            retired: watch::Sender::new(false),
            flows: AtomicUsize::new(0),
        }
    }

    /// Returns the number of forwarded flows of datagrams.
    pub(crate) fn flows(&self) -> usize {
        self.flows.load(Relaxed)
    }

    /// Serves a client that has connected to a published port.
    pub(crate) async fn serve_client(self: Arc<Shared>, stream: TcpStream, wanted: Wanted) {
        if let Some(server) = self.connect(wanted).await {
            self.forward(wanted, Link::Tcp(stream), server).await;
        }
    }

    /// Serves a client that has connected to a port of a program on this machine.
    pub(crate) async fn serve_client_of(
        stream: TcpStream,
        client: SocketAddr,
        program: Arc<Program>,
    ) {
        match program.connect(client).await {
            Ok(server) => {
                let (mut client, mut server) = (Link::Tcp(stream), Link::Tcp(server));
                let _ = relay(&mut client, &mut server, &Watch::new(None)).await; // either side can fail
            }
            Err(error) => tracing::debug!(%error, "a program does not accept connections"),
        }
    }

    /// Connects to an instance that is ready. `None`: there was none in time.
    async fn connect(&self, wanted: Wanted) -> Option<Server> {
        let deadline = Instant::now() + WAIT;
        let mut changes = self.targets.subscribe();
        loop {
            let random = fastrand::u64(..);
            for target in self.targets.candidates(wanted.service, now_ms(), random) {
                if let Some(server) = self.connect_to(&target, wanted).await {
                    return Some(server);
                }
            }
            if Instant::now() >= deadline {
                let Wanted { service, client, .. } = wanted;
                tracing::debug!(service, %client, "no instance is ready");
                return None;
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep(RETRY) => {}
            }
        }
    }

    /// Connects to this instance. `None`: it refuses or is unreachable, and others are tried first for some time.
    pub(crate) async fn connect_to(&self, target: &Arc<Target>, wanted: Wanted) -> Option<Server> {
        let chosen = Some(target.choose());
        match self.reach(&target.backend, wanted).await {
            Ok(server) => Some(Server { chosen, ..server }),
            Err(failure) => {
                self.avoid(target, &failure);
                None
            }
        }
    }

    /// Connects to an instance on any machine.
    async fn reach(&self, backend: &Backend, wanted: Wanted) -> Result<Server, Failure> {
        let connect = Connect {
            service: wanted.service,
            instance: backend.instance.to_string(),
            protocol: wanted.protocol,
            port: wanted.port,
            client: wanted.client,
            server: wanted.server,
        };
        let forwarder = backend.forwarder;
        let is_own = *self.own.lock() == Some(forwarder);
        if is_own {
            let server = self.connect_here(&connect).await;
            return server.map_err(Failure::Refused);
        }
        // Boxed, because the state of a TLS handshake would make the task of every connection several times as large.
        let link = Box::pin(self.peers.open(forwarder, &connect)).await?;
        Ok(Server { link, watch: Watch::new(None), peer: Some(forwarder), chosen: None })
    }

    /// Tries an instance last for some time, because it could not be reached.
    fn avoid(&self, target: &Target, failure: &Failure) {
        let Backend { instance, forwarder, .. } = &target.backend;
        match failure {
            Failure::Refused(answer) => {
                tracing::debug!(%instance, ?answer, "an instance refuses a connection");
                if *answer == Answer::Denied {
                    self.reachability.lock().suspect(*forwarder);
                }
                target.avoid_after_refusal(now_ms());
            }
            Failure::Unreachable(error) => {
                tracing::warn!(%forwarder, %error, "could not reach the forwarder of another machine: new connections \
                     prefer other machines for 10 s");
                self.targets.unreachable(*forwarder, now_ms());
                self.reachability.lock().suspect(*forwarder);
            }
        }
    }

    /// Connects to an instance on this machine.
    async fn connect_here(&self, connect: &Connect) -> Result<Server, Answer> {
        let port = (connect.protocol, connect.port);
        let admitted = self.instances.admit(&connect.instance, port, now_ms());
        let (open, program) = admitted?;
        let (link, open) = match connect.protocol {
            Protocol::Tcp => {
                let connecting = async {
                    let mut stream = program.connect(connect.client).await?;
                    if program.proxy {
                        let header = proxy::header(connect.client, connect.server);
                        stream.write_all(&header).await?;
                    }
                    io::Result::Ok(stream)
                };
                let stream = connecting.await.map_err(|_| Answer::Refused)?;
                (Link::Tcp(stream), Some(open))
            }
            Protocol::Udp => (Link::Tunnel(tunnel_to(program, open)), None),
        };
        Ok(Server { link, watch: Watch::new(open), peer: None, chosen: None })
    }

    /// Forwards data until the connection ends. If the instance ends before, another one takes over between two requests.
    /// Returns the client's end of a connection that has ended regularly.
    async fn forward(&self, wanted: Wanted, mut client: Link, mut server: Server) -> Option<Link> {
        loop {
            let stop = relay(&mut client, &mut server.link, &server.watch).await;
            let request = match stop {
                Ok(()) => {
                    if let Some(peer) = server.peer {
                        self.peers.give_back(peer, server.link);
                    }
                    return Some(client);
                }
                Err(Stop::Failed) => return None,
                Err(Stop::Moved(request)) => request,
                Err(Stop::Closed) => {
                    drop(server); // the instance may end
                    next_data(&mut client).await?
                }
            };
            server = self.connect(wanted).await?;
            server.link.write_all(&request).await.ok()?;
            server.link.flush().await.ok()?;
        }
    }

    /// Serves another forwarder, whose clients want to reach instances on this machine.
    pub(crate) async fn serve_peer(self: Arc<Shared>, mut stream: TcpStream) {
        if let Some(config) = self.security.tls_server() {
            let accepted = timeout(REQUEST, TlsAcceptor::from(config).accept(stream)).await;
            let Ok(Ok(stream)) = accepted else { return };
            let mut stream = Box::new(TlsStream::from(stream));
            while let Some(connect) = self.next_request(&mut stream).await {
                let Some((wanted, server)) = self.answer(&mut stream, &connect).await else {
                    continue;
                };
                let client = Link::Tls(Framed::new(stream));
                let Some(Link::Tls(client)) = self.forward(wanted, client, server).await else {
                    return;
                };
                match client.finished() {
                    Some(again) => stream = again,
                    None => return,
                }
            }
            return;
        }
        let request = async {
            let challenge = request::challenge(&mut stream, &self.security).await?;
            request::receive(&mut stream, &challenge, &self.security).await
        };
        let Ok(Ok(connect)) = timeout(REQUEST, request).await else {
            return;
        };
        if let Some((wanted, server)) = self.answer(&mut stream, &connect).await {
            self.forward(wanted, Link::Tcp(stream), server).await;
        }
    }

    /// Waits for the next client of a connection between forwarders. `None`: the connection ends.
    async fn next_request(&self, stream: &mut Tls) -> Option<Connect> {
        let mut retired = self.retired.subscribe();
        tokio::select! {
            request = request::receive(stream, &[], &self.security) => request.ok(),
            _ = retired.wait_for(|retired| *retired) => None, // the other side connects to the successor
        }
    }

    /// Connects to an instance on this machine, and answers the request of another forwarder. `None`: it is refused.
    async fn answer<S: tokio::io::AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        connect: &Connect,
    ) -> Option<(Wanted, Server)> {
        let connected = self.connect_here(connect).await;
        let answer = connected.as_ref().err().copied();
        let told = request::answer(stream, answer.unwrap_or(Answer::Connected)).await;
        told.ok()?;
        let wanted = Wanted {
            service: connect.service,
            protocol: connect.protocol,
            port: connect.port,
            client: connect.client,
            server: connect.server,
        };
        Some((wanted, connected.ok()?))
    }
}

/// Counts a flow of datagrams until it is dropped.
pub(crate) struct Counted<'a>(&'a Shared);

impl Counted<'_> {
    pub(crate) fn new(shared: &Shared) -> Counted<'_> {
        shared.flows.fetch_add(1, Relaxed);
        Counted(shared)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.flows.fetch_sub(1, Relaxed);
    }
}
