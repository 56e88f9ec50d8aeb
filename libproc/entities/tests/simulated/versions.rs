//! Two versions of an entity in one cluster, as during a rolling upgrade.

use std::time::Duration;

use entities::{Entities, Entity, On, Scope, Store};
use libproc::prelude::*;
use libproc::sim::{self, World};
use libproc::{ClusterOptions, Node};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;

use crate::hosts::{LEASE, SECOND};

protocol! {
    protocol Users {
        message SetMail { mail: String };
        message Visit {} -> u64;
        message Block {};
        /// Returns the mail address, whether the user is blocked, and the number of starts.
        message Read {} -> (String, bool, u64);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct OldUser {
    visits: u64,
}

#[derive(Serialize, Deserialize)]
enum OldEvent {
    Mail(String),
    Visited,
}

#[derive(Default, Serialize, Deserialize)]
struct User {
    visits: u64,
    #[serde(default)]
    mail: String,
    #[serde(default)]
    blocked: bool,
}

#[derive(Serialize, Deserialize)]
enum Event {
    Mail(String),
    Visited,
    Blocked,
}

impl Entity for OldUser {
    const KIND: &'static str = "user";
    type Protocol = Users;
    type Event = OldEvent;
    fn apply(&mut self, event: OldEvent) {
        match event {
            OldEvent::Mail(_) => {} // does not need it yet
            OldEvent::Visited => self.visits += 1,
        }
    }
}

impl Entity for User {
    const KIND: &'static str = "user";
    type Protocol = Users;
    type Event = Event;
    fn apply(&mut self, event: Event) {
        match event {
            Event::Mail(mail) => self.mail = mail,
            Event::Visited => self.visits += 1,
            Event::Blocked => self.blocked = true,
        }
    }
}

macro_rules! handlers {
    ($user:ident, $event:ident, $block:expr, $read:expr) => {
        impl On<SetMail> for $user {
            fn on(&mut self, SetMail { mail }: SetMail, scope: &mut Scope<'_, Self>) {
                scope.keep(self, $event::Mail(mail));
            }
        }
        impl On<Visit> for $user {
            fn on(&mut self, _: Visit, scope: &mut Scope<'_, Self>) -> u64 {
                scope.keep(self, $event::Visited);
                self.visits
            }
        }
        impl On<Block> for $user {
            fn on(&mut self, _: Block, scope: &mut Scope<'_, Self>) {
                $block(self, scope);
            }
        }
        impl On<Read> for $user {
            fn on(&mut self, _: Read, scope: &mut Scope<'_, Self>) -> (String, bool, u64) {
                let (mail, blocked) = $read(self);
                (mail, blocked, scope.token())
            }
        }
    };
}
handlers!(OldUser, OldEvent, |_: &mut OldUser, _: &mut _| {}, |_: &OldUser| {
    (String::new(), false)
});
handlers!(
    User,
    Event,
    |user: &mut User, scope: &mut Scope<'_, User>| scope.keep(user, Event::Blocked),
    |user: &User| (user.mail.clone(), user.blocked)
);

/// Runs users of one version on a new node until `used` returns.
async fn host<A: Entity>(storage: &MemoryStorage, used: impl AsyncFnOnce(&Entities<A>)) {
    let node = Node::bind("127.0.0.1:0").await.unwrap();
    let store = Store::with(&node, storage.clone());
    used(&store.host::<A>().unwrap()).await;
    store.close().await;
    node.shutdown().await;
}

#[test]
fn older_version_keeps_fields_that_it_does_not_know() {
    let ran = libproc::run_alone(async {
        let (storage, mail) = (MemoryStorage::default(), "ada@example.org".to_owned());
        let set = SetMail { mail: mail.clone() };
        host::<User>(&storage, async |users| users.ask("ada", set).await.unwrap()).await;
        let mut visits = 0;
        for _ in 0..2 {
            // More than enough events for a snapshot.
            host::<OldUser>(&storage, async |users| {
                for _ in 0..150 {
                    visits += 1;
                    assert_eq!(users.ask("ada", Visit {}).await, Ok(visits));
                }
            })
            .await;
            host::<User>(&storage, async |users| {
                assert_eq!(users.ask("ada", Read {}).await.unwrap().0, mail);
                for _ in 0..100 {
                    visits += 1;
                    assert_eq!(users.ask("ada", Visit {}).await, Ok(visits));
                }
            })
            .await;
        }
        Ok(())
    });
    ran.unwrap();
}

async fn start<A: Entity>(world: &World, host: &str, storage: &MemoryStorage) {
    let storage = storage.clone();
    let cluster = ClusterOptions::new().seeds([world.address("new")]);
    world.host_with(host, Node::builder().cluster(cluster), move |node| {
        let store = Store::with(&node, storage.clone()).lease(LEASE);
        async move {
            store.host::<A>().unwrap();
        }
    });
    world.node(host).await;
}

#[test]
fn entity_with_new_event_stays_on_nodes_that_know_it() {
    sim::run(5, async |world| {
        let storage = MemoryStorage::default();
        start::<User>(&world, "new", &storage).await;
        let here = world.here().await;
        here.cluster([world.address("new")]).unwrap();
        here.members_when(|members| members.len() == 2).await;
        let users = Entities::<User>::of(&here);
        let keys: Vec<String> = (0..10).map(|key| format!("user-{key}")).collect();
        for key in &keys {
            users.ask(key, Block {}).await.unwrap();
        }
        start::<OldUser>(&world, "old", &storage).await;
        for _ in 0..30 {
            world.sleep(SECOND).await;
            for key in &keys {
                let (_, blocked, starts) = users.ask(key, Read {}).await.unwrap();
                assert!(blocked && starts <= 3, "{key} was started {starts} times");
            }
        }
        // Without a node that knows the event, the error says so.
        world.crash("new").await;
        world.sleep(10 * SECOND).await;
        for key in &keys {
            // The first ask goes to the lost node.
            let _ = users.ask_within(key, Read {}, Duration::from_secs(3)).await;
            let asked = users.ask_within(key, Read {}, Duration::from_secs(3)).await;
            let error = asked.unwrap_err().to_string();
            assert!(error.contains("does not know one of its events"), "{error}");
        }
    });
}
