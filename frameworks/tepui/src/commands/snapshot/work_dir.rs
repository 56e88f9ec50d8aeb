//! The work directory of a stopped master.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use state::{Entry, FileStorage, State, variables_of_stopped_log};

/// Name of the registry file of a single master.
const REGISTRY: &str = "registry";
/// Name of the directory with the log of a master that is one of several.
const LOG: &str = "log";

/// The work directory of a stopped master.
pub(crate) struct WorkDir {
    path: PathBuf,
}

impl WorkDir {
    pub(crate) fn new(path: &Path) -> WorkDir {
        WorkDir { path: path.to_owned() }
    }

    /// Returns the variables of the registry: from the file of a single master, or else from the log of
    /// several masters. Empty if there is neither.
    ///
    /// # Errors
    /// Fails if they cannot be read, or the master is running.
    pub(crate) async fn entries(&self) -> Result<Vec<Entry>> {
        let (file, log) = (self.path.join(REGISTRY), self.path.join(LOG));
        let shown = self.path.display();
        let advice = || format!("could not read the registry in {shown}: stop its master first");
        if file.exists() {
            let state = State::new(FileStorage::open(&file).with_context(advice)?);
            return state.entries_at_once().await.with_context(advice);
        }
        if !log.is_dir() {
            return Ok(Vec::new());
        }
        variables_of_stopped_log(&log).with_context(advice)
    }

    /// Stores a registry for the next start of the master. Moves existing data aside, and returns where
    /// to. A master with --masters imports the registry when the log of the masters is new.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub(crate) async fn restore(&self, entries: Vec<Entry>, now_ms: u64) -> Result<Vec<PathBuf>> {
        let shown = self.path.display();
        if !self.path.is_dir() {
            let made = os::directories::create_private(&self.path);
            made.with_context(|| format!("could not make {shown}"))?;
        }
        // The directory may belong to the user of the daemon, while root restores.
        let owner = fs::metadata(&self.path).with_context(|| format!("could not read {shown}"))?;
        let fresh = self.path.join(".restored");
        let _ = fs::remove_file(&fresh); // left by an attempt that was interrupted
        let state = State::new(FileStorage::open(&fresh)?);
        if !state.begin_with_entries(entries).await? {
            bail!("could not write {}", fresh.display());
        }
        drop(state);
        std::os::unix::fs::chown(&fresh, Some(owner.uid()), Some(owner.gid()))
            .with_context(|| format!("could not give {} to its owner", fresh.display()))?;
        let mut moved = Vec::new();
        for name in [REGISTRY, LOG] {
            let old = self.path.join(name);
            if old.exists() {
                let aside = self.path.join(format!("{name}.replaced-{now_ms}"));
                let renamed = fs::rename(&old, &aside);
                renamed.with_context(|| format!("could not move {} aside", old.display()))?;
                moved.push(aside);
            }
        }
        fs::rename(&fresh, self.path.join(REGISTRY))?;
        fs::File::open(&self.path)?.sync_all()?;
        Ok(moved)
    }
}

#[cfg(test)]
mod tests {
    use state::Variable;

    use super::*;

    #[tokio::test]
    async fn restored_registry_replaces_the_old_one_and_keeps_it() {
        let place = tempfile::tempdir().unwrap();
        let directory = WorkDir::new(&place.path().join("master"));
        assert!(directory.entries().await.unwrap().is_empty());
        let entries = |value: u8| async move {
            let state = State::new(state::MemoryStorage::default());
            state.store(Variable::absent("weights").mutate(value)).await.unwrap();
            state.entries_at_once().await.unwrap()
        };
        assert!(directory.restore(entries(1).await, 5).await.unwrap().is_empty());
        let first = directory.entries().await.unwrap();
        assert_eq!(first[0].value, entries(1).await[0].value);
        let moved = directory.restore(entries(2).await, 6).await.unwrap();
        assert_eq!(moved, [place.path().join("master/registry.replaced-6")]);
        assert!(moved[0].exists());
        assert_eq!(directory.entries().await.unwrap()[0].value, entries(2).await[0].value);
    }
}
