//! The conversation between a program and the *launcher* that runs its tasks: that of a cluster, or the local runner.
//!
//! The launcher sends a [`Report`] to any host, which compares it with the store and returns [`Orders`]. Hosts remember
//! nothing, so an answer may be lost, late or repeated. Only an answer ends a task, and silence never does.

use std::time::Duration;

use entities::__private::{BegunAttempt, StoredTask};
use entities::__private::{join_all, try_join_all};
use entities::{Level, Store};
use futures_util::future::join;
use serde::{Deserialize, Serialize};
use small_code::SortedSet;
use state::StorageError;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use values::Purpose;

use super::window::Window;
use super::{Choose, Exit, Offers, Started, Status, Task, Verdict};
use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};

pub use super::window::key;

/// Version of the messages. Fields with a default can be added without a new one.
pub const VERSION: u32 = 1;
/// The abilities of this release's launchers. Revision 1 adds [options](super::Options), statuses and stopped tasks.
/// Unlike another version, which hosts refuse, a lower revision only delays the tasks that need more.
pub const REVISION: u32 = 1;
/// Path of the exchange on the port of a host's node. It takes JSON by POST.
pub const PATH: &str = "/inspector/tasks";
/// Maximum time for which a host holds a report back while it has no orders.
pub const POLL: Duration = Duration::from_secs(5);
/// Maximum time for which offers wait for the scheduler of the program.
pub const CHOOSING: Duration = Duration::from_secs(2);
/// Time for which a launcher does not repeat an event that its entity has not received.
pub const UNDELIVERED: Duration = Duration::from_secs(10);
/// Maximum number of events in a report.
pub const EVENTS_MAX: usize = 256;
/// Maximum [size](Task::bytes) of the tasks in one answer. Its JSON has at most six times as many bytes.
pub const ADDED_BYTES_MAX: usize = 512 << 10;
/// Variable with the version of a deployed host, or of a worker.
pub const VERSION_VARIABLE: &str = "MARATHON_APP_VERSION";
/// Variable that makes the executable of the hosts a worker. Its value is the id of the task and then its
/// [`argv`](Task::argv), as a list in JSON.
pub const WORKER_VARIABLE: &str = "TEPUI_WORKER";
/// Variable with the time limit of a worker in milliseconds. Only set if its role has a maximum.
pub const LIMIT_VARIABLE: &str = "TEPUI_WORKER_LIMIT_MS";
/// Number of tasks that are read at once.
const READ_MAX: usize = 128;
/// Number of stopped tasks that are listed at once.
const STOPPED_MAX: usize = 1000;

type Stored<T> = std::result::Result<T, StorageError>;

/// What a launcher knows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub version: u32,
    /// See [`REVISION`]. 0 in release 0.1.7.
    pub revision: u32,
    /// Time of the report, in milliseconds since 1970. Keeps a late status from replacing a newer one.
    pub time_ms: u64,
    /// The value of [`Orders::stopped`] that the launcher has last obeyed.
    pub stopped: Vec<String>,
    /// Ids of the tasks that it has never launched.
    pub waiting: Vec<String>,
    /// Ids of its other tasks, also of those that have ended.
    pub begun: Vec<String>,
    /// Ids of the forgotten tasks that it is still stopping. A restored store may have them again.
    pub stopping: Vec<String>,
    pub events: Vec<Event>,
    /// [Size](Task::bytes) of the further tasks that it accepts.
    pub room_bytes: usize,
    /// `None`: no offer waits for the scheduler of the program.
    pub offers: Option<Offers>,
}

/// News about a task that its entity has not confirmed yet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Event {
    pub id: String,
    pub started: Option<Started>,
    /// The status of a [watched](Added::is_watched) task. `None`: it has not changed. Ignored beside an exit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    pub exit: Option<Exit>,
}

