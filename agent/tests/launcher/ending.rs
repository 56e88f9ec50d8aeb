//! Tests that an executor ends together with all processes it started.

use super::*;

pub(crate) async fn exit_codes_and_signals_are_distinguished(mut cluster: Cluster) {
    for (what, status) in [
        (builtin("exit 3"), ExitStatus::Exited(3)),
        (builtin("raise SIGKILL"), ExitStatus::Signaled(9)),
        (builtin("panic on purpose"), ExitStatus::Exited(101)),
        (shell("exit 4"), ExitStatus::Exited(4)),
        (shell("kill -TERM $$"), ExitStatus::Signaled(15)),
    ] {
        cluster.launch("a", what).await;
        assert_eq!(cluster.exit().await, ("a".into(), status));
    }
}

pub(crate) async fn zygote_ignores_real_time_signals(mut cluster: Cluster) {
    cluster.launch("a", shell("kill -40 $$")).await;
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Signaled(40)));
    cluster.launch("b", builtin("exit 0")).await;
    assert_eq!(cluster.exit().await, ("b".into(), ExitStatus::Exited(0)));
}

/// A shell that starts a child and an orphan in a session of its own, writes their pids to the pipe
/// and waits. All of them keep the pipe open.
pub(crate) const TREE: &str = "exec 3>fifo; sleep 1000 & setsid sh -c 'sleep 1000 & echo $! >&3; sleep 1000' & \
                    echo $! >&3; (setsid sleep 1000 & echo $! >&3); wait";

/// Reads the pids that `TREE` writes.
pub(crate) fn read_tree(pipe: &mut File) -> Vec<i32> {
    (0..3).map(|_| read_line(pipe).parse().expect("a pid")).collect()
}

pub(crate) async fn killing_an_executor_kills_its_process_tree(mut cluster: Cluster) {
    for what in [builtin(&format!("sh {TREE}")), shell(TREE)] {
        let executor = cluster.launch("a", what).await;
        let pids = read_tree(&mut cluster.fifo("a").await);
        kill(Pid::from_raw(executor as i32), Signal::SIGKILL).expect("an executor");
        assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Signaled(9)));
        for pid in pids {
            assert!(is_gone(pid), "{pid}");
        }
    }
}

pub(crate) async fn background_processes_end_with_the_executor(mut cluster: Cluster) {
    cluster.launch("a", shell("exec 3>fifo; setsid sleep 1000 & echo $! >&3")).await;
    let left = read_line(&mut cluster.fifo("a").await).parse().expect("a pid");
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Exited(0)));
    assert!(is_gone(left));
}

pub(crate) async fn orphans_of_one_container_do_not_affect_another(mut cluster: Cluster) {
    cluster.launch("a", shell(TREE)).await;
    let mut pipe = cluster.fifo("a").await;
    let pids = read_tree(&mut pipe);
    cluster.launch("b", shell("setsid sleep 1000 & exit 0")).await;
    assert_eq!(cluster.exit().await, ("b".into(), ExitStatus::Exited(0)));
    assert!(pids.into_iter().all(|pid| !is_gone(pid)));
}

pub(crate) async fn container_is_killed_after_its_grace_period(mut cluster: Cluster) {
    cluster.launch("heeds", shell("trap 'exit 5' TERM; echo > fifo; sleep 1000 & wait")).await;
    cluster.ready("heeds").await;
    cluster.launcher.destroy("heeds", Destroy::After { grace: TEST_MAX });
    assert_eq!(cluster.exit().await, ("heeds".into(), ExitStatus::Exited(5)));

    cluster.launch("ignores", shell("trap '' TERM; echo > fifo; sleep 1000 & wait")).await;
    cluster.ready("ignores").await;
    let grace = Duration::from_millis(10);
    cluster.launcher.destroy("ignores", Destroy::After { grace });
    assert_eq!(cluster.exit().await, ("ignores".into(), ExitStatus::Signaled(9)));
    cluster.launcher.destroy("unknown", Destroy::Now);
}

pub(crate) async fn children_of_a_shell_keep_the_rest_of_the_grace_period(mut cluster: Cluster) {
    // The signal ends the shell first and its children a moment later.
    let task = |pause| {
        let line = format!(
            "(trap 'sleep {pause}; echo done; exit' TERM; echo > fifo; while :; do sleep 0.01; done); true"
        );
        match shell(&line) {
            What::Command(program) => What::Task(program),
            other => other,
        }
    };
    cluster.launch("patient", task(0.2)).await;
    cluster.ready("patient").await;
    let grace = TEST_MAX;
    cluster.launcher.destroy("patient", Destroy::After { grace });
    let ended = ("patient".into(), ExitStatus::Signaled(15));
    assert_eq!(cluster.exit().await, ended);
    assert_eq!(cluster.output("patient", "stdout"), "done\n");

    cluster.launch("hasty", task(1000.0)).await;
    cluster.ready("hasty").await;
    let grace = Duration::from_millis(10);
    cluster.launcher.destroy("hasty", Destroy::After { grace });
    assert_eq!(cluster.exit().await.0, "hasty");
    assert_eq!(cluster.output("hasty", "stdout"), "");
}

pub(crate) async fn shutdown_of_the_machine_leaves_each_container_its_grace_period(
    mut cluster: Cluster,
) {
    // Exits with the number of signals.
    let line = "n=0; trap 'n=$((n + 1)); : > asked' TERM; echo > fifo; \
                until [ -e end ]; do sleep 0.01; done; exit $n";
    cluster.launch("asked", shell(line)).await;
    cluster.ready("asked").await;
    let grace = TEST_MAX;
    cluster.launcher.destroy("asked", Destroy::After { grace });
    let sandbox = cluster.directory.path().join("asked");
    while !sandbox.join("asked").exists() {
        time::sleep(Duration::from_millis(1)).await;
    }
    let request = LaunchRequest {
        grace: Some(Duration::from_millis(10)),
        ..cluster.request("ignores", shell("trap '' TERM; echo > fifo; sleep 1000"))
    };
    cluster.launcher.launch(request).await.expect("a launch");
    cluster.ready("ignores").await;
    let zygote = Pid::from_raw(cluster.launcher.zygote() as i32);
    kill(zygote, Signal::SIGTERM).expect("a zygote");
    let killed = ("ignores".into(), ExitStatus::Signaled(9));
    assert_eq!(cluster.exit().await, killed);
    fs::write(sandbox.join("end"), "").expect("a file");
    assert_eq!(cluster.exit().await, ("asked".into(), ExitStatus::Exited(1)));
}
