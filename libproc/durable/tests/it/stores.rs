//! Hosts with little memory, and entities in a real PostgreSQL.

use std::time::Duration;

use durable::entities::{AdminError, Condition, Store};
use durable::libproc::{self, Node};
use durable::prelude::*;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, Storage};
use state_postgres::{Database, PostgresStorage};
use test_rig::postgres::Postgres;
use test_rig::retry_async;

#[derive(Default, Serialize, Deserialize)]
struct Order {
    customer: String,
    is_paid: bool,
}

#[entity]
impl Order {
    const SQL: bool = true;

    pub fn place(&mut self, customer: String) {
        self.customer = customer;
    }

    pub fn pay(&mut self) {
        self.is_paid = true;
    }

    pub fn pay_later(&self, cx: &Cx<Self>) {
        cx.me().pay().after(Duration::from_secs(30));
    }

    pub fn is_paid(&self) -> bool {
        self.is_paid
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

/// A version of [`Order`] without a JSON copy.
#[derive(Default, Serialize, Deserialize)]
struct PlainOrder {
    customer: String,
    is_paid: bool,
}

#[entity(kind = "order")]
impl PlainOrder {
    pub fn pay(&mut self) {
        self.is_paid = true;
    }
}

async fn store_of(storage: impl Storage) -> (Node, Store) {
    let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await.unwrap();
    (node.clone(), Store::with(&node, storage))
}

async fn host<A: durable::entities::Entity>((node, store): (Node, Store)) -> Client {
    let client = App::new("shop").entity::<A>().host(&node, &store).unwrap();
    store.ready().await;
    client
}

async fn open(postgres: &Postgres, url: &str, program: &str) -> PostgresStorage {
    let database = Database::new(url, program).unwrap().password_file(postgres.file("password"));
    database.init().await.unwrap();
    database.open().await.unwrap()
}

fn run(test: impl Future<Output = Result<(), Failure>>) {
    libproc::run_alone(async { Ok(test.await) }).unwrap().unwrap();
}

#[test]
fn entities_leave_a_small_host_and_keep_their_states_and_timers() {
    run(async {
        tokio::time::pause();
        // Hosts follow the later clock, which on a busy machine would be the real one.
        tokio::time::advance(Duration::from_secs(3600)).await;
        let (node, store) = store_of(MemoryStorage::default()).await;
        // Room for about 100 entities.
        let shop = host::<Order>((node.clone(), store.memory(2 << 20))).await;
        let order = |number: u32| shop.get::<Order>(number.to_string());
        for first in (0..1000).step_by(20) {
            try_join_all((first..first + 20).map(|number| order(number).pay_later().into_future()))
                .await?;
            assert!(node.process_count() < 160, "{} after {first}", node.process_count());
        }
        assert!(!order(0).is_paid().await?);
        tokio::time::sleep(Duration::from_secs(45)).await;
        for number in 0..1000 {
            assert!(
                shop.store().read::<Order>(&number.to_string()).await.unwrap().unwrap().is_paid,
                "{number}"
            );
        }
        Ok(())
    });
}

#[test]
fn sql_finds_the_unpaid_orders_of_a_customer_and_never_an_outdated_state() {
    let Some(postgres) = Postgres::start() else { return };
    let unpaid = || {
        postgres.sql(
            "SELECT string_agg(key, ',' ORDER BY key) FROM shop.states \
             WHERE kind = 'order' AND state @> '{\"customer\": \"ada\", \"is_paid\": false}'",
        )
    };
    run(async {
        let storage = open(&postgres, &postgres.url(), "shop").await;
        let shop = host::<Order>(store_of(storage.clone()).await).await;
        for (key, customer) in
            [("1", "ada"), ("2", "bob\0"), ("3", "ada"), ("4", "ada"), ("5/ü @", "ada")]
        {
            shop.get::<Order>(key).place(customer.to_owned()).await?;
        }
        shop.get::<Order>("3").pay().await?;
        shop.get::<Order>("4").erase().await?;
        assert_eq!(unpaid(), "1,5/ü @");
        shop.store().clone().close().await;

        let shop = host::<PlainOrder>(store_of(storage.clone()).await).await;
        shop.get::<PlainOrder>("1").pay().await?;
        assert_eq!(unpaid(), "5/ü @");
        shop.store().clone().close().await;

        let shop = host::<Order>(store_of(storage).await).await;
        assert!(shop.get::<Order>("1").is_paid().await?);
        assert_eq!(
            postgres.sql("SELECT state -> 'is_paid' FROM shop.states WHERE key = '1'"),
            "true"
        );

        postgres.sql(
            "CREATE UNIQUE INDEX ON shop.states ((state ->> 'customer')) WHERE key LIKE 'new%'",
        );
        shop.get::<Order>("new-1").place("eve".to_owned()).await?;
        assert_eq!(
            shop.get::<Order>("new-2").place("eve".to_owned()).await.unwrap_err().status(),
            422
        );
        shop.get::<Order>("new-2").place("joe".to_owned()).await?;
        Ok(())
    });
}

#[test]
fn host_forgets_the_states_that_a_failover_has_lost() {
    let Some(mut primary) = Postgres::start() else { return };
    run(async {
        open(&primary, &primary.url(), "shop").await;
        let mut standby = primary.standby();
        let url = primary.url().replace("/shop", &format!(",127.0.0.1:{}/shop", standby.port));
        // The lease outlasts the failover, so only the loss can end it.
        let (node, store) = store_of(open(&primary, &url, "shop").await).await;
        let shop = host::<Order>((node, store.lease(Duration::from_secs(24)))).await;
        let order = shop.get::<Order>("1");
        order.place("ada".to_owned()).await?;
        test_rig::eventually("the standby has the order", || {
            standby.sql("SELECT key FROM shop.states") == "1"
        });
        standby.kill();
        order.pay().await?;
        primary.kill();
        standby.restart();
        standby.promote();
        let is_unpaid =
            async || order.is_paid().await.ok().filter(|is_paid| !is_paid).ok_or("paid");
        retry_async("the order has its stored state", is_unpaid).await;
        order.pay().await
    });
}

#[test]
fn restore_needs_an_empty_store_without_hosts_and_can_be_repeated_after_a_failure() {
    let Some(postgres) = Postgres::start() else { return };
    let file = postgres.file("backup");
    run(async {
        let shop = host::<Order>(store_of(MemoryStorage::default()).await).await;
        shop.get::<Order>("1").place("ada".to_owned()).await?;
        shop.store().save("shop", std::fs::File::create(&file)?).await.unwrap();

        let storage = open(&postgres, &postgres.url(), "shop").await;
        let (node, store) = store_of(storage.clone()).await;
        let running = host::<Order>((node, store.lease(Duration::from_secs(2)))).await;
        let (_, store) = store_of(storage).await;
        assert!(matches!(store.restore_file(&file).await, Err(AdminError::InUse)));
        running.store().clone().close().await;

        postgres.sql("ALTER TABLE shop.states ADD CONSTRAINT refuse CHECK (key <> '1')");
        assert!(matches!(store.restore_file(&file).await, Err(AdminError::Storage(_))));
        assert_eq!(store.condition().await, Condition::Blank);
        postgres.sql("ALTER TABLE shop.states DROP CONSTRAINT refuse");
        store.restore_file(&file).await.unwrap();
        assert_eq!(postgres.sql("SELECT state ->> 'customer' FROM shop.states"), "ada");
        assert!(matches!(store.restore_file(&file).await, Err(AdminError::NotEmpty { .. })));
        Ok(())
    });
}
