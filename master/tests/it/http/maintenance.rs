//! Tests agents that operators deactivate, drain, or mark gone.

use std::net::SocketAddr;
use std::time::Duration;

use api::agent::{Drain, Refused, Registered, Reregistered};
use api::master::{AgentState, GetChanges};
use api::scheduler;
use serde_json::{Value, json};
use test_rig::assert_contains;
use test_rig::http::{Message, get, request};
use types::{AgentId, DRAIN_LABEL, DRAIN_WAIT, FrameworkInfo, Reason, TaskState};

use super::client::Events;
use super::{http, http_with};
use crate::world::*;

pub(super) async fn operate(to: SocketAddr, kind: &str, body: Value) -> Message {
    let mut call = json!({"type": kind});
    if !body.is_null() {
        call[kind.to_lowercase()] = body;
    }
    let headers = [("Content-Type", "application/json"), ("Accept", "application/json")];
    request(to, "POST /api/v1", &headers, call.to_string().as_bytes()).await
}

fn named(id: &AgentId) -> Value {
    json!({"agent_id": {"value": id.as_str()}})
}

async fn agent_view(to: SocketAddr) -> Value {
    operate(to, "GET_AGENTS", Value::Null).await.json()["get_agents"]["agents"][0].clone()
}

#[test]
fn deactivated_agent_is_offered_after_reactivation() {
    http(async |world, address| {
        let (_agent, id) = world.agent("agent").await;
        let (mut scheduler, _) = world.scheduler("framework").await;
        let offers = scheduler.expect::<scheduler::Offers>().await.offers;
        let done = operate(address, "DEACTIVATE_AGENT", named(&id)).await;
        assert_eq!((done.status, done.text()), (200, ""));
        let rescinded = scheduler.expect::<scheduler::Rescind>().await;
        assert_eq!(rescinded.offer_id, offers[0].id);
        let view = agent_view(address).await;
        assert_eq!((&view["active"], &view["deactivated"]), (&json!(false), &json!(true)));
        let (mut other, _) = world.scheduler("other").await;
        other.expect_nothing(std::time::Duration::from_millis(100)).await;
        let done = operate(address, "REACTIVATE_AGENT", named(&id)).await;
        assert_eq!(done.status, 200);
        let again = operate(address, "REACTIVATE_AGENT", named(&id)).await;
        assert_eq!((again.status, again.text()), (400, "Agent is not deactivated"));
        let view = agent_view(address).await;
        assert_eq!((&view["active"], &view["deactivated"]), (&json!(true), &json!(false)));
        let offered = async {
            tokio::select! {
                offers = scheduler.expect::<scheduler::Offers>() => offers,
                offers = other.expect::<scheduler::Offers>() => offers,
            }
        };
        assert_eq!(offered.await.offers[0].agent_id, id);
    });
}

#[test]
fn deactivated_agent_counts_as_inactive() {
    http(async |world, address| {
        let (_one, id) = world.agent("one").await;
        let (_other, _) = world.agent("other").await;
        let done = operate(address, "DEACTIVATE_AGENT", named(&id)).await;
        assert_eq!(done.status, 200);
        let state = get(address, "/state").await.json();
        assert_eq!(
            (&state["activated_slaves"], &state["deactivated_slaves"]),
            (&json!(1.0), &json!(1.0))
        );
        let active: Vec<_> = state["slaves"]
            .as_array()
            .unwrap()
            .iter()
            .map(|agent| agent["active"] == true)
            .collect();
        assert_eq!(active.iter().filter(|active| **active).count(), 1);
        let page = "/metrics/snapshot?prefix=master/slaves_";
        let metrics = get(address, page).await.json();
        for (name, count) in
            [("active", 1.0), ("inactive", 1.0), ("connected", 2.0), ("disconnected", 0.0)]
        {
            let name = format!("master/slaves_{name}");
            assert_eq!(metrics[&name], json!(count), "{name}");
        }
        let call = json!({"type": "SUBSCRIBE"});
        let mut events = Events::subscribe(address, "/api/v1", &call).await;
        let subscribed = events.next().await.unwrap();
        let agents = &subscribed["subscribed"]["get_state"]["get_agents"]["agents"];
        let deactivated = agents.as_array().unwrap().iter();
        let deactivated = deactivated.filter(|agent| agent["deactivated"] == true);
        let found: Vec<_> = deactivated.map(|agent| &agent["agent_info"]["id"]["value"]).collect();
        assert_eq!(found, [&json!(id.as_str())]);
    });
}

