//! A framework whose disk is full: it answers questions, and rejects changes before it makes them.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use api::authority::Right;
use libproc::{Node, Pid, protocol};
use sdk::Starting;
use sdk::prelude::*;
use sdk::server::{Answers, Served};
use state::{Change, Entry, MemoryStorage, State, Storage, StorageError};
use test_rig::assert_contains;
use tokio::sync::watch;

type Stored<T> = Pin<Box<dyn Future<Output = Result<T, StorageError>> + Send>>;

/// Variables in memory, on a disk that can be full.
#[derive(Clone)]
struct Disk {
    entries: MemoryStorage,
    is_full: watch::Sender<bool>,
    /// True when a commit has met the full disk.
    is_stuck: Arc<AtomicBool>,
}

fn full() -> StorageError {
    StorageError::Disk {
        file: "state".into(),
        kind: ErrorKind::StorageFull,
        source: Arc::new(io::Error::from(ErrorKind::StorageFull)),
    }
}

impl Storage for Disk {
    fn get(&self, name: &str) -> Stored<Option<Entry>> {
        self.entries.get(name)
    }

    fn names(&self) -> Stored<Vec<String>> {
        self.entries.names()
    }

    fn commit(&self, changes: Vec<Change>) -> Stored<bool> {
        let this = self.clone();
        Box::pin(async move {
            let mut is_full = this.is_full.subscribe();
            this.is_stuck.store(*is_full.borrow(), Relaxed);
            let room = is_full.wait_for(|is_full| !is_full).await;
            drop(room.expect("the disk is there"));
            this.is_stuck.store(false, Relaxed);
            this.entries.commit(changes).await
        })
    }

    fn check_room(&self, _: usize) -> Stored<()> {
        let room = if *self.is_full.borrow() { Err(full()) } else { Ok(()) };
        Box::pin(std::future::ready(room))
    }

    fn trouble(&self) -> Option<StorageError> {
        self.is_stuck.load(Relaxed).then(full)
    }
}

/// Counts what it is given, and stores the count.
struct Tally(u64);

protocol! {
    /// The messages of a tally.
    pub(crate) protocol Tallying {
        /// Count one more.
        message Add {} -> Result<u64, String>;
        /// Returns the count.
        message Count {} -> Result<u64, String>;
    }
}

impl Framework for Tally {
    fn on_offers(&mut self, _: Vec<Offer>, _: &mut Calls) {}
    fn on_update(&mut self, _: TaskUpdate, _: &mut Calls) {}
}

impl Served for Tally {
    type Protocol = Tallying;
    const ID: &'static str = "tally";
    const PORT: u16 = 0;
    const WHAT: &'static str = "tally";
    const RIGHTS: &'static [(&'static str, Right)] =
        &[("Add", Right::Write), ("Count", Right::Read)];
}

impl Answers<Add> for Tally {
    fn answer(&mut self, _: Add, calls: &mut Calls) -> Result<u64, String> {
        self.0 += 1;
        calls.store("count", &self.0);
        Ok(self.0)
    }
}

impl Answers<Count> for Tally {
    fn answer(&mut self, _: Count, _: &mut Calls) -> Result<u64, String> {
        Ok(self.0)
    }
}

#[test]
fn full_disk_rejects_changes_and_answers_questions() {
    let disk = Disk {
        entries: MemoryStorage::default(),
        is_full: watch::Sender::new(false),
        is_stuck: Arc::default(),
    };
    let done = libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let master = node.probe::<api::master::Mastering>("master");
        let starting = Starting { state: Some(State::new(disk.clone())), ..Starting::default() };
        let info = FrameworkInfo::new("tally");
        let handle = sdk::start_with(&node, master.pid(), Tally(0), info, starting);
        let framework = handle.expect("it starts").remote();
        sdk::server::open(&node, framework.clone());
        let server: Pid<Tallying> =
            format!("tally@{}", node.address()).parse().expect("an address");
        assert_eq!(node.ask(&server, Add {}).await, Ok(Ok(1)));

        disk.is_full.send_replace(true);
        let added = node.ask(&server, Add {}).await.expect("it answers");
        let rejected = added.expect_err("a full disk takes no changes");
        assert_contains!(rejected, "is full, so nothing was changed");
        // The framework stores something by itself, which waits for room.
        framework.visit(|_, calls| calls.store("own", &1));
        assert_eq!(node.ask(&server, Count {}).await, Ok(Ok(1)));

        disk.is_full.send_replace(false);
        assert_eq!(node.ask(&server, Add {}).await, Ok(Ok(2)));
        node.shutdown().await;
        Ok::<_, io::Error>(())
    });
    done.expect("a port is free");
}
