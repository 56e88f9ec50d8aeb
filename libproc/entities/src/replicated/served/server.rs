//! The store on a node that has a replica. It serves requests while that replica leads the log.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use delivery::Parcel;
use libproc::prelude::*;
use libproc::{Node, SpawnError};
use replog::{Leadership, Log, LogError};
use state::grouping::first_group;
use state::{
    Change, Entry, LogStorage, LogStorageOptions, Snapshot, SnapshotInfo, Storage as _,
    StorageError,
};

use super::gathering::{self, Responder};
use super::quota::{Growth, Quota};
use super::scans::Scans;
use super::{
    Batch, BeginScan, Commit, CommitLarge, ContinueScan, Fetch, FetchAll, FetchLarge, LARGE_MAX,
    LargeValue, ListNames, ListNamesAfter, Load, Measure, Measured, RejectReason, Request,
    Response, SERVER, SNAPSHOT_MAX, Serving, Step, Value,
};
use crate::forms::level::{self, LEVEL};
use crate::forms::record::{decode, encode};
use crate::storage::lease::{self, LEASES};
use crate::storage::loading::{self, NotEmpty, POSTS};
use crate::storage::reply_share;

/// Pause before a replica that did not respond is asked again.
const AGAIN: Duration = Duration::from_millis(100);

/// Maximum size of the commits that share one entry of the log, in bytes. A larger commit is written alone.
const GROUP_BYTES: usize = 128 << 10;

/// Maximum size of the values in the reply to a [`Batch`], in bytes. Keeps large values from delaying small ones.
pub(super) const READ_BYTES: u64 = 1 << 20;

/// Interval at which a follower reads the new entries of the log.
const FOLLOW: Duration = Duration::from_secs(1);

/// Size of the store in bytes for which the leader pauses another second between two counts of the replies.
const COUNTED_PER_SECOND: u64 = 8 << 20;

/// Starts the store of a replica. Returns its process and its variables.
///
/// Only a [`Replica`](crate::Replica) has a `limit`, in bytes. Its store must be created before its first use. It keeps
/// the variables in memory while it follows, so that it can take over at once.
pub(crate) fn serve(
    node: &Node,
    log: Log,
    limit: Option<u64>,
) -> Result<(Pid<Serving>, LogStorage), SpawnError> {
    let here = LogStorageOptions { here: true, ..LogStorageOptions::default() };
    let storage = LogStorage::new(node, log.clone(), here);
    let server = Server {
        log,
        storage: storage.clone(),
        limit,
        quota: Quota::new(limit, 0),
        reply_bytes: None,
        waiting: Vec::new(),
        scans: Scans::default(),
        leader: None,
        phase: Phase::Follows,
        turn: 0,
    };
    Ok((node.try_spawn(SERVER, server)?, storage))
}

struct Server {
    log: Log,
    storage: LogStorage,
    limit: Option<u64>,
    quota: Quota,
    /// Size of the stored replies in bytes. `None`: this leader has not counted them yet.
    reply_bytes: Option<u64>,
    /// Commits for the next group. It is written after the messages already in the mailbox are handled.
    waiting: Vec<Admitted>,
    scans: Scans,
    leader: Option<SocketAddr>,
    phase: Phase,
    /// Number of phase changes. Results that were requested in an earlier phase are ignored.
    turn: u64,
}

/// A commit that the quota allows.
struct Admitted {
    changes: Arc<[Change]>,
    growth: Growth,
    answer: Responder,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Follows,
    /// The replica leads the log, and the store is becoming its writer.
    Starts,
    /// The replica leads the log, but the store was not created or loaded.
    Blank,
    /// The variables are being replaced.
    Loads,
    Leads,
}

impl Server {
    fn watch_leadership(&mut self, known: Option<Leadership>, ctx: &mut Context<Self>) {
        let log = self.log.clone();
        let looked = async move { log.leadership(known).await };
        ctx.defer(looked, Self::led);
    }

