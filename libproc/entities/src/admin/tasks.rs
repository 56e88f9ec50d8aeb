//! Reads the [queue of tasks](crate::forms::task), and reports their progress to their entities.

use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use state::{StorageError, Version};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::forms::key::unescape;
use crate::forms::overflow;
use crate::forms::record::{self, Names, RECORDS, decode, set};
use crate::forms::task::{QUEUE, RUNNER, STOPPED, Starter, TASKS, entry_name, stopped_id};
use crate::forms::work::{StoredWork, name};
use crate::host::store::Store;
use crate::node::joining::try_join_all;
use crate::routing::followers::{Following, Stored, followers};
use crate::routing::protocol::{BegunAttempt, ReportStatus, ReportTask};
use crate::storage::lease::is_over;

/// Timeout for reaching the entity of a task.
const REPORT: Duration = Duration::from_secs(3);

/// A task in the queue.
#[doc(hidden)]
pub struct StoredTask {
    pub id: String,
    /// Its entity, as `KIND/KEY`.
    pub entity: String,
    /// The name that the entity has given it.
    pub name: Option<String>,
    /// The encoded command.
    pub body: Vec<u8>,
    /// Number of the last attempt that was reported. 0: none was.
    pub attempts: u32,
    /// Machine of that attempt.
    pub hostname: Option<String>,
    /// True if a method receives its statuses.
    pub is_watched: bool,
}

/// The right of a host without a cluster to run the tasks of its program.
#[doc(hidden)]
#[derive(Default)]
pub struct TaskClaim {
    /// The lease under which the host last had that right. `None`: it did not have it.
    lease: Option<String>,
}

/// Changes whenever an entity changes a queue. A report can be lost.
#[doc(hidden)]
pub struct TaskChanges {
    pub changed: watch::Receiver<()>,
    follower: (Node, Pid<Following>),
}

impl Drop for TaskChanges {
    fn drop(&mut self) {
        self.follower.0.terminate(&self.follower.1);
    }
}

/// Follows the reports with this topic.
struct Follower(watch::Sender<()>, String);

impl Actor for Follower {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if let Err(error) = ctx.node().join(&followers(&self.1), ctx.upid()) {
            tracing::error!(%error, topic = self.1, "cannot follow a queue");
        }
        self.0.send_replace(());
    }
}

impl Process for Follower {
    type Protocol = Following;
    const STARTS_TRACES: bool = false;
}

impl Handler<Stored> for Follower {
    type Result = ();
    fn handle(&mut self, _: Stored, _: &mut Context<Self>) {
        self.0.send_replace(());
    }
}

#[doc(hidden)]
impl Store {
    pub fn task_changes(&self) -> TaskChanges {
        self.changes_of_queue(QUEUE.to_owned())
    }

    pub(crate) fn changes_of_queue(&self, topic: String) -> TaskChanges {
        let (sender, changed) = watch::channel(());
        TaskChanges {
            changed,
            follower: (self.node().clone(), self.node().spawn_anonymous(Follower(sender, topic))),
        }
    }

    /// Returns the first ids of tasks after an id.
    pub async fn task_ids(&self, after: &str, most: usize) -> Result<Vec<String>, StorageError> {
        let names =
            self.entity_store().storage.names_after(TASKS, &entry_name(after), most).await?;
        Ok(names.iter().map(|name| name[TASKS.len()..].to_owned()).collect())
    }

