//! Runs `sleep` many times, wherever resources are free. This is the smallest useful framework.
//!
//! It fills each offer with as many tasks as fit, and returns the rest. Lost and failed tasks are
//! retried. The framework ends after the last task.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;
use sdk::prelude::*;

use crate::progress::Progress;

/// Number of retries for all tasks together. If `sleep` fails more often, the cluster cannot run it
/// at all.
const RETRIES: u32 = 20;

/// Run many `sleep` commands on a cluster.
#[derive(Debug, Clone, Parser)]
#[command(name = "sleepers", version)]
pub struct Args {
    /// Number of tasks
    #[arg(long, short = 'n', default_value_t = 20)]
    pub tasks: u32,
    /// Duration of each sleep, in seconds
    #[arg(long, short, default_value_t = 5.0)]
    pub seconds: f64,
    /// CPUs per task.
    #[arg(long, default_value_t = 0.1)]
    pub cpus: f64,
    /// Memory per task, in MiB.
    #[arg(long, default_value_t = 32)]
    pub mem: u64,
    /// Hide progress messages.
    #[arg(long, short)]
    pub quiet: bool,
    /// Role of the framework.
    #[arg(long, default_value = "*")]
    pub role: Role,
    /// Address of the master: ip:port, host:port or master@ip:port [default: TEPUI_MASTER,
    /// MESOS_MASTER or 127.0.0.1:5050].
    #[arg(long)]
    pub master: Option<String>,
    /// Use the HTTP v1 API of the master instead of actor messages.
    #[arg(long)]
    pub http: bool,
    /// Security of the cluster. `None`: read from the environment.
    #[arg(skip)]
    pub security: Option<sdk::Security>,
}

/// Runs the example in its own async runtime.
///
/// # Errors
/// Fails if there is no master, or if too many tasks fail.
pub fn main(args: Args) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        args.seconds.is_finite() && args.seconds >= 0.0,
        "cannot sleep {} seconds",
        args.seconds
    );
    anyhow::ensure!(args.cpus >= 0.0, "a task cannot use {} CPUs", args.cpus);
    let need = Resources::new().cpus(args.cpus).mem_mib(args.mem);
    anyhow::ensure!(!need.is_empty(), "a task needs CPUs or memory: set --cpus or --mem");
    if args.tasks == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    let command = format!("sleep {}", args.seconds);
    let progress = if args.quiet { Progress::Silent } else { Progress::new(args.tasks.into()) };
    let framework = Sleepers::new(args.tasks, command, need, progress);
    let options = crate::options(args.master, args.security, args.http);
    let info = FrameworkInfo::new("sleepers").role(args.role);
    let code = sdk::run_with(framework, info, options).context("could not sleep")?;
    if code.is_success() {
        println!("slept {} times", args.tasks);
    }
    Ok(ExitCode::from(code.0))
}

/// The framework.
struct Sleepers {
    total: u32,
    /// Tasks to be launched.
    left: u32,
    /// Tasks that were launched and have not ended.
    running: BTreeSet<TaskId>,
    failures: u32,
    command: String,
    need: Resources,
    progress: Progress,
}

impl Sleepers {
    fn new(total: u32, command: String, need: Resources, progress: Progress) -> Sleepers {
        Sleepers {
            total,
            left: total,
            running: BTreeSet::new(),
            failures: 0,
            command,
            need,
            progress,
        }
    }

    fn report(&mut self) {
        let running = self.running.len() as u32;
        let done = self.total - self.left - running;
        let message = format!("{done} of {} slept, {running} asleep", self.total);
        self.progress.update(done.into(), message);
    }

    /// Retries a failed task, unless too many have failed.
    fn again(&mut self, update: &TaskUpdate, calls: &mut Calls) {
        self.left += 1;
        let reason = update.message.as_deref().unwrap_or("no reason given");
        self.progress.note(&format!("{}: {}: {reason}", update.task_id, update.state));
        match update.state {
            TaskState::Error => calls.fail(format!("the task is invalid: {reason}")),
            TaskState::Failed if self.failures == RETRIES => {
                calls.fail(format!("{RETRIES} tasks failed, most recently: {reason}"));
            }
            TaskState::Failed => self.failures += 1,
            _ => {}
        }
        calls.revive();
    }
}

