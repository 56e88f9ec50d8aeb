//! Reads the output of one ended task, and stores its kept files as uploads.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::agent::Chunk;
use durable::tasks::{Exit, Verdict, files};
use futures_util::future::join;
use libproc::AskError;
use sdk::uploads::{Content, UploadError, UploadRefusal};
use sdk::{STDERR, STDOUT, SandboxError};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::framework::{Place, Presence};

/// Maximum time for which a registered agent, or the masters, may not answer. A firewall could make that permanent.
pub(super) const SILENCE: Duration = Duration::from_secs(300);
/// Pause before a request is repeated.
const RETRY: Duration = Duration::from_millis(250);
/// Maximum time between the end of a task and the last write to its output, and the first pause between two checks.
const FLUSHING: Duration = Duration::from_secs(10);
const FIRST_CHECK: Duration = Duration::from_millis(10);
/// Beginning of the lines in which an agent logs its downloads, before the standard error of the command.
const FETCHER: &[u8] = b"fetcher: ";
/// Beginning of the lines in which an agent logs the pull of an image.
const IMAGE: &[u8] = b"image: ";

#[derive(Clone)]
pub(super) struct Reader<C> {
    cluster: C,
    place: Arc<Place>,
    /// True once the agent has not answered for [`SILENCE`], so that further files do not wait again.
    is_silent: Arc<AtomicBool>,
    /// True once a read has failed because the cluster has lost the agent.
    is_lost: Arc<AtomicBool>,
}

/// The last bytes of an output.
#[derive(Default)]
struct Tail {
    bytes: Vec<u8>,
    /// Length of the whole output. `None`: unknown, or `bytes` may not be its end.
    length: Option<u64>,
}

impl Tail {
    fn remove_agent_lines(&mut self, has_image: bool) {
        let is_logged = |it: &&[u8]| it.starts_with(FETCHER) || has_image && it.starts_with(IMAGE);
        let lines = self.bytes.split_inclusive(|byte| *byte == b'\n');
        let logged: usize = lines.take_while(is_logged).map(<[u8]>::len).sum();
        // A cut output keeps its length, so that it does not look whole.
        if self.length == Some(self.bytes.len() as u64) {
            self.length = Some((self.bytes.len() - logged) as u64);
        }
        self.bytes.drain(..logged);
    }

    fn into_text(self) -> (String, Option<u64>) {
        (String::from_utf8_lossy(&self.bytes).into_owned(), self.length)
    }
}

impl<C: Cluster> Reader<C> {
    pub(super) fn new(cluster: &C, place: Place) -> Reader<C> {
        let (is_silent, is_lost) = Default::default();
        Reader { cluster: cluster.clone(), place: Arc::new(place), is_silent, is_lost }
    }

    /// Adds the output and the kept files to an exit. A success without one of these files becomes a failure, or a
    /// loss if the cluster has lost its machine.
    pub(super) async fn complete(&self, mut exit: Exit, storing: &Semaphore) -> Exit {
        let (stdout, stderr) = join(self.tail(STDOUT), self.tail(STDERR)).await;
        let mut stderr = stderr.unwrap_or_default();
        // The downloads only matter if they may have caused a failure.
        if exit.code.is_some() || exit.verdict != Verdict::Failed {
            stderr.remove_agent_lines(self.place.has_image);
        }
        (exit.stdout, exit.stdout_bytes) = stdout.unwrap_or_default().into_text();
        (exit.stderr, exit.stderr_bytes) = stderr.into_text();
        for path in &self.place.kept {
            match Box::pin(self.keep(path, storing)).await {
                Ok(address) => drop(exit.files.insert(path.clone(), address)),
                Err(error) if exit.verdict == Verdict::Succeeded => {
                    let is_lost = self.is_lost.load(Ordering::Relaxed);
                    exit.verdict = if is_lost { Verdict::Lost } else { Verdict::Failed };
                    exit.reason = format!("could not keep the file {path:?}: {error:#}");
                }
                Err(_) => {}
            }
        }
        exit
    }

    /// Reads a part of a file. Repeats the request while the agent is registered, and follows it to a new address.
    async fn read(&self, path: &str, offset: u64, length: u32) -> Result<Chunk> {
        let (Place { agent, task_id, .. }, began) = (&*self.place, Instant::now());
        let (hostname, mut at_launch) = (&agent.hostname, agent.address.parse().ok());
        while !self.is_silent.load(Ordering::Relaxed) {
            let address = match self.cluster.presence(agent.agent_id.clone()).await {
                Presence::Registered(address) => Some(address),
                Presence::Unknown => at_launch.take(),
                Presence::Lost => {
                    self.is_lost.store(true, Ordering::Relaxed);
                    bail!("the cluster has lost the machine {hostname}")
                }
            };
            if let Some(address) = address {
                match self.cluster.read((address, task_id.clone()), path, offset, length).await {
                    Err(SandboxError::Ask { source, .. }) if !is_denial(&source) => {}
                    answer => return Ok(answer?),
                }
            }
            sleep(RETRY).await;
            self.is_silent.fetch_or(began.elapsed() >= SILENCE, Ordering::Relaxed);
        }
        bail!("the scheduler of services cannot reach the agent on {hostname}: check the firewall")
    }

    /// Reads exactly `length` bytes.
    async fn read_exact(&self, path: &str, offset: u64, length: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        // Rotated output consists of several files, and each answer comes from one of them.
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            let chunk = self.read(path, at, (length - bytes.len()) as u32).await?;
            ensure!(chunk.offset == at && !chunk.data.is_empty(), "a part of it was deleted");
            bytes.extend(chunk.data);
        }
        Ok(bytes)
    }

    async fn tail(&self, path: &str) -> Result<Tail> {
        let (mut file, mut pause) = (self.read(path, 0, 0).await?, FIRST_CHECK);
        let until = Instant::now() + FLUSHING;
        while !file.ended && Instant::now() < until {
            sleep(pause).await;
            (file, pause) = (self.read(path, 0, 0).await?, RETRY.min(2 * pause));
        }
        let length = file.size.min(Exit::TAIL_BYTES as u64);
        let bytes = self.read_exact(path, file.size - length, length as usize).await?;
        Ok(Tail { bytes, length: file.ended.then_some(file.size) })
    }

    /// Stores a file as an upload, and returns its address. The file passes through memory in pieces.
    async fn keep(&self, path: &str, storing: &Semaphore) -> Result<String> {
        let size = self.read(path, 0, 0).await?.size;
        let _turn = storing.acquire().await?;
        let file = (self.clone(), path.to_owned());
        let piece = move |offset, length| {
            let (reader, path) = file.clone();
            async move { reader.read_exact(&path, offset, length).await.map_err(io::Error::other) }
        };
        let name = path.rsplit('/').next().unwrap_or(path);
        let content = Content::of_pieces(name, size, piece).await?;
        let mut failed: Option<Instant> = None;
        while let Err(error) = self.cluster.upload(&content).await {
            let is_transient = match &error {
                UploadError::NoAnswer(error) => !is_denial(error),
                error => matches!(error, UploadError::Refused(UploadRefusal::Busy)),
            };
            ensure!(
                is_transient && failed.get_or_insert_with(Instant::now).elapsed() < SILENCE,
                error
            );
            sleep(RETRY).await;
        }
        Ok(files::address(content.digest().as_bytes(), path))
    }
}

fn is_denial(error: &AskError) -> bool {
    matches!(error, AskError::Denied(_))
}
