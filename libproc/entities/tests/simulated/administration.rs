//! Stores that are full, blank, lost or restored, and programs that do not fit what is stored.

use entities::{
    AdminError, CheckError, Condition, Entity, EntityError, Kinds, NotReady, ReplicaOptions,
    RequestId, Store, Usage, entity,
};
use libproc::{AskError, sim};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use test_rig::assert_contains;

use crate::deployment::Deployment;
use crate::hosts::{SECOND, simulation};
use crate::purse::{Discard, Event, Look, Note, NoteSlowly, Pay, Purse, Shelf, Shelve};

const SMALL: u64 = ReplicaOptions::SIZE_MIN;
const FULL: EntityError = EntityError::Ask(AskError::StoreFull);

fn check(replicas: u32, size: u64, test: impl AsyncFn(Deployment) + Copy + 'static) {
    for seed in sim::seeds(1) {
        simulation(seed)
            .run(async move |world| test(Deployment::blank(world, replicas, size).await).await);
    }
}

async fn usage(it: &Deployment) -> Usage {
    match it.store.condition().await {
        Condition::Serving(usage) => usage,
        other => panic!("{other:?}"),
    }
}

async fn notes(it: &Deployment, key: &str) -> usize {
    it.purses.ask_at_least_once(key, Look {}).await.unwrap().notes.len()
}

#[test]
fn replies_are_counted_in_records_and_in_batches() {
    check(1, SMALL, async |it| {
        let it = it.open().await;
        it.purses.ask("large", Note { bytes: 10_000 }).await.unwrap();
        for (purses, expected) in [(20, 2500..3500), (1, 6000..7500)] {
            for number in 0..40 {
                let request = RequestId::named(&format!("{purses}-{number}"));
                let key = (number % purses).to_string();
                it.purses.ask_once(&key, request, Note { bytes: 1 }).await.unwrap();
            }
            it.world.sleep(2 * SECOND).await;
            let usage = usage(&it).await;
            assert!(expected.contains(&usage.reply_bytes.unwrap()), "{usage:?}");
        }
    });
}

#[test]
fn full_store_refuses_growth_and_keeps_working() {
    check(3, SMALL, async |it| {
        let it = it.open().await;
        assert!(!usage(&it).await.is_nearly_full());
        it.purses.ask("spare", Note { bytes: 10_000 }).await.unwrap();
        let mut stored = 0;
        for bytes in [10_000, 1000, 100, 1] {
            while it
                .purses
                .ask("ada", Note { bytes })
                .await
                .map_err(|error| assert_eq!(error, FULL))
                .is_ok()
            {
                stored += bytes;
            }
        }
        let began = it.world.elapsed();
        let refused = it.purses.ask_once("ada", RequestId::new(), Note { bytes: 500 }).await;
        assert!(
            refused == Err(FULL) && FULL.is_unhandled() && it.world.elapsed() < began + 2 * SECOND
        );
        for (before, after) in [(false, false), (false, true), (true, false), (true, true)] {
            let error = if before { EntityError::Ask(AskError::Interrupted) } else { FULL };
            assert_eq!(
                it.purses.ask("ada", NoteSlowly { bytes: 500, before, after }).await,
                Err(error)
            );
        }
        assert_eq!(notes(&it, "ada").await, stored);
        let full = usage(&it).await;
        assert!(full.is_nearly_full() && full.bytes < SMALL + 500, "{full:?}");

        // Entities that store nothing use up their part of the reserve.
        for key in 0.. {
            if let Err(error) = it.purses.ask(&key.to_string(), Look {}).await {
                assert!(error == FULL && key > 10, "{key}: {error}");
                break;
            }
        }
        // New hosts get leases and take the entities over.
        for _ in 0..2 {
            it.world.crash(&it.take_host().name).await;
        }
        it.await_host(&it.start_host()).await;
        assert_eq!(notes(&it, "ada").await, stored);
        let address = it.purses.whereis("ada").await.unwrap();
        it.world.sleep(20 * SECOND).await;
        assert!(it.node.ask(&address, Look {}).await.is_ok(), "the lease was lost");
        assert!(usage(&it).await.bytes <= SMALL * 11 / 10);

        it.purses.ask("spare", Discard {}).await.unwrap();
        it.purses.ask("ada", Note { bytes: 500 }).await.unwrap();
    });
}

