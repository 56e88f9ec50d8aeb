//! Uploads: files that clients send to the masters, and that agents fetch for tasks.
//!
//! | file | contents |
//! | --- | --- |
//! | [`replication`] | when an upload is confirmed, and what each master copies and deletes (pure) |
//! | [`retention`] | which uploads are removed (pure) |
//! | [`files`] | the files of one master |
//! | [`keeper`] | the process of each master that serves and repairs its files |
//! | [`messages`] | the leader's handlers, and their permissions |
//!
//! The registry has a [record](UploadRecord) for each upload. This file connects the leader's decisions with it.

mod files;
pub(crate) mod keeper;
mod messages;
mod replication;
mod retention;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::time::Duration;

use api::uploads::{KeeperOrders, Progress, UploadRefusal};
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{FrameworkId, Task};

use crate::audit::Change;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registrar::StoreResult;
use crate::registry::{Catalog, CatalogChange, Operation, UploadKey, UploadRecord};

pub(crate) use files::Files;
use files::Incoming;
pub(crate) use replication::Masters;
use replication::{Now, Replication, UNKNOWN_FILES_MS};
use retention::{NEEDED_MS, Needed, REQUESTED_MS};

/// Interval at which waiting clients get an answer, and stalled transfers end.
const TICK: Duration = Duration::from_secs(1);
/// Maximum delay of the answer to a keeper that has no work.
const REPORT_DELAY: Duration = Duration::from_secs(10);
/// Interval at which expired uploads are removed.
const SWEEP: Duration = Duration::from_millis(UNKNOWN_FILES_MS);

type ClientAnswer = Answer<Result<Progress, UploadRefusal>>;
type KeeperAnswer = Answer<Result<KeeperOrders, UploadRefusal>>;

/// The leader's state about uploads.
pub(crate) struct Uploading {
    files: Files,
    replication: Replication,
    /// Running transfers, by number.
    transfers: SortedMap<u64, OpenTransfer>,
    /// Delayed answers to keepers, with the number of the report.
    reports: SortedMap<SocketAddr, (u64, KeeperAnswer)>,
    /// Number of reports so far.
    reported: u64,
    /// True while [`TICK`] is scheduled.
    is_ticking: bool,
}

/// The parts of a transfer that are not pure.
struct OpenTransfer {
    /// `None`: the masters have the file already.
    file: Option<Incoming>,
    change: Change,
    /// Clients that wait for the copies.
    waiting: Vec<ClientAnswer>,
}

impl Uploading {
    /// `room`: maximum size of all uploads, in bytes. `None`: it depends on the disk.
    pub(crate) fn new(files: Files, masters: Masters, room: Option<u64>) -> Uploading {
        let room = room.unwrap_or_else(|| files.default_room());
        Uploading {
            files,
            replication: Replication::new(masters, room),
            transfers: SortedMap::new(),
            reports: SortedMap::new(),
            reported: 0,
            is_ticking: false,
        }
    }
}

impl MasterProcess {
    /// Begins to remove expired uploads. The first time, schedulers have long sent what they need.
    pub(crate) fn begin_uploads(&mut self, ctx: &mut Context<Self>) {
        ctx.every(SWEEP, Self::sweep_uploads);
    }

    /// Notes that a task is launched, so that its uploads are kept for its next attempt.
    pub(crate) fn uploads_used(&mut self, task: &Task) {
        let catalog = self.catalog();
        let used = task.uploads.iter();
        let used = used.filter_map(|digest| catalog.for_task(*digest, &task.role));
        let renewed = retention::renewed(used, REQUESTED_MS, unix_ms());
        if !renewed.is_empty() {
            drop(self.change_catalog(CatalogChange::Put(renewed)));
        }
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        self.registrar.registry().uploads()
    }

    /// Changes the catalog at once. If the change cannot be stored, the master ends.
    fn change_catalog(
        &mut self,
        change: CatalogChange,
    ) -> impl Future<Output = StoreResult> + Send + use<> {
        self.registrar.apply(Operation::ChangeUploads(change))
    }

    fn upload_time(&self) -> Now {
        Now { steady_ms: self.steady_ms(), unix_ms: unix_ms() }
    }

    fn remove_uploads(
        &mut self,
        keys: Vec<UploadKey>,
        ctx: &mut Context<Self>,
    ) -> impl Future<Output = StoreResult> + Send + use<> {
        let now = self.upload_time();
        for (digest, role) in &keys {
            tracing::info!(upload = %digest, %role, "upload removed");
            self.uploading.replication.removed(*digest, now);
        }
        let stored = self.change_catalog(CatalogChange::Remove(keys));
        self.wake_keepers(ctx);
        stored
    }

    fn sweep_uploads(&mut self, ctx: &mut Context<Self>) {
        if self.catalog().uploads().len() == 0 && self.catalog().needs().is_empty() {
            return;
        }
        let frameworks = self.catalog().needs().keys();
        let ended = frameworks.filter(|id| self.cluster.framework(id).is_none());
        for id in ended.cloned().collect::<Vec<_>>() {
            drop(self.change_catalog(CatalogChange::Need(id, SortedSet::new())));
        }
        let Some(mut needed) = needed(self.catalog(), &self.cluster, self.is_learning()) else {
            return;
        };
        needed.extend(self.uploading.replication.arriving());
        let (catalog, now_ms) = (self.catalog(), unix_ms());
        let all = catalog.uploads();
        let used = all.filter(|record| needed.contains(&record.key()));
        let renewed = retention::renewed(used, NEEDED_MS, now_ms);
        let expired = retention::expired(catalog, &Some(needed), now_ms);
        drop(self.change_catalog(CatalogChange::Put(renewed)));
        drop(self.remove_uploads(expired, ctx));
    }

