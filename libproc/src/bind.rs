//! Starts a node: opens its port and starts its workers.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use futures_util::future::Either;

use crate::NodeExtension;
use crate::env;
use crate::extension::Extension;
use crate::host_thread::HostThread;
use crate::limits::Limits;
use crate::names;
use crate::net::{Listener, Unregistered};
use crate::node::{Daemon, Inner, Node};
use crate::security::{
    Delegation, Key, NODE_SECRET, PENDING_MAX, PendingConnections, Rank, Scheme, Security,
    SecurityError,
};
use crate::task::{boxed, either, spawn_task};
use crate::timer::Alarms;
use crate::transport;
use crate::worker;

/// Pause after a failed `accept`, which usually means that file descriptors have run out.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// Configures a [`Node`]. Created by [`Node::builder`], completed by [`bind`](NodeBuilder::bind).
#[derive(Debug, Clone)]
pub struct NodeBuilder {
    workers: Option<usize>,
    reserves_worker: bool,
    has_substitutes: bool,
    advertise: Option<SocketAddr>,
    pub(crate) limits: Limits,
    pub(crate) extension: <NodeExtension as Extension>::Options,
    /// `None`: that of the environment.
    security: Option<Security>,
    pending_connections: usize,
    local_users: bool,
}

/// # Programs without full trust
/// Let programs that the daemon starts, and other users of the machine, send only some messages.
impl Daemon<'_> {
    /// Creates credentials for a program that this node starts and does not fully trust. They allow
    /// it to communicate with this node only. The program passes them to [`Security::delegated`].
    /// `label` identifies the program, for example by its id.
    ///
    /// The credentials remain valid when the secret or certificates of this node are replaced. They
    /// authenticate connections without encrypting them, so the program must run on the same
    /// machine.
    ///
    /// # Errors
    /// If the label is longer than 255 bytes, or the credentials of this node are themselves
    /// delegated.
    pub fn delegate(&self, label: &str) -> Result<Delegation, SecurityError> {
        self.0.delegations().delegate(self.0.security(), self.0.address(), label)
    }

    /// Sets the key from which [delegated](Daemon::delegate) credentials are derived, so that they
    /// stay valid for a node that is restarted at the same address. By default, the key is random.
    ///
    /// # Errors
    /// If the key is shorter than 16 bytes or longer than 4 KiB.
    pub fn delegation_key(&self, key: &[u8]) -> Result<(), SecurityError> {
        self.0.delegations().set_key(key, self.0.security())
    }

    /// Returns the keys of credentials that a node of an earlier version has delegated with this
    /// label. It derived them from the shared secret: pass them to
    /// [`accept_delegate`](Daemon::accept_delegate) when the secret has been replaced.
    pub fn earlier_delegate_keys(&self, label: &str) -> Vec<Vec<u8>> {
        let derived = |key: &Key| key.delegated(self.0.address(), label).bytes().to_vec();
        match self.0.security().scheme() {
            Scheme::Secret(secret) => secret.keys.keys.iter().map(derived).collect(),
            Scheme::None | Scheme::Tls(_) => Vec::new(),
        }
    }

    /// Returns the key of the credentials that a node at `address` with this [key](Daemon::delegation_key) has
    /// delegated with this label. Pass it to [`accept_delegate`](Daemon::accept_delegate) when the address of the node
    /// has changed.
    ///
    /// # Errors
    /// If the key is shorter than 16 bytes or longer than 4 KiB.
    pub fn delegated_key(
        key: &[u8],
        address: SocketAddr,
        label: &str,
    ) -> Result<Vec<u8>, SecurityError> {
        Ok(Key::new(key)?.delegated(address, label).bytes().to_vec())
    }

    /// Accepts credentials that a node of an earlier version, or at an earlier address, has delegated with this label.
    /// Replaces the keys that were accepted before; without `keys`, none are accepted any more.
    ///
    /// # Errors
    /// If a key is shorter than 16 bytes or longer than 4 KiB.
    pub fn accept_delegate(
        &self,
        label: &str,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), SecurityError> {
        self.0.delegations().accept(label, keys)
    }

    /// Declares that a program with [delegated](Daemon::delegate) credentials listens at `address`.
    /// Required if the program has connected only to a previous run of this node.
    pub fn expect_delegate(&self, address: SocketAddr) {
        // Fails only if a member of the cluster has taken the address.
        let _ = self.0.known_addresses().claimed(address, Rank::Delegate);
    }
}

