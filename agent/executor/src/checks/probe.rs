//! A single check of a task: runs a command, sends an HTTP request or opens a TCP connection.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use containers::{ProcessPlacement, SocketServer};
use tokio::sync::oneshot;
use tokio::time::timeout;
use types::CommandInfo;
use ureq::Agent;
use ureq::tls::TlsConfig;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, RustlsConnector, Transport,
};

use crate::task_command::{TaskCommand, TaskOutput};
use crate::task_process::TaskProcess;

/// Method of a check.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    /// Runs a command in the container of the task.
    Command { command: Box<CommandInfo>, beside: Box<CheckEnvironment> },
    /// Runs the health check of an image. As in Docker, its output does not fill that of the task: it is only kept if
    /// the previous run has failed.
    OfImage {
        command: Box<CommandInfo>,
        beside: Box<CheckEnvironment>,
        has_failed: Arc<AtomicBool>,
    },
    /// Always succeeds.
    Success,
    /// Sends an HTTP request in the network of the task. Follows redirections and accepts any
    /// certificate. `ports_with_header`: ports of the task whose connections begin with a header of the PROXY protocol.
    Http { url: String, ports_with_header: Vec<u32>, place: Box<ProcessPlacement> },
    /// Connects to a TCP port in the network of the task, at any of `ips`. `has_header`: connections to it begin with a
    /// header of the PROXY protocol.
    Tcp { ips: Vec<IpAddr>, port: u16, has_header: bool, place: Box<ProcessPlacement> },
}

/// Environment of a command that checks a task.
#[derive(Debug, Clone)]
pub(super) struct CheckEnvironment {
    /// Variables of the task.
    pub(super) environment: BTreeMap<String, String>,
    /// Container of the task.
    pub(super) place: ProcessPlacement,
    /// Ports of the task whose connections begin with a header of the PROXY protocol.
    pub(super) ports_with_header: Vec<u32>,
}

/// Result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckResult {
    /// Exit code of the command.
    Exit(i32),
    /// Status code of the HTTP response.
    Status(u16),
    /// Whether a TCP connection was established.
    Connected(bool),
}

impl CheckResult {
    /// Returns whether the result means that the task is healthy.
    pub(super) fn is_healthy(self) -> bool {
        match self {
            CheckResult::Exit(code) => code == 0,
            CheckResult::Status(status) => (200..400).contains(&status),
            CheckResult::Connected(connected) => connected,
        }
    }
}

/// Returns the loopback address.
pub(super) fn loopback(v6: bool) -> IpAddr {
    match v6 {
        true => Ipv6Addr::LOCALHOST.into(),
        false => Ipv4Addr::LOCALHOST.into(),
    }
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckResult::Exit(code) => write!(f, "the command exited with {code}"),
            CheckResult::Status(status) => write!(f, "the response has the status {status}"),
            CheckResult::Connected(true) => f.write_str("the port accepts connections"),
            CheckResult::Connected(false) => f.write_str("the port does not accept connections"),
        }
    }
}

impl Probe {
    /// Runs the check. It fails if it takes longer than `longest`.
    ///
    /// # Errors
    /// The check has no result. The text contains the reason.
    pub(super) async fn look(self, longest: Duration) -> Result<CheckResult, String> {
        let late = |_| format!("no result within {longest:?}");
        match self {
            Probe::Command { command, beside } => {
                timeout(longest, run(*command, *beside, None)).await.map_err(late)?
            }
            Probe::OfImage { command, beside, has_failed } => {
                let is_quiet = !has_failed.load(Ordering::Relaxed);
                let output = is_quiet.then(discarded).and_then(Result::ok);
                let result = timeout(longest, run(*command, *beside, output)).await;
                has_failed.store(result != Ok(Ok(CheckResult::Exit(0))), Ordering::Relaxed);
                result.map_err(late)?
            }
            Probe::Success => Ok(CheckResult::Exit(0)),
            Probe::Tcp { ips, port, has_header, place } => {
                let with_header = has_header.then_some(port.into()).into_iter().collect();
                let connector = CheckConnector::new(&place, with_header, longest);
                let addresses = Vec::from_iter(ips.into_iter().map(|ip| SocketAddr::new(ip, port)));
                let connect = move || connector.open(&addresses).is_ok();
                Ok(CheckResult::Connected(from_within(*place, connect).await?))
            }
            Probe::Http { url, ports_with_header, place } => {
                let connector = CheckConnector::new(&place, ports_with_header, longest);
                from_within(*place, move || get(&url, connector)).await?
            }
        }
    }
}

