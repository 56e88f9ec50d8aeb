//! The requests of go-marathon (used by Traefik) and marathon-lb, whose sources no package registry has.
//!
//! Go decodes a response as a whole: one `3.0` in a field of type `int` fails the list of all apps. The
//! types below are those of go-marathon.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use test_rig::http::{Connection, Headers, wait};

use crate::services::{Services, agents};
use crate::support::eventually;

/// Headers that both clients send.
const JSON: Headers<'_> = &[("Accept", "application/json"), ("Content-Type", "application/json")];

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Application {
    id: String,
    cpus: f64,
    instances: i64,
    ports: Vec<i64>,
    port_definitions: Vec<Port>,
    health_checks: Vec<HealthCheck>,
    readiness_checks: Vec<ReadinessCheck>,
    tasks_running: i64,
    tasks: Vec<Task>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Port {
    port: i64,
    protocol: String,
    name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct HealthCheck {
    port_index: Option<i64>,
    max_consecutive_failures: i64,
    grace_period_seconds: i64,
    interval_seconds: i64,
    timeout_seconds: i64,
    delay_seconds: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ReadinessCheck {
    interval_seconds: i64,
    timeout_seconds: i64,
    http_status_codes_for_ready: Vec<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Task {
    id: String,
    host: String,
    ports: Vec<i64>,
    service_ports: Vec<i64>,
    health_check_results: Vec<HealthCheckResult>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct HealthCheckResult {
    alive: bool,
    consecutive_failures: i64,
}

#[derive(Debug, Deserialize)]
struct Applications {
    apps: Vec<Application>,
}

#[derive(Debug, Deserialize)]
struct One {
    app: Application,
}

#[derive(Debug, Deserialize)]
struct Group {
    apps: Vec<Application>,
    groups: Vec<Group>,
}

#[derive(Debug, Deserialize)]
struct Queue {
    queue: Vec<Item>,
}

#[derive(Debug, Deserialize)]
struct Item {
    count: i64,
    delay: Delay,
    app: Application,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Delay {
    time_left_seconds: i64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Deployment {
    current_step: i64,
    total_steps: i64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Posted {
    client_ip: String,
    uri: String,
    app_definition: Application,
}

/// Sends a request. Returns the connection after the head of the response.
fn send(services: &Services, request: &str, headers: Headers<'_>, body: &str) -> Connection {
    let mut connection = Connection::blocking(&services.address).unwrap();
    wait(connection.send(request, headers, body.as_bytes()));
    wait(connection.head());
    connection
}

fn get<T: DeserializeOwned>(services: &Services, path: &str) -> T {
    let body = wait(send(services, &format!("GET {path}"), JSON, "").rest());
    let text = String::from_utf8(body.unwrap()).unwrap();
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{path}: {error}: {text}"))
}

#[test]
fn typed_clients_decode_every_response() {
    let services = Services::start(&["--agents=1", &agents()]);
    let types = "api_post_event&event_type=health_status_changed_event";
    let events = format!("GET /v2/events?plan-format=light&event_type={types}");
    let mut events = send(&services, &events, &[("Accept", "text/event-stream")], "");
    let mut data = std::iter::repeat_with(|| wait(events.line()).unwrap().trim_end().to_owned());
    assert_eq!(data.next().as_deref(), Some(":"), "subscribed");
    let app = json!({
        "id": "/shop/web", "cmd": "exec python3 -m http.server $PORT0 --bind 127.0.0.1",
        "cpus": 0.1, "mem": 32, "instances": 1, "portDefinitions": [{"port": 0, "name": "http"}],
        "backoffSeconds": 2, "maxLaunchDelaySeconds": 60, "taskKillGracePeriodSeconds": 5,
        "healthChecks": [{"protocol": "HTTP", "path": "/", "intervalSeconds": 0.2}],
        "readinessChecks": [{"portName": "http", "intervalSeconds": 1}],
        "unreachableStrategy": {"inactiveAfterSeconds": 60, "expungeAfterSeconds": 120},
    });
    send(&services, "POST /v2/apps", JSON, &app.to_string());
    let posted = data.find_map(|line| Some(line.strip_prefix("data: ")?.to_owned()));
    let posted: Posted = serde_json::from_str(&posted.unwrap()).unwrap();
    assert_eq!((&*posted.client_ip, &*posted.uri), ("127.0.0.1", "/v2/apps"));
    assert_eq!(posted.app_definition.id, "/shop/web");

    let apps = || get::<Applications>(&services, "/v2/apps?embed=apps.tasks").apps;
    eventually("it is healthy", || {
        let healthy = |task: &Task| task.health_check_results.iter().any(|result| result.alive);
        apps()[0].tasks.iter().any(healthy)
    });
    let web = apps().remove(0);
    assert_eq!((web.instances, web.tasks_running, web.cpus), (1, 1, 0.1));
    assert_eq!(web.health_checks[0].interval_seconds, 1, "rounded up");
    assert_eq!(web.health_checks[0].port_index, Some(0), "marathon-lb looks for it");
    let task = &web.tasks[0];
    assert_eq!((web.ports.len(), task.ports.len(), task.host.is_empty()), (1, 1, false));
    assert_eq!(task.health_check_results[0].consecutive_failures, 0);
    assert_eq!(get::<One>(&services, "/v2/apps/shop/web").app.tasks[0].id, task.id);
    let root = get::<Group>(&services, "/v2/groups");
    assert_eq!((root.apps.len(), root.groups[0].apps.len()), (0, 1));

    let lost = json!({"id": "/lost", "cmd": "true", "constraints": [["hostname", "LIKE", "x"]]});
    send(&services, "POST /v2/apps", JSON, &lost.to_string());
    let item = get::<Queue>(&services, "/v2/queue").queue.remove(0);
    assert_eq!((item.count, item.delay.time_left_seconds), (1, 0));
    assert_eq!(item.app.id, "/lost");
    let deployment = get::<Vec<Deployment>>(&services, "/v2/deployments").remove(0);
    assert_eq!((deployment.current_step, deployment.total_steps), (1, 1));
}
