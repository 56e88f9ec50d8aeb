//! Levels of stores. Hosts of earlier releases appear as the variables that they write.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use entities::{AdminError, Entity, Kinds, Level, Scope, Store, entity};
use libproc::Node;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage, Version};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::gated::run;

const MINUTE: Duration = Duration::from_secs(60);
/// Leases of a build without levels, and of a build of 0.1.7.
const EARLIER_LEASE: &str = "leases/3dad";
const LEASE_OF_THREE: &str = "leases/3.4dad";

#[derive(Default, Serialize, Deserialize)]
struct Alarm {
    rings: u32,
}

impl Entity for Alarm {
    const KIND: &'static str = "alarm";
    const IDLE: Duration = Duration::from_secs(10);
    type Protocol = Alarming;
    type Event = ();
    fn apply(&mut self, (): ()) {
        self.rings += 1;
    }
    fn reminded(&mut self, _: &str, scope: &mut Scope<'_, Self>) {
        scope.keep(self, ());
    }
}

entity! { protocol Alarming for Alarm with scope {
    fn Set(&mut self) { scope.remind("ring", MINUTE); }
    fn Notify(&mut self) { scope.post::<Report, _>("a", Touch {}); }
}}

/// Declares a feature of level 2.
#[derive(Default, Serialize, Deserialize)]
struct Report {}

impl Entity for Report {
    const KIND: &'static str = "report";
    const SQL: bool = true;
    type Protocol = Reporting;
    type Event = ();
    fn apply(&mut self, (): ()) {}
}

entity! { protocol Reporting for Report with scope {
    fn Touch(&mut self) { scope.keep(self, ()); }
}}

async fn put(storage: &dyn Storage, name: &str, value: Vec<u8>) -> bool {
    let expected = storage.get(name).await.unwrap().map(|entry| entry.version);
    let entry = Entry { name: name.to_owned(), version: Version::fresh(), value: value.into() };
    storage.commit(vec![Change::Set { entry, expected }]).await.unwrap_or(false)
}

async fn values<T: DeserializeOwned>(storage: &MemoryStorage, prefix: &str) -> Vec<T> {
    let entries = storage.entries_of(prefix).await.unwrap();
    entries.iter().map(|entry| rmp_serde::from_slice(&entry.value).unwrap()).collect()
}

/// Returns the formats of records or letters.
async fn formats(storage: &MemoryStorage, prefix: &str) -> Vec<u32> {
    #[derive(Deserialize)]
    struct Numbered {
        format: Option<u32>,
        later: Option<Box<Numbered>>,
    }
    let format = |it: Numbered| it.later.map_or(it.format, |later| later.format).unwrap();
    values(storage, prefix).await.into_iter().map(format).collect()
}

/// Renews a lease by writing it, until the task is aborted.
async fn earlier_host(storage: &MemoryStorage, name: &'static str) -> JoinHandle<()> {
    let lease = rmp_serde::to_vec(&(SocketAddr::from(([10, 0, 0, 7], 5050)), 5000)).unwrap();
    let storage = storage.clone();
    put(&storage, name, lease.clone()).await;
    tokio::task::spawn_local(async move {
        while put(&storage, name, lease.clone()).await {
            sleep(Duration::from_secs(1)).await;
        }
    })
}

async fn other_node(storage: &MemoryStorage) -> Store {
    Store::with(&Node::bind("127.0.0.1:0").await.unwrap(), storage.clone())
}