/// What a launcher should change.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Orders {
    /// Ids of the events that are stored.
    pub confirmed: Vec<String>,
    /// Tasks that no longer exist. They are killed.
    pub forgotten: Vec<String>,
    /// Tasks that their entities have stopped, until their exits are stored. The launcher kills those on machines and
    /// reports their exits, and forgets those that wait.
    pub stopped: Vec<String>,
    /// True if tasks wait for a launcher with a higher [`REVISION`].
    pub needs_upgrade: bool,
    /// Waiting tasks that have left the window. No effect on one that was launched meanwhile.
    pub withdrawn: Vec<String>,
    pub added: Vec<Added>,
    /// True if only the scheduler of the program places tasks.
    pub has_scheduler: bool,
    /// Ids of tasks, each with the number of its offer. The rest of the reported offers is declined.
    pub accepted: Vec<(String, u64)>,
    /// The tasks that the host has ended as invalid, for the page of a program without a cluster.
    #[serde(skip)]
    pub invalid: Vec<(Added, Exit)>,
}

/// A task that the launcher did not know.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Added {
    pub id: String,
    /// `KIND/KEY`.
    pub entity: String,
    /// It does not start while another task with the same entity and name runs. `None`: it has no name.
    pub name: Option<String>,
    pub task: Task,
    /// Number of the attempts that another launcher has begun.
    pub attempts: u32,
    /// True if a method receives its statuses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_watched: bool,
}

impl Report {
    /// Returns the first of these stopped tasks that the launcher neither has nor will start. Their absence alone does
    /// not show that, because the report may be older than their launch.
    fn without_attempt(&self, stopped: &[String]) -> Vec<String> {
        let mut obeyed = SortedSet::from_iter(&self.stopped);
        for id in self.waiting.iter().chain(&self.begun).chain(&self.stopping) {
            obeyed.remove(id);
        }
        stopped.iter().filter(|id| obeyed.contains(id)).take(EVENTS_MAX).cloned().collect()
    }
}

impl Added {
    /// Returns the lowest [`REVISION`] of a launcher that can run it.
    pub fn revision(&self) -> u32 {
        let has_kept_input = self.task.files.iter().any(|it| it.starts_with(super::files::SCHEME));
        u32::from(self.is_watched || has_kept_input || !self.task.options.is_empty())
    }

    /// Returns `KIND/KEY/NAME`, or `KIND/KEY` if it has no name. Keys and names can contain slashes.
    pub fn path(&self) -> String {
        match &self.name {
            Some(name) => format!("{}/{name}", self.entity),
            None => self.entity.clone(),
        }
    }

    /// Returns its entity, and its name or an empty text.
    pub fn names(&self) -> (&str, &str) {
        (&self.entity, self.name.as_deref().unwrap_or_default())
    }

    /// Returns its size in the window of a launcher, in bytes.
    pub fn bytes(&self) -> usize {
        self.task.bytes() + self.id.len() + self.entity.len() + self.names().1.len()
    }

    /// Returns the variables that the attempt with this number gets besides those of its task.
    pub fn variables(&self, attempt: u32) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("TEPUI_TASK_KEY", key(&self.id).to_owned()),
            ("TEPUI_TASK_ATTEMPT", attempt.to_string()),
            ("TEPUI_TASK_CPUS", self.task.cpus.to_string()),
        ];
        if self.task.worker.is_some() {
            let words = Vec::from_iter([&self.id].into_iter().chain(&self.task.argv));
            variables.push((WORKER_VARIABLE, serde_json::json!(words).to_string()));
        }
        variables
    }
}

impl Orders {
    /// Returns true if they change nothing for the launcher that has sent this report.
    pub(crate) fn is_empty_for(&self, report: &Report) -> bool {
        let lists = [&self.confirmed, &self.forgotten, &self.withdrawn];
        lists.iter().all(|list| list.is_empty())
            && self.added.is_empty()
            && self.stopped == report.stopped
    }
}

