//! Values that serde does not return unchanged by itself, in each place where a program can put one.

use std::net::IpAddr;
use std::time::Duration;

use durable::entities::{Level, Store};
use durable::libproc::{self, Node};
use durable::prelude::*;
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use test_rig::assert_contains;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub enum Visit {
    Login {
        from: IpAddr,
        referrer: Option<Option<u8>>,
    },
    /// serde cannot read this variant.
    Payment {
        amount: u128,
    },
}

fn login() -> Visit {
    Visit::Login { from: [192, 0, 2, 1].into(), referrer: Some(None) }
}

const PLACES: [&str; 7] = ["state", "event", "post", "timer", "step", "then", "reply"];

#[derive(Default, Serialize, Deserialize)]
struct Log {
    calls: usize,
    visits: Vec<Visit>,
}

#[entity(event = Visit)]
impl Log {
    fn apply(&mut self, visit: Visit) {
        self.visits.push(visit);
    }

    /// Adds a visit by way of one of the [`PLACES`].
    pub fn put(&mut self, cx: &Cx<Self>, place: String, is_valid: bool) -> Option<Visit> {
        let visit = if is_valid { login() } else { Visit::Payment { amount: 1 } };
        self.calls += 1;
        match &*place {
            "state" => self.visits.push(visit),
            "event" => cx.keep(visit),
            "post" => _ = cx.me().add(visit),
            "timer" => _ = cx.me().add(visit).after(Duration::from_secs(1)),
            "step" => _ = cx.me().fetch(visit).then(cx.me().fetched()),
            "then" => _ = cx.me().echo(visit).then(cx.me().fetched()),
            _ => return Some(visit),
        }
        None
    }

    pub fn add(&mut self, visit: Visit) {
        self.visits.push(visit);
    }

    pub fn echo(&self, visit: Visit) -> Visit {
        visit
    }

    pub fn calls(&self) -> usize {
        self.calls
    }

    #[step]
    async fn fetch(visit: Visit) -> Result<Visit, String> {
        Ok(visit)
    }

    fn fetched(&mut self, #[reply] visit: Visit) {
        self.visits.push(visit);
    }
}

#[test]
fn value_comes_back_from_each_place() {
    App::new("logs").entity::<Log>().test(async |test| {
        let log = test.get::<Log>("a");
        // The second round gets the stored replies.
        for place in PLACES.repeat(2) {
            assert_eq!(
                log.put(place.into(), true).key(place).await?,
                (place == "reply").then(login)
            );
        }
        test.pass(Duration::from_secs(2)).await;
        let stored = test.store().read::<Log>("a").await.unwrap().unwrap();
        assert_eq!((stored.calls, stored.visits), (7, vec![login(); 6]));
        Ok(())
    });
}

#[test]
fn value_that_would_not_come_back_fails_its_call_and_changes_nothing() {
    App::new("logs").entity::<Log>().test(async |test| {
        let log = test.get::<Log>("a");
        let mut failures = vec![log.echo(Visit::Payment { amount: 1 }).await.unwrap_err()];
        for place in PLACES.into_iter().filter(|place| *place != "reply") {
            failures.push(log.put(place.into(), false).await.unwrap_err());
        }
        for failure in failures {
            assert!(
                failure.status() == 422 && failure.message().contains("amount`"),
                "{failure:?}"
            );
        }
        assert_eq!(log.calls().await?, 0);
        assert!(test.store().read::<Log>("a").await.unwrap().is_none());
        Ok(())
    });
}

#[test]
fn new_form_is_refused_until_the_level_is_raised() {
    let ran = libproc::run_paused(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let store = Store::with(&node, MemoryStorage::default()).starting_at(Level::Two);
        let log = App::new("logs").entity::<Log>().host(&node, &store).unwrap().get::<Log>("a");
        for place in PLACES {
            assert_contains!(
                log.put(place.into(), true).await.unwrap_err().message(),
                "needs a store of level 3"
            );
        }
        assert_eq!((log.calls().await, log.echo(login()).await), (Ok(0), Ok(login())));
        store.raise_level().await.unwrap();
        assert_eq!(log.put("state".into(), true).await, Ok(None));
        Ok(())
    });
    ran.unwrap();
}

#[test]
fn values_cross_hosts_unless_they_have_only_json() {
    libproc::sim::run(1, async |world| {
        let (storage, here) = (MemoryStorage::default(), world.here().await);
        here.cluster([]).unwrap();
        let store = Store::with(&here, storage.clone());
        let client = App::new("logs").entity::<Log>().host(&here, &store).unwrap();
        let cluster = libproc::ClusterOptions::new().seeds([here.address()]);
        world.host_with("other", Node::builder().cluster(cluster), move |node| {
            let store = Store::with(&node, storage.clone());
            async move { drop(App::new("logs").entity::<Log>().host(&node, &store).unwrap()) }
        });
        world.sleep(Duration::from_secs(5)).await;
        let mut hosts = std::collections::HashSet::new();
        for key in (0..20).map(|key| key.to_string()) {
            let log = client.get::<Log>(&key);
            assert_eq!(log.echo(login()).await, Ok(login()));
            let entities = durable::entities::Entities::<Log>::of(&here);
            let host = entities.whereis(&key).await.unwrap().upid().address();
            let put = || log.put("reply".into(), false).key("a");
            assert_eq!(put().await.unwrap_err().status(), 500);
            assert_contains!(put().await.unwrap_err().message(), "only available as JSON");
            assert_eq!(log.calls().await, Ok(1));
            hosts.insert(host);
        }
        assert_eq!(hosts.len(), 2);
    });
}