    /// Called when the leader of the log is known: this replica or another one.
    fn led(&mut self, led: Result<Leadership, LogError>, ctx: &mut Context<Self>) {
        self.storage.stop();
        self.enter(Phase::Follows);
        let Ok(led) = led else {
            // The replica has exited, or is not ready yet.
            ctx.after(AGAIN, |server, ctx| server.watch_leadership(None, ctx));
            return;
        };
        self.leader = led.address;
        if led.leading.is_some() {
            self.start(ctx);
        }
        self.watch_leadership(Some(led), ctx);
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.turn += 1;
        for admitted in self.waiting.drain(..) {
            admitted.answer.send(Err(RejectReason::NotLeading(None)));
        }
    }

    /// Becomes the writer of the log.
    fn start(&mut self, ctx: &mut Context<Self>) {
        self.enter(Phase::Starts);
        let (storage, turn) = (self.storage.clone(), self.turn);
        let started = async move {
            storage.start().await?;
            let mut posts = 0;
            for prefix in POSTS {
                posts += storage.entries_of(prefix).await?.iter().map(Entry::weight).sum::<u64>();
            }
            Ok::<u64, StorageError>(posts)
        };
        ctx.defer(started, move |server, started, ctx| {
            if server.turn != turn {
                return; // lost the leadership meanwhile
            }
            match started {
                Ok(posts) => {
                    server.quota = Quota::new(server.limit, posts);
                    let stage = server.storage.cached(loading::STAGE);
                    server.enter(match loading::is_blank(stage.as_ref(), server.limit.is_some()) {
                        true => Phase::Blank,
                        false => Phase::Leads,
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "leading the store, but cannot write to it yet, retrying");
                    ctx.after(AGAIN, move |server, ctx| server.start_again(turn, ctx));
                }
            }
        });
    }

    /// Becomes the writer again after losing that role, if the replica still leads the log.
    fn start_again(&mut self, turn: u64, ctx: &mut Context<Self>) {
        if self.turn == turn {
            self.start(ctx);
        }
    }

    fn follow(&mut self, ctx: &mut Context<Self>) {
        if self.phase != Phase::Follows {
            ctx.after(FOLLOW, Self::follow);
            return;
        }
        let storage = self.storage.clone();
        ctx.defer(async move { storage.follow().await }, |_, read, ctx| {
            if let Err(error) = read {
                tracing::debug!(%error, "cannot read the log of the store, retrying");
            }
            ctx.after(FOLLOW, Self::follow);
        });
    }

    /// Counts the replies whenever the store no longer has the size `counted`, in bytes.
    fn count_replies(&mut self, counted: u64, ctx: &mut Context<Self>) {
        let (storage, bytes) = (self.storage.clone(), self.storage.weight());
        let pause = Duration::from_secs(1 + bytes / COUNTED_PER_SECOND);
        if self.phase != Phase::Leads {
            self.reply_bytes = None;
        } else if bytes != counted || self.reply_bytes.is_none() {
            let count = libproc::blocking(move || reply_share::of_replica(&storage));
            return ctx.defer(count, move |server, reply_bytes, ctx| {
                server.reply_bytes = Some(reply_bytes);
                ctx.after(pause, move |server, ctx| server.count_replies(bytes, ctx));
            });
        }
        ctx.after(FOLLOW, move |server, ctx| server.count_replies(bytes, ctx));
    }

    fn end_idle_scans(&mut self, ctx: &mut Context<Self>) {
        if self.scans.end_idle() {
            ctx.after(Scans::IDLE, Server::end_idle_scans);
        }
    }

    /// Returns an error unless this replica serves requests.
    fn check_phase(&self, ctx: &Context<Self>) -> Result<(), RejectReason> {
        match self.phase {
            Phase::Leads => Ok(()),
            Phase::Blank => Err(RejectReason::Blank),
            Phase::Loads => Err(RejectReason::Failed("a snapshot is being restored".to_owned())),
            Phase::Follows | Phase::Starts => {
                let own = ctx.node().address();
                Err(RejectReason::NotLeading(self.leader.filter(|leader| *leader != own)))
            }
        }
    }

    /// Converts the error of a request that began in this `turn`.
    fn failed(&mut self, error: StorageError, turn: u64, ctx: &mut Context<Self>) -> RejectReason {
        match error {
            StorageError::Superseded => {
                self.start_again(turn, ctx);
                RejectReason::NotLeading(None)
            }
            StorageError::Unknown(error) => RejectReason::Unknown(error.to_string()),
            error => RejectReason::Failed(error.to_string()),
        }
    }

    /// Executes a request if this replica leads the log, otherwise names the leader.
    fn answer<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, StorageError>> + 'static,
        ctx: &mut Context<Self>,
    ) -> Later<Result<T, RejectReason>> {
        let ((answer, later), turn) = (Later::new(), self.turn);
        match self.check_phase(ctx) {
            Ok(()) => ctx.defer(work, move |server, done, ctx| {
                answer.send(done.map_err(|error| server.failed(error, turn, ctx)));
            }),
            Err(reason) => answer.send(Err(reason)),
        }
        later
    }

