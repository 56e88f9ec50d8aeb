//! Leads datagrams to programs, and their answers back.
//!
//! Each client has a socket of its own on the machine of the program, so the program can tell clients apart by their
//! address. The datagrams of all clients of an instance share a connection between forwarders, their *tunnel*.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use networks::ConnectionTable;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, DuplexStream,
};
use tokio::net::UdpSocket;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::instances::Open;
use crate::relay::now_ms;
use crate::session::{Counted, Shared, Wanted};
use crate::targets::Target;
use crate::{Program, Protocol};

/// Time without a datagram after which a client or a tunnel is forgotten. DNS, logs and games send more often.
const IDLE: Duration = Duration::from_secs(60);
/// Time for which programs can still answer after the forwarder of the clients has closed a tunnel.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// Maximum number of clients of a program or a published port. Those that have been idle for the longest time are
/// forgotten.
const CLIENTS_MAX: usize = 4_096;
/// Maximum number of tunnels of a socket, each to one port of an instance. Datagrams that need another one are dropped.
const TUNNELS_MAX: usize = 4_096;
/// Maximum size of a datagram in bytes.
const DATAGRAM_MAX: usize = 1 << 16;
/// Maximum time that a datagram waits until an instance is ready, in milliseconds.
const WAIT_MS: u64 = 5_000;
/// Maximum number of datagrams that wait until an instance is ready. Others are dropped.
const WAITING_MAX: usize = 4_096;
/// Pause before another instance is tried.
const RETRY: Duration = Duration::from_millis(10);
/// Maximum number of datagrams that wait for a tunnel. Others are dropped.
const QUEUE: usize = 256;
/// Length of the header of a datagram in a tunnel: its kind, the address and the port of the client, and its size.
const HEADER: usize = 1 + 16 + 2 + 2;

/// A datagram to or from a client.
#[derive(Debug)]
struct Datagram {
    kind: Kind,
    client: SocketAddr,
    data: Vec<u8>,
    /// Time until which an instance is searched for it.
    until_ms: u64,
}

impl Datagram {
    fn new(kind: Kind, client: SocketAddr, data: Vec<u8>) -> Datagram {
        Datagram { kind, client, data, until_ms: now_ms() + WAIT_MS }
    }
}

/// What the receiver of a datagram in a tunnel does with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Kind {
    /// Delivers it to the program or the client.
    Deliver = 0,
    /// Sends it to another instance, because this one does not accept it. The tunnel only returns the last answers.
    Return = 1,
}

/// Sends a datagram through a tunnel.
async fn send(to: &mut (impl AsyncWrite + Unpin), datagram: &Datagram) -> io::Result<()> {
    let Datagram { kind, client, data, .. } = datagram;
    let ip = match client.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let size = u16::try_from(data.len()).map_err(io::Error::other)?;
    let mut message = Vec::with_capacity(HEADER + data.len());
    message.push(*kind as u8);
    message.extend(ip.octets());
    message.extend(client.port().to_be_bytes());
    message.extend(size.to_be_bytes());
    message.extend(data);
    to.write_all(&message).await?;
    to.flush().await
}

/// Receives the next datagram of a tunnel. `None`: the tunnel ends.
async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Datagram>> {
    let kind = match from.read_u8().await {
        Ok(0) => Kind::Deliver,
        Ok(1) => Kind::Return,
        Ok(_) => return Err(ErrorKind::InvalidData.into()),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    };
    let ip = Ipv6Addr::from_bits(from.read_u128().await?).to_canonical();
    let client = SocketAddr::new(ip, from.read_u16().await?);
    let mut data = vec![0; from.read_u16().await?.into()];
    from.read_exact(&mut data).await?;
    Ok(Some(Datagram::new(kind, client, data)))
}

/// A client of a published port that has sent a datagram recently.
struct Route {
    /// Tunnel to the instance of the client.
    tunnel: mpsc::Sender<Datagram>,
    /// Time of its last datagram.
    last_ms: u64,
}

/// Datagrams for which another instance is searched, with their destination.
type Returned = mpsc::Sender<(Wanted, Datagram)>;

