//! A broken message or answer in the middle of many that arrive together.

use crate::common::{alone, dead};
use libproc::DeadReason;
use libproc::prelude::*;
use serde::de::{Deserializer, Error as _};
use serde::{Deserialize, Serialize};

/// More than a connection decodes before processes run.
const COUNT: u32 = 600;
const FAILS: u32 = 10;
const PANICS: u32 = 20;

/// A number that can be decoded unless it is [`FAILS`] or [`PANICS`].
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Item(u32);

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Item, D::Error> {
        match u32::deserialize(deserializer)? {
            FAILS => Err(D::Error::custom("as planned")),
            PANICS => panic!("as planned"),
            number => Ok(Item(number)),
        }
    }
}

/// A value whose decoded copy panics when it is dropped.
#[derive(Serialize, Deserialize)]
struct Fragile {
    #[serde(skip)]
    is_original: bool,
}

impl Drop for Fragile {
    fn drop(&mut self) {
        assert!(self.is_original, "as planned");
    }
}

#[derive(Default)]
struct Store(Vec<u32>);

process! {
    protocol Storing for Store {
        fn Add(&mut self, item: Item) { self.0.push(item.0) }
        fn Added(&mut self) -> Vec<u32> { self.0.clone() }
        fn Make(&mut self, number: u32) -> Item { Item(number) }
        fn MakeFragile(&mut self) -> Fragile { Fragile { is_original: true } }
    }
}

fn with_remote_store(test: impl AsyncFnOnce(&Node, &Node, Pid<Storing>)) {
    alone(async {
        let bind = async || Node::bind("127.0.0.1:0").await.expect("a port is free");
        let (here, there) = (bind().await, bind().await);
        test(&here, &there, there.spawn("store", Store::default())).await;
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn undecodable_messages_in_a_burst_fail_alone() {
    with_remote_store(async |here, there, store| {
        (0..COUNT).for_each(|number| here.tell(&store, Add { item: Item(number) }));
        let others = (0..COUNT).filter(|number| ![FAILS, PANICS].contains(number));
        assert_eq!(here.ask(&store, Added {}).await, Ok(others.collect()));
        assert_eq!(dead(there, DeadReason::Undecodable), 2);
    });
}

#[test]
fn undecodable_answers_in_a_burst_fail_alone() {
    with_remote_store(async |here, _, store| {
        let asks = Vec::from_iter((0..COUNT).map(|number| here.ask(&store, Make { number })));
        for (number, ask) in (0..).zip(asks) {
            let expected = match number {
                FAILS | PANICS => Err(AskError::Undecodable),
                _ => Ok(Item(number)),
            };
            assert_eq!(ask.await, expected);
        }
    });
}

#[test]
fn panic_that_ends_the_connection_fails_the_remaining_asks_of_a_burst() {
    with_remote_store(async |here, _, store| {
        let before = here.ask(&store, Make { number: 0 });
        // The connection drops this answer.
        drop(here.ask_many(std::slice::from_ref(&store), &MakeFragile {}));
        let after = here.ask(&store, Make { number: 1 });
        assert_eq!((before.await, after.await), (Ok(Item(0)), Err(AskError::Unreachable)));
    });
}