    /// Returns an error if these changes acquire or renew the lease of a build below the level of the store.
    fn check_lease(&self, changes: &[Change]) -> Result<(), RejectReason> {
        if let [Change::Set { entry, .. }] = changes
            && entry.name.starts_with(LEASES)
            && let Some(level) =
                self.storage.cached(LEVEL).and_then(|it| level::number_in(&it.value))
            && lease::is_below(&entry.name, level)
        {
            return Err(RejectReason::Failed(format!(
                "the store has level {level}, which this build cannot serve: use a build of a later release"
            )));
        }
        Ok(())
    }

    /// Commits changes if this replica leads the log, and the quota allows them.
    fn commit(&mut self, changes: Arc<[Change]>, answer: Responder, ctx: &mut Context<Self>) {
        if let Err(reason) = self.check_phase(ctx).and_then(|()| self.check_lease(&changes)) {
            return answer.send(Err(reason));
        }
        let quota = &mut self.quota;
        let admitted = self
            .storage
            .with_cached(|cached| quota.admit(cached.weight(), &changes, |name| cached.get(name)));
        let Some(growth) = admitted else {
            return answer.send(Err(RejectReason::Full));
        };
        if self.waiting.is_empty() {
            ctx.local().run(Self::write_waiting);
        }
        self.waiting.push(Admitted { changes, growth, answer });
    }

    fn write_waiting(&mut self, ctx: &mut Context<Self>) {
        while !self.waiting.is_empty() {
            let length = first_group(self.waiting.iter().map(|it| &it.changes[..]), GROUP_BYTES);
            let group = self.waiting.drain(..length).collect();
            self.write(group, ctx);
        }
    }

    /// Writes commits as one, so that they are replicated and flushed once, and answers them. If a variable has an
    /// unexpected version, the whole group fails, and its commits are written one by one.
    fn write(&mut self, group: Vec<Admitted>, ctx: &mut Context<Self>) {
        let commits = group.iter().map(|it| it.changes.clone()).collect();
        let turn = self.turn;
        ctx.defer(self.storage.commit_group(commits), move |server, done, ctx| {
            let done = done.map_err(|error| server.failed(error, turn, ctx));
            let is_undecided = done == Ok(false) && group.len() > 1;
            for member in group {
                match (is_undecided, server.turn == turn) {
                    (true, true) => server.write(vec![member], ctx),
                    (true, false) => member.answer.send(Err(RejectReason::NotLeading(None))),
                    (false, true) => {
                        server.quota.settle(member.growth, done == Ok(true));
                        member.answer.send(done.clone());
                    }
                    (false, false) => member.answer.send(done.clone()),
                }
            }
        });
    }

    /// Returns the response to a read, from the variables in memory. `room`: the bytes that the reply may still take.
    fn read(&self, request: &Request, room: &mut u64) -> Response {
        let entries = match request {
            Request::Get(name) => Vec::from_iter(self.storage.cached(name)),
            Request::Page(prefix, after, most) => {
                self.storage.cached_after(prefix, after, *most as usize, Entry::clone)
            }
            Request::Commit(_) => return Response::Skipped,
        };
        match room.checked_sub(entries.iter().map(Entry::weight).sum()) {
            Some(left) => {
                *room = left;
                Response::Found(entries)
            }
            None => Response::Skipped,
        }
    }
}

