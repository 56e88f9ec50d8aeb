//! Tests the HTTP API on real sockets, with raw requests and responses.

mod access;
mod authentication;
mod bad_input;
mod calls;
mod client;
mod cluster_metrics;
mod console;
mod exporter;
mod groups;
mod holdings;
mod large_tasks;
mod logging;
mod long_pages;
mod machines;
mod maintenance;
mod mutations;
mod openapi;
mod operators;
mod origins;
mod pages;
mod programs;
mod quotas;
mod refusals;
mod requests;
mod shape;
mod streams;
mod terms;
mod transitions;

use std::net::SocketAddr;
use std::time::Duration;

use libproc::Node;
use serde_json::{Value, json};
use test_rig::http::{Message, get, request};

use crate::world::*;
use client::Events;

const SCHEDULER: &str = "/api/v1/scheduler";

/// Marks an agent gone.
pub(crate) async fn mark_gone(master: SocketAddr, id: &types::AgentId) {
    let body = json!({"agent_id": {"value": id.as_str()}});
    let answer = maintenance::operate(master, "MARK_AGENT_GONE", body).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// Runs a test in real time with a master.
fn http_with<F: Future<Output = ()>>(
    options: master::Options,
    test: impl FnOnce(World, SocketAddr) -> F,
) {
    let ended = libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let master = master::start(&node, options);
        let address = node.address();
        test(World { node: node.clone(), master }, address).await;
        node.shutdown().await;
        Ok(())
    });
    ended.expect("a free port");
}

fn http<F: Future<Output = ()>>(test: impl FnOnce(World, SocketAddr) -> F) {
    http_with(options(), test);
}

/// Advances the clock. Virtual time cannot be used throughout, because it would run while sockets are busy.
async fn advance(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// A framework as HTTP clients describe it.
fn framework() -> Value {
    json!({
        "user": "root", "name": "v1", "roles": ["*"], "failover_timeout": 60.0,
        "checkpoint": true, "principal": "somebody",
        "capabilities": [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"}],
    })
}

fn subscribe(info: &Value) -> Value {
    let mut call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
    if let Some(id) = info.get("id") {
        call["framework_id"] = id.clone();
    }
    call
}

/// A scheduler that uses the HTTP API.
struct Scheduler {
    address: SocketAddr,
    events: Events,
    id: Value,
    stream_id: String,
    /// Value of the `Authorization` header.
    who: Option<String>,
}

impl Scheduler {
    async fn subscribe(address: SocketAddr, info: &Value) -> Scheduler {
        Scheduler::subscribe_as(address, info, None).await
    }

    async fn subscribe_as(address: SocketAddr, info: &Value, who: Option<String>) -> Scheduler {
        Scheduler::subscribe_with(address, &subscribe(info), who).await
    }

    async fn subscribe_with(address: SocketAddr, call: &Value, who: Option<String>) -> Scheduler {
        let mut events = Events::subscribe_as(address, SCHEDULER, call, who.as_deref()).await;
        let stream_id = events.headers["mesos-stream-id"].clone();
        let subscribed = events.next().await.expect("a first event");
        assert_eq!(subscribed["type"], "SUBSCRIBED", "{subscribed}");
        Scheduler {
            address,
            id: subscribed["subscribed"]["framework_id"].clone(),
            events,
            stream_id,
            who,
        }
    }

    /// Sends a call with the ids of this scheduler.
    async fn call(&self, kind: &str, body: Value) -> Message {
        let mut call = json!({"type": kind, "framework_id": self.id});
        call[kind.to_lowercase()] = body;
        let mut headers = vec![
            ("Content-Type", "application/json"),
            ("Mesos-Stream-Id", self.stream_id.as_str()),
        ];
        headers.extend(self.who.iter().map(|who| ("Authorization", who.as_str())));
        let line = format!("POST {SCHEDULER}");
        request(self.address, &line, &headers, call.to_string().as_bytes()).await
    }

    /// Sends a call that must be accepted.
    async fn accepted(&self, kind: &str, body: Value) {
        let answer = self.call(kind, body).await;
        assert_eq!(answer.status, 202, "{kind}: {}", answer.text());
        assert!(answer.body.is_empty() && !answer.headers.contains_key("content-type"));
        assert_eq!(answer.headers["content-length"], "0");
    }

    /// Returns the first offer of the next event with offers.
    async fn offer(&mut self) -> Value {
        let offers = self.events.skip_to("OFFERS").await;
        offers["offers"]["offers"][0].clone()
    }
}

/// Returns a task with one CPU and 128 MiB on an offer.
fn task_on(offer: &Value, id: &str) -> Value {
    json!({
        "name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
        "command": {"value": "sleep 60"},
        "resources": [
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.0}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 128}},
        ],
    })
}

fn accept(offer: &Value, tasks: &[Value]) -> Value {
    json!({
        "offer_ids": [offer["id"]],
        "operations": [{"type": "LAUNCH", "launch": {"task_infos": tasks}}],
    })
}
