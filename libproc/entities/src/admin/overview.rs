//! Administration of a store: its condition, its creation, and lists. None of this needs the types of the
//! entities.

use std::time::Duration;

use libproc::text::Chain;
use libproc::{Pid, Upid};
use replog::{Consent, Log, ReplicaStatus, Status, Verdict};
use serde::{Deserialize, Serialize};
use small_code::SortedSet;
use state::StorageError;
use tokio::time::timeout;

use crate::forms::key::{escape, escaped_prefixes, unescape};
use crate::forms::level::is_marker;
use crate::forms::record::{Names, RECORDS};
use crate::host::store::Store;
use crate::node::joining::join_all;
use crate::replicated::served::{self, LOG};
use crate::replicated::usage::Usage;
use crate::storage::error::AdminError;
use crate::storage::loading::{self, NotEmpty, POSTS, STAGE};

/// Time for which [`Store::condition`] waits for a leader.
const LEADER: Duration = Duration::from_secs(3);
/// Timeout of a request for the status of a replica.
const STATUS: Duration = Duration::from_secs(1);
/// Timeout of [`Store::recover`], which asks the other replicas for their status.
const RECOVER: Duration = Duration::from_secs(30);
/// Maximum number of keys that are listed at once.
const KEYS_MAX: usize = 10_000;

/// Whether a store serves requests. Returned by [`Store::condition`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Condition {
    /// The store works.
    Serving(Usage),
    /// The replicas are new, all have lost their data, or a restore was cut off. Call [`Store::create`] or
    /// [`Store::restore`].
    Blank,
    /// Most replicas have lost their data, and one still has it. Call [`Store::recover`].
    MajorityLost,
    /// No leader has replied.
    Unavailable,
}

/// Returns the replica with data, if most of the members have lost theirs.
fn survivor(statuses: &[(Log, ReplicaStatus)]) -> Option<&Log> {
    let with = |wanted: &'static [Status]| {
        statuses.iter().filter(move |(_, it)| wanted.contains(&it.status))
    };
    let (log, status) =
        with(&[Status::Voting, Status::Repairing]).max_by_key(|(_, status)| status.commit)?;
    let is_lost = 2 * with(&[Status::Recovering]).count() > status.members.len();
    (is_lost && status.leadership.leader.is_none()).then_some(log)
}

/// # Administration
/// Inspect and create the store.
impl Store {
    /// Returns whether the store serves requests, and its size. Takes up to four seconds if it does not.
    pub async fn condition(&self) -> Condition {
        let Some(remote) = self.remote() else {
            return self.measure().await.unwrap_or(Condition::Unavailable);
        };
        match timeout(LEADER, remote.measure()).await {
            Ok(Ok(measured)) if measured.is_blank => Condition::Blank,
            Ok(Ok(measured)) => Condition::Serving(measured.usage),
            Ok(Err(_)) | Err(_) => match survivor(&self.statuses().await) {
                Some(_) => Condition::MajorityLost,
                None => Condition::Unavailable,
            },
        }
    }

    /// Returns the condition of a store that is not a replicated log.
    async fn measure(&self) -> Result<Condition, StorageError> {
        let measured = served::measure(&*self.entity_store().storage).await?;
        Ok(if measured.is_blank { Condition::Blank } else { Condition::Serving(measured.usage) })
    }

