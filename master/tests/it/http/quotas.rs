//! Tests quotas of roles that operators set over HTTP.

use api::agent::{KillTask, RunTask};
use api::master::SetRequests;
use api::scheduler::{Offers, Rescind};
use types::TaskState;
use types::{FrameworkId, FrameworkInfo, PRIORITY_LABEL, Priority, Resources, Role, TaskRequest};

use super::maintenance::operate;
use super::operators::ask;
use super::*;

fn config(role: &str, guarantee: f64, limit: f64) -> Value {
    json!({"quota_configs": [{
        "role": role,
        "guarantees": {"cpus": {"value": guarantee}},
        "limits": {"cpus": {"value": limit}},
    }]})
}

async fn set(address: SocketAddr, quota: Value) -> Message {
    operate(address, "UPDATE_QUOTA", quota).await
}

fn of_role(name: &str) -> FrameworkInfo {
    FrameworkInfo { roles: [Role::new(name).unwrap()].into(), ..framework_info(name) }
}

#[test]
fn quota_limit_rescinds_offers_and_guarantee_reserves_resources() {
    http(async |world, address| {
        let (_agent, _) = world.agent("agent").await;
        let (mut a, _) = world.scheduler_of("a", of_role("a")).await;
        let cpus = |offers: &Offers| offers.offers[0].resources.total_cpus().units();
        assert_eq!(cpus(&a.expect::<Offers>().await), 4);
        let done = set(address, config("a", 0.0, 1.0)).await;
        assert_eq!((done.status, done.text()), (200, ""));
        a.expect::<Rescind>().await;
        assert_eq!(cpus(&a.expect::<Offers>().await), 1);

        let roles = get(address, "/roles").await.json();
        let role = &roles["roles"][1];
        assert_eq!(role["name"], "a");
        assert_eq!(role["offered"], json!({"cpus": 1.0, "mem": 1024.0}));
        let quota = json!({"role": "a", "guarantee": {}, "limit": {"cpus": 1.0}, "consumed": {}});
        assert_eq!(role["quota"], quota);

        // The remaining resources are kept for `b`, except for one CPU.
        assert_eq!(set(address, config("b", 3.0, 4.0)).await.status, 200);
        assert_eq!(set(address, json!({"quota_configs": [{"role": "a"}]})).await.status, 200);
        let (mut b, _) = world.scheduler_of("b", of_role("b")).await;
        assert!(cpus(&b.skip_to::<Offers>().await) >= 3);
        let metrics = get(address, "/metrics/snapshot").await.json();
        assert_eq!(metrics["allocator/mesos/quota/roles/b/resources/cpus/guarantee"], 3.0);
    });
}

#[test]
fn guarantee_is_lent_to_preemptible_tasks_and_given_back() {
    http(async |world, address| {
        let ask = async |scheduler: &crate::world::Scheduler, id: &FrameworkId, priority, count| {
            let framework_id = id.clone();
            let need = Resources::new().cpus(1.0).mem_mib(128);
            let request = TaskRequest { priority, ..TaskRequest::new("job 1", need, count) };
            // No agent has this attribute, which does not delay the other request.
            let impossible = TaskRequest {
                name: "job 0".to_owned(),
                count: 1,
                constraints: vec!["rack:IS:r9".parse().unwrap()],
                ..request.clone()
            };
            let requests = SetRequests { framework_id, requests: vec![impossible, request] };
            scheduler.say(&world.master, requests);
            scheduler.said().await;
        };
        let (mut batch, batch_id) = world.scheduler_of("batch", of_role("batch")).await;
        let (mut web, web_id) = world.scheduler_of("web", of_role("web")).await;
        ask(&web, &web_id, Priority::Normal, 0).await;
        ask(&batch, &batch_id, Priority::Low, 4).await;
        let mut quota = config("web", 3.0, 4.0);
        quota["force"] = json!(true);
        assert_eq!(set(address, quota).await.status, 200);
        let (mut agent, agent_id) = world.agent("agent").await;
        let offers = batch.expect::<Offers>().await.offers;
        let lent = |offer: &types::Offer| offer.request.as_ref().map(|it| (it.count, it.lent));
        let all: Vec<_> = offers.iter().filter_map(lent).collect();
        assert_eq!(all, [(4, true)]);
        for (number, offer) in offers.iter().enumerate() {
            let task = |index| {
                let mut task = task(&format!("t{number}{index}"), offer);
                task.labels = task.labels.with(PRIORITY_LABEL, "low");
                task
            };
            let count = offer.request.as_ref().unwrap().count;
            let tasks = (0..count).map(task).collect();
            world.accept(&batch, &batch_id, &[offer], tasks);
        }
        for _ in 0..4 {
            agent.expect::<RunTask>().await;
        }
        ask(&web, &web_id, Priority::Normal, 4).await;
        let mut offered = 0;
        for _ in 0..3 {
            let task_id = agent.expect::<KillTask>().await.task_id;
            let of = (&batch_id, task_id.as_str());
            world.update(&agent, &agent_id, of, TaskState::Killed);
            let offer = web.expect::<Offers>().await.offers.remove(0);
            offered += offer.request.unwrap().count;
        }
        assert_eq!(offered, 3);
        agent.expect_nothing(SECOND * 30).await; // the fourth task is above the guarantee
    });
}