/// Returns files that discard the output of a command.
fn discarded() -> io::Result<TaskOutput> {
    let stdout = File::options().write(true).open("/dev/null")?;
    Ok(TaskOutput { stderr: stdout.try_clone()?, stdout })
}

/// Runs a command. If the future is dropped, the command is killed with its process group.
async fn run(
    command: CommandInfo,
    beside: CheckEnvironment,
    output: Option<TaskOutput>,
) -> Result<CheckResult, String> {
    let mut environment = beside.environment;
    environment.extend(command.environment.0);
    let command = TaskCommand {
        shell: command.shell,
        value: command.value,
        arguments: command.arguments,
        environment,
        directory: None,
        output,
    };
    let process = TaskProcess::start_in(&command, &beside.place);
    let mut process = process.map_err(|error| error.to_string())?;
    let ended = process.wait().await.map_err(|error| error.to_string())?;
    let code = ended.exit_code.or(ended.signal.map(|signal| 128 + signal));
    code.map(CheckResult::Exit).ok_or_else(|| ended.to_string())
}

/// Runs `look` in the network of the task, on a thread of its own: only a separate thread can use
/// another network namespace.
async fn from_within<T: Send + 'static>(
    place: ProcessPlacement,
    look: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    let (answer, seen) = oneshot::channel();
    let looking = move || {
        let entered = place.enter_network();
        let entered = entered.map_err(|error| format!("could not enter its network: {error}"));
        let _ = answer.send(entered.map(|()| look())); // the receiver is gone if the task has ended meanwhile
    };
    let started = thread::Builder::new().name("check".to_owned()).spawn(looking);
    started.map_err(|error| error.to_string())?;
    seen.await.map_err(|error| error.to_string())?
}

/// Requests a page.
fn get(url: &str, connector: CheckConnector) -> Result<CheckResult, String> {
    #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
    let provider = rustls::crypto::ring::default_provider();
    let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider.into());
    let config = Agent::config_builder()
        .timeout_global(Some(connector.longest))
        .http_status_as_error(false)
        .tls_config(tls.disable_verification(true).build())
        .build();
    let agent = match connector.is_needed() {
        true => {
            let connector = connector.chain(RustlsConnector::default());
            Agent::with_parts(config, connector, DefaultResolver::default())
        }
        false => Agent::new_with_config(config),
    };
    let answer = agent.get(url).call();
    let answer = answer.map_err(|error| format!("{url}: {error}"))?;
    Ok(CheckResult::Status(answer.status().as_u16()))
}

/// Header of the PROXY protocol, version 2, for a connection that is not forwarded (`LOCAL`).
const LOCAL: &[u8; 16] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

/// Connects to the program of a task, and to the servers to which it redirects.
#[derive(Debug)]
struct CheckConnector {
    /// Creates the sockets, if only it can enter the network of the task.
    server: Option<SocketServer>,
    /// Ports of the task whose connections begin with a header of the PROXY protocol.
    ports_with_header: Vec<u32>,
    /// Addresses of the task that are tried after the loopback address, because programs can listen at their name.
    own: Vec<IpAddr>,
    longest: Duration,
}

impl CheckConnector {
    fn new(place: &ProcessPlacement, ports_with_header: Vec<u32>, longest: Duration) -> Self {
        let (server, own) = (place.socket_server().cloned(), place.own_addresses());
        CheckConnector { server, ports_with_header, own, longest }
    }

    /// Returns whether ordinary connections do not suffice.
    fn is_needed(&self) -> bool {
        self.server.is_some() || !self.ports_with_header.is_empty() || !self.own.is_empty()
    }

    /// Connects to the first address that accepts, and sends the header if one is expected.
    fn open(&self, addresses: &[SocketAddr]) -> Result<TcpStream, ureq::Error> {
        let mut stream = self.stream(addresses)?;
        stream.set_read_timeout(Some(self.longest))?;
        stream.set_write_timeout(Some(self.longest))?;
        if !self.ports_with_header.is_empty() && self.needs_header(&stream)? {
            stream.write_all(LOCAL)?;
        }
        Ok(stream)
    }

