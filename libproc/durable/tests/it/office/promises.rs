//! Replies that come later.

use std::future::IntoFuture;
use std::time::Duration;

use durable::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::program::{HOUR, Job, Lock, Refusal, SECOND, test};

fn spawn<T: Send + 'static>(call: durable::Call<T>) -> tokio::task::JoinHandle<durable::Result<T>> {
    tokio::spawn(call.into_future())
}

#[test]
fn callers_wait_through_restarts_and_repeats_attach() {
    test(async |office, _| {
        let lock = office.get::<Lock>("door");
        assert_eq!(lock.acquire(HOUR).await?, Ok(1));
        let week = 7 * 24 * HOUR;
        let waiting = [
            spawn(lock.acquire(week).key("a")),
            spawn(office.http().get::<Lock>("door").acquire(week).key("a")),
        ];
        office.settle().await;
        let unkeyed =
            [spawn(lock.acquire(week)), spawn(office.http().get::<Lock>("door").acquire(week))];
        for _ in 0..3 {
            office.restart().await;
            office.pass(24 * HOUR).await;
        }
        assert_eq!(lock.acquire(HOUR).key("a").await.unwrap_err().status(), 422);
        assert_eq!(lock.waiting().await?, 3);
        for _ in 0..3 {
            lock.release().await?;
        }
        for call in waiting {
            assert_eq!(call.await.unwrap()?, Ok(2));
        }
        let [a, b] = unkeyed;
        let mut tokens = [a.await.unwrap()??, b.await.unwrap()??];
        tokens.sort_unstable();
        assert_eq!(tokens, [3, 4]);
        office.pass(23 * HOUR).await;
        assert_eq!(
            lock.acquire(week).key("a").await?,
            Ok(2),
            "the key lasts from the end of the promise"
        );
        Ok(())
    });
}

#[test]
fn calls_with_large_arguments_get_each_kind_of_outcome() {
    test(async |office, _| {
        let lock = office.get::<Lock>("door");
        let apply = |hours: u32| lock.apply_for(hours * HOUR, "x".repeat(2000));
        assert_eq!([apply(0).await?, apply(1).await?], [Err(Refusal::Odd), Ok(1)]);
        let mut waiting = Vec::new();
        for call in [apply(1), apply(9).key("a"), apply(9).key("a"), apply(9)] {
            waiting.push(spawn(call));
            office.settle().await;
        }
        office.restart().await;
        office.pass(2 * HOUR).await;
        assert_eq!(apply(8).key("a").await.unwrap_err().status(), 422);
        lock.release().await?;
        assert_eq!(apply(9).key("a").await?, Ok(2));
        lock.erase().await?;
        for (call, expected) in
            waiting.into_iter().zip([Err(Refusal::Held), Ok(2), Ok(2), Err(Refusal::Held)])
        {
            assert_eq!(call.await.unwrap()?, expected);
        }
        Ok(())
    });
}

#[test]
fn promise_outlasts_its_caller_and_ends_with_its_error() {
    test(async |office, _| {
        let lock = office.get::<Lock>("door");
        lock.acquire(HOUR).await??;
        let dropped = spawn(lock.acquire(HOUR).key("a"));
        office.settle().await;
        dropped.abort();
        office.get::<Job>("posted").lock("door".into(), HOUR).await?;
        office.pass(HOUR - SECOND).await;
        assert_eq!(office.get::<Job>("posted").results().await?, [0; 0]);
        office.pass(2 * SECOND).await;
        assert_eq!(lock.acquire(HOUR).key("a").await?, Err(Refusal::Held));
        assert_eq!(office.get::<Job>("posted").results().await?, [0]);
        lock.release().await?;
        assert_eq!(lock.acquire(HOUR).await?, Ok(2), "the waiters that have timed out get nothing");
        Ok(())
    });
}