impl NodeBuilder {
    pub(crate) fn new() -> NodeBuilder {
        NodeBuilder {
            workers: None,
            reserves_worker: false,
            has_substitutes: false,
            advertise: None,
            limits: Limits::default(),
            extension: Default::default(),
            security: None,
            pending_connections: PENDING_MAX,
            local_users: false,
        }
    }

    /// Number of worker threads (default: one per core, or one on a runtime with a single thread).
    /// Inside [`run_alone`](crate::run_alone) there is always one.
    #[must_use]
    pub fn workers(mut self, workers: usize) -> NodeBuilder {
        self.workers = Some(workers);
        self
    }

    /// Reserves the first worker for connections, cluster membership and processes that are
    /// [pinned](Node::spawn_pinned) to it. Peers then do not lose this node while its handlers block. In return, each
    /// message from the network has to wake another thread. No effect on a node with one worker.
    #[must_use]
    pub fn reserve_worker(mut self) -> NodeBuilder {
        self.reserves_worker = true;
        self
    }

    /// Like [`reserve_worker`](NodeBuilder::reserve_worker), and starts a substitute for each other worker that a
    /// handler blocks. For a node that ends with its program: a shutdown does not drop its pending futures.
    #[doc(hidden)]
    #[must_use]
    pub fn substitute_workers(mut self) -> NodeBuilder {
        self.has_substitutes = true;
        self.reserve_worker()
    }

    /// Address that peers use to reach this node, if it differs from the bound one.
    ///
    /// A peer that has dialed another address of this node treats both as one node, with one connection. Process
    /// addresses with the two lead to the same process, but are not equal.
    #[must_use]
    pub fn advertise(mut self, address: SocketAddr) -> NodeBuilder {
        self.advertise = Some(address);
        self
    }

    /// Authentication and encryption of connections (default: [`Security::from_env`]).
    #[must_use]
    pub fn security(mut self, security: Security) -> NodeBuilder {
        self.security = Some(security);
        self
    }

    /// Maximum number of connections that have not authenticated yet (default: 256). Beyond it, the
    /// oldest one is closed.
    #[must_use]
    pub fn pending_connections(mut self, most: usize) -> NodeBuilder {
        self.pending_connections = most;
        self
    }

    /// Use [`pending_connections`](NodeBuilder::pending_connections).
    #[must_use]
    #[deprecated(note = "use `pending_connections`")]
    pub fn strangers(self, most: usize) -> NodeBuilder {
        self.pending_connections(most)
    }

    /// Identifies callers from this machine [by their user
    /// id](crate::security::Caller::local_user) even if they have credentials, for nodes that grant different rights to
    /// different users. An address on which another user listens is then not accepted as the caller's own. The
    /// [gate](crate::security::Gate::other_users) decides which users are served without credentials.
    #[must_use]
    pub fn local_users(mut self) -> NodeBuilder {
        self.local_users = true;
        self
    }

    /// Starts the node on `address`. See [`Node::bind`].
    ///
    /// # Errors
    /// As for [`Node::bind`].
    pub fn bind(self, address: impl fmt::Display) -> impl Future<Output = io::Result<Node>> + Send {
        boxed(self.start_at(address.to_string()))
    }

    async fn start_at(self, address: String) -> io::Result<Node> {
        let security = self.security.map_or_else(Security::from_env, Ok).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("invalid {NODE_SECRET}: {error}"))
        })?;
        // Clients also bind a network address, but with any free port. They give the notice when they refuse someone.
        let is_server = !address.ends_with(":0");
        let listener = listen_at(&address).await?;
        let bound = listener.local_addr()?;
        let address = self.advertise.unwrap_or_else(|| reachable(bound));
        let mut inner = Inner::new(address, u64::from_ne_bytes(env::secure_random()), self.limits);
        inner.security = security;
        inner.local_users = self.local_users;
        inner.pending_connections = PendingConnections::new(self.pending_connections);
        let node = Node::from_inner(inner);
        if is_server {
            node.give_notice(bound);
        }
        let thread = HostThread::of_this_task();
        let workers = match thread.has_arbiters() {
            true => self.workers.unwrap_or_else(|| thread.default_workers()),
            false => 1,
        };
        // Processes can be spawned on a worker before it runs.
        for number in 0..workers {
            node.pool().shared(number);
        }
        if self.reserves_worker && workers > 1 {
            node.pool().reserve_first();
        }
        let port = Port::new(node.clone(), listener.unregister()?);
        let host = node.clone();
        let start = move || {
            start_workers(&host, workers, self.has_substitutes);
            spawn_task(Alarms::run(host.clone()));
            spawn_task(listen(host, port));
        };
        thread.start(&node, start).await?;
        if let Err(error) = NodeExtension::bound(&node, self.extension) {
            node.shutdown().await;
            return Err(error);
        }
        Ok(node)
    }
}

