//! Tests schedulers that disconnect, come back, or never do.

use std::time::Duration;

use api::agent::ShutdownFramework;
use api::master::{FrameworkState, Teardown};
use api::scheduler::{Offers, Rejected, Subscribed, Update};
use types::{FrameworkId, FrameworkInfo, Reason, TaskState};

use crate::world::*;

pub(crate) fn info_with(id: Option<&FrameworkId>, timeout: Duration) -> FrameworkInfo {
    FrameworkInfo { id: id.cloned(), failover_timeout: timeout, ..framework_info("framework") }
}

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn tasks_continue_within_failover_timeout() {
    world(|world| async move {
        let running = Running::of(&world, info_with(None, MINUTE)).await;
        let Running { mut agent, agent_id, scheduler, framework_id, .. } = running;
        scheduler.end().await;
        agent.expect_nothing(MINUTE / 2).await;
        let frameworks = world.get_frameworks().await;
        assert_eq!(frameworks[0].state, FrameworkState::Disconnected);
        // An update that arrives meanwhile is not lost: the agent repeats it.
        world.update(&agent, &agent_id, (&framework_id, "t"), TaskState::Killing);
        let info = info_with(Some(&framework_id), MINUTE);
        let (mut scheduler, id) = world.scheduler_of("another", info).await;
        assert_eq!(id, framework_id);
        scheduler.expect::<Offers>().await;
        world.update(&agent, &agent_id, (&framework_id, "t"), TaskState::Killing);
        let status = scheduler.expect::<Update>().await.status;
        assert_eq!(status.state, TaskState::Killing);
        scheduler.expect_nothing(MINUTE * 2).await;
        assert_eq!(world.get_frameworks().await[0].state, FrameworkState::Active);
    });
}

#[test]
fn tasks_end_after_failover_timeout() {
    world(|world| async move {
        let running = Running::of(&world, info_with(None, MINUTE)).await;
        let Running { mut agent, scheduler, framework_id, .. } = running;
        scheduler.end().await;
        let begin = tokio::time::Instant::now();
        let shutdown = agent.expect::<ShutdownFramework>().await;
        assert_eq!(shutdown.framework_id, framework_id);
        assert_eq!(begin.elapsed().as_secs(), 60);
        let all = world.get_tasks(true).await;
        assert_eq!(all[0].task.state, TaskState::Killed);
        let last = all[0].task.statuses.last().unwrap();
        assert_eq!(last.reason, Some(Reason::FrameworkRemoved));
        let frameworks = world.get_frameworks().await;
        assert_eq!(frameworks[0].state, FrameworkState::Completed);
        let mut late = SchedulerStand::start(&world.node, "late", Mute::No).await;
        world.subscribe(&late, info_with(Some(&framework_id), MINUTE));
        let rejected = late.expect::<Rejected>().await;
        assert_eq!(rejected.reason, "Framework has been removed");
        // Its resources are offered to others.
        let (mut other, _) = world.scheduler("other").await;
        let offers = other.expect::<Offers>().await.offers;
        assert_eq!(offers[0].resources, agent_info().resources);
    });
}

#[test]
fn tasks_end_immediately_without_failover_timeout() {
    world(|world| async move {
        let running = Running::of(&world, info_with(None, Duration::ZERO)).await;
        let mut agent = running.agent;
        let begin = tokio::time::Instant::now();
        running.scheduler.end().await;
        agent.expect::<ShutdownFramework>().await;
        assert!(begin.elapsed() < Duration::from_millis(100));
    });
}

#[test]
fn new_scheduler_takes_over_framework() {
    world(|world| async move {
        let Running { mut agent, agent_id, scheduler: mut old, framework_id, .. } =
            Running::of(&world, info_with(None, MINUTE)).await;
        let offers = old.expect::<Offers>().await.offers;
        let info = info_with(Some(&framework_id), MINUTE);
        let (mut new, id) = world.scheduler_of("new", info).await;
        assert_eq!(id, framework_id);
        assert_eq!(old.expect::<Rejected>().await.reason, "Framework failed over");
        let again = new.expect::<Offers>().await.offers;
        assert_ne!(again[0].id, offers[0].id);
        assert_eq!(again[0].resources, offers[0].resources);
        // Messages of the replaced scheduler are ignored, and so is its end.
        let framework_id_of_old = framework_id.clone();
        old.say(&world.master, Teardown { framework_id: framework_id_of_old });
        old.said().await;
        old.end().await;
        world.update(&agent, &agent_id, (&framework_id, "t"), TaskState::Running);
        new.expect::<Update>().await;
        agent.expect_nothing(MINUTE * 2).await;
        assert_eq!(world.get_frameworks().await[0].state, FrameworkState::Active);
    });
}

#[test]
fn teardown_ends_framework_and_its_tasks() {
    world(|world| async move {
        let Running { mut agent, agent_id, mut scheduler, framework_id, .. } =
            Running::new(&world).await;
        scheduler.expect::<Offers>().await;
        let teardown = Teardown { framework_id: framework_id.clone() };
        scheduler.say(&world.master, teardown);
        agent.expect::<ShutdownFramework>().await;
        scheduler.expect_nothing(SECOND).await;
        assert!(world.tasks().await.is_empty());
        // The agent may have missed the message.
        world.update(&agent, &agent_id, (&framework_id, "t"), TaskState::Failed);
        agent.expect::<ShutdownFramework>().await;
        world.subscribe(&scheduler, info_with(Some(&framework_id), MINUTE));
        scheduler.expect::<Rejected>().await;
        world.subscribe(&scheduler, info_with(None, MINUTE));
        let subscribed = scheduler.expect::<Subscribed>().await;
        assert_ne!(subscribed.framework_id, framework_id);
    });
}

#[test]
fn framework_history_is_limited() {
    let options = master::Options { max_completed_frameworks: 3, ..options() };
    world_with(options, |world| async move {
        for i in 0..5 {
            let name = format!("framework-{i}");
            let (scheduler, framework_id) = world.scheduler(&name).await;
            scheduler.say(&world.master, Teardown { framework_id });
            scheduler.said().await;
        }
        assert_eq!(world.get_frameworks().await.len(), 3);
    });
}
