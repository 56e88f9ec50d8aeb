//! The first call of an entity, whose commit also creates its record.

use std::collections::BTreeSet;
use std::time::Duration;

use durable::entities::Store;
use durable::libproc::{self, Node, sim};
use durable::prelude::*;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, Storage as _};
use tokio::time::{pause, sleep};

use crate::planted::{Fault, Stalling, Unreliable};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
struct Ticket {
    total: u32,
}

#[entity]
impl Ticket {
    pub fn add(&mut self) -> u32 {
        self.total += 1;
        self.total
    }

    pub fn total(&self) -> u32 {
        self.total
    }

    pub fn share(&self) -> u32 {
        100 / self.total
    }

    pub fn redeem(&mut self, cx: &Cx<Self>, account: String) {
        cx.post::<Ticket>(account).add();
        cx.delete();
    }
}

/// Starts a host that knows no other hosts, and so tries to run each entity itself.
async fn host(node: &Node, storage: impl state::Storage) -> Client {
    let store = Store::with(node, storage).lease(60 * SECOND);
    let client = App::new("tickets").entity::<Ticket>().host(node, &store).unwrap();
    sleep(3 * SECOND).await;
    client.get::<Ticket>(node.address().to_string()).add().await.unwrap();
    client
}

#[test]
fn record_is_not_written_before_the_first_change() {
    let tested = libproc::run_alone(async {
        pause();
        let node = Node::builder().workers(1).seeds([]).bind("127.0.0.1:0").await?;
        let storage = Stalling::new(MemoryStorage::default());
        let client = host(&node, storage.clone()).await;
        storage.stall_commits_with("total");
        let call = client.get::<Ticket>("new").add().into_future();
        assert!(tokio::time::timeout(SECOND, call).await.is_err() && storage.take_stalled());
        assert_eq!(storage.get("entities/ticket/new").await.unwrap(), None);
        Ok(())
    });
    tested.unwrap();
}

/// Lets a quick host and one with a slow store race for new entities. Returns the violated properties.
fn violations(seed: u64, fault: Option<Fault>) -> BTreeSet<&'static str> {
    crate::simulated::simulate(seed, async move |world| {
        let memory = MemoryStorage::default();
        let mut hosts = Vec::new();
        for (port, delay) in [(7001, Duration::ZERO), (7002, SECOND / 2)] {
            let address = (world.address("script").ip(), port);
            let address = std::net::SocketAddr::from(address).to_string();
            let node = Node::builder().workers(1).seeds([]).bind(&address).await.unwrap();
            let storage = Unreliable::new(memory.clone(), seed, fault).answering_reads_after(delay);
            storage.repair();
            hosts.push(host(&node, storage).await);
        }
        let mut violated = BTreeSet::new();
        for round in 0..20 {
            let [quick, slow] = [0, 1].map(|host| hosts[host].get::<Ticket>(round.to_string()));
            // After a conflict, a host creates the next record at once.
            sleep(2 * SECOND).await;
            hosts[1].get::<Ticket>(format!("other {round}")).add().await.unwrap();
            let pause = || sleep(Duration::from_millis(libproc::env::random() as u64 % 700));
            let add = async || {
                pause().await;
                quick.add().at_most_once().await.ok()
            };
            let (holds, property) = match round % 4 {
                0 => {
                    let (first, second) =
                        tokio::join!(slow.add().at_most_once().into_future(), add());
                    let totals = BTreeSet::from([first.ok(), second]);
                    (totals == [Some(1), Some(2)].into(), "each call is handled once")
                }
                1 | 2 => {
                    let read = || if round % 4 == 1 { slow.total() } else { slow.share() };
                    let later = async { add().await.and(read().await.ok()) };
                    let (_, later) = tokio::join!(read().into_future(), later);
                    (later > Some(0), "a call sees all confirmed changes")
                }
                _ => {
                    let account = format!("account {round}");
                    let redeem = |host: &Client| {
                        host.get::<Ticket>(round.to_string())
                            .redeem(account.clone())
                            .key("same")
                            .into_future()
                    };
                    let results = join_all(hosts.iter().map(redeem)).await;
                    sleep(10 * SECOND).await;
                    let total = hosts[0].get::<Ticket>(account).total().await.ok();
                    (
                        results.iter().all(Result::is_ok) && total == Some(1),
                        "a reply outlasts a deletion",
                    )
                }
            };
            violated.extend((!holds).then_some(property));
        }
        violated
    })
}

#[test]
fn race_for_a_new_entity_is_invisible_to_callers() {
    sim::check(sim::seeds(3), |seed| assert_eq!(violations(seed, None), BTreeSet::new()));
}

#[test]
fn planted_faults_are_found() {
    for (fault, property) in [
        (Fault::Overwriting, "each call is handled once"),
        (Fault::Overwriting, "a call sees all confirmed changes"),
        (Fault::Unchecked("removed/"), "a reply outlasts a deletion"),
    ] {
        assert!((1..=4).any(|seed| violations(seed, Some(fault)).contains(property)), "{property}");
    }
}