impl Actor for Server {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.watch_leadership(None, ctx);
        if self.limit.is_some() {
            self.follow(ctx);
            self.count_replies(0, ctx);
        }
    }
}

impl Process for Server {
    type Protocol = Serving;
    const STARTS_TRACES: bool = false;
}

impl Handler<Fetch> for Server {
    type Result = Later<Result<Option<Value>, RejectReason>>;
    fn handle(&mut self, Fetch { name }: Fetch, ctx: &mut Context<Self>) -> Self::Result {
        let entry = self.storage.get(&name);
        let value = async move {
            Ok(entry.await?.map(|entry| Value { version: entry.version, value: entry.value }))
        };
        self.answer(value, ctx)
    }
}

impl Handler<Commit> for Server {
    type Result = Later<Result<bool, RejectReason>>;
    fn handle(&mut self, Commit { changes }: Commit, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        self.commit(changes_of(changes), Responder::Alone(answer), ctx);
        later
    }
}

impl Handler<Batch> for Server {
    type Result = Later<Result<Vec<Response>, RejectReason>>;
    fn handle(&mut self, Batch { requests }: Batch, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if let Err(reason) = self.check_phase(ctx) {
            answer.send(Err(reason));
            return later;
        }
        let mut reads = Vec::new();
        for (part, request) in gathering::parts(answer, requests.len()).zip(requests) {
            match request {
                Request::Commit(changes) => self.commit(changes, Responder::InBatch(part), ctx),
                read => reads.push((part, read)),
            }
        }
        if !reads.is_empty() {
            let (storage, turn) = (self.storage.clone(), self.turn);
            ctx.defer(async move { storage.follow().await }, move |server, followed, _| {
                if followed.is_ok() && server.turn == turn {
                    let mut room = READ_BYTES;
                    reads
                        .into_iter()
                        .for_each(|(part, read)| part.send(server.read(&read, &mut room)));
                }
            });
        }
        later
    }
}

impl Handler<BeginScan> for Server {
    type Result = Later<Result<(u64, u64), RejectReason>>;
    fn handle(&mut self, BeginScan { except }: BeginScan, ctx: &mut Context<Self>) -> Self::Result {
        let (storage, scans) = (self.storage.clone(), self.scans.clone());
        ctx.after(Scans::IDLE, Server::end_idle_scans);
        let begun = async move {
            let scan = storage.scan(&Vec::from_iter(except.iter().map(String::as_str))).await?;
            let count = scan.count;
            Ok((scans.add(scan), count))
        };
        self.answer(begun, ctx)
    }
}

impl Handler<ContinueScan> for Server {
    type Result = Later<Result<Parcel, RejectReason>>;
    fn handle(
        &mut self,
        ContinueScan { id }: ContinueScan,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        let (scans, node) = (self.scans.clone(), ctx.node().clone());
        self.answer(async move { Ok(Parcel::new(&node, encode(&scans.next(id).await?))) }, ctx)
    }
}

impl Handler<FetchLarge> for Server {
    type Result = Later<Result<Option<LargeValue>, RejectReason>>;
    fn handle(&mut self, fetch: FetchLarge, ctx: &mut Context<Self>) -> Self::Result {
        let (entry, node) = (self.storage.get(&fetch.name), ctx.node().clone());
        let value = async move {
            Ok(entry.await?.map(|entry| LargeValue {
                version: entry.version,
                value: Parcel::new(&node, entry.value),
            }))
        };
        self.answer(value, ctx)
    }
}

impl Handler<CommitLarge> for Server {
    type Result = Later<Result<bool, RejectReason>>;
    fn handle(&mut self, commit: CommitLarge, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if let Err(reason) = self.check_phase(ctx) {
            answer.send(Err(reason));
            return later;
        }
        let changes = commit.changes.fetch(ctx.node(), LARGE_MAX);
        ctx.defer(changes, |server, changes, ctx| {
            let changes = changes.map_err(|error| error.to_string());
            match changes.and_then(|changes| decode(&changes).map_err(|error| error.to_string())) {
                Ok(changes) => server.commit(changes_of(changes), Responder::Alone(answer), ctx),
                Err(error) => answer.send(Err(RejectReason::Failed(format!(
                    "cannot receive the changes: {error}"
                )))),
            }
        });
        later
    }
}

