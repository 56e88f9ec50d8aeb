//! Tests event streams: how they start, their events, and how they end.

use std::time::Duration;

use api::master::FrameworkState;
use serde_json::json;

use super::*;

#[test]
fn subscription_starts_with_subscribed_heartbeat_and_offers() {
    http(|world, address| async move {
        let (_agent, agent_id) = world.agent("agent").await;
        let call = subscribe(&framework());
        let mut events = Events::subscribe(address, SCHEDULER, &call).await;
        uuid_of(&events.headers["mesos-stream-id"]);
        let first = events.next().await.unwrap();
        let subscribed = &first["subscribed"];
        assert_eq!(first["type"], "SUBSCRIBED");
        assert_eq!(subscribed["heartbeat_interval_seconds"], 15.0);
        assert_eq!(subscribed["master_info"]["port"], address.port());
        assert_eq!(subscribed["master_info"]["version"], mesos_api::VERSION);
        assert_eq!(events.next().await.unwrap(), json!({"type": "HEARTBEAT"}));
        let offers = events.next().await.unwrap();
        let offer = &offers["offers"]["offers"][0];
        assert_eq!(offer["agent_id"]["value"], agent_id.as_str());
        assert_eq!(offer["framework_id"], subscribed["framework_id"]);
        assert_eq!(offer["allocation_info"]["role"], "*");
        assert_eq!(offer["url"]["path"], "/slave(1)");
        let seen = world.get_frameworks().await;
        assert_eq!(seen[0].state, FrameworkState::Active);
        assert_eq!(seen[0].info.name, "v1");
    });
}

fn uuid_of(text: &str) -> uuid::Uuid {
    text.parse().expect("a UUID")
}

#[test]
fn framework_without_multi_role_gets_no_allocation_info() {
    http(|world, address| async move {
        let (_agent, _) = world.agent("agent").await;
        let info = json!({"user": "root", "name": "old", "capabilities": null, "id": null});
        let mut scheduler = Scheduler::subscribe(address, &info).await;
        let offer = scheduler.offer().await;
        assert!(offer.get("allocation_info").is_none(), "{offer}");
        assert!(offer["resources"][0].get("allocation_info").is_none());
        assert_eq!(offer["resources"][0]["role"], "*");
    });
}

#[test]
fn idle_stream_gets_heartbeats() {
    http(|_, address| async move {
        let mut scheduler = Scheduler::subscribe(address, &framework()).await;
        let heartbeat = json!({"type": "HEARTBEAT"});
        assert_eq!(scheduler.events.next().await.unwrap(), heartbeat);
        for _ in 0..3 {
            advance(Duration::from_secs(15)).await;
            assert_eq!(scheduler.events.next().await.unwrap(), heartbeat);
        }
    });
}

#[test]
fn framework_can_resubscribe_within_failover_timeout() {
    http(|world, address| async move {
        let scheduler = Scheduler::subscribe(address, &framework()).await;
        let id = scheduler.id.clone();
        drop(scheduler);
        state(&world, FrameworkState::Disconnected).await;
        let mut info = framework();
        info["id"] = id.clone();
        let back = Scheduler::subscribe(address, &info).await;
        assert_eq!(back.id, id);
        assert_eq!(world.get_frameworks().await[0].state, FrameworkState::Active);
        drop(back);
        state(&world, FrameworkState::Disconnected).await;
        advance(Duration::from_secs(61)).await;
        state(&world, FrameworkState::Completed).await;
    });
}

/// Waits until the master reports this state for its only framework.
async fn state(world: &World, state: FrameworkState) {
    while world.get_frameworks().await[0].state != state {
        tokio::task::yield_now().await;
    }
}

#[test]
fn framework_without_failover_timeout_ends_with_its_stream() {
    http(|world, address| async move {
        let mut info = framework();
        info["failover_timeout"] = json!(0.0);
        drop(Scheduler::subscribe(address, &info).await);
        state(&world, FrameworkState::Completed).await;
    });
}

#[test]
fn newer_subscription_replaces_older_one() {
    http(|_, address| async move {
        let mut old = Scheduler::subscribe(address, &framework()).await;
        let mut info = framework();
        info["id"] = old.id.clone();
        let new = Scheduler::subscribe(address, &info).await;
        assert_ne!(old.stream_id, new.stream_id);
        let last = old.events.rest().await.pop().unwrap();
        let error = json!({"type": "ERROR", "error": {"message": "Framework failed over"}});
        assert_eq!(last, error);
        let answer = old.call("REVIVE", json!({})).await;
        assert_eq!(answer.status, 400);
        assert!(answer.text().contains("didn't match the stream ID"));
        new.accepted("REVIVE", json!({})).await;
    });
}

#[test]
fn framework_fails_over_between_http_and_messages() {
    http(|world, address| async move {
        let scheduler = Scheduler::subscribe(address, &framework()).await;
        let id: types::FrameworkId = scheduler.id["value"].as_str().unwrap().parse().unwrap();
        let info = types::FrameworkInfo {
            id: Some(id),
            principal: Some("somebody".into()),
            ..framework_info("actor")
        };
        let (mut actor, _) = world.scheduler_of("actor", info).await;
        let answer = scheduler.call("REVIVE", json!({})).await;
        assert_eq!(answer.status, 403);
        assert_eq!(answer.text(), "Framework is not connected via HTTP");
        let mut info = framework();
        info["id"] = scheduler.id.clone();
        let back = Scheduler::subscribe(address, &info).await;
        actor.skip_to::<api::scheduler::Rejected>().await;
        back.accepted("REVIVE", json!({})).await;
    });
}

