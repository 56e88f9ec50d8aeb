use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::Node;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;
use crate::{MemoryStorage, State, Storage, Transaction, Variable};

const PATIENCE: Duration = Duration::from_secs(20);

/// A storage that loses the responses to some commits, before or after applying them.
#[derive(Clone, Default)]
struct Forgetful {
    inner: MemoryStorage,
    commits: Arc<AtomicUsize>,
    /// One value per commit whose response is lost: true if it is applied first. Later commits
    /// succeed normally.
    lost: Arc<Mutex<Vec<bool>>>,
}

impl Storage for Forgetful {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        self.inner.get(name)
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.inner.names()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        self.commits.fetch_add(1, Ordering::SeqCst);
        let lost = self.lost.lock().unwrap().pop();
        let made = match lost {
            Some(false) => None,
            Some(true) | None => Some(self.inner.commit(changes)),
        };
        async move {
            let answer = match made {
                Some(made) => made.await,
                None => Ok(false),
            };
            match lost {
                Some(_) => Err(StorageError::Unknown(Arc::new(std::io::Error::other("lost")))),
                None => answer,
            }
        }
        .boxed()
    }
}

/// Runs a test on two nodes: one holds the variables in `storage`, the other is the client.
async fn served<T>(storage: impl Storage, using: impl AsyncFnOnce(State, State) -> T) -> T {
    let here = Node::bind("127.0.0.1:0").await.unwrap();
    let there = Node::bind("127.0.0.1:0").await.unwrap();
    let kept = State::new(storage);
    let pid = serve(&there, "variables", &kept, "kept/");
    let remote = RemoteStorage::new(&here, move || Some(pid.clone()), "jobs/", PATIENCE);
    let result = using(State::new(remote), kept).await;
    here.shutdown().await;
    there.shutdown().await;
    result
}

fn run(test: impl AsyncFnOnce()) {
    libproc::run_alone(async {
        test().await;
        Ok(())
    })
    .unwrap();
}

#[test]
fn remote_variables_are_separated_by_prefix() {
    run(async || {
        served(MemoryStorage::default(), async |state, kept| {
            let others = Variable::absent("agents/1").mutate(7_u64);
            assert!(kept.store(others).await.unwrap().is_some());
            assert_eq!(state.names().await.unwrap(), Vec::<String>::new());
            let first = state.store(Variable::absent("a").mutate(1_u64)).await.unwrap();
            let first = first.unwrap();
            assert!(state.store(first.clone().mutate(2)).await.unwrap().is_some());
            assert!(state.store(first.mutate(3)).await.unwrap().is_none(), "too late");
            assert_eq!(state.fetch::<u64>("a").await.unwrap().value(), Some(&2));
            assert_eq!(state.names().await.unwrap(), ["a"]);
            assert_eq!(kept.names().await.unwrap(), ["agents/1", "kept/jobs/a"]);
        })
        .await;
    });
}

#[test]
fn change_with_lost_response_is_applied_once() {
    for made in [true, false] {
        run(async || {
            let storage = Forgetful::default();
            storage.lost.lock().unwrap().push(made);
            let commits = storage.commits.clone();
            served(storage, async |state, _| {
                let stored = state.store(Variable::absent("a").mutate(1_u64)).await;
                let stored = stored.unwrap().expect("nobody else has stored it");
                assert_eq!(commits.load(Ordering::SeqCst), 2);
                assert_eq!(state.fetch::<u64>("a").await.unwrap(), stored.clone().mutate(1));
                assert!(state.expunge(stored).await.unwrap());
            })
            .await;
        });
    }
}

#[test]
fn overwritten_change_has_unknown_outcome() {
    run(async || {
        let storage = Forgetful::default();
        served(storage.clone(), async |state, kept| {
            let stored = state.store(Variable::absent("a").mutate(1_u64)).await.unwrap();
            let fetched = kept.fetch::<u64>("kept/jobs/a").await.unwrap();
            assert!(kept.store(fetched.mutate(5)).await.unwrap().is_some());
            storage.lost.lock().unwrap().push(false);
            let late = state.store(stored.unwrap().mutate(2)).await;
            let unknown = matches!(late, Err(crate::Error::Storage(StorageError::Unknown(_))));
            assert!(unknown, "{late:?}");
            assert_eq!(state.fetch::<u64>("a").await.unwrap().value(), Some(&5));
        })
        .await;
    });
}

#[test]
fn large_commit_is_applied_as_a_whole_while_leaders_change() {
    for seed in 0..4 {
        run(async || {
            let mut rng = StdRng::seed_from_u64(seed);
            let here = Node::bind("127.0.0.1:0").await.unwrap();
            let there = Node::bind("127.0.0.1:0").await.unwrap();
            let storage = Forgetful::default();
            storage.lost.lock().unwrap().push(rng.random());
            let kept = State::new(storage);
            // Each leader holds only the parts that were sent to it.
            let (leaders, seen) = (Mutex::new((rng.clone(), 0, None)), kept.clone());
            let find = move || {
                let (rng, number, leader) = &mut *leaders.lock().unwrap();
                if leader.is_none() || rng.random_ratio(1, 6) {
                    *number += 1;
                    let id = format!("variables-{number}");
                    *leader = Some(serve(&there, &id, &seen, "kept/"));
                }
                leader.clone()
            };
            let state = State::new(RemoteStorage::new(&here, find, "jobs/", PATIENCE));
            // The first value is larger than a message.
            let sizes = [17 << 20, rng.random_range(1..9 << 20), 1];
            for round in 0..2 {
                let mut transaction = Transaction::default();
                for (number, size) in sizes.into_iter().enumerate() {
                    let variable = state.fetch::<String>(&format!("v{number}")).await.unwrap();
                    let is_known = variable.value().is_some_and(|value| value.len() == size);
                    assert_eq!(is_known, round > 0, "seed {seed}");
                    let value = variable.mutate(round.to_string().repeat(size));
                    transaction.store(value).unwrap();
                }
                assert!(state.commit(transaction).await.unwrap(), "seed {seed}");
                let stored = state.fetch_all::<String>("v").await.unwrap();
                let starts = |variable: &Variable<String>| {
                    let value = variable.value().unwrap();
                    value.starts_with(&round.to_string())
                };
                assert!(stored.len() == 3 && stored.iter().all(starts), "seed {seed}");
            }
            here.shutdown().await;
        });
    }
}

#[test]
fn many_variables_are_committed_and_listed() {
    run(async || {
        served(MemoryStorage::default(), async |state, kept| {
            // The list of names exceeds the size of a message.
            let name = |number: u32| format!("{}{number:08}", "n".repeat(480));
            let mut transaction = Transaction::default();
            for number in 0..36_000 {
                transaction.store(Variable::absent(&name(number)).mutate(number)).unwrap();
            }
            assert!(state.commit(transaction).await.unwrap());
            assert_eq!(state.names().await.unwrap().len(), 36_000);
            let last = state.fetch::<u32>(&name(35_999)).await.unwrap();
            let mut stale = Transaction::default();
            for variable in state.fetch_all::<u32>("n").await.unwrap() {
                stale.expunge(variable);
            }
            assert!(state.store(last.mutate(7)).await.unwrap().is_some());
            assert!(!state.commit(stale).await.unwrap());
            assert_eq!(kept.names().await.unwrap().len(), 36_000);
        })
        .await;
    });
}
