//! Keeps a task running on every agent until it is stopped, with one executor for each agent. Shows over hours or days
//! whether a cluster stays healthy.
//!
//! The framework has neither requests nor a demand, because it needs an offer of each agent that joins. The executor is
//! this program too, started by the agent with `--executor`, so it needs the same path on all agents.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use ::executor::Executor;
use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::*;

/// Keep a task running on every agent.
#[derive(Debug, Clone, Parser)]
#[command(name = "soak", version)]
pub struct Args {
    /// Duration of each task, in seconds
    #[arg(long, short, default_value_t = 10.0)]
    pub seconds: f64,
    /// End after this number of tasks. By default, the program runs until it is interrupted
    #[arg(long, short = 'n')]
    pub tasks: Option<u64>,
    /// Role of the framework
    #[arg(long, default_value = "*")]
    pub role: Role,
    /// Address of the master: ip:port, host:port or master@ip:port [default: TEPUI_MASTER,
    /// MESOS_MASTER or 127.0.0.1:5050]
    #[arg(long)]
    pub master: Option<String>,
    /// Security of the cluster. `None`: read from the environment.
    #[arg(skip)]
    pub security: Option<sdk::Security>,
    /// Run as the executor. Used by agents
    #[arg(long, hide = true)]
    pub executor: bool,
    /// Command line of this program before `--executor`, for programs that contain this example. If
    /// empty, the path of the running executable.
    #[arg(skip)]
    pub program: Vec<String>,
}

/// Runs the example in its own async runtime. On agents, runs the executor.
///
/// # Errors
/// Fails if there is no master, or if the duration is invalid.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    if args.executor {
        ::executor::run(Sleeper).context("could not run the executor")?;
        return Ok(ExitCode::SUCCESS);
    }
    if args.tasks == Some(0) {
        return Ok(ExitCode::SUCCESS);
    }
    let time = Duration::try_from_secs_f64(args.seconds);
    let time = time.with_context(|| format!("a task cannot take {} seconds", args.seconds))?;
    let program = crate::again(args.program, "--executor".to_owned())?;
    let id = ExecutorId::new("soak").expect("a valid id");
    let executor = ExecutorInfo {
        resources: Resources::new().cpus(0.01).mem_mib(32),
        ..ExecutorInfo::custom(id, CommandInfo::argv(program))
    };
    let framework = Soak::new(executor, time, args.tasks);
    let options = crate::options(args.master, args.security, false);
    let info = FrameworkInfo::new("soak").role(args.role);
    let code = sdk::run_with(framework, info, options).context("the test ended")?;
    Ok(ExitCode::from(code.0))
}

/// Each task is a number of milliseconds to wait.
struct Sleeper;

impl Executor for Sleeper {
    fn launch(&mut self, task: TaskInfo, calls: &mut ::executor::Calls<'_, Self>) {
        let text = String::from_utf8_lossy(&task.data);
        let Ok(time_ms) = text.parse() else {
            return calls.failed(&task.task_id, format!("{text:?} is not a number"));
        };
        calls.running(&task.task_id);
        calls.after(Duration::from_millis(time_ms), move |_, calls| {
            calls.finished(&task.task_id);
        });
    }
}

/// The framework.
struct Soak {
    executor: ExecutorInfo,
    time: Duration,
    /// Number of tasks after which it ends. `None`: never.
    most: Option<u64>,
    /// The running task of each agent.
    running: BTreeMap<AgentId, TaskId>,
    finished: u64,
    failed: u64,
}

impl Soak {
    fn new(executor: ExecutorInfo, time: Duration, most: Option<u64>) -> Soak {
        Soak { executor, time, most, running: BTreeMap::new(), finished: 0, failed: 0 }
    }

    /// Returns whether another task can be launched.
    fn has_more(&self) -> bool {
        let launched = self.finished + self.failed + self.running.len() as u64;
        self.most.is_none_or(|most| launched < most)
    }
}

impl Framework for Soak {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.01).mem_mib(1);
        for offer in offers {
            let time_ms = self.time.as_millis().to_string();
            let task = Task::new(&need).executor(self.executor.clone());
            let task = task.name("soak").data(time_ms);
            let is_free = !self.running.contains_key(&offer.agent_id) && self.has_more();
            let task = Some(task).filter(|task| is_free && task.fits(&offer));
            let launched = calls.accept(&offer, task).pop();
            self.running.extend(launched.map(|task_id| (offer.agent_id, task_id)));
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        // A task on an unreachable agent counts as failed. Its end does not count if the agent returns.
        let is_over = update.state.is_terminal() || update.state == TaskState::Unreachable;
        let mut running = self.running.iter();
        let found = running.find(|(_, task_id)| is_over && **task_id == update.task_id);
        let Some(agent_id) = found.map(|(agent_id, _)| agent_id.clone()) else {
            return;
        };
        self.running.remove(&agent_id);
        match update.state {
            TaskState::Finished => self.finished += 1,
            _ => {
                self.failed += 1;
                println!("a task on {agent_id} failed: {}", sdk::reason(&update));
            }
        }
        let (finished, failed, agents) = (self.finished, self.failed, self.running.len());
        println!("{finished} tasks finished, {failed} failed, {agents} running");
        if self.running.is_empty() && !self.has_more() {
            calls.stop();
        }
        calls.revive(); // the agent was declined while its task was running
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::Stage;

    use super::*;

    #[test]
    fn each_agent_has_one_task_at_a_time() {
        let make = || {
            let id = ExecutorId::new("soak").unwrap();
            let executor = ExecutorInfo::custom(id, CommandInfo::default());
            Soak::new(executor, Duration::from_secs(10), Some(20))
        };
        let room = || Resources::new().cpus(2.0).mem_mib(512);
        let mut stage = Stage::new(1, make)
            .agent("a", room())
            .agent("b", room())
            .commands(|task| format!("sleep {}", task.data.len() * 2)); // 5 digits: 10 s
        stage.run(Duration::from_secs(35));
        assert_eq!(stage.tasks().len(), 8);
        stage.lose_agent("a");
        stage.run(Duration::from_secs(600));
        assert!(stage.has_stopped());
        let framework = stage.framework();
        assert_eq!((framework.finished, framework.failed), (19, 1));
    }

    #[test]
    fn executor_waits_and_reports_the_end() {
        ::executor::testing::run(Sleeper, async |agent| {
            agent.launch(::executor::testing::task("t", "1"));
            assert_eq!(agent.update().await.state, TaskState::Running);
            assert_eq!(agent.update().await.state, TaskState::Finished);
            agent.launch(::executor::testing::task("bad", "soon"));
            assert_eq!(agent.update().await.state, TaskState::Failed);
        });
    }
}
