//! Runs a task that uses more and more memory, and checks that its agent ends it at the limit.
//!
//! The task is this program too, started with `--inflate`, so it needs the same path on all agents.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::*;
use sdk::types::{ResourceName, Scalar};

/// Memory that is added in each step, in MiB.
const STEP_MIB: u64 = 8;
/// Pause between two steps.
const PAUSE: Duration = Duration::from_millis(50);

/// Exceed the memory limit of a task.
#[derive(Debug, Clone, Parser)]
#[command(name = "balloon", version)]
pub struct Args {
    /// Memory of the task, in MiB
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..))]
    pub mem: u64,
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
    /// Use this much memory, in MiB. Used by the task
    #[arg(long, hide = true)]
    pub inflate: Option<u64>,
    /// Command line of this program before `--inflate`, for programs that contain this example. If
    /// empty, the path of the running executable.
    #[arg(skip)]
    pub program: Vec<String>,
}

/// Runs the example in its own async runtime. In the task, uses memory.
///
/// # Errors
/// Fails if there is no master, or if the task was not ended because of its memory.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(most_mib) = args.inflate {
        println!("used {} MiB", inflate(most_mib, PAUSE));
        return Ok(ExitCode::SUCCESS);
    }
    // Without a limit, the task ends by itself.
    let most_mib = args.mem.saturating_mul(2).saturating_add(STEP_MIB);
    let framework = Balloon {
        mem_mib: args.mem,
        program: crate::again(args.program, format!("--inflate={most_mib}"))?,
        is_launched: false,
    };
    let options = crate::options(args.master, args.security, false);
    let info = FrameworkInfo::new("balloon").role(args.role);
    let code = sdk::run_with(framework, info, options).context("the test failed")?;
    Ok(ExitCode::from(code.0))
}

/// Fills memory step by step. Returns how much, in MiB.
fn inflate(most_mib: u64, pause: Duration) -> u64 {
    let mut held: Vec<Vec<u8>> = Vec::new();
    while (held.len() as u64) * STEP_MIB < most_mib {
        // Pages count as used only after something was written to them.
        held.push(vec![1; (STEP_MIB as usize) << 20]);
        std::thread::sleep(pause);
    }
    held.len() as u64 * STEP_MIB
}

/// The framework.
struct Balloon {
    mem_mib: u64,
    program: Vec<String>,
    is_launched: bool,
}

impl Balloon {
    fn need(&self) -> Resources {
        Resources::new().cpus(0.1).mem_mib(self.mem_mib)
    }
}

impl Framework for Balloon {
    fn on_subscribed(&mut self, _: Subscribed, _: &mut Calls) {
        if !self.is_launched {
            println!("a task starts. If it waits, `tepui explain balloon` says why");
        }
    }

    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let count = u32::from(!self.is_launched);
        Some(vec![TaskRequest::new("balloon", self.need(), count)])
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            let limit = Scalar::from_units(self.mem_mib);
            let limits = ResourceLimits::new().with(ResourceName::MEM, limit);
            let task = Task::new(&self.need()).argv(&self.program).name("balloon");
            let task =
                Some(task.limits(limits)).filter(|task| !self.is_launched && task.fits(&offer));
            self.is_launched |= task.is_some();
            calls.accept(&offer, task);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let (reason, limit) = (sdk::reason(&update), self.mem_mib);
        match (update.state, update.reason) {
            (TaskState::Running, _) => {
                println!("the task may use {limit} MiB, and uses more and more")
            }
            (TaskState::Failed, Some(Reason::ContainerLimitationMemory)) => {
                println!("its agent has ended it: {reason}");
                calls.stop();
            }
            (TaskState::Finished, _) => calls.fail(format!(
                "the task has used twice its {limit} MiB: its agent does not limit memory"
            )),
            (TaskState::Unreachable, _) => calls.fail("the agent with the task is unreachable"),
            (state, _) if state.is_terminal() => calls.fail(format!("the task ended: {reason}")),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::{offer, update};

    use super::*;

    /// Returns how the framework ends when its task ends like this.
    fn end(state: TaskState, reason: Option<Reason>) -> Stop {
        let mut framework =
            Balloon { mem_mib: 64, program: vec!["balloon".to_owned()], is_launched: false };
        let mut calls = Calls::default();
        let small = Resources::new().cpus(1.0).mem_mib(63);
        let large = Resources::new().cpus(1.0).mem_mib(200);
        framework.on_offers(vec![offer("a", small), offer("b", large)], &mut calls);
        let called = calls.take();
        let task = called.iter().flat_map(Call::tasks).next().unwrap();
        assert_eq!(task.agent_id.as_str(), "b");
        let mut ended = update(&task.task_id, state);
        ended.reason = reason;
        framework.on_update(ended, &mut calls);
        match calls.take().pop() {
            Some(Call::Stop(stop)) => stop,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_a_task_that_ends_at_its_limit_is_a_success() {
        let limited = end(TaskState::Failed, Some(Reason::ContainerLimitationMemory));
        assert_eq!(limited, Stop::Done(sdk::ExitCode::SUCCESS));
        for (state, why) in [
            (TaskState::Finished, "does not limit memory"),
            (TaskState::Failed, "the task ended: "),
        ] {
            assert!(matches!(end(state, None), Stop::Failed(text) if text.contains(why)));
        }
    }

    #[test]
    fn memory_grows_in_steps() {
        assert_eq!(inflate(STEP_MIB + 1, Duration::ZERO), 2 * STEP_MIB);
    }
}
