//! Tasks with real processes.

use std::path::Path;

use nix::sys::stat::Mode;

use super::*;

fn shell(line: &str) -> TaskCommand {
    TaskCommand {
        shell: true,
        value: line.into(),
        arguments: vec![],
        environment: [("PATH".into(), "/usr/bin:/bin".into())].into(),
        directory: None,
        output: None,
    }
}

/// As `shell`, beside a named pipe called `fifo`.
fn in_directory(line: &str, directory: &Path) -> TaskCommand {
    nix::unistd::mkfifo(&directory.join("fifo"), Mode::S_IRWXU).unwrap();
    TaskCommand { directory: Some(directory.into()), ..shell(line) }
}

/// Reads a pipe until all its writers have closed it.
async fn read_fifo(directory: impl AsRef<Path>) -> String {
    let path = directory.as_ref().join("fifo");
    let text = tokio::task::spawn_blocking(|| std::fs::read_to_string(path));
    text.await.unwrap().unwrap().trim().to_string()
}

fn exited(code: i32) -> Ended {
    Ended { exit_code: Some(code), signal: None, out_of_memory: None }
}

fn signaled(signal: Signal) -> Ended {
    Ended { exit_code: None, signal: Some(signal as i32), out_of_memory: None }
}

#[tokio::test]
async fn exit_status_is_reported() {
    let mut task = TaskProcess::start(&shell("exit 3")).unwrap();
    let ended = task.wait().await.unwrap();
    assert_eq!(ended, exited(3));
    assert_eq!(ended.to_string(), "Command exited with status 3");
    assert_eq!(task.wait().await.unwrap(), ended);
}

#[tokio::test]
async fn program_gets_arguments_environment_and_directory() {
    let script = r#"test "$0 $1 $GREETING $(pwd)" = "first second hello /usr""#;
    let command = TaskCommand {
        shell: false,
        value: "sh".into(),
        arguments: ["sh", "-c", script, "first", "second"].map(Into::into).to_vec(),
        environment: [("PATH", "/usr/bin:/bin"), ("GREETING", "hello")]
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        directory: Some("/usr".into()),
        output: None,
    };
    let mut task = TaskProcess::start(&command).unwrap();
    assert_eq!(task.wait().await.unwrap(), exited(0));
}

#[tokio::test]
async fn missing_program_is_an_error() {
    let command = TaskCommand { shell: false, value: "/no/such".into(), ..shell("") };
    let error = TaskProcess::start(&command).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
}

#[tokio::test]
async fn task_that_handles_sigterm_exits_in_its_grace_period() {
    let mut task = TaskProcess::start(&shell("sleep 1000")).unwrap();
    let ended = task.kill(Duration::from_secs(100)).await.unwrap();
    assert_eq!(ended, signaled(Signal::SIGTERM));
    assert_eq!(ended.to_string(), "Command terminated with signal Terminated");
}

#[tokio::test]
async fn task_that_ignores_sigterm_is_killed_after_its_grace_period() {
    let directory = tempfile::tempdir().unwrap();
    let line = "trap '' TERM; echo ready > fifo; sleep 1000";
    let mut task = TaskProcess::start(&in_directory(line, directory.path())).unwrap();
    assert_eq!(read_fifo(directory.path()).await, "ready");
    let ended = task.kill(Duration::from_millis(1)).await.unwrap();
    assert_eq!(ended, signaled(Signal::SIGKILL));
    assert_eq!(ended.to_string(), "Command terminated with signal Killed");
}

#[tokio::test]
async fn repeated_kill_requests_send_one_signal() {
    let directory = tempfile::tempdir().unwrap();
    let line = "exec 2>/dev/null; n=0; trap 'n=$((n + 1)); : > asked' TERM; echo > fifo; \
                until [ -e end ]; do sleep 0.01; done; exit $n";
    let task = TaskProcess::start(&in_directory(line, directory.path())).unwrap();
    let (kills, receiver) = tokio::sync::mpsc::unbounded_channel();
    let asking = async {
        read_fifo(&directory).await;
        kills.send(Duration::from_secs(100)).unwrap();
        while !directory.path().join("asked").exists() {
            sleep(Duration::from_millis(1)).await;
        }
        kills.send(Duration::from_secs(90)).unwrap();
        sleep(Duration::from_millis(1)).await; // until the request was read
        std::fs::write(directory.path().join("end"), "").unwrap();
    };
    let (ended, ()) = tokio::join!(crate::running::watch(task, receiver), asking);
    assert_eq!(ended.unwrap(), exited(1));
}

#[tokio::test]
async fn process_group_ends_with_the_task() {
    let directory = tempfile::tempdir().unwrap();
    // The last writer closes the pipe: reading to its end is waiting for the death of all.
    let line = "exec 3> fifo; sleep 1000 & echo left >&3";
    let mut task = TaskProcess::start(&in_directory(line, directory.path())).unwrap();
    let left = tokio::spawn(read_fifo(directory.path().to_path_buf()));
    assert_eq!(task.wait().await.unwrap(), exited(0));
    assert_eq!(left.await.unwrap(), "left");
}

#[tokio::test]
async fn dropping_a_task_kills_it() {
    let task = TaskProcess::start(&shell("sleep 1000")).unwrap();
    let pid = Pid::from_raw(task.pid() as i32);
    drop(task);
    assert_eq!(nix::sys::signal::kill(pid, None), Err(Errno::ESRCH));
}

#[tokio::test]
async fn orphans_are_reaped_but_the_task_is_not() {
    nix::sys::prctl::set_child_subreaper(true).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let line = "(setsid sh -c 'echo $$ > fifo' &); exit 3";
    let mut task = TaskProcess::start(&in_directory(line, directory.path())).unwrap();
    drop(task.ended.readable().await.unwrap());
    let left = read_fifo(directory.path().to_path_buf()).await;
    while Path::new("/proc").join(&left).exists() {
        adopted::reap().unwrap();
        tokio::task::yield_now().await;
    }
    assert_eq!(task.wait().await.unwrap(), exited(3));
}

#[tokio::test]
async fn children_of_a_shell_keep_the_rest_of_the_grace_period() {
    nix::sys::prctl::set_child_subreaper(true).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let line = "(trap 'sleep 0.2; touch done; exit' TERM; echo ready > fifo; while :; do sleep 0.01; done); true";
    let mut task = TaskProcess::start(&in_directory(line, directory.path())).unwrap();
    assert_eq!(read_fifo(directory.path()).await, "ready");
    let ended = task.kill(Duration::from_secs(100)).await.unwrap();
    assert_eq!(ended, signaled(Signal::SIGTERM));
    assert!(directory.path().join("done").exists());
}
