//! Logs the progress of a check, and stores it for other hosts and for the next attempt.

use std::time::Duration;

use state::StorageError;
use tokio::time::Instant;

use crate::forms::checks::{CheckProgress, Deployments};
use crate::storage::builds::PROGRESS;
use crate::storage::entity_store::EntityStore;

/// Interval at which the progress is stored. Shorter checks log nothing.
const STORED: Duration = Duration::from_secs(1);
/// Interval at which the progress is logged.
const LOGGED: Duration = Duration::from_secs(5);

/// The hosts that share a check.
#[derive(Clone, Copy)]
pub(super) enum Sharing<'a> {
    Alone,
    Deployment(&'a str),
    /// The hosts of a build. A copy of the progress is stored for `deployment`, where commands read it.
    Build {
        check_id: u64,
        deployment: Option<&'a str>,
    },
}

pub(super) struct Tracker<'a> {
    store: &'a EntityStore,
    sharing: Sharing<'a>,
    pub(super) progress: CheckProgress,
    stored: Instant,
    /// `None`: nothing was logged yet.
    logged: Option<Instant>,
}

impl<'a> Tracker<'a> {
    pub(super) fn new(store: &'a EntityStore, sharing: Sharing<'a>) -> Tracker<'a> {
        let progress = CheckProgress::default();
        Tracker { store, sharing, progress, stored: Instant::now(), logged: None }
    }

    /// Logs and stores the progress if that is due.
    pub(super) async fn report(&mut self) -> Result<(), StorageError> {
        if self.stored.elapsed() < STORED {
            return Ok(());
        }
        if self.logged.is_none_or(|logged| logged.elapsed() >= LOGGED) {
            let read = self.progress.read;
            // The default log omits information from this crate.
            tracing::info!(target: "check", checked = read, "checking stored entities and posts");
            self.logged = Some(Instant::now());
        }
        self.share().await
    }

    pub(super) async fn complete(&mut self) -> Result<(), StorageError> {
        if self.logged.is_some() {
            let read = self.progress.read;
            tracing::info!(target: "check", "this version can run all {read} stored entities and posts");
        }
        self.progress.is_complete = true;
        self.share().await
    }

    /// Stores the progress, or takes over that of another host which is ahead.
    pub(super) async fn share(&mut self) -> Result<(), StorageError> {
        let (store, own) = (self.store, &mut self.progress);
        match self.sharing {
            Sharing::Alone => {}
            Sharing::Deployment(name) => store.share_with_deployment(name, own).await?,
            Sharing::Build { check_id, deployment } => {
                store.share_with_build(check_id, own).await?;
                if let Some(name) = deployment {
                    store.share_with_deployment(name, &mut own.clone()).await?;
                }
            }
        }
        self.stored = Instant::now();
        Ok(())
    }
}

impl EntityStore {
    /// Returns the id of the check for a host with this build and this lease.
    pub(super) async fn join_check(
        &self,
        build: u64,
        lease: Option<&str>,
    ) -> Result<u64, StorageError> {
        let new_id = libproc::env::random() as u64;
        loop {
            let (mut checks, was) = self.checks().await?;
            let id = checks.join(build, &self.situation(lease).await?, new_id);
            if id != new_id || self.set_checks(&checks, was).await? {
                return Ok(id);
            }
        }
    }

    /// Discards a check that has refused its build, so that the next attempt reads everything.
    pub(super) async fn discard_check(&self, id: u64) -> Result<(), StorageError> {
        loop {
            let (mut checks, was) = self.checks().await?;
            checks.discard(id);
            if self.set_checks(&checks, was).await? {
                return Ok(());
            }
        }
    }

    async fn share_with_build(&self, id: u64, own: &mut CheckProgress) -> Result<(), StorageError> {
        loop {
            let (mut checks, was) = self.checks().await?;
            if !checks.advance(id, own, self.now_ms()) || self.set_checks(&checks, was).await? {
                return Ok(());
            }
        }
    }

    async fn share_with_deployment(
        &self,
        deployment: &str,
        own: &mut CheckProgress,
    ) -> Result<(), StorageError> {
        loop {
            let (mut all, was): (Deployments, _) = self.list(PROGRESS).await?;
            if let Some(position) = all.iter().position(|(name, _)| name == deployment)
                && !own.exchange(&mut all.remove(position).1)
            {
                return Ok(());
            }
            all.push((deployment.to_owned(), own.clone()));
            match self.set_list(PROGRESS, &all, was).await {
                // Hosts must start with a full store, too. Each of them then reads everything.
                Ok(true) | Err(StorageError::Full) => return Ok(()),
                Ok(false) => {}
                Err(error) => return Err(error),
            }
        }
    }
}