    /// Confirms the uploads that are on a majority of the masters, and ends stalled transfers.
    fn finish_transfers(&mut self, ctx: &mut Context<Self>) {
        let now = self.upload_time();
        for (number, outcome) in self.uploading.replication.finished(now) {
            let Some(transfer) = self.uploading.transfers.remove(&number) else {
                continue;
            };
            match outcome {
                Ok(upload) => {
                    let record = UploadRecord {
                        upload,
                        by: transfer.change.operator(),
                        used_ms: now.unix_ms,
                    };
                    let stored = self.change_catalog(CatalogChange::Put(vec![record]));
                    ctx.defer(stored, move |_, stored, _| {
                        transfer.end(stored.map_err(|_| UploadRefusal::Busy));
                    });
                }
                Err(refusal) => transfer.end(Err(refusal)),
            }
        }
    }

    /// Runs while there are transfers.
    fn tick_transfers(&mut self, ctx: &mut Context<Self>) {
        self.finish_transfers(ctx);
        let Uploading { transfers, replication, .. } = &mut self.uploading;
        transfers.retain(|number, _| replication.is_running(*number));
        let waiting = transfers.values_mut().flat_map(|it| it.waiting.drain(..));
        waiting.for_each(|answer| answer.send(Ok(Progress::Copying)));
        // Its last report may have crossed the end of a transfer.
        self.request_report(ctx.upid().address());
        self.uploading.is_ticking = false;
        self.watch_transfers(ctx);
    }

    fn watch_transfers(&mut self, ctx: &mut Context<Self>) {
        if !self.uploading.transfers.is_empty() && !self.uploading.is_ticking {
            self.uploading.is_ticking = true;
            ctx.after(TICK, Self::tick_transfers);
        }
    }

    /// Answers the keepers that have work now.
    fn wake_keepers(&mut self, ctx: &mut Context<Self>) {
        for (keeper, (number, answer)) in std::mem::take(&mut self.uploading.reports) {
            if let Some(answer) = self.give_orders(keeper, answer, ctx) {
                self.uploading.reports.insert(keeper, (number, answer));
            }
        }
    }

    /// Answers a keeper if it has work. Otherwise returns the answer.
    fn give_orders(
        &mut self,
        keeper: SocketAddr,
        answer: KeeperAnswer,
        ctx: &mut Context<Self>,
    ) -> Option<KeeperAnswer> {
        let now = self.upload_time();
        let catalog = self.registrar.registry().uploads();
        let mut orders = KeeperOrders::default();
        orders.copy = self.uploading.replication.missing_files(keeper, catalog);
        let surplus = self.uploading.replication.surplus(keeper, catalog, now);
        if surplus.is_empty() && orders.copy.is_empty() {
            return Some(answer);
        }
        if surplus.is_empty() {
            answer.send(Ok(orders));
            return None;
        }
        let fenced = self.change_catalog(CatalogChange::Fence(now.unix_ms));
        ctx.defer(fenced, move |this, fenced, _| {
            let (now, catalog) = (this.upload_time(), this.registrar.registry().uploads());
            if fenced.is_ok() {
                let replication = &mut this.uploading.replication;
                orders.delete = replication.order_deletion((keeper, &surplus), catalog, now);
            }
            answer.send(Ok(orders));
        });
        None
    }

    /// Keeps the answer to a keeper until it has work, or has to report again.
    fn delay_orders(&mut self, keeper: SocketAddr, answer: KeeperAnswer, ctx: &mut Context<Self>) {
        self.uploading.reported += 1;
        let number = self.uploading.reported;
        self.uploading.reports.insert(keeper, (number, answer));
        ctx.after(REPORT_DELAY, move |this, ctx| {
            let report = this.uploading.reports.get(&keeper);
            if report.is_some_and(|(latest, _)| *latest == number) {
                this.request_report(keeper);
            }
            this.finish_transfers(ctx);
        });
    }

    /// Answers a waiting keeper without work, so that it reports again.
    fn request_report(&mut self, keeper: SocketAddr) {
        if let Some((_, answer)) = self.uploading.reports.remove(&keeper) {
            answer.send(Ok(KeeperOrders::default()));
        }
    }
}

impl OpenTransfer {
    /// Records the outcome in the audit log, and answers the clients.
    fn end(self, outcome: Result<(), UploadRefusal>) {
        let logged = outcome.clone().map_err(ChangeError::Upload);
        self.change.logged(|_| {}).finish(logged);
        for answer in self.waiting {
            answer.send(outcome.clone().map(|()| Progress::Stored));
        }
    }
}

/// Returns each upload that a framework lists, or that one of its tasks names, with that framework.
fn users<'a>(
    catalog: &'a Catalog,
    cluster: &'a crate::cluster::ClusterState,
) -> impl Iterator<Item = (UploadKey, &'a FrameworkId)> {
    cluster.frameworks().flat_map(move |framework| {
        let listed = catalog.listed_by(&framework.id, &framework.info.roles);
        let tasks = framework.tasks().chain(framework.unreachable_tasks());
        let tasks = tasks.filter(|entry| !entry.task.state.is_terminal());
        let named = tasks.flat_map(|entry| {
            let digests = entry.task.uploads.iter();
            digests.filter_map(|digest| catalog.for_task(*digest, &entry.task.role))
        });
        listed.into_iter().chain(named).map(move |record| (record.key(), &framework.id))
    })
}

/// Returns the uploads that must not be removed. `is_learning`: agents have not reported their tasks yet.
fn needed(catalog: &Catalog, cluster: &crate::cluster::ClusterState, is_learning: bool) -> Needed {
    (!is_learning).then(|| users(catalog, cluster).map(|(key, _)| key).collect::<SortedSet<_>>())
}
