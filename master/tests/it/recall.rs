//! Tests a new master that learns the tasks of a cluster from its agents, and then answers earlier
//! reconciliation requests.

use std::time::Duration;

use api::agent::TellAgain;
use api::master::{Reconcile, ReconcileTask};
use api::scheduler::Update;
use state::{MemoryStorage, State};
use types::{FrameworkId, FrameworkInfo, TaskState};

use crate::registry::life;
use crate::world::*;

fn again(id: &FrameworkId) -> FrameworkInfo {
    FrameworkInfo { id: Some(id.clone()), ..framework_info("again") }
}

#[test]
fn early_reconciliation_is_answered_when_agent_returns() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let running = Running::new(&world).await;
        let (agent_id, framework_id) = (running.agent_id, running.framework_id);
        running.agent.end().await;
        running.scheduler.end().await;

        world.master_from(&state, life(11)).await;
        let (mut scheduler, _) = world.scheduler_of("again", again(&framework_id)).await;
        let tasks =
            vec![ReconcileTask { task_id: "t".parse().unwrap(), agent_id: Some(agent_id.clone()) }];
        scheduler.say(&world.master, Reconcile { framework_id, tasks });
        scheduler.expect_nothing(SECOND * 30).await;
        // The machine was rebooted: it runs no tasks.
        let agent = AgentStand::start(&world.node, "agent", Mute::No).await;
        world.reregister(&agent, &agent_id, Report::default());
        let status = scheduler.skip_to::<Update>().await.status;
        assert_eq!(status.state, TaskState::Gone);
    });
}

#[test]
fn new_master_learns_ended_tasks_from_agents() {
    learn_ended_tasks(Mute::No, SECOND);
}

#[test]
fn agent_that_does_not_answer_in_time_is_queried_again() {
    learn_ended_tasks(Mute::FirstQuery(None), SECOND * 60);
}

/// Checks that a new master knows an ended task after this time.
fn learn_ended_tasks(mute: Mute, time: Duration) {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, life(10)).await;
        let running = Running::new(&world).await;
        let ended = running.report(framework_info("framework"), TaskState::Finished);
        let (agent_id, framework_id) = (running.agent_id, running.framework_id);
        running.agent.end().await;
        running.scheduler.end().await;

        world.master_from(&state, life(11)).await;
        let agent = AgentStand::start_with(&world.node, "agent", mute, ended.tasks.clone()).await;
        world.reregister(&agent, &agent_id, Report::default());
        world.scheduler_of("again", again(&framework_id)).await;
        tokio::time::sleep(time).await;
        let tasks = world.get_tasks(true).await;
        let states: Vec<_> = tasks.iter().map(|summary| summary.task.state).collect();
        assert_eq!(states, [TaskState::Finished]);
        assert!(world.get_tasks(false).await.is_empty());
    });
}

#[test]
fn resubscribed_framework_gets_missed_updates() {
    world(|world| async move {
        let mut running = Running::new(&world).await;
        let of = (&running.framework_id, "t");
        running.scheduler.end().await;
        world.update(&running.agent, &running.agent_id, of, TaskState::Finished);
        running.agent.said().await;
        world.scheduler_of("again", again(&running.framework_id)).await;
        let told = running.agent.expect::<TellAgain>().await;
        assert_eq!(told.framework_id, running.framework_id);
    });
}
