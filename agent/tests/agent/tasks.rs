//! Tests of the life of a task, from its launch to the acknowledgement of its final update.

use std::time::Duration;

use agent::launcher::{ExitStatus, What};
use api::agent::{RunTask, ShutdownFramework};
use api::executor::{Kill, Launch, Shutdown};
use api::master::UpdateStatus;
use executor::{BuiltinTasks, Start};
use mesos_api::{self as v1, Message as _};
use serde_json::json;
use types::{
    AgentId, CommandInfo, ExecutorId, FrameworkCapability, FrameworkInfo, Reason, Resources, Role,
    Source, TaskInfo, TaskState, TaskStatus,
};

use crate::mastered::{framework, framework_id};
use crate::rig::{Rig, command, custom, paused, status};

#[test]
fn command_gets_its_own_executor_and_sandbox() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let (launched, executor) = rig.launched().await;
        let request = &launched.request;
        assert!(executor.sandbox.is_dir());
        assert!(executor.sandbox.ends_with(format!("t/runs/{}", executor.container_id)));
        assert_eq!(request.environment["MESOS_FRAMEWORK_ID"], "F1");
        assert_eq!(request.environment["MESOS_SLAVE_ID"], "S1");
        assert_eq!(request.environment["TEPUI_AGENT"], rig.agent.to_string());
        let What::Builtin { start } = &request.what else {
            panic!("a command is run by our own executor");
        };
        let start = Start::from_bytes(start).unwrap();
        assert_eq!(start.agent, rig.agent);
        assert_eq!(
            (start.executor_id.as_str(), start.work),
            ("t", BuiltinTasks::Command(Box::new(command("t"))))
        );
    });
}

#[test]
fn updates_are_sent_one_at_a_time_until_acknowledged() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.tells(&mut executor, "t", TaskState::Running).await;
        rig.tells(&mut executor, "t", TaskState::Finished).await;

        let first: UpdateStatus = rig.master.expect().await;
        assert_eq!(first.agent_id.as_str(), "S1");
        assert_eq!(first.framework_id, framework_id());
        let status = &first.status;
        assert_eq!((status.state, status.source), (TaskState::Running, Source::Executor));
        assert_eq!(status.agent_id.as_ref().map(AgentId::as_str), Some("S1"));
        assert_eq!(status.executor_id.as_ref().map(ExecutorId::as_str), Some("t"));
        let container = status.container.clone().unwrap();
        assert_eq!(container.container_id, Some(executor.container_id.clone()));
        assert_eq!(container.pid, Some(7));
        assert!(status.timestamp_ms > 0);

        rig.master.expect_nothing(Duration::from_millis(9_900)).await;
        let again: UpdateStatus = rig.master.expect().await;
        assert_eq!(again, UpdateStatus { latest: TaskState::Finished, ..first });
        rig.acknowledge(&again.status);
        rig.acknowledge(&again.status);
        let last: UpdateStatus = rig.master.expect().await;
        assert_eq!((last.status.state, last.latest), (TaskState::Finished, TaskState::Finished));
        rig.acknowledge(&last.status);
        rig.exited(&executor, ExitStatus::Exited(0));
        rig.master.expect_nothing(Duration::from_secs(3_600)).await;
    });
}

#[test]
fn repeated_updates_are_accepted_but_sent_once() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        let running = status("t", TaskState::Running);
        for _ in 0..3 {
            rig.tell_status(&executor, running.clone());
            executor.probe.expect::<api::executor::Acknowledged>().await;
        }
        let sent = rig.update().await;
        rig.acknowledge(&sent);
        rig.tell_status(&executor, running);
        executor.probe.expect::<api::executor::Acknowledged>().await;
        rig.master.expect_nothing(Duration::from_secs(3_600)).await;
    });
}

#[test]
fn impossible_updates_are_dropped() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.tells(&mut executor, "other", TaskState::Running).await;
        rig.tells(&mut executor, "t", TaskState::Unreachable).await;
        rig.tells(&mut executor, "t", TaskState::Failed).await;
        rig.tells(&mut executor, "t", TaskState::Running).await;
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        let failed = rig.update().await;
        assert_eq!(failed.state, TaskState::Failed);
        rig.acknowledge(&failed);
        rig.master.expect_nothing(Duration::from_secs(3_600)).await;
    });
}

#[test]
fn oversized_status_loses_its_message_but_keeps_its_state() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let executor = rig.executor().await;
        let data = vec![0; types::MAX_DATA_BYTES + 1];
        rig.tell_status(&executor, TaskStatus { data, ..status("t", TaskState::Failed) });
        let failed = rig.update().await;
        assert_eq!((failed.state, failed.data.len()), (TaskState::Failed, 0));
    });
}