#[test]
fn failed_method_resolves_nothing_and_then_receives_the_outcome() {
    test(async |office, _| {
        let (lock, job) = (office.get::<Lock>("door"), office.get::<Job>("a"));
        for _ in 0..2 {
            job.lock("door".into(), HOUR).await?;
        }
        office.settle().await;
        lock.release_and_fail().await.unwrap_err();
        office.restart().await;
        assert_eq!(job.results().await?, [1]);
        lock.release().await?;
        office.settle().await;
        assert_eq!(job.results().await?, [1, 2]);
        Ok(())
    });
}

#[test]
fn deletion_and_operators_end_promises_with_their_errors() {
    test(async |office, _| {
        for key in ["method", "operator", "dropped", "listed"] {
            let lock = office.get::<Lock>(key);
            lock.acquire(HOUR).await??;
            office.get::<Job>(key).lock(key.into(), HOUR).await?;
            let waiting = spawn(lock.acquire(HOUR).key("a"));
            office.settle().await;
            let store = office.store();
            match key {
                "method" => lock.erase().await?,
                "operator" => {
                    waiting.abort();
                    office.pass(30 * SECOND).await;
                    assert!(store.delete("lock", key).await.unwrap());
                }
                "dropped" => {
                    for row in json!(store.pending_work("lock", key).await.unwrap())["rows"]
                        .as_array()
                        .unwrap()
                    {
                        assert!(
                            store
                                .drop_work("lock", key, row["id"].as_str().unwrap())
                                .await
                                .unwrap()
                        );
                    }
                }
                _ => {
                    for row in store.timers_for("lock", "acquire").await.unwrap() {
                        assert!(store.discard(&row).await.unwrap());
                    }
                }
            }
            office.pass(20 * SECOND).await;
            assert!(waiting.is_finished(), "{key}");
            assert_eq!(lock.acquire(HOUR).key("a").await?, Err(Refusal::Held), "{key}");
            assert_eq!(office.get::<Job>(key).results().await?, [0], "{key}");
        }
        Ok(())
    });
}

#[test]
fn promise_is_resolved_once_and_only_by_its_entity() {
    test(async |office, _| {
        let lock = office.get::<Lock>("door");
        lock.acquire(HOUR).await??;
        let waiting = spawn(lock.acquire(HOUR));
        office.settle().await;
        let promise = lock.first().await?.unwrap();
        assert_eq!(office.get::<Lock>("other").resolve(promise).await?, [false, false]);
        assert_eq!(lock.resolve(promise).await?, [true, false]);
        assert_eq!(
            (lock.resolve(promise).await?, waiting.await.unwrap()?),
            ([false, false], Ok(7))
        );
        Ok(())
    });
}

#[test]
fn misuse_of_a_promise_fails_the_call() {
    test(async |office, _| {
        let (lock, status) =
            (office.get::<Lock>("door"), |it: durable::Result<u8>| it.unwrap_err().status());
        assert_eq!(status(lock.misuse(None, false).await), 409);
        assert_eq!(status(lock.misuse(None, true).await), 500);
        assert_eq!(
            status(lock.misuse(serde_json::from_value(json!("ab")).unwrap(), false).await),
            500
        );
        assert_eq!(status(lock.misuse(None, false).at_most_once().await), 400);
        assert_eq!(lock.acquire(Duration::ZERO).await?, Err(Refusal::Odd));
        Ok(())
    });
}

mod own_promise {
    use super::{App, Cx, Deserialize, Failure, Serialize, entity};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub struct Promise<T>(T);

    #[derive(Default, Serialize, Deserialize)]
    struct Politician;

    #[entity]
    impl Politician {
        pub fn speak(&self, _: &Cx<Self>) -> Result<Promise<u8>, Failure> {
            Ok(Promise(1))
        }
    }

    #[test]
    fn type_of_the_program_with_this_name_is_an_ordinary_value() {
        App::new("a").entity::<Politician>().test(async |app| {
            assert_eq!(app.get::<Politician>("a").speak().await?, Promise(1));
            Ok(())
        });
    }
}
