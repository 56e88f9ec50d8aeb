//! Leases: how long a node may run its entities, and when other nodes may take them over.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use state::{Change, Entry, Storage, StorageError, Version};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::forms::level::Level;
use crate::forms::record::{decode, encode, set};
use crate::storage::commit::commit;
use crate::storage::entity_store::EntityStore;
use crate::storage::leases::LIST;

/// Beginning of the names of all leases, and of their list.
pub(crate) const LEASES: &str = "leases/";
/// Default duration of a lease after each renewal.
pub(crate) const LENGTH: Duration = Duration::from_secs(5);
/// Number of renewals per duration of a lease.
pub(crate) const RENEWALS: u32 = 4;
/// Maximum number of foreign leases being observed.
const SIGHTINGS_MAX: usize = 10_000;

/// Value of [`Lease::until`] once the lease has ended.
const ENDED: u64 = 0;

/// The lease of this node, until it lapses. After that, a renewal of the same variable creates another `Lease`, so that
/// work which was dropped during the lapse is continued by new instances of all entities.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) id: String,
    pub(crate) address: SocketAddr,
    began: Instant,
    /// Time of expiry, in microseconds since `began`.
    until: AtomicU64,
}

impl Lease {
    fn new(address: SocketAddr, now: Instant) -> Lease {
        let id = format!("{LEASES}{}.{:?}", Level::LATEST, Version::fresh());
        Lease { id, address, began: now, until: AtomicU64::new(ENDED + 1) }
    }

    /// Returns the lease that continues this one after a lapse. It is not valid before it was renewed.
    fn successor(&self, now: Instant) -> Lease {
        Lease { id: self.id.clone(), ..Lease::new(self.address, now) }
    }

    /// Returns true if no other node can own the entities of this node. Checked before an entity
    /// handles anything. Never returns true after it has returned false.
    pub(crate) fn is_valid(&self) -> bool {
        let is_valid = self.is_valid_at(Instant::now());
        if !is_valid {
            self.end();
        }
        is_valid
    }

    pub(crate) fn is_valid_at(&self, now: Instant) -> bool {
        let age = now.saturating_duration_since(self.began).as_micros() as u64;
        age < self.until.load(Ordering::Acquire)
    }

    /// Extends the lease. Its duration counts from when the renewal was *sent*, while other nodes
    /// count from when they read it. Returns false if it has ended.
    fn renewed(&self, sent: Instant, length: Duration) -> bool {
        let until = (sent + length).saturating_duration_since(self.began).as_micros() as u64;
        let extend = |before| (before != ENDED).then_some(until);
        self.until.fetch_update(Ordering::AcqRel, Ordering::Acquire, extend).is_ok()
    }

    pub(crate) fn end(&self) {
        self.until.store(ENDED, Ordering::Release);
    }

    #[cfg(test)]
    pub(crate) fn for_tests(id: &str) -> Lease {
        let lease = Lease::new(SocketAddr::from(([10, 0, 0, 1], 1)), Instant::now());
        Lease { id: id.to_owned(), ..lease }
    }
}

/// The stored content of a lease.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LeaseContent {
    pub(crate) address: SocketAddr,
    length_ms: u64,
    /// Level of the store, as the owner knows it. `None`: its release has no levels.
    #[serde(default)]
    pub(crate) level: Option<u32>,
    /// See [`Store::set_certificate`](crate::Store::set_certificate). `None`: the owner has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<String>,
    /// See [`Store::set_lease_note`](crate::Store::set_lease_note). `None`: the owner has set none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// See [`Store::set_build`](crate::Store::set_build). `None`: the owner has not identified its build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) build: Option<u64>,
    /// See [`Store::set_process`](crate::Store::set_process). `None`: the exit of the owner is not reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) process: Option<String>,
}

impl LeaseContent {
    pub(crate) fn of(lease: &Entry) -> Result<LeaseContent, StorageError> {
        decode(&lease.value).map_err(|_| StorageError::Damaged(lease.name.clone()))
    }
}

/// Returns true if this is the name of a lease whose owner cannot serve a store of this level. From level 3 on, the
/// name has the level of the build: `leases/LEVEL.ID`. The schema in PostgreSQL applies the same rule.
pub(crate) fn is_below(name: &str, level: u32) -> bool {
    let Some(id) = name.strip_prefix(LEASES).filter(|_| name != LIST) else { return false };
    let own = id.split_once('.').and_then(|(own, _)| own.parse().ok());
    own.unwrap_or(Level::Two.number()) < level
}

/// Returns the time after the removal of a lease by which its owner has stopped acting.
pub(crate) fn expiry_of(lease: &Entry) -> Duration {
    let content = decode::<LeaseContent>(&lease.value);
    let length = content.map_or(LENGTH, |content| Duration::from_millis(content.length_ms));
    length + length / 4
}

