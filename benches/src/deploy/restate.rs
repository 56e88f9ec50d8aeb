//! Runs Restate with the service and the settings of `benches/peers/restate`. The ports are fixed, because the network
//! namespace is new.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::client;

/// Port of the service, and ports of the first node. Those of the other nodes follow.
const SERVICE: u16 = 19_080;
const FABRIC: u16 = 19_100;
const ADMIN: u16 = 19_200;
const INGRESS: u16 = 19_300;
/// Maximum time until Restate answers, and the interval at which this is checked.
const START: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(100);

/// The nodes and the service. Dropping this kills them.
pub(super) struct Restate {
    /// The ingress of the first node.
    pub(super) address: SocketAddr,
    programs: Vec<Child>,
    files: TempDir,
}

/// Returns the executable of the server that npm has installed. Fails if the service cannot run.
pub(super) fn server(directory: &Path) -> Result<PathBuf> {
    let arch = match std::env::consts::ARCH {
        "aarch64" => "arm64",
        _ => "x64",
    };
    let package = format!("node_modules/@restatedev/restate-server-linux-{arch}");
    let server = directory.join(package).join("bin/restate-server");
    ensure!(
        server.is_file(),
        "{} is missing: run `npm install` in benches/peers/restate, and name that directory",
        server.display()
    );
    // With an earlier version, the service starts, and Restate repeats its failing requests for ever.
    let check = "process.exit(parseInt(process.versions.node) < 22 ? 1 : 0)";
    let node = Command::new("node").args(["-e", check]).status();
    ensure!(
        node.is_ok_and(|it| it.success()),
        "the SDK of Restate needs Node 22 or later: add it to the PATH"
    );
    Ok(server)
}

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

impl Restate {
    /// Starts a cluster whose log confirms a record when a majority of the nodes has flushed it.
    pub(super) fn start(directory: &Path, nodes: u16) -> Result<Restate> {
        let mut restate =
            Restate { address: local(INGRESS), programs: Vec::new(), files: tempfile::tempdir()? };
        let mut service = Command::new("node");
        service
            .arg(directory.join("bank.js"))
            .arg(SERVICE.to_string())
            .env("NODE_ENV", "production")
            .env("RESTATE_LOGGING", "ERROR");
        restate.spawn(service)?;
        let server = server(directory)?;
        for number in 0..nodes {
            let name = format!("n{number}");
            let mut node = Command::new(&server);
            node.arg("--config-file")
                .arg(directory.join("restate.toml"))
                .arg("--base-dir")
                .arg(restate.files.path())
                .args(["--no-logo", "--node-name", &name])
                .arg(format!("--bind-port={}", FABRIC + number))
                .arg(format!("--auto-provision={}", number == 0));
            let address = |port| local(port + number).to_string();
            node.envs([
                ("DO_NOT_TRACK", "1".to_owned()),
                ("RESTATE_DISABLE_TELEMETRY", "true".to_owned()),
                // A write is confirmed by a majority of the nodes, as in our store.
                ("RESTATE_DEFAULT_REPLICATION", (nodes / 2 + 1).to_string()),
                ("RESTATE_ADMIN__BIND_ADDRESS", address(ADMIN)),
                ("RESTATE_INGRESS__BIND_ADDRESS", address(INGRESS)),
                ("RESTATE_METADATA_CLIENT__ADDRESSES", format!(r#"["http://{}"]"#, local(FABRIC))),
            ]);
            restate.spawn(node)?;
        }
        let service = format!(r#"{{"uri":"http://{}"}}"#, local(SERVICE));
        restate.retry(|| client::post(local(ADMIN), "/deployments", &service))?;
        for number in 0..nodes {
            restate.retry(|| client::ask_total(local(INGRESS + number)))?;
        }
        Ok(restate)
    }

    fn log(&self) -> PathBuf {
        self.files.path().join("log")
    }

    fn spawn(&mut self, mut command: Command) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.log())?;
        let command = command.stdin(Stdio::null()).stdout(log.try_clone()?);
        let child = command.stderr(log).spawn();
        let child = child.with_context(|| format!("could not start {:?}", command.get_program()));
        self.programs.push(child?);
        Ok(())
    }

    /// Repeats a request until it succeeds, a program exits, or [`START`] has passed.
    fn retry(&mut self, request: impl Fn() -> Result<()>) -> Result<()> {
        let since = Instant::now();
        while let Err(error) = request() {
            let mut programs = self.programs.iter_mut();
            if since.elapsed() > START || programs.any(|it| !matches!(it.try_wait(), Ok(None))) {
                let log = fs::read_to_string(self.log())?;
                return Err(error.context(format!("Restate has not started:\n{log}")));
            }
            std::thread::sleep(AGAIN);
        }
        Ok(())
    }
}

impl Drop for Restate {
    fn drop(&mut self) {
        for program in &mut self.programs {
            let _ = program.kill(); // fails if it has exited
            let _ = program.wait();
        }
    }
}
