//! One table of tasks, which have the same results in `App::test`, in a single host and on a cluster.

#[allow(dead_code, reason = "its `main` runs as the example")]
#[path = "../../../../../libproc/durable/examples/pipeline/main.rs"]
mod pipeline;

use std::process::Command;
use std::time::Duration;

use durable::tasks::{Exit, Task};
use durable::{App, Machine};
use serde_json::json;
use test_rig::{Program, assert_contains, built, retry};

use super::{Jobs, Member};
use crate::support::PATIENCE;
use pipeline::Job;

const SECOND: Duration = Duration::from_secs(1);

/// Stands for a command. `None`: it does not end by itself.
type Fake = fn(&Task) -> Option<Exit>;

/// The key of a job, one of its tasks, the fake of that task, and the [`summary`] of its exit.
struct Row(&'static str, Task, Fake, &'static str);

fn sh(line: &str) -> Task {
    Task::shell(line).cpus(0.1).mem_mib(32)
}

fn prints(text: impl Into<String>) -> Option<Exit> {
    Some(Exit::code(0).stdout(text))
}

fn table() -> Vec<Row> {
    let (endless, succeeds): (Fake, Fake) = (|_| None, |_| prints(""));
    let server = || sh("touch up; sleep 1000");
    let kept = "kept://ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb/f";
    vec![
        Row("cut", sh("printf %5000s x"), |_| prints("x".repeat(5000)), "Succeeded 4096 of 5000"),
        Row(
            "retry",
            sh("printf $TEPUI_TASK_ATTEMPT; exit 3").retries(2).retry_wait(SECOND / 10),
            |it| Some(Exit::code(3).stdout(&it.env["TEPUI_TASK_ATTEMPT"])),
            "Failed 3",
        ),
        Row("limit", server().timeout(SECOND), endless, "TimedOut"),
        Row("unique", sh("true").constraint("hostname:UNIQUE"), succeeds, "Succeeded"),
        Row("operator", sh("true").constraint("rack:NEAR:a"), succeeds, "Invalid"),
        Row("pattern", sh("true").constraint("rack:LIKE:("), succeeds, "Invalid"),
        Row("ranks", sh("true").ranks(2), succeeds, "Invalid"),
        Row(
            "ports",
            sh("printf $((PORT_B == PORT1 && PORT != PORT1))").port_names(["a", "b"]),
            |Task { env, .. }| {
                (env["PORT_B"] == env["PORT1"] && env["PORT"] != env["PORT1"])
                    .then_some(prints("1")?)
            },
            "Succeeded 1",
        ),
        Row("volume", sh("printf a > d/f").volume("notes", "d"), succeeds, "Succeeded"),
        Row("volume", sh("cat e/f").volume("notes", "e"), |_| prints("a"), "Succeeded a"),
        Row(
            "file",
            sh("printf a > f").keep("f"),
            |_| Some(Exit::code(0).file("f", "a")),
            "Succeeded kept://ca978112",
        ),
        Row("file", sh("cat f"), |it| prints("a".repeat(it.files.len())), "Succeeded a"),
        Row(
            "file",
            sh("cat g.tar; stat -Lc %a g.tar").file_as(kept, "g.tar"),
            |_| prints("a444"),
            "Succeeded a444",
        ),
        Row("same-name", sh("true").file(kept).file(kept.replace('a', "b")), succeeds, "Invalid"),
        Row("mounted-over", sh("true").file(kept).volume("v", "f/sub"), succeeds, "Invalid"),
        Row("chdir-keep", sh("true").chdir("/usr").keep("f"), succeeds, "Invalid"),
        Row("binary", sh(r"printf '\360\237\230'"), |_| prints("\u{fffd}"), "Succeeded 3 of 3"),
        Row("no-file", sh("true").keep("f"), succeeds, "Failed"),
        Row("chdir", sh("pwd").chdir("/usr"), |_| prints("/usr"), "Succeeded /usr"),
        Row(
            "gang",
            sh("printf $TEPUI_JOB_INDEX").nodes(1).per_node(2),
            |it| prints(&it.env["TEPUI_JOB_INDEX"]),
            "Succeeded 0",
        ),
        Row(
            "failed-gang",
            sh("[ $TEPUI_JOB_INDEX = 0 ] && sleep 1000").nodes(1).per_node(2),
            |it| (it.env["TEPUI_JOB_INDEX"] == "1").then(|| Exit::code(1)),
            "Failed",
        ),
        Row(
            "server",
            server().ports(2).health_command("echo checked >&2; ls up"),
            endless,
            "Stopped",
        ),
        Row("unhealthy", server().health_tcp().health_grace(Duration::ZERO), endless, "Failed"),
        Row(
            "slow-stop",
            sh("trap 'sleep 4; printf done; exit' TERM; sleep 1000 & touch up; wait")
                .health_command("test -e up")
                .stop_timeout(60 * SECOND),
            endless,
            "Stopped done",
        ),
    ]
}