/// Returns a function that finds the destination of a datagram that a firewall rule has led to `entry`. It asks the
/// kernel for each datagram, because a client can reuse its port for another destination.
pub(crate) fn redirected(
    mut table: ConnectionTable,
    entry: SocketAddr,
) -> impl FnMut(SocketAddr) -> Option<Wanted> {
    let mut has_warned = false;
    move |client| {
        let (SocketAddr::V4(from), SocketAddr::V4(entry)) = (client, entry) else {
            return None;
        };
        match table.original_destination(from, entry) {
            Ok(to) => (to != entry).then(|| Wanted::at_name(to, Protocol::Udp, client)),
            Err(error) => {
                if error.kind() != ErrorKind::NotFound && !std::mem::replace(&mut has_warned, true)
                {
                    tracing::error!(%error, "dropping datagrams to services, because their destination is unknown: run \
                         `modprobe nf_conntrack_netlink`");
                }
                None
            }
        }
    }
}

/// Leads the datagrams that arrive at a socket to instances of services, until the future is dropped. `destination`
/// returns the service and port for the datagram of a client. A client stays with its instance while that accepts
/// datagrams.
pub(crate) async fn forward_to_services(
    socket: Arc<UdpSocket>,
    shared: Arc<Shared>,
    mut destination: impl FnMut(SocketAddr) -> Option<Wanted>,
) {
    // By client, service and port.
    let mut clients: HashMap<(SocketAddr, u16, u16), Route> = HashMap::new();
    // By instance and port.
    let mut tunnels: HashMap<(Arc<str>, u16), mpsc::Sender<Datagram>> = HashMap::new();
    let (returned, mut again): (Returned, _) = mpsc::channel(QUEUE);
    let mut buffer = vec![0; DATAGRAM_MAX];
    loop {
        let (wanted, datagram) = tokio::select! {
            Some(returned) = again.recv() => returned,
            received = socket.recv_from(&mut buffer) => {
                // Errors are reports about earlier answers that a client has refused.
                let Ok((size, client)) = received else { continue };
                let Some(wanted) = destination(client) else { continue };
                (wanted, Datagram::new(Kind::Deliver, client, buffer[..size].to_vec()))
            }
        };
        let (client, last_ms) = (datagram.client, now_ms());
        let flow = (client, wanted.service, wanted.port);
        let unsent = match clients.get_mut(&flow) {
            None => Some(datagram),
            Some(route) => {
                route.last_ms = last_ms;
                enqueue(&route.tunnel, datagram)
            }
        };
        let Some(datagram) = unsent.filter(|it| last_ms < it.until_ms) else {
            continue;
        };
        let random = fastrand::u64(..);
        let targets = shared.targets.candidates(wanted.service, last_ms, random);
        let Some(target) = targets.first() else {
            try_again(&returned, wanted, datagram);
            continue;
        };
        let end = (target.backend.instance.clone(), wanted.port);
        let tunnel = match tunnels.get(&end).filter(|it| !it.is_closed()) {
            Some(tunnel) => tunnel.clone(),
            None => {
                tunnels.retain(|_, tunnel| !tunnel.is_closed());
                if tunnels.len() >= TUNNELS_MAX {
                    continue;
                }
                let (tunnel, queue) = mpsc::channel(QUEUE);
                let backend =
                    (target.clone(), shared.next_attempt(Wanted { client, ..wanted }, last_ms));
                let (socket, returned) = (socket.clone(), returned.clone());
                tokio::spawn(run_tunnel(shared.clone(), backend, queue, socket, returned));
                tunnels.insert(end, tunnel.clone());
                tunnel
            }
        };
        if let Some(datagram) = enqueue(&tunnel, datagram) {
            try_again(&returned, wanted, datagram);
        }
        if clients.len() >= CLIENTS_MAX {
            forget_idle(&mut clients, |route| route.last_ms);
        }
        clients.insert(flow, Route { tunnel, last_ms });
    }
}

/// Passes a datagram to a tunnel, which drops it if too many wait. Returns it if the tunnel is closed.
fn enqueue(tunnel: &mpsc::Sender<Datagram>, datagram: Datagram) -> Option<Datagram> {
    match tunnel.try_send(datagram) {
        Err(mpsc::error::TrySendError::Closed(datagram)) => Some(datagram),
        Ok(()) | Err(mpsc::error::TrySendError::Full(_)) => None,
    }
}

