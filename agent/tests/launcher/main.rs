//! Tests of the launcher with real processes. This program is its own zygote, which must have a
//! single thread, so it has a test harness of its own.

mod alone;
mod ending;
mod starting;
mod surviving;

use std::{
    fs::{self, File},
    future::Future,
    io::{self, Read, Write},
    os::{fd::OwnedFd, unix::fs::MetadataExt, unix::net::UnixStream},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use agent::launcher::{
    Destroy, ExecutorStart, ExitStatus, Io, Launch, LaunchError, LaunchRequest, Launcher,
    LauncherEvent, Limit, LimitKind, Program, What, zygote,
};
use nix::{
    errno::Errno,
    sys::signal::{Signal, kill, raise},
    sys::stat::{Mode, umask},
    unistd::{Pid, User, geteuid, mkfifo},
};
use tempfile::TempDir;
use test_rig::harness;
use tokio::{runtime, sync::mpsc, task, time};

use alone::*;
use ending::*;
use starting::*;
use surviving::*;

/// Timeout of each test. Far more than all of them need together.
const TEST_MAX: Duration = Duration::from_secs(60);

macro_rules! tests {
    ($($name:ident)*) => {
        fn main() {
            if std::env::args().nth(1).as_deref() == Some("zygote") {
                zygote::main(run_executor)
            }
            umask(Mode::S_IWOTH); // inherited by tasks
            harness::run(&harness::select(&[$((stringify!($name), || run_test($name)),)*]));
        }
    };
}

tests! {
    builtin_executor_runs_in_its_sandbox_with_its_environment
    command_output_is_appended_to_the_log
    output_is_complete_although_its_file_was_deleted
    exit_codes_and_signals_are_distinguished
    zygote_ignores_real_time_signals
    unrunnable_task_is_rejected_with_the_reason
    container_id_is_reusable_after_rejection_and_exit
    killing_an_executor_kills_its_process_tree
    background_processes_end_with_the_executor
    orphans_of_one_container_do_not_affect_another
    container_is_killed_after_its_grace_period
    children_of_a_shell_keep_the_rest_of_the_grace_period
    two_hundred_executors_run_concurrently
    limits_hold
    executor_inherits_no_file_descriptors
    switching_the_user_drops_all_privileges
    shutdown_of_the_machine_leaves_each_container_its_grace_period
    dropping_the_launcher_ends_all_containers
    killing_the_agent_ends_its_containers
    malformed_message_ends_the_zygote_and_its_executors
    killing_the_zygote_ends_its_executors
    zygote_without_an_agent_does_not_start
    surviving_executors_are_found_by_the_next_agent
    unobserved_exit_is_reported_until_recorded
    failed_start_is_reported_to_the_next_agent
    unrecoverable_containers_end
    dead_zygote_is_not_recovered
    bound_executors_end_even_if_the_next_agent_connects_at_once
    supervising_process_uses_little_memory
}

/// The built-in executor of these tests: runs what its start request describes.
fn run_executor(start: ExecutorStart) -> i32 {
    match String::from_utf8_lossy(&start.start).split_once(' ') {
        Some(("exit", code)) => code.parse().expect("a number"),
        Some(("panic", why)) => panic!("{why}"),
        Some(("raise", "SIGKILL")) => raise(Signal::SIGKILL).map_or(1, |()| 0),
        Some(("sh", line)) => {
            let status = Command::new("/bin/sh").arg("-c").arg(line).status().expect("a shell");
            status.code().unwrap_or(1)
        }
        Some(("look", _)) => {
            let directory = std::env::current_dir().expect("a working directory");
            let variables: Vec<_> = std::env::vars().collect();
            println!("{} {variables:?}", directory == start.sandbox);
            eprintln!("{}", start.container_id);
            0
        }
        other => panic!("{other:?}"),
    }
}

fn run_test<F: Future<Output = ()>>(test: fn(Cluster) -> F) {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let local = task::LocalSet::new();
    local.block_on(&runtime, async {
        let test = test(Cluster::start());
        time::timeout(TEST_MAX, test).await.expect("the test ends in time");
    });
}

/// A launcher, its events, and a directory for sandboxes.
struct Cluster {
    launcher: Launcher,
    events: mpsc::UnboundedReceiver<LauncherEvent>,
    directory: TempDir,
}

impl Cluster {
    fn start() -> Cluster {
        let (launcher, events) = Launcher::start(&executable(), &["zygote"]).expect("a zygote");
        Cluster { launcher, events, directory: tempfile::tempdir().expect("a directory") }
    }

    /// Returns a launch request with a sandbox that contains a named pipe `fifo`.
    fn request(&self, id: &str, what: What) -> LaunchRequest {
        let sandbox = self.directory.path().join(id);
        if !sandbox.exists() {
            fs::create_dir(&sandbox).expect("a sandbox");
            mkfifo(&sandbox.join("fifo"), Mode::S_IRWXU).expect("a pipe");
        }
        let environment = [("PATH".to_string(), "/usr/bin:/bin".to_string())].into();
        let (container_id, user, limits) = (id.to_string(), None, vec![]);
        LaunchRequest {
            container_id,
            sandbox,
            user,
            environment,
            limits,
            outlives_agent: false,
            grace: None,
            io: Io::Files,
            place: containers::ProcessPlacement::Here,
            what,
        }
    }

    async fn launch(&self, id: &str, what: What) -> u32 {
        self.launcher.launch(self.request(id, what)).await.expect("a launch")
    }

    async fn refusal(&self, request: LaunchRequest) -> String {
        match self.launcher.launch(request).await {
            Err(LaunchError::Refused(why) | LaunchError::NotExecuted(why)) => why,
            other => panic!("{other:?}"),
        }
    }

    /// Waits for the next event, which must be the exit of a container.
    async fn exit(&mut self) -> (String, ExitStatus) {
        match self.events.recv().await {
            Some(LauncherEvent::Exited { container_id, status, .. }) => (container_id, status),
            other => panic!("{other:?}"),
        }
    }

    fn output(&self, id: &str, file: &str) -> String {
        fs::read_to_string(self.directory.path().join(id).join(file)).expect("an output")
    }

    /// Opens a container's pipe for reading. Waits until a process opens it for writing.
    async fn fifo(&self, id: &str) -> File {
        let path = self.directory.path().join(id).join("fifo");
        task::spawn_blocking(|| File::open(path)).await.expect("no panic").expect("a pipe")
    }

    /// Waits until a container has written a line to its pipe.
    async fn ready(&self, id: &str) {
        read_line(&mut self.fifo(id).await);
    }
}

fn executable() -> PathBuf {
    std::env::current_exe().expect("a path")
}

fn builtin(start: &str) -> What {
    What::Builtin { start: start.into() }
}

fn shell(line: &str) -> What {
    What::Command(Program { shell: true, value: line.into(), arguments: vec![] })
}

fn program(value: &str, arguments: &[&str]) -> What {
    let arguments = arguments.iter().map(ToString::to_string).collect();
    What::Command(Program { shell: false, value: value.into(), arguments })
}

fn read_line(pipe: &mut File) -> String {
    let mut line = Vec::new();
    let mut byte = [0];
    while pipe.read(&mut byte).expect("a readable pipe") == 1 && byte != *b"\n" {
        line.push(byte[0]);
    }
    String::from_utf8(line).expect("text")
}

fn is_gone(pid: i32) -> bool {
    kill(Pid::from_raw(pid), None) == Err(Errno::ESRCH)
}
