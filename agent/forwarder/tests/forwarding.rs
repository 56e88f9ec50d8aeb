//! Forwarders of two machines, each with an address of its own on the loopback interface.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::net::{IpAddr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use forwarder::{
    Backend, Command, Destination, Event, Forwarder, Instance, Listening, Options, PeerFailure,
    Program, Protocol, Published, Unreachable, run,
};
use libproc::Security;
use libproc::security::{Authorities, Authority, Identity, Keys, Names, from_now};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

/// Published port of the service.
const PORT: u16 = 8000;
/// Port that its instances serve.
const TARGET: u16 = 80;
/// Maximum time for an event. Machines that run tests can be busy.
const PATIENCE: Duration = Duration::from_secs(30);

/// A machine with a forwarder.
struct Machine {
    forwarder: Forwarder,
    events: UnboundedReceiver<Event>,
    address: SocketAddr,
    /// Notified when the forwarder has ended.
    ended: tokio::sync::oneshot::Receiver<()>,
}

impl Machine {
    async fn start(ip: [u8; 4], directory: &Path, security: Security) -> Machine {
        let (own, others) = UnixStream::pair().unwrap();
        let options = Options {
            directory: directory.join(IpAddr::from(ip).to_string()),
            listen: (ip, 0).into(),
            cluster: "--cluster=test".to_owned(),
            patience: Duration::ZERO,
        };
        let (runs, ended) = tokio::sync::oneshot::channel();
        // Forwarders wait for each other without returning to their runtime.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.unwrap();
            runtime.block_on(run(options, security, others)).unwrap();
            let _ = runs.send(());
        });
        let (forwarder, mut events) = Forwarder::connect(own).unwrap();
        let ready = timeout(PATIENCE, events.recv()).await.unwrap().unwrap();
        let Event::Ready { port } = ready else {
            panic!("{ready:?}");
        };
        let address = (ip, port).into();
        forwarder.send(Command::SetAddress(address));
        Machine { forwarder, events, address, ended }
    }

    /// Publishes the service on this machine, and waits until it listens.
    async fn publish(&mut self) {
        self.publish_with(Protocol::Tcp).await;
    }

    async fn publish_with(&mut self, protocol: Protocol) {
        let published = Published {
            port: PORT,
            protocol,
            ips: vec![self.address.ip()],
            to: Destination::Service { number: 1, port: TARGET },
            within: None,
        };
        self.forwarder.send(Command::SetPorts(vec![published]));
        let listens = |event: &Event| matches!(event, Event::Ports(ports) if ports[0].listening == Listening::Here);
        self.wait(listens).await;
    }

    async fn wait(&mut self, is_it: impl Fn(&Event) -> bool) {
        let found = async { while !is_it(&self.events.recv().await.unwrap()) {} };
        timeout(PATIENCE, found).await.unwrap();
    }

    fn has(&self, instances: &[(&str, bool, SocketAddr)]) {
        let instance = |(id, ready, program): &(&str, bool, SocketAddr)| Instance {
            id: (*id).into(),
            ready: *ready,
            running: true,
            ports: [Protocol::Tcp, Protocol::Udp]
                .map(|protocol| ((protocol, TARGET), at(*program)))
                .into(),
            others: None,
        };
        let instances = instances.iter().map(instance).collect();
        self.forwarder.send(Command::SetInstances(instances));
    }

    fn backend(&self, instance: &str) -> Backend {
        Backend { service: 1, instance: instance.into(), forwarder: self.address }
    }

    async fn connect(&self) -> TcpStream {
        let address = (self.address.ip(), PORT);
        let connected = timeout(PATIENCE, TcpStream::connect(address)).await;
        connected.unwrap().unwrap()
    }
}

fn at(address: SocketAddr) -> Program {
    Program { addresses: vec![address], network: None, clients: None, own: None, proxy: false }
}

