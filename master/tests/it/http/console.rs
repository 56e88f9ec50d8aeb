//! Tests the web interface, and the requests that the master forwards to agents for it.

use api::authentication::{Authentication, Realm};
use libproc::Node;
use libproc::http::{Respond as _, Response, header};
use libproc::prelude::*;
use libproc::security::{Keys, Security};
use serde_json::{Value, json};
use test_rig::http::{Connection, get, request};
use types::TaskState;

use super::{http, http_with};
use crate::world::*;

protocol! {
    /// This process gets no messages.
    protocol Paging {}
}

/// Takes the place of an agent, and responds with the request.
struct Pages;

impl Actor for Pages {
    type Context = Context<Self>;
}

impl Process for Pages {
    type Protocol = Paging;

    fn routes(routes: &mut Routes<Self>) {
        routes.any("", |_, request, _| {
            let shown = request.headers().get(header::AUTHORIZATION);
            let shown = shown.and_then(|shown| shown.to_str().ok());
            let asked = format!("{} {}", request.method(), request.uri());
            Response::json(&json!({"asked": asked, "shown": shown}))
        });
    }
}

#[test]
fn console_page_is_self_contained_and_cached() {
    http(async |_, address| {
        let page = get(address, "/").await;
        assert_eq!(page.status, 200);
        assert!(page.headers["content-type"].starts_with("text/html"));
        assert!(page.text().contains("<h1>0 tasks running on 0 machines</h1>"));
        let policy = &page.headers["content-security-policy"];
        assert!(policy.contains("default-src 'none'") && !policy.contains("unsafe"));
        for part in page.text().split("\"console/").skip(1) {
            let name = part.split('"').next().expect("a name");
            let file = get(address, &format!("/console/{name}")).await;
            assert_eq!(file.status, 200, "{name}");
        }
        let known = ("If-None-Match", page.headers["etag"].as_str());
        let mut browser = Connection::open(address).await;
        browser.send("GET /", &[known], b"").await;
        assert_eq!(browser.head().await.status, 304);
        assert_eq!(get(address, "/console/other.js").await.status, 404);
        assert_eq!(request(address, "POST /", &[], b"").await.status, 405);
    });
}

#[test]
fn console_page_is_public_and_its_data_is_not() {
    let asking = master::Options {
        authentication: Authentication {
            credentials: "somebody secret".parse().unwrap(),
            realms: [Realm::MasterReadOnly].into(),
        },
        ..options()
    };
    http_with(asking, async |_, address| {
        for open in ["/", "/console/main.js"] {
            assert_eq!(get(address, open).await.status, 200, "{open}");
        }
        assert!(!get(address, "/").await.text().contains("tasks running"));
        for closed in [
            "/console/facts",
            "/console/events",
            "/console/ended",
            "/console/overview",
            "/console/tasks",
            "/console/machines",
            "/console/changes",
            "/console/course",
            "/console/masters",
            "/console/survey",
            "/console/other",
            "/agents/a/state",
            "/schedulers/a/v2/apps",
        ] {
            assert_eq!(get(address, closed).await.status, 401, "{closed}");
        }
    });
}

#[test]
fn page_of_secured_cluster_needs_credentials() {
    let ended = libproc::run_alone(async {
        let keys = Keys::from_bytes(&[[7; 32]]).expect("the keys are long enough");
        let node = Node::builder().security(Security::secret(keys));
        let node = node.bind("127.0.0.1:0").await?;
        master::start(&node, options());
        let page = get(node.address(), "/").await;
        assert_eq!(page.status, 200);
        assert!(page.text().contains("Asking the master…"));
        node.shutdown().await;
        Ok(())
    });
    ended.expect("a free port");
}

