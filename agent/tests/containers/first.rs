//! Programs of images, which are the first process of their container, and options of `docker run`.

use std::path::Path;
use std::time::Duration;

use mesos_api::{self as v1, Message as _};
use serde_json::{Value, json};
use types::{TaskInfo, TaskState};

use crate::images::{contained, words};
use crate::on_request::default_options;
use crate::rig::{Cluster, ISOLATION, assert_finished, with_agent, with_containers};
use crate::saved;

/// Longer than any test.
const ENDLESS: Duration = Duration::from_secs(100_000);

/// Writes an image whose entrypoint runs the argument of a task as a script. Returns false if this machine has no
/// busybox.
pub(crate) fn save_shell(archives: &Path) -> bool {
    let Some(base) = saved::base() else {
        return false;
    };
    let check = json!({"Test": ["CMD", "grep", "-q", "1 (sh)", "/proc/1/stat"]});
    let config =
        json!({"Env": ["PATH=/bin"], "Entrypoint": ["/bin/sh", "-c"], "Healthcheck": check});
    saved::save(archives, "shell", &config, &[&base]);
    true
}

/// Returns a task that passes a script to the entrypoint of the image.
pub(crate) fn scripted(id: &str, script: &str) -> TaskInfo {
    with_options(id, script, &json!([]))
}

fn with_options(id: &str, script: &str, options: &Value) -> TaskInfo {
    let docker = json!({"image": "shell:1", "parameters": options});
    contained(words(id, false, &[script]), json!({"type": "DOCKER", "docker": docker}))
}

fn alone(task: TaskInfo) -> TaskInfo {
    task
}

/// Adds the health check of the image, so that an executor starts the task.
fn checked(task: TaskInfo) -> TaskInfo {
    checked_by(task, "eval \"$TEPUI_HEALTHCHECK\"")
}

fn checked_by(task: TaskInfo, line: &str) -> TaskInfo {
    let mut message = v1::TaskInfo::from(&task);
    let check = json!({"type": "COMMAND", "delay_seconds": 0.0, "command": {"value": line}});
    let check = v1::HealthCheck::from_json(check.to_string().as_bytes());
    message.health_check = Some(Box::new(check.unwrap()));
    message.try_into().unwrap()
}

/// Runs a test for tasks with and without an executor.
fn with_both(test: impl AsyncFn(&mut Cluster, &str, fn(TaskInfo) -> TaskInfo)) {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        if !save_shell(&cluster.archives()) {
            return;
        }
        test(cluster, "alone", alone).await;
        test(cluster, "checked", checked).await;
    });
}

/// Waits until a task has printed a word.
async fn wait_for(cluster: &Cluster, id: &str, word: &str) {
    while !cluster.read(id, "stdout").contains(word) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) fn program_of_an_image_has_the_process_id_1() {
    with_both(async |cluster, id, change| {
        let script = "read -r stat < /proc/1/stat; set -- $stat; echo $$ $6 > /proc/1/fd/1; exit 5";
        let end = cluster.end_of(change(scripted(id, script))).await;
        assert_eq!(end.exit_code, Some(5), "{end:?}");
        assert_eq!(cluster.read(id, "stdout"), "1 1\n", "{id}");
    });
}

pub(crate) fn first_process_gets_the_stop_signal_once() {
    with_both(async |cluster, id, change| {
        let script = "trap 'echo stopped' TERM; trap 'exit 0' USR1; echo ready\n\
                      while [ ! -e $MESOS_SANDBOX/end ]; do sleep 0.01; done";
        cluster.run(change(scripted(id, script)));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        wait_for(cluster, id, "ready").await;
        cluster.kill_within(id, ENDLESS);
        wait_for(cluster, id, "stopped").await;
        cluster.write(id, "end");
        assert_eq!(cluster.ends(1).await[id].state, TaskState::Killed);
        assert_eq!(cluster.read(id, "stdout"), "ready\nstopped\n");
    });
}

pub(crate) fn first_process_without_handler_ends_after_its_children() {
    with_both(async |cluster, id, change| {
        let script = "(trap 'sleep 0.1; echo child; exit' TERM; echo ready; while :; do sleep 0.01; done)\n\
                      echo next command";
        cluster.run(change(scripted(id, script)));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        wait_for(cluster, id, "ready").await;
        cluster.kill_within(id, ENDLESS);
        let end = &cluster.ends(1).await[id];
        assert_eq!((end.state, end.signal), (TaskState::Killed, Some(15)), "{end:?}");
        assert_eq!(cluster.read(id, "stdout"), "ready\nchild\n");
    });
}

