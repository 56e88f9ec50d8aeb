//! The keeper of a master's uploads. It runs whether the master leads or not: it serves the files, reports them to the
//! leader, and copies and deletes what the leader orders.

use std::collections::VecDeque;
use std::time::Duration;

use api::master::ReportUploads;
use api::uploads::{CheckUpload, Download, KEEPER, KeeperKey, KeeperOrders, KeeperReport};
use api::uploads::{Keeping, Location, NoPiece, Piece, ReadPiece};
use election::Detector;
use libproc::env::Instant;
use libproc::prelude::*;
use rand::Rng as _;
use small_code::{SortedMap, SortedSet};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};
use types::UploadDigest;

use super::files::Files;

/// Maximum number of pieces that are read at once.
const READS_MAX: usize = 8;
/// Maximum number of uploads that are copied at once. Their pieces share a connection with the replicated log.
const COPIES_MAX: usize = 2;
/// Time limit for the answer to a report, which the leader delays by up to 10 s.
const ANSWER: Duration = Duration::from_secs(15);
/// Interval of reports while uploads are copied.
const COPYING: Duration = Duration::from_secs(1);
/// First and longest pause after a report without an answer.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(2)];
/// Time after which a copy that has failed is tried again.
const RETRY: Duration = Duration::from_secs(5);

/// Starts the keeper of a node. It ends with the process `owner`.
pub(crate) fn start(node: &Node, files: &Files, detector: Detector, owner: &Upid) {
    let key = KeeperKey::new(libproc::env::rng().random());
    let make = || Keeper { files: files.clone(), key: key.clone(), reads: 0 };
    // The keeper of an earlier master may still have the id.
    let pid = node.try_spawn(KEEPER, make());
    let pid = pid.unwrap_or_else(|_| node.spawn_anonymous(make()));
    let mut follower = Follower {
        node: node.clone(),
        files: files.clone(),
        pid,
        key,
        copies: JoinSet::new(),
        copying: SortedSet::new(),
        failed: SortedMap::new(),
    };
    let ended = node.exit_of(owner);
    drop(tokio::spawn(async move {
        tokio::select! {
            biased;
            _ = ended => {}
            () = follower.follow(detector) => {}
        }
        follower.node.terminate(follower.pid.upid());
    }));
}

/// Serves the files.
struct Keeper {
    files: Files,
    key: KeeperKey,
    /// Number of pieces that are being read.
    reads: usize,
}

impl Actor for Keeper {
    type Context = Context<Self>;
}

impl Process for Keeper {
    type Protocol = Keeping;
}

impl Handler<ReadPiece> for Keeper {
    type Result = Later<Result<Piece, NoPiece>>;
    fn handle(&mut self, message: ReadPiece, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if !self.key.accepts(&message.ticket, message.digest) {
            answer.send(Err(NoPiece::Ticket));
        } else if self.reads >= READS_MAX {
            answer.send(Err(NoPiece::Busy));
        } else {
            self.reads += 1;
            let files = self.files.clone();
            let read =
                async move { files.read(message.digest, message.offset, message.length).await };
            ctx.defer(read, move |this, read, _| {
                this.reads -= 1;
                let piece = read.map_err(|error| NoPiece::Read(error.to_string()));
                answer.send(piece.map(Piece));
            });
        }
        later
    }
}

impl Handler<CheckUpload> for Keeper {
    type Result = ();
    fn handle(&mut self, CheckUpload { digest, ticket }: CheckUpload, _: &mut Context<Self>) {
        if self.key.accepts(&ticket, digest) {
            self.files.check(Some(digest));
        }
    }
}

/// Makes the files equal to the leader's list.
struct Follower {
    node: Node,
    files: Files,
    pid: Pid<Keeping>,
    key: KeeperKey,
    copies: JoinSet<(UploadDigest, Result<(), String>)>,
    copying: SortedSet<UploadDigest>,
    /// Copies that have failed, with the reason and the time.
    failed: SortedMap<UploadDigest, (String, Instant)>,
}

impl Follower {
    async fn follow(&mut self, mut detector: Detector) {
        let [mut pause, longest] = PAUSES;
        loop {
            let leader = detector.found().await;
            let report = self.report().await;
            let asked = self.node.ask_within(&leader.pid, ReportUploads { report }, ANSWER);
            let answered = async {
                match asked.await {
                    Ok(Ok(orders)) => return Some(orders),
                    Ok(Err(refusal)) => {
                        tracing::warn!(%refusal, "the leader does not accept the report of uploads");
                        sleep(ANSWER).await;
                    }
                    // The leader is starting, has failed, or is of an earlier version.
                    Err(_) => sleep(pause).await,
                }
                None
            };
            let orders = tokio::select! {
                biased;
                _ = detector.other_than(Some(&leader)) => {
                    pause = PAUSES[0];
                    continue;
                }
                orders = answered => orders,
            };
            match orders {
                Some(orders) => {
                    pause = PAUSES[0];
                    self.obey(orders).await;
                }
                None => pause = longest.min(pause * 2),
            }
        }
    }

    async fn report(&self) -> KeeperReport {
        self.files.check(None);
        let held = loop {
            match self.files.list().await {
                Ok(held) => break held,
                Err(error) => tracing::warn!(%error, "could not list the uploads"),
            }
            sleep(ANSWER).await;
        };
        let mut report = KeeperReport::new(self.pid.clone(), self.key.clone(), held);
        report.copying.extend(&self.copying);
        let failed = self.failed.iter();
        report.failed = failed.map(|(it, (why, _))| (*it, why.clone())).collect();
        report
    }

    /// Deletes files, and copies others until the next report is due.
    async fn obey(&mut self, orders: KeeperOrders) {
        orders.delete.iter().for_each(|it| self.files.remove(*it));
        if orders.copy.is_empty() {
            self.failed.retain(|_, (_, at)| at.elapsed() < RETRY);
        }
        let mut queue = VecDeque::from(orders.copy);
        queue.retain(|location| !self.copying.contains(&location.digest));
        let due = Instant::now() + COPYING;
        loop {
            while self.copies.len() < COPIES_MAX
                && let Some(location) = queue.pop_front()
            {
                let (node, files) = (self.node.clone(), self.files.clone());
                let digest = location.digest;
                self.copying.insert(digest);
                self.copies.spawn(async move { (digest, copy(node, files, location).await) });
            }
            match timeout_at(due, self.copies.join_next()).await {
                Ok(Some(Ok((digest, copied)))) => {
                    self.copying.remove(&digest);
                    if let Err(why) = copied {
                        tracing::warn!(upload = %digest, why, "could not copy an upload");
                        self.failed.insert(digest, (why, Instant::now()));
                    }
                }
                Ok(None) => return self.copying.clear(),
                Ok(Some(Err(_))) | Err(_) => return,
            }
            if queue.is_empty() || Instant::now() >= due {
                return;
            }
        }
    }
}

/// Copies an upload from other masters.
async fn copy(node: Node, files: Files, location: Location) -> Result<(), String> {
    let incoming = files.create(location.digest, location.size);
    let mut download = Download::new(&node, location);
    loop {
        let piece = download.piece().await.map_err(|error| error.to_string())?;
        let is_last = piece.is_none();
        let appended = incoming.append(piece.unwrap_or_default(), is_last).await;
        appended.map_err(|error| error.to_string())?;
        if is_last {
            return Ok(());
        }
    }
}