/// Returns the verdict, the output or its lengths, and the beginnings of the addresses of kept files.
fn summary(exit: &Exit) -> String {
    let output = match (exit.whole_stdout(), exit.stdout_bytes) {
        (None, Some(length)) => format!("{} of {length}", exit.stdout.len()),
        _ => exit.stdout.clone(),
    };
    let files = String::from_iter(exit.files.values().map(|address| &address[..15]));
    format!("{:?} {output}{files}", exit.verdict).trim().to_owned()
}

/// Returns the key, the tasks and the expected summaries of each job.
fn jobs() -> Vec<(&'static str, Vec<Task>, Vec<&'static str>)> {
    let mut jobs: Vec<(_, Vec<_>, Vec<_>)> = Vec::new();
    for (number, Row(key, task, _, expected)) in table().into_iter().enumerate() {
        let (_, mut tasks, mut summaries) = jobs.pop_if(|job| job.0 == key).unwrap_or_default();
        tasks.push(task.env("ROW", number.to_string()));
        summaries.push(expected);
        jobs.push((key, tasks, summaries));
    }
    jobs
}

fn check(key: &str, Job { exits, ready, .. }: &Job, expected: &[&str]) {
    assert_eq!(Vec::from_iter(exits.iter().map(summary)), expected, "{key}: {exits:?}");
    match key {
        "server" => {
            assert_eq!((ready[0].attempt, ready[0].places[0].ports.len()), (1, 2));
            assert!(!exits[0].stderr.contains("checked"), "{exits:?}");
        }
        "own-port" => assert_contains!(exits[0].reason, "is in use, by this program or another"),
        "operator" => assert_contains!(exits[0].reason, "unknown operator \"NEAR\""),
        _ => {}
    }
}

fn check_served(program: &Jobs, is_on_cluster: bool) {
    let (mut jobs, port) = (jobs(), program.address.rsplit(':').next().unwrap());
    jobs.push(("own-port", vec![sh("true").publish(port.parse().unwrap())], vec!["Invalid"]));
    for (key, tasks, _) in &jobs {
        program.post(&format!("{key}/submit"), &json!({"tasks": tasks})).ok_json();
    }
    for (key, _, expected) in jobs {
        let mut job: Job = retry(&format!("the job {key} ends"), PATIENCE, || {
            serde_json::from_value(program.post(&format!("{key}/result"), &json!({})).json())
        });
        if is_on_cluster && key == "file" {
            // An agent that cannot share the file safely gives the task a writable copy.
            job.exits.iter_mut().for_each(|exit| exit.stdout = exit.stdout.replace("644", "444"));
        }
        check(key, &job, &expected);
    }
}

#[test]
fn table_holds_in_a_test() {
    let fake = async |task: Task| {
        let Row(_, _, fake, _) = table().swap_remove(task.env["ROW"].parse().unwrap());
        let Some(exit) = fake(&task) else { return std::future::pending().await };
        exit
    };
    App::new("pipeline").entity::<Job>().fake_tasks(fake).test(async |app| {
        app.machines([Machine::new("a").cpus(4.0)]);
        app.set_healthy("job/unhealthy/run", false);
        // A fake receives no signal.
        for (key, tasks, expected) in jobs().into_iter().filter(|job| job.0 != "slow-stop") {
            app.get::<Job>(key).submit(tasks).await?;
            app.pass(10 * SECOND).await;
            check(key, &app.get::<Job>(key).result().await?.expect(key), &expected);
        }
        Ok(())
    });
}

#[test]
fn table_holds_without_a_cluster() {
    let (folder, mut command) =
        (tempfile::tempdir().unwrap(), Command::new(built::example("pipeline")));
    command.current_dir(&folder).arg("--listen=127.0.0.1:0");
    let host = Program::start(command);
    let line = host.line(|line| line.starts_with("pipeline serves http://"));
    let address = line.split(['/', ',']).nth(2).unwrap().to_owned();
    let program = Jobs { address, authorization: String::new() };
    check_served(&program, false);
    let page = program.request("GET /_tepui/hosts/local/local-tasks", &json!({})).ok_json();
    let ended = page["ended"].as_array().unwrap();
    let last =
        |entity: &str| &ended.iter().find(|it| it["entity"] == entity).expect(entity)["exit"];
    assert_eq!(last("job/retry")["stdout"], "3");
    for entity in ["job/operator", "job/ranks"] {
        assert_eq!(last(entity)["verdict"], "invalid");
    }
}

#[test]
fn table_holds_on_a_cluster() {
    let member = Member::with("pipeline");
    let program =
        Jobs::deploy("pipeline", "--tasks", |line| member.run(&format!("tepui actors {line}")));
    check_served(&program, true);
    assert_contains!(
        member.run("tepui explain pipeline/job/no-file"),
        "has failed: could not keep"
    );
    member.run("tepui actors backup pipeline saved");
    let kept = member
        .run("./pipeline --store=file:copy --restore=saved >&2 && cat copy.tasks/*/ca978112*");
    assert_eq!(kept, "a");
}
