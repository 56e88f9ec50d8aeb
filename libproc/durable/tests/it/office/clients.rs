//! Errors with a status, the client over HTTP, what the page shows, and the check of a new version.

use std::collections::BTreeMap;
use std::time::Duration;

use durable::Update;
use durable::entities::{CheckError, Kinds};
use durable::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::program::{HOUR, Job, Lock, Refusal, Room, SECOND, next, test};

#[test]
fn errors_are_the_same_through_both_clients() {
    test(async |office, _| {
        for lock in [office.get::<Lock>("node"), office.http().get::<Lock>("a/ü ?#%")] {
            assert_eq!(lock.acquire(SECOND).await?, Ok(1));
            assert_eq!(lock.acquire(SECOND).await?, Err(Refusal::Held));
            assert_eq!(lock.acquire(Duration::ZERO).await?, Err(Refusal::Odd));
            let failure = lock.release_and_fail().await.unwrap_err();
            assert_eq!(
                (failure.status(), failure.message(), failure.details()),
                (409, "the lock is held", Some(Refusal::Held))
            );
            let began = tokio::time::Instant::now();
            assert_eq!(lock.unavailable().await, Err(Failure::new(503, "as requested")));
            assert!(began.elapsed() < SECOND, "the failure of a method is not repeated");
        }
        assert_eq!(Failure::from(Refusal::Odd).status(), 500);
        assert_eq!(office.http().get::<Lock>("node").first().await.unwrap_err().status(), 404);
        assert_eq!(office.http().get::<Lock>("").release().await.unwrap_err().status(), 400);
        Ok(())
    });
}

#[test]
fn key_means_the_same_through_both_clients() {
    test(async |office, _| {
        for key in ["a", " \"quoted\" ", "ü"] {
            office.get::<Job>("a").fan_out(1).key(key).await?;
            office.http().get::<Job>("a").fan_out(1).key(key).await?;
        }
        office.settle().await;
        assert_eq!(office.get::<Job>("to-0").results().await?.len(), 3);
        Ok(())
    });
}

