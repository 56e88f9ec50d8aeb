//! The check of a new version against everything that is stored.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use entities::{CheckError, Entity, Kinds, Store, entity};
use futures_util::future::{FutureExt as _, join_all, ready};
use libproc::sim;
use libproc::{AskError, Node};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use test_rig::assert_contains;

use crate::hosts::{SECOND, simulation};
use crate::planted::Outcome;

/// Defines one version of the customers, by the attributes of its fields and the name of one message.
macro_rules! version {
    ($module:ident, $version:literal, state [$($state:tt)*], event [$($event:tt)*], post [$($post:tt)*], $message:ident) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Customer { $($state)* mail: Option<String> }

            #[derive(Serialize, Deserialize)]
            pub(super) enum Event { Visited, Mailed { $($event)* mail: Option<String> } }

            impl Entity for Customer {
                const KIND: &'static str = "customer";
                const VERSION: u32 = $version;
                type Protocol = Serving;
                type Event = Event;
                fn apply(&mut self, event: Event) {
                    if let Event::Mailed { mail } = event { self.mail = mail }
                }
            }

            entity! {
                pub(super) protocol Serving for Customer with scope {
                    fn Visit(&mut self, times: u32) { (0..times).for_each(|_| scope.keep(self, Event::Visited)) }
                    fn Mail(&mut self) { scope.keep(self, Event::Mailed { mail: Some("a@example.org".into()) }) }
                    fn Invite(&mut self) { scope.post::<Customer, _>("guest", $message { text: Some("hello".into()) }) }
                    fn $message(&mut self, $($post)* text: Option<String>) { assert!(text.is_none(), "as planned") }
                }
            }
        }
    };
}

