//! Tests of task groups: accepted or rejected as a whole, launched together, killed together.

use agent::launcher::{ExitStatus, What};
use api::agent::RunGroup;
use api::executor::{Exit, Launch, LaunchGroup};
use api::master::ExecutorExited;
use executor::{BuiltinTasks, Start};
use serde_json::json;
use types::{ExecutorId, ExecutorInfo, Reason, Resources, Role, TaskInfo, TaskState};

use crate::executor_api::{real, subscribe};
use crate::mastered::framework;
use crate::rig::{Rig, command, custom, paused};

impl Rig {
    fn run_group(&self, executor: ExecutorInfo, tasks: &[TaskInfo]) {
        let message =
            RunGroup { framework: framework(), executor, tasks: tasks.to_vec(), role: Role::any() };
        self.node.tell(&self.agent, message);
    }
}

fn ours() -> ExecutorInfo {
    let resources = Resources::new().cpus(0.5).mem_mib(32);
    ExecutorInfo::group(ExecutorId::new("e").unwrap(), resources)
}

fn theirs() -> ExecutorInfo {
    let executor = custom("t").executor.unwrap();
    ExecutorInfo { resources: ours().resources, ..executor }
}

#[test]
fn group_is_delivered_as_a_whole() {
    paused(async {
        let mut rig = Rig::registered().await;
        let group = [command("a"), command("b")];
        rig.run_group(ours(), &group);
        rig.run_group(ours(), &[command("c")]);
        let (launched, mut executor) = rig.launched().await;
        let What::Builtin { start } = &launched.request.what else {
            panic!("a group is run by our own executor");
        };
        assert_eq!(Start::from_bytes(start).unwrap().work, BuiltinTasks::Groups);
        launched.succeed(7);
        rig.register(&executor);
        executor.probe.expect::<api::executor::Registered>().await;
        assert_eq!(executor.probe.expect::<LaunchGroup>().await.tasks, group);
        let second = executor.probe.expect::<LaunchGroup>().await.tasks;
        assert_eq!(second, [command("c")]);
        rig.run_group(ours(), &[command("d")]);
        let third = executor.probe.expect::<LaunchGroup>().await.tasks;
        assert_eq!(third, [command("d")]);
        rig.exited(&executor, ExitStatus::Exited(0));
        for _ in 0..4 {
            let lost = rig.update().await;
            assert_eq!(lost.state, TaskState::Failed);
            assert_eq!(lost.reason, Some(Reason::ExecutorTerminated));
            assert_eq!(lost.executor_id.unwrap().as_str(), "e");
        }
        let exited = rig.master.expect::<ExecutorExited>().await;
        assert_eq!(exited.exit, Exit::Code(0));
    });
}

#[test]
fn killing_a_queued_task_kills_its_group() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run_group(ours(), &[command("a"), command("b")]);
        rig.run_group(ours(), &[command("c")]);
        let (launched, mut executor) = rig.launched().await;
        rig.kill("b");
        for task in ["a", "b"] {
            let killed = rig.update().await;
            assert_eq!((killed.task_id.as_str(), killed.state), (task, TaskState::Killed));
            assert_eq!(killed.reason, Some(Reason::TaskKilledDuringLaunch));
        }
        launched.succeed(7);
        rig.register(&executor);
        executor.probe.expect::<api::executor::Registered>().await;
        let left = executor.probe.expect::<LaunchGroup>().await.tasks;
        assert_eq!(left, [command("c")]);
    });
}

#[test]
fn group_that_does_not_fit_is_rejected_as_a_whole() {
    paused(async {
        let mut rig = Rig::registered().await;
        let large = TaskInfo { resources: Resources::new().cpus(4.0).mem_mib(16), ..command("b") };
        rig.run_group(ours(), &[command("a"), large]);
        for task in ["a", "b"] {
            let dropped = rig.update().await;
            assert_eq!((dropped.task_id.as_str(), dropped.state), (task, TaskState::Dropped));
        }
        let other = |user: &str| {
            let mut task = command(user);
            task.command.as_mut().unwrap().user = Some(user.to_owned());
            task
        };
        rig.run_group(ours(), &[other("c"), other("d")]);
        for task in ["c", "d"] {
            let refused = rig.update().await;
            assert_eq!((refused.task_id.as_str(), refused.state), (task, TaskState::Error));
            assert!(refused.message.unwrap().contains("the same user"));
        }
        // The rejected group left nothing in the agent's state.
        rig.run_group(ours(), &[command("a")]);
        rig.executor().await.probe.expect::<LaunchGroup>().await;
    });
}

#[test]
fn custom_executor_gets_launch_group_events() {
    real(async {
        let mut rig = Rig::registered().await;
        rig.run_group(theirs(), &[command("a"), command("b")]);
        let (launched, _executor) = rig.launched().await;
        assert!(matches!(launched.request.what, What::Command(_)));
        launched.succeed(7);
        let mut events = rig.subscribe(&subscribe(json!({}))).await;
        assert_eq!(events.event().await["type"], "SUBSCRIBED");
        let group = events.event().await;
        assert_eq!(group["type"], "LAUNCH_GROUP");
        let tasks = &group["launch_group"]["task_group"]["tasks"];
        assert_eq!(tasks[0]["task_id"]["value"], "a");
        assert_eq!(tasks[1]["task_id"]["value"], "b");
        let task = TaskInfo { executor: Some(theirs()), ..custom("c") };
        rig.run(task);
        assert_eq!(events.event().await["type"], "LAUNCH");
    });
}

#[test]
fn single_task_group_is_launched_as_a_task() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run_group(theirs(), &[command("a")]);
        let mut executor = rig.executor().await;
        executor.probe.expect::<LaunchGroup>().await;
        rig.run(TaskInfo { executor: Some(theirs()), ..custom("b") });
        let launch = executor.probe.expect::<Launch>().await;
        assert_eq!(launch.task.task_id.as_str(), "b");
    });
}
