//! Tests of registration with the master and of its loss.

use std::time::Duration;

use agent::Options;
use api::agent::{Ping, Refused, Reregistered, TaskOf};
use api::master::{Register, Reregister, Unregister, UpdateStatus};
use tokio::time::Instant;
use types::{AgentId, Reason, TaskId, TaskState};

use crate::mastered::{SILENCE, framework_id, master_info, registered};
use crate::rig::{Rig, command, custom, paused};

/// Repeats registrations as often as agents do by default.
fn repeating(options: Options) -> Options {
    Options { registration_backoff_factor: Duration::from_secs(1), ..options }
}

fn reregistered(unknown: Vec<TaskOf>) -> Reregistered {
    let agent_id = AgentId::new("S1").unwrap();
    Reregistered { agent_id, master: master_info(), silence: SILENCE, unknown }
}

#[test]
fn agent_registers_at_once_with_its_resources() {
    paused(async {
        let started = Instant::now();
        let mut rig = Rig::start_with(repeating).await;
        let Register { info, agent, version } = rig.master.expect().await;
        assert!(started.elapsed() < Duration::from_millis(10));
        assert_eq!((agent, version.as_str()), (rig.agent.clone(), api::VERSION));
        assert_eq!((info.id, info.hostname.as_str()), (None, "host"));
        assert_eq!(info.resources.to_string(), "cpus:4; mem:1024; ports:[31000-31009]");
    });
}

#[test]
fn unanswered_registration_is_retried_with_backoff() {
    paused(async {
        let mut rig = Rig::start_with(repeating).await;
        rig.master.expect::<Register>().await;
        for longest in [1, 2, 4, 8, 16, 32, 60, 60].map(Duration::from_secs) {
            let before = Instant::now();
            rig.master.expect::<Register>().await;
            let pause = before.elapsed() + Duration::from_millis(2);
            assert!(pause >= longest / 2 && pause <= longest + Duration::from_millis(4));
        }
        rig.node.tell(&rig.agent, registered(SILENCE));
        rig.master.expect_nothing(Duration::from_secs(600)).await;
    });
}

#[test]
fn master_that_is_too_old_is_refused_until_it_is_upgraded() {
    paused(async {
        let mut rig = Rig::start_with(repeating).await;
        rig.master.expect::<Register>().await;
        let mut old = registered(SILENCE);
        old.master.takes_requests = false;
        rig.node.tell(&rig.agent, old);
        let problem = rig.master.expect::<api::master::ReportHealth>().await.problems.remove(0);
        assert!(problem.blocks_tasks && problem.text.contains("install 0.1.5"), "{problem:?}");
        rig.master.expect::<Register>().await;
        rig.node.tell(&rig.agent, registered(SILENCE));
        rig.master.expect_nothing(Duration::from_secs(600)).await;
    });
}

#[test]
fn silent_master_makes_the_agent_reregister() {
    paused(async {
        let mut rig = Rig::start_with(repeating).await;
        rig.master.expect::<Register>().await;
        rig.node.tell(&rig.agent, registered(Duration::from_secs(75)));
        for _ in 0..10 {
            rig.master.expect_nothing(Duration::from_secs(60)).await;
            rig.node.ask(&rig.agent, Ping { registered: true }).await.unwrap();
        }
        rig.master.expect_nothing(Duration::from_secs(74)).await;
        let Reregister { info, .. } = rig.master.expect().await;
        assert_eq!(info.id.as_ref().map(AgentId::as_str), Some("S1"));
        rig.node.tell(&rig.agent, reregistered(vec![]));
        rig.master.expect_nothing(Duration::from_secs(600)).await;
    });
}

#[test]
fn agent_reregisters_at_once_when_the_master_is_lost() {
    paused(async {
        let mut rig = Rig::registered_with(repeating).await;
        rig.node.ask(&rig.agent, Ping { registered: true }).await.unwrap();
        let lost = Instant::now();
        rig.lose_master().await;
        rig.find_master();
        rig.master.expect::<Reregister>().await;
        assert!(lost.elapsed() < Duration::from_millis(100), "{:?}", lost.elapsed());
        rig.node.tell(&rig.agent, reregistered(vec![]));
        rig.node.ask(&rig.agent, Ping { registered: true }).await.unwrap();
        let lost = Instant::now();
        rig.node.ask(&rig.agent, Ping { registered: false }).await.unwrap();
        rig.master.expect::<Reregister>().await;
        assert!(lost.elapsed() < Duration::from_millis(100), "{:?}", lost.elapsed());
    });
}

#[test]
fn late_master_is_found_within_a_second() {
    paused(async {
        let mut rig = Rig::start_with(repeating).await;
        rig.lose_master().await;
        tokio::time::sleep(Duration::from_millis(300)).await;
        rig.find_master();
        let there = Instant::now();
        rig.master.expect::<Register>().await;
        assert!(there.elapsed() < Duration::from_millis(500), "{:?}", there.elapsed());
    });
}

