//! Storages that are slow, stall and lose answers, with faults that the simulation must find.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _, pending};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use tokio::time::sleep;

type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

/// Each fault has the effect of a mistake that the runtime could make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The state is stored after the commit with its reply.
    StateApart,
    /// The reply to a post is stored after the commit that removes the post.
    RepliesApart,
    /// A step has another idempotency key after its entity has moved.
    ChangingKeys,
    /// A host of an earlier release takes a record with timers, and drops what it does not know.
    FirstFormat,
    /// The order in which timers were set is not stored.
    NoTimings,
    /// Timers lose the names by which they are cancelled, as they would as posts.
    LostNames,
    /// The variables with this prefix are left out of all commits.
    Unwritten(&'static str),
    /// The next instance of an entity does not know who has called for its promises.
    ForgottenCallers,
    /// A commit replaces the variables that it expects to be missing.
    Overwriting,
    /// Commits do not check the variables with this prefix.
    Unchecked(&'static str),
}

#[derive(Clone)]
pub(crate) struct Unreliable {
    memory: MemoryStorage,
    /// `None`: the storage is quick and reliable again.
    chance: Arc<Mutex<Option<StdRng>>>,
    fault: Option<Fault>,
    read_delay: Duration,
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|it| it == text.as_bytes())
}

impl Unreliable {
    pub(crate) fn new(memory: MemoryStorage, seed: u64, fault: Option<Fault>) -> Unreliable {
        Unreliable {
            memory,
            chance: Arc::new(Mutex::new(Some(StdRng::seed_from_u64(seed)))),
            fault,
            read_delay: Duration::ZERO,
        }
    }

    /// Delays the answers to reads of records, which may thus be outdated.
    pub(crate) fn answering_reads_after(self, read_delay: Duration) -> Unreliable {
        Unreliable { read_delay, ..self }
    }

    pub(crate) fn repair(&self) {
        self.chance.lock().unwrap().take();
    }

    /// Returns a random number below `limit`, or 0 after the repair.
    fn below(&self, limit: u64) -> u64 {
        self.chance.lock().unwrap().as_mut().map_or(0, |chance| chance.random_range(0..limit))
    }

    fn is_apart(&self, change: &Change) -> bool {
        let Change::Set { entry, .. } = change else { return false };
        match self.fault {
            Some(Fault::StateApart) => entry.name.starts_with("snapshots/"),
            Some(Fault::RepliesApart) => {
                entry.name.starts_with("work/")
                    && position(&entry.value, "Replied").is_some()
                    && position(&entry.value, "Serve").is_none()
            }
            _ => false,
        }
    }

    fn altered(&self, mut entry: Entry) -> Entry {
        let mut bytes = entry.value.to_vec();
        while self.fault == Some(Fault::LostNames)
            && let Some(at) = position(&bytes, "scheduled:=")
        {
            bytes[at] = b'X';
        }
        let place = match self.fault {
            Some(Fault::ForgottenCallers) => position(&bytes, "caller"),
            Some(Fault::NoTimings) => position(&bytes, "timings"),
            // After the name and the two bytes that begin the text.
            Some(Fault::ChangingKeys) => position(&bytes, "idempotency_key").map(|at| at + 17),
            // The first letter of the field, not that of the names of its reminders.
            Some(Fault::FirstFormat) => {
                bytes.windows(10).position(|it| it == b"\xa9scheduled").map(|at| at + 1)
            }
            _ => None,
        };
        if let Some(at) = place.filter(|_| entry.name.starts_with("entities/")) {
            bytes[at] = b'X';
        }
        entry.value = bytes.into();
        entry
    }
}

impl Storage for Unreliable {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        let (own, read) = (self.clone(), self.memory.get(name));
        let is_delayed = !self.read_delay.is_zero() && name.starts_with("entities/");
        async move {
            let found = read.await?;
            if is_delayed {
                sleep(own.read_delay).await;
            }
            Ok(found.map(|entry| own.altered(entry)))
        }
        .boxed()
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.memory.names()
    }

    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        self.memory.names_after(prefix, after, most)
    }

    fn commit(&self, mut changes: Vec<Change>) -> Outcome<bool> {
        let own = self.clone();
        if let Some(Fault::Unwritten(prefix)) = self.fault {
            changes.retain(|change| !change.name().starts_with(prefix));
        }
        if let Some(Fault::Unchecked(prefix)) = self.fault {
            changes
                .retain(|it| !matches!(it, Change::Check { name, .. } if name.starts_with(prefix)));
        }
        async move {
            for change in changes.iter_mut().filter(|_| own.fault == Some(Fault::Overwriting)) {
                if let Change::Set { entry, expected: expected @ None } = change {
                    *expected = own.memory.get(&entry.name).await?.map(|found| found.version);
                }
            }
            let (apart, rest): (Vec<_>, Vec<_>) =
                changes.into_iter().partition(|it| own.is_apart(it));
            sleep(Duration::from_millis(own.below(100))).await;
            let is_applied = own.memory.commit(rest).await?;
            sleep(Duration::from_millis(own.below(100))).await;
            if own.below(20) == 1 {
                return Err(StorageError::Unknown(Arc::new(std::io::Error::other(
                    "the answer was lost",
                ))));
            }
            if is_applied && !apart.is_empty() {
                own.memory.commit(apart).await?;
            }
            Ok(is_applied)
        }
        .boxed()
    }
}

/// A storage whose reads, or some of whose commits, never complete once a test asks for that.
#[derive(Clone)]
pub(crate) struct Stalling {
    memory: MemoryStorage,
    stalls: Arc<Mutex<Stalls>>,
}

#[derive(Default)]
struct Stalls {
    reads: bool,
    /// Commits with this text in a value stall. `None`: no commit does.
    commits_with: Option<&'static str>,
    has_stalled_commit: bool,
}

impl Stalling {
    pub(crate) fn new(memory: MemoryStorage) -> Stalling {
        Stalling { memory, stalls: Arc::default() }
    }

    pub(crate) fn stall_reads(&self) {
        self.stalls.lock().unwrap().reads = true;
    }

    pub(crate) fn stall_commits_with(&self, text: &'static str) {
        self.stalls.lock().unwrap().commits_with = Some(text);
    }

    /// Returns true if a commit has stalled since the last call.
    pub(crate) fn take_stalled(&self) -> bool {
        std::mem::take(&mut self.stalls.lock().unwrap().has_stalled_commit)
    }
}

impl Storage for Stalling {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        if self.stalls.lock().unwrap().reads { pending().boxed() } else { self.memory.get(name) }
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.memory.names()
    }

    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        self.memory.names_after(prefix, after, most)
    }

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        let mut stalls = self.stalls.lock().unwrap();
        let has = |text| {
            changes.iter().any(|change| {
                matches!(change, Change::Set { entry, .. } if position(&entry.value, text).is_some())
            })
        };
        if stalls.commits_with.is_some_and(has) {
            stalls.has_stalled_commit = true;
            return pending().boxed();
        }
        self.memory.commit(changes)
    }
}
