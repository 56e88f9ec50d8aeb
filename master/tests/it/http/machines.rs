//! Tests maintenance of machines: schedules, taking machines down, and bringing them up.

use api::agent::{Refused, Registered};
use api::master::SetRequests;
use api::scheduler::{InverseOffers, Offers, RescindInverseOffer, Update};
use state::{MemoryStorage, State};
use types::{Resources, TaskRequest, TaskState};

use super::maintenance::operate;
use super::operators::ask;
use super::*;

/// In the year 2100.
const START_NS: i64 = 4_102_444_800_000_000_000;

/// The machine on which all simulated agents run.
fn machine() -> Value {
    json!({"hostname": "HOST", "ip": "127.0.0.1"})
}

fn schedule() -> Value {
    json!({"windows": [{
        "machine_ids": [machine(), {"hostname": "other"}],
        "unavailability": {
            "start": {"nanoseconds": START_NS}, "duration": {"nanoseconds": 1_000_000_000},
        },
    }]})
}

async fn update(address: SocketAddr, schedule: Value) -> Message {
    let body = json!({"schedule": schedule});
    operate(address, "UPDATE_MAINTENANCE_SCHEDULE", body).await
}

#[test]
fn frameworks_get_inverse_offers_before_maintenance() {
    http(async |world, address| {
        let (_agent, agent_id) = world.agent("agent").await;
        let mut scheduler = super::Scheduler::subscribe(address, &framework()).await;
        assert!(scheduler.offer().await.get("unavailability").is_none());
        let done = update(address, schedule()).await;
        assert_eq!((done.status, done.text()), (200, ""));
        assert_eq!(ask(address, "GET_MAINTENANCE_SCHEDULE").await["schedule"], schedule());

        // Offers of the machine are rescinded, and inverse offers follow.
        scheduler.events.skip_to("RESCIND").await;
        let asked = async |scheduler: &mut super::Scheduler| {
            let event = scheduler.events.skip_to("INVERSE_OFFERS").await;
            event["inverse_offers"]["inverse_offers"][0].clone()
        };
        let offer = scheduler.offer().await;
        assert_eq!(offer["unavailability"]["start"]["nanoseconds"], START_NS);
        let inverse = asked(&mut scheduler).await;
        assert_eq!(inverse["agent_id"]["value"], agent_id.as_str());
        assert_eq!(inverse["unavailability"], offer["unavailability"]);
        let seen = ask(address, "GET_FRAMEWORKS").await;
        assert_eq!(seen["frameworks"][0]["inverse_offers"], json!([inverse]));

        let answer = json!({
            "inverse_offer_ids": [inverse["id"]], "filters": {"refuse_seconds": 0.0},
        });
        scheduler.accepted("ACCEPT_INVERSE_OFFERS", answer.clone()).await;
        let status = ask(address, "GET_MAINTENANCE_STATUS").await;
        let machine = &status["status"]["draining_machines"][0];
        assert_eq!(machine["id"], self::machine());
        assert_eq!(machine["statuses"][0]["status"], "ACCEPT");
        assert_eq!(machine["statuses"][0]["framework_id"], scheduler.id);

        // A framework that accepts an inverse offer gets another one, until the maintenance ends.
        let again = asked(&mut scheduler).await;
        assert_ne!(again["id"], inverse["id"]);
        assert_eq!(update(address, json!({})).await.status, 200);
        let void = scheduler.events.skip_to("RESCIND_INVERSE_OFFER").await;
        assert_eq!(void["rescind_inverse_offer"]["inverse_offer_id"], again["id"]);
        assert!(scheduler.offer().await.get("unavailability").is_none());
    });
}

#[test]
fn tasks_that_would_not_end_before_maintenance_are_not_offered_the_agent() {
    http(async |world, address| {
        let start_ns = (libproc::env::unix_ms() + 600_000) * 1_000_000;
        let window = json!({
            "machine_ids": [machine()], "unavailability": {"start": {"nanoseconds": start_ns}},
        });
        let done = update(address, json!({"windows": [window]})).await;
        assert_eq!(done.status, 200, "{}", done.text());
        let (mut scheduler, framework_id) = world.scheduler("jobs").await;
        let request = |name: &str, seconds: Option<u64>| TaskRequest {
            time_limit: seconds.map(Duration::from_secs),
            ..TaskRequest::new(name, Resources::new().cpus(1.0), 1)
        };
        let requests = [("any", None), ("long", Some(700)), ("short", Some(500))];
        let requests = requests.map(|(name, seconds)| request(name, seconds)).into();
        let requests = SetRequests { framework_id, requests };
        scheduler.say(&world.master, requests);
        scheduler.said().await;
        let _agent = world.agent("agent").await;
        let offer = scheduler.skip_to::<Offers>().await.offers.remove(0);
        let offered = offer.request.unwrap();
        let limit = offered.time_limit.map(|limit| limit.as_secs());
        assert_eq!((offered.request.as_str(), limit), ("short", Some(500)));
        for name in ["any", "long"] {
            let page = format!("/explain?name={name}");
            let explained = get(address, &page).await.json();
            let reason = &explained["explanations"][0]["reasons"][0];
            assert_eq!(reason["code"], "MAINTENANCE", "{explained}");
        }
    });
}

