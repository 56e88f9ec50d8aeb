//! One table of expectations for each store. With several hosts, the entities are spread over them.

use std::cell::RefCell;
use std::time::Duration;

use durable::entities::Store;
use durable::libproc::{self, Node};
use durable::prelude::*;
use futures_util::future::try_join_all;
use state::{FileStorage, MemoryStorage};
use state_postgres::Database;
use test_rig::postgres::Postgres;
use test_rig::retry_async;

use super::program::{
    Expense, HOUR, Job, Lock, MILLISECOND, Outside, Refusal, Room, inbox, line, next, office,
    until_snapshot, variables,
};

async fn node() -> Node {
    Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap()
}

async fn host(app: App, node: &Node, store: Store) -> Client {
    let client = app.host(node, &store).unwrap();
    store.ready().await;
    client
}

/// Hosts with one store in memory. They do not know each other, so each runs the entities that it is asked for.
pub struct Hosts(MemoryStorage, RefCell<Vec<Node>>);

impl Hosts {
    pub async fn start(&self, app: App) -> Client {
        let node = node().await;
        self.1.borrow_mut().push(node.clone());
        host(app, &node, Store::with(&node, self.0.clone())).await
    }
}

/// Runs a test with a simulated clock.
pub fn in_memory(test: impl AsyncFnOnce(&Hosts) -> durable::Result) {
    run(async {
        tokio::time::pause();
        // Hosts follow the later clock, which on a busy machine would be the real one.
        tokio::time::advance(HOUR).await;
        test(&Hosts(MemoryStorage::default(), RefCell::default())).await
    });
}

fn run(test: impl Future<Output = durable::Result>) {
    libproc::run_alone(async { Ok(test.await) }).unwrap().unwrap();
}

async fn results(client: &Client, key: &str, count: usize) -> Vec<u64> {
    let read = async || {
        let results = client.get::<Job>(key).results().await.unwrap();
        if results.len() == count { Ok(results) } else { Err(format!("{results:?}")) }
    };
    retry_async("the job has its results", read).await
}

async fn expect_the_same(a: &Client, b: &Client, outside: &Outside) -> durable::Result {
    let keys = ["0", "1", "2", "3"];
    for key in keys {
        a.get::<Job>(key).start("limited".into(), 100 * MILLISECOND).await?;
        a.get::<Job>(key).measure(1 << 20, 2, Duration::ZERO).await?;
    }
    for key in keys {
        assert_eq!(results(b, key, 3).await.iter().sum::<u64>(), 1 + (2 << 20));
    }
    a.get::<Job>("large").measure(1 << 20, 15, Duration::ZERO).await?;
    assert_eq!(results(b, "large", 15).await, [1 << 20; 15]);
    assert!(outside.seen(|it| it.most_running <= 2 && it.completed == 4));
    a.get::<Job>("reports").start("reporting".into(), 10 * MILLISECOND).await?;
    assert_eq!(results(b, "reports", 1).await, [11]);

    for key in keys {
        assert_eq!(a.get::<Lock>(key).acquire(HOUR).await?, Ok(1));
        assert_eq!(b.get::<Lock>(key).acquire(20 * MILLISECOND).await?, Err(Refusal::Held));
        let waiting = [a, b].map(|client| {
            tokio::spawn(client.get::<Lock>(key).acquire(HOUR).key("k").into_future())
        });
        a.get::<Lock>(key).release().await?;
        for call in waiting {
            assert_eq!(call.await.unwrap()?, Ok(2));
        }

        let (room, far) = (a.get::<Room>(key), b.get::<Room>(key));
        let mut chat = room.join("ada".into()).await?;
        let start = until_snapshot(&mut chat).await.2;
        far.say("x".repeat(1 << 20), 3).await?;
        far.say("short".into(), 40).await?;
        let mut late = far.join("bob".into()).after(start).await?;
        assert_eq!(until_snapshot(&mut late).await.0, Vec::from_iter(1..=43));
        room.say("live".into(), 1).await?;
        assert_eq!(line(&mut late).await, 44);
        assert_eq!(b.events::<Room>(key).limit(40).await?.len(), 40);
        drop(chat);
        let has_left = async || room.online().await.ok().filter(|it| it.len() == 1).ok_or("online");
        retry_async("ada has left", has_left).await;
        room.erase().await?;
        assert_eq!(next(&mut late).await.unwrap_err().status(), 410);
    }

    try_join_all((1..6).map(|amount| {
        a.get::<Expense>(format!("e {amount}")).set("ada".into(), amount).into_future()
    }))
    .await?;
    b.get::<Expense>("e 3").erase().await?;
    assert_eq!(
        retry_async("the index is ready", async || inbox(b, "ada").await).await,
        ["e 5", "e 4", "e 2", "e 1"]
    );
    assert_eq!(variables(a, "pending/").await, [""; 0]);
    Ok(())
}

#[test]
fn memory() {
    super::program::test(async |office, outside| expect_the_same(&office, &office, &outside).await);
}

#[test]
fn file() {
    let (directory, outside) = (tempfile::tempdir().unwrap(), Outside::default());
    run(async {
        let (node, storage) =
            (node().await, FileStorage::open(directory.path().join("data")).unwrap());
        let client =
            host(office(&outside), &node, Store::exclusive(&node, storage).await.unwrap()).await;
        expect_the_same(&client, &client, &outside).await
    });
}

async fn cluster(count: usize) -> Vec<Node> {
    let nodes = try_join_all((0..count).map(|_| Node::builder().workers(1).bind("127.0.0.1:0")))
        .await
        .unwrap();
    nodes.iter().for_each(|node| node.cluster(nodes.iter().map(Node::address)).unwrap());
    nodes
}

/// Waits until both hosts can run entities, and each knows the other.
async fn pair(nodes: &[Node], stores: Vec<Store>, outside: &Outside) -> durable::Result {
    let a = host(office(outside), &nodes[0], stores[0].clone()).await;
    let b = host(office(outside), &nodes[1], stores[1].clone()).await;
    let know = async || {
        nodes
            .iter()
            .all(|node| node.group::<()>("expense.host").len() == 2)
            .then_some(())
            .ok_or("no")
    };
    retry_async("the hosts know each other", know).await;
    expect_the_same(&a, &b, outside).await
}

#[test]
fn replicas() {
    let directory = tempfile::tempdir().unwrap();
    run(async {
        let nodes = cluster(3).await;
        let open = |node| {
            Store::open(
                node,
                nodes.iter().map(Node::address),
                directory.path().join(Node::address(node).port().to_string()),
            )
        };
        let stores = try_join_all(nodes.iter().map(open)).await.unwrap();
        pair(&nodes, stores, &Outside::default()).await
    });
}

#[test]
fn postgresql() {
    let Some(postgres) = Postgres::start() else { return };
    run(async {
        let database = Database::new(&postgres.url(), "office")
            .unwrap()
            .password_file(postgres.file("password"));
        database.init().await.unwrap();
        let nodes = cluster(2).await;
        let stores = [
            Store::with(&nodes[0], database.open().await.unwrap()),
            Store::with(&nodes[1], database.open().await.unwrap()),
        ];
        pair(&nodes, stores.into(), &Outside::default()).await
    });
}
