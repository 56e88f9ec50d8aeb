//! Tests clients that have to authenticate.

use std::net::SocketAddr;

use api::authentication::{Authentication, Realm};
use base64::Engine as _;
use serde_json::{Value, json};
use test_rig::http::{Connection, Message, request};

use super::{SCHEDULER, framework, http_with, subscribe};
use crate::world::options;

fn asking(realms: &[Realm]) -> master::Options {
    master::Options {
        authentication: Authentication {
            credentials: "somebody secret\noperator other".parse().unwrap(),
            realms: realms.iter().copied().collect(),
        },
        ..options()
    }
}

pub(super) fn basic(text: &str) -> String {
    let encoded = base64::engine::general_purpose::STANDARD.encode(text);
    format!("Basic {encoded}")
}

/// Sends a request with or without credentials.
pub(super) async fn ask(to: SocketAddr, line: &str, who: Option<&str>, body: &Value) -> Message {
    let who = who.map(basic);
    let mut headers = vec![("Content-Type", "application/json"), ("Accept", "application/json")];
    headers.extend(who.iter().map(|who| ("Authorization", who.as_str())));
    let body = if body.is_null() { String::new() } else { body.to_string() };
    request(to, line, &headers, body.as_bytes()).await
}

#[test]
fn authentication_challenge_names_the_realm() {
    let all = [Realm::MasterReadOnly, Realm::MasterReadWrite, Realm::MasterScheduler];
    let doors = [
        ("GET /state", Realm::MasterReadOnly),
        ("GET /master/state.json", Realm::MasterReadOnly),
        ("GET /%6Daster/tasks", Realm::MasterReadOnly),
        ("GET /metrics/snapshot", Realm::MasterReadOnly),
        ("GET /processes", Realm::MasterReadOnly),
        ("GET /master/metrics", Realm::MasterReadOnly),
        ("GET /no/such/page", Realm::MasterReadOnly),
        ("POST /teardown", Realm::MasterReadWrite),
        ("POST /master/weights", Realm::MasterReadWrite),
        ("POST /reserve", Realm::MasterReadWrite),
        ("POST /api/v1", Realm::MasterReadWrite),
        ("GET /api/v1", Realm::MasterReadWrite),
        ("POST /api/v1/scheduler", Realm::MasterScheduler),
    ];
    for realm in all {
        http_with(asking(&[realm]), async |_, address| {
            for (door, of) in doors {
                let answer = ask(address, door, None, &Value::Null).await;
                assert_eq!(answer.status == 401, of == realm, "{door} {answer:?}");
                if of == realm {
                    let challenge = format!("Basic realm=\"{}\"", realm.as_str());
                    assert_eq!(answer.headers["www-authenticate"], challenge);
                    let wrong = ask(address, door, Some("somebody:other"), &Value::Null).await;
                    assert_eq!(wrong.status, 401, "{door}");
                }
                let known = ask(address, door, Some("somebody:secret"), &Value::Null).await;
                assert_ne!(known.status, 401, "{door}");
            }
            for open in ["GET /health", "GET /version", "GET /master/redirect"] {
                let answer = ask(address, open, None, &Value::Null).await;
                assert_ne!(answer.status, 401, "{open}");
            }
        });
    }
}

#[test]
fn framework_has_the_authenticated_principal() {
    http_with(asking(&[Realm::MasterScheduler]), async |world, address| {
        let line = format!("POST {SCHEDULER}");
        let call = subscribe(&framework());
        let other = ask(address, &line, Some("operator:other"), &call).await;
        assert_eq!(other.status, 400);
        assert_eq!(
            other.text(),
            "Failed to validate scheduler::Call: Authenticated principal 'operator' does not match \
             principal 'somebody' set in `FrameworkInfo`"
        );
        assert!(world.get_frameworks().await.is_empty());

        let mut nameless = framework();
        nameless.as_object_mut().unwrap().remove("principal");
        let mut connection = Connection::open(address).await;
        let who = basic("operator:other");
        let headers = [
            ("Content-Type", "application/json"),
            ("Accept", "application/json"),
            ("Authorization", who.as_str()),
        ];
        let body = subscribe(&nameless).to_string();
        connection.send(&line, &headers, body.as_bytes()).await;
        let Message { status, headers, .. } = connection.head().await;
        assert_eq!(status, 200);
        let frameworks = world.get_frameworks().await;
        assert_eq!(frameworks[0].info.principal.as_deref(), Some("operator"));

        let id = frameworks[0].info.id.clone().unwrap();
        let suppress = json!({"type": "SUPPRESS", "framework_id": {"value": id.as_str()}});
        for (who, status) in [("somebody:secret", 400), ("operator:other", 202)] {
            let who = basic(who);
            let headers = [
                ("Content-Type", "application/json"),
                ("Mesos-Stream-Id", headers["mesos-stream-id"].as_str()),
                ("Authorization", who.as_str()),
            ];
            let body = suppress.to_string();
            let answer = request(address, &line, &headers, body.as_bytes()).await;
            assert_eq!(answer.status, status, "{}", answer.text());
        }
    });
}

#[test]
fn optional_authentication_ignores_wrong_credentials() {
    http_with(options(), async |_, address| {
        let answer = ask(address, "GET /state", Some("nobody:wrong"), &Value::Null).await;
        assert_eq!(answer.status, 200);
    });
}

#[test]
fn starting_master_asks_clients_to_try_again() {
    super::http(async |_, _| {
        let node = libproc::Node::bind("127.0.0.1:0").await.unwrap();
        let headers = [("Authorization", "Bearer a.b.c")];
        let ask =
            async || test_rig::http::request(node.address(), "GET /state", &headers, b"").await;
        master::announce_start(&node);
        let answer = ask().await;
        assert_eq!(answer.status, 503);
        assert_eq!(answer.header(api::error_code::HEADER), Some(api::error_code::NO_LEADER));
        master::start(&node, master::Options::default());
        assert_eq!(ask().await.status, 200);
    });
}
