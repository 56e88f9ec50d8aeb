//! The examples `retz` and `farm` on a cluster, as a member deploys them.

mod classics;
mod places;

use std::process::Command;

use durable::tasks::{Exit, Verdict};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use test_rig::http::{Message, try_request};
use test_rig::postgres::Postgres;
use test_rig::{Identity, assert_contains, built, ports, processes, retry};

use crate::console::Journey;
use crate::support::{Cluster, PATIENCE, eventually, finish};

/// A cluster with two teams, and the folder of a member of `shop` with the executable of an example.
struct Member {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

/// The HTTP port of a deployed example.
struct Jobs {
    address: String,
    authorization: String,
}

impl Member {
    fn with(example: &str) -> Member {
        Member::with_agents(example, 1)
    }

    fn with_agents(example: &str, count: u32) -> Member {
        let agents = format!("--agents={count}");
        let resources =
            format!("--agent-resources=cpus:4;mem:4096;disk:9000;ports:{}", ports::for_tasks());
        let cluster = Cluster::typed_by(Identity::Token, &[&agents, &resources], &[]);
        let (folder, mut strip) = (tempfile::tempdir().unwrap(), Command::new("strip"));
        strip.arg(built::example(example)).arg("-o").arg(folder.path().join(example));
        assert_eq!(finish(strip).code, Some(0));
        Member { cluster, folder }
    }

    fn run(&self, line: &str) -> String {
        let done = finish(self.cluster.shell(self.folder.path(), line));
        assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
        done.text()
    }

    fn run_as_operator(&self, line: &str) -> String {
        let mut command = self.cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.folder);
        let done = finish(command);
        assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
        done.text()
    }

    /// Returns a value that no variable of another test has.
    fn mark(&self, key: &str) -> String {
        format!("{}/{key}", self.folder.path().display())
    }
}

impl Jobs {
    /// `actors` runs a subcommand of `tepui actors`.
    fn deploy(name: &str, flags: &str, actors: impl Fn(&str) -> String) -> Jobs {
        let [address] = ports::addresses().map(|address| address.to_string());
        let replicas =
            if flags.contains("--store=") { "" } else { " --replicas=1 --store-size=8MB" };
        actors(&format!("deploy {name} --hosts=1{replicas} {flags} -p {address}"));
        let authorization = actors(&format!("token {name}")).trim().replace("Authorization: ", "");
        Jobs { address, authorization }
    }

    fn request(&self, line: &str, body: &Value) -> Message {
        let headers = [("Authorization", self.authorization.as_str())];
        retry("a host answers", PATIENCE, || {
            try_request(&self.address, line, &headers, body.to_string().as_bytes())
        })
    }

    fn post(&self, path: &str, body: &Value) -> Message {
        self.request(&format!("POST /job/{path}"), body)
    }

    /// Waits until the state of a job has something other than 0 at this JSON pointer.
    fn await_field(&self, key: &str, pointer: &str) -> Value {
        retry("the job changes its state", PATIENCE, || {
            let state = self.request(&format!("GET /job/{key}"), &json!({})).json();
            state.pointer(pointer).filter(|it| **it != 0).cloned().ok_or(state)
        })
    }
}