#[test]
fn deprecated_quota_endpoints_work() {
    http(async |world, address| {
        let (_agent, _) = world.agent("agent").await;
        let request_of = |cpus: f64| {
            let cpus = json!({"name": "cpus", "type": "SCALAR", "scalar": {"value": cpus}});
            json!({"role": "q", "guarantee": [cpus]})
        };
        let post = async |body: Value| {
            let body = body.to_string();
            request(address, "POST /master/quota", &[], body.as_bytes()).await
        };
        let much = post(request_of(5.0)).await;
        assert_eq!(much.status, 409);
        assert!(much.text().contains("'force'"), "{}", much.text());
        assert_eq!(post(request_of(1.0)).await.status, 200);
        assert_eq!(post(request_of(1.0)).await.status, 400, "the quota exists");
        assert_eq!(
            get(address, "/quota").await.json(),
            json!({
                "infos": [request_of(1.0)],
                "configs": [{
                    "role": "q",
                    "guarantees": {"cpus": {"value": 1.0}}, "limits": {"cpus": {"value": 1.0}},
                }],
            })
        );
        let removed = request(address, "DELETE /master/quota/q", &[], b"").await;
        assert_eq!((removed.status, removed.text()), (200, ""));
        let again = operate(address, "REMOVE_QUOTA", json!({"role": "q"})).await;
        assert_eq!(again.text(), "Failed to remove quota: Role 'q' has no quota set");
        let mut forced = json!({"quota_request": request_of(5.0)});
        forced["quota_request"]["force"] = json!(true);
        assert_eq!(operate(address, "SET_QUOTA", forced).await.status, 200);
        assert_eq!(ask(address, "GET_QUOTA").await["status"]["configs"][0]["role"], "q");
    });
}

#[test]
fn quota_above_capacity_needs_force() {
    http(async |world, address| {
        let running = Running::of(&world, of_role("a")).await;
        for (quota, text) in [
            (config("a/b", 0.0, 1.0), "nested role 'a/b' is not supported yet"),
            (config("/", 0.0, 1.0), "Invalid 'QuotaConfig.role'"),
            (config("b", 2.0, 1.0), "not contained within the 'QuotaConfig.limits'"),
            (config("b", 0.0, -1.0), "cpus"),
            (config("b", 0.0, 1e13), "is not supported"),
            (config("b", 5.0, 5.0), "exceed cluster capacity"),
            (config("a", 0.0, 0.5), "is already consuming"),
        ] {
            let answer = set(address, quota).await;
            assert_eq!(answer.status, 400, "{text}");
            assert!(answer.text().contains(text), "{}", answer.text());
        }
        assert_eq!(ask(address, "GET_QUOTA").await, json!({"status": {}}));
        let mut forced = config("a", 0.0, 0.5);
        forced["force"] = json!(true);
        assert_eq!(set(address, forced).await.status, 200);
        drop(running);
    });
}
