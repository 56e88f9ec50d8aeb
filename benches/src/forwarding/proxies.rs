//! Ways from a client to a server: directly, through HAProxy, and through one or two forwarders, also with TLS between
//! them.

use std::fs::{self, File};
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use forwarder::{
    Backend, COMMAND, Command as Order, Destination, Event, Forwarder, Instance, Program, Protocol,
    Published,
};
use libproc::security::{Authority, Names, from_now};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

/// Maximum time for a program to listen.
const START: Duration = Duration::from_secs(20);
/// Validity of the certificate.
const VALID: Duration = Duration::from_secs(24 * 3_600);
/// Port that the instance serves.
const TARGET: u16 = 80;

/// A server, and the programs that forward connections to it.
pub(super) struct Proxies {
    ways: Vec<(&'static str, SocketAddr)>,
    /// Connections to the forwarders, which exit without them.
    _forwarders: Vec<Forwarder>,
    _runtime: Runtime,
    _programs: Vec<Running>,
    _directory: TempDir,
}

/// A program that is killed when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Proxies {
    pub(super) fn start(tepui: &Path) -> anyhow::Result<Proxies> {
        let directory = tempfile::tempdir()?;
        let server = free_address()?;
        let mut programs = Vec::new();
        let mut this = Command::new(std::env::current_exe()?);
        this.args(["web-server", &format!("--port={}", server.port())]);
        programs.push(start(&mut this, server)?);
        let mut ways = vec![("direct", server)];
        if is_installed("haproxy") {
            let address = free_address()?;
            let file = directory.path().join("haproxy.cfg");
            fs::write(&file, haproxy(address, server))?;
            let mut haproxy = Command::new("haproxy");
            programs.push(start(haproxy.arg("-f").arg(file), address)?);
            ways.push(("HAProxy", address));
        }
        let certificate = certificate(directory.path())?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (mut forwarders, none) = (Vec::new(), &certificate[..0]);
        for (way, count, variables) in [
            ("one forwarder", 1, none),
            ("two forwarders", 2, none),
            ("two, with TLS", 2, &certificate[..]),
        ] {
            let directory = directory.path().join(way);
            fs::create_dir(&directory)?;
            let started = runtime.block_on(async {
                let mut machines = Vec::new();
                for number in 0..count {
                    let directory = directory.join(number.to_string());
                    machines.push(Machine::start(tepui, &directory, variables).await?);
                }
                let address = publish(&machines, server).await?;
                anyhow::Ok((address, machines))
            });
            let (address, machines) = started?;
            ways.push((way, address));
            forwarders.extend(machines.into_iter().map(|machine| machine.forwarder));
        }
        Ok(Proxies {
            ways,
            _forwarders: forwarders,
            _runtime: runtime,
            _programs: programs,
            _directory: directory,
        })
    }

    /// Returns the name and the address of each way.
    pub(super) fn ways(&self) -> Vec<(&'static str, SocketAddr)> {
        self.ways.clone()
    }
}

/// A forwarder, as if it was on a machine of its own.
struct Machine {
    forwarder: Forwarder,
    address: SocketAddr,
}

impl Machine {
    async fn start(
        tepui: &Path,
        directory: &Path,
        variables: &[(&str, PathBuf)],
    ) -> anyhow::Result<Machine> {
        let mut program = Command::new(tepui);
        program.envs(variables.iter().cloned());
        program.args([
            COMMAND,
            "--cluster=bench",
            &format!("--directory={}", directory.display()),
            "--listen=127.0.0.1:0",
            "--patience=0secs",
        ]);
        let (forwarder, mut events) = Forwarder::start(program)?;
        let ready = events.recv().await.context("the forwarder exited")?;
        let Event::Ready { port } = ready else {
            anyhow::bail!("unexpected: {ready:?}");
        };
        let address = SocketAddr::new(IpAddr::from(Ipv4Addr::LOCALHOST), port);
        forwarder.send(Order::SetAddress(address));
        Ok(Machine { forwarder, address })
    }
}

/// Publishes a service on the first machine, whose instance runs on the last one. Returns its address.
async fn publish(machines: &[Machine], server: SocketAddr) -> anyhow::Result<SocketAddr> {
    let (near, far) = machines.first().zip(machines.last()).context("no machine")?;
    let address = free_address()?;
    near.forwarder.send(Order::SetPorts(vec![Published {
        port: address.port(),
        protocol: Protocol::Tcp,
        ips: vec![address.ip()],
        to: Destination::Service { number: 1, port: TARGET },
        within: None,
    }]));
    near.forwarder.send(Order::SetBackends(vec![Backend {
        service: 1,
        instance: "web".into(),
        forwarder: far.address,
    }]));
    let program =
        Program { addresses: vec![server], network: None, clients: None, own: None, proxy: false };
    far.forwarder.send(Order::SetInstances(vec![Instance {
        id: "web".into(),
        ready: true,
        running: true,
        ports: [((Protocol::Tcp, TARGET), program)].into(),
        others: None,
    }]));
    let until = Instant::now() + START;
    while tokio::net::TcpStream::connect(address).await.is_err() {
        ensure!(Instant::now() < until, "a forwarder does not listen on {address}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(address)
}

/// Creates a certificate for all machines. Returns the variables that name its files.
fn certificate(directory: &Path) -> anyhow::Result<Vec<(&'static str, PathBuf)>> {
    let authority = Authority::new("bench")?;
    let names = Names { addresses: vec![Ipv4Addr::LOCALHOST.into()], ..Names::default() };
    let issued = authority.issue(&names, from_now(VALID))?;
    let files = [
        ("TEPUI_TLS_CERT", issued.certificate_pem),
        ("TEPUI_TLS_KEY", issued.key_pem),
        ("TEPUI_TLS_CA", authority.certificate_pem().to_owned()),
    ];
    let written = files.into_iter().map(|(variable, text)| {
        let path = directory.join(variable);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        file.write_all(text.as_bytes())?;
        Ok((variable, path))
    });
    written.collect()
}

fn haproxy(address: SocketAddr, server: SocketAddr) -> String {
    format!(
        "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1h\n  timeout server 1h\n\
         listen web\n  bind {address}\n  server one {server}\n"
    )
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

fn free_address() -> std::io::Result<SocketAddr> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()
}

/// Starts a program, and waits until it listens.
fn start(program: &mut Command, address: SocketAddr) -> anyhow::Result<Running> {
    program.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let running = Running(program.spawn().with_context(|| format!("could not start {program:?}"))?);
    let until = Instant::now() + START;
    while TcpStream::connect(address).is_err() {
        ensure!(Instant::now() < until, "{program:?} does not listen on {address}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(running)
}
