//! Runs a program as a host of actors, on an agent or in a simulation.

use std::future::pending;
use std::net::SocketAddr;
use std::process::exit;
use std::time::Duration;

use libproc::{Node, Pid, Upid};
use sdk::programs::{KEY_VARIABLE, ProgramKey};
use tokio::sync::mpsc;
use types::TaskInfo;

use super::{Program, certainty};
use crate::builds::Build;
use crate::calls::Dispatcher;
use crate::error::{Error, Result};
use crate::host::{Host, Quit};
use crate::launcher::{HostConfig, VARIABLE};
use crate::member::Access;
use crate::output::capture;
use crate::protocol::HOST;

/// How long a host that is asked to stop lets its actors answer requests. Shorter than the time after
/// which agents kill a task.
const STOP: Duration = Duration::from_secs(2);
/// Additional time for the shutdown of this host.
const SHUTDOWN: Duration = Duration::from_millis(500);

impl Program {
    /// Runs actors until the program ends this host or loses contact with it.
    pub(super) fn host(self, config: &str) -> Result {
        let silence = self.silence;
        self.set_up_log();
        capture::start()?;
        let ran = libproc::run(async {
            // No actor may continue after this point, so the process exits without cleanup.
            let quit: Quit = Box::new(|why: &str, code| {
                capture::stop();
                eprintln!("stopping this host: {why}");
                exit(code)
            });
            let key = ProgramKey::from_env();
            match self.open_host(config, key, Build::own, quit).await {
                Ok(node) => {
                    libproc::stop_signal().await;
                    drain_host(&node, silence).await;
                    capture::stop();
                    exit(0)
                }
                Err(error) => Ok(Err(error)),
            }
        });
        capture::stop();
        ran?
    }

    /// Runs a host without an OS process, for simulations. `task` describes the host; `stopped`
    /// completes when its task is killed.
    #[doc(hidden)]
    pub async fn pretend_host(self, task: &TaskInfo, stopped: impl Future) -> Result {
        self.pretend_signalled_host(task, stopped, pending::<()>()).await
    }

    /// Like [`pretend_host`](Program::pretend_host). `signal` completes when the host receives SIGTERM.
    #[doc(hidden)]
    pub async fn pretend_signalled_host(
        self,
        task: &TaskInfo,
        stopped: impl Future,
        signal: impl Future,
    ) -> Result {
        let silence = self.silence;
        let command = task.command.as_ref();
        let variable = |name| command.and_then(|command| command.environment.0.get(name));
        let config = variable(VARIABLE).ok_or_else(|| Error::new("the task is not a host"))?;
        let key = variable(KEY_VARIABLE).and_then(|key| key.parse().ok());
        let (quits, mut quit) = mpsc::unbounded_channel();
        let quits = Box::new(move |why: &str, _| drop(quits.send(why.to_owned())));
        let node = self.open_host(config, key, || None, quits).await?;
        let drained = async {
            signal.await;
            drain_host(&node, silence).await;
        };
        tokio::select! {
            () = drained => {}
            _ = stopped => {}
            Some(_) = quit.recv() => {} // the channel also closes when a drain begins
        }
        node.shutdown().await;
        Ok(())
    }

    async fn open_host(
        self,
        config: &str,
        key: Option<ProgramKey>,
        build: fn() -> Option<Build>,
        quit: Quit,
    ) -> Result<Node> {
        let config: HostConfig = serde_json::from_str(config)?;
        let builder =
            Node::builder().workers(1 + config.workers).reserve_worker().silence(config.silence);
        let builder = match (config.deployment, key) {
            (None, _) => builder.security(config.pass.security()?),
            (Some(protection), Some(key)) => builder
                .security(Access::new(&key, protection).security(config.ip)?)
                .seeds([config.overseer.address()]),
            (Some(_), None) => {
                return Err(Error::new(
                    "the agent did not pass the key of the program: upgrade the agent",
                ));
            }
        };
        let here = SocketAddr::new(config.ip, 0).to_string();
        let node = builder.accept_calls().bind(&here).await?;
        Dispatcher::of(&node).set_limit(self.call_queue);
        Dispatcher::of(&node).set_certainty(certainty(config.silence));
        self.kinds.offer(&node);
        let overseer = Pid::assume(config.overseer);
        let build = if config.is_sent { None } else { build() };
        Host::new(config.number, overseer, build, quit).spawn(&node, self.kinds, config.workers)?;
        Ok(node)
    }
}

/// Lets the actors of a host answer their requests. The program starts no more actors there, and restarts these
/// elsewhere.
async fn drain_host(node: &Node, silence: Duration) {
    // The host has to end before the program starts its actors elsewhere.
    let stop = STOP.min(silence);
    if let Ok(host) = Upid::new(HOST, node.address()) {
        node.terminate(&host);
    }
    drop(tokio::time::timeout(stop + SHUTDOWN, node.drain(stop)).await);
}