#[test]
fn framework_keeps_its_id_with_new_master() {
    http(|_, address| async move {
        let mut info = framework();
        info["id"] = json!({"value": "dispatcher-driver-2026-0001"});
        let scheduler = Scheduler::subscribe(address, &info).await;
        assert_eq!(scheduler.id, info["id"]);
    });
}

#[test]
fn torn_down_framework_cannot_resubscribe() {
    http(|world, address| async move {
        let mut scheduler = Scheduler::subscribe(address, &framework()).await;
        scheduler.accepted("TEARDOWN", Value::Null).await;
        assert_eq!(world.get_frameworks().await[0].state, FrameworkState::Completed);
        scheduler.events.rest().await;
        let mut info = framework();
        info["id"] = scheduler.id.clone();
        let call = subscribe(&info);
        let mut again = Events::subscribe(address, SCHEDULER, &call).await;
        let message = "Framework has been removed";
        let error = json!({"type": "ERROR", "error": {"message": message}});
        assert_eq!(again.rest().await, [error]);
        let answer = scheduler.call("REVIVE", json!({})).await;
        assert_eq!((answer.status, answer.text()), (400, "Framework cannot be found"));
    });
}

#[test]
fn invalid_framework_gets_error_event() {
    http(|world, address| async move {
        for (field, value, text) in [
            ("roles", json!(["/bad role"]), "framework_info.roles[0]"),
            ("role", json!("x"), "MULTI_ROLE"),
            ("failover_timeout", json!(1e30), "failover_timeout"),
            ("name", json!("x".repeat(5_000)), "at most 1024"),
        ] {
            let mut info = framework();
            info[field] = value;
            let call = subscribe(&info);
            let mut events = Events::subscribe(address, SCHEDULER, &call).await;
            let events = events.rest().await;
            assert_eq!(events.len(), 1, "{events:?}");
            assert_eq!(events[0]["type"], "ERROR");
            let message = events[0]["error"]["message"].as_str().unwrap();
            assert!(message.contains(text), "{field}: {message}");
        }
        assert!(world.get_frameworks().await.is_empty());
    });
}

#[test]
fn streams_end_with_their_master() {
    http(|mut world, address| async move {
        let mut scheduler = Scheduler::subscribe(address, &framework()).await;
        let watch = json!({"type": "SUBSCRIBE"});
        let mut operator = Events::subscribe(address, "/api/v1", &watch).await;
        world.another_master().await;
        scheduler.events.rest().await;
        operator.rest().await;
        let mut info = framework();
        info["id"] = scheduler.id.clone();
        let again = Scheduler::subscribe(address, &info).await;
        assert_eq!(again.id, scheduler.id);
    });
}

#[test]
fn slow_reader_is_disconnected() {
    http(|world, address| async move {
        let (agent, agent_id) = world.agent("agent").await;
        let scheduler = Scheduler::subscribe(address, &framework()).await;
        let framework_id: types::FrameworkId =
            scheduler.id["value"].as_str().unwrap().parse().unwrap();
        // Fills the buffers of the sockets, and then the buffer of the stream.
        while world.get_frameworks().await[0].state == FrameworkState::Active {
            let words = api::master::ToFramework {
                agent_id: agent_id.clone(),
                framework_id: framework_id.clone(),
                executor_id: "e".parse().unwrap(),
                data: vec![b'x'; 1 << 19],
            };
            agent.say(&world.master, words);
            agent.said().await;
        }
        drop(scheduler);
    });
}

/// Number of events that can wait in a stream.
const QUEUE: usize = 16_384;

#[test]
fn reconciliation_of_more_tasks_than_the_queue_holds_keeps_the_stream_open() {
    http(|world, address| async move {
        let (mut agent, agent_id) = world.agent("agent").await;
        let id: types::FrameworkId = "large".parse().unwrap();
        let task = |number: usize| {
            let info = types::TaskInfo::command(
                format!("t{number}").parse().unwrap(),
                agent_id.clone(),
                types::CommandInfo::shell("sleep 60"),
                types::Resources::new(),
            );
            let mut task = types::Task::staging(&info, id.clone(), types::Role::any(), None);
            task.state = types::TaskState::Running;
            task
        };
        let report = Report { tasks: (0..=QUEUE).map(task).collect(), ..Report::default() };
        world.reregister(&agent, &agent_id, report);
        agent.expect::<api::agent::Reregistered>().await;
        let mut info = framework();
        info["id"] = json!({"value": "large"});
        let mut scheduler = Scheduler::subscribe(address, &info).await;
        scheduler.accepted("RECONCILE", json!({"tasks": []})).await;
        let mut told = std::collections::BTreeSet::new();
        while told.len() <= QUEUE {
            let update = scheduler.events.skip_to("UPDATE").await;
            told.insert(update["update"]["status"]["task_id"]["value"].to_string());
        }
    });
}