#[test]
fn rebuilt_program_keeps_the_level_and_the_formats_while_an_earlier_host_runs() {
    for (trace, level, record, letter) in [
        ("removed/other", Level::One, 1, 1),
        ("served/other", Level::Two, 2, 1),
        ("store/level", Level::Three, 3, 3),
        ("unrelated", Level::Four, 4, 4),
    ] {
        run(async |_, store, _, storage| {
            put(&storage, trace, level.to_string().into()).await;
            let earlier = match level {
                Level::One | Level::Two => Some(earlier_host(&storage, EARLIER_LEASE).await),
                Level::Three => Some(earlier_host(&storage, LEASE_OF_THREE).await),
                _ => None,
            };
            let alarms = store.host::<Alarm>().unwrap();
            alarms.ask("a", Set {}).await.unwrap();
            let mut kinds = Kinds::new();
            kinds.add::<Alarm>();
            store.check(&kinds).await.unwrap();
            assert_eq!(store.kinds().await.unwrap(), ["alarm"]);
            alarms.ask("a", Notify {}).await.unwrap();
            assert_eq!(formats(&storage, "entities/alarm/").await, [record]);
            assert_eq!(formats(&storage, "work/report/").await, [letter]);

            let restored = other_node(&MemoryStorage::default()).await;
            restored.restore(&store.snapshot().await.unwrap()).await.unwrap();
            restored.ready().await;
            assert_eq!((store.level(), restored.level()), (level, level));

            earlier.inspect(tokio::task::JoinHandle::abort);
            sleep(MINUTE).await;
            assert_eq!(store.level(), Level::Four);
        });
    }
}

#[test]
fn reminder_of_level_one_is_in_the_earlier_index_and_runs_before_and_after_a_rise() {
    for rises in [false, true] {
        run(async |_, store, _, storage| {
            let store = store.starting_at(Level::One);
            store.host::<Alarm>().unwrap().ask("a", Set {}).await.unwrap();
            let index = || values::<BTreeMap<String, u64>>(&storage, "reminders/alarm/");
            assert!(index().await[0].contains_key("a"));
            assert_eq!(storage.entries_of("due/").await.unwrap(), []);
            if rises {
                store.raise_level().await.unwrap();
            }
            sleep(3 * MINUTE).await;
            assert_eq!(store.read::<Alarm>("a").await.unwrap().unwrap().rings, 1);
            assert!(index().await.is_empty());
        });
    }
}

#[test]
fn level_rises_only_without_earlier_hosts_and_running_hosts_know_it() {
    run(async |_, store, _, storage| {
        let earlier = earlier_host(&storage, EARLIER_LEASE).await;
        store.check_once(&Kinds::new(), "first").await.unwrap();
        let alarms = store.host::<Alarm>().unwrap();
        alarms.ask("a", Set {}).await.unwrap();
        let operator = other_node(&storage).await;
        let error = operator.raise_level().await.unwrap_err().to_string();
        assert!(error.contains("10.0.0.7:5050 was built with an earlier release"), "{error}");
        assert_eq!(operator.read_level().await.unwrap(), Level::One);

        earlier.abort();
        operator.raise_level().await.unwrap();
        assert_eq!(store.level(), Level::Four);
        assert_eq!(storage.get(EARLIER_LEASE).await.unwrap(), None);
        assert_eq!(store.check_progress("first").await.unwrap(), None);
        alarms.ask("a", Set {}).await.unwrap();
        assert_eq!(formats(&storage, "entities/alarm/").await, [4]);
    });
}

#[test]
fn each_level_rises_to_four_after_the_last_host_of_level_three() {
    for level in [Level::One, Level::Two, Level::Three] {
        run(async |_, store, _, storage| {
            let store = store.starting_at(level);
            store.host::<Alarm>().unwrap().ask("a", Set {}).await.unwrap();
            let earlier = earlier_host(&storage, LEASE_OF_THREE).await;
            let operator = other_node(&storage).await;
            assert!(matches!(operator.raise_level().await, Err(AdminError::EarlierHost { .. })));
            assert_eq!(operator.read_level().await.unwrap(), level);

            earlier.abort();
            operator.raise_level().await.unwrap();
            assert_eq!(store.level(), Level::Four);
            let markers = storage.names_after("entities/(", "", 9).await.unwrap();
            assert_eq!(markers, ["entities/(level 3: needs a tepui after 0.1.6)/"]);
            sleep(3 * MINUTE).await;
            assert_eq!(store.read::<Alarm>("a").await.unwrap().unwrap().rings, 1);
        });
    }
}

/// Answers the pings for a quiet lease.
struct QuietHost;

libproc::process! { protocol Leasing for QuietHost {
    fn IsRenewing(&mut self) -> bool { true }
} }