/// Searches another instance for a datagram after a pause. Drops it if too many wait already.
fn try_again(returned: &Returned, wanted: Wanted, datagram: Datagram) {
    // Each waiting datagram has a sender of its own.
    if returned.strong_count() > WAITING_MAX {
        return;
    }
    let returned = returned.clone();
    tokio::spawn(async move {
        sleep(RETRY).await;
        let _ = returned.send((wanted, datagram)).await; // fails if the port is no longer published
    });
}

/// Removes the half of the clients that has been idle for the longest time.
fn forget_idle<K, T>(clients: &mut HashMap<K, T>, last_ms: impl Fn(&T) -> u64) {
    let mut times: Vec<u64> = clients.values().map(&last_ms).collect();
    times.sort_unstable();
    let middle = times.get(times.len() / 2).copied().unwrap_or_default();
    clients.retain(|_, client| last_ms(client) > middle);
}

/// Exchanges datagrams with an instance, until there are none for some time or the instance ends. `returned`: receives
/// those that the instance does not accept.
async fn run_tunnel(
    shared: Arc<Shared>,
    (target, wanted): (Arc<Target>, Wanted),
    mut queue: mpsc::Receiver<Datagram>,
    clients: Arc<UdpSocket>,
    returned: Returned,
) {
    let _counted = Counted::new(&shared);
    let Some(server) = shared.connect_to(&target, wanted).await else {
        queue.close();
        sleep(RETRY).await;
        while let Some(datagram) = queue.recv().await {
            let _ = returned.send((wanted, datagram)).await; // fails if the port is no longer published
        }
        return;
    };
    let (from, mut to) = tokio::io::split(server.link);
    let mut from = BufReader::new(from);
    let (last_ms, is_over) = (AtomicU64::new(now_ms()), Notify::new());
    let sending = async {
        loop {
            let next = tokio::select! {
                next = timeout(IDLE, queue.recv()) => next,
                () = is_over.notified() => break,
            };
            match next {
                Ok(Some(datagram)) => {
                    last_ms.store(now_ms(), Relaxed);
                    send(&mut to, &datagram).await?;
                }
                Err(_) if now_ms() < last_ms.load(Relaxed) + IDLE.as_millis() as u64 => {}
                Ok(None) | Err(_) => break,
            }
        }
        queue.close();
        while let Some(datagram) = queue.recv().await {
            let _ = returned.send((wanted, datagram)).await; // fails if the port is no longer published
        }
        to.shutdown().await
    };
    let receiving = async {
        while let Some(datagram) = receive(&mut from).await? {
            last_ms.store(now_ms(), Relaxed);
            match datagram.kind {
                Kind::Deliver => {
                    let _ = clients.send_to(&datagram.data, datagram.client).await; // datagrams can be lost
                }
                Kind::Return => {
                    is_over.notify_one();
                    let kind = Kind::Deliver;
                    let _ = returned.send((wanted, Datagram { kind, ..datagram })).await;
                }
            }
        }
        is_over.notify_one();
        io::Result::Ok(())
    };
    // Fails if the machine of the instance is no longer reachable.
    let _ = tokio::try_join!(sending, receiving);
}

/// Returns a tunnel to an instance on this machine.
pub(crate) fn tunnel_to(program: Program, open: Open) -> DuplexStream {
    let (near, far) = tokio::io::duplex(DATAGRAM_MAX);
    tokio::spawn(async move {
        let (from, mut to) = tokio::io::split(far);
        let (answers, mut to_send) = mpsc::channel(QUEUE);
        let open = Arc::new(open);
        let mut programs = Clients::new(program, Answers::Tunnel(answers.clone(), open.clone()));
        let delivering = async {
            let mut from = BufReader::new(from);
            while let Some(datagram) = receive(&mut from).await? {
                if open.accepts(now_ms()) {
                    open.touch(now_ms(), false);
                    programs.deliver(datagram.client, &datagram.data).await;
                } else {
                    let kind = Kind::Return;
                    let _ = answers.send(Datagram { kind, ..datagram }).await; // the other side has ended
                }
            }
            sleep(LAST_ANSWERS).await;
            Err::<(), io::Error>(ErrorKind::UnexpectedEof.into())
        };
        let answering = async {
            while let Some(answer) = to_send.recv().await {
                send(&mut to, &answer).await?;
            }
            io::Result::Ok(())
        };
        let _ = tokio::try_join!(delivering, answering); // ends with the tunnel
        let _ = to.shutdown().await;
    });
    near
}

