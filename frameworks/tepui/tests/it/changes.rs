//! The history of the cluster.

use std::fs;

use serde_json::{Value as Json, json};

use crate::support::{Cluster, eventually, finish};

/// Returns the program, action, object and details of each change.
fn described(changes: &[Json]) -> Vec<String> {
    let text = |value: &Json| value.as_str().unwrap_or("-").to_owned();
    let fields = ["program", "action", "on", "detail"];
    let described = |change: &Json| fields.map(|field| text(&change[field])).join(" ");
    changes.iter().map(described).collect()
}

#[test]
fn history_shows_changes_of_masters_and_schedulers() {
    let logs = tempfile::tempdir().unwrap();
    let audit_log = logs.path().join("audit.log");
    let variables = [("TEPUI_AUDIT_LOG", audit_log.as_os_str())];
    let cluster = Cluster::up(&["--agents=1"], &variables);
    let run = |words: &[&str]| {
        let mut command = cluster.command(words);
        command.envs(&cluster.variables);
        let done = finish(command);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
        done
    };
    run(&["jobs", "run", "--", "true"]);
    run(&["services", "run", "--wait", "web", "--", "sleep", "1000"]);
    run(&["services", "scale", "web", "2"]);
    run(&["cron", "add", "backup", "--schedule=@yearly", "--", "true"]);
    run(&["admin", "quota", "shop", "--limit=cpus:1"]);

    let mut changes = Vec::new();
    eventually("the schedulers to have reported all changes", || {
        changes = run(&["changes", "--json"]).json().as_array().unwrap().clone();
        changes.retain(|change| change["action"] != "agent_joined");
        changes.len() >= 4
    });
    let mut all = described(&changes);
    assert!(all[0].starts_with("services create_app /web version "), "{all:?}");
    all[1..].sort();
    assert_eq!(
        all[1..],
        [
            "cron set_schedule backup -",
            "master set_quota shop at most cpus:1",
            "services scale_app /web 1 → 2 instances"
        ]
    );
    assert!(changes.iter().all(|change| change["by"] == "local-user"));

    let text = run(&["changes", "web", "-n1"]).text();
    assert!(text.contains("1 → 2 instances") && !text.contains("version"), "{text}");
    let log = fs::read_to_string(audit_log).unwrap();
    let entries: Vec<Json> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    // A job without a name is recognized by its command.
    let mut submitted = entries.iter().filter(|it| it["action"] == "submit_job");
    let submitted = submitted.next().unwrap();
    assert_eq!((&submitted["on"], &submitted["label"]), (&json!("1"), &json!("true")));
}
