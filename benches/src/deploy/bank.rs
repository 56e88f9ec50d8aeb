//! The program that is deployed, which is this executable, and its cluster.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use actors::member::Settings;
use actors::prelude::*;
use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use super::client;
use crate::services::Program as Scheduler;
use crate::tasks::cluster::Cluster as Agents;

const NAME: &str = "bench-bank";
/// Number of agents, and the resources of each.
const AGENTS: u32 = 3;
const RESOURCES: &str = "cpus:8;mem:8000;disk:4000";
/// Interval at which a first request is sent.
const AGAIN: Duration = Duration::from_millis(10);

#[derive(Default, Serialize, Deserialize)]
struct Account {
    total: i64,
}

impl Entity for Account {
    const KIND: &'static str = "account";
    type Protocol = Banking;
    type Event = i64;
    fn apply(&mut self, change: i64) {
        self.total += change;
    }
}

entity! {
    protocol Banking for Account with scope {
        fn Total(&mut self) -> i64 { self.total }
        fn Deposit(&mut self, amount: i64) { scope.keep(self, amount) }
        fn Transfer(&mut self, amount: i64, to: String) {
            scope.keep(self, -amount);
            scope.post::<Account, _>(&to, Deposit { amount });
        }
    }
}

/// Returns true if this process is a host of the deployed program. It then has no arguments.
pub fn is_host() -> bool {
    let settings = std::env::var(Settings::VARIABLE).ok();
    settings.is_some_and(|text| Settings::from_variable(&text).is_some())
}

/// Hosts the accounts until SIGTERM.
///
/// # Errors
/// Fails unless [`is_host`].
pub fn host() -> anyhow::Result<()> {
    let hosted = Program::new(NAME).entity::<Account>().run(async |_| Ok(()));
    hosted.map_err(|error| anyhow::Error::from_boxed(error.into_inner()))
}

/// The deployed program. Dropping this ends its cluster.
pub(super) struct Bank {
    /// The published port.
    pub(super) address: SocketAddr,
    /// Times from the start of `tepui actors deploy` until an account has answered, and until the command has exited.
    pub(super) first_answer: Duration,
    pub(super) exit: Duration,
    _scheduler: Scheduler,
    _agents: Agents,
}

impl Bank {
    /// Starts a cluster, and deploys the program on it.
    pub(super) fn deploy(tepui: &Path, hosts: u32, replicas: u16) -> anyhow::Result<Bank> {
        let agents = Agents::start_with(tepui, AGENTS, RESOURCES)?;
        let scheduler =
            Scheduler::start(tepui, &["start", "--port=0", "--master", agents.master()])?;
        let line = scheduler.line(|line| line.starts_with("services@"))?;
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let mut deploy = Command::new(tepui);
        deploy
            .args(["actors", "deploy", "--name", NAME])
            .arg(std::env::current_exe()?)
            .args(["--master", agents.master()])
            .args(["--services", line.trim_start_matches("services@")])
            .arg(format!("--publish={address}"))
            .arg(format!("--hosts={hosts}"))
            .arg(format!("--replicas={replicas}"))
            .stdout(Stdio::null());

        let began = Instant::now();
        let (done, first_answer) = std::thread::scope(|threads| {
            let deploying = threads.spawn(|| deploy.output().map(|done| (done, began.elapsed())));
            let first_answer = loop {
                let is_last = deploying.is_finished();
                let answer = client::ask_total(address).map(|()| began.elapsed());
                if answer.is_ok() || is_last {
                    break answer;
                }
                std::thread::sleep(AGAIN);
            };
            (deploying.join(), first_answer)
        });
        let (done, exit) = done.ok().context("the thread of the command panicked")??;
        ensure!(
            done.status.success(),
            "tepui actors deploy failed: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        Ok(Bank {
            address,
            first_answer: first_answer.context("the deployed program does not answer")?,
            exit,
            _scheduler: scheduler,
            _agents: agents,
        })
    }
}
