//! Leases: how long a node may run its entities, and when other nodes may take them over.

mod delays;
pub(crate) mod pings;
pub(crate) mod renewing;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::Node;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use state::{Change, Entry, Storage, StorageError, Version};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::forms::level::Level;
use crate::forms::record::{decode, encode, set};
use crate::storage::entity_store::EntityStore;
use crate::storage::leases::LIST;

/// Beginning of the names of all leases, and of their list.
pub(crate) const LEASES: &str = "leases/";
/// Default duration of a lease after each renewal.
pub(crate) const LENGTH: Duration = Duration::from_secs(5);
/// Duration of a quiet lease whose node is not slow. Entities then wait for a renewal until [`LENGTH`] has passed.
const SHORT: Duration = Duration::from_millis(1500);
/// Time before the end of a short lease at which work begins to wait, so that admitted work still finds it valid.
const MARGIN: Duration = Duration::from_millis(100);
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
    /// End of the [short](SHORT) duration, in the same unit. `u64::MAX`: the lease has its full duration.
    short_until: AtomicU64,
    /// Time at which the lease expired or was released, in the same unit. `u64::MAX`: it has not ended.
    ended: AtomicU64,
    changed: Notify,
}

impl Lease {
    fn new(address: SocketAddr, now: Instant) -> Lease {
        let id = format!("{LEASES}{}.{:?}", Level::LATEST, Version::fresh());
        let (until, short_until) = (AtomicU64::new(ENDED + 1), AtomicU64::new(u64::MAX));
        let ended = AtomicU64::new(u64::MAX);
        Lease { id, address, began: now, until, short_until, ended, changed: Notify::new() }
    }

    fn age_at(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.began).as_micros() as u64
    }

    /// Returns the lease that continues this one after a lapse. It is not valid before it was renewed.
    fn successor(&self, now: Instant) -> Lease {
        Lease { id: self.id.clone(), ..Lease::new(self.address, now) }
    }

    /// Returns true if no other node can own the entities of this node. Checked before an entity handles anything.
    pub(crate) fn may_act(&self) -> bool {
        let age = self.age_at(Instant::now());
        if age >= self.until.load(Ordering::Acquire) {
            self.end();
            return false;
        }
        age < self.short_until.load(Ordering::Acquire)
    }

    /// Returns true if entities must hold their work until the lease is [renewed or has ended](Lease::resumed).
    pub(crate) fn is_suspended(&self) -> bool {
        let until = self.short_until.load(Ordering::Acquire);
        until != u64::MAX && self.age_at(Instant::now() + MARGIN) >= until && self.is_valid()
    }

    /// Waits while the lease is suspended.
    pub(crate) async fn resumed(&self) {
        loop {
            let changed = self.changed.notified();
            if !self.is_suspended() {
                return;
            }
            let end = self.began + Duration::from_micros(self.until.load(Ordering::Acquire));
            let _ = timeout_at(end, changed).await;
        }
    }

    /// Limits the lease to the short duration from `now` on.
    fn shorten(&self, now: Instant) {
        self.short_until.fetch_min(self.age_at(now + SHORT), Ordering::AcqRel);
    }

    /// Called after a renewal with the short duration that was sent at this time. `None`: it had the full duration.
    fn resume(&self, sent: Option<Instant>) {
        let until = sent.map_or(u64::MAX, |sent| self.age_at(sent + SHORT));
        self.short_until.store(until, Ordering::Release);
        self.changed.notify_waiters();
    }

    /// Returns false if the entities of this lease must end. Never returns true after it has returned false.
    pub(crate) fn is_valid(&self) -> bool {
        let is_valid = self.is_valid_at(Instant::now());
        if !is_valid {
            self.end();
        }
        is_valid
    }

    pub(crate) fn is_valid_at(&self, now: Instant) -> bool {
        self.age_at(now) < self.until.load(Ordering::Acquire)
    }

    /// Extends the lease. Its duration counts from when the renewal was *sent*, while other nodes
    /// count from when they read it. Returns false if it has ended.
    pub(crate) fn renewed(&self, sent: Instant, length: Duration) -> bool {
        let until = self.age_at(sent + length);
        let extend = |before| (before != ENDED).then_some(until);
        self.until.try_update(Ordering::AcqRel, Ordering::Acquire, extend).is_ok()
    }

    /// Returns when the lease has ended. A paused process notices that much later. `None`: it is valid.
    pub(crate) fn ended_at(&self) -> Option<Instant> {
        (!self.is_valid())
            .then(|| self.began + Duration::from_micros(self.ended.load(Ordering::Acquire)))
    }

    pub(crate) fn end(&self) {
        let until = self.until.load(Ordering::Acquire);
        if until != ENDED {
            self.ended.fetch_min(until.min(self.age_at(Instant::now())), Ordering::AcqRel);
        }
        self.until.store(ENDED, Ordering::Release);
        self.changed.notify_waiters();
    }

    #[cfg(test)]
    pub(crate) fn for_tests(id: &str) -> Lease {
        let lease = Lease::new(SocketAddr::from(([10, 0, 0, 1], 1)), Instant::now());
        Lease { id: id.to_owned(), ..lease }
    }
}

