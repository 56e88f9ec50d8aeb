//! Entities that ask each other, and reminders that outlive their entity and its node.

use std::time::Duration;

use entities::{Entities, Entity, Scope, Store, entity};
use libproc::sim::{self, World};
use libproc::{ClusterOptions, Node};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;

use crate::hosts::{LEASE, SECOND};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    total: i64,
}

impl Entity for Account {
    const KIND: &'static str = "account";
    type Protocol = Banking;
    type Event = i64;
    fn apply(&mut self, change: i64) {
        self.total += change;
    }
}

entity! {
    protocol Banking for Account with scope {
        fn Deposit(&mut self, amount: i64) -> i64 {
            scope.keep(self, amount);
            self.total
        }
        /// Moves an amount to another account. Returns the total of that account.
        fn Transfer(&mut self, amount: i64, to: String) -> Option<i64> as answer {
            if self.total < amount {
                return scope.answer(answer, None);
            }
            scope.keep(self, -amount);
            scope.ask_entity::<Account, _>(&to, Deposit { amount }, move |account, total, scope| {
                if total.is_err() {
                    scope.keep(account, amount);
                }
                scope.answer(answer, total.ok());
            });
        }
        /// Like `Transfer`, but no other message is handled meanwhile.
        async fn Give(&mut self, amount: i64, to: String) -> Result<i64, String> {
            let total = scope.ask_entity::<Account, _>(&to, Deposit { amount }).await;
            let total = total.map_err(|error| error.to_string())?;
            scope.keep(self, -amount);
            Ok(total)
        }
    }
}

/// An order that is cancelled unless it is paid in time.
#[derive(Default, Serialize, Deserialize)]
struct Order {
    /// When the reminder ran.
    cancelled_ms: Vec<u64>,
}

impl Entity for Order {
    const KIND: &'static str = "order";
    const IDLE: Duration = Duration::from_secs(5);
    type Protocol = Ordering;
    type Event = u64;
    fn apply(&mut self, now_ms: u64) {
        self.cancelled_ms.push(now_ms);
    }
    fn reminded(&mut self, name: &str, scope: &mut Scope<'_, Self>) {
        assert_eq!(name, "unpaid");
        scope.keep(self, libproc::env::unix_ms());
    }
}

entity! {
    protocol Ordering for Order with scope {
        fn Open(&mut self, minutes: u64) { scope.remind("unpaid", 60 * SECOND * minutes as u32) }
        fn Pay(&mut self) { scope.forget("unpaid") }
        fn WhenCancelled(&mut self) -> Vec<u64> { self.cancelled_ms.clone() }
    }
}

/// Starts two nodes that host both kinds. Returns a node beside them.
async fn begin(world: &World) -> Node {
    let storage = MemoryStorage::default();
    for host in ["a", "b"] {
        let storage = storage.clone();
        let cluster = ClusterOptions::new().seeds([world.address("a")]);
        world.host_with(host, Node::builder().cluster(cluster), move |node| {
            let store = Store::with(&node, storage.clone()).lease(LEASE);
            async move {
                store.host::<Account>().unwrap();
                store.host::<Order>().unwrap();
            }
        });
        world.node(host).await;
    }
    let here = world.here().await;
    here.cluster([world.address("a")]).unwrap();
    here.members_when(|members| members.len() == 3).await;
    here
}

#[test]
fn entities_that_ask_each_other_do_not_block() {
    sim::run(6, async |world| {
        let here = begin(&world).await;
        let accounts = Entities::<Account>::of(&here);
        let keys = ["ada", "bob", "eve"];
        for key in keys {
            assert_eq!(accounts.ask(key, Deposit { amount: 100 }).await, Ok(100));
        }
        for _ in 0..5 {
            // Each account asks the next one, in a circle.
            let transfer = |from: usize| {
                let to = keys[(from + 1) % 3].to_owned();
                accounts.ask(keys[from], Transfer { amount: 30, to })
            };
            let (one, two, three) = tokio::join!(transfer(0), transfer(1), transfer(2));
            for total in [one, two, three] {
                assert!(total.unwrap().is_some());
            }
        }
        let to = "bob".to_owned();
        let too_much = accounts.ask("ada", Transfer { amount: 101, to }).await;
        assert_eq!(too_much, Ok(None));
        for key in keys {
            assert_eq!(accounts.ask(key, Deposit { amount: 0 }).await, Ok(100));
        }
    });
}

#[test]
fn deadlock_between_nodes_is_found_before_money_moves() {
    sim::run(8, async |world| {
        let here = begin(&world).await;
        let accounts = Entities::<Account>::of(&here);
        let home = async |key| accounts.whereis(key).await.unwrap().upid().address();
        let ada = home("ada").await;
        let mut other = "";
        for key in ["bob", "eve", "kim", "lee", "max", "pat", "sam", "tom"] {
            if home(key).await != ada {
                other = key;
                break;
            }
        }
        for key in ["ada", other] {
            assert_eq!(accounts.ask(key, Deposit { amount: 100 }).await, Ok(100));
        }
        let give = async |from: &str, to: &str| {
            let (amount, to) = (10, to.to_owned());
            accounts.ask(from, Give { amount, to }).await.unwrap()
        };
        let (began, mut failed) = (tokio::time::Instant::now(), 0);
        for _ in 0..5 {
            let (one, two) = tokio::join!(give("ada", other), give(other, "ada"));
            for given in [one, two] {
                if let Err(error) = given {
                    assert!(error.contains("deadlock"), "{error}");
                    failed += 1;
                }
            }
        }
        assert!(failed > 0 && began.elapsed() < 5 * SECOND);
        let (one, two) = tokio::join!(
            accounts.ask("ada", Deposit { amount: 0 }),
            accounts.ask(other, Deposit { amount: 0 })
        );
        assert_eq!(one.unwrap() + two.unwrap(), 200);
    });
}

#[test]
fn reminder_outlives_idle_entity_and_lost_node() {
    sim::run(7, async |world| {
        let here = begin(&world).await;
        let orders = Entities::<Order>::of(&here);
        for key in ["unpaid", "paid"] {
            orders.ask(key, Open { minutes: 1 }).await.unwrap();
        }
        orders.ask("paid", Pay {}).await.unwrap();
        let owner = orders.whereis("unpaid").await.unwrap().upid().address();
        world.sleep(20 * SECOND).await;
        let owner = if owner == world.address("a") { "a" } else { "b" };
        world.crash(owner).await;
        // Later than the reminder, and without any message to the orders.
        world.sleep(90 * SECOND).await;
        world.bounce(owner).await;
        let late = libproc::env::unix_ms();
        let unpaid = orders.ask_at_least_once("unpaid", WhenCancelled {}).await;
        let unpaid = unpaid.unwrap();
        assert!(unpaid.len() == 1 && unpaid[0] < late, "{unpaid:?} before {late}");
        let paid = orders.ask_at_least_once("paid", WhenCancelled {}).await;
        assert_eq!(paid, Ok(vec![]));
    });
}
