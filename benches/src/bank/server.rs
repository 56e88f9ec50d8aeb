//! Starts the processes of one system on loopback, with new files.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::client::{Endpoint, retry};
use super::programs::VARIABLE;
use super::{Bench, System, database, restate};

/// A running system. Dropping this stops it, and removes its files.
pub(super) struct Server {
    pub(super) endpoint: Endpoint,
    /// Seconds from the start of `tepui actors deploy` until an account has answered, and until the command has exited.
    pub(super) deploy_seconds: Option<(f64, f64)>,
    /// Each process, with the signal that stops it.
    pub(super) processes: Vec<(Child, Signal)>,
    pub(super) files: TempDir,
}

pub(super) fn signal(pid: u32, signal: Signal) {
    let _ = kill(Pid::from_raw(pid.cast_signed()), signal); // fails if it has exited
}

pub(super) fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

pub(super) fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let done = command.output().with_context(|| format!("could not start {name}"))?;
    ensure!(done.status.success(), "{name} failed: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?)
}

impl Server {
    /// Returns when an account answers.
    pub(super) async fn start(bench: &Bench, system: System) -> Result<Server> {
        let files = bench.args.directory()?;
        let endpoint = Endpoint::local(free_port()?);
        let mut server = Server { endpoint, deploy_seconds: None, processes: Vec::new(), files };
        match system {
            System::AxumLog | System::AxumPostgres | System::AxumStandbys => {
                server.start_baseline(bench, system).await?
            }
            System::File | System::Postgres => server.start_bank(bench, system).await?,
            System::Deployed => server.deploy(bench).await?,
            System::Restate => restate::start(&mut server, &bench.args).await?,
        }
        let endpoint = server.endpoint.clone();
        server.wait_for(async || endpoint.ping().await).await?;
        Ok(server)
    }

    /// Returns a command with a clean environment: the user's variables may name a real store or cluster.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("HOME", self.files.path()).current_dir(&self.files).stdin(Stdio::null());
        command
    }

    pub(super) fn spawn(&mut self, command: &mut Command, stop: Signal) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.files.path().join("log"))?;
        let child = command.stdout(log.try_clone()?).stderr(log).spawn();
        let child =
            child.with_context(|| format!("could not start {:?}", command.get_program()))?;
        self.processes.push((child, stop));
        Ok(())
    }

    /// Like [`retry`], but fails at once if a process exits.
    pub(super) async fn wait_for<T>(
        &mut self,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let (count, log) = (self.processes.len(), self.files.path().join("log"));
        let result = retry(async || {
            self.processes.retain_mut(|(child, _)| matches!(child.try_wait(), Ok(None)));
            if self.processes.len() < count { Ok(None) } else { attempt().await.map(Some) }
        });
        let result = result.await.and_then(|it| it.context("a process has exited"));
        result.with_context(|| {
            format!("the start failed:\n{}", fs::read_to_string(log).unwrap_or_default())
        })
    }

    async fn start_baseline(&mut self, bench: &Bench, system: System) -> Result<()> {
        let mut command = self.command(&bench.baseline);
        command.env(VARIABLE, "baseline").env("ADDRESS", self.endpoint.address.to_string());
        if system != System::AxumLog {
            let (url, password) = database::start(self, system == System::AxumStandbys).await?;
            command.env("DATABASE_URL", format!("{url}&password={password}"));
        }
        self.spawn(&mut command, Signal::SIGKILL)
    }

    async fn start_bank(&mut self, bench: &Bench, system: System) -> Result<()> {
        let mut command = self.command(&bench.bank);
        command.envs(bench.variables.clone()).arg(format!("--listen={}", self.endpoint.address));
        command.arg(format!("--mem={}", bench.memory_mb));
        if system == System::Postgres {
            let (url, password) = database::start(self, false).await?;
            let store = [("TEPUI_STORE", &url), ("TEPUI_STORE_PASSWORD", &password)];
            let actors = |verb| {
                output(self.command(&bench.tepui).envs(store).args(["actors", verb, "bank"]))
            };
            actors("init")?;
            let header = format!("{}\r\n", actors("token")?.trim());
            self.endpoint.headers += &header;
            command.envs(store);
        }
        self.spawn(&mut command, Signal::SIGKILL)
    }

    async fn deploy(&mut self, bench: &Bench) -> Result<()> {
        let (mut up, log) = (self.command(&bench.tepui), self.files.path().join("log"));
        up.args(["up", "--port=0", "--schedulers", "--work-dir=up"]);
        self.spawn(up.arg("--agent-resources=cpus:16;mem:100000;disk:8000"), Signal::SIGINT)?;
        let master = self.wait_for(async || {
            let log = fs::read_to_string(&log)?;
            let line = log.split_once("TEPUI_MASTER=").and_then(|it| it.1.split_once('\n'));
            Ok(format!("--master={}", line.context("the cluster is not ready")?.0.trim()))
        });
        let master = master.await?;
        let mut list = self.command(&bench.tepui);
        list.args(["services", "list", &master]);
        self.wait_for(async || output(&mut list)).await?;

        self.endpoint = Endpoint::local(free_port()?);
        let mut deploy = self.command(&bench.tepui);
        deploy.args(["actors", "deploy", "--name=bank", &master]).arg(&bench.bank);
        deploy.arg(format!("--publish={}", self.endpoint.address));
        deploy.arg(format!("--hosts={}", bench.args.hosts));
        deploy.arg(format!("--replicas={}", bench.args.replicas));
        deploy.arg(format!("--mem={}", bench.memory_mb));
        deploy.args(bench.variables.iter().map(|(name, value)| format!("--env={name}={value}")));
        let began = Instant::now();
        let seconds = move || began.elapsed().as_secs_f64();
        let exit = tokio::task::spawn_blocking(move || output(&mut deploy).map(|_| seconds()));
        let answer = retry(async || self.endpoint.ping().await.map(|_| seconds()));
        self.deploy_seconds = Some(tokio::try_join!(answer, async { exit.await? })?);
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        for (child, stop) in self.processes.iter_mut().rev() {
            signal(child.id(), *stop);
            let _ = child.wait();
        }
    }
}
