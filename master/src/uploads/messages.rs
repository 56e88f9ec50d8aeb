//! Messages of clients, schedulers, agents and keepers about uploads.

use std::time::Duration;

use api::access::{Object, Permission};
use api::authority::{NotAllowed, Requester};
use api::master::{FetchUpload, FindUploads, GetUploads, LocateUpload, RemoveUpload};
use api::master::{ReadUpload, ReportUploads, SendUpload, SetUploads};
use api::uploads::{KeeperOrders, Location, MAX_UPLOADS, Piece, Progress, ReadPiece};
use api::uploads::{UploadList, UploadRefusal, UploadSummary};
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use types::{Role, UploadDigest};

use super::replication::Step;
use super::retention::{self, Limit, REQUESTED_MS};
use super::{ClientAnswer, OpenTransfer, needed, users};
use crate::audit::Action;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::registry::{CatalogChange, UploadKey, UploadRecord};

/// Maximum number of clients that wait for one transfer. Further ones ask again.
const WAITING_MAX: usize = 64;
/// Time limit for a piece from a keeper.
const PIECE_WITHIN: Duration = Duration::from_secs(3);

fn not_allowed(refused: NotAllowed) -> UploadRefusal {
    UploadRefusal::NotAllowed(refused.to_string())
}

fn check_count(digests: &[UploadDigest]) -> Result<(), UploadRefusal> {
    if digests.len() <= MAX_UPLOADS {
        return Ok(());
    }
    let why = format!("it names more than {MAX_UPLOADS} uploads");
    Err(UploadRefusal::Invalid(why))
}

fn sees(viewer: &Requester, role: &Role) -> bool {
    viewer.sees(Permission::ViewRoles, &Object::of(role))
}

impl Handler<FindUploads> for MasterProcess {
    type Result = Later<Result<Vec<UploadDigest>, UploadRefusal>>;
    fn handle(&mut self, message: FindUploads, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let FindUploads { role, digests } = message;
        let checked = self.check_uploader(&self.requester(ctx), &role);
        if let Err(refusal) = checked.and_then(|()| check_count(&digests)) {
            answer.send(Err(refusal));
            return later;
        }
        let (catalog, now) = (self.catalog(), self.upload_time());
        let (found, missing): (Vec<UploadDigest>, _) = digests.into_iter().partition(|digest| {
            catalog.get(*digest, &role).is_some()
                && self.uploading.replication.is_safe(*digest, now)
        });
        let found = found.iter().filter_map(|it| catalog.get(*it, &role));
        let renewed = retention::renewed(found, REQUESTED_MS, now.unix_ms);
        let stored = self.change_catalog(CatalogChange::Put(renewed));
        ctx.defer(stored, move |_, stored, _| {
            answer.send(stored.map(|()| missing).map_err(|_| UploadRefusal::Busy));
        });
        later
    }
}

impl Handler<SendUpload> for MasterProcess {
    type Result = Later<Result<Progress, UploadRefusal>>;
    fn handle(&mut self, message: SendUpload, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        match self.take_piece(&message, ctx) {
            Err(refusal) => answer.send(Err(refusal)),
            Ok(Step::Expect(offset)) => answer.send(Ok(Progress::Next(offset))),
            Ok(Step::Await(number)) => self.await_copies(number, answer, ctx),
            Ok(Step::Write { number, remove, takes_piece, is_last }) => {
                if !remove.is_empty() {
                    drop(self.remove_uploads(remove, ctx));
                }
                let SendUpload { upload, piece, .. } = message;
                let piece = if takes_piece { piece.0 } else { Vec::new() };
                let files = &self.uploading.files;
                if let Some(transfer) = self.uploading.transfers.get_mut(&number) {
                    let create = || files.create(upload.digest, upload.size);
                    let file = transfer.file.get_or_insert_with(create);
                    ctx.defer(file.append(piece, is_last), move |this, written, ctx| {
                        this.piece_written(number, written, answer, ctx);
                    });
                }
            }
        }
        later
    }
}

