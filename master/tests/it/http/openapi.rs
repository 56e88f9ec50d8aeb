//! Compares `/openapi.json` with the routes and the responses of a master.

use std::collections::{BTreeMap, BTreeSet};

use api::ensemble::{MasterRole, MasterState};
use api::explain::{Closest, Explanation, Reason, Remedy};
use master::{Options, SecretStorage};
use test_rig::http::Connection;

use super::*;

const ADVICE: &str = "Correct the declaration of the endpoint or master/src/http/openapi/frame.json, and run \
                      `TEPUI_RECORD=1 cargo test -p tepui --lib reference`";
const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

/// Requests, each with the status of its response. PUT with `SECRET` gets a value, and `messages` an empty message.
const REQUESTS: &[(&str, u16)] = &[
    ("GET /problems", 200),
    ("GET /explain", 200),
    ("GET /explain?task_id=t", 200),
    ("GET /explain?name=other", 404),
    ("GET /explain?task_id=a%2Fb", 400),
    ("GET /metrics/targets", 200),
    ("GET /metrics/targets?through=master", 200),
    ("GET /metrics/targets?through=x", 400),
    ("GET /snapshot?uploads=false", 409),
    ("GET /snapshot?uploads=x", 400),
    ("GET /masters/other/metrics", 404),
    ("GET /master/metrics", 200),
    ("PUT /secrets/shop%2FSECRET", 200),
    ("PUT /secrets/empty", 400),
    ("GET /secrets", 200),
    ("DELETE /secrets/shop%2FSECRET", 200),
    ("DELETE /secrets/other", 404),
    ("GET /openapi.json", 200),
    ("GET /metrics?prefix=tepui&timeout=5secs", 200),
    ("GET /metrics?timeout=x", 400),
    ("GET /processes?sort=busy&limit=5", 200),
    ("GET /processes?sort=x", 400),
    ("GET /processes/master", 200),
    ("GET /processes/other", 404),
    ("GET /help", 200),
    ("GET /help?format=json", 200),
    ("GET /help/master?format=json", 200),
    ("GET /help/master?format=html", 200),
    ("GET /help/other", 404),
    ("POST /messages/GetMaster", 200),
    ("POST /messages/Register", 404),
    ("GET /agents/other/state", 404),
    ("POST /agents/other/messages/GetAgent", 404),
    ("GET /agents/other/session", 426),
    ("GET /schedulers/other/v2", 404),
    ("POST /schedulers/other/v2", 404),
    ("PUT /schedulers/other/v2", 404),
    ("PATCH /schedulers/other/v2", 404),
    ("DELETE /schedulers/other/v2", 404),
    ("GET /programs/shop/other/main.js", 200),
    ("GET /programs/shop/other/program", 404),
    ("POST /programs/shop/other/program", 404),
    ("GET /console/events", 200),
    ("GET /console/facts", 200),
    ("GET /console/ended", 200),
    ("GET /console/overview", 200),
    ("GET /console/tasks", 200),
    ("GET /console/machines", 200),
    ("GET /console/changes", 200),
    ("GET /console/course", 200),
    ("GET /console/masters", 200),
    ("GET /console/survey", 200),
    ("GET /console/rights", 200),
    ("GET /console/run?framework=other", 404),
    ("GET /console/run", 400),
    ("GET /console/terminal", 426),
    ("POST /console/kill?framework=other&task=t", 404),
    ("POST /console/mute?alert=a&name=a&minutes=1", 200),
    ("POST /console/mute", 400),
];

