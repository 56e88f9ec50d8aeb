//! Files of variables: format of earlier releases, damage, a full disk, and access rights.

use std::fmt::{self, Write as _};
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::Value;
use state::{
    Change, Entry, FileStorage, MemoryStorage, State, Storage as _, StorageError, Transaction,
    Version,
};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// Names and values of variables as JSON.
type Variables = serde_json::Map<String, Value>;

async fn read(path: &Path) -> Result<Variables, state::Error> {
    let state = State::new(FileStorage::open(path)?);
    let variables = state.fetch_all::<Value>("").await?.into_iter();
    let pairs = variables.map(|variable| {
        let name = variable.name().to_owned();
        (name, variable.into_value().unwrap())
    });
    Ok(pairs.collect())
}

#[tokio::test]
async fn file_of_earlier_release_is_read_and_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let packed = &include_bytes!("../released/state.gz")[..];
    let mut file = Vec::new();
    flate2::read::GzDecoder::new(packed).read_to_end(&mut file).unwrap();
    std::fs::write(&path, file).unwrap();
    let expected: Variables =
        serde_json::from_str(include_str!("../released/variables.json")).unwrap();
    assert_eq!(read(&path).await.unwrap(), expected);
    let state = State::new(FileStorage::open(&path).unwrap());
    let fresh = state.fetch::<u64>("fresh").await.unwrap();
    state.store(fresh.mutate(7)).await.unwrap().unwrap();
    drop(state);
    assert_eq!(read(&path).await.unwrap().len(), expected.len() + 1);
}

#[tokio::test]
async fn commits_fail_once_the_open_file_has_no_name() {
    for is_replaced in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let [path, moved] = ["state", "moved"].map(|name| directory.path().join(name));
        let storage = FileStorage::open(&path).unwrap();
        let state = State::new(storage.clone());
        let store = async |value: u64| state.store(state.fetch("n").await?.mutate(value)).await;
        std::fs::rename(&path, &moved).unwrap();
        store(1).await.unwrap().unwrap();
        if is_replaced {
            std::fs::copy(&moved, &path).unwrap();
            std::fs::rename(&path, &moved).unwrap();
        } else {
            std::fs::remove_file(&moved).unwrap();
        }
        assert!(format!("{:?}", storage.trouble()).contains("deleted or replaced"));
        assert!(store(2).await.is_err());
        assert_eq!(state.fetch::<u64>("n").await.unwrap().into_value(), Some(1));
    }
}

#[tokio::test]
async fn damaged_file_is_rejected_or_keeps_its_variables() {
    damage_file(false).await;
}

#[tokio::test]
async fn damaged_file_with_a_log_is_rejected_or_keeps_its_variables() {
    damage_file(true).await;
}

async fn damage_file(has_log: bool) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let storage = FileStorage::open(&path).unwrap();
    let state = State::new(storage.clone());
    for number in 0..40 {
        if has_log && number == 20 {
            storage.add_log().await.unwrap();
        }
        let variable = state.fetch(&format!("job/{number}")).await.unwrap();
        let command = format!("rm -rf /srv/precious/{number}; {}", "x".repeat(200));
        state.store(variable.mutate(command)).await.unwrap();
    }
    drop((state, storage));
    let (whole, before) = (std::fs::read(&path).unwrap(), read(&path).await.unwrap());
    assert_eq!(before.len(), 40);
    let is_format =
        |at: &usize| FORMAT_BYTES.contains(&(at % LOG_END)) || has_log && (64..96).contains(at);
    let is_used = |at: &usize| whole[*at] != 0 && !is_format(at);
    let used: Vec<usize> = (0..whole.len()).filter(is_used).collect();
    let flipped = used.iter().step_by(used.len() / 150).map(|at| {
        let mut bytes = whole.clone();
        bytes[*at] ^= 1 << (at % 8);
        (format!("a bit at {at}"), bytes)
    });
    let cuts = [0, 1, 4_096, LOG_END.min(whole.len() - 1), whole.len() / 2, whole.len() - 4_096];
    let cut = cuts.map(|at| (format!("cut at {at}"), whole[..at].to_vec()));
    let mut refused = 0;
    for (what, bytes) in flipped.chain(cut) {
        std::fs::write(&path, bytes).unwrap();
        match read(&path).await {
            Ok(found) => assert_eq!(found, before, "{what}"),
            Err(state::Error::Storage(error @ StorageError::DamagedFile { .. })) => {
                let text = error.to_string();
                assert!(text.contains(&*path.to_string_lossy()), "{what}: {text}");
                refused += 1;
            }
            Err(error) => panic!("{what}: {error:?}"),
        }
    }
    assert!(refused > 10, "only {refused} were found out");
}