impl MasterProcess {
    /// Checks that a client may send uploads in a role. Only a refusal is audited.
    fn check_uploader(&self, client: &Requester, role: &Role) -> Result<(), UploadRefusal> {
        let permitted = self.permit(client, Action::Upload(role.clone(), None));
        permitted.map(drop).map_err(not_allowed)
    }

    /// Decides about a piece, and opens its transfer if that is new.
    fn take_piece(
        &mut self,
        message: &SendUpload,
        ctx: &mut Context<Self>,
    ) -> Result<Step, UploadRefusal> {
        let (upload, client) = (&message.upload, self.requester(ctx));
        let action = Action::Upload(upload.role.clone(), Some(upload.clone()));
        let change = self.permit(&client, action).map_err(not_allowed)?;
        let (now, is_learning) = (self.upload_time(), self.is_learning());
        let (catalog, cluster) = (self.registrar.registry().uploads(), &self.cluster);
        let limit = Limit::of(&upload.role, self.registrar.registry().quotas());
        let step = self.uploading.replication.piece(
            (upload, limit.as_ref()),
            (message.offset, message.piece.0.len()),
            (catalog, || needed(catalog, cluster, is_learning)),
            now,
        );
        match step {
            Ok(Step::Write { number, .. } | Step::Await(number)) => {
                let transfer = self.uploading.transfers.entry(number);
                transfer.or_insert(OpenTransfer { file: None, change, waiting: Vec::new() });
                self.watch_transfers(ctx);
                step
            }
            Ok(Step::Expect(_)) | Err(UploadRefusal::Busy) => step,
            Err(mut refusal) => {
                if let UploadRefusal::Full { largest, .. } = &mut refusal {
                    largest.retain(|(role, _)| sees(&client, role));
                }
                let failed = Err(ChangeError::Upload(refusal.clone()));
                change.logged(|_| {}).finish(failed);
                Err(refusal)
            }
        }
    }

    fn piece_written(
        &mut self,
        number: u64,
        written: Result<(), UploadRefusal>,
        answer: ClientAnswer,
        ctx: &mut Context<Self>,
    ) {
        if let Err(refusal) = written {
            self.uploading.replication.abort(number);
            if let Some(transfer) = self.uploading.transfers.remove(&number) {
                transfer.end(Err(refusal.clone()));
            }
            return answer.send(Err(refusal));
        }
        let now = self.upload_time();
        match self.uploading.replication.written(number, now) {
            Some(Progress::Copying) => {
                // The keeper of this master reports the new file.
                self.request_report(ctx.upid().address());
                self.await_copies(number, answer, ctx);
            }
            Some(progress) => answer.send(Ok(progress)),
            None => answer.send(Err(UploadRefusal::Busy)),
        }
    }

    /// Answers a client when its upload is stored, or at the next tick.
    fn await_copies(&mut self, number: u64, answer: ClientAnswer, ctx: &mut Context<Self>) {
        match self.uploading.transfers.get_mut(&number) {
            Some(transfer) if transfer.waiting.len() < WAITING_MAX => transfer.waiting.push(answer),
            Some(_) | None => answer.send(Err(UploadRefusal::Busy)),
        }
        self.finish_transfers(ctx);
    }

    /// Returns the names of the frameworks that need each upload. Those that the viewer may not see are not named.
    fn upload_users(&self, viewer: &Requester) -> SortedMap<UploadKey, Vec<String>> {
        let users = users(self.catalog(), &self.cluster).collect::<SortedSet<_>>();
        let mut names: SortedMap<UploadKey, Vec<String>> = SortedMap::new();
        for (key, id) in users {
            let shown = self.cluster.framework(id);
            let shown = shown.filter(|_| self.shows(viewer, id));
            let name = shown.map_or("another framework", |it| it.info.name.as_str());
            names.entry(key).or_default().push(name.to_owned());
        }
        names
    }