#[test]
fn restarted_agent_keeps_tasks_and_updates() {
    paused(async {
        let mut rig = Rig::registered_with(repeating).await;
        rig.run(command("t"));
        rig.run(custom("c"));
        let mut command = rig.executor().await;
        let custom = rig.executor().await;
        let running = rig.tells(&mut command, "t", TaskState::Running).await;
        rig.tells(&mut command, "t", TaskState::Finished).await;
        rig.master.expect::<UpdateStatus>().await;
        rig.node.tell(&rig.agent, Ping { registered: false });

        let message: Reregister = rig.master.expect().await;
        assert_eq!(message.frameworks.len(), 1);
        let executors: Vec<_> = message.executors.iter().map(|e| &e.executor_id).collect();
        assert_eq!(executors, [&custom.executor_id]);
        let tasks = message.tasks.iter().map(|task| {
            let latest = (task.status_update_state, task.status_update_id);
            (task.task_id.as_str(), task.state, latest)
        });
        let expected = [
            ("c", TaskState::Staging, (None, None)),
            ("t", TaskState::Finished, (Some(TaskState::Running), Some(running))),
        ];
        assert_eq!(tasks.collect::<Vec<_>>(), expected);

        // The agent has not received the confirmation of its registration, so it must not send
        // updates.
        let task_id = TaskId::new("lost").unwrap();
        let lost = TaskOf { framework_id: framework_id(), task_id };
        let known = TaskOf { task_id: TaskId::new("t").unwrap(), ..lost.clone() };
        rig.node.tell(&rig.agent, reregistered(vec![lost, known]));
        let status = rig.update().await;
        assert_eq!((status.state, status.update_id), (TaskState::Running, Some(running)));
        rig.acknowledge(&status);
        let status = rig.update().await;
        assert_eq!((status.task_id.as_str(), status.state), ("lost", TaskState::Dropped));
        assert_eq!(status.reason, Some(Reason::Reconciliation));
        let status = rig.update().await;
        assert_eq!((status.task_id.as_str(), status.state), ("t", TaskState::Finished));
    });
}

#[test]
fn disconnected_agent_rejects_commands_and_keeps_updates() {
    paused(async {
        let mut rig = Rig::registered_with(repeating).await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.node.tell(&rig.agent, Ping { registered: false });
        rig.run(command("u"));
        rig.tells(&mut executor, "t", TaskState::Running).await;
        let message: Reregister = rig.master.expect().await;
        assert_eq!(message.tasks.len(), 1);
        assert!(rig.launches.try_recv().is_err());
        rig.node.tell(&rig.agent, reregistered(vec![]));
        assert_eq!(rig.update().await.state, TaskState::Running);
    });
}

#[test]
fn rejected_agent_exits_with_its_executors() {
    paused(async {
        let mut rig = Rig::registered_with(repeating).await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        let exited = rig.node.exit_of(rig.agent.upid());
        rig.node.tell(&rig.agent, Refused::because("go away"));
        executor.probe.expect::<api::executor::Shutdown>().await;
        rig.exited(&executor, agent::launcher::ExitStatus::Exited(0));
        exited.await;
    });
}

#[test]
fn stopped_agent_unregisters_only_on_request() {
    for unregister in [false, true] {
        paused(async {
            let mut rig = Rig::registered_with(repeating).await;
            rig.run(command("t"));
            let mut executor = rig.executor().await;
            rig.tells(&mut executor, "t", TaskState::Running).await;
            let (node, agent) = (rig.node.clone(), rig.agent.clone());
            let stopped =
                tokio::task::spawn_local(
                    async move { agent::stop(&node, &agent, unregister).await },
                );
            executor.probe.expect::<api::executor::Shutdown>().await;
            rig.tells(&mut executor, "t", TaskState::Killed).await;
            rig.exited(&executor, agent::launcher::ExitStatus::Exited(0));
            stopped.await.unwrap();
            // The final update does not wait for the acknowledgement of the first one.
            assert_eq!(rig.update().await.state, TaskState::Running);
            let (state, reason) = match unregister {
                true => (TaskState::Gone, Reason::AgentRemoved),
                false => (TaskState::Lost, Reason::AgentDisconnected),
            };
            let ended = rig.update().await;
            assert_eq!((ended.state, ended.reason), (state, Some(reason)));
            if unregister {
                rig.master.expect::<Unregister>().await;
            }
            rig.master.expect_nothing(Duration::from_secs(60)).await;
        });
    }
}

#[test]
fn agent_ignores_messages_with_another_agent_id() {
    paused(async {
        let mut rig = Rig::registered_with(repeating).await;
        rig.node.tell(&rig.agent, Ping { registered: false });
        rig.master.expect::<Reregister>().await;
        let agent_id = AgentId::new("S2").unwrap();
        rig.node.tell(&rig.agent, Reregistered { agent_id, ..reregistered(vec![]) });
        let Reregister { info, .. } = rig.master.expect().await;
        assert_eq!(info.id.as_ref().map(AgentId::as_str), Some("S1"));
    });
}