#[test]
fn mail_takes_a_quarter_of_the_store_under_each_leader() {
    check(3, SMALL, async |it| {
        let it = it.open().await;
        while it.purses.ask("ada", Shelve { bytes: 1000 }).await.is_ok() {}
        for index in 0..3 {
            let full = usage(&it).await;
            assert!((SMALL / 4 - 1500..=SMALL / 4).contains(&full.mail_bytes), "{full:?}");
            assert!(full.is_nearly_full() && full.bytes < SMALL / 2);
            assert_eq!(it.purses.ask("ada", Shelve { bytes: 1000 }).await, Err(FULL));
            it.purses.ask("ada", Note { bytes: 1000 }).await.unwrap();
            it.stop(&it.replica(index)).await;
            it.start_replica(index, it.replica(index).disk.clone());
            it.await_replicas().await;
        }
        assert_eq!(it.store.kinds().await.unwrap(), ["purse", "shelf"]);
        drop(it.store.host::<Shelf>().unwrap());
        it.world.sleep(10 * SECOND).await;
        assert_eq!(usage(&it).await.mail_bytes, 0);
    });
}

#[test]
fn store_is_blank_after_the_loss_of_all_disks_until_it_is_restored() {
    for replicas in [1, 3] {
        check(replicas, 4 * SMALL, async move |it| {
            assert_eq!(it.store.condition().await, Condition::Blank);
            assert!(matches!(it.store.snapshot().await, Err(AdminError::Blank)));
            let it = it.open().await;
            it.purses.ask("ada", Note { bytes: 100_000 }).await.unwrap();
            let pay = Pay { amount: 5, to: "bob".into() };
            let request = RequestId::new();
            it.purses.ask_once("ada", request, pay.clone()).await.unwrap();
            let snapshot = it.store.snapshot().await.unwrap();
            it.purses.ask("ada", Note { bytes: 1 }).await.unwrap();
            it.store.create().await.unwrap();
            let refused = it.store.restore(&snapshot).await;
            assert!(
                matches!(&refused, Err(AdminError::NotEmpty { name }) if name == "purse/ada"),
                "{refused:?}"
            );
            assert_eq!(notes(&it, "ada").await, 100_001);

            let all = [0, 1, 2];
            for size in [SMALL, 4 * SMALL] {
                it.size.set(size);
                it.lose(&all[..replicas as usize]).await;
                it.await_replicas().await;
                it.world.sleep(6 * SECOND).await;
                assert_eq!(it.store.condition().await, Condition::Blank);
                assert!(it.purses.ask_within("ada", Look {}, 3 * SECOND).await.is_err());
                match it.store.restore(&snapshot).await {
                    Ok(()) => assert_ne!(size, SMALL),
                    Err(error) => assert!(
                        size == SMALL && matches!(error, AdminError::TooLarge { .. }),
                        "{error}"
                    ),
                }
            }
            assert_eq!(notes(&it, "ada").await, 100_000);
            assert_eq!(it.purses.ask_once("ada", request, pay).await, Ok(1));
            it.world.sleep(10 * SECOND).await;
            assert_eq!(it.purses.ask("bob", Look {}).await.unwrap().total, 5);
        });
    }
}

#[test]
fn restore_replaces_running_entities_that_have_stored_nothing() {
    check(3, SMALL, async |it| {
        let source = Store::with(&it.node, MemoryStorage::default());
        source.host::<Purse>().unwrap().ask("ada", Note { bytes: 7 }).await.unwrap();
        let mut snapshot = source.snapshot().await.unwrap();
        source.close().await;
        let copy = Store::with(&it.node, MemoryStorage::default());
        copy.restore(&snapshot).await.unwrap();
        assert_eq!(copy.read::<Purse>("ada").await.unwrap().unwrap().notes.len(), 7);

        let it = it.open().await;
        assert_eq!(notes(&it, "ada").await, 0);
        it.store.restore(&snapshot).await.unwrap();
        assert_eq!(notes(&it, "ada").await, 7);
        snapshot.info.source = "the log of the masters".to_owned();
        assert!(matches!(it.store.restore(&snapshot).await, Err(AdminError::Foreign)));
    });
}