/// A program that answers HTTP requests with its name. Other data is sent back.
async fn program(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let mut buffer = vec![0; 1 << 16];
                while let Ok(count @ 1..) = stream.read(&mut buffer).await {
                    let length = name.len();
                    let answer = match buffer.starts_with(b"GET ") {
                        true => {
                            format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{name}")
                                .into_bytes()
                        }
                        false => buffer[..count].to_vec(),
                    };
                    if stream.write_all(&answer).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

/// Sends a request, and returns the last letter of the answer.
async fn ask(stream: &mut TcpStream) -> char {
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut buffer = [0; 200];
    let count = timeout(PATIENCE, stream.read(&mut buffer)).await.unwrap();
    let count = count.unwrap();
    assert!(count > 0, "the connection was closed");
    buffer[count - 1].into()
}

/// Sends data through a connection, and checks that it comes back.
async fn echo(stream: TcpStream, size: usize) {
    let data: Vec<u8> = (0..size).map(|at| (at * 7 + at / 251) as u8).collect();
    let (mut from, mut to) = stream.into_split();
    let sent = data.clone();
    tokio::spawn(async move {
        to.write_all(&sent).await.unwrap();
        to.shutdown().await.unwrap();
    });
    let mut received = Vec::new();
    let all = timeout(PATIENCE, from.read_to_end(&mut received)).await;
    all.unwrap().unwrap();
    assert!(received == data, "{} of {size} bytes", received.len());
}

#[tokio::test]
async fn clients_reach_instances_that_are_ready() {
    let directory = tempfile::tempdir().unwrap();
    let secret = || Security::secret(Keys::from_bytes(&[[1; 32]]).unwrap());
    let mut near = Machine::start([127, 71, 0, 1], directory.path(), secret()).await;
    let far = Machine::start([127, 71, 0, 2], directory.path(), secret()).await;
    let (a, b) = (program("a").await, program("b").await);
    near.publish().await;
    // The client waits until an instance is ready. The machine does not know the instance `c`.
    far.has(&[("a", false, a)]);
    let backends = ["c", "a"].map(|instance| far.backend(instance));
    near.forwarder.send(Command::SetBackends(backends.into()));
    let mut client = near.connect().await;
    let answer = tokio::spawn(async move { ask(&mut client).await });
    far.has(&[("a", true, a)]);
    assert_eq!(answer.await.unwrap(), 'a');
    // An instance on the same machine.
    near.has(&[("b", true, b)]);
    let (added, removed) = (vec![near.backend("b")], vec![far.backend("a"), far.backend("c")]);
    near.forwarder.send(Command::ChangeBackends { added, removed });
    while ask(&mut near.connect().await).await != 'b' {}
    echo(near.connect().await, 5_000_000).await;
}

#[tokio::test]
async fn connections_leave_an_instance_before_it_ends() {
    let directory = tempfile::tempdir().unwrap();
    let none = Security::none;
    let mut near = Machine::start([127, 72, 0, 1], directory.path(), none()).await;
    let mut far = Machine::start([127, 72, 0, 2], directory.path(), none()).await;
    let (a, b) = (program("a").await, program("b").await);
    far.has(&[("a", true, a)]);
    near.has(&[("b", true, b)]);
    near.forwarder.send(Command::SetBackends(vec![far.backend("a")]));
    far.forwarder.send(Command::SetBackends(vec![far.backend("a"), near.backend("b")]));
    near.publish().await;
    let mut client = near.connect().await;
    assert_eq!(ask(&mut client).await, 'a');
    let instance: Arc<str> = "a".into();
    let limit = PATIENCE;
    far.forwarder.send(Command::Drain { instance, limit });
    let asking = async { while ask(&mut client).await != 'b' {} };
    timeout(PATIENCE, asking).await.unwrap();
    far.wait(|event| matches!(event, Event::Drained { instance } if &**instance == "a")).await;
    assert_eq!(ask(&mut client).await, 'b');
}

#[tokio::test]
async fn idle_connection_survives_its_host() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = Machine::start([127, 83, 0, 1], directory.path(), Security::none()).await;
    let a = TcpListener::bind("127.0.0.1:0").await.unwrap();
    machine.has(&[("a", true, a.local_addr().unwrap()), ("b", true, program("b").await)]);
    machine.forwarder.send(Command::SetHosts(vec!["a".into()]));
    machine.forwarder.send(Command::SetBackends(vec![machine.backend("a"), machine.backend("b")]));
    machine.publish().await;
    let mut client = machine.connect().await;
    let answer_and_end = async move {
        let (mut stream, _) = a.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\na").await.unwrap();
        stream.shutdown().await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    };
    let (answer, ended) = tokio::join!(ask(&mut client), timeout(PATIENCE, answer_and_end));
    ended.unwrap();
    assert_eq!([answer, ask(&mut client).await], ['a', 'b']);
}

#[tokio::test]
async fn connection_leaves_a_remote_host_that_the_routes_lack() {
    let directory = tempfile::tempdir().unwrap();
    let mut near = Machine::start([127, 84, 0, 1], directory.path(), Security::none()).await;
    let far = Machine::start([127, 84, 0, 2], directory.path(), Security::none()).await;
    far.forwarder.send(Command::SetHosts(vec!["a".into()]));
    far.has(&[("a", true, program("a").await)]);
    near.has(&[("b", true, program("b").await)]);
    near.forwarder.send(Command::SetBackends(vec![far.backend("a")]));
    near.publish().await;
    let mut client = near.connect().await;
    assert_eq!(ask(&mut client).await, 'a');
    near.forwarder.send(Command::SetBackends(vec![near.backend("b")]));
    near.forwarder.send(Command::Ping);
    near.wait(|event| *event == Event::Pong).await;
    assert_eq!(ask(&mut client).await, 'b');
}

#[tokio::test]
async fn program_receives_the_address_of_the_client() {
    let directory = tempfile::tempdir().unwrap();
    let mut near = Machine::start([127, 77, 0, 1], directory.path(), Security::none()).await;
    let far = Machine::start([127, 77, 0, 2], directory.path(), Security::none()).await;
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let program = Program { proxy: true, ..at(server.local_addr().unwrap()) };
    far.forwarder.send(Command::SetInstances(vec![Instance {
        id: "a".into(),
        ready: true,
        running: true,
        ports: [((Protocol::Tcp, TARGET), program)].into(),
        others: None,
    }]));
    near.forwarder.send(Command::SetBackends(vec![far.backend("a")]));
    near.publish().await;
    let mut client = near.connect().await;
    client.write_all(b"hello").await.unwrap();
    let (mut accepted, _) = timeout(PATIENCE, server.accept()).await.unwrap().unwrap();
    let mut received = [0; 33];
    accepted.read_exact(&mut received).await.unwrap();
    let (from, to) = (client.local_addr().unwrap(), client.peer_addr().unwrap());
    assert_eq!(received[16..20], [127, 0, 0, 1], "{received:?}");
    assert_eq!(received[20..24], [127, 77, 0, 1]);
    let ports = [from.port(), to.port()].map(u16::to_be_bytes).concat();
    assert_eq!(received[24..28], ports);
    assert_eq!(received[28..], *b"hello");
}

/// A program that answers datagrams with its name and the datagram.
async fn datagram_program(name: &'static str) -> SocketAddr {
    let server = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = server.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let (size, from) = server.recv_from(&mut buffer).await.unwrap();
            let answer = [name.as_bytes(), &buffer[..size]].concat();
            server.send_to(&answer, from).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn datagrams_reach_instances_on_all_machines() {
    let directory = tempfile::tempdir().unwrap();
    let secret = || Security::secret(Keys::from_bytes(&[[1; 32]]).unwrap());
    let mut near = Machine::start([127, 78, 0, 1], directory.path(), secret()).await;
    let mut far = Machine::start([127, 78, 0, 2], directory.path(), secret()).await;
    near.has(&[("a", true, datagram_program("a").await)]);
    far.has(&[("b", true, datagram_program("b").await)]);
    near.forwarder.send(Command::SetBackends(vec![near.backend("a"), far.backend("b")]));
    near.publish_with(Protocol::Udp).await;
    let address = near.address;
    let ask = async |client: &tokio::net::UdpSocket, data: &[u8]| {
        client.send_to(data, (address.ip(), PORT)).await.unwrap();
        let mut answer = vec![0; 1 << 16];
        let received = timeout(PATIENCE, client.recv(&mut answer)).await;
        let size = received.expect("an answer").unwrap();
        assert_eq!(answer[1..size], *data);
        answer[0]
    };
    // Each client stays with its instance.
    let mut clients = Vec::new();
    while !(clients.iter().any(|(_, name)| *name == b'a')
        && clients.iter().any(|(_, name)| *name == b'b'))
    {
        let client = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let name = ask(&client, b"").await;
        if clients.iter().filter(|(_, known)| *known == name).count() < 5 {
            clients.push((client, name));
        }
    }
    let large = vec![7; 60_000];
    for (client, name) in &clients {
        assert_eq!(ask(client, &large).await, *name);
    }
    // No datagram is lost when an instance ends.
    let (instance, limit) = ("b".into(), PATIENCE);
    far.forwarder.send(Command::Drain { instance, limit });
    let all = async {
        loop {
            let mut names = Vec::new();
            for (client, _) in &clients {
                names.push(ask(client, b"more").await);
            }
            if names.iter().all(|name| *name == b'a') {
                return;
            }
        }
    };
    timeout(PATIENCE, all).await.unwrap();
    far.wait(|event| matches!(event, Event::Drained { .. })).await;
}

#[tokio::test]
async fn ports_can_lead_to_a_program_of_the_machine() {
    let directory = tempfile::tempdir().unwrap();
    let ip = IpAddr::from([127, 75, 0, 1]);
    let mut machine = Machine::start([127, 75, 0, 1], directory.path(), Security::none()).await;
    let server = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let datagrams = at(server.local_addr().unwrap());
    tokio::spawn(async move {
        let mut buffer = [0; 100];
        loop {
            let (size, from) = server.recv_from(&mut buffer).await.unwrap();
            buffer[..size].reverse();
            server.send_to(&buffer[..size], from).await.unwrap();
        }
    });
    let port = |protocol, program| Published {
        port: PORT,
        protocol,
        ips: vec![ip],
        to: Destination::Program(program),
        within: None,
    };
    let ports = vec![port(Protocol::Tcp, at(program("a").await)), port(Protocol::Udp, datagrams)];
    machine.forwarder.send(Command::SetPorts(ports));
    machine.wait(|event| matches!(event, Event::Ports(ports) if ports.len() == 2)).await;
    assert_eq!(ask(&mut machine.connect().await).await, 'a');
    echo(machine.connect().await, 100_000).await;
    for word in ["abc", "de"] {
        let client = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        client.connect((ip, PORT)).await.unwrap();
        for _ in 0..2 {
            client.send(word.as_bytes()).await.unwrap();
            let mut buffer = [0; 100];
            let size = timeout(PATIENCE, client.recv(&mut buffer)).await.unwrap();
            let answer: String = word.chars().rev().collect();
            assert_eq!(buffer[..size.unwrap()], *answer.as_bytes());
        }
    }
}

#[tokio::test]
async fn service_and_container_can_have_the_same_port() {
    let directory = tempfile::tempdir().unwrap();
    let ip = [127, 76, 0, 1];
    let mut machine = Machine::start(ip, directory.path(), Security::none()).await;
    let free = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
    let port = free.local_addr().unwrap().port();
    drop(free);
    let (service, container) = (program("s").await, program("c").await);
    machine.has(&[("s", true, service)]);
    let backends = vec![machine.backend("s")];
    machine.forwarder.send(Command::SetBackends(backends));
    let published = |port, ip: [u8; 4], to| Published {
        port,
        protocol: Protocol::Tcp,
        ips: vec![ip.into()],
        to,
        within: None,
    };
    let (number, target) = (1, TARGET);
    let name = published(port, [127, 76, 0, 7], Destination::Name { number, port: target });
    let everywhere = published(port, [0; 4], Destination::Program(at(container)));
    for ports in [
        vec![name.clone()],
        vec![name.clone(), everywhere.clone()],
        vec![everywhere.clone()],
        vec![everywhere.clone(), name.clone()],
    ] {
        machine.forwarder.send(Command::SetPorts(ports.clone()));
        let are_open = |event: &Event| {
            let Event::Ports(states) = event else {
                return false;
            };
            let here = states.iter().filter(|it| it.listening == Listening::Here);
            here.map(|it| &it.published).eq(&ports)
        };
        machine.wait(are_open).await;
    }
    for (ip, answer) in [([127, 76, 0, 7], 's'), ([127, 76, 0, 8], 'c')] {
        let mut client = TcpStream::connect((IpAddr::from(ip), port)).await.unwrap();
        assert_eq!(ask(&mut client).await, answer);
    }

    // Neither a published service nor the forwarder itself shares a port with a container.
    let of_service = published(port, ip, Destination::Service { number, port: target });
    let of_forwarder = Published {
        ips: [[127, 76, 0, 9], ip].map(IpAddr::from).into(), // the first one is free
        ..published(machine.address.port(), ip, Destination::Program(at(container)))
    };
    let ports = vec![of_service, everywhere, of_forwarder];
    machine.forwarder.send(Command::SetPorts(ports.clone()));
    let refused = |event: &Event| {
        let Event::Ports(states) = event else {
            return false;
        };
        let is_refused = |backend: usize, text: &str| {
            let Listening::Refused(why) = &states[backend].listening else {
                return false;
            };
            states[backend].published == ports[backend] && why.contains(text)
        };
        is_refused(0, "a container has published it") && is_refused(2, "--forwarder-port")
    };
    machine.wait(refused).await;
}

#[tokio::test]
async fn successor_takes_over_while_connections_continue() {
    let directory = tempfile::tempdir().unwrap();
    let ip = [127, 73, 0, 1];
    let mut first = Machine::start(ip, directory.path(), Security::none()).await;
    let a = program("a").await;
    first.has(&[("a", true, a)]);
    first.forwarder.send(Command::SetBackends(vec![first.backend("a")]));
    first.publish().await;
    let mut client = first.connect().await;
    assert_eq!(ask(&mut client).await, 'a');
    let mut second = Machine::start(ip, directory.path(), Security::none()).await;
    assert_eq!(second.address, first.address);
    let waiting = second.connect().await; // before the successor knows the port
    second.has(&[("a", true, a)]);
    second.forwarder.send(Command::SetBackends(vec![second.backend("a")]));
    second.publish().await;
    for mut other in [waiting, second.connect().await] {
        assert_eq!(ask(&mut other).await, 'a');
    }
    assert_eq!(ask(&mut client).await, 'a');
    // The successor waits for the connections of its predecessor, too.
    let (instance, limit) = ("a".into(), PATIENCE);
    second.forwarder.send(Command::Drain { instance, limit });
    let drained = second.events.recv();
    assert!(timeout(Duration::from_millis(200), drained).await.is_err());
    drop(client);
    second.wait(|event| matches!(event, Event::Drained { .. })).await;
}

#[tokio::test]
async fn retired_forwarders_without_connections_end() {
    let directory = tempfile::tempdir().unwrap();
    let start = || Machine::start([127, 73, 0, 2], directory.path(), Security::none());
    let mut first = start().await;
    first.has(&[("a", true, program("a").await)]);
    first.forwarder.send(Command::SetBackends(vec![first.backend("a")]));
    first.publish().await;
    let mut client = first.connect().await;
    assert_eq!(ask(&mut client).await, 'a');
    let mut last = start().await;
    for _ in 0..3 {
        let retired = std::mem::replace(&mut last, start().await);
        timeout(PATIENCE, retired.ended).await.unwrap().unwrap();
    }
    assert_eq!(ask(&mut client).await, 'a');
    // The first one still receives commands.
    last.forwarder.send(Command::Exit);
    timeout(PATIENCE, first.ended).await.unwrap().unwrap();
}

#[tokio::test]
async fn clients_share_tls_connections_between_machines() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new("test").unwrap();
    let security = |ip: [u8; 4]| {
        let names = Names { addresses: vec![ip.into()], ..Names::default() };
        let issued = authority.issue(&names, from_now(Duration::from_secs(3_600)));
        let issued = issued.unwrap();
        let (certificate, key) = (issued.certificate_pem, issued.key_pem);
        let identity = Identity::from_pem(certificate.as_bytes(), key.as_bytes());
        let trusted = Authorities::from_pem(authority.certificate_pem().as_bytes());
        Security::tls(identity.unwrap(), trusted.unwrap()).unwrap()
    };
    let (one, other) = ([127, 74, 0, 1], [127, 74, 0, 2]);
    let mut near = Machine::start(one, directory.path(), security(one)).await;
    let far = Machine::start(other, directory.path(), security(other)).await;
    far.has(&[("a", true, program("a").await)]);
    // Counts the connections between the machines.
    let counted = Arc::new(AtomicUsize::new(0));
    let between = TcpListener::bind((IpAddr::from(other), 0)).await.unwrap();
    let backend = Backend { forwarder: between.local_addr().unwrap(), ..far.backend("a") };
    let (count, to) = (counted.clone(), far.address);
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = between.accept().await.unwrap();
            count.fetch_add(1, SeqCst);
            let mut to = TcpStream::connect(to).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut stream, &mut to).await });
        }
    });
    near.forwarder.send(Command::SetBackends(vec![backend]));
    near.publish().await;
    for size in [10, 3_000_000, 0, 100] {
        echo(near.connect().await, size).await;
    }
    assert!(counted.load(SeqCst) < 4, "{counted:?}");
}