pub(crate) fn first_process_that_ignores_signals_is_killed() {
    with_both(async |cluster, id, change| {
        let script = "trap '' TERM; echo ready; while :; do sleep 0.01; done";
        cluster.run(change(scripted(id, script)));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        wait_for(cluster, id, "ready").await;
        cluster.kill_within(id, Duration::from_millis(1));
        let end = &cluster.ends(1).await[id];
        assert_eq!((end.state, end.signal), (TaskState::Killed, Some(9)), "{end:?}");
    });
}

pub(crate) fn health_check_of_an_image_can_be_used() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        if !save_shell(&cluster.archives()) {
            return;
        }
        cluster.run(checked(scripted("a", "while :; do sleep 0.1; done")));
        while cluster.next_update().await.healthy != Some(true) {}
        cluster.kill_within("a", Duration::ZERO);
        cluster.ends(1).await;
    });
}

pub(crate) fn task_ends_while_its_health_check_runs() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        if !save_shell(&cluster.archives()) {
            return;
        }
        for (id, init) in [("first", "false"), ("with-init", "true")] {
            let script = "until test -e $MESOS_SANDBOX/checking; do sleep 0.01; done";
            let task = with_options(id, script, &json!([{"key": "init", "value": init}]));
            let task = checked_by(task, "touch $MESOS_SANDBOX/checking; sleep 1000");
            assert_finished(&cluster.end_of(task).await);
        }
    });
}

pub(crate) fn options_of_docker_run_change_the_container() {
    with_containers(default_options(), async |cluster: &mut Cluster| {
        if !save_shell(&cluster.archives()) {
            return;
        }
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("word"), "shared\n").unwrap();
        let volume = format!("{}:/data:ro", outside.path().display());
        let options = [
            ("workdir", "/srv/app"),
            ("read-only", "true"),
            ("tmpfs", "/run:mode=700,size=1m"),
            ("volume", &volume),
            ("add-host", "db:10.0.0.7"),
            ("hostname", "web"),
            ("ulimit", "nofile=77:78"),
            ("cap-drop", "ALL"),
        ];
        let options = options.map(|(key, value)| json!({"key": key, "value": value}));
        let script = "pwd; hostname; ulimit -n; cat /data/word; grep 10.0.0.7 /etc/hosts; stat -c %a /run\n\
                      touch /run/file $MESOS_SANDBOX/file && echo written\n\
                      touch /file /data/file 2>&- || echo refused; grep CapBnd /proc/self/status";
        let task = with_options("options", script, &json!(options));
        assert_finished(&cluster.end_of(task).await);
        let expected = "/srv/app\nweb\n77\nshared\n10.0.0.7\tdb\n700\nwritten\nrefused\nCapBnd:\t0000000000000000\n";
        assert_eq!(cluster.read("options", "stdout"), expected);

        let task = with_options("init", "echo $$", &json!([{"key": "init", "value": "true"}]));
        assert_finished(&cluster.end_of(task).await);
        assert_ne!(cluster.read("init", "stdout"), "1\n");
        let script = "trap 'exit 0' HUP; sh -c 'kill -HUP 1'; while :; do sleep 0.01; done";
        let task = with_options("reloaded", script, &json!([{"key": "init", "value": "true"}]));
        assert_finished(&cluster.end_of(task).await);

        let user = json!([{"key": "user", "value": "1000:1001"}]);
        let task = with_options("user", "id -u; id -g; touch $MESOS_SANDBOX/file", &user);
        assert_finished(&cluster.end_of(task).await);
        assert_eq!(cluster.read("user", "stdout"), "1000\n1001\n");

        let forbidden = json!([{"key": "cap-add", "value": "SYS_ADMIN"}]);
        let end = cluster.end_of(with_options("added", "true", &forbidden)).await;
        let message = end.message.unwrap_or_default();
        assert!(message.contains("--bounding_capabilities"), "{message}");
        assert!(message.contains("docker.parameters: cap-add=SYS_ADMIN: "), "{message}");
    });
}
