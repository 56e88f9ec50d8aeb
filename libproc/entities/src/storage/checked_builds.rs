//! Records which builds serve the store, so that their [checks](Checks) can be reused.

use state::{Change, StorageError, Version};

use crate::forms::checks::{CHECKS, CheckProgress, Checks, Deployments, Situation};
use crate::forms::level::Level;
use crate::forms::record::set;
use crate::storage::builds::PROGRESS;
use crate::storage::entity_store::EntityStore;
use crate::storage::error::AdminError;
use crate::storage::lease::{LEASES, LeaseContent};
use crate::storage::leases::{self, LIST};

impl EntityStore {
    pub(crate) async fn checks(&self) -> Result<(Checks, Option<Version>), StorageError> {
        let entry = self.storage.get(CHECKS).await?;
        Ok(entry.map(|entry| (Checks::of(&entry), Some(entry.version))).unwrap_or_default())
    }

    /// Returns false if the variable has changed since it was read. A full store forgets all checks instead, because
    /// its hosts must start too.
    pub(crate) async fn set_checks(
        &self,
        checks: &Checks,
        was: Option<Version>,
    ) -> Result<bool, StorageError> {
        let version = Version::fresh();
        let change = set(CHECKS, version, checks.to_bytes(version), was);
        match (self.storage.commit(vec![change]).await, was) {
            (Err(StorageError::Full), None) => Ok(true),
            (Err(StorageError::Full), Some(expected)) => {
                let removal = Change::Expunge { name: CHECKS.to_owned(), expected };
                self.storage.commit(vec![removal]).await
            }
            (stored, _) => stored,
        }
    }

    /// Reads the facts for a host with this lease. Read the checks before, and store them afterwards: that fails if
    /// another host has begun to serve meanwhile.
    pub(crate) async fn situation(&self, own: Option<&str>) -> Result<Situation, StorageError> {
        let admits_earlier_releases = match self.find_level().await {
            Ok(found) => found.level.is_some_and(|level| level < Level::Three),
            Err(AdminError::Storage(error)) => return Err(error),
            Err(_) => false,
        };
        let stamp = match admits_earlier_releases {
            true => Some(leases::stamp(self).await?),
            false => None,
        };
        let entries = self.storage.page(LEASES, "", usize::MAX).await?.entries;
        let leases = entries
            .iter()
            .filter(|entry| entry.name != LIST && Some(entry.name.as_str()) != own)
            .map(|entry| {
                (entry.name.clone(), LeaseContent::of(entry).ok().and_then(|lease| lease.build))
            })
            .collect();
        Ok(Situation { leases, stamp, now_ms: self.now_ms() })
    }

    /// Records that the build of this node serves under this lease. Must precede the first entity of each lease. No
    /// effect if the build is unknown.
    pub(crate) async fn note_serving(&self, lease: &str) -> Result<(), StorageError> {
        let Some(build) = *self.build.lock() else { return Ok(()) };
        let mut noted = self.noted_lease.lock().await;
        if *noted != lease {
            Box::pin(self.outdate_other_checks(build, lease)).await?;
            *noted = lease.to_owned();
        }
        Ok(())
    }

    async fn outdate_other_checks(&self, build: u64, lease: &str) -> Result<(), StorageError> {
        loop {
            let (mut checks, was) = self.checks().await?;
            checks.serve(build, lease, &self.storage.names_after(LEASES, "", usize::MAX).await?);
            if self.set_checks(&checks, was).await? {
                break;
            }
        }
        while self.level() < Level::Three {
            let (mut all, was): (Deployments, _) = self.list(PROGRESS).await?;
            // A build of 0.1.6 repeats its check unless its own entry is the last one. It names the new check after
            // the last entry, which must therefore be unique.
            all.retain(|(name, _)| !name.starts_with(LEASES));
            all.push((lease.to_owned(), CheckProgress::default()));
            match self.set_list(PROGRESS, &all, was).await {
                Ok(true) | Err(StorageError::Full) => break,
                Ok(false) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
