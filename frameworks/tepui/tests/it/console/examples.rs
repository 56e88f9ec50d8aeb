//! The pages of the examples `chat` and `agent` in a real browser, and the TypeScript client of `agent`.
//! `clients/console/examples.mjs` has the journeys, and `generated.test.ts` has the tests of the client.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::{Program, built, ports, processes, retry};

use super::{Journey, check, copy, install, install_packages, repository, stripped, two_machines};
use crate::clients::{get, script};
use crate::support::{Cluster, PATIENCE, TestDir, exchange, http};

/// Returns the process id of the host that runs the room `lobby`. `None`: no host reports it.
fn host_of_the_room(cluster: &Cluster) -> Option<i32> {
    let program = exchange(&cluster.master, "GET", "/programs/*/chat/program", "").ok_json();
    let host = program["hosts"].as_array()?.iter().find(|host| {
        let address = host["address"].as_str().unwrap();
        let path = format!("/programs/*/chat/hosts/{address}/processes");
        http(&cluster.master, "GET", &path, "").1.contains("\"room:lobby\"")
    })?;
    let (framework, task) =
        (program["summary"]["framework_id"].as_str()?, host["task_id"].as_str()?);
    processes::with_variable("MESOS_FRAMEWORK_ID", framework).into_iter().find(|&pid| {
        processes::words(pid) == ["./chat"]
            && processes::variable(pid, "MESOS_TASK_ID").as_deref() == Some(task)
    })
}

#[test]
fn chat_shows_each_line_once_through_a_killed_host_and_an_upgrade() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let chat = stripped("chat", directory.path()).display().to_string();
    let (cluster, _home) = two_machines(&["--schedulers"]);
    let deploy = |flags: &[&str]| {
        let done = cluster.run(&[&["actors", "deploy", chat.as_str()], flags].concat());
        assert_eq!(done.code, Some(0), "{}", done.stderr);
    };
    let [port] = ports::free();
    let address = format!("127.0.0.1:{port}");
    deploy(&["--hosts=2", "--replicas=1", "--store-size=8MB", "--publish", &address]);

    let mut journey = Journey::begin("chat", &address, &[]).unwrap();
    assert_eq!(journey.line(), "kill");
    let host = retry("a host runs the room", PATIENCE, || host_of_the_room(&cluster).ok_or("none"));
    kill(Pid::from_raw(host), Signal::SIGKILL).unwrap();
    journey.go_on();
    assert_eq!(journey.line(), "upgrade");
    deploy(&["--env=EDITION=2"]);
    journey.go_on();
    journey.arrive();
}

/// Starts the example `agent` without a cluster. Returns its address too.
fn start_agent(place: &TestDir, agent: &Path) -> (Program, String) {
    let mut command = place.command(agent.to_str().unwrap());
    command.args(["--listen=127.0.0.1:0", "--store=memory:"]);
    let program = Program::start(command);
    let line = program.line(|line| line.starts_with("its page is "));
    let address = line.trim_start_matches("its page is http://").trim_end_matches("/_tepui/");
    (program, address.to_owned())
}

#[test]
fn agent_streams_its_answer_and_an_operator_drops_its_promise() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let place = TestDir::new();
    let (_agent, address) = start_agent(&place, &built::example("agent"));
    Journey::begin("agent", &address, &[]).unwrap().arrive();
}

#[test]
fn generated_typescript_client_is_typed_and_repeats_calls() {
    let sources = repository().join("libproc/durable/examples/agent/typescript");
    // The generator needs an older TypeScript than the console has.
    let both =
        || install().and_then(|tools| Ok((tools, install_packages("typescript", &sources)?)));
    let Some((tools, packages)) = get("the generator of TypeScript clients", both) else {
        return;
    };
    let (place, agent) = (TestDir::new(), built::example("agent"));
    let project = place.path();
    copy(&sources, project);
    fs::copy(script("console/generated.test.ts"), project.join("generated.test.ts")).unwrap();
    symlink(packages.join("node_modules"), project.join("node_modules")).unwrap();
    let (_agent, address) = start_agent(&place, &agent);
    let url = format!("http://{address}");
    let run = |program: &Path, words: &[&str]| {
        let mut command = Command::new(program);
        command.current_dir(project).args(words).env("AGENT", &url).env("DO_NOT_TRACK", "1");
        command.env("npm_config_update_notifier", "false");
        check(command)
    };

    fs::write(project.join("openapi.json"), run(&agent, &["--openapi"])).unwrap();
    run(Path::new("npm"), &["run", "build"]);
    run(&tools.join("node_modules/.bin/tsc"), &["--noEmit"]);
    // typescript-eslint does not support the console's TypeScript, so ESLint reads the compiled files.
    let rules = format!("--config={}", tools.join("eslint.config.mjs").display());
    run(&tools.join("node_modules/.bin/eslint"), &[&rules, "built/main.js", "built/retrying.js"]);

    let node = Path::new("node");
    run(node, &["--test", "built/generated.test.js"]);
    assert_eq!(
        run(node, &["built/main.js", &url, "count two words"]).lines().collect::<Vec<_>>(),
        [
            "Running the tool with: two words",
            "This conversation has 3 lines, and the last one is: 2 words"
        ]
    );
}
