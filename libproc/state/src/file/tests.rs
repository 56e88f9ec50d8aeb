//! Groups of commits. The tests hold the writer's lock to decide which commits form a group.

use std::fs::File;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use futures_util::future::try_join_all;
use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use replog::store::DiskFile;
use tempfile::TempDir;

use super::*;
use crate::Version;

/// A file with one flush that fails.
#[derive(Debug)]
struct Disk {
    file: Box<dyn StorageBackend>,
    /// Number of flushes before the failure. Negative: no flush fails.
    countdown: Arc<AtomicI64>,
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }
    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.file.write(offset, data)
    }
    fn sync_data(&self) -> Result<(), BackendError> {
        match self.countdown.fetch_sub(1, Relaxed) {
            0 => Err(io::Error::from(io::ErrorKind::StorageFull).into()),
            _ => Ok(()),
        }
    }
}

impl DiskFile for Disk {
    fn length(&self) -> io::Result<u64> {
        Ok(self.len()?)
    }
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(self.read(offset, out)?)
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        Ok(self.write(offset, data)?)
    }
    fn sync(&self) -> io::Result<()> {
        Ok(self.sync_data()?)
    }
}

fn open() -> (TempDir, FileStorage) {
    let directory = tempfile::tempdir().unwrap();
    let storage = FileStorage::open(directory.path().join("state")).unwrap();
    (directory, storage)
}

/// Reopens the file as a [`Disk`], and returns its countdown.
fn count_flushes(storage: &FileStorage) -> Arc<AtomicI64> {
    let mut database = storage.shared.database.write();
    *database = None;
    let open = || File::options().read(true).write(true).open(&storage.shared.path).unwrap();
    let countdown = Arc::new(AtomicI64::new(-1));
    let disk = |file: Box<dyn StorageBackend>| Disk { file, countdown: Arc::clone(&countdown) };
    let open_in = |disk| {
        let file = redb::Database::builder().create_with_backend(disk).unwrap();
        Database::new(file, database::FORMAT_1, open())
    };
    let whole = disk(Box::new(FileBackend::new(open())));
    *database = Some(match layout::has_log(&open()) {
        true => {
            let part = disk(Box::new(layout::DatabasePart::lock(open()).unwrap()));
            open_in(part).with_log(Arc::new(whole)).unwrap()
        }
        false => open_in(whole),
    });
    countdown
}

fn version(number: u8) -> Version {
    Version::from_bytes([number; 16])
}

fn set(name: &str, from: Option<u8>, to: u8) -> Change {
    let entry = Entry { name: name.to_owned(), version: version(to), value: "1".into() };
    Change::Set { entry, expected: from.map(version) }
}

type Started = BoxFuture<'static, Result<bool, StorageError>>;

fn start(storage: &FileStorage, changes: Vec<Change>) -> Started {
    let mut commit = storage.commit(changes);
    assert!(commit.as_mut().now_or_never().is_none());
    commit
}

fn group(storage: &FileStorage, commits: impl IntoIterator<Item = Vec<Change>>) -> Vec<Started> {
    let _writer = storage.shared.writer.lock();
    commits.into_iter().map(|changes| start(storage, changes)).collect()
}

#[tokio::test]
async fn waiting_commits_share_their_flushes() {
    let (_directory, storage) = open();
    let countdown = count_flushes(&storage);
    countdown.store(1000, Relaxed);
    let commits = group(&storage, (0..50).map(|number| vec![set(&format!("{number}"), None, 1)]));
    assert_eq!(try_join_all(commits).await.unwrap(), [true; 50]);
    let flushes = 1000 - countdown.load(Relaxed);
    assert!((2..10).contains(&flushes), "{flushes}"); // a growing file needs more than two
}

#[tokio::test]
async fn commits_of_a_group_have_their_own_outcomes_whichever_flush_fails() {
    // With these sizes, the group is appended to the log, needs a checkpoint first, or is too large for the log.
    let sizes = [None, Some(0), Some(400_000), Some(600_000)];
    for (flush, size) in (-1..6).flat_map(|flush| sizes.map(|size| (flush, size))) {
        let (_directory, storage) = open();
        let filler = |number: u8| {
            let value = vec![0; size.unwrap_or(0)].into();
            let entry = Entry { name: "filler".to_owned(), version: version(number), value };
            vec![Change::Set { entry, expected: number.checked_sub(1).map(version) }]
        };
        if size.is_some() {
            storage.add_log().await.unwrap();
        }
        for number in 0..2 {
            assert!(storage.commit(filler(number)).await.unwrap());
        }
        assert!(storage.commit(vec![set("old", None, 1)]).await.unwrap());
        count_flushes(&storage).store(flush, Relaxed);
        let removal = Change::Expunge { name: "old".to_owned(), expected: version(1) };
        let (commits, expected): (Vec<_>, Vec<_>) = [
            (vec![set("a", None, 1)], true),
            (vec![set("b", None, 1), set("a", None, 2)], false),
            (vec![set("a", Some(1), 3)], true),
            (vec![removal.clone()], true),
            (vec![removal], false),
            (filler(2), true),
        ]
        .into_iter()
        .unzip();
        let mut outcomes = Vec::new();
        for commit in group(&storage, commits) {
            outcomes.push(commit.await.unwrap());
        }
        assert_eq!(outcomes, expected, "flush {flush}, size {size:?}");
        assert_eq!(storage.names().await.unwrap(), ["a", "filler"]);
        assert_eq!(storage.get("a").await.unwrap().unwrap().version, version(3));
    }
}

#[tokio::test]
async fn commit_that_exceeds_the_free_space_fails_alone() {
    let (_directory, storage) = open();
    let value = vec![0; 1 << 30].into(); // shared by all changes, and never touched
    let entry = Entry { name: "large".to_owned(), version: version(1), value };
    let large = vec![Change::Set { entry, expected: None }; 100_000];
    let mut commits = group(&storage.refusing_when_full(), [large, vec![set("a", None, 1)]]);
    assert!(matches!(commits.remove(0).await, Err(StorageError::Full)));
    assert!(commits.remove(0).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn commit_outlives_the_future_and_the_runtime_that_began_its_group() {
    let (_directory, storage) = open();
    let second = {
        let _writer = storage.shared.writer.lock();
        let other = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let entered = other.enter();
        drop(start(&storage, vec![set("a", None, 1)]));
        drop(entered);
        other.shutdown_background();
        start(&storage, vec![set("b", None, 1)])
    };
    assert!(tokio::time::timeout(Duration::from_millis(1), second).await.unwrap().unwrap());
}

#[tokio::test]
async fn file_is_closed_when_the_last_request_returns() {
    let directory = tempfile::tempdir().unwrap();
    let open = || FileStorage::open(directory.path().join("state")).unwrap();
    for number in 0..5_u8 {
        let commit = open().commit(vec![set("a", number.checked_sub(1), number)]);
        assert!(commit.await.unwrap());
        let read = open().get("a");
        assert_eq!(read.await.unwrap().unwrap().version, version(number));
    }
}

#[tokio::test]
async fn file_with_a_log_flushes_once_before_it_confirms() {
    let (_directory, storage) = open();
    storage.add_log().await.unwrap();
    let countdown = count_flushes(&storage);
    // The first commit after the file is opened also erases a torn frame.
    for (name, flushes) in [("a", 2), ("b", 1), ("c", 1)] {
        countdown.store(1000, Relaxed);
        assert!(storage.commit(vec![set(name, None, 1)]).await.unwrap());
        assert_eq!(1000 - countdown.load(Relaxed), flushes);
    }
}