#[test]
fn jobs_of_a_program_run_once_through_an_upgrade_and_end_with_their_permission() {
    let member = Member::with("retz");
    let jobs =
        Jobs::deploy("retz", "--env=PRIVATE=1", |line| member.run(&format!("tepui actors {line}")));
    let submit = |key: &str, cmd: &str, cpus: f64| {
        jobs.post(&format!("{key}/submit"), &json!({"cmd": cmd, "cpus": cpus}))
    };
    let sleepers = |key: &str| processes::with_variable("JOB", &member.mark(key));

    assert_contains!(submit("1", "true", 1.0).text(), "--tasks");
    member.run("tepui actors deploy retz --tasks");
    submit("huge", "true", 64.0).ok_json();
    submit("equal", "true", 64.0).ok_json();
    submit("1", "echo [$PRIVATE$TEPUI_PROGRAM_KEY] $TEPUI_TASK_ATTEMPT; echo no >&2; exit 3", 1.0)
        .ok_json();
    let exit: Exit = serde_json::from_value(jobs.await_field("1", "/state/Ended")).unwrap();
    assert_eq!(
        (exit.verdict, exit.code, &*exit.stdout, &*exit.stderr),
        (Verdict::Failed, Some(3), "[] 1\n", "no\n")
    );
    assert_eq!(member.run("tepui logs retz/job/1"), "[] 1\n");
    assert_contains!(member.run("tepui explain retz/job/huge || true"), "needs 64 cpus");
    assert_eq!((exit.stdout_bytes, exit.stderr_bytes), (Some(5), Some(3)));
    assert_eq!(member.run("tepui logs retz/job/1/run"), "[] 1\n");
    assert_eq!(member.run("tepui cp retz/job/1/run:stdout -"), "[] 1\n");
    assert_contains!(member.run("tepui explain retz/job/1/run"), "has failed");
    assert_contains!(member.run("tepui explain retz/job/equal/run"), "needs 64 cpus");
    jobs.post("equal/kill", &json!({})).ok_json();

    for key in ["kept", "cancelled"] {
        submit(key, &format!("echo I am {key}; exec env JOB={} sleep 1000", member.mark(key)), 0.1)
            .ok_json();
        jobs.await_field(key, "/state/Running");
    }
    let token = member.run("cat $TEPUI_TOKEN_FILE");
    let variables = [("MEMBER", "shop-dev"), ("TOKEN", token.trim())];
    if let Some(journey) = Journey::begin_with("tasks", &member.cluster.master, &[], &variables) {
        journey.arrive();
    }
    let before = retry("the job runs", PATIENCE, || sleepers("kept").pop().ok_or("no process"));
    member.run("tepui actors deploy retz --env=EDITION=2");
    member.run("! tepui actors deploy retz --tasks=false --cpus=64");
    jobs.post("cancelled/kill", &json!({})).ok_json();
    eventually("the cancelled job has ended", || sleepers("cancelled").is_empty());
    assert_eq!(sleepers("kept"), [before]);
    assert_eq!(member.run("tepui exec retz/job/kept/run cat stdout"), "I am kept\n");
    member.run("tepui kill retz/job/kept");
    eventually("the job has another attempt", || sleepers("kept").iter().any(|pid| *pid != before));

    member.run("tepui actors deploy retz --tasks=false");
    eventually("the job has ended", || sleepers("kept").is_empty());
    member.run("tepui actors deploy retz --tasks");
    eventually("the job runs again", || sleepers("kept").len() == 1);
    member.run("tepui actors remove retz --delete-data");
    eventually("the job has ended with its program", || sleepers("kept").is_empty());
}

#[test]
fn hosts_precede_the_waiting_tasks_of_their_program_in_a_full_cluster() {
    let member = Member::with("retz");
    // Beside the replica and the host, one job has room.
    let flags = format!("--tasks --cpus=1.9 --env=EDITION={}", member.mark("1"));
    let jobs = Jobs::deploy("retz", &flags, |line| member.run(&format!("tepui actors {line}")));
    for key in ["a", "b"] {
        let cmd = format!("exec env JOB={} sleep 1000", member.mark("job"));
        jobs.post(&format!("{key}/submit"), &json!({"cmd": cmd, "cpus": 1.5})).ok_json();
    }
    let sleepers = || processes::with_variable("JOB", &member.mark("job"));
    let hosts = || processes::with_variable("EDITION", &member.mark("1"));
    eventually("a job runs", || sleepers().len() == 1);
    let crashed = hosts()[0];
    kill(Pid::from_raw(crashed), Signal::SIGKILL).unwrap();
    eventually("the host is replaced", || hosts().iter().any(|pid| *pid != crashed));
    // An upgrade would stop a host that is not ready, and use its room.
    eventually("the host is ready", || {
        let shown = member.run("tepui services show /retz/hosts");
        shown.lines().any(|line| line.starts_with("ready") && line.contains(" 1 of 1"))
    });

    std::thread::scope(|scope| {
        let upgrade = member
            .cluster
            .shell(member.folder.path(), "tepui actors deploy retz --env=EDITION=2 2>notes");
        let upgrade = scope.spawn(|| finish(upgrade).code);
        let notes =
            || std::fs::read_to_string(member.folder.path().join("notes")).unwrap_or_default();
        eventually("the upgrade waits", || {
            upgrade.is_finished() || notes().contains("--stop-first")
        });
        assert_contains!(notes(), "for the room of a task");
        assert_contains!(member.run("tepui explain || true"), "a host or a replica of its program");
        kill(Pid::from_raw(sleepers()[0]), Signal::SIGKILL).unwrap();
        assert_eq!(upgrade.join().unwrap(), Some(0), "{}", notes());
    });
    eventually("the next job runs", || sleepers().len() == 1);

    assert_contains!(member.run("cat notes"), "with --stop-first");
    let before = sleepers();
    member
        .run(&format!("tepui actors deploy retz --stop-first --env=EDITION={}", member.mark("3")));
    assert_ne!(processes::with_variable("EDITION", &member.mark("3")), [0; 0]);
    assert_eq!(sleepers(), before);

    // Only the end of the present host would make room for this one.
    member.run("echo '{\"id\": \"/retz/large\", \"cmd\": \"sleep 1000\", \"cpus\": 3}' | tepui services apply -");
    jobs.post("small/submit", &json!({"cmd": "true", "cpus": 0.1})).ok_json();
    jobs.await_field("small", "/state/Ended");
    member.run("tepui services remove /retz/large");
    member.run("tepui actors remove retz --delete-data");
}

