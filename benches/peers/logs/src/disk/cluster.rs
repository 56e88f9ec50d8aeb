//! Runs the replicas of a system as OS processes.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Client as _, REPLICAS, System};

/// Maximum time until all replicas respond and one of them leads.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between two checks for a leader.
const POLL: Duration = Duration::from_millis(20);

/// The running replicas of a system. Dropping it kills them.
pub(super) struct Cluster<S> {
    system: S,
    directory: PathBuf,
    replicas: Vec<Process>,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Fails only if the process has been reaped.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Returns unused addresses on the loopback interface.
pub(super) fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    // All listeners stay open until the end, so that no port is assigned twice.
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<Result<Vec<_>, _>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr);
    Ok(addresses.collect::<Result<_, _>>()?)
}

impl<S: System> Cluster<S> {
    /// Starts all replicas with their files in `directory`, and waits for a leader.
    pub(super) async fn start(system: S, directory: PathBuf) -> Result<Cluster<S>> {
        fs::create_dir(&directory)?;
        let mut cluster = Cluster { system, directory, replicas: Vec::new() };
        for replica in 0..REPLICAS {
            cluster.replicas.push(cluster.spawn(replica)?);
        }
        cluster.connect().await?;
        Ok(cluster)
    }

    fn output(&self, replica: usize) -> PathBuf {
        self.directory.join(format!("{replica}.log"))
    }

    fn spawn(&self, replica: usize) -> Result<Process> {
        let files = self.directory.join(replica.to_string());
        let command = self.system.command(replica, &files)?;
        // `setpriv` ends the replica even if this program is killed. The environment is cleared
        // because etcd reads options from it.
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(command.get_program())
            .args(command.get_args())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(self.output(replica))?)
            .spawn();
        Ok(Process(child.context("cannot run setpriv: install util-linux")?))
    }

    /// Waits until all replicas respond. Returns the number of the leader, and a client of each.
    pub(super) async fn connect(&self) -> Result<(usize, Vec<S::Client>)> {
        let mut problem = anyhow::anyhow!("a replica does not respond");
        let attempts = async {
            loop {
                match self.try_connect().await {
                    Ok(connected) => return connected,
                    Err(error) => problem = error,
                }
                tokio::time::sleep(POLL).await;
            }
        };
        let deadline = Instant::now() + START_TIMEOUT;
        if let Ok(connected) = tokio::time::timeout_at(deadline.into(), attempts).await {
            return Ok(connected);
        }
        let outputs = (0..REPLICAS).flat_map(|replica| fs::read_to_string(self.output(replica)));
        let outputs: String = outputs.collect();
        bail!("no leader after {START_TIMEOUT:?}: {problem:#}. The replicas printed:\n{outputs}")
    }

    async fn try_connect(&self) -> Result<(usize, Vec<S::Client>)> {
        let (mut leader, mut clients) = (None, Vec::new());
        for replica in 0..REPLICAS {
            let client = self.system.connect(replica).await?;
            if client.leads().await? {
                leader = Some(replica);
            }
            clients.push(client);
        }
        Ok((leader.context("no replica leads")?, clients))
    }

    pub(super) fn signal(&self, replica: usize, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(self.replicas[replica].0.id().try_into()?);
        Ok(kill(pid, signal)?)
    }

    /// Kills a replica, and starts it again with its files.
    pub(super) fn restart(&mut self, replica: usize) -> Result<()> {
        drop(self.replicas.remove(replica));
        self.replicas.insert(replica, self.spawn(replica)?);
        Ok(())
    }

    /// Returns the resident memory of all replicas in bytes.
    pub(super) fn resident_bytes(&self) -> Result<u64> {
        let resident = |Process(child): &Process| -> Result<u64> {
            let status = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
            let kib = line.context("a replica has exited")?.trim_end_matches("kB");
            Ok(kib.trim().parse::<u64>()? * 1024)
        };
        self.replicas.iter().map(resident).sum()
    }
}
