//! Simulated tasks: they behave like real ones but need no processes, and run on virtual time.

use std::time::Duration;

use agent::Options;
use agent::simulated::SimulatedLauncher;
use api::master::Mastering;
use libproc::Node;
use tokio::time::Instant;
use types::{CommandInfo, Reason, Resources, TaskInfo, TaskState, TaskStatus};

use crate::mastered::Mastered;
use crate::rig::{command, paused};

struct Simulation {
    mastered: Mastered,
    launcher: SimulatedLauncher,
    _work_dir: tempfile::TempDir,
}

impl Simulation {
    async fn start() -> Simulation {
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let master = node.probe::<Mastering>("master");
        let work_dir = tempfile::tempdir().unwrap();
        let resources = Some(Resources::new().cpus(4.0).mem_mib(1024));
        let options = Options {
            resources,
            health_interval: None,
            ..Options::new(master.pid(), work_dir.path())
        };
        let (launcher, events) = SimulatedLauncher::new(&node);
        let agent = agent::start(&node, options, Box::new(launcher.clone()), events).unwrap();
        let mut mastered = Mastered { node, master, agent };
        mastered.admit().await;
        Simulation { mastered, launcher, _work_dir: work_dir }
    }

    fn run(&self, id: &str, line: &str) {
        let task = TaskInfo { command: Some(CommandInfo::shell(line)), ..command(id) };
        self.mastered.run(task);
    }

    async fn update(&mut self) -> TaskStatus {
        self.mastered.heard().await
    }
}

#[test]
fn simulated_command_ends_after_its_duration_with_its_status() {
    paused(async {
        let mut simulation = Simulation::start().await;
        simulation.run("t", "sleep 1800; exit 3");
        assert_eq!(simulation.update().await.state, TaskState::Running);
        let running = Instant::now();
        let failed = simulation.update().await;
        assert_eq!(running.elapsed().as_secs(), 1_800);
        assert_eq!((failed.state, failed.exit_code), (TaskState::Failed, Some(3)));
        simulation.run("u", "true");
        assert_eq!(simulation.update().await.state, TaskState::Running);
        assert_eq!(simulation.update().await.state, TaskState::Finished);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(simulation.launcher.running(), 0);
    });
}

#[test]
fn simulated_command_can_be_killed_and_can_crash() {
    paused(async {
        let mut simulation = Simulation::start().await;
        simulation.run("t", "sleep 3600");
        assert_eq!(simulation.update().await.state, TaskState::Running);
        simulation.mastered.kill("t");
        assert_eq!(simulation.update().await.state, TaskState::Killed);
        simulation.run("u", "crash");
        let crashed = loop {
            let status = simulation.update().await;
            if status.state != TaskState::Running {
                break status;
            }
        };
        assert_eq!(crashed.state, TaskState::Failed);
        assert_eq!(crashed.reason, Some(Reason::CommandExecutorFailed));
        assert_eq!(crashed.message.as_deref(), Some("Executor terminated with signal 11"));
    });
}

#[test]
fn simulated_executors_end_with_their_agent() {
    paused(async {
        let mut simulation = Simulation::start().await;
        simulation.run("t", "sleep 3600");
        assert_eq!(simulation.update().await.state, TaskState::Running);
        let Mastered { node, agent, .. } = &simulation.mastered;
        agent::stop(node, agent, true).await;
        assert_eq!(simulation.update().await.state, TaskState::Gone);
        assert_eq!(simulation.launcher.running(), 0);
    });
}
