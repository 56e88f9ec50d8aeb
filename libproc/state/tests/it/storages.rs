//! The storages under test.

use std::time::Duration;

use libproc::Node;
use replog::store::MemoryDisk;
use replog::{Log, LogOptions, NodeId, Place};
use state::zookeeper::{SimulatedEnsemble, ZooKeeperStorage};
use state::{FileStorage, LogStorage, LogStorageOptions, MemoryStorage, Storage, Writing};
use state_postgres::Database;
use std::sync::Arc;
use test_rig::postgres::Postgres;

/// Handles of several clients for one storage.
pub(crate) struct Clients {
    pub(crate) name: &'static str,
    pub(crate) handles: Vec<Arc<dyn Storage>>,
    pub(crate) ensemble: Option<SimulatedEnsemble>,
    /// Node of a replicated log, to be shut down after the test.
    pub(crate) node: Option<Node>,
    _directory: Option<tempfile::TempDir>,
}

/// Returns all storages that need no cluster, empty, with handles for `clients` clients.
pub(crate) fn all(clients: usize) -> Vec<Clients> {
    vec![memory(clients), file(clients), zookeeper(clients)]
}

fn of<S: Storage>(name: &'static str, handles: Vec<S>) -> Clients {
    let handles = handles.into_iter().map(|handle| Arc::new(handle) as Arc<dyn Storage>);
    Clients { name, handles: handles.collect(), ensemble: None, node: None, _directory: None }
}

fn memory(clients: usize) -> Clients {
    of("memory", vec![MemoryStorage::default(); clients])
}

fn file(clients: usize) -> Clients {
    let directory = tempfile::tempdir().unwrap();
    let storage = FileStorage::open(directory.path().join("state")).unwrap();
    Clients { _directory: Some(directory), ..of("file", vec![storage; clients]) }
}

/// Returns a log with one replica, whose clients take turns to write. Requires a runtime of
/// libproc.
pub(crate) async fn log(clients: usize) -> Clients {
    let node = Node::bind("127.0.0.1:0").await.unwrap();
    let alone = [(NodeId(1), node.address())].into();
    let disk = Place::Disk(Arc::new(MemoryDisk::new()));
    let options = LogOptions::new("contract", NodeId(1), alone, disk);
    let log = Log::open(&node, options).await.unwrap();
    let options = LogStorageOptions { writing: Writing::InTurns, ..LogStorageOptions::default() };
    let handles = (0..clients).map(|_| LogStorage::new(&node, log.clone(), options.clone()));
    Clients { node: Some(node.clone()), ..of("log", handles.collect()) }
}

/// Returns a storage in which each client has its own ZooKeeper session.
pub(crate) fn zookeeper(clients: usize) -> Clients {
    let ensemble = SimulatedEnsemble::new(Duration::from_secs(10));
    let handles = (0..clients).map(|_| ZooKeeperStorage::new(ensemble.client(), "/tepui/state"));
    Clients { ensemble: Some(ensemble.clone()), ..of("zookeeper", handles.collect()) }
}

/// A PostgreSQL server with a pooler in front of it.
pub(crate) struct Server {
    postgres: Postgres,
    bouncer: String,
    schemas: usize,
}

impl Server {
    /// `None`: the programs are not installed.
    pub(crate) fn start() -> Option<Server> {
        let mut postgres = Postgres::start()?;
        Some(Server { bouncer: postgres.start_bouncer(), postgres, schemas: 0 })
    }

    /// Returns two empty storages: one with direct connections, and one through pgbouncer. Each client has its own
    /// connections.
    pub(crate) async fn storages(&mut self, clients: usize) -> Vec<Clients> {
        let mut storages = Vec::new();
        for (name, url) in [("postgres", &self.postgres.url()), ("pgbouncer", &self.bouncer)] {
            self.schemas += 1;
            let database = Database::new(url, &format!("test{}", self.schemas)).unwrap();
            let database = database.password_file(self.postgres.file("password"));
            assert!(database.init().await.unwrap());
            let handles =
                futures_util::future::try_join_all((0..clients).map(|_| database.open())).await;
            storages.push(of(name, handles.unwrap()));
        }
        storages
    }
}

/// Runs a test with each kind of storage.
pub(crate) fn each(clients: usize, test: impl AsyncFn(&Clients)) {
    let mut server = Server::start();
    libproc::run_alone(async {
        let mut storages = all(clients);
        storages.push(log(clients).await);
        if let Some(server) = &mut server {
            storages.extend(server.storages(clients).await);
        }
        for clients in storages {
            test(&clients).await;
            if let Some(node) = clients.node {
                node.shutdown().await;
            }
        }
        Ok(())
    })
    .unwrap();
}
