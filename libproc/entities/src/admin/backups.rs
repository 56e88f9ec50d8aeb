//! Saves a store as a snapshot, and restores it. Files are streamed, so a store need not fit into memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;

use futures_util::stream::TryStreamExt as _;
use libproc::env;
use state::{Change, Entry, Scan, Snapshot, SnapshotInfo, SnapshotReader, SnapshotWriter, Version};
use tokio::time::sleep;

use crate::admin::overview::loaded;
use crate::forms::kept::{KEPT, Ledger};
use crate::forms::level::{LEVEL, Level, MARKERS, is_marker, number_in};
use crate::forms::record::{RECORDS, set};
use crate::host::store::Store;
use crate::replicated::served;
use crate::storage::error::AdminError;
use crate::storage::lease::{self, LEASES};
use crate::storage::leases;
use crate::storage::loading::{self, LOADING, NotEmpty, OPEN, PART, POSTS, STAGE, UNSAVED};

/// [`SnapshotInfo::source`] of the snapshots of entities.
const SOURCE: &str = "entities";
/// Number of variables that are read at once.
const PAGE: usize = 256;

fn of_file(error: impl std::fmt::Display) -> AdminError {
    AdminError::File(error.to_string())
}

fn info_of(program: &str) -> SnapshotInfo {
    SnapshotInfo {
        taken_ms: env::unix_ms(),
        cluster: program.to_owned(),
        source: SOURCE.to_owned(),
        program: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// # Backups
/// Save and restore the store. A snapshot of any store fits into any other.
impl Store {
    async fn scan(&self) -> Result<Scan, AdminError> {
        match self.is_blank().await? {
            true => Err(AdminError::Blank),
            false => Ok(self.entity_store().storage.scan(&UNSAVED).await?),
        }
    }

    /// Returns everything that the entities have stored, as of one moment. They keep running.
    ///
    /// # Errors
    /// [`AdminError`] if the store cannot be read, or is blank.
    pub async fn snapshot(&self) -> Result<Snapshot, AdminError> {
        Ok(Snapshot { info: info_of(""), entries: self.scan().await?.entries.try_collect().await? })
    }

    /// Writes the file of a [snapshot](Store::snapshot) to `output`, without holding it in memory. `program` becomes
    /// its [`cluster`](SnapshotInfo::cluster). Blocks the thread while it writes.
    ///
    /// Unlike the backups of commands, this one lacks the files that tasks have kept.
    ///
    /// # Errors
    /// [`AdminError`] if the store cannot be read or is blank, or `output` cannot be written.
    pub async fn save(&self, program: &str, output: impl Write) -> Result<(), AdminError> {
        self.save_with(program, output, false).await.map(drop)
    }

    /// Like [`save`](Store::save). With `attaches`, returns the addresses of the kept files that the caller must
    /// append. `None`: the file is complete.
    #[doc(hidden)]
    pub async fn save_with(
        &self,
        program: &str,
        output: impl Write,
        attaches: bool,
    ) -> Result<Option<BTreeSet<String>>, AdminError> {
        let had_files = attaches && self.has_kept_files().await?;
        let mut scan = self.scan().await?;
        let has_files = had_files || attaches && self.has_kept_files().await?;
        let begin = if has_files { SnapshotWriter::with_attachments } else { SnapshotWriter::new };
        let mut writer = begin(output, &info_of(program), scan.count).map_err(of_file)?;
        let mut notes = BTreeMap::new();
        while let Some(entry) = scan.entries.try_next().await? {
            writer.add(&entry).map_err(of_file)?;
            if has_files && entry.name.starts_with(KEPT) {
                notes.insert(entry.name.clone(), entry);
            }
        }
        writer.finish().map_err(of_file)?;
        let mut ledger = Ledger::default();
        notes.into_values().try_for_each(|note| ledger.add(note))?;
        Ok(has_files.then(|| ledger.finish()))
    }

    /// Fills a store that is blank or has no entities from a [snapshot](Store::snapshot). If this is cut off, a
    /// replicated store is blank. Its hosts may keep running; stop those of [other stores](Store::with) first.
    ///
    /// [Fencing tokens](crate::Scope::token) continue from their values in the snapshot. The store gets the
    /// [level](crate::Level) of the snapshot, unless its running hosts have a higher one.
    ///
    /// # Errors
    /// [`AdminError`] if the store has entities, is too small or cannot be written, or the snapshot is not one of
    /// entities.
    pub async fn restore(&self, snapshot: &Snapshot) -> Result<(), AdminError> {
        if snapshot.info.source != SOURCE {
            return Err(AdminError::Foreign);
        }
        let snapshot = snapshot.clone();
        let Some(remote) = self.remote() else {
            loaded(loading::load(&*self.entity_store().storage, snapshot.entries).await)?;
            return self.keep_level().await;
        };
        self.check_size(snapshot.entries.iter().map(Entry::weight).sum()).await?;
        let encoded = libproc::blocking(move || snapshot.encode()).await;
        let encoded = bytes::Bytes::from(encoded);
        let mut outcome = remote.load(Some(encoded.clone())).await?;
        // Replicas of earlier releases take a marker for an entity.
        if outcome.as_ref().is_err_and(|NotEmpty(name)| is_marker(&[RECORDS, name].concat())) {
            self.check_empty().await?;
            let store = self.entity_store();
            let removals = store.removals(&[&MARKERS[..], &[LEVEL]].concat()).await?;
            loading::commit(&*store.storage, removals).await?;
            outcome = remote.load(Some(encoded)).await?;
        }
        loaded(Ok(outcome))
    }

    /// Records the level of this node again after a restore, if it hosts entities.
    async fn keep_level(&self) -> Result<(), AdminError> {
        match self.entity_store().level.known() {
            Some(_) => self.entity_store().settle_level().await,
            None => Ok(()),
        }
    }

    /// Like [`restore`](Store::restore), from a file. A replicated log gets all of it at once. Other stores get it in
    /// parts, refuse while a host is running, and are blank if this is cut off. Blocks the thread while it reads.
    ///
    /// # Errors
    /// Like [`restore`](Store::restore), and [`AdminError::File`] if the file cannot be read or is damaged.
    pub async fn restore_file(&self, path: &Path) -> Result<(), AdminError> {
        let open = || SnapshotReader::open(path).map_err(of_file);
        let mut first = open()?;
        if first.info().source != SOURCE {
            return Err(AdminError::Foreign);
        }
        // The checksum is at the end, and a damaged file must change nothing.
        let bytes = first
            .try_fold(0, |bytes, entry| entry.map(|entry| bytes + entry.weight()))
            .map_err(of_file)?;
        if self.remote().is_none() {
            return self.load_stream(open()?.map(|entry| entry.map_err(of_file))).await;
        }
        self.check_size(bytes).await?;
        self.restore(&open()?.into_snapshot().map_err(of_file)?).await
    }

    async fn check_size(&self, bytes: u64) -> Result<(), AdminError> {
        let Some(remote) = self.remote() else { return Ok(()) };
        match remote.measure().await?.usage.limit {
            Some(limit) if bytes > served::with_reserve(limit) => {
                Err(AdminError::TooLarge { bytes, limit })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Replaces the variables of a store that is not a replicated log, with several commits.
    pub(super) async fn load_stream(
        &self,
        entries: impl Iterator<Item = Result<Entry, AdminError>>,
    ) -> Result<(), AdminError> {
        let storage = &*self.entity_store().storage;
        let stage = storage.get(STAGE).await?;
        let (was_blank, loading) = (loading::is_blank(stage.as_ref(), false), Version::fresh());
        let check = async || {
            if !was_blank {
                self.check_empty().await?;
            }
            self.remove_expired_leases().await
        };
        check().await?;
        let before = stage.map(|stage| stage.version);
        loading::commit(storage, vec![set(STAGE, loading, LOADING.to_vec(), before)]).await?;
        let open = || {
            loading::commit(
                storage,
                vec![set(STAGE, Version::fresh(), OPEN.to_vec(), Some(loading))],
            )
        };
        // A host may have started meanwhile. Later ones find the store blank.
        if let Err(error) = check().await {
            if !was_blank {
                open().await?;
            }
            return Err(error);
        }
        let commit = |mut changes: Vec<Change>| {
            // Fails if another load has begun.
            changes.push(Change::Check { name: STAGE.to_owned(), expected: Some(loading) });
            loading::commit(storage, changes)
        };
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = storage.page("", &after, PAGE).await?;
            let old = page.entries.into_iter().filter(|entry| loading::is_saved(&entry.name));
            commit(
                old.map(|entry| Change::Expunge { name: entry.name, expected: entry.version })
                    .collect(),
            )
            .await?;
            next = page.next;
        }
        let (mut part, mut bytes) = (Vec::new(), 0);
        for entry in entries {
            let entry = Entry { version: Version::fresh(), ..entry? };
            if entry.name == LEVEL && number_in(&entry.value) >= Some(Level::Three.number()) {
                storage.raise_format().await?;
            }
            bytes += entry.weight();
            part.extend(
                loading::is_saved(&entry.name).then_some(Change::Set { entry, expected: None }),
            );
            if bytes >= PART {
                commit(std::mem::take(&mut part)).await?;
                bytes = 0;
            }
        }
        commit(part).await?;
        Ok(open().await?)
    }

    /// Fails if the store has entities or posts.
    async fn check_empty(&self) -> Result<(), AdminError> {
        for prefix in POSTS.into_iter().chain([RECORDS]) {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page = self.entity_store().storage.page(prefix, &after, PAGE).await?;
                loaded(Ok(page.entries.iter().find_map(NotEmpty::of).map_or(Ok(()), Err)))?;
                next = page.next;
            }
        }
        Ok(())
    }

    /// Waits until all leases have expired, and removes them. Fails if a host renews its own.
    async fn remove_expired_leases(&self) -> Result<(), AdminError> {
        let storage = &self.entity_store().storage;
        let mut found = storage.page(LEASES, "", usize::MAX).await?.entries;
        found.retain(|entry| entry.name != leases::LIST);
        for entry in &mut found {
            match lease::probe(&**storage, None, &entry.name).await? {
                Some(read) if lease::LeaseContent::of(&read).is_ok_and(|it| it.is_quiet()) => {
                    return Err(AdminError::InUse);
                }
                Some(read) => *entry = read,
                None => {}
            }
        }
        let Some(expiry) = found.iter().map(lease::expiry_of).max() else { return Ok(()) };
        sleep(expiry).await;
        let removals = found
            .into_iter()
            .map(|entry| Change::Expunge { name: entry.name, expected: entry.version });
        storage.commit(removals.collect()).await?.then_some(()).ok_or(AdminError::InUse)
    }
}
