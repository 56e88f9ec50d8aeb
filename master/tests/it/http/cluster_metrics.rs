//! Tests the metrics of the cluster on `/metrics`, and the list of processes that have metrics.

use std::net::SocketAddr;

use api::master::{AgentProblem, ReportHealth};
use serde_json::json;
use test_rig::http::{get, request};

use super::http;
use super::maintenance::operate;
use crate::world::*;

async fn metrics(address: SocketAddr) -> String {
    let headers = [("Accept", "text/plain;version=0.0.4")];
    let page = request(address, "GET /metrics", &headers, b"").await;
    page.text().to_owned()
}

/// Checks that a page has these lines.
fn check(page: &str, lines: &[&str]) {
    for line in lines {
        assert!(page.lines().any(|it| it == *line), "{line}\n{page}");
    }
}

#[test]
fn metrics_follow_agents_tasks_and_quotas() {
    http(|world, address| async move {
        check(
            &metrics(address).await,
            &[
                "tepui_master_leader 1",
                "tepui_agents{state=\"active\"} 0",
                "tepui_cluster_capacity{resource=\"cpus\",unit=\"cores\"} 0",
            ],
        );
        let running = Running::new(&world).await;
        let config = json!({"role": "ops", "limits": {"mem": {"value": 64.0}}});
        let quota = json!({"quota_configs": [config]});
        let done = operate(address, "UPDATE_QUOTA", quota).await;
        assert_eq!(done.status, 200, "{}", done.text());
        let id = running.agent_id.as_str().to_owned();
        check(
            &metrics(address).await,
            &[
                "# TYPE tepui_agents gauge",
                "tepui_agents{state=\"active\"} 1",
                "tepui_cluster_capacity{resource=\"cpus\",unit=\"cores\"} 4",
                "tepui_cluster_allocated{resource=\"mem\",unit=\"bytes\"} 134217728",
                "tepui_role_allocated{role=\"*\",resource=\"cpus\",unit=\"cores\"} 1",
                "tepui_role_quota_limit{role=\"ops\",resource=\"mem\",unit=\"bytes\"} 67108864",
                "tepui_frameworks{framework=\"framework\",state=\"connected\"} 1",
                "tepui_tasks{framework=\"framework\",state=\"running\"} 1",
                "# TYPE tepui_tasks_launched_total counter",
                "tepui_tasks_launched_total 1",
                "tepui_tasks_ended_total{state=\"failed\",reason=\"none\"} 0",
                "tepui_tasks_ended_total{state=\"failed\",reason=\"command_executor_failed\"} 0",
            ],
        );
        let report = ReportHealth {
            agent_id: running.agent_id.clone(),
            clock_ms: libproc::env::unix_ms() - 300_000,
            problems: vec![AgentProblem {
                code: "disk-full".to_owned(),
                text: "the disk is full".to_owned(),
                blocks_tasks: true,
            }],
            unreachable: Vec::new(),
        };
        running.agent.say(&world.master, report);
        running.agent.said().await;
        let problem = |code| {
            let labels = format!("agent_id=\"{id}\",hostname=\"host\",problem=\"{code}\"");
            format!("tepui_agent_problem{{{labels}}} 1")
        };
        check(
            &metrics(address).await,
            &[
                &problem("disk-full"),
                &problem("clock-differs"),
                "tepui_agents{state=\"blocked\"} 1",
            ],
        );
        let of = (&running.framework_id, "t");
        world.update(&running.agent, &running.agent_id, of, types::TaskState::Failed);
        running.agent.said().await;
        running.agent.end().await;
        running.scheduler.end().await;
        let disconnected = "tepui_frameworks{framework=\"framework\",state=\"disconnected\"} 1";
        let mut page = metrics(address).await;
        while !page.contains(disconnected) || page.contains("{state=\"disconnected\"} 0") {
            page = metrics(address).await;
        }
        let missing = format!(
            "tepui_agent_missing{{agent_id=\"{id}\",hostname=\"host\",state=\"disconnected\"}} 1"
        );
        check(
            &page,
            &[
                &missing,
                "tepui_agents{state=\"active\"} 0",
                "tepui_tasks_ended_total{state=\"failed\",reason=\"none\"} 1",
            ],
        );
    });
}

#[test]
fn targets_list_master_agents_and_schedulers_with_ports() {
    http(|world, address| async move {
        let (_agent, _) = world.agent("agent").await;
        let mut info = framework_info("queue");
        info.labels = info.labels.with("tepui.desk", "jobs");
        let (_queue, _) = world.scheduler_of("queue", info).await;
        let (_other, _) = world.scheduler("other").await;
        let page = get(address, "/metrics/targets").await;
        let target = |component: &str, host: &str| {
            let instance = format!("{host}:{}", address.port());
            json!({
                "targets": [address.to_string()],
                "labels": {"component": component, "instance": instance},
            })
        };
        let expected = json!([
            target("master", "127.0.0.1"),
            target("agent", "host"),
            target("scheduler", "127.0.0.1"),
        ]);
        assert_eq!(page.json(), expected);
        assert_eq!(page.headers["content-type"], "application/json");
        let forwarded = get(address, "/metrics/targets?through=master").await.json();
        let path = |index: usize| forwarded[index]["labels"]["__metrics_path__"].as_str().unwrap();
        assert_eq!([path(0), path(1)], ["/metrics", &format!("/agents/{address}/metrics")]);
        assert!(path(2).starts_with("/schedulers/"), "{forwarded}");
    });
}
