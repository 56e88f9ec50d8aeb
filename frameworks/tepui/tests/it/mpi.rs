//! `tepui mpi`: MPI programs on several agents, with a real MPICH.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use test_rig::{Identity, assert_contains, processes};

use crate::clients::{get, mpi::compile, program, python::PythonClient};
use crate::support::{Cluster, Program, eventually, finish};

/// Its wheel works with any MPI library that has MPICH's file names.
const MPI4PY: PythonClient = PythonClient {
    name: "mpi4py-4.1.2",
    pythons: &["3.13", "3.12", "3.11", "3.10"],
    tools: &[],
    http_parser: false,
    shared: false,
    begins: None,
    requirements: &["mpi4py==4.1.2"],
};

#[test]
fn mpi_program_starts_completely_or_not_at_all() {
    let scratch = tempfile::tempdir().unwrap();
    let pi = scratch.path().join("pi");
    let Some(()) = get("mpich", || compile(&pi)) else {
        return;
    };
    let cluster = Cluster::start(&["--agents=3", "--agent-resources=cpus:2;mem:1024"]);
    let run = |ranks: &str, words: &[&str]| {
        let mut command = cluster.command(&["mpi", "run", "-n", ranks, "--mem=32"]);
        command.args(words).current_dir(scratch.path());
        finish(command)
    };
    let done = run("6", &["./pi"]);
    let expected = (Some(0), "6 processes say 3.14159265\n".to_owned());
    assert_eq!((done.code, done.text()), expected, "{}", done.stderr);

    let done = run("6", &["--", "./pi", "4"]);
    let errors = &done.stderr;
    assert_eq!(done.code, Some(3), "{errors}");
    assert!(errors.contains("I have had enough"), "{errors}");
    assert!(errors.contains("tepui: pi: rank 4 on "), "{errors}");
    assert!(errors.contains("exited with 3"), "{errors}");

    let done = run("7", &["./pi"]);
    assert_eq!(done.code, Some(125));
    let expected = "all 3 agents together have room for 6";
    assert!(done.stderr.contains(expected), "{}", done.stderr);

    let waits = "echo $PMI_RANK; exec sleep 1000";
    let program = cluster.start_program(&["mpi", "run", "-n3", "--per-agent=1", waits]);
    program.line(|line| line == "2");
    let (status, errors) = program.end_by(Signal::SIGINT);
    assert_eq!(status.code(), Some(130), "{errors}");
    assert_eq!(cluster.run(&["ps", "--json"]).json(), serde_json::json!([]));
}

#[test]
fn member_with_a_token_queues_an_mpi_program() {
    let scratch = tempfile::tempdir().unwrap();
    let Some(()) = get("mpich", || compile(&scratch.path().join("pi"))) else {
        return;
    };
    fs::set_permissions(scratch.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let cluster = Cluster::typed_by(Identity::Token, &["--agents=2"], &[]);
    let member = |line: &str, program: &str| {
        let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.env("TEPUI_TOKEN_FILE", cluster.team.as_ref().unwrap().token());
        command.args(["--cpus=0.1", "--mem=64", program]).current_dir(scratch.path());
        command
    };
    let done = finish(member("mpi run -n2 --per-agent=1", "./pi"));
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    assert_contains!(done.text(), "2 processes say 3.14159265");

    // The other ranks wait for the failed one, until the queue kills them.
    let done = finish(member("jobs run --nodes=2 --ranks=3 --chdir=.", "./pi 2"));
    assert_eq!(done.code, Some(3), "{}", done.stderr);
    assert_contains!(done.stderr, "rank 2 exited with 3");
    assert_contains!(cluster.run(&["jobs", "show", "2"]).text(), "./pi 2", "ranks");

    // All processes of the job have this variable: launcher, proxies and ranks.
    let mark = scratch.path().to_str().unwrap();
    let line = format!("mpi run -n3 --per-agent=2 --env=MPI_TEST={mark}");
    let program = Program::start(member(&line, "exec sleep 1000"));
    let all = || processes::with_variable("MPI_TEST", mark);
    let is_rank = |pid: &i32| processes::words(*pid) == ["sleep", "1000"];
    eventually("all ranks run", || all().into_iter().filter(is_rank).count() == 3);
    let (status, errors) = program.end_by(Signal::SIGTERM);
    assert_eq!(status.code(), Some(143), "{errors}");
    eventually("all processes have ended", || all().is_empty());

    let done = finish(member("jobs run --nodes=2", "true mpi4py"));
    assert_contains!(done.stderr, "add --ranks");
}

#[test]
fn netpipe_measures_the_connection_between_two_agents() {
    let netpipe =
        || program("NPmpich2").map_err(|error| format!("{error}: install `netpipe-mpich2`"));
    let Some(()) = get("netpipe", netpipe) else {
        return;
    };
    let cluster = Cluster::start(&["--agents=3"]);
    let words = ["mpi", "run", "-n2", "--per-agent=1", "--mem=64", "--"];
    let mut command = cluster.command(&words);
    // MPICH's ranks spin while they wait. Few repetitions keep the test short on a busy machine.
    command.args("NPmpich2 -l 1024 -u 4096 -p 0 -n 5 -o /dev/null".split(' '));
    let done = finish(command);
    let said = format!("{}{}", done.text(), done.stderr);
    assert_eq!(done.code, Some(0), "{said}");
    assert_contains!(said, "4096 bytes", "Mbps");
}

#[test]
fn mpi4py_benchmarks_run_on_three_agents() {
    let scratch = tempfile::tempdir().unwrap();
    let Some(python) = MPI4PY.get() else {
        return;
    };
    let library = || {
        let mut compiler = Command::new("gcc");
        let asked = compiler.arg("-print-file-name=libmpich.so.12").output();
        let path = String::from_utf8(asked.map_err(|error| error.to_string())?.stdout);
        let path = PathBuf::from(path.unwrap_or_default().trim());
        let there = path.is_absolute().then_some(path);
        there.ok_or_else(|| "there is no libmpich.so.12: install Debian's `mpich`".to_owned())
    };
    let Some(library) = get("mpich", library) else {
        return;
    };
    std::os::unix::fs::symlink(library, scratch.path().join("libmpi.so.12")).unwrap();
    let cluster = Cluster::start(&["--agents=3"]);
    let way = format!("--env=LD_LIBRARY_PATH={}", scratch.path().display());
    let words = ["mpi", "run", "-n3", "--per-agent=1", "--mem=128", &way, "--"];
    let mut command = cluster.command(&words);
    command.arg(python).args(["-m", "mpi4py.bench", "ringtest", "-n", "1000", "-l", "10"]);
    let done = finish(command);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    assert_contains!(done.text(), "(3 processes, 1000 bytes)");
}