    /// Returns the uploads that a client may see.
    fn upload_list(&self, viewer: &Requester) -> Result<UploadList, UploadRefusal> {
        let replication = &self.uploading.replication;
        if self.catalog().uploads().len() > 0 && replication.is_settling(self.upload_time()) {
            return Err(UploadRefusal::Busy);
        }
        let users = self.upload_users(viewer);
        let summary = |record: &UploadRecord| {
            let (upload, by) = (record.upload.clone(), record.by.clone());
            let mut summary = UploadSummary::new(upload, by, record.used_ms);
            let digest = record.upload.digest;
            summary.copies = replication.copies(digest);
            summary.needed_by = users.get(&record.key()).cloned().unwrap_or_default();
            summary
        };
        let all = self.catalog().uploads();
        let seen = all.filter(|record| sees(viewer, &record.upload.role));
        let mut list = UploadList::default();
        list.uploads = seen.map(summary).collect();
        (list.room, list.masters) = (replication.room, replication.masters());
        list.problems = replication.problems().collect();
        Ok(list)
    }

    /// Returns a list with at least the uploads that no master has. Finding the users of uploads reads all tasks.
    pub(crate) fn uploads_without_copies(&self, viewer: &Requester) -> UploadList {
        let replication = &self.uploading.replication;
        let mut all = self.catalog().uploads();
        let is_any_lost = all.any(|record| replication.copies(record.upload.digest) == 0);
        let list = (is_any_lost || replication.problems().next().is_some())
            .then(|| self.upload_list(viewer));
        list.and_then(Result::ok).unwrap_or_default()
    }

    /// Checks that an upload exists, and that nothing needs it.
    fn check_removal(
        &self,
        client: &Requester,
        RemoveUpload { role, digest }: &RemoveUpload,
    ) -> Result<(), UploadRefusal> {
        let (role, digest) = (role.clone(), *digest);
        if self.catalog().get(digest, &role).is_none() {
            return Err(UploadRefusal::Unknown { role, digest });
        }
        let key = (digest, role);
        if let Some(users) = self.upload_users(client).remove(&key) {
            return Err(UploadRefusal::Needed(users));
        }
        if self.uploading.replication.arriving().any(|it| it == key) {
            return Err(UploadRefusal::Busy);
        }
        Ok(())
    }

    /// Returns where the upload that a task of a role may name can be read.
    pub(crate) fn locate(
        &mut self,
        digest: UploadDigest,
        role: Role,
    ) -> Result<Location, UploadRefusal> {
        let record = self.catalog().for_task(digest, &role);
        let size = record.map(|record| record.upload.size);
        let size = size.ok_or(UploadRefusal::Unknown { role, digest })?;
        let now = self.upload_time();
        match self.uploading.replication.locate(digest, size) {
            Some(location) => Ok(location),
            None if self.uploading.replication.is_settling(now) => Err(UploadRefusal::Busy),
            None => Err(UploadRefusal::Lost(digest)),
        }
    }
}

impl Handler<RemoveUpload> for MasterProcess {
    type Result = Later<Result<(), UploadRefusal>>;
    fn handle(&mut self, message: RemoveUpload, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let client = self.requester(ctx);
        let action = Action::RemoveUpload(message.role.clone(), message.digest);
        let done = match self.permit(&client, action) {
            Ok(change) => change.logged(move |outcome| {
                answer.send(outcome.map_err(|error| match error {
                    ChangeError::Upload(refusal) => refusal,
                    _ => UploadRefusal::Busy, // another master leads
                }));
            }),
            Err(refused) => {
                answer.send(Err(not_allowed(refused)));
                return later;
            }
        };
        match self.check_removal(&client, &message) {
            Ok(()) => {
                let stored = self.remove_uploads(vec![(message.digest, message.role)], ctx);
                ctx.defer(stored, |_, stored, _| done.finish(stored.map_err(Into::into)));
            }
            Err(refusal) => done.finish(Err(ChangeError::Upload(refusal))),
        }
        later
    }
}

impl Handler<GetUploads> for MasterProcess {
    type Result = Reply<Result<UploadList, UploadRefusal>>;
    fn handle(&mut self, _: GetUploads, ctx: &mut Context<Self>) -> Self::Result {
        self.finish_transfers(ctx);
        Reply(self.upload_list(&self.requester(ctx)))
    }
}