#[test]
fn agents_on_machine_that_is_down_are_rejected() {
    http(async |world, address| {
        let mut running = Running::new(&world).await;
        let post = async |path: &str, body: Value| {
            let line = format!("POST {path}");
            request(address, &line, &[], body.to_string().as_bytes()).await
        };
        let early = post("/machine/down", json!([machine()])).await;
        assert_eq!(early.status, 400);
        let text = r#"Machine '{"hostname":"HOST","ip":"127.0.0.1"}' is not part of a maintenance schedule"#;
        assert_eq!(early.text(), text);
        let done = post("/master/maintenance/schedule", schedule()).await;
        assert_eq!(done.status, 200, "{}", done.text());
        running.scheduler.skip_to::<InverseOffers>().await;
        let done = post("/machine/down", json!([machine()])).await;
        assert_eq!((done.status, done.text()), (200, ""));
        let refused = running.agent.skip_to::<Refused>().await;
        assert_eq!(refused.reason, "Operator initiated 'Machine DOWN'");
        let status = running.scheduler.skip_to::<Update>().await.status;
        assert_eq!(status.state, TaskState::Gone);
        running.scheduler.skip_to::<RescindInverseOffer>().await;
        let status = get(address, "/maintenance/status").await.json();
        assert_eq!(status["down_machines"], json!([machine()]));
        assert_eq!(status["draining_machines"], json!([{"id": {"hostname": "other"}}]));

        world.register(&running.agent, agent_info());
        let refused = running.agent.expect::<Refused>().await;
        assert_eq!(refused.reason, "Machine is `DOWN`");
        let without = post("/maintenance/schedule", json!({})).await;
        assert_eq!(without.status, 400, "a machine that is down stays scheduled");

        let done = operate(address, "STOP_MAINTENANCE", json!({"machines": [machine()]})).await;
        assert_eq!(done.status, 200);
        world.register(&running.agent, agent_info());
        running.agent.expect::<Registered>().await;
        running.scheduler.skip_to::<Offers>().await;
        let windows = &get(address, "/maintenance/schedule").await.json()["windows"];
        assert_eq!(windows[0]["machine_ids"], json!([{"hostname": "other"}]));
    });
}

#[test]
fn invalid_values_are_rejected() {
    http(async |_, address| {
        let window = |machines: Value, nanoseconds: i64| {
            json!({"windows": [{
                "machine_ids": machines,
                "unavailability": {"start": {"nanoseconds": 1}, "duration": {"nanoseconds": nanoseconds}},
            }]})
        };
        for (schedule, text) in [
            (window(json!([]), 1), "List of machines in the maintenance window is empty"),
            (window(json!([machine()]), -1), "'duration' is negative"),
            (window(json!([{}]), 1), "Both 'hostname' and 'ip' for a machine are empty"),
            (window(json!([{"ip": "1.2.3"}]), 1), "windows[0].machine_ids[0].ip"),
            (window(json!([machine(), machine()]), 1), "appears more than once"),
        ] {
            let answer = update(address, schedule).await;
            assert_eq!(answer.status, 400);
            assert!(answer.text().contains(text), "{}", answer.text());
        }
        let none = operate(address, "START_MAINTENANCE", json!({})).await;
        assert_eq!((none.status, none.text()), (400, "List of machines is empty"));
        let wrong = request(address, "DELETE /maintenance/schedule", &[], b"").await;
        assert_eq!((wrong.status, wrong.headers["allow"].as_str()), (405, "GET, POST"));
    });
}

#[test]
fn machines_and_quotas_are_stored() {
    http(async |mut world, address| {
        let state = State::new(MemoryStorage::default());
        let life = |seed| ::master::Options { seed: Some(seed), ..options() };
        world.master_from(&state, life(10)).await;
        assert_eq!(update(address, schedule()).await.status, 200);
        let down = json!({"machines": [machine()]});
        assert_eq!(operate(address, "START_MAINTENANCE", down).await.status, 200);
        let quota = json!({"quota_configs": [{"role": "a", "limits": {"cpus": {"value": 2.0}}}]});
        assert_eq!(operate(address, "UPDATE_QUOTA", quota.clone()).await.status, 200);

        world.master_from(&state, life(11)).await;
        assert_eq!(ask(address, "GET_MAINTENANCE_SCHEDULE").await["schedule"], schedule());
        let agent = AgentStand::start(&world.node, "agent", Mute::No).await;
        world.register(&agent, agent_info());
        let mut agent = agent;
        assert_eq!(agent.expect::<Refused>().await.reason, "Machine is `DOWN`");
        let status = &ask(address, "GET_QUOTA").await["status"];
        assert_eq!(status["configs"], quota["quota_configs"]);
    });
}