#[test]
fn store_waits_for_consent_after_the_loss_of_two_disks() {
    check(3, SMALL, async |it| {
        let it = it.open().await;
        it.purses.ask("ada", Note { bytes: 7 }).await.unwrap();
        assert!(matches!(it.store.recover().await, Err(AdminError::NotRecoverable(_))));
        it.world.sleep(SECOND).await;
        // The empty replicas meet before the remaining one is back.
        it.world.crash(&it.replica(2).name).await;
        it.lose(&[0, 1]).await;
        it.world.sleep(10 * SECOND).await;
        let readiness = async || it.replica(0).replica.get().unwrap().readiness().await;
        assert_eq!(readiness().await, Err(NotReady::Waiting));
        assert_eq!(it.store.condition().await, Condition::Unavailable);

        it.start_replica(2, it.replica(2).disk.clone());
        it.world.sleep(10 * SECOND).await;
        assert_eq!(readiness().await, Err(NotReady::Copying));
        assert_eq!(it.store.condition().await, Condition::MajorityLost);
        assert!(it.store.create().await.is_err());
        it.store.recover().await.unwrap();
        it.await_replicas().await;
        it.world.crash(&it.replica(2).name).await;
        assert_eq!(notes(&it, "ada").await, 7);
    });
}

/// Defines another version of the purses.
macro_rules! version {
    ($module:ident, $version:literal, $event:ty, { $($fields:tt)* }) => {
        mod $module {
            use super::*;

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Purse { $($fields)* }

            impl Entity for Purse {
                const KIND: &'static str = "purse";
                const VERSION: u32 = $version;
                type Protocol = Touching;
                type Event = $event;
                fn apply(&mut self, _: $event) {}
            }

            entity! {
                pub(super) protocol Touching for Purse with scope {
                    fn Touch(&mut self) { scope.remind("later", 3600 * SECOND) }
                }
            }
        }
    };
}

#[derive(Serialize, Deserialize)]
enum Fewer {
    Sent(i64),
}

version!(with_limit, 0, Event, { limit: u32 });
version!(with_default, 1, Event, { #[serde(default)] limit: u32 });
version!(with_fewer_events, 0, Fewer, { notes: String });
version!(second, 2, Event, { notes: String });

#[test]
fn check_names_the_entity_that_a_program_cannot_run() {
    async fn problem<A: Entity>(store: &Store) -> Option<String> {
        let mut kinds = Kinds::new();
        kinds.add::<A>();
        store.check(&kinds).await.err().map(|error| error.to_string())
    }
    simulation(0).run(async |world| {
        let (node, storage) = (world.here().await, MemoryStorage::default());
        node.cluster([]).unwrap();
        let store = Store::with(&node, storage.clone());
        let purses = store.host::<Purse>().unwrap();
        purses.ask("a b", Look {}).await.unwrap();
        assert_eq!(problem::<Shelf>(&store).await, None, "the purse has stored nothing");
        assert!(store.read::<Purse>("a b").await.unwrap().is_none());
        for key in 0..300 {
            purses.ask(&format!("{key:03}"), Note { bytes: 1 }).await.unwrap();
        }
        purses.ask("a b", Note { bytes: 40_000 }).await.unwrap();
        let before = store.snapshot().await.unwrap().entries;

        assert_eq!(problem::<Purse>(&store).await, None);
        assert_eq!(problem::<with_default::Purse>(&store).await, None);
        let text = "purse/000 cannot be read: missing field `limit`: add #[serde(default)]";
        assert_eq!(problem::<with_limit::Purse>(&store).await.unwrap(), text);
        let text = problem::<with_fewer_events::Purse>(&store).await.unwrap();
        assert_contains!(text, "`Noted`", "keep the variant");
        let text = problem::<Shelf>(&store).await.unwrap();
        assert!(text.contains("does not host the kind `purse`"), "{text}");
        assert!(store.snapshot().await.unwrap().entries == before, "an entity was taken over");
        assert_eq!(store.keys("purse", "298", 5).await.unwrap(), ["299", "a b"]);

        store.clone().close().await;
        let later = store.host::<second::Purse>().unwrap();
        later.ask("001", second::Touch {}).await.unwrap();
        assert_eq!(problem::<second::Purse>(&store).await, None);
        let text = problem::<Purse>(&store).await.unwrap();
        assert!(text.starts_with("purse/001 was stored by VERSION 2"), "{text}");
        let read = store.read::<Purse>("001").await;
        assert!(matches!(read, Err(CheckError::LowerVersion { stored: 2, own: 0, .. })));
    });
}
