//! The check of a new version against everything that is stored.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use entities::{CheckError, Entity, Kinds, Level, Store, entity};
use futures_util::future::{BoxFuture, FutureExt as _, join_all, ready};
use libproc::sim;
use libproc::{AskError, Node};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, MemoryStorage, Page, Storage, StorageError, Version};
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

/// A storage that fails every sixth listing. With `skips_last_page`, it omits pages that are not full.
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
        if self.listings.fetch_add(1, Ordering::Relaxed) % 6 == 2 {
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
            let count = 256 + chance.random_range(1..31);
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

            let last = format!("{:04}", chance.random_range(256..count));
            customers.ask(&last, first::Mail {}).await.unwrap();
            check("before").await.expect("later hosts of a deployment do not check again");
            matches!(check("after").await, Err(CheckError::LostValue { key, .. }) if key == last)
        })
    };
    for seed in sim::seeds(1) {
        assert!(is_refused(seed, false) && !is_refused(seed, true));
    }
}

/// A storage with long pages, like a database. Counts the reads of records, snapshots and archives.
#[derive(Clone, Default)]
struct Counting {
    storage: MemoryStorage,
    reads: Arc<AtomicU32>,
}

impl Counting {
    fn count(&self, name: &str) {
        if ["entities/", "snapshots/", "archives/"].iter().any(|prefix| name.starts_with(prefix)) {
            self.reads.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Checks a build with the type `A`, and returns the number of reads. `None`: it is refused.
    async fn check<A: Entity>(&self, node: &Node, digest: &str) -> Option<u32> {
        let checked = Store::with(node, self.clone()).check_build(&kinds::<A>(), digest).await;
        let reads = self.reads.swap(0, Ordering::Relaxed);
        checked.is_ok().then_some(reads)
    }

    /// Starts the only host, without a check, and changes an entity.
    async fn serve(&self, node: &Node, digest: &str) -> Store {
        let store =
            Store::exclusive(node, self.storage.clone()).await.unwrap().starting_at(Level::Two);
        store.set_build(&kinds::<first::Customer>(), digest);
        let customers = store.host::<first::Customer>().unwrap();
        customers.ask("ada", first::Visit { times: 100 }).await.unwrap();
        customers.ask("ada", first::Mail {}).await.unwrap();
        store
    }
}

impl Storage for Counting {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        self.count(name);
        self.storage.get(name)
    }
    fn names(&self) -> Outcome<Vec<String>> {
        self.storage.names()
    }
    fn bounded_page<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Result<Page, StorageError>> {
        self.count(prefix);
        self.storage.page(prefix, after, most)
    }
    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        self.storage.commit(changes)
    }
}

#[test]
fn check_needs_three_reads_for_each_page_of_entities() {
    with_store(0, async |node, _| {
        let counting = Counting::default();
        counting.serve(&node, "a").await.close().await;
        let mut entries = counting.storage.entries().await.unwrap();
        entries.retain(|entry| entry.name.ends_with("/ada"));
        for entry in entries {
            let copy = |number| Change::Set {
                entry: Entry { name: format!("{}{number}", entry.name), ..entry.clone() },
                expected: None,
            };
            assert!(counting.commit((0..5000).map(copy).collect()).await.unwrap());
        }
        assert_eq!(counting.check::<first::Customer>(&node, "a").await, Some(6));
    });
}

#[test]
fn check_is_repeated_only_after_another_build_has_served() {
    with_store(0, async |node, _| {
        let counting = Counting::default();
        let is_read = async || counting.check::<first::Customer>(&node, "a").await.unwrap() > 0;
        counting.serve(&node, "a").await.close().await;
        assert!(is_read().await);
        let own = counting.serve(&node, "a").await;
        assert_eq!(counting.check::<renamed_event::Customer>(&node, "a").await, None);
        assert!(counting.check::<first::Customer>(&node, "b").await.is_some());
        own.close().await;
        assert!(!is_read().await, "other builds were only checked");

        let other = counting.serve(&node, "forced").await;
        assert!(is_read().await, "another build serves");
        other.clone().close().await;
        assert!(is_read().await, "it has served during the last check");
        assert!(!is_read().await);

        // A host of 0.1.6 decodes the list of leases, and writes it again.
        let list = counting.get("leases/list").await.unwrap().unwrap();
        let leases: BTreeMap<String, SocketAddr> = rmp_serde::from_slice(&list.value).unwrap();
        let (expected, value) = (Some(list.version), rmp_serde::to_vec(&leases).unwrap().into());
        let entry = Entry { version: Version::fresh(), value, ..list };
        assert!(counting.commit(vec![Change::Set { entry, expected }]).await.unwrap());
        assert!(is_read().await, "an earlier release has served");

        other.raise_level().await.unwrap();
        assert_eq!([is_read().await, is_read().await], [true, false]);
        let (restored, snapshot) = (Counting::default(), other.snapshot().await.unwrap());
        Store::with(&node, restored.storage.clone()).restore(&snapshot).await.unwrap();
        assert_eq!(restored.check::<first::Customer>(&node, "a").await, Some(3));
    });
}

#[test]
fn raised_build_may_drop_what_the_lower_version_has_stored_during_the_upgrade() {
    with_store(0, async |node, _| {
        let (counting, kinds) = (Counting::default(), kinds::<raised::Customer>());
        let store = Store::with(&node, counting.clone());
        store.check_build(&kinds, "raised").await.unwrap();
        store.ready().await;
        store.note_served(&kinds).await;
        store.close().await;
        counting.serve(&node, "lower").await.close().await;
        assert_eq!(counting.check::<raised::Customer>(&node, "later").await, None);
        assert_eq!(counting.check::<raised::Customer>(&node, "raised").await, Some(3));
    });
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