    /// Connects to the first address that accepts.
    fn stream(&self, addresses: &[SocketAddr]) -> Result<TcpStream, ureq::Error> {
        let mut refused = ureq::Error::HostNotFound;
        let local = addresses.iter().find(|address| address.ip() == Ipv4Addr::LOCALHOST);
        let own = self.own.iter().filter_map(|ip| Some(SocketAddr::new(*ip, local?.port())));
        for address in addresses.iter().copied().chain(own) {
            let connected = match &self.server {
                Some(server) => server.connect(address, self.longest),
                None => TcpStream::connect_timeout(&address, self.longest),
            };
            match connected {
                Ok(stream) => return Ok(stream),
                // The program listens there, but is overloaded.
                Err(error) if error.kind() == io::ErrorKind::TimedOut && local.is_some() => {
                    return Err(error.into());
                }
                Err(error) => refused = error.into(),
            }
        }
        Err(refused)
    }

    /// Returns whether the other side of a connection is the task itself, and expects a header. Only connections within
    /// a network have the same address on both sides.
    fn needs_header(&self, stream: &TcpStream) -> io::Result<bool> {
        let (own, other) = (stream.local_addr()?, stream.peer_addr()?);
        let is_within = other.ip().is_loopback() || own.ip() == other.ip();
        Ok(is_within && self.ports_with_header.contains(&other.port().into()))
    }
}

impl Connector for CheckConnector {
    type Out = CheckTransport;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<CheckTransport>, ureq::Error> {
        let stream = self.open(&details.addrs)?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(CheckTransport { stream, buffers }))
    }
}

/// A connection of a [`CheckConnector`].
#[derive(Debug)]
struct CheckTransport {
    stream: TcpStream,
    buffers: LazyBuffers,
}

impl Transport for CheckTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        let output = &self.buffers.output()[..amount];
        Ok(self.stream.write_all(output)?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        false // each check has a connection of its own
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Answers one request, and returns the first 16 bytes of the connection.
    fn answer(listener: &TcpListener, answer: &str) -> Vec<u8> {
        let (mut stream, _) = listener.accept().unwrap();
        let mut received = Vec::new();
        while !received.ends_with(b"\r\n\r\n") || received.len() < 16 {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            received.push(byte[0]);
        }
        stream.write_all(answer.as_bytes()).unwrap();
        received.truncate(16);
        received
    }

    #[tokio::test]
    async fn check_of_a_port_sends_the_header_that_the_program_expects() {
        for (has_header, expected) in [(true, &LOCAL[..]), (false, &[])] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port();
            let place = Box::new(ProcessPlacement::Here);
            let probe = Probe::Tcp { ips: vec![loopback(false)], port, has_header, place };
            assert_eq!(probe.look(Duration::from_secs(30)).await, Ok(CheckResult::Connected(true)));
            let mut received = Vec::new();
            listener.accept().unwrap().0.read_to_end(&mut received).unwrap();
            assert_eq!(received, expected);
        }
    }

    #[test]
    fn header_is_only_for_ports_of_the_task_that_expect_it() {
        let listen = || TcpListener::bind("127.0.0.1:0").unwrap();
        let (first, second) = (listen(), listen());
        let port = |listener: &TcpListener| listener.local_addr().unwrap().port();
        let url = format!("http://127.0.0.1:{}/", port(&first));
        let connector = CheckConnector {
            server: None,
            ports_with_header: vec![port(&first).into()],
            own: Vec::new(),
            longest: Duration::from_secs(30),
        };
        let found = format!(
            "HTTP/1.1 302 Found\r\nlocation: http://localhost:{}/\r\ncontent-length: 0\r\n\r\n",
            port(&second)
        );
        let check = thread::spawn(move || get(&url, connector));
        assert_eq!(answer(&first, &found), LOCAL);
        let ok = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
        assert_eq!(&answer(&second, ok)[..4], b"GET ");
        assert_eq!(check.join().unwrap(), Ok(CheckResult::Status(200)));
    }
}