#[test]
fn earlier_host_that_never_writes_its_lease_is_reported() {
    #[derive(Serialize)]
    struct QuietLease {
        address: SocketAddr,
        quiet_ms: u64,
    }
    let test = async {
        let (host, node) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
        let _responder = host.spawn("entities.leases.3.4dad", QuietHost);
        let lease = QuietLease { address: host.address(), quiet_ms: 60_000 };
        let (lease, storage) = (rmp_serde::to_vec_named(&lease).unwrap(), MemoryStorage::default());
        put(&storage, "store/level", b"3".to_vec()).await;
        put(&storage, LEASE_OF_THREE, lease.clone()).await;
        let operator = Store::with_quiet_lease(&node, storage.clone());
        // On a busy machine, a late answer to a ping causes a challenge.
        tokio::spawn(async move {
            while let Some(entry) = storage.get(LEASE_OF_THREE).await.unwrap() {
                if entry.value != lease {
                    put(&storage, LEASE_OF_THREE, lease.clone()).await;
                }
                sleep(Duration::from_secs(1)).await;
            }
        });
        Ok(timeout(MINUTE, operator.raise_level()).await)
    };
    assert!(matches!(libproc::run_alone(test), Ok(Ok(Err(AdminError::EarlierHost { .. })))));
}

#[test]
fn new_token_needs_only_level_three() {
    for recorded in [None, Some("2"), Some("3")] {
        run(async |_, store, _, storage| {
            if let Some(level) = recorded {
                put(&storage, "store/level", level.into()).await;
                let _running = earlier_host(&storage, LEASE_OF_THREE).await;
            }
            assert_eq!(store.raise_level_if_rebuilt().await.unwrap(), Level::Three);
        });
    }
}

#[test]
fn new_token_keeps_the_level_that_a_new_program_has_set() {
    run(async |_, store, _, _| {
        let store = store.starting_at(Level::LATEST);
        assert_eq!(store.raise_level_if_rebuilt().await.unwrap(), Level::LATEST);
    });
}

#[test]
fn host_raises_the_level_after_the_last_earlier_host() {
    run(async |_, store, _, storage| {
        let earlier = earlier_host(&storage, EARLIER_LEASE).await;
        store.host::<Report>().unwrap().ask("a", Touch {}).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!((store.level(), formats(&storage, "entities/").await), (Level::One, vec![1]));
        earlier.abort();
        sleep(MINUTE).await;
        assert_eq!(store.level(), Level::Four);
    });
}

#[test]
fn restore_does_not_lower_the_level_of_a_running_host() {
    run(async |_, store, _, _| {
        let earlier = other_node(&MemoryStorage::default()).await.starting_at(Level::Two);
        tokio::join!(earlier.ready(), store.ready());
        store.restore(&earlier.snapshot().await.unwrap()).await.unwrap();
        assert_eq!(store.read_level().await.unwrap(), Level::Four);
    });
}

#[test]
fn store_of_a_later_level_stops_running_and_new_hosts() {
    run(async |_, store, _, storage| {
        store.ready().await;
        put(&storage, "store/level", b"5".to_vec()).await;
        assert!(timeout(MINUTE, other_node(&storage).await.ready()).await.is_err());
        assert!(timeout(MINUTE, store.ready()).await.is_err());
        assert!(matches!(store.raise_level().await, Err(AdminError::LaterLevel { level: 5, .. })));
    });
}

#[test]
fn replica_refuses_the_lease_of_an_earlier_host() {
    let directory = tempfile::tempdir().unwrap();
    let test = async {
        let node = Node::bind("127.0.0.1:0").await?;
        let store = Store::open(&node, [node.address()], directory.path()).await?;
        store.ready().await;
        // The client repeats a refused request for ten seconds.
        let storage = store.storage();
        for lease in [EARLIER_LEASE, LEASE_OF_THREE] {
            let stored = timeout(Duration::from_secs(1), put(&*storage, lease, Vec::new())).await;
            assert_ne!(stored, Ok(true));
        }
        node.shutdown().await;
        Ok(())
    };
    libproc::run_alone(test).unwrap();
}