#[test]
fn draining_kills_tasks_and_keeps_the_agent() {
    http(async |world, address| {
        let mut running = Running::new(&world).await;
        let mut body = named(&running.agent_id);
        body["max_grace_period"] = json!({"seconds": 10});
        let done = operate(address, "DRAIN_AGENT", body).await;
        assert_eq!(done.status, 200, "{}", done.text());
        let drain = running.agent.expect::<Drain>().await;
        let grace = drain.config.max_grace_period.map(|grace| grace.as_secs());
        assert_eq!((grace, drain.config.mark_gone), (Some(10), false));
        let view = agent_view(address).await;
        assert_eq!(
            view["drain_info"],
            json!({
                "state": "DRAINING",
                "config": {"max_grace_period": {"nanoseconds": 10_000_000_000_u64}, "mark_gone": false},
            })
        );
        let early = operate(address, "REACTIVATE_AGENT", named(&running.agent_id)).await;
        assert_eq!(early.text(), "Agent is still in the DRAINING state");

        // An agent that reconnects gets the command again.
        let report = running.report(framework_info("framework"), TaskState::Running);
        world.reregister(&running.agent, &running.agent_id, report);
        running.agent.expect::<Reregistered>().await;
        running.agent.expect::<Drain>().await;

        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, TaskState::Killed);
        let status = running.scheduler.skip_to::<scheduler::Update>().await.status;
        world.acknowledge(&running.scheduler, &running.framework_id, &status);
        running.agent.expect::<api::agent::AcknowledgeUpdate>().await;
        let page = get(address, "/slaves").await.json();
        let slave = &page["slaves"][0];
        assert_eq!(slave["drain_info"]["state"], "DRAINED");
        assert_eq!((&slave["active"], &slave["deactivated"]), (&json!(false), &json!(true)));
        assert!(slave["estimated_drain_start_time_seconds"].as_f64().unwrap() > 1e9);
        let done = operate(address, "REACTIVATE_AGENT", named(&running.agent_id)).await;
        assert_eq!(done.status, 200);
        running.scheduler.skip_to::<scheduler::Offers>().await;
    });
}

/// Starts a task of a framework that replaces or finishes its tasks itself.
async fn vacating(world: &World) -> Running {
    let info = framework_info("framework");
    let labels = info.labels.with(DRAIN_LABEL, DRAIN_WAIT);
    Running::of(world, FrameworkInfo { labels, ..info }).await
}

#[test]
fn drain_waits_for_frameworks_until_the_deadline() {
    http(async |world, address| {
        let mut running = vacating(&world).await;
        let mut body = named(&running.agent_id);
        body["deadline"] = json!({"seconds": 600});
        let done = operate(address, "DRAIN_AGENT", body.clone()).await;
        assert_eq!(done.status, 200, "{}", done.text());
        assert_eq!(agent_view(address).await["drain_info"]["state"], "DRAINING");
        let pause = std::time::Duration::from_millis(100);
        running.agent.expect_nothing(pause).await;
        // Nothing has ended yet, so the drain can be cancelled.
        let done = operate(address, "REACTIVATE_AGENT", named(&running.agent_id)).await;
        assert_eq!((done.status, done.text()), (200, ""));

        body["deadline"] = json!({"nanos": 1_000_000});
        assert_eq!(operate(address, "DRAIN_AGENT", body).await.status, 200);
        let drain = running.agent.expect::<Drain>().await;
        assert!(drain.spared.is_empty(), "the deadline has passed");
    });
}

#[test]
fn drain_that_may_not_kill_is_cancelled_at_the_deadline() {
    http(async |world, address| {
        let mut running = vacating(&world).await;
        let mut body = named(&running.agent_id);
        body["deadline"] = json!({"nanos": 1_000_000});
        body["cancel_at_deadline"] = json!(true);
        assert_eq!(operate(address, "DRAIN_AGENT", body).await.status, 200);
        loop {
            let view = agent_view(address).await;
            assert_eq!(view["deactivated"], true);
            if view["drain_info"].is_null() {
                break;
            }
        }
        let pause = std::time::Duration::from_millis(100);
        running.agent.expect_nothing(pause).await;
    });
}

