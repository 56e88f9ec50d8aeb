//! Tests of the exit of only one of the two processes, agent and zygote: the other one must clean
//! up and exit.

use super::*;

pub(crate) async fn dropping_the_launcher_ends_all_containers(cluster: Cluster) {
    cluster.launch("a", shell(TREE)).await;
    let pids = read_tree(&mut cluster.fifo("a").await);
    let Cluster { launcher, mut events, directory: _directory } = cluster;
    drop(launcher);
    let ended = events.recv().await;
    assert!(matches!(ended, Some(LauncherEvent::Exited { .. })), "{ended:?}");
    assert_eq!(events.recv().await, Some(LauncherEvent::ZygoteDied));
    assert_eq!(events.recv().await, None);
    assert!(pids.into_iter().all(is_gone));
}

/// Starts a zygote without a launcher. Returns it with the launcher's end of the socket.
fn bare_zygote() -> (Child, UnixStream) {
    let (ours, theirs) = UnixStream::pair().expect("sockets");
    let stdin = Stdio::from(OwnedFd::from(theirs));
    let mut zygote = Command::new(executable());
    zygote.arg("zygote").stdin(stdin).stderr(Stdio::piped());
    (zygote.spawn().expect("a zygote"), ours)
}

/// Requests a shell that ignores SIGTERM and never exits by itself. Returns the pids of its
/// processes.
async fn launch_stubborn(cluster: &Cluster, socket: &mut UnixStream) -> Vec<i32> {
    #[derive(serde::Serialize)]
    enum Request {
        Launch { token: u64, request: LaunchRequest },
    }
    let request = cluster.request("a", shell(&format!("trap '' TERM; {TREE}")));
    let body = rmp_serde::to_vec_named(&Request::Launch { token: 1, request }).expect("a body");
    socket.write_all(&(body.len() as u32).to_le_bytes()).expect("a socket");
    socket.write_all(&body).expect("a socket");
    read_tree(&mut cluster.fifo("a").await)
}

/// Waits until the zygote exits. Returns whether it succeeded, and its output.
async fn last_words(zygote: Child) -> (bool, String) {
    let output = task::spawn_blocking(|| zygote.wait_with_output()).await.expect("no panic");
    let output = output.expect("an output");
    (output.status.success(), String::from_utf8(output.stderr).expect("text"))
}

pub(crate) async fn killing_the_agent_ends_its_containers(cluster: Cluster) {
    let (zygote, mut socket) = bare_zygote();
    let pids = launch_stubborn(&cluster, &mut socket).await;
    drop(socket);
    assert_eq!(last_words(zygote).await, (true, String::new()));
    assert!(pids.into_iter().all(is_gone));
}

pub(crate) async fn malformed_message_ends_the_zygote_and_its_executors(cluster: Cluster) {
    for garbage in [&[0xff; 64][..], &[3, 0, 0, 0, 0xc1, 0xc1, 0xc1]] {
        let (zygote, mut socket) = bare_zygote();
        let pids = launch_stubborn(&cluster, &mut socket).await;
        socket.write_all(garbage).expect("a socket");
        let (content, words) = last_words(zygote).await;
        assert!(!content && words.starts_with("zygote: the agent sent nonsense: "), "{words}");
        assert!(pids.into_iter().all(is_gone));
    }
}

pub(crate) async fn killing_the_zygote_ends_its_executors(mut cluster: Cluster) {
    cluster.launch("a", builtin(&format!("sh {TREE}"))).await;
    let mut pipe = cluster.fifo("a").await;
    read_tree(&mut pipe);
    kill(Pid::from_raw(cluster.launcher.zygote() as i32), Signal::SIGKILL).expect("a zygote");
    assert_eq!(cluster.exit().await, ("a".into(), ExitStatus::Unknown));
    assert_eq!(cluster.events.recv().await, Some(LauncherEvent::ZygoteDied));
    // Every process of the tree held the pipe open, and their new parent may reap them late.
    let rest = task::spawn_blocking(move || io::copy(&mut pipe, &mut io::sink()));
    assert_eq!(rest.await.expect("no panic").expect("a pipe"), 0);
    let refused = cluster.launcher.launch(cluster.request("b", builtin("exit 0"))).await;
    assert_eq!(refused, Err(LaunchError::ZygoteDied));
}

pub(crate) async fn zygote_without_an_agent_does_not_start(_: Cluster) {
    let zygote = Command::new(executable())
        .arg("zygote")
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("a process");
    let (content, words) = last_words(zygote).await;
    assert!(!content && words.starts_with("zygote: standard input is not"), "{words}");
}