/// Returns the id of an event once its entity has stored it. `time_ms` is that of its report.
async fn deliver(store: &Store, event: &Event, time_ms: u64) -> Option<String> {
    let Event { id, started, status, exit } = event;
    let begun = started.as_ref().map(|started| {
        let reply = values::encode(started, Purpose::Reply)?;
        Ok::<_, values::Error>(BegunAttempt {
            number: started.attempt,
            hostname: started.hostname.clone(),
            reply,
        })
    });
    let status = status.as_ref().filter(|_| exit.is_none());
    let files = Vec::from_iter(exit.iter().flat_map(|exit| exit.files.values().cloned()));
    let exit = exit.as_ref().map(|exit| match store.level() >= Level::Four {
        true => values::encode(exit, Purpose::Reply),
        false => values::encode(&exit.clone().for_level_three(), Purpose::Reply),
    });
    let (begun, exit) = (begun.transpose().ok()?, exit.transpose().ok()?);
    if (begun.is_some() || exit.is_some()) && !store.report_task(id, begun, exit, files).await {
        return None;
    }
    if let Some(status) = status {
        let status = values::encode(status, Purpose::Reply).ok()?;
        store.report_status(id, status, time_ms).await.then_some(())?;
    }
    Some(id.clone())
}

/// Ends a task that is on no machine. Returns false after a failure: the next comparison then finds it again.
async fn end(store: &Store, id: String, exit: Exit) -> bool {
    deliver(store, &Event { id, started: None, status: None, exit: Some(exit) }, 0).await.is_some()
}

async fn accepted(client: &Client, offers: Option<Offers>) -> Vec<(String, u64)> {
    let Some(offers) = offers else { return Vec::new() };
    match super::choice(client, offers).await {
        Some(Ok(offers)) => offers.into_accepted(),
        Some(Err(error)) => {
            tracing::warn!(?error, "the scheduler has failed, so its offers are declined");
            Vec::new()
        }
        None => Vec::new(),
    }
}

/// Adds tasks to the orders until they fill the room of the launcher, and ends those that are invalid.
async fn add(store: &Store, ids: &[String], report: &Report, orders: &mut Orders) -> Stored<()> {
    let mut room_bytes = report.room_bytes.min(ADDED_BYTES_MAX);
    for ids in ids.chunks(READ_MAX) {
        let mut invalid = Vec::new();
        let mut is_full = false;
        for stored in store.tasks(ids).await? {
            let StoredTask { id, entity, name, body, attempts, is_watched, .. } = stored;
            // A host of the version that has stored it can read it.
            let Ok(task) = values::decode::<Task>(&body) else { continue };
            let added = Added { id, entity, name, task, attempts, is_watched };
            if let Some(reason) = added.task.mistake() {
                let exit = Exit::new(Verdict::Invalid, reason);
                invalid.push(async move {
                    end(store, added.id.clone(), exit.clone()).await.then_some((added, exit))
                });
            } else if added.revision() > report.revision {
                orders.needs_upgrade = true;
            } else if let Some(left) = room_bytes.checked_sub(added.bytes()) {
                room_bytes = left;
                orders.added.push(added);
            } else {
                is_full = true;
                break;
            }
        }
        orders.invalid.extend(join_all(invalid).await.into_iter().flatten());
        if is_full {
            break;
        }
    }
    Ok(())
}

async fn fill(window: &mut Window<'_>, store: &Store) -> Stored<()> {
    let mut next = Some(window.start.clone());
    while let Some(after) = next {
        let size = window.page_size();
        next = window.add(store.task_ids(&after, size).await?, size);
    }
    Ok(())
}

/// Returns the ids of the tasks with the highest priority and age, and whether there are more.
pub(crate) async fn first_tasks(store: &Store, most: usize) -> Stored<(Vec<String>, bool)> {
    let mut window = Window::new(&[], &[], 0);
    fill(&mut window, store).await?;
    let ids = window.ids();
    Ok((ids.iter().take(most).map(|id| (*id).to_owned()).collect(), ids.len() > most))
}

