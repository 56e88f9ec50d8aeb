//! Tests of executors that outlive an agent and are recovered by the next one.

use agent::launcher::{Survival, Survivors};
use nix::sys::wait::{WaitStatus, waitpid};

use super::*;

/// Stops the current agent's launcher and starts that of the next agent.
async fn next(cluster: &mut Cluster) -> Survivors {
    leave(cluster).await;
    take_over(cluster)
}

/// Starts the launcher of the next agent.
fn take_over(cluster: &mut Cluster) -> Survivors {
    let survival =
        Survival { directory: cluster.directory.path().join("launchers"), patience: TEST_MAX };
    let started = Launcher::start_surviving(&executable(), &["zygote"], &survival);
    let (launcher, events, survivors) = started.expect("a zygote");
    (cluster.launcher, cluster.events) = (launcher, events);
    survivors
}

/// Stops the current agent's launcher. Returns when its zygote has noticed.
async fn leave(cluster: &mut Cluster) {
    let (launcher, events) = Launcher::start(&executable(), &["zygote"]).expect("a zygote");
    cluster.launcher = launcher;
    let mut former = std::mem::replace(&mut cluster.events, events);
    while former.recv().await.is_some() {}
}

async fn launch_surviving(cluster: &Cluster, id: &str, what: What) -> u32 {
    let request = LaunchRequest { outlives_agent: true, ..cluster.request(id, what) };
    cluster.launcher.launch(request).await.expect("a launch")
}

pub(crate) async fn surviving_executors_are_found_by_the_next_agent(mut cluster: Cluster) {
    assert_eq!(next(&mut cluster).await, Survivors::new());
    let pid = launch_surviving(&cluster, "a", shell("echo > fifo; exec sleep 1000")).await;
    cluster.ready("a").await;
    let bound = cluster.launch("b", shell("echo > fifo; exec sleep 1000")).await;
    cluster.ready("b").await;
    let former = cluster.launcher.zygote();
    leave(&mut cluster).await;
    while !is_gone(bound as i32) {
        time::sleep(Duration::from_millis(10)).await; // no launcher is left to report the exit
    }
    assert_eq!(next(&mut cluster).await, Survivors::from([("a".into(), pid)]));
    assert_ne!(cluster.launcher.zygote(), former);
    cluster.launch("c", builtin("exit 3")).await;
    assert_eq!(cluster.exit().await, ("c".into(), ExitStatus::Exited(3)));
    assert!(!is_gone(pid as i32));
    cluster.launcher.destroy("a", Destroy::Now);
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Signaled(9)));
    cluster.launcher.settled("a");
    let left = task::spawn_blocking(move || waitpid(Pid::from_raw(former as i32), None));
    let left = left.await.expect("no panic").expect("a child of ours");
    assert!(matches!(left, WaitStatus::Exited(_, 0)), "{left:?}");
}

pub(crate) async fn unobserved_exit_is_reported_until_recorded(mut cluster: Cluster) {
    next(&mut cluster).await;
    let pid = launch_surviving(&cluster, "a", shell("read line < fifo; exit 5")).await;
    let pipe = cluster.directory.path().join("a").join("fifo");
    leave(&mut cluster).await;
    let writing = task::spawn_blocking(|| fs::write(pipe, "\n"));
    writing.await.expect("no panic").expect("a pipe");
    for _ in 0..2 {
        assert_eq!(next(&mut cluster).await, Survivors::from([("a".into(), pid)]));
        assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Exited(5)));
    }
    cluster.launcher.settled("a");
    while !next(&mut cluster).await.is_empty() {} // the zygote may not have noticed yet
}

pub(crate) async fn failed_start_is_reported_to_the_next_agent(mut cluster: Cluster) {
    next(&mut cluster).await;
    let mut request = cluster.request("a", program("/no/such/program", &[]));
    let pipe = request.sandbox.join("fifo");
    // The program is executed when the pipe is opened below.
    request.io =
        Io::Pipes { stdin: pipe.clone(), stdout: "/dev/null".into(), stderr: "/dev/null".into() };
    request.outlives_agent = true;
    let launching = cluster.launcher.launch(request);
    let launched = time::timeout(Duration::from_millis(20), launching).await;
    assert!(launched.is_err(), "{launched:?}");
    assert!(next(&mut cluster).await.contains_key("a"));
    let opening = task::spawn_blocking(|| File::options().write(true).open(pipe));
    opening.await.expect("no panic").expect("a pipe");
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Exited(71)));
    cluster.launcher.settled("a");
    let why = cluster.output("a", "stderr");
    assert!(why.contains("/no/such/program"), "{why}");
}

pub(crate) async fn dead_zygote_is_not_recovered(mut cluster: Cluster) {
    next(&mut cluster).await;
    let line = "exec 3>fifo; echo >&3; exec sleep 1000";
    launch_surviving(&cluster, "a", shell(line)).await;
    let mut pipe = cluster.fifo("a").await;
    read_line(&mut pipe);
    let zygote = Pid::from_raw(cluster.launcher.zygote() as i32);
    kill(zygote, Signal::SIGKILL).expect("a zygote");
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Unknown));
    // The new parent may reap the process late.
    let rest = task::spawn_blocking(move || io::copy(&mut pipe, &mut io::sink()));
    assert_eq!(rest.await.expect("no panic").expect("a pipe"), 0);
    assert_eq!(next(&mut cluster).await, Survivors::new());
}

pub(crate) async fn unrecoverable_containers_end(mut cluster: Cluster) {
    next(&mut cluster).await;
    let pid = launch_surviving(&cluster, "a", shell("echo > fifo; exec sleep 1000")).await;
    cluster.ready("a").await;
    let former = cluster.launcher.zygote();
    leave(&mut cluster).await;
    assert!(!is_gone(pid as i32));
    fs::remove_dir_all(cluster.directory.path().join("launchers")).expect("a directory");
    let left = task::spawn_blocking(move || waitpid(Pid::from_raw(former as i32), None));
    let left = left.await.expect("no panic").expect("a child of ours");
    assert!(matches!(left, WaitStatus::Exited(_, 0)), "{left:?}");
    assert!(is_gone(pid as i32));
}

pub(crate) async fn bound_executors_end_even_if_the_next_agent_connects_at_once(
    mut cluster: Cluster,
) {
    next(&mut cluster).await;
    let line = "echo > fifo; exec sleep 1000";
    let pid = launch_surviving(&cluster, "a", shell(line)).await;
    cluster.ready("a").await;
    let bound = cluster.launch("b", shell(line)).await;
    cluster.ready("b").await;
    // The zygote cannot notice the exit of its agent before the next one has connected.
    let zygote = Pid::from_raw(cluster.launcher.zygote() as i32);
    kill(zygote, Signal::SIGSTOP).expect("a zygote");
    let (launcher, events) = Launcher::start(&executable(), &["zygote"]).expect("a zygote");
    (cluster.launcher, cluster.events) = (launcher, events);
    for _ in 0..10 {
        task::yield_now().await; // closes the connection of the previous launcher
    }
    let resuming = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(200));
        kill(zygote, Signal::SIGCONT).expect("a zygote");
    });
    let survivors = take_over(&mut cluster);
    resuming.join().expect("no panic");
    assert_eq!(survivors, Survivors::from([("a".into(), pid)]));
    while !is_gone(bound as i32) {
        time::sleep(Duration::from_millis(10)).await; // no launcher is left to report the exit
    }
    cluster.launcher.destroy("a", Destroy::Now);
    while cluster.exit().await.0 != "a" {}
}