/// Offsets of the format number in the two commit slots of a redb file.
const FORMAT_BYTES: [usize; 2] = [64, 192];
/// Offset of the database in a file with a log.
const LOG_END: usize = 1 << 20;

#[tokio::test]
async fn copies_of_an_open_file_with_a_log_agree_with_memory() {
    for seed in libproc::sim::seeds(2) {
        let (directory, mut chance) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed));
        let mut path = directory.path().join("state");
        let (mut file, memory) = (FileStorage::open(&path).unwrap(), MemoryStorage::default());
        file.add_log().await.unwrap();
        for step in 0..600 {
            let [name, after] = [(); 2].map(|()| format!("{:02o}", chance.random_range(0..32)));
            let found = memory.get(&name).await.unwrap();
            assert!(file.get(&name).await.unwrap() == found, "seed {seed}");
            let (prefix, most) = (&name[..chance.random_range(0..2)], chance.random_range(0..12));
            let page = memory.page(prefix, &after, most).await.unwrap().entries;
            assert!(file.page(prefix, &after, most).await.unwrap().entries == page, "seed {seed}");
            let change = match found.map(|entry| entry.version) {
                Some(expected) if chance.random() => Change::Expunge { name, expected },
                expected => {
                    let bytes =
                        if step % 150 == 0 { LOG_END } else { chance.random_range(0..3) * 30_000 };
                    let entry =
                        Entry { name, version: Version::fresh(), value: vec![1; bytes].into() };
                    Change::Set { entry, expected }
                }
            };
            assert!(file.commit(vec![change.clone()]).await.unwrap());
            assert!(memory.commit(vec![change]).await.unwrap());
            if chance.random_ratio(1, 60) {
                let copy = directory.path().join(step.to_string());
                std::fs::copy(&path, &copy).unwrap();
                (file, path) = (FileStorage::open(&copy).unwrap(), copy);
            }
        }
    }
}

#[tokio::test]
async fn adding_a_log_keeps_the_links_and_the_lock_of_a_file() {
    for is_hard in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let [path, link] = ["state", "link"].map(|name| directory.path().join(name));
        drop(FileStorage::open(&path).unwrap());
        let make_link = if is_hard { std::fs::hard_link } else { std::os::unix::fs::symlink };
        make_link(&path, &link).unwrap();
        let storage = FileStorage::open(&link).unwrap();
        storage.add_log().await.unwrap();
        assert!(FileStorage::open(&path).unwrap_err().to_string().contains("in use"));
        let state = State::new(storage);
        state.store(state.fetch("n").await.unwrap().mutate(1)).await.unwrap();
        drop(state);
        assert_eq!(read(&path).await.unwrap()["n"], 1);
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
        // Earlier releases recognize a later format by these words.
        let refusal = redb::Database::open(&path).err().map(|error| error.to_string());
        assert_eq!(refusal.is_some_and(|text| text.contains("file format version")), !is_hard);
    }
}

#[tokio::test]
async fn raised_format_keeps_the_variables_and_removes_the_table_of_format_1() {
    use redb::{ReadableDatabase as _, TableHandle as _};

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let storage = FileStorage::open(&path).unwrap();
    for name in ["before", "after"] {
        let entry = Entry { name: name.to_owned(), version: Version::fresh(), value: "1".into() };
        assert!(storage.commit(vec![Change::Set { entry, expected: None }]).await.unwrap());
        storage.raise_format().await.unwrap();
    }
    drop(storage);
    assert_eq!(FileStorage::open(&path).unwrap().names().await.unwrap(), ["after", "before"]);
    let database = redb::Database::open(&path).unwrap();
    let tables: Vec<_> = database
        .begin_read()
        .unwrap()
        .list_tables()
        .unwrap()
        .map(|it| it.name().to_owned())
        .collect();
    assert_eq!(tables, ["entries, file format version 2"]);
}

#[test]
fn other_database_format_is_not_reported_as_damage() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    drop(FileStorage::open(&path).unwrap());
    let mut bytes = std::fs::read(&path).unwrap();
    assert_eq!(FORMAT_BYTES.map(|at| bytes[at]), [3; 2], "update the table in UPGRADING.md");
    for format in [2, 4] {
        FORMAT_BYTES.into_iter().for_each(|at| bytes[at] = format);
        std::fs::write(&path, &bytes).unwrap();
        let error = FileStorage::open(&path).err().unwrap().to_string();
        assert!(error.contains("its database format"), "{error}");
    }
}