impl Handler<LocateUpload> for MasterProcess {
    type Result = Reply<Result<Location, UploadRefusal>>;
    fn handle(&mut self, message: LocateUpload, ctx: &mut Context<Self>) -> Self::Result {
        let LocateUpload { role, digest } = message;
        let action = Action::ReadUpload(digest);
        let permitted = self.permit(&self.requester(ctx), action);
        Reply(permitted.map_err(not_allowed).and_then(|change| {
            let location = self.locate(digest, role)?;
            change.done();
            Ok(location)
        }))
    }
}

impl Handler<ReadUpload> for MasterProcess {
    type Result = Later<Result<Piece, UploadRefusal>>;
    fn handle(&mut self, message: ReadUpload, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let ReadUpload { role, digest, offset } = message;
        let checked = self.check_uploader(&self.requester(ctx), &role);
        let location = checked.and_then(|()| self.locate(digest, role));
        let node = ctx.node().clone();
        let read = async move {
            for (keeper, ticket) in location?.sources {
                let request = ReadPiece { digest, ticket, offset, length: None };
                if let Ok(Ok(piece)) = node.ask_within(&keeper, request, PIECE_WITHIN).await {
                    return Ok(piece);
                }
            }
            Err(UploadRefusal::Busy)
        };
        ctx.defer(read, move |_, piece, _| answer.send(piece));
        later
    }
}

impl Handler<FetchUpload> for MasterProcess {
    type Result = Reply<Result<Location, UploadRefusal>>;
    fn handle(&mut self, message: FetchUpload, ctx: &mut Context<Self>) -> Self::Result {
        if !self.authorize_agent(&message.agent_id, "FetchUpload", ctx) {
            return Reply(Err(UploadRefusal::Busy));
        }
        let framework = self.cluster.framework(&message.framework_id);
        let task = framework.and_then(|framework| framework.task(&message.task_id));
        let task = task.filter(|task| task.agent_id == message.agent_id);
        Reply(match task.map(|task| task.role.clone()) {
            Some(role) => self.locate(message.digest, role),
            None => Err(UploadRefusal::Busy), // the agent has not reported the task yet
        })
    }
}

impl Handler<SetUploads> for MasterProcess {
    type Result = Later<Result<(), UploadRefusal>>;
    fn handle(&mut self, message: SetUploads, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let (id, caller) = (message.framework_id, ctx.sender().cloned());
        let known = self.authorize_framework(&id, "SetUploads", caller.as_ref(), ctx);
        let checked = known.map(drop).ok_or(UploadRefusal::Busy);
        match checked.and_then(|()| check_count(&message.digests)) {
            Ok(()) => {
                let digests = message.digests.into_iter().collect::<SortedSet<_>>();
                let stored = self.change_catalog(CatalogChange::Need(id, digests));
                ctx.defer(stored, move |_, stored, _| {
                    answer.send(stored.map_err(|_| UploadRefusal::Busy));
                });
            }
            Err(refusal) => answer.send(Err(refusal)),
        }
        later
    }
}

impl Handler<ReportUploads> for MasterProcess {
    type Result = Later<Result<KeeperOrders, UploadRefusal>>;
    fn handle(&mut self, message: ReportUploads, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let sender = self.requester(ctx);
        if !sender.is_node()
            && let Err(refused) = sender.check_operator()
        {
            answer.send(Err(not_allowed(refused)));
            return later;
        }
        let keeper = message.report.keeper.upid().address();
        let is_idle = message.report.copying.is_empty();
        let now = self.upload_time();
        self.uploading.reports.remove(&keeper);
        self.uploading.replication.report(message.report, now);
        self.finish_transfers(ctx);
        self.wake_keepers(ctx);
        match self.give_orders(keeper, answer, ctx) {
            Some(answer) if is_idle => self.delay_orders(keeper, answer, ctx),
            Some(answer) => answer.send(Ok(KeeperOrders::default())),
            None => {}
        }
        later
    }
}
