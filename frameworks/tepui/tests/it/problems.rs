//! `tepui status`, the console and the metrics report the same problems.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use crate::support::{Cluster, eventually, http};

/// Returns the code and the subject of each problem.
fn named(problems: &Json) -> BTreeSet<String> {
    let name = |it: &Json| format!("code={},subject={}", it["code"], it["subject"]);
    problems.as_array().into_iter().flatten().map(name).collect()
}

#[test]
fn status_console_and_metrics_have_the_same_problems() {
    let agent = format!("--agent-resources=cpus:4;mem:2048;ports:{}", test_rig::ports::for_tasks());
    let cluster = Cluster::up(&[&agent], &[]);
    let run = |line: &str| cluster.run(&line.split(' ').collect::<Vec<_>>());
    let folder = tempfile::tempdir().unwrap();
    let apply = |app: Json, flags: &str| {
        let file = folder.path().join("app.json");
        std::fs::write(&file, app.to_string()).unwrap();
        run(&format!("services apply {}{flags}", file.display()))
    };
    assert_eq!(run("status").code, Some(0));

    // The next request already includes a change.
    let unready = json!({
        "id": "/unready", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32,
        "portDefinitions": [{"name": "http-api"}], "readinessChecks": [{}],
    });
    assert_eq!(apply(unready, "").code, Some(0));
    assert_eq!(run("status").code, Some(3));
    assert_eq!(run("services list --exit-code").code, Some(1));

    assert_eq!(run("jobs submit -- false").code, Some(0));
    assert_eq!(run("cron add nightly --retries=0 --schedule=@yearly false").code, Some(0));
    assert_eq!(run("cron run nightly").code, Some(0));
    let expected = BTreeSet::from([
        r#"code="service-below-instances",subject="/unready""#.to_owned(),
        r#"code="job-failed",subject="1""#.to_owned(),
        r#"code="cron-failing",subject="nightly""#.to_owned(),
    ]);
    let get = |path| http(&cluster.master, "GET", path, "").1;
    let of_page = |path| named(&serde_json::from_str::<Json>(&get(path)).unwrap()["problems"]);
    eventually("the runs have failed", || of_page("/problems") == expected);
    let status: Json = serde_json::from_str(&run("status --json").text()).unwrap();
    assert_eq!(named(&status["problems"]), expected);
    eventually("the console has them", || of_page("/console/facts") == expected);
    let metrics = get("/metrics");
    let samples = metrics.lines().filter_map(|it| it.strip_prefix("tepui_problem{"));
    let labels = samples.map(|it| it.split(",severity=").next().unwrap().to_owned());
    assert_eq!(labels.collect::<BTreeSet<_>>(), expected);

    // Failed work does not block scripts that wait for the cluster.
    assert_eq!(run("services remove unready --force --wait").code, Some(0));
    assert_eq!(run("status").code, Some(0));

    let crashes = json!({"id": "/crashes", "cmd": "false", "cpus": 0.1, "mem": 32, "backoffSeconds": 0.3, "backoffFactor": 1});
    assert_eq!(apply(crashes.clone(), "").code, Some(0));
    eventually("its deployment has ended", || {
        run("services deployments --json").json() == json!([])
    });
    let unchanged = apply(crashes, " --wait");
    assert_eq!(unchanged.code, Some(1), "{}", unchanged.stderr);
    assert!(unchanged.stderr.contains("/crashes fails again"), "{}", unchanged.stderr);
}