    /// Returns true if the store is [blank](Condition::Blank). Hosts of a store that is not a replicated log must check
    /// this after they [have a lease](Store::ready), and before they host entities.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn is_blank(&self) -> Result<bool, StorageError> {
        match self.remote() {
            Some(remote) => Ok(remote.measure().await?.is_blank),
            None => {
                Ok(loading::is_blank(self.entity_store().storage.get(STAGE).await?.as_ref(), false))
            }
        }
    }

    /// Returns the replicas that reply, each with its status.
    async fn statuses(&self) -> Vec<(Log, ReplicaStatus)> {
        let status = |address| async move {
            let log = Log::at(self.node(), Pid::assume(Upid::new(LOG, address).ok()?));
            let status = timeout(STATUS, log.status()).await.ok()?.ok()?;
            Some((log, status))
        };
        let replicas = self.remote().map(served::Remote::replicas).unwrap_or_default();
        let statuses = join_all(replicas.into_iter().map(status)).await;
        statuses.into_iter().flatten().collect()
    }

    /// Lets a [blank](Condition::Blank) store begin without entities. No effect on other stores.
    ///
    /// Do not call this at every start: after the loss of all disks, the entities would silently be empty.
    ///
    /// # Errors
    /// [`AdminError::Storage`] if no leader replies within ten seconds.
    pub async fn create(&self) -> Result<(), AdminError> {
        match self.remote() {
            Some(remote) => loaded(remote.load(None).await),
            None if self.is_blank().await? => self.load_stream(std::iter::empty()).await,
            None => Ok(()),
        }
    }

    /// Continues a store that has [lost most of its replicas](Condition::MajorityLost) from the remaining one. All
    /// others must be running, without data. Events that only they had stored are lost, even confirmed ones.
    ///
    /// # Errors
    /// [`AdminError::NotRecoverable`] with the reason.
    pub async fn recover(&self) -> Result<(), AdminError> {
        let refused = |why: &str| Err(AdminError::NotRecoverable(why.to_owned()));
        let statuses = self.statuses().await;
        let Some(log) = survivor(&statuses) else {
            return refused(
                "this needs one running replica with data, and a majority that runs without",
            );
        };
        match timeout(RECOVER, log.continue_alone(Consent::IfAllLost)).await {
            Ok(Ok(loss)) if loss.verdict == Verdict::Continues => Ok(()),
            Ok(Ok(_)) => refused("another replica has data or does not reply: start all replicas"),
            Ok(Err(error)) => refused(&Chain(&error).to_string()),
            Err(_) => refused("the replica with data does not reply"),
        }
    }

    /// Returns the kinds that have entities or posts in the store, sorted.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn kinds(&self) -> Result<Vec<String>, StorageError> {
        let (storage, mut kinds) = (&self.entity_store().storage, SortedSet::new());
        for prefix in POSTS.into_iter().chain([RECORDS]) {
            let mut after = String::new();
            while let Some(name) = storage.names_after(prefix, &after, 1).await?.pop() {
                let kind = name.split('/').nth(1).unwrap_or_default();
                // `0` follows `/`, so this skips the other names of the kind.
                after = format!("{prefix}{kind}0").max(name.clone());
                kinds.extend((!is_marker(&name)).then(|| kind.to_owned()));
            }
        }
        Ok(kinds.into_iter().collect())
    }

    /// Like [`Entities::keys`](crate::Entities::keys), for a kind by its name. Needs no host.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn keys(
        &self,
        kind: &str,
        after: &str,
        most: usize,
    ) -> Result<Vec<String>, StorageError> {
        self.keys_with_prefix(kind, "", after, most).await
    }

    /// Like [`keys`](Store::keys), but returns only keys that begin with `prefix`.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn keys_with_prefix(
        &self,
        kind: &str,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> Result<Vec<String>, StorageError> {
        let (storage, most) = (&self.entity_store().storage, most.min(KEYS_MAX));
        let (after, mut names) = (Names::record(kind, &escape(after)), SortedSet::new());
        for prefix in escaped_prefixes(prefix) {
            names.extend(storage.names_after(&Names::record(kind, &prefix), &after, most).await?);
        }
        let start = Names::record(kind, "").len();
        Ok(names.iter().take(most).map(|name| unescape(&name[start..])).collect())
    }

    /// Returns the number of the [keys](Store::keys) of a kind. Reads all of them, so it takes long in a large store.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn count(&self, kind: &str) -> Result<u64, StorageError> {
        let (storage, prefix) = (&self.entity_store().storage, Names::record(kind, ""));
        if self.remote().is_none() {
            return Ok(storage.extent(&prefix).await?.count);
        }
        let (mut count, mut after) = (0, String::new());
        loop {
            let mut names = storage.names_after(&prefix, &after, KEYS_MAX).await?;
            count += names.len() as u64;
            match names.pop() {
                Some(last) => after = last,
                None => return Ok(count),
            }
        }
    }
}

pub(super) fn loaded(
    outcome: Result<Result<(), NotEmpty>, StorageError>,
) -> Result<(), AdminError> {
    outcome?.map_err(|NotEmpty(name)| AdminError::NotEmpty { name })
}