#[test]
fn agent_drained_with_mark_gone_is_removed() {
    http(async |world, address| {
        let (mut agent, id) = world.agent("agent").await;
        let mut body = named(&id);
        body["mark_gone"] = json!(true);
        assert_eq!(operate(address, "DRAIN_AGENT", body).await.status, 200);
        agent.skip_to::<Refused>().await;
        assert!(world.get_agents().await.is_empty());
    });
}

#[test]
fn changes_name_the_host_of_a_lost_agent_that_is_marked_gone() {
    let options = ::master::Options {
        agent_ping_timeout: Duration::from_millis(10),
        max_agent_ping_timeouts: 1,
        ..options()
    };
    http_with(options, async |world, address| {
        let mut agent = AgentStand::start(&world.node, "agent", Mute::Yes(Vec::new())).await;
        world.register(&agent, agent_info());
        let id = agent.expect::<Registered>().await.agent_id;
        while world.get_agents().await[0].state != AgentState::Unreachable {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let done = operate(address, "MARK_AGENT_GONE", named(&id)).await;
        assert_eq!(done.status, 200);
        let changes = world.node.ask(&world.master, GetChanges { after: 0 }).await;
        let changes = changes.unwrap();
        let gone = changes.iter().find(|change| change.entry.action == "mark_agent_gone");
        assert_eq!(gone.unwrap().entry.label.as_deref(), Some("host"));
    });
}

#[test]
fn tasks_of_agent_marked_gone_are_gone() {
    http(async |world, address| {
        let mut running = Running::new(&world).await;
        let id = running.agent_id.clone();
        let done = operate(address, "MARK_AGENT_GONE", named(&id)).await;
        assert_eq!((done.status, done.text()), (200, ""));
        let refused = running.agent.expect::<Refused>().await;
        assert_eq!(refused.reason, "Agent has been marked gone");
        let status = running.scheduler.skip_to::<scheduler::Update>().await.status;
        assert_eq!(status.state, TaskState::GoneByOperator);
        assert_eq!(status.reason, Some(Reason::AgentRemovedByOperator));
        assert_eq!(status.message.as_deref(), Some("Agent has been marked gone"));
        assert_eq!(status.update_id, None);

        // It cannot register again, and calls about it are rejected.
        let report = running.report(framework_info("framework"), TaskState::Running);
        world.reregister(&running.agent, &id, report);
        running.agent.expect::<Refused>().await;
        assert_eq!(operate(address, "MARK_AGENT_GONE", named(&id)).await.status, 200);
        let reconcile = api::master::Reconcile {
            framework_id: running.framework_id.clone(),
            tasks: vec![api::master::ReconcileTask {
                task_id: "t".parse().unwrap(),
                agent_id: Some(id),
            }],
        };
        running.scheduler.say(&world.master, reconcile);
        let status = running.scheduler.skip_to::<scheduler::Update>().await.status;
        assert_eq!(status.state, TaskState::GoneByOperator);
    });
}

#[test]
fn framework_without_partition_awareness_gets_lost_tasks() {
    http(async |world, address| {
        let mut info: FrameworkInfo = framework_info("framework");
        info.capabilities.clear();
        let mut running = Running::of(&world, info).await;
        let done = operate(address, "MARK_AGENT_GONE", named(&running.agent_id)).await;
        assert_eq!(done.status, 200);
        let status = running.scheduler.skip_to::<scheduler::Update>().await.status;
        assert_eq!(status.state, TaskState::Lost);
        assert_eq!(status.reason, Some(Reason::AgentRemoved));
    });
}

#[test]
fn invalid_agent_operations_are_rejected() {
    http(async |world, address| {
        let (_agent, id) = world.agent("agent").await;
        let nobody: AgentId = "nobody".parse().unwrap();
        for (kind, body, status, text) in [
            ("DEACTIVATE_AGENT", named(&nobody), 400, "Unknown agent"),
            ("DRAIN_AGENT", named(&nobody), 400, "Unknown agent"),
            ("MARK_AGENT_GONE", named(&nobody), 404, "Agent 'nobody' not found"),
            ("REACTIVATE_AGENT", named(&id), 400, "Agent is not deactivated"),
        ] {
            let answer = operate(address, kind, body).await;
            assert_eq!((answer.status, answer.text()), (status, text), "{kind}");
        }
        let mut body = named(&id);
        body["max_grace_period"] = json!({"seconds": -1});
        let answer = operate(address, "DRAIN_AGENT", body).await;
        assert_eq!(answer.status, 400);
        assert_contains!(answer.text(), "max_grace_period");
        assert_eq!(agent_view(address).await["active"], true);
    });
}