impl Framework for Sleepers {
    fn on_subscribed(&mut self, subscribed: Subscribed, _: &mut Calls) {
        let (id, master) = (subscribed.framework_id, subscribed.master.address);
        self.progress.note(&format!("subscribed to the master at {master} as {id}"));
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            let count = offer.resources.count(&self.need).min(self.left);
            self.left -= count;
            let sleep = |_| Task::command(&*self.command, &self.need);
            // This declines the offer if `count` is zero.
            let launched = calls.accept(&offer, (0..count).map(sleep));
            self.running.extend(launched);
        }
        if self.left == 0 {
            calls.suppress(); // lets other frameworks have the resources immediately
        }
        self.report();
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        // An agent that is unreachable may never return. If it does, the end of its old task does not count.
        let is_over = update.state.is_terminal() || update.state == TaskState::Unreachable;
        if !is_over || !self.running.remove(&update.task_id) {
            return;
        }
        if update.state != TaskState::Finished {
            self.again(&update, calls);
        }
        self.report();
        if self.left == 0 && self.running.is_empty() {
            self.progress.finish();
            calls.stop();
        }
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::{offer, update};

    use super::*;

    fn sleepers(total: u32) -> (Sleepers, Calls) {
        let need = Resources::new().cpus(1.0);
        (Sleepers::new(total, "sleep 1".into(), need, Progress::Silent), Calls::default())
    }

    fn launched(calls: &mut Calls) -> Vec<TaskId> {
        let calls = calls.take();
        calls.iter().flat_map(Call::tasks).map(|task| task.task_id.clone()).collect()
    }

    #[test]
    fn framework_ends_after_the_last_task() {
        let (mut framework, mut calls) = sleepers(3);
        let room = || Resources::new().cpus(2.0);
        framework.on_offers(vec![offer("a", room()), offer("b", room())], &mut calls);
        let tasks = launched(&mut calls);
        assert_eq!(tasks.len(), 3);
        for task_id in &tasks {
            assert_eq!(calls.take(), []);
            framework.on_update(update(task_id, TaskState::Running), &mut calls);
            framework.on_update(update(task_id, TaskState::Finished), &mut calls);
        }
        assert_eq!(calls.take(), [Call::Stop(Stop::Done(sdk::ExitCode::SUCCESS))]);
    }

    #[test]
    fn lost_tasks_are_retried() {
        let (mut framework, mut calls) = sleepers(1);
        framework.on_offers(vec![offer("a", Resources::new().cpus(1.0))], &mut calls);
        let task_id = launched(&mut calls).remove(0);
        framework.on_update(update(&task_id, TaskState::Unreachable), &mut calls);
        assert_eq!(calls.take(), [Call::Revive { roles: vec![] }]);
        framework.on_offers(vec![offer("b", Resources::new().cpus(1.0))], &mut calls);
        assert_ne!(launched(&mut calls)[0], task_id);
        // Its agent returns.
        framework.on_update(update(&task_id, TaskState::Finished), &mut calls);
        assert_eq!(calls.take(), []);
    }

    #[test]
    fn framework_gives_up_after_too_many_failures() {
        let (mut framework, mut calls) = sleepers(1);
        for _ in 0..=RETRIES {
            assert!(!calls.take().iter().any(|call| matches!(call, Call::Stop(_))));
            framework.on_offers(vec![offer("a", Resources::new().cpus(1.0))], &mut calls);
            let task_id = launched(&mut calls).remove(0);
            framework.on_update(update(&task_id, TaskState::Failed), &mut calls);
        }
        assert!(matches!(calls.take()[0], Call::Stop(Stop::Failed(_))));
    }
}
