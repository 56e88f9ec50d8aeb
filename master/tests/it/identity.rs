//! Agents that run on a copy of another agent's work directory.

use std::time::Duration;

use api::agent::{AgentReport, Refused, Registered, Reregistered};
use api::master::IdentityClaim;
use types::{AgentId, AgentInfo, Resources, TaskState};

use crate::world::*;

const ORIGINAL: u64 = 1;
const COPY: u64 = 2;

/// Returns an agent that reports this id and the number of its process.
fn reporting(id: &AgentId, instance: Option<u64>) -> Mute {
    Mute::Reporting(Box::new(AgentReport {
        info: AgentInfo { id: Some(id.clone()), ..agent_info() },
        registered: true,
        awaited: 0,
        used: Resources::new(),
        tasks: Vec::new(),
        unacknowledged: Vec::new(),
        instance,
    }))
}

fn claim(instance: u64, same_machine: Option<bool>) -> Option<IdentityClaim> {
    Some(IdentityClaim { instance, registered_at: None, same_machine })
}

/// Starts an original with a task, whose process reports `instance`.
async fn original(world: &World, instance: Option<u64>) -> Running {
    let mut running = Running::new(world).await;
    let id = running.agent_id.clone();
    let report = running.report(framework_info("framework"), TaskState::Running);
    let Running { agent, .. } = running;
    agent.end().await;
    running.agent = AgentStand::start(&world.node, "agent", reporting(&id, instance)).await;
    world.reregister_with(&running.agent, &id, report, claim(ORIGINAL, Some(true)));
    running.agent.expect::<Reregistered>().await;
    running
}

#[test]
fn copy_gets_a_new_id_while_the_original_runs() {
    for (there, here) in [
        (Some(ORIGINAL), claim(COPY, Some(true))),
        (Some(ORIGINAL), claim(COPY, Some(false))),
        (Some(ORIGINAL), claim(COPY, None)),
    ] {
        world(|world| async move {
            let mut original = original(&world, there).await;
            let mut copy = AgentStand::start(&world.node, "copy", Mute::No).await;
            for _ in 0..3 {
                world.reregister_with(&copy, &original.agent_id, Report::default(), here);
                let refused = copy.expect::<Refused>().await;
                assert!(refused.anew, "{refused:?}");
            }
            world.register(&copy, agent_info());
            let id = copy.expect::<Registered>().await.agent_id;
            assert_ne!(id, original.agent_id);
            assert_eq!(world.get_agents().await.len(), 2);
            assert_eq!(world.tasks().await["t"], TaskState::Running);
            original.agent.expect_nothing(Duration::from_secs(600)).await;
        });
    }
}

#[test]
fn restarting_original_keeps_its_id() {
    world(|world| async move {
        let running = original(&world, Some(ORIGINAL)).await;
        let report = running.report(framework_info("framework"), TaskState::Running);
        let id = running.agent_id.clone();
        running.agent.end().await;
        let mut copy = AgentStand::start(&world.node, "copy", Mute::No).await;
        world.reregister_with(&copy, &id, Report::default(), claim(COPY, Some(false)));
        assert!(copy.expect::<Refused>().await.anew);
        let mut back = AgentStand::start(&world.node, "agent", Mute::No).await;
        world.reregister_with(&back, &id, report, claim(3, Some(true)));
        assert_eq!(back.expect::<Reregistered>().await.agent_id, id);
        assert_eq!(world.tasks().await["t"], TaskState::Running);
    });
}

#[test]
fn moved_agent_keeps_its_id_and_tasks() {
    // The old address belongs to the same process, to an agent with another id, or to none.
    let other = AgentId::new("other").unwrap();
    for case in 0..3 {
        let other = other.clone();
        world(|world| async move {
            let running = original(&world, Some(ORIGINAL)).await;
            let report = running.report(framework_info("framework"), TaskState::Running);
            let id = running.agent_id.clone();
            let _there = match case {
                0 => running.agent,
                1 => {
                    running.agent.end().await;
                    AgentStand::start(&world.node, "agent", reporting(&other, Some(7))).await
                }
                _ => {
                    running.agent.end().await;
                    AgentStand::start(&world.node, "another", Mute::No).await
                }
            };
            let mut moved = AgentStand::start(&world.node, "moved", Mute::No).await;
            let claim = claim(ORIGINAL, Some(true));
            world.reregister_with(&moved, &id, report, claim);
            assert_eq!(moved.expect::<Reregistered>().await.agent_id, id);
            assert_eq!(world.tasks().await["t"], TaskState::Running);
            assert_eq!(world.get_agents().await.len(), 1);
        });
    }
}

#[test]
fn copy_is_recognized_by_a_master_without_a_registry() {
    world(|mut world| async move {
        let mut running = original(&world, Some(ORIGINAL)).await;
        let report = running.report(framework_info("framework"), TaskState::Running);
        let id = running.agent_id.clone();
        world.another_master().await;
        let mut copy = AgentStand::start(&world.node, "copy", Mute::No).await;
        let claim = IdentityClaim {
            instance: COPY,
            registered_at: Some(running.agent.pid.upid().address()),
            same_machine: None,
        };
        world.reregister_with(&copy, &id, Report::default(), Some(claim));
        assert!(copy.expect::<Refused>().await.anew);
        world.reregister(&running.agent, &id, report);
        running.agent.skip_to::<Reregistered>().await;
        assert_eq!(world.tasks().await["t"], TaskState::Running);
    });
}
