//! Tests agents that would be removed for another reason while they are being marked gone.

use api::master::Unregister;
use api::scheduler::Update;
use types::{Reason, TaskState};

use super::maintenance::operate;
use super::*;
use crate::registry::life;
use crate::transitions::PausableRegistry;

/// Runs `meanwhile` while the registry stores that an agent is gone. Its task must end only afterwards, and for that
/// reason.
fn while_marking_gone(meanwhile: impl AsyncFnOnce(&World, Agent, types::AgentId)) {
    http(async |mut world, address| {
        let registry = PausableRegistry::new();
        let options = master::Options {
            agent_ping_timeout: SECOND * 2,
            max_agent_ping_timeouts: 2,
            ..life(10)
        };
        world.master_from(&registry.state, options).await;
        let Running { agent, agent_id, mut scheduler, .. } = Running::new(&world).await;
        registry.pause();
        // One request is rejected as soon as the other is being stored.
        let body = json!({"agent_id": {"value": agent_id.as_str()}});
        let mark_gone = || Box::pin(operate(address, "MARK_AGENT_GONE", body.clone()));
        let (mut one, mut other) = (mark_gone(), mark_gone());
        let (rejected, pending) = tokio::select! {
            answer = &mut one => (answer, other),
            answer = &mut other => (answer, one),
        };
        assert_eq!(rejected.status, 503, "{}", rejected.text());

        meanwhile(&world, agent, agent_id).await;
        assert_eq!(world.tasks().await["t"], TaskState::Running);
        registry.resume();
        assert_eq!(pending.await.status, 200);
        let status = scheduler.skip_to::<Update>().await.status;
        assert_eq!(status.reason, Some(Reason::AgentRemovedByOperator));
    });
}

#[test]
fn agent_that_unregisters_is_gone_by_operator() {
    while_marking_gone(async |world, agent, agent_id| {
        agent.say(&world.master, Unregister { agent_id });
        agent.said().await;
    });
}

#[test]
fn agent_that_misses_its_pings_is_gone_by_operator() {
    while_marking_gone(async |world, agent, _| {
        agent.end().await;
        for _ in 0..8 {
            advance(SECOND).await;
            world.get_master().await;
        }
    });
}

#[test]
fn agent_whose_address_is_taken_is_gone_by_operator() {
    while_marking_gone(async |world, agent, _| {
        agent.end().await;
        let other = world.returning_agent(&"other".parse().unwrap(), Report::default()).await;
        world.register(&other, agent_info());
        other.said().await;
    });
}