#[test]
fn arguments_of_a_subscription_arrive_unchanged() {
    test(async |office, _| {
        for note in [None, Some(""), Some("null"), Some("12"), Some("a+b &c=\"ü\"")] {
            let sent = (vec![1, 2], note.map(str::to_owned));
            let mut updates =
                office.http().get::<Room>("a").watch(sent.0.clone(), sent.1.clone()).await?;
            assert!(
                matches!(next(&mut updates).await?, Update::Snapshot { value, .. } if value == sent),
                "{note:?}"
            );
        }
        let long = office.http().get::<Room>("a").watch(Vec::new(), Some("x".repeat(20_000)));
        assert_eq!(long.await.unwrap_err().status(), 413);
        Ok(())
    });
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Shape {
    Route { via: std::net::IpAddr, hops: BTreeMap<(u8, u8), f32> },
}

/// Values that JSON would change, or could not read again.
type Odd = (f64, f64, Option<Option<u8>>, u128, Shape);

#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
#[error("the mirror is broken")]
struct Broken(Odd);

impl durable::ResponseError for Broken {
    fn status(&self) -> u16 {
        409
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Mirror {}

#[entity(publishes = Odd)]
impl Mirror {
    pub fn echo(&mut self, cx: &Cx<Self>, odd: Odd) -> Odd {
        cx.publish(odd.clone());
        odd
    }

    #[subscription]
    pub fn watch(&self, odd: Odd) -> Odd {
        odd
    }

    #[subscription]
    pub fn refuse(&self, odd: Odd) -> Result<(), Broken> {
        Err(Broken(odd))
    }

    pub fn fail(&self, odd: Odd) -> durable::Result {
        Err(Broken(odd).into())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct LaterMirror {}

#[entity(kind = "mirror")]
impl LaterMirror {
    pub fn echo(&mut self, _odd: Odd, _times: u8) {}
}

#[test]
fn any_value_arrives_unchanged_and_no_argument_is_dropped() {
    App::new("mirrors").entity::<Mirror>().test(async |mirrors| {
        let shape = Shape::Route { via: [10, 0, 0, 1].into(), hops: [((1, 2), 0.5)].into() };
        let odd = (f64::NEG_INFINITY, f64::NAN, Some(None), u128::MAX, shape);
        let mirror = mirrors.http().get::<Mirror>("a");
        let mut updates = mirror.watch(odd.clone()).await?;
        let mut received = vec![mirror.echo(odd.clone()).await?];
        for _ in 0..2 {
            match next(&mut updates).await? {
                Update::Snapshot { value, .. } | Update::Event { value, .. } => {
                    received.push(value)
                }
                other => panic!("{other:?}"),
            }
        }
        let refused = mirror.refuse(odd.clone()).await.unwrap_err();
        for failure in [refused, mirror.fail(odd.clone()).await.unwrap_err()] {
            received.push(failure.details::<Broken>().unwrap().0);
        }
        assert_eq!(format!("{received:?}"), format!("{:?}", [&odd; 5]));
        let refused = mirrors.http().get::<LaterMirror>("a").echo(odd, 2).await.unwrap_err();
        assert!(refused.status() == 400 && refused.message().contains("times"), "{refused}");
        Ok(())
    });
}

/// Returns these fields of each object in a list.
fn columns(list: &Value, fields: &[&str]) -> Value {
    list.as_array()
        .unwrap()
        .iter()
        .map(|row| fields.iter().map(|field| row[field].clone()).collect::<Value>())
        .collect()
}

#[test]
fn page_has_pending_work_and_the_history_since_the_last_deletion() {
    test(async |office, _| {
        let (job, store) = (office.get::<Job>("a"), office.store());
        let history = async || {
            columns(
                &json!(store.history("job", "a").await)["entries"],
                &["method", "cause", "of", "error"],
            )
        };
        job.results().await?;
        job.start("plain".into(), SECOND).await?;
        job.lock("door".into(), HOUR).await?;
        job.cancel_and_fail().await.unwrap_err();
        job.done_at(1, store.now() + HOUR).await?;
        let pending = json!(store.pending_work("job", "a").await.unwrap());
        let mut rows = columns(&pending["rows"], &["what", "method", "name", "attempts"]);
        rows.as_array_mut().unwrap().retain(|row| row[0] != "post");
        assert_eq!(rows, json!([["step", "Plain", "work", 1], ["timer", "Add", null, 0]]));
        office.pass(2 * SECOND).await;
        let entries = history().await;
        for expected in [
            json!(["Done", "timer", null, null]),
            json!(["Plain", "attempt", 1, null]),
            json!(["Locked", "post", "lock/door", null]),
            json!(["CancelAndFail", "call", null, "as requested"]),
        ] {
            assert!(entries.as_array().unwrap().contains(&expected), "{expected} in {entries}");
        }
        assert_eq!(entries.as_array().unwrap().len(), 7, "a read is not listed");
        job.erase().await?;
        assert_eq!(history().await, json!([["Erase", "deletion", null, null]]));
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Later {
    #[serde(flatten)]
    fields: BTreeMap<String, Value>,
}

#[derive(Default, Serialize, Deserialize)]
struct LaterRoom(Later);

#[entity(kind = "room", publishes = bool)]
impl LaterRoom {}

#[derive(Default, Serialize, Deserialize)]
struct LaterLock(Later);

#[entity(kind = "lock")]
impl LaterLock {
    pub fn acquire(&self, _wait: Duration) {}
}

#[derive(Default, Serialize, Deserialize)]
struct LaterJob(Later);

#[entity(kind = "job")]
impl LaterJob {}

#[test]
fn check_reads_events_promises_and_large_steps() {
    test(async |office, _| {
        office.get::<Room>("a").say("a".into(), 1).await?;
        office.get::<Job>("a").measure(100_000, 1, HOUR).await?;
        office.get::<Lock>("a").acquire(HOUR).await??;
        tokio::spawn(office.get::<Lock>("a").acquire(HOUR).into_future());
        office.settle().await;
        let check = async |change: fn(&mut Kinds)| {
            let mut kinds = Kinds::new();
            [Kinds::add::<Room>, Kinds::add::<Job>, Kinds::add::<Lock>, change]
                .iter()
                .for_each(|add| add(&mut kinds));
            office.store().check(&kinds).await
        };
        check(|_| {}).await.unwrap();
        assert!(matches!(
            check(Kinds::add::<LaterRoom>).await,
            Err(CheckError::UnreadableEvent { .. })
        ));
        assert!(
            check(Kinds::add::<LaterLock>)
                .await
                .unwrap_err()
                .to_string()
                .contains("`Acquire` has an open promise")
        );
        assert!(
            check(Kinds::add::<LaterJob>)
                .await
                .unwrap_err()
                .to_string()
                .contains("no step `Length`")
        );
        office.get::<Room>("a").erase().await?;
        check(Kinds::add::<LaterRoom>).await.unwrap();
        Ok(())
    });
}
