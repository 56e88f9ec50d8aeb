//! Tests registrations and returns of agents that overlap.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api::agent::{Registered, Reregistered};
use api::master::AgentState;
use state::{MemoryStorage, State};
use tokio::sync::Notify;
use types::{AgentId, TaskState};

use crate::registry::{Slow, life};
use crate::world::*;

/// A registry whose writes a test can pause.
pub(crate) struct PausableRegistry {
    pub(crate) state: State,
    open: Arc<(AtomicBool, Notify)>,
}

impl PausableRegistry {
    pub(crate) fn new() -> Self {
        let open = Arc::new((AtomicBool::new(true), Notify::new()));
        Self {
            state: State::new(Slow { storage: MemoryStorage::default(), open: open.clone() }),
            open,
        }
    }

    pub(crate) fn pause(&self) {
        self.open.0.store(false, Ordering::SeqCst);
    }

    pub(crate) fn resume(&self) {
        self.open.0.store(true, Ordering::SeqCst);
        self.open.1.notify_waiters();
    }
}

async fn state_of(world: &World, id: &AgentId) -> Option<AgentState> {
    world.get_agents().await.iter().find(|agent| agent.agent_id == *id).map(|agent| agent.state)
}

#[test]
fn registration_cancels_the_return_from_its_address() {
    let lost = Some(AgentState::Unreachable);
    for (before, after) in [("unreachable", lost), ("awaited", lost), ("unknown", None)] {
        world(|mut world| async move {
            let registry = PausableRegistry::new();
            if before != "unknown" {
                world.master_from(&registry.state, life(10)).await;
            }
            let (agent, former) = world.agent("agent").await;
            agent.end().await;
            if before == "unreachable" {
                tokio::time::sleep(SECOND * 100).await;
            }
            world.master_from(&registry.state, life(11)).await;

            registry.pause();
            let mut agent = world.returning_agent(&former, Report::default()).await;
            world.register(&agent, agent_info());
            agent.expect_nothing(SECOND).await;
            registry.resume();
            assert_ne!(agent.expect::<Registered>().await.agent_id, former);
            agent.expect_nothing(SECOND).await;
            assert_eq!(state_of(&world, &former).await, after, "{before}");
            world.master_from(&registry.state, life(12)).await;
            assert_eq!(state_of(&world, &former).await, after, "{before}, in the registry");
        });
    }
}

#[test]
fn returning_agent_is_not_given_up_for_a_new_one_at_its_former_address() {
    world(|mut world| async move {
        let registry = PausableRegistry::new();
        world.master_from(&registry.state, life(10)).await;
        let (agent, id) = world.agent("agent").await;
        agent.end().await;
        world.master_from(&registry.state, life(11)).await;

        registry.pause();
        let mut new = AgentStand::start(&world.node, "agent", Mute::No).await;
        world.register(&new, agent_info());
        new.expect_nothing(SECOND).await;
        let mut moved = AgentStand::start(&world.node, "moved", Mute::No).await;
        world.reregister(&moved, &id, Report::default());
        moved.expect_nothing(SECOND).await;
        registry.resume();
        new.expect::<Registered>().await;
        moved.expect::<Reregistered>().await;
        moved.expect_nothing(SECOND).await;
        world.master_from(&registry.state, life(12)).await;
        assert_eq!(state_of(&world, &id).await, Some(AgentState::Disconnected));
    });
}

/// Starts an agent with a task, and a copy whose verification lasts until it times out.
async fn original_and_copy(world: &World) -> (Running, Agent) {
    let mut running = Running::new(world).await;
    running.agent.end().await;
    running.agent = AgentStand::start(&world.node, "agent", Mute::Reports(Vec::new())).await;
    let mut copy = AgentStand::start(&world.node, "copy", Mute::No).await;
    world.reregister(&copy, &running.agent_id, Report::default());
    copy.expect_nothing(SECOND).await;
    (running, copy)
}

#[test]
fn original_that_returns_during_a_verification_keeps_its_id() {
    world(|world| async move {
        let (mut running, mut copy) = original_and_copy(&world).await;
        let report = running.report(framework_info("framework"), TaskState::Running);
        world.reregister(&running.agent, &running.agent_id, report);
        running.agent.expect::<Reregistered>().await;
        copy.expect_nothing(SECOND * 100).await;
        assert_eq!(world.tasks().await["t"], TaskState::Running);
    });
}

#[test]
fn agent_that_registers_during_its_verification_keeps_the_new_id() {
    world(|world| async move {
        let (_running, mut copy) = original_and_copy(&world).await;
        world.register(&copy, agent_info());
        let id = copy.expect::<Registered>().await.agent_id;
        copy.expect_nothing(SECOND * 100).await;
        assert_eq!(state_of(&world, &id).await, Some(AgentState::Active));
    });
}