#[test]
fn task_killed_before_registration_ends_with_its_executor() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        rig.kill("t");
        let (launched, mut executor) = rig.launched().await;
        rig.expect_destroyed(&executor).await;
        launched.succeed(7);
        rig.register(&executor);
        executor.probe.expect::<Shutdown>().await;
        rig.exited(&executor, ExitStatus::Signaled(9));
        let killed = rig.update().await;
        assert_eq!((killed.state, killed.source), (TaskState::Killed, Source::Agent));
        assert_eq!(killed.reason, Some(Reason::TaskKilledDuringLaunch));
    });
}

#[test]
fn running_task_is_killed_through_its_executor() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.kill("t");
        assert_eq!(executor.probe.expect::<Kill>().await.task_id.as_str(), "t");
        rig.tells(&mut executor, "t", TaskState::Killed).await;
        rig.kill("t");
        executor.probe.expect_nothing(Duration::from_secs(60)).await;
    });
}

#[test]
fn killing_an_unknown_task_is_answered() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.kill("t");
        let dropped = rig.update().await;
        assert_eq!(
            (dropped.state, dropped.reason),
            (TaskState::Dropped, Some(Reason::TaskUnknown))
        );
    });
}

#[test]
fn failed_launch_fails_the_task_with_the_cause() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let (launched, _) = rig.launched().await;
        launched.fail("no such user");
        let failed = rig.update().await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
        assert_eq!(failed.message.as_deref(), Some("launch refused: no such user"));
        rig.run(command("u"));
        rig.executor().await;
    });
}

#[test]
fn early_executor_exit_fails_its_task() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let executor = rig.executor().await;
        rig.exited(&executor, ExitStatus::Signaled(11));
        let failed = rig.update().await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.reason, Some(Reason::CommandExecutorFailed));
        assert_eq!(failed.message.as_deref(), Some("Executor terminated with signal 11"));
    });
}

#[test]
fn task_waits_for_free_resources() {
    paused(async {
        let mut rig = Rig::registered().await;
        let large = |id| TaskInfo { resources: Resources::new().cpus(3.0), ..command(id) };
        rig.run(large("t"));
        let mut executor = rig.executor().await;
        rig.run(large("u"));
        let dropped = rig.update().await;
        assert_eq!((dropped.task_id.as_str(), dropped.state), ("u", TaskState::Dropped));
        assert_eq!(dropped.reason, Some(Reason::ResourcesUnknown));
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        rig.run(large("v"));
        rig.launched().await;
    });
}

#[test]
fn port_cannot_be_used_by_two_tasks() {
    paused(async {
        let mut rig = Rig::registered().await;
        let ports =
            |id, ports| TaskInfo { resources: Resources::new().ports(ports), ..command(id) };
        rig.run(ports("t", 31000..=31004));
        let _launched = rig.launched().await;
        rig.run(ports("u", 31004..=31005));
        assert_eq!(rig.update().await.state, TaskState::Dropped);
        rig.run(ports("v", 31009..=31010));
        assert_eq!(rig.update().await.state, TaskState::Dropped);
        rig.run(ports("w", 31005..=31009));
        rig.launched().await;
    });
}

#[test]
fn rejected_task_is_lost_without_partition_awareness() {
    paused(async {
        let mut rig = Rig::registered().await;
        let mut framework = framework();
        framework.capabilities.remove(&FrameworkCapability::PartitionAware);
        let task = TaskInfo { resources: Resources::new().cpus(99.0), ..command("t") };
        rig.node.tell(&rig.agent, RunTask { framework, task, role: Role::any() });
        assert_eq!(rig.update().await.state, TaskState::Lost);
    });
}

#[test]
fn duplicate_task_is_not_started() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        rig.run(command("t"));
        let _launched = rig.launched().await;
        rig.master.expect_nothing(Duration::from_secs(30)).await;
        assert!(rig.launches.try_recv().is_err());
    });
}

#[test]
fn task_id_is_reusable_after_its_executor_exited() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        let finished = rig.update().await;
        rig.acknowledge(&finished);
        rig.run(command("t"));
        let dropped = rig.update().await;
        assert_eq!(dropped.reason, Some(Reason::ExecutorTerminated));
        rig.acknowledge(&dropped);
        rig.exited(&executor, ExitStatus::Exited(0));
        rig.settle().await;
        rig.run(command("t"));
        rig.executor().await;
    });
}

