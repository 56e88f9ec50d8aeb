//! The example `retz` on a cluster, as a member deploys it.

use std::process::Command;

use durable::tasks::{Exit, Verdict};
use serde_json::{Value, json};
use test_rig::http::try_request;
use test_rig::{Identity, assert_contains, built, ports, processes, retry};

use crate::support::{Cluster, PATIENCE, eventually, finish};

#[test]
fn jobs_of_a_program_run_once_through_an_upgrade_and_end_with_their_permission() {
    let cluster = Cluster::typed_by(
        Identity::Token,
        &["--agents=1", "--agent-resources=cpus:4;mem:4096;disk:9000"],
        &[],
    );
    let folder = tempfile::tempdir().unwrap();
    let mut strip = Command::new("strip");
    strip.arg(built::example("retz")).arg("-o").arg(folder.path().join("retz"));
    assert_eq!(finish(strip).code, Some(0));
    let run = |line: &str| {
        let done = finish(cluster.shell(folder.path(), line));
        assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
        String::from_utf8(done.stdout).unwrap()
    };
    let [port] = ports::free();
    let address = format!("127.0.0.1:{port}");
    run(&format!(
        "tepui actors deploy retz --hosts=1 --replicas=1 --store-size=8MB --env=PRIVATE=1 -p {address}"
    ));
    let token = run("tepui actors token retz");
    let token = token.trim().trim_start_matches("Authorization: ");
    let post = |path: &str, body: Value| {
        let headers = [("Authorization", token)];
        let send = || {
            try_request(
                &address,
                &format!("POST /job/{path}"),
                &headers,
                body.to_string().as_bytes(),
            )
        };
        retry("a host answers", PATIENCE, send)
    };
    let submit = |key: &str, cmd: &str, cpus: f64| {
        post(&format!("{key}/submit"), json!({"cmd": cmd, "cpus": cpus}))
    };
    let await_state = |key: &str, name: &str| {
        let read = || {
            let state = post(&format!("{key}/state"), json!({})).ok_json();
            state.get(name).cloned().ok_or(state)
        };
        retry("the job changes its state", PATIENCE, read)
    };
    let exit_of = |key: &str| serde_json::from_value::<Exit>(await_state(key, "Ended")).unwrap();
    let mark = |key: &str| format!("{}/{key}", folder.path().display());
    let sleepers = |key: &str| processes::with_variable("JOB", &mark(key));

    assert_contains!(submit("1", "true", 1.0).text(), "--tasks");
    run("tepui actors deploy retz --tasks");
    submit("huge", "true", 64.0).ok_json();
    submit("1", "echo [$PRIVATE$TEPUI_PROGRAM_KEY] $TEPUI_TASK_ATTEMPT; echo no >&2; exit 3", 1.0)
        .ok_json();
    let exit = exit_of("1");
    assert_eq!(
        (exit.verdict, exit.code, &*exit.stdout, &*exit.stderr),
        (Verdict::Failed, Some(3), "[] 1\n", "no\n")
    );
    assert_eq!(run("tepui logs retz/job/1"), "[] 1\n");
    let explained = finish(cluster.shell(folder.path(), "tepui explain retz/job/huge"));
    assert_contains!(String::from_utf8_lossy(&explained.stdout), "needs 64 cpus");

    for key in ["kept", "cancelled"] {
        submit(key, &format!("exec env JOB={} sleep 1000", mark(key)), 0.1).ok_json();
        await_state(key, "Running");
    }
    let before = retry("the job runs", PATIENCE, || sleepers("kept").pop().ok_or("no process"));
    run("tepui actors deploy retz --env=EDITION=2");
    post("cancelled/kill", json!({})).ok_json();
    eventually("the cancelled job has ended", || sleepers("cancelled").is_empty());
    assert_eq!(sleepers("kept"), [before]);

    run("tepui actors deploy retz --tasks=false");
    eventually("the job has ended", || sleepers("kept").is_empty());
    run("tepui actors deploy retz --tasks");
    eventually("the job runs again", || sleepers("kept").len() == 1);
    run("tepui actors remove retz --delete-data");
    eventually("the job has ended with its program", || sleepers("kept").is_empty());
}
