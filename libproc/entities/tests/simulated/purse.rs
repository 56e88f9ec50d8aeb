//! An entity that holds money, for tests that check the total in the store after faults.

use std::collections::BTreeMap;

use entities::{Entity, Store, entity};
use libproc::{Node, Wire as _};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use state::{Change, Entry, MemoryStorage, Storage as _};

/// The receiver of this amount panics.
pub(crate) const UNLUCKY: i64 = 13;

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Purse {
    pub(crate) total: i64,
    /// Numbers of the transfers that were posted, and of those that were received.
    pub(crate) sent: u64,
    pub(crate) received: u64,
    /// Number of the last transfer of each sender.
    last: BTreeMap<String, u64>,
    /// True if a transfer has arrived twice, or after a later one.
    pub(crate) is_disordered: bool,
    pub(crate) notes: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Event {
    Sent(i64),
    Received(i64, String, u64),
    Noted(String),
}

impl Entity for Purse {
    const KIND: &'static str = "purse";
    type Protocol = Paying;
    type Event = Event;

    fn apply(&mut self, event: Event) {
        match event {
            Event::Sent(amount) => (self.total, self.sent) = (self.total - amount, self.sent + 1),
            Event::Received(amount, from, number) => {
                (self.total, self.received) = (self.total + amount, self.received + 1);
                self.is_disordered |= self.last.insert(from, number) >= Some(number);
            }
            Event::Noted(text) => self.notes.push_str(&text),
        }
    }
}

entity! {
    pub(crate) protocol Paying for Purse with scope {
        fn Look(&mut self) -> Purse { self.clone() }
        /// Returns the number of the transfer.
        fn Pay(&mut self, amount: i64, to: String) -> u64 {
            scope.keep(self, Event::Sent(amount));
            let (from, number) = (scope.key().to_owned(), self.sent);
            scope.post::<Purse, _>(&to, Take { amount, from, number });
            number
        }
        fn Take(&mut self, amount: i64, from: String, number: u64) {
            assert_ne!(amount, UNLUCKY, "as planned");
            scope.keep(self, Event::Received(amount, from, number));
        }
        fn Note(&mut self, bytes: usize) { scope.keep(self, Event::Noted("x".repeat(bytes))) }
        /// Waits for the store before the event, after it, or not at all.
        async fn NoteSlowly(&mut self, bytes: usize, before: bool, after: bool) {
            if before { scope.stored().await }
            scope.keep(self, Event::Noted("x".repeat(bytes)));
            if after { scope.stored().await }
        }
        /// Posts a message that waits, because no node hosts its receiver.
        fn Shelve(&mut self, bytes: usize) { scope.post::<Shelf, _>("top", Put { text: "x".repeat(bytes) }) }
        fn Discard(&mut self) { scope.delete() }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Shelf;

impl Entity for Shelf {
    const KIND: &'static str = "shelf";
    type Protocol = Shelving;
    type Event = ();
    fn apply(&mut self, (): ()) {}
}

entity! {
    pub(crate) protocol Shelving for Shelf with scope {
        fn Put(&mut self, text: String) { scope.keep(self, ()) }
    }
}

/// Returns the money in all purses, in waiting mail and in failed mail.
pub(crate) async fn money_in(node: &Node, entries: Vec<Entry>) -> i64 {
    #[derive(Deserialize)]
    struct Letter {
        body: ByteBuf,
    }
    let mut sum = 0;
    for entry in entries.iter().filter(|entry| entry.name.contains("/mail/")) {
        let letter: Letter = rmp_serde::from_slice(&entry.value).unwrap();
        sum += Take::from_wire(&letter.body).unwrap().amount;
    }
    let (copy, expected) = (MemoryStorage::default(), None);
    let changes = entries.into_iter().map(|entry| Change::Set { entry, expected });
    assert!(copy.commit(changes.collect()).await.unwrap());
    let store = Store::with(node, copy);
    for key in store.keys(Purse::KIND, "", 100).await.unwrap() {
        sum += store.read::<Purse>(&key).await.unwrap().map_or(0, |purse| purse.total);
    }
    sum
}