#[test]
fn programs_of_two_teams_have_their_own_tasks_which_outlast_a_revoked_member() {
    let member = Member::with("retz");
    let ours = Jobs::deploy("retz", "--tasks", |line| member.run(&format!("tepui actors {line}")));
    let theirs = Jobs::deploy("retz", "--tasks", |line| {
        member.run_as_operator(&format!("actors {line} --role=data"))
    });
    for (jobs, role) in [(&ours, "shop"), (&theirs, "data")] {
        jobs.post("twin/submit", &json!({"cmd": format!("echo {role}"), "cpus": 1})).ok_json();
        jobs.await_field("twin", "/state/Ended");
    }
    assert_eq!(member.run("tepui logs retz/job/twin"), "shop\n");
    member.run_as_operator("admin access remove shop-dev");
    for (jobs, role) in [(ours, "shop"), (theirs, "data")] {
        jobs.post("1/submit", &json!({"cmd": "printf $MESOS_FRAMEWORK_ID", "cpus": 1})).ok_json();
        let id = jobs.await_field("1", "/state/Ended/stdout");
        let listed =
            member.cluster.run(&["ps", "--all", "--json", "-f", id.as_str().unwrap()]).json();
        assert_eq!((&listed[0]["role"], &listed[2]), (&json!(role), &Value::Null));
    }
}

#[test]
fn member_keeps_no_access_after_the_steps_of_the_manual() {
    let member = Member::with("farm");
    let flags = format!("--tasks --env=EDITION={}", member.mark("1"));
    let mut jobs = Jobs::deploy("farm", &flags, |line| member.run(&format!("tepui actors {line}")));
    let job = json!({"seconds": 0, "toolchain": "gcc", "after": []});
    jobs.post("before/submit", &job).ok_json();
    let result = jobs.await_field("before", "/result/Ok");
    let copied = member.run("tepui run --cpus=0.1 --secret=KEY=tepui.program-key.farm 'echo $KEY'");
    let holders = || processes::with_variable("TEPUI_PROGRAM_KEY", copied.trim());
    assert!(holders().iter().any(|pid| processes::variable(*pid, "TEPUI_WORKER").is_some()));

    let page = include_str!("../../../../docs/SECURITY.md");
    let section =
        page.split_once("### When a member leaves").unwrap().1.split_once("\n#").unwrap().0;
    for block in section.split("```sh\n").skip(1) {
        let steps = block.split_once("```").unwrap().0.replace("bank", "farm");
        member.run(&format!("set -e; unset TEPUI_TOKEN_FILE\n{steps}"));
    }
    assert_eq!(holders(), [0; 0]);
    member.run("! tepui actors token farm");
    assert_eq!(jobs.post("refused/submit", &job).status, 401);
    jobs.authorization = member.run("cat farm.header").trim().replace("Authorization: ", "");
    assert_eq!(jobs.await_field("before", "/result/Ok"), result);
    jobs.post("after/submit", &job).ok_json();
    assert_eq!(jobs.await_field("after", "/result/Ok"), "after:cold()");
}