fn document() -> Value {
    serde_json::from_str(master::openapi()).unwrap()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Checks a value against a schema. Unlike in JSON Schema, a field that the schema lacks is an error.
fn check(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(target) = schema["$ref"].as_str() {
        let schema = document.pointer(&target[1..]).ok_or(format!("{target} is missing"))?;
        return check(document, schema, value);
    }
    let has_type = |name: &Value| match name.as_str() {
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64() || value.is_u64(),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        _ => false,
    };
    let Some(types) = schema.get("type") else {
        return Ok(());
    };
    let is_listed = |all: &Value| items(all).any(|it| it == value);
    if !(has_type(types) || items(types).any(has_type)) || !schema.get("enum").is_none_or(is_listed)
    {
        return Err(format!("{value} does not match {schema}"));
    }
    if let Some(name) =
        items(&schema["required"]).find(|name| value.get(name.as_str().unwrap()).is_none())
    {
        return Err(format!("{name} is missing"));
    }
    for (name, field) in entries(value) {
        let schema = schema["properties"].get(name).or(schema.get("additionalProperties"));
        let schema = schema.ok_or(format!("{name} is not described"))?;
        check(document, schema, field).map_err(|error| format!("{name}: {error}"))?;
    }
    items(value).try_for_each(|item| check(document, &schema["items"], item))
}

/// Returns the described path for the target of a request. Fixed parts take precedence over parameters.
fn template<'a>(document: &'a Value, target: &str) -> &'a str {
    let parts: Vec<&str> = target.split('?').next().unwrap().split('/').collect();
    let paths = entries(&document["paths"]).map(|(path, _)| path.as_str());
    let matching = paths.filter(|path| {
        let mut pairs = path.split('/').zip(&parts);
        path.split('/').count() == parts.len()
            && pairs.all(|(own, part)| own == *part || own.starts_with('{'))
    });
    let best = matching.min_by_key(|path| path.matches('{').count());
    best.unwrap_or_else(|| panic!("{target} is not described. {ADVICE}"))
}

/// Sends a request, and checks the response against the description of its operation.
async fn check_request(
    document: &Value,
    operation: &Value,
    address: SocketAddr,
    (line, status): (&str, u16),
) -> Result<(), String> {
    let body: &[u8] = match line {
        _ if line.starts_with("PUT") && line.contains("SECRET") => b"value",
        _ if line.contains("/messages/") => &[0x80],
        _ => &[],
    };
    let mut connection = Connection::open(address).await;
    connection.send(line, &[], body).await;
    let response = match line {
        "GET /console/events" => connection.head().await, // the body never ends
        _ => connection.answer().await,
    };
    if response.status != status {
        return Err(format!("status {}: {}", response.status, response.text()));
    }
    let query = line.split_once('?').map(|(_, query)| query);
    for pair in query.into_iter().flat_map(|query| query.split('&')) {
        let name = pair.split('=').next().unwrap();
        let described =
            items(&operation["parameters"]).find(|it| it["name"] == name && it["in"] == "query");
        described.ok_or(format!("the parameter {name} is not described"))?;
    }
    let described = operation["responses"].get(status.to_string());
    let content = &described.ok_or("the status is not described")?["content"];
    let Some(media_type) = response.header("content-type") else {
        return content.is_null().then_some(()).ok_or("the response has no content".to_owned());
    };
    let content = content.get(media_type.split(';').next().unwrap()).or(content.get("*/*"));
    match content.ok_or(format!("{media_type} is not described"))?.get("schema") {
        Some(schema) if media_type.starts_with("text/") => {
            check(document, schema, &json!(response.text()))
        }
        Some(schema) => check(document, schema, &response.json()),
        None => Ok(()),
    }
}

#[test]
fn responses_match_the_description() {
    let directory = tempfile::tempdir().unwrap();
    let keys = directory.path().join("keys");
    std::fs::write(&keys, "a".repeat(64)).unwrap();
    let secrets = SecretStorage::KeyFile(keys);
    http_with(Options { secrets, ..options() }, |world, address| async move {
        let _running = Running::new(&world).await;
        // This agent is the subject of a notice.
        let mut earlier = AgentStand::start(&world.node, "earlier", Mute::No).await;
        let register = api::master::Register {
            info: agent_info(),
            agent: earlier.pid.clone(),
            version: "0.0.9".into(),
        };
        earlier.say(&world.master, register);
        earlier.skip_to::<api::agent::Registered>().await;
        let problems = get(address, "/problems").await.ok_json();
        let codes: Vec<_> =
            items(&problems["problems"]).map(|it| [&it["code"], &it["severity"]]).collect();
        assert_eq!(codes, [["agent-version", "notice"]]);

        let document = get(address, "/openapi.json").await.ok_json();
        let (mut errors, mut tried) = (Vec::new(), BTreeSet::new());
        for &(line, status) in REQUESTS {
            let (method, target) = line.split_once(' ').unwrap();
            let (method, path) = (method.to_lowercase(), template(&document, target));
            let checked = check_request(
                &document,
                &document["paths"][path][&method],
                address,
                (line, status),
            );
            errors.extend(checked.await.err().map(|error| format!("{line}: {error}")));
            tried.insert(format!("{method} {path}"));
        }
        for (path, operations) in entries(&document["paths"]) {
            let all = entries(operations).map(|(method, _)| format!("{method} {path}"));
            errors.extend(
                all.filter(|it| !tried.contains(it))
                    .map(|it| format!("{it} is missing in REQUESTS")),
            );
        }
        assert!(errors.is_empty(), "{errors:#?}\n{ADVICE}");
    });
}

