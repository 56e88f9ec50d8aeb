//! Storages with faults that the simulations must find, and one that counts the money after each commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use entities::{Entities, Store};
use futures_util::future::{BoxFuture, FutureExt as _, join_all};
use libproc::{Node, sim};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use crate::hosts::{SECOND, simulation};
use crate::purse::{Pay, Purse, money_in};

pub(crate) type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

/// Implements the methods that read, with the storage in the first field.
macro_rules! reads {
    () => {
        fn get(&self, name: &str) -> Outcome<Option<Entry>> {
            self.0.get(name)
        }
        fn names(&self) -> Outcome<Vec<String>> {
            self.0.names()
        }
        fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
            self.0.names_after(prefix, after, most)
        }
    };
}

/// Stores new mail in a commit of its own, after the events of its sender.
pub(crate) struct SeparateMail(pub(crate) Arc<dyn Storage>);

impl Storage for SeparateMail {
    reads!();

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        let is_post =
            |change: &Change| change.name().starts_with("work/") && change.expected().is_none();
        let (mail, rest): (Vec<_>, Vec<_>) = changes.into_iter().partition(is_post);
        let storage = self.0.clone();
        async move {
            Ok(storage.commit(rest).await? && (mail.is_empty() || storage.commit(mail).await?))
        }
        .boxed()
    }
}

/// Confirms the events of a transfer before they are flushed.
pub(crate) struct EarlyAnswers(Arc<dyn Storage>, Arc<Mutex<()>>);

impl EarlyAnswers {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> EarlyAnswers {
        EarlyAnswers(storage, Arc::default())
    }
}

impl Storage for EarlyAnswers {
    reads!();

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        let is_post =
            |change: &Change| change.name().starts_with("work/") && change.expected().is_none();
        let (storage, turn) = (self.0.clone(), self.1.clone());
        if changes.iter().all(|change| change.name().starts_with("leases/")) {
            return storage.commit(changes);
        }
        async move {
            let (turn, is_early) = (turn.lock_owned().await, changes.iter().any(is_post));
            let flushed = tokio::spawn(async move {
                let _turn = turn;
                sleep(SECOND / 5 * u32::from(is_early)).await;
                storage.commit(changes).await
            });
            match is_early {
                true => Ok(true),
                false => flushed.await.unwrap(),
            }
        }
        .boxed()
    }
}

/// Repeats its last answer to the read of a lease if the store is silent, like a leader that has lost its quorum.
pub(crate) struct OutdatedLeases(Arc<dyn Storage>, Arc<Mutex<BTreeMap<String, Option<Entry>>>>);

impl OutdatedLeases {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> OutdatedLeases {
        OutdatedLeases(storage, Arc::default())
    }
}

impl Storage for OutdatedLeases {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        let (read, answers, name) = (self.0.get(name), self.1.clone(), name.to_owned());
        async move {
            let last = answers.lock().await.get(&name).cloned();
            let found = match last.filter(|_| name.starts_with("leases/")) {
                Some(last) => timeout(SECOND / 2, read).await.unwrap_or(Ok(last))?,
                None => read.await?,
            };
            answers.lock().await.insert(name, found.clone());
            Ok(found)
        }
        .boxed()
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.0.names()
    }

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        self.0.commit(changes)
    }
}

/// Counts the commits after which the money does not add up.
struct Audited(MemoryStorage, Node, Arc<AtomicU32>);

impl Storage for Audited {
    reads!();

    fn commit(&self, changes: Vec<Change>) -> Outcome<bool> {
        let (storage, node, wrong) = (self.0.clone(), self.1.clone(), self.2.clone());
        async move {
            let is_applied = storage.commit(changes).await?;
            let money = money_in(&node, storage.entries().await?).await;
            wrong.fetch_add(u32::from(money != 0), Ordering::Relaxed);
            Ok(is_applied)
        }
        .boxed()
    }
}

#[test]
fn money_adds_up_after_every_commit_unless_mail_has_its_own() {
    let wrong_commits = |seed, is_planted| {
        simulation(seed).run(async move |world| {
            let (node, wrong) = (world.here().await, Arc::new(AtomicU32::new(0)));
            node.cluster([]).unwrap();
            let audited = Arc::new(Audited(MemoryStorage::default(), node.clone(), wrong.clone()));
            let store = match is_planted {
                true => Store::with(&node, SeparateMail(audited)),
                false => Store::with(&node, audited),
            };
            let purses: Entities<Purse> = store.host().unwrap();
            let key = |number: i64| (number % 3).to_string();
            let pay = async |amount| {
                purses.ask(&key(amount), Pay { amount, to: key(amount / 3) }).await.unwrap()
            };
            for round in 0..4 {
                join_all((1..=30).map(|amount| pay(amount + round))).await;
            }
            world.sleep(10 * SECOND).await;
            assert_eq!(store.failed_posts::<Purse>(10).await.unwrap().len(), 4);
            wrong.load(Ordering::Relaxed)
        })
    };
    for seed in sim::seeds(1) {
        assert_eq!(wrong_commits(seed, false), 0);
        assert_ne!(wrong_commits(seed, true), 0);
    }
}