impl Handler<ListNamesAfter> for Server {
    type Result = Later<Result<Vec<String>, RejectReason>>;
    fn handle(&mut self, list: ListNamesAfter, ctx: &mut Context<Self>) -> Self::Result {
        let ListNamesAfter { prefix, after, most } = list;
        let names = self.storage.names_after(&prefix, &after, most as usize);
        self.answer(names, ctx)
    }
}

impl Handler<ListNames> for Server {
    type Result = Later<Result<Vec<String>, RejectReason>>;
    fn handle(&mut self, _: ListNames, ctx: &mut Context<Self>) -> Self::Result {
        let names = self.storage.names();
        self.answer(names, ctx)
    }
}

impl Handler<FetchAll> for Server {
    type Result = Later<Result<Parcel, RejectReason>>;
    fn handle(&mut self, _: FetchAll, ctx: &mut Context<Self>) -> Self::Result {
        let (storage, node) = (self.storage.clone(), ctx.node().clone());
        let all = async move {
            let (info, entries) = (SnapshotInfo::default(), storage.entries().await?);
            let encoded = libproc::blocking(move || Snapshot { info, entries }.encode()).await;
            Ok(Parcel::new(&node, encoded))
        };
        self.answer(all, ctx)
    }
}

impl Handler<Measure> for Server {
    type Result = Reply<Result<Measured, RejectReason>>;
    fn handle(&mut self, _: Measure, ctx: &mut Context<Self>) -> Self::Result {
        let is_blank = self.phase == Phase::Blank;
        Reply(match self.check_phase(ctx) {
            Err(reason) if !is_blank => Err(reason),
            Ok(()) | Err(_) => {
                let bytes = self.storage.weight();
                let usage = self.quota.usage(bytes, self.reply_bytes.map(|it| it.min(bytes)));
                Ok(Measured { usage, is_blank })
            }
        })
    }
}

impl Handler<Load> for Server {
    type Result = Later<Result<Result<(), NotEmpty>, RejectReason>>;
    fn handle(&mut self, Load { snapshot }: Load, ctx: &mut Context<Self>) -> Self::Result {
        let ((answer, later), is_blank) = (Later::new(), self.phase == Phase::Blank);
        let reply = match self.check_phase(ctx) {
            _ if is_blank => None,
            Err(reason) => Some(Err(reason)),
            Ok(()) if snapshot.is_none() => Some(Ok(Ok(()))),
            Ok(()) if self.quota.is_idle() => None,
            // A commit in progress could add an entity after the check that there is none.
            Ok(()) => Some(Err(RejectReason::Failed("the store is in use".to_owned()))),
        };
        if let Some(reply) = reply {
            answer.send(reply);
            return later;
        }
        self.enter(Phase::Loads);
        let (storage, node, turn) = (self.storage.clone(), ctx.node().clone(), self.turn);
        let needs_creation = self.limit.is_some();
        let loaded = async move {
            let entries = match snapshot {
                Some(snapshot) => receive(&node, snapshot).await?,
                None => Vec::new(),
            };
            loading::load_in_parts(&storage, entries, needs_creation).await
        };
        ctx.defer(loaded, move |server, loaded, ctx| {
            server.start_again(turn, ctx); // finds the new phase, and counts the posts
            answer.send(loaded.map_err(|error| server.failed(error, turn, ctx)));
        });
        later
    }
}

fn changes_of(steps: Vec<Step>) -> Arc<[Change]> {
    steps.into_iter().map(Change::from).collect()
}

async fn receive(node: &Node, snapshot: Parcel) -> Result<Vec<Entry>, StorageError> {
    let bytes = snapshot.fetch(node, SNAPSHOT_MAX).await;
    let bytes = bytes.map_err(|error| StorageError::failed("receive the snapshot", error))?;
    let snapshot = libproc::blocking(move || Snapshot::decode(&bytes)).await;
    let snapshot = snapshot.map_err(|error| StorageError::failed("decode the snapshot", error))?;
    Ok(snapshot.entries)
}