/// Acquires a lease and renews it, until all receivers of `tell` are dropped. Acquires another one
/// if it is lost. Publishes the current lease on `tell`.
pub(crate) async fn keep(
    entity_store: &EntityStore,
    address: SocketAddr,
    length: Duration,
    tell: &watch::Sender<Option<Arc<Lease>>>,
) {
    let (storage, length_ms) = (entity_store.urgent.clone(), length.as_millis() as u64);
    let terms = || {
        encode(&LeaseContent {
            address,
            length_ms,
            level: Some(entity_store.level().number()),
            certificate: entity_store.certificate.get().cloned(),
            note: entity_store.lease_note.lock().clone(),
            build: *entity_store.build.lock(),
            process: entity_store.process.get().cloned(),
        })
    };
    while !tell.is_closed() {
        let mut lease = Arc::new(Lease::new(address, Instant::now()));
        let (mut version, losses) = (None, storage.losses());
        loop {
            let (sent, next) = (Instant::now(), Version::fresh());
            let change = set(&lease.id, next, terms(), version);
            if !renew(&*storage, &[change].into(), &lease.id, (version, next)).await {
                break;
            }
            // The entities may have states that the store has lost.
            if storage.losses() != losses {
                version = Some(next);
                break;
            }
            let has_lapsed = !lease.renewed(sent, length);
            if has_lapsed {
                tracing::warn!("the lease of this node was renewed late, restarting its entities");
                lease = Arc::new(lease.successor(sent));
                lease.renewed(sent, length);
            }
            if version.replace(next).is_none() || has_lapsed {
                tell.send_replace(Some(lease.clone()));
            }
            tokio::select! {
                () = sleep_until(sent + length / RENEWALS) => {}
                () = tell.closed() => break,
            }
        }
        lease.end();
        if let Some(expected) = version.filter(|_| tell.is_closed() || storage.losses() != losses) {
            // Fails if another node has already removed it.
            let name = lease.id.clone();
            drop(storage.commit(vec![Change::Expunge { name, expected }]).await);
        }
        if tell.is_closed() {
            return;
        }
        tracing::warn!(lease = lease.id, "lost the lease of this node, stopping its entities");
        tell.send_replace(None);
    }
}

/// Retries until the outcome is known: an abandoned renewal could arrive later and be taken for
/// that of another node.
async fn renew(
    storage: &dyn Storage,
    changes: &Arc<[Change]>,
    lease: &str,
    versions: (Option<Version>, Version),
) -> bool {
    loop {
        match commit(storage, changes, lease, (versions.0, Some(versions.1)), LENGTH).await {
            Ok(renewed) => return renewed,
            Err(error) => {
                tracing::warn!(error = %libproc::text::Chain(&error), "cannot renew the lease of this node, retrying")
            }
        }
    }
}

/// Leases of other nodes: the last version seen, and when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct Sightings(BTreeMap<String, (Version, Instant)>);

impl Sightings {
    /// Returns true if a lease with this version has expired, for its owner too. Requires that the
    /// clocks of both machines run at the same rate within 10 %; they may show different times.
    fn has_expired(
        &mut self,
        lease: &str,
        version: Version,
        length: Duration,
        now: Instant,
    ) -> bool {
        match self.0.get(lease) {
            Some((seen, since)) if *seen == version => {
                now.saturating_duration_since(*since) > length + length / 4
            }
            _ => {
                if self.0.len() >= SIGHTINGS_MAX {
                    self.0.clear(); // expired leases are then detected a little later
                }
                self.0.insert(lease.to_owned(), (version, now));
                false
            }
        }
    }
}

/// Returns true if the owner of a lease can no longer act under it, now or later.
pub(crate) async fn is_over(
    storage: &dyn Storage,
    sightings: &parking_lot::Mutex<Sightings>,
    lease: &str,
) -> Result<bool, StorageError> {
    Ok(live(storage, sightings, lease).await?.is_none())
}

/// Reads a lease. `None`: it [is over](is_over).
pub(crate) async fn live(
    storage: &dyn Storage,
    sightings: &parking_lot::Mutex<Sightings>,
    lease: &str,
) -> Result<Option<Entry>, StorageError> {
    let Some(entry) = storage.get(lease).await? else {
        return Ok(None);
    };
    let terms = LeaseContent::of(&entry)?;
    let length = Duration::from_millis(terms.length_ms);
    let now = Instant::now(); // taken after reading, while the owner counts from before writing
    if !sightings.lock().has_expired(lease, entry.version, length, now) {
        return Ok(Some(entry));
    }
    let expunge = Change::Expunge { name: lease.to_owned(), expected: entry.version };
    let over = storage.commit(vec![expunge]).await?;
    if over {
        tracing::info!(lease, address = %terms.address, "the lease of a node has expired, its entities can be taken over");
        sightings.lock().0.remove(lease);
    }
    Ok((!over).then_some(entry))
}

#[cfg(test)]
mod drift_tests;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn lease_expires_for_owner_before_others() {
        let start = Instant::now();
        let lease = Lease::new(SocketAddr::from(([10, 0, 0, 1], 1)), start);
        let mut others = Sightings::default();
        let version = Version::fresh();
        lease.renewed(start, LENGTH);
        // Another node reads the renewal immediately, and its clock is 10 % fast.
        assert!(!others.has_expired(&lease.id, version, LENGTH, start));
        for tenth in 0..100 {
            let passed = SECOND * tenth / 10;
            let fast = start + passed + passed / 10;
            let is_taken = others.has_expired(&lease.id, version, LENGTH, fast);
            assert!(!(is_taken && lease.is_valid_at(start + passed)), "{passed:?}");
        }
        assert!(others.has_expired(&lease.id, version, LENGTH, start + 7 * SECOND));
    }

    #[tokio::test(start_paused = true)]
    async fn lease_that_was_found_invalid_is_not_renewed() {
        let lease = Lease::for_tests("a");
        assert!(lease.renewed(Instant::now(), LENGTH) && lease.is_valid());
        tokio::time::advance(LENGTH).await;
        assert!(!lease.is_valid() && !lease.renewed(Instant::now(), LENGTH) && !lease.is_valid());
    }

    #[test]
    fn renewal_restarts_the_wait() {
        let start = Instant::now();
        let mut others = Sightings::default();
        assert!(!others.has_expired("a", Version::fresh(), LENGTH, start));
        let renewed = Version::fresh();
        assert!(!others.has_expired("a", renewed, LENGTH, start + 7 * SECOND));
        assert!(!others.has_expired("a", renewed, LENGTH, start + 13 * SECOND));
        assert!(others.has_expired("a", renewed, LENGTH, start + 14 * SECOND));
    }
}