/// Returns the paths of Apache Mesos that the manual lists as supported.
fn paths_of_mesos() -> BTreeSet<&'static str> {
    let manual = include_str!("../../../../docs/MESOS-MASTER.md");
    let rows = manual.lines().filter_map(|row| row.strip_prefix("| ")?.split_once(" | "));
    let rows = rows.filter(|(_, rest)| rest.starts_with("yes") || rest.starts_with("partly"));
    let paths = rows.flat_map(|(paths, _)| paths.split(", "));
    paths.chain(["/api/v1", SCHEDULER]).collect()
}

#[test]
fn routes_and_methods_match_the_description() {
    http(|_world, address| async move {
        let document = document();
        let fixed_part =
            |path: &str| path.split(['{', '<']).next().unwrap().trim_end_matches('/').to_owned();
        let mut described: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for (path, operations) in entries(&document["paths"]) {
            let methods = entries(operations).map(|(method, _)| method.as_str());
            described.entry(fixed_part(path)).or_default().extend(methods);
        }

        let help = get(address, "/help?format=json").await.ok_json();
        let of_processes = items(&help["processes"]).flat_map(|it| items(&it["routes"]));
        let routes = items(&help["node"]).chain(of_processes);
        let routes = routes.map(|route| match route["path"].as_str().unwrap() {
            path @ "/master/metrics" => path, // the node has a page `/metrics`
            path => path.strip_prefix("/master").unwrap_or(path),
        });
        let mut others = paths_of_mesos();
        others.extend(["/", "/__processes__"]); // the files of the console, and an alias
        let routes = routes.filter(|path| !others.contains(path.trim_end_matches(".json")));
        let routes: BTreeSet<String> = routes.map(fixed_part).collect();
        assert_eq!(routes, described.keys().cloned().collect(), "{ADVICE}");

        for (route, methods) in &described {
            let mut targets = REQUESTS.iter().map(|(line, _)| line.split_once(' ').unwrap().1);
            let target = targets.find(|target| fixed_part(template(&document, target)) == *route);
            for method in METHODS.iter().filter(|method| !methods.contains(**method)) {
                let line = format!("{} {}", method.to_uppercase(), target.unwrap_or(route));
                assert_eq!(request(address, &line, &[], b"").await.status, 405, "{line}. {ADVICE}");
            }
        }
    });
}

#[test]
fn rare_fields_match_the_description() {
    let document = document();
    let check = |name: &str, value: &Value| {
        check(&document, &document["components"]["schemas"][name], value)
    };
    let reason = Reason {
        code: "FULL".into(),
        agents: 1,
        text: "are full".into(),
        constraint: Some("rack=a".into()),
        closest: Some(Closest::default()),
        largest: "cpus:0.5".parse().unwrap(),
        frameworks: vec!["jobs".into()],
        until_ms: Some(1),
    };
    let explanation = json!(Explanation {
        role: Some("shop".parse().unwrap()),
        waiting_since_ms: Some(1),
        reasons: vec![reason],
        remedies: vec![Remedy::default()],
        ..Explanation::default()
    });
    assert_eq!(check("Explanation", &explanation), Ok(()), "{ADVICE}");
    let master = json!(MasterState::new(([10, 0, 0, 1], 5050).into(), MasterRole::Missing));
    assert_eq!(check("Master", &master), Ok(()), "{ADVICE}");

    for (field, value) in
        [("role", json!("sleeps")), ("damaged", json!(0.5)), ("further", json!(1))]
    {
        let mut wrong = master.clone();
        wrong[field] = value;
        assert!(check("Master", &wrong).is_err(), "{field}");
    }
    assert!(check("Master", &json!({})).is_err());
}
