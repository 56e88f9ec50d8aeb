//! Test fixture: agents that follow each other in the same work directory, as after restarts.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::time::Duration;

use agent::Options;
use agent::checkpoints::Store;
use agent::containerizer::LinuxOptions;
use agent::launcher::{Launcher, Survival};
use api::agent::{Agenting, Reregistered};
use api::master::{Mastering, Reregister};
use libproc::{Node, Pid};
use tempfile::TempDir;
use types::AgentId;

use crate::mastered::{Mastered, SILENCE, master_info};
use crate::rig;

/// Agents of one work directory, and their simulated master. At most one of them runs.
pub(crate) struct Successive {
    mastered: Mastered,
    directory: TempDir,
    options: LinuxOptions,
    /// Whether tasks continue when an agent stops. Applies to the next agent.
    pub(crate) tasks_outlive_agent: bool,
    /// Node of the current agent, or of the last one.
    theirs: Node,
    is_running: bool,
}

impl Deref for Successive {
    type Target = Mastered;
    fn deref(&self) -> &Mastered {
        &self.mastered
    }
}

impl DerefMut for Successive {
    fn deref_mut(&mut self) -> &mut Mastered {
        &mut self.mastered
    }
}

/// Runs `test` with a registered agent, which it can restart.
pub(crate) fn with_successive_agents(
    options: LinuxOptions,
    test: impl AsyncFnOnce(&mut Successive),
) {
    let run = async {
        let (node, directory) = (Node::bind("127.0.0.1:0").await?, tempfile::tempdir()?);
        let master = node.probe::<Mastering>("master");
        let (work_dir, pid) = (directory.path(), master.pid());
        let first = rig::of_agent(options.clone(), pid, work_dir);
        let (theirs, agent) = start(first, "127.0.0.1:0").await;
        let mastered = Mastered { node, master, agent };
        let mut agents = Successive {
            mastered,
            directory,
            options,
            tasks_outlive_agent: true,
            theirs,
            is_running: true,
        };
        agents.admit().await;
        rig::in_time(test(&mut agents)).await;
        agents.stop().await;
        agents.mastered.node.shutdown().await;
        Ok(())
    };
    libproc::run_alone(run).unwrap();
}

async fn start(options: Options, address: &str) -> (Node, Pid<Agenting>) {
    let theirs = Node::bind(address).await.unwrap();
    let survival = Survival {
        directory: options.work_dir.join("launchers"),
        patience: Duration::from_secs(60),
    };
    let executable = std::env::current_exe().unwrap();
    let started = Launcher::start_surviving(&executable, &["zygote"], &survival);
    let (launcher, events, survivors) = started.unwrap();
    let launch = (Box::new(launcher) as Box<_>, &survivors);
    let store = Store::open(&options.work_dir).unwrap();
    let agent = agent::recover(&theirs, options, launch, events, store).unwrap();
    (theirs, agent)
}

impl Successive {
    /// Returns the work directory.
    pub(crate) fn work_dir(&self) -> &Path {
        self.directory.path()
    }

    /// Stops the current agent. No effect if it has stopped.
    pub(crate) async fn stop(&mut self) {
        if std::mem::take(&mut self.is_running) {
            agent::stop(&self.theirs, &self.mastered.agent, false).await;
            self.theirs.shutdown().await;
        }
    }

    /// Starts the next agent at the address of the last one, and registers it again.
    pub(crate) async fn start_next(&mut self) {
        let (address, master) = (self.theirs.address().to_string(), self.master.pid());
        let options = Options {
            tasks_outlive_agent: self.tasks_outlive_agent,
            ..rig::of_agent(self.options.clone(), master, self.directory.path())
        };
        let started = start(options, &address).await;
        (self.theirs, self.mastered.agent) = started;
        self.is_running = true;
        self.master.await_one::<Reregister>().await;
        let reregistered = Reregistered {
            agent_id: AgentId::new("S1").unwrap(),
            master: master_info(),
            silence: SILENCE,
            unknown: vec![],
        };
        self.node.tell(&self.agent, reregistered);
    }
}