/// Binds the first address that `address` resolves to and that can be bound.
async fn listen_at(address: &str) -> io::Result<Listener> {
    let invalid = |error: io::Error| {
        let text = match error.kind() {
            io::ErrorKind::InvalidInput => {
                format!("`{address}` is not an address of the form ip:port or host:port")
            }
            _ => format!("cannot find the host of `{address}`: {error}"),
        };
        io::Error::new(io::ErrorKind::InvalidInput, text)
    };
    let addresses = names::look_up(address.to_owned()).await.map_err(invalid)?;
    let mut failed = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match Listener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) => failed = cannot_listen(address, &error),
        }
    }
    Err(failed)
}

/// Adds the address to an error of the operating system, and what can be done about it.
fn cannot_listen(address: SocketAddr, error: &io::Error) -> io::Error {
    let advice = match error.kind() {
        io::ErrorKind::AddrInUse if address.port() != 0 => {
            "; stop the program that uses this port, or choose another port (0 selects a free one)"
        }
        io::ErrorKind::AddrNotAvailable => "; this machine does not have this IP address",
        io::ErrorKind::PermissionDenied => "; choose a port above 1023, or run the program as root",
        _ => "",
    };
    let text = format!("cannot listen on {address}: {error}{advice}");
    io::Error::new(error.kind(), text)
}

/// Starts one worker on this thread, and the others on threads of their own.
fn start_workers(node: &Node, workers: usize, has_substitutes: bool) {
    worker::start(node.clone(), 0);
    if has_substitutes && workers > 1 {
        return worker::on_new_thread(node, move |node| {
            spawn_task(worker::keep_workers(node, workers - 1))
        });
    }
    for number in 1..workers {
        worker::on_new_thread(node, move |node| worker::start(node, number));
    }
}

/// The open port of a node. [`Node::shutdown`] waits until it is closed.
struct Port {
    listener: Option<Unregistered>,
    node: Node,
}

impl Port {
    fn new(node: Node, listener: Unregistered) -> Port {
        node.inner().port_open.send_replace(true);
        let listener = Some(listener);
        Port { listener, node }
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        drop(self.listener.take());
        self.node.inner().port_open.send_replace(false);
    }
}

async fn listen(node: Node, mut port: Port) {
    let mut down = node.down();
    let _serving = node.pool().serving(node.number());
    let listener = port.listener.take().map(Unregistered::register);
    let Some(Ok(listener)) = listener else {
        return tracing::error!("could not listen on the port of the node");
    };
    loop {
        let accepted = either(down.wait_for(|down| *down), listener.accept()).await;
        let Either::Right(accepted) = accepted else {
            return; // closes the listener, and then drops `port`
        };
        match accepted {
            Ok(stream) => spawn_task(transport::accept(node.clone(), stream)),
            Err(error) => {
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(ACCEPT_AGAIN).await;
            }
        }
    }
}

/// Returns the address that peers can use. If all interfaces were bound, that of the default route.
fn reachable(bound: SocketAddr) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }
    let documentation = std::net::Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
    let of_ipv6 = || bound.is_ipv6().then(|| source_ip((documentation, 9).into()).ok())?;
    let ip = outward().or_else(of_ipv6).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    SocketAddr::new(ip, bound.port())
}

/// Returns the source address that the kernel chooses for connections to `other`. Sends nothing.
///
/// # Errors
/// Fails if there is no route to it.
pub fn source_ip(other: SocketAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind(if other.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect(other)?;
    Ok(socket.local_addr()?.ip())
}

/// Returns this machine's address on the default route, if there is one.
pub(crate) fn outward() -> Option<IpAddr> {
    let ip = source_ip((Ipv4Addr::new(192, 0, 2, 1), 9).into()).ok()?;
    (!ip.is_unspecified()).then_some(ip)
}
