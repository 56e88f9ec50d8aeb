//! Acquires the lease of this node, and renews it: with a write, or with a read while it is quiet.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use state::{Change, Entry, Storage, StorageError, Version};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::delays::Delays;
use super::pings::Responder;
use super::{LENGTH, Lease, LeaseContent, RENEWALS, SHORT};
use crate::forms::record::{encode, set};
use crate::storage::commit::commit;
use crate::storage::entity_store::EntityStore;

/// Pause after a failed read.
const AGAIN: Duration = Duration::from_millis(50);

/// The fields of [`LeaseContent`] that identify its owner.
#[derive(Clone, Default)]
pub(crate) struct Identity {
    pub(crate) certificate: Option<String>,
    pub(crate) process: Option<String>,
}

/// Acquires a lease and renews it, until all receivers of `tell` are dropped. Acquires another one
/// if it is lost. Publishes the current lease on `tell`.
pub(crate) async fn keep(
    entity_store: &EntityStore,
    address: SocketAddr,
    identity: &Identity,
    length: Duration,
    tell: &watch::Sender<Option<Arc<Lease>>>,
) {
    let (storage, mut delays) = (&*entity_store.urgent, Delays::default());
    while !tell.is_closed() {
        let mut lease = Arc::new(Lease::new(address, Instant::now()));
        let mut variable = Variable { storage, name: lease.id.clone(), version: None, quiet: None };
        let (mut responder, losses) = (None, storage.losses());
        loop {
            let (sent, is_first) = (Instant::now(), variable.version.is_none());
            let node = entity_store.quiet_node();
            responder = responder.or_else(|| Responder::start(node?, &lease.id));
            // A delayed copy of the first write could create a removed lease again, so that one is never quiet.
            // When replicas of 0.1.6 revoke a quiet lease, they assume the default duration.
            let is_quiet = node.is_some() && !is_first && length <= LENGTH;
            let is_short = is_quiet
                && !entity_store.needs_full_lease.load(Ordering::Relaxed)
                && !delays.is_slow(sent);
            if is_short {
                lease.shorten(sent); // other nodes may read the short duration before the write is confirmed
            }
            let stored_length = if is_short { SHORT } else { length };
            let content = content(entity_store, address, identity, stored_length, is_quiet);
            match variable.renew(content).await {
                Renewal::Challenged => continue,
                Renewal::Confirmed if storage.losses() == losses => {}
                // After a loss of commits, the entities may have states that the store lacks.
                Renewal::Confirmed | Renewal::Lost => break,
            }
            let has_lapsed = !lease.renewed(sent, length);
            if has_lapsed {
                tracing::warn!("the lease of this node was renewed late, restarting its entities");
                lease = Arc::new(lease.successor(sent));
                lease.renewed(sent, length);
            }
            lease.resume(is_short.then_some(sent));
            if is_first || has_lapsed {
                tell.send_replace(Some(lease.clone()));
            }
            let mut interval = length / RENEWALS;
            if let Some(responder) = &responder {
                responder.confirm_until(Instant::now() + length / 2); // outlasts an election
                delays.renewed(Instant::now());
            }
            if is_quiet || (is_first && node.is_some()) {
                interval = interval.min(SHORT / RENEWALS);
            }
            tokio::select! {
                biased;
                () = tell.closed() => break,
                () = sleep_until(sent + interval) => {}
            }
        }
        lease.end();
        let is_released = tell.is_closed() || storage.losses() != losses;
        if let Some(expected) = variable.version.filter(|_| is_released) {
            // Fails if another node has already challenged or removed it.
            drop(storage.commit(vec![Change::Expunge { name: variable.name, expected }]).await);
        }
        if tell.is_closed() {
            return;
        }
        tracing::warn!(lease = lease.id, "lost the lease of this node, stopping its entities");
        delays.mark_slow(Instant::now());
        tell.send_replace(None);
    }
}

fn content(
    entity_store: &EntityStore,
    address: SocketAddr,
    identity: &Identity,
    length: Duration,
    is_quiet: bool,
) -> LeaseContent {
    let length_ms = length.as_millis() as u64;
    LeaseContent {
        address,
        length_ms: (!is_quiet).then_some(length_ms),
        level: Some(entity_store.level().number()),
        certificate: identity.certificate.clone(),
        note: entity_store.lease_note.lock().clone(),
        build: *entity_store.build.lock(),
        process: identity.process.clone(),
        quiet_ms: is_quiet.then_some(length_ms),
        challenged: None,
    }
}

enum Renewal {
    Confirmed,
    /// The lease still exists, and the next renewal must write it.
    Challenged,
    Lost,
}

/// The variable of a lease, as its owner knows it.
struct Variable<'a> {
    storage: &'a dyn Storage,
    name: String,
    /// `None`: it was not written yet.
    version: Option<Version>,
    /// The content of this version. `None`: it is not quiet.
    quiet: Option<LeaseContent>,
}

impl Variable<'_> {
    async fn renew(&mut self, content: LeaseContent) -> Renewal {
        let (next, is_stored) = (Version::fresh(), self.quiet.as_ref() == Some(&content));
        if !is_stored && self.write(&content, next).await {
            (self.version, self.quiet) = (Some(next), content.is_quiet().then_some(content));
            return Renewal::Confirmed;
        }
        if self.quiet.is_none() && !content.is_quiet() {
            return Renewal::Lost;
        }
        let Some(found) = self.read().await else { return Renewal::Lost };
        if is_stored && Some(found.version) == self.version {
            return Renewal::Confirmed;
        }
        // A write also seems to have failed if it was challenged before its outcome was known.
        match LeaseContent::of(&found).ok().and_then(|found| found.challenged) {
            Some(own) if Some(own) == self.version || own == next => {
                (self.version, self.quiet) = (Some(found.version), None);
                Renewal::Challenged
            }
            Some(_) | None => Renewal::Lost,
        }
    }

    /// Retries until the outcome is known: an abandoned renewal could arrive later and be taken for
    /// that of another node.
    async fn write(&self, content: &LeaseContent, next: Version) -> bool {
        let changes: Arc<[Change]> = [set(&self.name, next, encode(content), self.version)].into();
        let versions = (self.version, Some(next));
        loop {
            match commit(self.storage, &changes, &self.name, versions, LENGTH).await {
                Ok(is_written) => return is_written,
                Err(error) => warn(&error),
            }
        }
    }

    async fn read(&self) -> Option<Entry> {
        loop {
            match self.storage.get(&self.name).await {
                Ok(found) => return found,
                Err(error) => warn(&error),
            }
            sleep(AGAIN).await;
        }
    }
}

fn warn(error: &StorageError) {
    tracing::warn!(error = %libproc::text::Chain(error), "cannot renew the lease of this node, retrying");
}