version!(first, 0, state [], event [], post [], Greet);
version!(renamed, 0, state [#[serde(rename = "email")]], event [], post [], Greet);
version!(aliased, 0, state [#[serde(rename = "email", alias = "mail")]], event [], post [], Greet);
version!(raised, 1, state [#[serde(rename = "email")]], event [#[serde(rename = "email")]], post [], Greet);
version!(raised_and_renamed, 1, state [], event [], post [], Greet);
version!(renamed_event, 0, state [], event [#[serde(rename = "email")]], post [], Greet);
version!(without_mail, 0, state [#[serde(skip)]], event [], post [], Greet);
version!(renamed_post, 0, state [], event [], post [#[serde(rename = "words")]], Greet);
version!(without_message, 0, state [], event [], post [], Welcome);

fn kinds<A: Entity>() -> Kinds {
    let mut kinds = Kinds::new();
    kinds.add::<A>();
    kinds
}

async fn problem<A: Entity>(store: &Store) -> Option<String> {
    store.check(&kinds::<A>()).await.err().map(|error| error.to_string())
}

fn with_store<T: 'static>(seed: u64, test: impl AsyncFnOnce(Node, Store) -> T + 'static) -> T {
    simulation(seed).run(async move |world| {
        let node = world.here().await;
        node.cluster([]).unwrap();
        test(node.clone(), Store::with(&node, MemoryStorage::default())).await
    })
}

/// A storage that fails every fifth listing. With `skips_last_page`, it omits pages that are not full.
struct Unreliable {
    storage: Arc<dyn Storage>,
    listings: AtomicU32,
    skips_last_page: bool,
}

impl Storage for Unreliable {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        self.storage.get(name)
    }
    fn names(&self) -> Outcome<Vec<String>> {
        self.storage.names()
    }
    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        if self.listings.fetch_add(1, Ordering::Relaxed) % 5 == 2 {
            return ready(Err(StorageError::failed("list names", AskError::Timeout))).boxed();
        }
        let (names, skips) = (self.storage.names_after(prefix, after, most), self.skips_last_page);
        let page = move |names: Vec<_>| if skips && names.len() < most { vec![] } else { names };
        names.map(move |names| names.map(page)).boxed()
    }
    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        self.storage.commit(changes)
    }
}

#[test]
fn accepted_version_reads_everything_stored_before_its_check() {
    let is_refused = |seed, skips_last_page| {
        with_store(seed, async move |node, store| {
            let mut chance = StdRng::seed_from_u64(seed);
            let count = 1024 + chance.random_range(1..256);
            let customers = store.host::<first::Customer>().unwrap();
            let visit =
                async |key| customers.ask(&format!("{key:04}"), first::Visit { times: 1 }).await;
            assert!(join_all((0..count).map(visit)).await.iter().all(Result::is_ok));
            let (storage, listings) = (store.storage(), AtomicU32::new(0));
            let checker = Store::with(&node, Unreliable { storage, listings, skips_last_page });
            let kinds = kinds::<renamed_event::Customer>();
            // No attempt reads all pages, so each one must continue the last.
            let check = async |deployment: &str| loop {
                match checker.check_once(&kinds, deployment).await {
                    Err(CheckError::Storage(_)) => {}
                    checked => return checked,
                }
            };
            check("before").await.unwrap();
            let read = store.check_progress("before").await.unwrap().unwrap().read;
            assert_eq!(read == count, !skips_last_page);

            let last = format!("{:04}", chance.random_range(1024..count));
            customers.ask(&last, first::Mail {}).await.unwrap();
            check("before").await.expect("later hosts of a deployment do not check again");
            matches!(check("after").await, Err(CheckError::LostValue { key, .. }) if key == last)
        })
    };
    for seed in sim::seeds(1) {
        assert!(is_refused(seed, false) && !is_refused(seed, true));
    }
}

#[test]
fn version_that_would_lose_a_value_is_refused_unless_it_is_raised() {
    with_store(0, async |_, store| {
        let customers = store.host::<first::Customer>().unwrap();
        for key in ["ada", "bob"] {
            customers.ask(key, first::Mail {}).await.unwrap();
        }
        customers.ask("ada", first::Visit { times: 100 }).await.unwrap();
        store.clone().close().await;
        let lost =
            |key| format!("customer/{key} has a value in \"mail\", which this version would lose");
        assert_contains!(problem::<renamed::Customer>(&store).await.unwrap(), &lost("ada"));
        assert_contains!(problem::<without_mail::Customer>(&store).await.unwrap(), &lost("ada"));
        assert_contains!(problem::<renamed_event::Customer>(&store).await.unwrap(), &lost("bob"));
        assert_eq!(problem::<aliased::Customer>(&store).await, None);
        assert_eq!(problem::<raised::Customer>(&store).await, None);

        // The values that the raised version has given up are still stored, and later ones count again.
        let customers = store.host::<raised::Customer>().unwrap();
        for key in ["ada", "bob"] {
            customers.ask(key, raised::Visit { times: 1 }).await.unwrap();
        }
        assert_eq!(problem::<raised::Customer>(&store).await, None);
        customers.ask("bob", raised::Mail {}).await.unwrap();
        let text = problem::<raised_and_renamed::Customer>(&store).await.unwrap();
        assert_contains!(text, "customer/bob has a value in \"email\"");
    });
}

#[test]
fn rollback_past_an_added_field_is_accepted_and_keeps_its_value() {
    with_store(0, async |_, store| {
        let visit = without_mail::Visit { times: 100 };
        store.host::<without_mail::Customer>().unwrap().ask("ada", visit.clone()).await.unwrap();
        store.clone().close().await;
        let customers = store.host::<first::Customer>().unwrap();
        customers.ask("ada", first::Mail {}).await.unwrap();
        customers.ask("ada", first::Visit { times: 100 }).await.unwrap();
        store.clone().close().await;
        assert_eq!(problem::<without_mail::Customer>(&store).await, None);
        store.host::<without_mail::Customer>().unwrap().ask("ada", visit).await.unwrap();
        assert!(problem::<renamed::Customer>(&store).await.is_some(), "the value is still stored");
    });
}

#[test]
fn version_that_cannot_read_a_post_is_refused_until_it_is_discarded() {
    with_store(0, async |_, store| {
        store.host::<first::Customer>().unwrap().ask("ada", first::Invite {}).await.unwrap();
        tokio::time::sleep(SECOND).await;
        store.clone().close().await;
        for has_failed in [true, false] {
            assert_eq!(problem::<first::Customer>(&store).await, None);
            let text = problem::<without_message::Customer>(&store).await.unwrap();
            assert_contains!(text, "customer/guest", "no message `Greet`");
            let text = problem::<renamed_post::Customer>(&store).await.unwrap();
            assert_contains!(text, "`Greet` has a value in \"text\"");
            tokio::time::sleep(10 * SECOND).await;
            let row = store.waiting(1).await.unwrap().remove(0);
            let resolved =
                if has_failed { store.retry(&row).await } else { store.discard(&row).await };
            assert!(resolved.unwrap());
        }
        assert_eq!(problem::<without_message::Customer>(&store).await, None);
    });
}