/// Returns the orders for the tasks that must end. `unseen` are the begun tasks that were not found in the queue.
async fn endings(store: &Store, unseen: &SortedSet<&str>, revision: u32) -> Stored<Orders> {
    let mut orders = Orders::default();
    let found = try_join_all(unseen.iter().map(|id| store.has_task(id))).await?;
    let missing = Vec::from_iter(
        unseen.iter().zip(found).filter_map(|(id, is_found)| (!is_found).then_some(*id)),
    );
    // Read last, so that a task which is stopped meanwhile does not count as forgotten.
    let mut stopped = SortedSet::from_iter(store.stopped_task_ids(STOPPED_MAX).await?);
    if revision == 0 {
        // Such a launcher can kill a task, but cannot confirm its end.
        orders.needs_upgrade = !stopped.is_empty();
        stopped.clear();
    } else if stopped.len() == STOPPED_MAX {
        let found = try_join_all(missing.iter().map(|id| store.has_stopped_task(id))).await?;
        let further = missing.iter().zip(found).filter(|(_, is_found)| *is_found);
        stopped.extend(further.map(|(id, _)| (*id).to_owned()));
    }
    orders
        .forgotten
        .extend(missing.into_iter().filter(|id| !stopped.contains(*id)).map(str::to_owned));
    orders.stopped.extend(stopped);
    Ok(orders)
}

/// Compares the tasks of a launcher with the store.
async fn compare(store: &Store, report: &Report) -> Stored<Orders> {
    let mut window = Window::new(&report.waiting, &report.begun, libproc::env::unix_ms());
    fill(&mut window, store).await?;
    let mut orders = endings(store, &window.unseen, report.revision).await?;
    let ended = report.without_attempt(&orders.stopped);
    join_all(ended.into_iter().map(|id| end(store, id, Exit::stopped()))).await;
    let stopping = SortedSet::from_iter(report.stopping.iter().map(String::as_str));
    let mut withdrawn = SortedSet::from_iter(report.waiting.iter().map(String::as_str));
    let unknown =
        window.ids().into_iter().filter(|id| !withdrawn.remove(id) && !stopping.contains(id));
    let unknown = Vec::from_iter(unknown.map(str::to_owned));
    orders.withdrawn.extend(withdrawn.into_iter().map(str::to_owned));
    add(store, &unknown, report, &mut orders).await?;
    Ok(orders)
}

/// Answers a report at once.
pub(crate) async fn answer(client: &Client, report: &mut Report) -> Result<Orders> {
    let (store, offers) = (client.store(), report.offers.take());
    let delivered =
        join_all(report.events.iter().map(|event| deliver(store, event, report.time_ms)));
    let (confirmed, accepted) = join(delivered, accepted(client, offers)).await;
    Ok(Orders {
        confirmed: confirmed.into_iter().flatten().collect(),
        accepted,
        has_scheduler: client.shared().optional::<Choose>().is_some(),
        ..compare(store, report).await.map_err(Failure::unavailable)?
    })
}

/// Answers the report of a cluster's launcher. If it has no news, waits up to [`POLL`] for orders.
///
/// # Errors
/// If the report has another version, or the store cannot be read.
pub async fn poll(
    client: &Client,
    mut changed: watch::Receiver<()>,
    mut report: Report,
) -> Result<Orders> {
    if report.version != VERSION {
        let text =
            "the scheduler of services and this program differ too much: build the program again";
        return Err(Failure::bad_request(text));
    }
    let (until, has_news) =
        (Instant::now() + POLL, !report.events.is_empty() || report.offers.is_some());
    loop {
        changed.mark_unchanged();
        let orders = answer(client, &mut report).await?;
        if has_news
            || !orders.is_empty_for(&report)
            || !matches!(timeout_at(until, changed.changed()).await, Ok(Ok(())))
        {
            return Ok(orders);
        }
    }
}

#[cfg(test)]
mod tests;