#[test]
fn master_forwards_only_reads_to_agents() {
    http(async |world, address| {
        let (_agent, id) = world.agent("a").await;
        world.node.spawn(api::AGENT, Pages);
        let line = format!("GET /agents/{id}/files/read?path=%2Fa+b&offset=-1");
        let shown = ("Authorization", "Bearer token");
        let answer = request(address, &line, &[shown], b"").await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        let asked = "GET /agent/files/read?path=%2Fa+b&offset=-1";
        assert_eq!(answer.json(), json!({"asked": asked, "shown": "Bearer token"}));
        assert_eq!(answer.headers["x-content-type-options"], "nosniff");
        for (line, status) in [
            (format!("GET /agents/{id}/logging/toggle?level=9"), 404),
            (format!("GET /agents/{id}/api/v1"), 404),
            (format!("GET /agents/{id}/files/../api/v1"), 404),
            (format!("GET /agents/{id}/state?jsonp=f"), 400),
            (format!("POST /agents/{id}/state"), 405),
            ("GET /agents/nobody/state".to_owned(), 404),
            ("GET /agents".to_owned(), 404),
        ] {
            let answer = request(address, &line, &[], b"").await;
            assert_eq!(answer.status, status, "{line}: {}", answer.text());
        }
    });
}

#[test]
fn master_forwards_requests_to_schedulers_for_authorized_users() {
    http(async |world, address| {
        let (_scheduler, framework) = world.scheduler("s").await;
        // In this test, the agent's process runs on the master's node.
        world.node.spawn("v2", Pages);
        for (line, status, asked) in [
            ("GET ID/v2/apps/a%2Fb?embed=x", 200, "GET /v2/apps/a%2Fb?embed=x"),
            ("PUT ID/v2/apps//web", 200, "PUT /v2/apps//web"),
            ("GET ID/teardown", 404, ""),
            ("GET nobody/v2/apps", 404, ""),
        ] {
            let line = line.replace("ID", framework.as_str());
            let line = line.replacen(' ', " /schedulers/", 1);
            let answer = request(address, &line, &[], b"").await;
            assert_eq!(answer.status, status, "{line}: {}", answer.text());
            if status == 200 {
                assert_eq!(answer.json()["asked"], asked);
            }
        }
    });
}

#[test]
fn terminal_opens_only_for_pages_of_the_master() {
    http(async |_, address| {
        let line = "GET /console/terminal?framework=f&task=t";
        let opens = [
            ("Connection", "Upgrade"),
            ("Upgrade", "websocket"),
            ("Sec-WebSocket-Version", "13"),
            ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
            ("Sec-WebSocket-Protocol", "tepui.terminal"),
        ];
        let foreign = ("Origin", "http://elsewhere.example");
        for (headers, status) in [
            (&[][..], 426),
            (&opens[..], 404), // there is no such task
            (&[&opens[..], &[foreign]].concat(), 403),
        ] {
            let answer = request(address, line, headers, b"").await;
            assert_eq!(answer.status, status, "{}", answer.text());
        }
    });
}

#[test]
fn read_only_console_cannot_change_anything() {
    let shows = master::Options { console_read_only: true, ..options() };
    http_with(shows, async |_, address| {
        let page = ("Origin", &*format!("http://{address}"));
        let call = br#"{"type": "GET_HEALTH"}"#;
        let json = ("Content-Type", "application/json");
        for (line, headers, status) in [
            ("POST /api/v1", &[json, page][..], 403),
            ("POST /api/v1", &[json], 200),
            ("GET /console/facts", &[page], 200),
            ("GET /console/terminal", &[page, ("Upgrade", "websocket")], 403),
        ] {
            let body: &[u8] = if line.starts_with("POST") { call } else { b"" };
            let answer = request(address, line, headers, body).await;
            assert_eq!(answer.status, status, "{line}: {}", answer.text());
        }
        assert_eq!(get(address, "/console/facts").await.json()["read_only"], true);
    });
}