#[test]
fn workers_stay_warm_outlast_their_hosts_and_are_replaced_after_a_crash_and_an_upgrade() {
    let member = Member::with("farm");
    let flags = format!("--tasks --env=EDITION={}", member.mark("1"));
    let jobs = Jobs::deploy("farm", &flags, |line| member.run(&format!("tepui actors {line}")));
    let submit = |key: &str, seconds: u32, after: &[&str]| {
        jobs.post(
            &format!("{key}/submit"),
            &json!({"seconds": seconds, "toolchain": "gcc", "after": after}),
        )
        .ok_json()
    };
    let workers = |edition: &str| {
        let all = processes::with_variable("EDITION", &member.mark(edition)).into_iter();
        Vec::from_iter(all.filter(|pid| processes::variable(*pid, "TEPUI_WORKER").is_some()))
    };
    assert_eq!(workers("1"), [0; 0]);
    submit("app", 0, &["lib"]);
    submit("lib", 0, &[]);
    assert_contains!(jobs.await_field("app", "/result/Ok").to_string(), "(lib:cold())");

    submit("crashed", 5, &[]);
    jobs.await_field("crashed", "/percent");
    workers("1").into_iter().for_each(|pid| kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap());
    assert_eq!(jobs.await_field("crashed", "/result/Ok"), "crashed:cold()");

    // It only finds a warm cache in the present worker.
    submit("long", 20, &[]);
    jobs.await_field("long", "/percent");
    member.run(&format!("tepui actors deploy farm --env=EDITION={}", member.mark("2")));
    assert_eq!(jobs.await_field("long", "/result/Ok"), "long:warm()");
    submit("new", 0, &[]);
    assert_eq!(jobs.await_field("new", "/result/Ok"), "new:cold()");
    eventually("only workers of the new version are left", || {
        workers("1").is_empty() && !workers("2").is_empty()
    });
    member.run("tepui actors remove farm --delete-data");
    eventually("the workers have ended with their program", || workers("2").is_empty());
}

#[test]
fn worker_finds_a_new_host_in_the_database_after_the_only_one_has_crashed() {
    let Some(postgres) = Postgres::start() else { return };
    let (member, url) = (Member::with("farm"), postgres.url());
    let store = format!("'--store={}?sslmode=disable'", url.split_once('?').unwrap().0);
    postgres.set_password("of-test");
    member.run("printf of-test | tepui secrets set db");
    member.run(&format!("TEPUI_STORE_PASSWORD=of-test ./farm --tepui --init {store}"));
    let flags = format!("--tasks {store} --store-password=db --env=EDITION={}", member.mark("1"));
    let jobs = Jobs::deploy("farm", &flags, |line| member.run(&format!("tepui actors {line}")));
    jobs.post("a/submit", &json!({"seconds": 8, "toolchain": "gcc", "after": []})).ok_json();
    jobs.await_field("a", "/percent");
    let (workers, hosts): (Vec<_>, Vec<_>) = processes::with_variable("EDITION", &member.mark("1"))
        .into_iter()
        .partition(|pid| processes::variable(*pid, "TEPUI_WORKER").is_some());
    // The next host must not have the address that the worker knows.
    let port = processes::variable(hosts[0], "PORT0").unwrap();
    let squatter = json!({"id": "/squatter", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "requirePorts": true,
                          "ports": [port.parse::<u16>().unwrap()]});
    std::fs::write(member.folder.path().join("app.json"), squatter.to_string()).unwrap();
    member.run("tepui services apply app.json");
    kill(Pid::from_raw(hosts[0]), Signal::SIGKILL).unwrap();
    // A second attempt of this worker would find a warm cache.
    assert_eq!(jobs.await_field("a", "/result/Ok"), "a:cold()");
    assert!(processes::variable(workers[0], "TEPUI_WORKER").is_some());
    member.run("tepui actors remove farm");
}
