//! Tests of the fetcher, which downloads files into the sandboxes in a process of its own.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use types::Uri;

use super::*;

fn uri(value: String) -> Uri {
    Uri { value, extract: true, ..Uri::default() }
}

/// Starts a server that answers a single request. Returns its URL.
fn serve_once(answer: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 1_024];
        let _ = stream.read(&mut request).unwrap();
        stream.write_all(answer.as_bytes()).unwrap();
    });
    format!("http://{address}/dir/greeting.txt?x=1")
}

pub(crate) fn files_are_fetched_before_the_command_runs() {
    with_agent(async |mut cluster: Cluster| {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("script");
        std::fs::write(&script, "#!/bin/sh\necho from a script\n").unwrap();
        let served = serve_once("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello\n");
        let run = Uri {
            executable: true,
            output_file: Some("bin/run".to_owned()),
            ..uri(format!("file://{}", script.display()))
        };
        let command = CommandInfo {
            uris: vec![uri(served), run],
            ..CommandInfo::shell("cat greeting.txt; exec bin/run")
        };
        cluster.run(task("t", command));
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        let finished = cluster.heard().await;
        assert_eq!(finished.state, TaskState::Finished, "{finished:?}");
        let printed = cluster.read_all("t", "stdout").await;
        assert_eq!(printed, "hello\nfrom a script\n");
        cluster
    });
}

pub(crate) fn failed_download_fails_the_command() {
    with_agent(async |mut cluster: Cluster| {
        let served = serve_once("HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");
        for (id, value) in [("t", served), ("u", "hdfs://x/y".to_owned())] {
            let command = CommandInfo { uris: vec![uri(value)], ..CommandInfo::shell("true") };
            cluster.run(task(id, command));
            let failed = cluster.heard().await;
            assert_eq!(failed.state, TaskState::Failed);
            assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
            let message = failed.message.unwrap();
            assert!(message.starts_with("Failed to fetch all URIs for container"), "{message}");
            let why = cluster.read_all(id, "stderr").await;
            assert!(why.contains("fetcher: failed to fetch"), "{why}");
        }
        cluster
    });
}

pub(crate) fn command_is_killed_while_its_files_are_fetched() {
    with_agent(async |mut cluster: Cluster| {
        // A server that accepts connections and never responds.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let value = format!("http://{}/x", silent.local_addr().unwrap());
        let command = CommandInfo { uris: vec![uri(value)], ..CommandInfo::shell("true") };
        cluster.run(task("t", command));
        cluster.kill("t");
        let killed = cluster.heard().await;
        assert_eq!(killed.state, TaskState::Killed);
        assert_eq!(killed.reason, Some(Reason::TaskKilledDuringLaunch));
        cluster
    });
}

fn cached(value: String) -> Uri {
    Uri { cache: true, ..uri(value) }
}

fn wanting(uris: Vec<Uri>, script: &str) -> CommandInfo {
    CommandInfo { uris, ..CommandInfo::shell(script) }
}

pub(crate) fn cacheable_files_are_downloaded_once() {
    with_agent(async |mut cluster: Cluster| {
        // The server answers only once, so the second task must use the cache.
        let served = serve_once("HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nhello\n");
        let script = "cat greeting.txt && echo changed > greeting.txt";
        for id in ["a", "b"] {
            cluster.run(task(id, wanting(vec![cached(served.clone())], script)));
        }
        let told = cluster.until_over(2).await;
        for id in ["a", "b"] {
            let last = groups::of(&told, id).pop();
            let said = cluster.read_all(id, "stderr").await;
            assert_eq!(last, Some(TaskState::Finished), "{said}");
            assert_eq!(cluster.read_all(id, "stdout").await, "hello\n");
        }
        cluster
    });
}

pub(crate) fn task_waiting_for_a_shared_download_can_be_killed_or_take_over() {
    with_agent(async |mut cluster: Cluster| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let wanted = vec![cached(format!("http://{}/x", listener.local_addr().unwrap()))];
        let command = wanting(wanted, "cat x");
        cluster.run(task("first", command.clone()));
        let asked = tokio::task::spawn_blocking(move || {
            let (stream, _) = listener.accept().unwrap();
            (listener, stream)
        });
        let (listener, silent) = asked.await.unwrap();
        cluster.run(task("second", command.clone()));
        cluster.run(task("third", command));
        cluster.kill("second");
        let killed = cluster.heard().await;
        assert_eq!((killed.task_id.as_str(), killed.state), ("second", TaskState::Killed));
        cluster.kill("first");
        let killed = cluster.heard().await;
        assert_eq!((killed.task_id.as_str(), killed.state), ("first", TaskState::Killed));
        drop(silent);
        let served = tokio::task::spawn_blocking(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let _ = stream.read(&mut [0; 1_024]).unwrap();
            let answer = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nx\n";
            stream.write_all(answer.as_bytes()).unwrap();
        });
        served.await.unwrap();
        assert_eq!(
            groups::of(&cluster.until_over(1).await, "third").pop(),
            Some(TaskState::Finished)
        );
        cluster
    });
}

pub(crate) fn running_executor_fetches_the_files_of_a_group() {
    with_agent(async |mut cluster: Cluster| {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("late");
        std::fs::write(&file, "hello\n").unwrap();
        let sleeps = CommandInfo::shell("exec sleep 1000");
        cluster.run_group("pod", vec![task("first", sleeps)]);
        assert_eq!(cluster.heard().await.state, TaskState::Starting);
        assert_eq!(cluster.heard().await.state, TaskState::Running);
        let wants = |value: String| wanting(vec![uri(value)], "cat late");
        cluster.run_group("pod", vec![task("late", wants(file.display().to_string()))]);
        let told = cluster.until_over(1).await;
        assert_eq!(groups::of(&told, "late").pop(), Some(TaskState::Finished));
        let printed = cluster.read("late", "stdout").await.unwrap();
        assert_eq!(printed.data, b"hello\n");
        // A missing file fails only the tasks that request it.
        cluster.run_group("pod", vec![task("lost", wants("/no/such/file".to_owned()))]);
        let failed = cluster.heard().await;
        assert_eq!((failed.task_id.as_str(), failed.state), ("lost", TaskState::Failed));
        assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
        cluster.kill("first");
        let told = cluster.until_over(1).await;
        assert_eq!(groups::of(&told, "first").pop(), Some(TaskState::Killed));
        cluster
    });
}
