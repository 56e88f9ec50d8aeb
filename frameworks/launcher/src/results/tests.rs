//! Results from an agent that pauses, moves, is lost, or lacks a file.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::agent::{Chunk, FileError};
use api::uploads::{Hasher, PIECE_BYTES};
use durable::tasks::Verdict;
use durable::tasks::exchange::Event;
use jobs::job::AgentAddress;
use libproc::AskError;
use sdk::SandboxError;
use sdk::uploads::{Content, UploadError, UploadRefusal};
use types::{AgentId, TaskId};

use super::reading::SILENCE;
use super::*;
use crate::framework::Presence;

const SECOND: Duration = Duration::from_secs(1);

/// A cluster with one sandbox. Its agent has another address than at the launch.
#[derive(Clone)]
struct Fake {
    files: BTreeMap<&'static str, Arc<[u8]>>,
    answers_from: Instant,
    /// Until then, files are empty.
    flushed_from: Instant,
    lost_from: Instant,
    refusal: Option<UploadRefusal>,
}

impl Cluster for Fake {
    async fn presence(&self, _: AgentId) -> Presence {
        match Instant::now() < self.lost_from {
            true => Presence::Registered(([127, 0, 0, 1], 2).into()),
            false => Presence::Lost,
        }
    }

    async fn read(
        &self,
        (address, _): (SocketAddr, TaskId),
        path: &str,
        offset: u64,
        length: u32,
    ) -> Result<Chunk, SandboxError> {
        if Instant::now() < self.answers_from || address.port() != 2 {
            return Err(SandboxError::Ask {
                agent: address.to_string(),
                source: AskError::Timeout,
            });
        }
        let ended = Instant::now() >= self.flushed_from;
        let file: &[u8] =
            if ended { self.files.get(path).ok_or(FileError::NotFound)? } else { &[] };
        let rest = &file[offset as usize..];
        let data = rest[..rest.len().min(length.min(3000) as usize)].to_vec();
        Ok(Chunk { data, offset, size: file.len() as u64, ended })
    }

    async fn upload(&self, _: &Content) -> Result<(), UploadError> {
        self.refusal.clone().map(UploadError::Refused).map_or(Ok(()), Err)
    }
}

fn fake(files: &[(&'static str, &str)]) -> Fake {
    let all = [("stdout", "42\n"), ("stderr", "")].into_iter().chain(files.iter().copied());
    let (files, now) =
        (all.map(|(path, text)| (path, text.as_bytes().into())).collect(), Instant::now());
    Fake {
        files,
        answers_from: now,
        flushed_from: now,
        lost_from: now + 9 * SILENCE,
        refusal: None,
    }
}

/// Completes reports until one has the exit of a task.
async fn reported(cluster: &Fake, code: i32, kept: &[&str]) -> Exit {
    let (agent_id, address) = (AgentId::new("a").unwrap(), "127.0.0.1:1".to_owned());
    let place = Place {
        agent: AgentAddress { agent_id, hostname: "a".to_owned(), address },
        task_id: TaskId::new("task").unwrap(),
        kept: kept.iter().map(ToString::to_string).collect(),
        has_image: true,
    };
    let news = Arc::new(Notify::new());
    let mut results = Results::new(news.clone());
    loop {
        let event =
            Event { id: "1".into(), started: None, status: None, exit: Some(Exit::code(code)) };
        let mut report =
            Report { begun: vec!["1".into()], events: vec![event], ..Report::default() };
        let began = Instant::now();
        results.complete(&mut report, vec![Some(place.clone())], cluster).await;
        assert!(began.elapsed() < 2 * PROMPT, "other events must not wait");
        if let Some(event) = report.events.pop() {
            return event.exit.unwrap();
        }
        while !results.unfinished().is_empty() {
            news.notified().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn exit_waits_for_a_paused_agent_and_for_the_last_write() {
    let paused = Fake { answers_from: Instant::now() + 60 * SECOND, ..fake(&[]) };
    assert_eq!(reported(&paused, 0, &[]).await.whole_stdout(), Some("42\n"));
    let writing = Fake { flushed_from: Instant::now() + SECOND, ..fake(&[]) };
    assert_eq!(reported(&writing, 0, &[]).await.whole_stdout(), Some("42\n"));
}

#[tokio::test(start_paused = true)]
async fn result_of_a_lost_or_silent_agent_is_marked_as_incomplete() {
    for (lost_after, verdict, reason) in
        [(75 * SECOND, Verdict::Lost, "has lost"), (9 * SILENCE, Verdict::Failed, "cannot reach")]
    {
        let began = Instant::now();
        let cluster =
            Fake { answers_from: began + 9 * SILENCE, lost_from: began + lost_after, ..fake(&[]) };
        let exit = reported(&cluster, 0, &["a", "b"]).await;
        assert_eq!((exit.verdict, exit.stdout_bytes, exit.stderr_bytes), (verdict, None, None));
        assert!(exit.reason.contains(reason), "{}", exit.reason);
        assert!(began.elapsed() < lost_after.min(SILENCE) + SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn lengths_are_those_of_the_whole_output_of_the_command() {
    let long = "x".repeat(9997) + "end";
    let exit = reported(
        &fake(&[("stdout", &long), ("stderr", "image: pulling\nfetcher: a\nno\n")]),
        0,
        &[],
    )
    .await;
    assert_eq!(
        (&*exit.stdout, exit.stdout_bytes),
        (&long[10_000 - Exit::TAIL_BYTES..], Some(10_000))
    );
    assert_eq!((&*exit.stderr, exit.stderr_bytes), ("no\n", Some(3)));
}

#[tokio::test(start_paused = true)]
async fn success_has_all_kept_files() {
    let large = "x".repeat(PIECE_BYTES) + "end";
    let cluster = fake(&[("out/large", &large), ("empty", "")]);
    let exit = reported(&cluster, 0, &["out/large", "empty"]).await;
    assert_eq!((exit.verdict, exit.files.len()), (Verdict::Succeeded, 2));
    let uri = durable::tasks::files::upload_uri(&exit.files["out/large"]);
    assert_eq!(uri, Some(Hasher::digest_of(large.as_bytes()).uri("large")));
    for (code, is_blamed) in [(0, true), (3, false)] {
        let exit = reported(&cluster, code, &["missing", "empty"]).await;
        assert_eq!((exit.verdict, exit.code, exit.files.len()), (Verdict::Failed, Some(code), 1));
        assert_eq!(exit.reason.contains("\"missing\""), is_blamed);
    }
    let full = Fake { refusal: Some(UploadRefusal::Disk("it is full".into())), ..cluster };
    let exit = reported(&full, 0, &["empty"]).await;
    assert!(!exit.is_success() && exit.reason.ends_with("it is full"), "{}", exit.reason);
}