/// Leads the datagrams that arrive at a socket to a program on this machine, until the future is dropped.
pub(crate) async fn forward_to_program(socket: Arc<UdpSocket>, program: Program) {
    let mut clients = Clients::new(program, Answers::Socket(socket.clone()));
    let mut buffer = vec![0; DATAGRAM_MAX];
    loop {
        // Errors are reports about earlier answers that a client has refused.
        if let Ok((size, from)) = socket.recv_from(&mut buffer).await {
            clients.deliver(from, &buffer[..size]).await;
        }
    }
}

/// Where the answers of a program go.
#[derive(Debug, Clone)]
enum Answers {
    /// The socket that the clients have used.
    Socket(Arc<UdpSocket>),
    /// The other end of a tunnel.
    Tunnel(mpsc::Sender<Datagram>, Arc<Open>),
}

/// Clients of a program that have sent a datagram recently.
struct Clients {
    program: Program,
    answers: Answers,
    known: HashMap<SocketAddr, Client>,
}

struct Client {
    /// Socket that exchanges its datagrams with the program.
    socket: Arc<UdpSocket>,
    /// Time of its last datagram.
    last_ms: Arc<AtomicU64>,
    /// Task that sends the answers of the program to the client. It ends when the client is idle.
    answering: JoinHandle<()>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.answering.abort();
    }
}

impl Clients {
    fn new(program: Program, answers: Answers) -> Clients {
        Clients { program, answers, known: HashMap::new() }
    }

    /// Sends a datagram to the program.
    async fn deliver(&mut self, from: SocketAddr, data: &[u8]) {
        if let Some(client) = self.known.get(&from).filter(|it| !it.answering.is_finished()) {
            client.last_ms.store(now_ms(), Relaxed);
            match client.socket.send(data).await {
                // The program may listen at another of its addresses.
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
                Ok(_) | Err(_) => return, // datagrams can be lost
            }
        }
        self.known.retain(|client, it| *client != from && !it.answering.is_finished());
        if self.known.len() >= CLIENTS_MAX {
            forget_idle(&mut self.known, |it| it.last_ms.load(Relaxed));
        }
        match self.admit(from, data).await {
            Ok(client) => drop(self.known.insert(from, client)),
            Err(error) => tracing::debug!(%error, "could not forward a datagram"),
        }
    }

    /// Sends the first datagram of a client to the program.
    async fn admit(&self, from: SocketAddr, data: &[u8]) -> io::Result<Client> {
        let socket = Arc::new(self.program.send_first(from, data).await?);
        let last_ms = Arc::new(AtomicU64::new(now_ms()));
        let answers = self.answers.clone();
        let answering = answers.forward(from, socket.clone(), last_ms.clone());
        Ok(Client { socket, last_ms, answering: tokio::spawn(answering) })
    }
}

impl Answers {
    /// Returns the answers of the program to a client, until neither has sent anything for some time.
    async fn forward(self, client: SocketAddr, from: Arc<UdpSocket>, last_ms: Arc<AtomicU64>) {
        loop {
            let Ok(readable) = timeout(IDLE, from.readable()).await else {
                if now_ms() >= last_ms.load(Relaxed) + IDLE.as_millis() as u64 {
                    return;
                }
                continue;
            };
            if readable.is_err() {
                return;
            }
            let mut data = Vec::with_capacity(DATAGRAM_MAX);
            // Fails if the program does not listen yet.
            if from.try_recv_buf(&mut data).is_err() {
                continue;
            }
            // Datagrams can be lost.
            match &self {
                Answers::Socket(to) => drop(to.send_to(&data, client).await),
                Answers::Tunnel(to, open) => {
                    open.touch(now_ms(), false);
                    let kind = Kind::Deliver;
                    let _ = to.send(Datagram::new(kind, client, data)).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_are_idle_for_long_are_forgotten() {
        let client = |port: u16| (SocketAddr::from(([127, 0, 0, 1], port)), u64::from(port));
        let mut clients: HashMap<SocketAddr, u64> = (1..=10).map(client).collect();
        forget_idle(&mut clients, |last_ms| *last_ms);
        let mut left: Vec<u64> = clients.into_values().collect();
        left.sort_unstable();
        assert_eq!(left, [7, 8, 9, 10]);
    }
}