/// The stored content of a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseContent {
    pub(crate) address: SocketAddr,
    /// Duration after each write. `None`: the lease is quiet. Releases up to 0.1.6 then fail to decode it, and cannot
    /// remove it for being unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    length_ms: Option<u64>,
    /// Level of the store, as the owner knows it. `None`: its release has no levels.
    #[serde(default)]
    pub(crate) level: Option<u32>,
    /// See [`Store::with_certificate`](crate::Store::with_certificate). `None`: the owner has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) certificate: Option<String>,
    /// See [`Store::set_lease_note`](crate::Store::set_lease_note). `None`: the owner has set none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    /// See [`Store::set_build`](crate::Store::set_build). `None`: the owner has not identified its build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) build: Option<u64>,
    /// Duration after each read by the owner. `None`: the lease is not quiet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    quiet_ms: Option<u64>,
    /// The quiet version that another node has replaced by this one. `None`: the owner has written this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    challenged: Option<Version>,
    /// See [`Store::with_process`](crate::Store::with_process). `None`: the exit of the owner is not reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) process: Option<String>,
}

impl LeaseContent {
    pub(crate) fn of(lease: &Entry) -> Result<LeaseContent, StorageError> {
        decode(&lease.value).map_err(|_| StorageError::Damaged(lease.name.clone()))
    }

    /// Returns true if the owner renews the lease by reading it, so that an unchanged version proves nothing.
    pub(crate) fn is_quiet(&self) -> bool {
        self.length_ms.is_none()
    }

    fn length(&self) -> Duration {
        self.length_ms.or(self.quiet_ms).map_or(LENGTH, Duration::from_millis)
    }
}

impl EntityStore {
    /// Returns the node that sends and answers [`pings`]. `None`: this node writes each renewal.
    pub(crate) fn quiet_node(&self) -> Option<&Node> {
        self.pinging_node.as_ref().filter(|_| self.level() >= Level::Three)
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
    let length = content.map_or(LENGTH, |content| content.length());
    length + length / 4
}

/// Leases of other nodes: the last version seen, and when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct Sightings(SortedMap<String, (Version, Instant)>);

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
pub(crate) async fn is_over(entity_store: &EntityStore, lease: &str) -> Result<bool, StorageError> {
    Ok(live(entity_store, lease).await?.is_none())
}

/// Reads a lease. Challenges a quiet one first, unless its owner answers a ping from `node`: the owner must then write
/// it to keep it. So a quiet result shows that the owner runs, and so does any later version of another result.
pub(crate) fn probe<'a>(
    storage: &'a dyn Storage,
    node: Option<&'a Node>,
    lease: &'a str,
) -> BoxFuture<'a, Result<Option<Entry>, StorageError>> {
    Box::pin(async move {
        let Some(entry) = storage.get(lease).await? else { return Ok(None) };
        let Some(content) = LeaseContent::of(&entry).ok().filter(LeaseContent::is_quiet) else {
            return Ok(Some(entry));
        };
        if let Some(node) = node
            && pings::is_renewing(node, lease, content.address).await
        {
            return Ok(Some(entry));
        }
        let (length_ms, challenged) =
            (Some(content.length().as_millis() as u64), Some(entry.version));
        let content = LeaseContent { length_ms, quiet_ms: None, challenged, ..content };
        storage.commit(vec![set(lease, Version::fresh(), encode(&content), challenged)]).await?;
        storage.get(lease).await
    })
}

/// Reads a lease. `None`: it [is over](is_over).
pub(crate) async fn live(
    entity_store: &EntityStore,
    lease: &str,
) -> Result<Option<Entry>, StorageError> {
    let EntityStore { storage, sightings, pinging_node, .. } = entity_store;
    let Some(entry) = Box::pin(probe(&**storage, pinging_node.as_ref(), lease)).await? else {
        return Ok(None);
    };
    let terms = LeaseContent::of(&entry)?;
    let now = Instant::now(); // taken after reading, while the owner counts from before writing
    if terms.is_quiet() || !sightings.lock().has_expired(lease, entry.version, terms.length(), now)
    {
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

    #[tokio::test(start_paused = true)]
    async fn short_lease_is_suspended_until_it_is_renewed_or_ends() {
        let (lease, start) = (Lease::for_tests("a"), Instant::now());
        lease.renewed(start, LENGTH);
        lease.shorten(start);
        tokio::time::advance(SHORT - MARGIN).await;
        assert!(lease.is_suspended() && lease.may_act());
        tokio::time::advance(MARGIN).await;
        lease.shorten(Instant::now());
        assert!(lease.is_suspended() && !lease.may_act());
        lease.resume(Some(Instant::now()));
        assert!(!lease.is_suspended() && lease.may_act());
        tokio::time::advance(SHORT).await;
        lease.resumed().await;
        assert!(start.elapsed() >= LENGTH && !lease.is_valid() && !lease.may_act());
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