#[test]
fn waiting_reasons_are_listed_while_they_last() {
    http(async |world, address| {
        let (scheduler, framework_id) = world.scheduler("s").await;
        for reasons in [vec!["2 wait for room: no agent has cpus:3.5 free".to_owned()], vec![]] {
            let wait =
                api::master::Wait { framework_id: framework_id.clone(), reasons: reasons.clone() };
            scheduler.say(&world.master, wait);
            // The scheduler reports it to the master with a message of its own.
            let told = json!([{"framework_id": framework_id, "reasons": reasons, "requests": []}]);
            let expected = if reasons.is_empty() { json!([]) } else { told };
            while get(address, "/console/facts").await.json()["waiting"] != expected {}
        }
    });
}

#[test]
fn console_gets_sums_and_problems_of_a_large_cluster() {
    http(async |world, address| {
        let (mut agent, agent_id) = world.agent("a").await;
        let (mut scheduler, id) = world.scheduler("s").await;
        let offers = scheduler.expect::<api::scheduler::Offers>().await;
        let offer = &offers.offers[0];
        let states = [TaskState::Running, TaskState::Failed, TaskState::Running];
        let names = ["web.1", "web.2", "web.3"];
        let tasks = names.map(|name| task(name, offer)).to_vec();
        world.accept(&scheduler, &id, &[offer], tasks);
        for (name, state) in names.into_iter().zip(states) {
            agent.pick::<api::agent::RunTask>().await;
            world.update(&agent, &agent_id, (&id, name), state);
            scheduler.pick::<api::scheduler::Update>().await;
        }
        let ids = |tasks: &Value| {
            let tasks = tasks.as_array().unwrap().iter();
            let mut ids: Vec<String> =
                tasks.map(|task| task["task_id"]["value"].as_str().unwrap().to_owned()).collect();
            ids.sort();
            ids
        };
        let whole = get(address, "/console/overview").await.json();
        assert_eq!(ids(&whole["get_state"]["get_tasks"]["tasks"]), names);
        assert_eq!(whole["totals"], Value::Null);
        let part = get(address, "/console/overview?tasks=2").await.json();
        assert_eq!(ids(&part["get_state"]["get_tasks"]["tasks"]), ["web.2"]);
        let sums = &part["totals"]["frameworks"][id.as_str()];
        assert_eq!(sums["whole"], false);
        let states = json!({"TASK_RUNNING": 2, "TASK_FAILED": 1});
        assert_eq!(sums["states"], states);
        assert_eq!(part["totals"]["machines"], 1);

        for (query, found) in [
            ("text=WEB.3".to_owned(), &names[2..]),
            (format!("framework={id}&text=eb"), &names[..]),
            (format!("agent={agent_id}"), &names[..]),
            ("framework=other".to_owned(), &names[..0]),
        ] {
            let page = get(address, &format!("/console/tasks?{query}")).await.json();
            assert_eq!(ids(&page["tasks"]), found, "{query}");
            assert_eq!(page["found"], found.len(), "{query}");
        }
        let page = get(address, "/console/machines?order=fullest").await.json();
        assert_eq!((&page["found"], &page["agents"][0]["tasks"]), (&json!(1), &json!(3)));
    });
}

#[test]
fn console_gets_missing_agents_and_willing_frameworks() {
    http(async |world, address| {
        let (agent, id) = world.agent("a").await;
        let (_scheduler, framework) = world.scheduler("s").await;
        let facts = get(address, "/console/facts").await.json();
        let taking = json!([{"framework_id": framework, "roles": ["*"]}]);
        assert_eq!(facts["taking_offers"], taking);
        assert_eq!(facts["missing_agents"], json!([]));
        agent.end().await;
        // The scheduler reports it to the master with a message of its own.
        let missing = loop {
            let facts = get(address, "/console/facts").await.json();
            let missing = facts["missing_agents"][0].clone();
            if !missing.is_null() {
                break missing;
            }
        };
        assert_eq!(missing["id"], json!(id));
        assert_eq!(missing["why"], "disconnected");
    });
}