#[tokio::test]
async fn reset_of_one_side_reaches_the_other() {
    let directory = tempfile::tempdir().unwrap();
    let mut near = Machine::start([127, 81, 0, 1], directory.path(), Security::none()).await;
    let far = Machine::start([127, 81, 0, 2], directory.path(), Security::none()).await;
    let program = TcpListener::bind("127.0.0.1:0").await.unwrap();
    far.has(&[("a", true, program.local_addr().unwrap())]);
    near.forwarder.send(Command::SetBackends(vec![far.backend("a")]));
    near.publish().await;
    for server_aborts in [true, false] {
        let client = near.connect().await;
        let (server, _) = timeout(PATIENCE, program.accept()).await.unwrap().unwrap();
        let (mut aborting, mut other) = match server_aborts {
            true => (server, client),
            false => (client, server),
        };
        aborting.write_all(b"half").await.unwrap();
        other.read_exact(&mut [0; 4]).await.unwrap();
        rustix::net::sockopt::set_socket_linger(&aborting, Some(Duration::ZERO)).unwrap();
        drop(aborting);
        let end = timeout(PATIENCE, other.read(&mut [0])).await.unwrap();
        assert_eq!(end.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn machine_with_another_secret_is_reported_without_a_client() {
    let directory = tempfile::tempdir().unwrap();
    let secret = |byte| Security::secret(Keys::from_bytes(&[[byte; 32]]).unwrap());
    let mut near = Machine::start([127, 82, 0, 1], directory.path(), secret(1)).await;
    let far = Machine::start([127, 82, 0, 2], directory.path(), secret(2)).await;
    near.forwarder.send(Command::Ping);
    near.wait(|event| *event == Event::Pong).await;
    near.forwarder.send(Command::SetBackends(vec![far.backend("a")]));
    let denied = Event::Unreachable(vec![Unreachable {
        forwarder: far.address,
        failure: PeerFailure::Denied,
    }]);
    near.wait(|event| *event == denied).await;
    near.forwarder.send(Command::SetBackends(Vec::new()));
    let solved = Event::Unreachable(Vec::new());
    near.wait(|event| *event == solved).await;
}