    /// `None`: the task has ended or was cancelled.
    async fn starter_of(&self, id: &str) -> Result<Option<Starter>, StorageError> {
        let storage = &self.entity_store().storage;
        let entry = match storage.get(&entry_name(id)).await? {
            None => storage.get(&entry_name(&stopped_id(id))).await?,
            found => found,
        };
        entry
            .map(|entry| decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name)))
            .transpose()
    }

    /// Returns the original ids of the first stopped tasks.
    pub async fn stopped_task_ids(&self, most: usize) -> Result<Vec<String>, StorageError> {
        let ids = self.task_ids(STOPPED, most).await?;
        Ok(ids.iter().filter_map(|id| id.strip_prefix(STOPPED)).map(str::to_owned).collect())
    }

    pub async fn has_stopped_task(&self, id: &str) -> Result<bool, StorageError> {
        self.has_task(&stopped_id(id)).await
    }

    /// Returns false for a task that has ended, or was cancelled or stopped.
    pub async fn has_task(&self, id: &str) -> Result<bool, StorageError> {
        Ok(self.entity_store().storage.get(&entry_name(id)).await?.is_some())
    }

    /// Returns those of these tasks that still exist, in their order.
    pub fn tasks<'a>(
        &'a self,
        ids: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<StoredTask>, StorageError>> {
        Box::pin(async move {
            let store = self.entity_store();
            let starters = try_join_all(ids.iter().map(|id| self.starter_of(id))).await?;
            let variable_of = |Starter(kind, key, name): &Starter| match name {
                Some(name) => overflow::variable(&Names::new(kind, key).overflow(), name),
                None => Names::record(kind, key),
            };
            let variables = SortedSet::from_iter(starters.iter().flatten().map(variable_of));
            let entries =
                try_join_all(variables.iter().map(|name| store.storage.get(name))).await?;
            let mut found = SortedMap::new();
            for entry in entries.into_iter().flatten() {
                // The check of a version reports damaged variables. They must not block other tasks.
                let items = match entry.name.starts_with(RECORDS) {
                    true => record::read(Some(entry)).unwrap_or_default().work,
                    false => overflow::read(&entry).into_iter().collect(),
                };
                found.extend(
                    items.into_iter().filter_map(|(name, work)| {
                        Some((work.task_id()?.to_owned(), (name, work)))
                    }),
                );
            }
            let mut tasks = Vec::new();
            for (id, starter) in ids.iter().zip(&starters) {
                let Some(Starter(kind, key, _)) = starter else { continue };
                let Some((name, task @ StoredWork::Task { attempt, watch, .. })) = found.get(id)
                else {
                    continue;
                };
                let Some(action) = &task.action() else { continue };
                let (attempts, hostname) = attempt.clone().unzip();
                tasks.push(StoredTask {
                    id: id.clone(),
                    entity: format!("{kind}/{}", unescape(key)),
                    name: name::given(name).map(str::to_owned),
                    body: store
                        .whole_action(&Names::new(kind, key), action)
                        .await?
                        .0
                        .body
                        .into_vec(),
                    hostname,
                    attempts: attempts.unwrap_or(0),
                    is_watched: watch.is_some(),
                });
            }
            Ok(tasks)
        })
    }

    /// Tells the entity of a task that an attempt has begun, or that the task has ended with this encoded reply and has
    /// kept these files. Returns true once that is stored, or if the task no longer exists.
    pub async fn report_task(
        &self,
        id: &str,
        begun: Option<BegunAttempt>,
        exit: Option<Vec<u8>>,
        files: Vec<String>,
    ) -> bool {
        let Starter(kind, key, _) = match self.starter_of(id).await {
            Ok(Some(starter)) => starter,
            other => return other.is_ok(),
        };
        let exit = exit.map(Into::into);
        let report = ReportTask { key: key.clone(), id: id.to_owned(), begun, exit, files };
        let router = self.entity_store().router(self.node(), kind);
        router.ask_host_of(&key, report, Instant::now() + REPORT).await.is_ok()
    }

    /// Like [`report_task`](Store::report_task), for an encoded status. Returns false if a later one is stored.
    pub async fn report_status(&self, id: &str, status: Vec<u8>, time_ms: u64) -> bool {
        let Starter(kind, key, _) = match self.starter_of(id).await {
            Ok(Some(starter)) => starter,
            other => return other.is_ok(),
        };
        let report =
            ReportStatus { key: key.clone(), id: id.to_owned(), status: status.into(), time_ms };
        let router = self.entity_store().router(self.node(), kind);
        matches!(router.ask_host_of(&key, report, Instant::now() + REPORT).await, Ok((_, true)))
    }

    /// Returns true if no other host has run tasks since this one has [claimed](Store::claim_tasks) them. If this host
    /// has a new lease, as after an outage of the store, moves the claim to that lease.
    pub async fn holds_tasks(&self, claim: &mut TaskClaim) -> Result<bool, StorageError> {
        if self.is_exclusive() {
            return Ok(true);
        }
        let storage = &self.entity_store().storage;
        let Some(runner) = storage.get(RUNNER).await? else { return Ok(false) };
        let is_runner = |lease: &String| runner.value == lease.as_bytes();
        let was_held = claim.lease.as_ref().is_some_and(is_runner);
        let Some(lease) = self.lease_id() else { return Ok(was_held) };
        let moved = set(RUNNER, Version::fresh(), lease.clone(), Some(runner.version));
        let is_held = is_runner(&lease) || was_held && storage.commit(vec![moved]).await?;
        claim.lease = is_held.then_some(lease);
        Ok(is_held)
    }

    /// Makes this host the one that runs tasks as its own processes, unless another one is. Returns true if it is.
    pub async fn claim_tasks(&self) -> Result<bool, StorageError> {
        let (store, Some(lease)) = (self.entity_store(), self.lease_id()) else {
            return Ok(self.is_exclusive());
        };
        if self.is_exclusive() {
            return Ok(true);
        }
        let runner = store.storage.get(RUNNER).await?;
        match &runner {
            Some(runner) if runner.value == lease.as_bytes() => Ok(true),
            Some(runner) if !is_over(store, &String::from_utf8_lossy(&runner.value)).await? => {
                Ok(false)
            }
            _ => {
                store
                    .storage
                    .commit(vec![set(RUNNER, Version::fresh(), lease, runner.map(|it| it.version))])
                    .await
            }
        }
    }
}
