//! Containers that are killed at any stage of their lives: nothing of them may be left.

use agent::checkpoints::Store;
use agent::launcher::{ExitStatus, LauncherEvent, Survivors};
use api::agent::RunGroup;
use api::master::Reregister;
use libproc::sim;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::time::Duration;
use types::{CommandInfo, ExecutorId, ExecutorInfo, FrameworkInfo, Resources, Role};
use types::{TaskInfo, Uri};

use crate::mastered::framework;
use crate::rig::{Launched, Rig, StandIn, command, custom, paused};

/// Number of seeds.
const SEEDS: u64 = 200;
/// Maximum number of events before the tasks are killed.
const EVENTS_MAX: usize = 12;
/// Time without status updates after which the agent is done.
const PATIENCE: Duration = Duration::from_secs(60);
/// Maximum number of status updates and pauses until all processes have ended.
const ROUNDS_MAX: usize = 50;

/// Simulated processes of the launcher.
#[derive(Default)]
struct Processes {
    /// Processes whose start was not reported yet.
    starting: Vec<Launched>,
    /// Ids of running fetchers.
    helpers: Vec<String>,
    /// Running executors, and whether they have registered.
    executors: Vec<(StandIn, bool)>,
}

impl Processes {
    fn count(&self) -> usize {
        self.starting.len() + self.helpers.len() + self.executors.len()
    }

    fn accept(&mut self, rig: &mut Rig) {
        while let Ok(launched) = rig.launches.try_recv() {
            self.starting.push(launched);
        }
    }

    fn start(&mut self, rig: &Rig, launched: Launched) {
        match launched.request.container_id.contains('.') {
            true => self.helpers.push(launched.request.container_id.clone()),
            false => self.executors.push((rig.stand_in(&launched), false)),
        }
        launched.succeed(7);
    }

    /// Makes one of the processes continue, or fail.
    fn advance(&mut self, rig: &Rig, random: &mut StdRng) {
        let fails = random.random_ratio(1, 8);
        if self.count() == 0 {
            return;
        }
        let mut at = random.random_range(0..self.count());
        if at < self.starting.len() {
            let launched = self.starting.remove(at);
            return match fails {
                true => launched.fail("out of processes"),
                false => self.start(rig, launched),
            };
        }
        at -= self.starting.len();
        if at < self.helpers.len() {
            let status = ExitStatus::Exited(i32::from(fails));
            return exited(rig, self.helpers.remove(at), status);
        }
        at -= self.helpers.len();
        if fails {
            let (executor, _) = self.executors.remove(at);
            return rig.exited(&executor, ExitStatus::Exited(1));
        }
        let (executor, registered) = &mut self.executors[at];
        if !std::mem::replace(registered, true) {
            rig.register(executor);
        }
    }

    /// Ends the processes that the agent has asked to end, and executors that have registered: they
    /// end with their last task.
    fn obey(&mut self, rig: &mut Rig) {
        for launched in std::mem::take(&mut self.starting) {
            self.start(rig, launched);
        }
        while let Ok((id, _)) = rig.destroyed.try_recv() {
            let helpers = self.helpers.extract_if(.., |helper| *helper == id);
            let executors =
                self.executors.extract_if(.., |(executor, _)| executor.container_id.as_str() == id);
            let executors = executors.map(|(executor, _)| executor.container_id.to_string());
            for id in helpers.chain(executors) {
                exited(rig, id, ExitStatus::Signaled(9));
            }
        }
        // Custom executors start even if all their tasks have been killed. Their downloads fail.
        for id in std::mem::take(&mut self.helpers) {
            exited(rig, id, ExitStatus::Exited(1));
        }
        for (executor, _) in self.executors.extract_if(.., |(_, registered)| *registered) {
            rig.exited(&executor, ExitStatus::Exited(0));
        }
    }
}

fn exited(rig: &Rig, container_id: String, status: ExitStatus) {
    let exited = LauncherEvent::Exited { container_id, pid: 7, status, usage: None };
    rig.events.send(exited).unwrap();
}

/// Adds files to a task. All tasks want the same one through the cache.
fn wanting(task: TaskInfo, random: &mut StdRng) -> TaskInfo {
    let uri = |value: &str, cache| Uri { value: value.to_owned(), cache, ..Uri::default() };
    let uris = match random.random_range(0..3) {
        0 => vec![],
        1 => vec![uri("/plain", false)],
        _ => vec![uri("/plain", false), uri("/shared", true)],
    };
    let command = CommandInfo { uris, ..CommandInfo::shell("true") };
    match task.executor {
        Some(executor) => {
            TaskInfo { executor: Some(ExecutorInfo { command: Some(command), ..executor }), ..task }
        }
        None => TaskInfo { command: Some(command), ..task },
    }
}

/// Runs a task of a random type.
fn run(rig: &Rig, id: &str, random: &mut StdRng) {
    match random.random_range(0..3) {
        0 => rig.run_lasting(wanting(command(id), random)),
        1 => rig.run_lasting(wanting(custom(id), random)),
        _ => {
            let resources = Resources::new().cpus(0.1).mem_mib(32);
            let group = RunGroup {
                framework: FrameworkInfo { checkpoint: true, ..framework() },
                executor: ExecutorInfo::group(ExecutorId::new("group").unwrap(), resources),
                tasks: vec![wanting(command(id), random)],
                role: Role::any(),
            };
            rig.node.tell(&rig.agent, group);
        }
    }
}

async fn live_and_die(rig: &mut Rig, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut processes = Processes::default();
    let ids = ["a", "b"].map(|name| format!("{name}{seed}"));
    for id in &ids {
        run(rig, id, &mut random);
    }
    for _ in 0..random.random_range(0..EVENTS_MAX) {
        if random.random() {
            rig.settle().await;
        }
        processes.accept(rig);
        processes.advance(rig, &mut random);
    }
    for id in &ids {
        rig.kill(id);
    }
    for _ in 0..ROUNDS_MAX {
        processes.accept(rig);
        processes.obey(rig);
        let update = tokio::time::timeout(PATIENCE, rig.next_update()).await;
        processes.accept(rig);
        if update.is_err() && processes.count() == 0 {
            return;
        }
    }
    panic!("the agent did not end {} processes", processes.count());
}

#[test]
fn containers_killed_at_any_stage_leave_nothing_in_the_state_of_the_agent() {
    paused(async {
        let store = Store::memory();
        let mut rig = Rig::lasting(&store).await;
        for seed in sim::seeds(SEEDS) {
            println!("seed {seed}"); // shown if the test fails
            live_and_die(&mut rig, seed).await;
            let report = rig.report().await;
            assert_eq!(report.used, Resources::new());
            assert_eq!((report.tasks, report.unacknowledged), (vec![], vec![]));
            assert_eq!(report.awaited, 0);
        }
        rig.restart_unchanged(&store, &Survivors::new()).await;
        let report = rig.master.await_one::<Reregister>().await.message;
        assert_eq!((report.tasks, report.executors), (vec![], vec![]));
        assert_eq!(report.frameworks, vec![]);
    });
}
