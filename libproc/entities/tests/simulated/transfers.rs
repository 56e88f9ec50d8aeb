//! Transfers between accounts in a replicated store, while nodes crash and links fail.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use entities::{Entities, RequestId};
use futures_util::future::join_all;
use libproc::sim;
use libproc::{ClusterOptions, Node};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::bank::{Account, Read, Transfer};
use crate::faults::fault;
use crate::hosts::*;

const KEYS: [&str; 4] = ["ada", "bob", "eve", "New York"];
const CLIENTS: u64 = 6;
const FAULTS: usize = 8;

/// The receivers of the confirmed transfers, by sender and number.
type Confirmed = BTreeMap<(String, u64), &'static str>;

/// Transfers between random accounts, and repeats each request, until `over` is set.
async fn transfer_always(
    accounts: &Entities<Account>,
    confirmed: &RefCell<Confirmed>,
    over: &Cell<bool>,
    seed: u64,
) {
    let mut chance = StdRng::seed_from_u64(seed);
    while !over.get() {
        let [from, to] = [(); 2].map(|()| KEYS[chance.random_range(0..KEYS.len())]);
        let (request, amount) = (RequestId::new(), chance.random_range(1..100));
        let transfer = || accounts.ask_once(from, request, Transfer { amount, to: to.into() });
        let number = transfer().await.unwrap();
        if chance.random_bool(0.3) {
            assert_eq!(transfer().await, Ok(number));
        }
        assert_eq!(confirmed.borrow_mut().insert((from.into(), number), to), None);
        tokio::time::sleep(SECOND / chance.random_range(1..10)).await;
    }
}

#[test]
fn each_transfer_is_debited_and_credited_once_despite_faults() {
    sim::check(sim::seeds(1), |seed| {
        simulation(seed).run(async move |world| {
            let disks =
                start_with(&world, async |_, store| drop(store.host::<Account>().unwrap())).await;
            let cluster = ClusterOptions::new().seeds(HOSTS.map(|host| world.address(host)));
            world.host_with(
                "client",
                Node::builder().cluster(cluster).silence(3 * SECOND),
                async |_| {},
            );
            let accounts = Entities::<Account>::of(&world.node("client").await);
            let (confirmed, over) = (Rc::new(RefCell::default()), Cell::new(false));
            let client =
                |number| transfer_always(&accounts, &confirmed, &over, seed * CLIENTS + number);
            let faults = async {
                let mut chance = StdRng::seed_from_u64(seed);
                world.sleep(5 * SECOND).await;
                for _ in 0..FAULTS {
                    fault(&world, &disks, &mut chance).await;
                }
                world.heal().await;
                over.set(true);
            };
            tokio::join!(join_all((0..CLIENTS).map(client)), faults);
            world.sleep(25 * SECOND).await;

            let (mut sum, mut sent, mut received) = (0, 0, Confirmed::new());
            for key in KEYS {
                let account = accounts.ask_at_least_once(key, Read {}).await.unwrap();
                (sum, sent) = (sum + account.total, sent + account.sent as usize);
                let mut last = BTreeMap::new();
                for (from, number) in account.received {
                    assert!(last.insert(from.clone(), number) < Some(number), "out of order");
                    received.insert((from, number), key);
                }
            }
            assert_eq!((sum, sent), (0, received.len()));
            assert!(received == *confirmed.borrow() && sent > 50, "{sent} were sent");
            sent
        })
    });
}