#[test]
fn unsupported_task_field_is_rejected_by_name() {
    paused(async {
        let mut rig = Rig::registered().await;
        let volume = json!({"mode": "RW", "container_path": "data", "host_path": "/srv"});
        for (asked, named) in [
            (json!({"network_infos": [{"name": "overlay"}]}), "container.network_infos.name: "),
            (json!({"volumes": [volume]}), "container.volumes: "),
            (json!({"docker": {"image": "a", "privileged": true}}), "container.docker."),
        ] {
            let mut container = asked;
            container["type"] = json!("MESOS");
            let container = v1::ContainerInfo::from_json(container.to_string().as_bytes());
            let mut message = v1::TaskInfo::from(&command("t"));
            message.container = Some(Box::new(container.unwrap()));
            rig.run(message.try_into().unwrap());
            let error = rig.update().await;
            let expected = (TaskState::Error, Some(Reason::TaskInvalid));
            assert_eq!((error.state, error.reason), expected);
            let text = error.message.clone().unwrap();
            assert!(text.starts_with(named), "{text}");
            rig.acknowledge(&error);
        }
        rig.run(command("t"));
        rig.launched().await;
    });
}

#[test]
fn invalid_task_is_an_error() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(TaskInfo { command: None, ..command("t") });
        let error = rig.update().await;
        assert_eq!((error.state, error.reason), (TaskState::Error, Some(Reason::TaskInvalid)));
        let anonymous = FrameworkInfo { id: None, ..framework() };
        let task = command("u");
        rig.node.tell(&rig.agent, RunTask { framework: anonymous, task, role: Role::any() });
        rig.run(command("v"));
        assert_eq!(rig.launched().await.1.executor_id.as_str(), "v");
    });
}

#[test]
fn task_of_another_user_needs_switch_user() {
    paused(async {
        let mut rig =
            Rig::start_with(|options| agent::Options { switch_user: false, ..options }).await;
        rig.master.expect::<api::master::Register>().await;
        rig.node.tell(&rig.agent, crate::mastered::registered(crate::mastered::SILENCE));
        let command_of =
            CommandInfo { user: Some("somebody".into()), ..CommandInfo::shell("true") };
        rig.run(TaskInfo { command: Some(command_of), ..command("t") });
        let failed = rig.update().await;
        assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
        assert!(failed.message.unwrap().contains("the user somebody"));
    });
}

#[test]
fn framework_shutdown_ends_its_executors() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        rig.run(custom("c"));
        rig.run(command("u"));
        let mut polite = rig.executor().await;
        let mut rude = rig.executor().await;
        let (launched, late) = rig.launched().await;
        launched.succeed(9);
        rig.node.tell(&rig.agent, ShutdownFramework { framework_id: framework_id() });
        polite.probe.expect::<Shutdown>().await;
        rude.probe.expect::<Launch>().await;
        rude.probe.expect::<Shutdown>().await;
        rig.expect_destroyed(&late).await;
        rig.tells(&mut polite, "t", TaskState::Killed).await;
        rig.exited(&polite, ExitStatus::Exited(0));
        rig.exited(&late, ExitStatus::Signaled(9));
        // Destroying a container that has already exited has no effect.
        rig.expect_destroyed(&rude).await;
        rig.expect_destroyed(&polite).await;
        rig.exited(&rude, ExitStatus::Signaled(9));
        let exited: api::master::ExecutorExited = rig.master.expect().await;
        assert_eq!(exited.executor_id.as_str(), "e");
        rig.master.expect_nothing(Duration::from_secs(3_600)).await;
        // All resources of the task are free again.
        let all = TaskInfo { resources: Resources::new().cpus(4.0), ..command("all") };
        rig.run(all);
        rig.launched().await;
    });
}

#[test]
fn agent_with_full_disk_refuses_tasks() {
    paused(async {
        let mut rig = Rig::registered_with(|options| agent::Options {
            min_free_disk: Some(agent::MinFreeDisk::Ppm(1_000_000)), // more than there can be
            health_interval: Some(Duration::from_secs(60)),
            ..options
        })
        .await;
        let health = rig.master.expect::<api::master::ReportHealth>().await;
        let [problem] = &health.problems[..] else {
            panic!("one disk is full: {:?}", health.problems);
        };
        assert!(problem.code == "disk-full" && problem.blocks_tasks);
        rig.run(command("t"));
        let update = rig.update().await;
        assert_eq!(update.state, TaskState::Dropped);
        assert_eq!(update.reason, Some(Reason::ContainerLimitationDisk));
        let message = update.message.unwrap();
        assert!(message.contains("is full"), "{message}");
    });
}
