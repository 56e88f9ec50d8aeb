//! Groups of commits. The tests hold the writer's lock to decide which commits form a group.

use std::sync::atomic::AtomicI64;
use std::time::Duration;

use futures_util::future::try_join_all;
use redb::StorageBackend;
use redb::backends::FileBackend;
use tempfile::TempDir;

use super::*;
use crate::Version;

/// A file with one flush that fails.
#[derive(Debug)]
struct Disk {
    file: FileBackend,
    /// Number of flushes before the failure. Negative: no flush fails.
    countdown: Arc<AtomicI64>,
}

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write(offset, data)
    }
    fn sync_data(&self) -> io::Result<()> {
        match self.countdown.fetch_sub(1, Relaxed) {
            0 => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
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
    let disk = Disk { file: FileBackend::new(open()).unwrap(), countdown: Arc::clone(&countdown) };
    let file = redb::Database::builder().create_with_backend(disk).unwrap();
    *database = Some(Database { file, entries: FORMAT_1, handle: open() });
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
    for flush in -1..6 {
        let (_directory, storage) = open();
        assert!(storage.commit(vec![set("old", None, 1)]).await.unwrap());
        count_flushes(&storage).store(flush, Relaxed);
        let removal = Change::Expunge { name: "old".to_owned(), expected: version(1) };
        let (commits, expected): (Vec<_>, Vec<_>) = [
            (vec![set("a", None, 1)], true),
            (vec![set("b", None, 1), set("a", None, 2)], false),
            (vec![set("a", Some(1), 3)], true),
            (vec![removal.clone()], true),
            (vec![removal], false),
        ]
        .into_iter()
        .unzip();
        let mut outcomes = Vec::new();
        for commit in group(&storage, commits) {
            outcomes.push(commit.await.unwrap());
        }
        assert_eq!(outcomes, expected, "flush {flush}");
        assert_eq!(storage.names().await.unwrap(), ["a"]);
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
