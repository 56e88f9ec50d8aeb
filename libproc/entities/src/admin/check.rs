//! Reads stored entities without taking them over, and checks that a new version of a program can run them.

mod arguments;
pub(crate) mod error;
mod kinds;
mod pass;
mod progress;
mod ranges;
mod verdicts;

use futures_util::future::{BoxFuture, FutureExt as _};
use state::StorageError;

use crate::forms::checks::{CheckProgress, Deployments};
use crate::forms::key::escape;
use crate::forms::record::{Names, Record};
use crate::forms::stored_state::StoredState;
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::storage::builds::PROGRESS;
use error::CheckError;
use kinds::replay;
use progress::Sharing;

pub use kinds::Kinds;

/// # Stored states
/// Read entities without starting them, or taking them from their hosts.
impl Store {
    /// Returns the state of an entity after all its stored events. `None`: it has not stored anything.
    ///
    /// # Errors
    /// [`CheckError`] if the store cannot be read, or the state does not fit `A`.
    pub async fn read<A: Entity>(&self, key: &str) -> Result<Option<A>, CheckError> {
        let (key, readable) = (escape(key), kind::readable::<A>());
        let replay =
            |_: &Record, past: &StoredState| replay::<A>(past).map_err(|error| error.to_string());
        let read = self.entity_store().read_with_record(&Names::new(A::KIND, &key)).await;
        verdicts::read_as(read, (A::KIND, &key), &readable, replay)
    }

    /// Checks that a program with these kinds can run all stored entities and posts, and changes none of their values.
    /// Call this before hosting them, so that a version that does not fit takes none.
    ///
    /// The first build with a raised [`Entity::VERSION`] may drop or convert the values of lower ones, and later builds
    /// only the same values. A field that was added after these types have served may be ignored: it remains stored.
    ///
    /// # Errors
    /// [`CheckError`] with the first problem. After [`CheckError::Storage`], call this again.
    pub async fn check(&self, kinds: &Kinds) -> Result<(), CheckError> {
        self.checking(kinds, Sharing::Alone).await
    }

    /// Like [`check`](Store::check), for one of the hosts of a deployment, which all have the same program. The
    /// progress is stored, so the call continues where another one has stopped, and returns at once after one has
    /// succeeded. Each deployment needs a new name, also if it returns to an earlier version.
    ///
    /// # Errors
    /// Like [`check`](Store::check).
    pub async fn check_once(&self, kinds: &Kinds, deployment: &str) -> Result<(), CheckError> {
        self.checking(kinds, Sharing::Deployment(deployment)).await
    }

    /// Like [`check_once`](Store::check_once), for hosts that only know a digest of their executable. A build is
    /// checked again after a restore, and if another one has served since its check began. While both still serve,
    /// further hosts rely on the last check. Call this on every host, with the `Store` that then hosts the kinds.
    ///
    /// # Errors
    /// Like [`check`](Store::check).
    pub async fn check_build(&self, kinds: &Kinds, digest: &str) -> Result<(), CheckError> {
        self.check_build_for(kinds, digest, None).await
    }

    /// Like [`check_build`](Store::check_build), and stores the [progress](Store::check_progress) for a deployment.
    #[doc(hidden)]
    pub async fn check_build_for(
        &self,
        kinds: &Kinds,
        digest: &str,
        deployment: Option<&str>,
    ) -> Result<(), CheckError> {
        self.set_build(kinds, digest);
        let (store, lease) = (self.entity_store(), self.lease_id());
        let check_id = store.join_check(kinds.build(digest), lease.as_deref()).await?;
        let checked = self.checking(kinds, Sharing::Build { check_id, deployment }).await;
        if !matches!(checked, Ok(()) | Err(CheckError::Storage(_))) {
            // The refusal matters more than this error.
            let _ = store.discard_check(check_id).await;
        }
        checked
    }

    /// Returns true if the store has no entities, and no record that a host has served it.
    #[doc(hidden)]
    pub async fn is_unused(&self) -> Result<bool, StorageError> {
        let prefix = crate::storage::builds::served_of("");
        let served = self.entity_store().storage.names_after(&prefix, "", 1).await?;
        Ok(served.is_empty() && self.kinds().await?.is_empty())
    }

    /// Identifies the build of this node to other hosts. Call this before it has a lease, also if it skips the check.
    #[doc(hidden)]
    pub fn set_build(&self, kinds: &Kinds, digest: &str) {
        *self.entity_store().build.lock() = Some(kinds.build(digest));
    }

    /// Waits until the store has recorded that these kinds serve it, which their hosts do in the background. The next
    /// version depends on this record, however briefly this one runs.
    #[doc(hidden)]
    pub async fn note_served(&self, kinds: &Kinds) {
        if let Some(lease) = self.lease_id() {
            // After an error, the start of the first entity tries again.
            let _ = self.entity_store().note_serving(&lease).await;
        }
        for (name, kind) in &kinds.0 {
            // An attempt fails if a host writes one of the three variables first. With a full store, all fail.
            for _ in 0..4 {
                if !matches!(self.entity_store().note_served(name, &kind.readable).await, Ok(false))
                {
                    break;
                }
            }
        }
    }

    fn checking<'a>(
        &'a self,
        kinds: &'a Kinds,
        sharing: Sharing<'a>,
    ) -> BoxFuture<'a, Result<(), CheckError>> {
        self.entity_store().check(kinds, sharing).boxed()
    }

    /// Returns the progress of [`check_once`](Store::check_once) for a deployment. `None`: it has not begun.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn check_progress(
        &self,
        deployment: &str,
    ) -> Result<Option<CheckProgress>, StorageError> {
        let (all, _): (Deployments, _) = self.entity_store().list(PROGRESS).await?;
        Ok(all.into_iter().find(|(name, _)| name == deployment).map(|(_, progress)| progress))
    }
}