#[test]
fn file_is_accessible_to_its_owner_only() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let mode = || std::fs::metadata(&path).unwrap().permissions().mode() & 0o777;
    drop(FileStorage::open(&path).unwrap());
    assert_eq!(mode(), 0o600);
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o644)).unwrap();
    drop(FileStorage::open(&path).unwrap());
    assert_eq!(mode(), 0o600);
    let of_directory = || std::fs::metadata(directory.path()).unwrap().permissions();
    let before = of_directory();
    assert!(FileStorage::open(directory.path()).is_err());
    assert_eq!(of_directory(), before, "what is no file stays as it is");
    let left = std::fs::read_dir(directory.path()).unwrap().count();
    assert_eq!(left, 1, "nothing else is left of making it");
}

/// Set in the child process of a test: the path of its file.
const FILLS: &str = "TEPUI_TEST_FILLS";

/// Runs as the child process of the next test: stores more and more data, and prints each
/// acknowledged value.
#[tokio::test]
async fn child_fills_file() {
    let Ok(path) = std::env::var(FILLS) else {
        return;
    };
    let state = State::new(FileStorage::open(path).unwrap());
    for number in 0_u64.. {
        let mut both = Transaction::default();
        for name in [format!("{number}"), format!("{number}/value")] {
            let variable = state.fetch(&name).await.unwrap();
            both.store(variable.mutate("x".repeat(100_000))).unwrap();
        }
        assert!(state.commit(both).await.unwrap());
        println!("\nstored {number}");
    }
}

/// Uses a limit on the file size to simulate a full disk.
#[tokio::test]
async fn full_disk_delays_commits_without_losing_data() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    // With the signal of the limit ignored, writing returns an error instead.
    let script = "trap '' XFSZ; ulimit -S -f 8192; exec \"$@\"";
    let mut child = Command::new("sh")
        .args(["-c", script, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "files::child_fills_file", "--nocapture"])
        .env(FILLS, &path)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let (sender, stored) = mpsc::channel::<u64>();
    std::thread::spawn(move || {
        let numbers = lines.map_while(Result::ok);
        let numbers = numbers.filter_map(|line| line.strip_prefix("stored ")?.parse().ok());
        for number in numbers {
            if sender.send(number).is_err() {
                break; // the test has finished
            }
        }
    });
    let mut last = stored.recv().unwrap();
    let silence = loop {
        match stored.recv_timeout(Duration::from_secs(3)) {
            Ok(number) => last = number,
            Err(silence) => break silence,
        }
    };
    assert_eq!(silence, RecvTimeoutError::Timeout, "it waits, and has not ended");
    let pid = Pid::from_child(&child);
    let room = Rlimit { current: None, maximum: None };
    prlimit(Some(pid), Resource::Fsize, room).unwrap();
    assert_eq!(stored.recv_timeout(Duration::from_secs(60)), Ok(last + 1));
    child.kill().unwrap();
    child.wait().unwrap();
    last = stored.iter().last().unwrap_or(last + 1);
    let found = read(&path).await.unwrap();
    for number in 0..=last {
        assert!(found.contains_key(&format!("{number}/value")), "{number}");
    }
}

/// Records the fields of log messages.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("state")
    }
    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = write!(text, "{field}={value:?} ");
        });
        self.0.lock().unwrap().push(text);
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn rejected_changes_are_logged_once_with_the_file_and_the_cause() {
    let log = Log::default();
    let _recording = tracing::subscriber::set_default(log.clone());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("state");
    let state = State::new(FileStorage::open(&path).unwrap());
    for _ in 0..2 {
        let error = state.check_room(1 << 60).await.unwrap_err();
        assert!(matches!(error, StorageError::Disk { .. }), "{error:?}");
    }
    let logged = |log: &Log| std::mem::take(&mut *log.0.lock().unwrap());
    let [rejected] = &logged(&log)[..] else {
        panic!("it is logged once");
    };
    assert!(rejected.contains(path.to_str().unwrap()), "{rejected}");
    assert!(rejected.contains("(os error "), "{rejected}");
    state.check_room(1).await.unwrap();
    state.check_room(1).await.unwrap();
    let [accepted] = &logged(&log)[..] else {
        panic!("it is logged once");
    };
    assert!(accepted.contains("accepting changes"), "{accepted}");
}
