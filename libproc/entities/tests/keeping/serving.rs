//! What an entity offers beside events and replies: repeated requests, timers, groups, streams, and read
//! models.

use std::time::Duration;

use delivery::ItemStream;
use entities::{Changed, Entity, EntityTimer, RequestId, Scope, entity};
use libproc::prelude::*;
use serde::{Deserialize, Serialize};

use crate::gated::{Gate, run};

const SECOND: Duration = Duration::from_secs(1);

protocol! { protocol Listening { message Said { number: u64 }; } }

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct Room {
    total: u64,
    #[serde(skip)]
    ticks: u64,
    #[serde(skip)]
    timer: Option<EntityTimer>,
}

impl Entity for Room {
    const KIND: &'static str = "room";
    const IDLE: Duration = Duration::from_secs(20);
    type Protocol = Rooms;
    type Event = u64;
    fn apply(&mut self, by: u64) {
        self.total += by;
    }
    fn started(&mut self, scope: &mut Scope<'_, Self>) {
        scope.every(SECOND, |room, _| room.ticks += 1);
        scope.join("rooms").unwrap();
    }
}

entity! {
    protocol Rooms for Room with scope {
        fn Add(&mut self, request: RequestId, by: u64) -> u64 {
            scope.once(self, request, |room, scope| {
                scope.keep(room, by);
                assert!(by < 1000, "too large");
                room.total
            })
        }
        fn Total(&mut self) -> u64 { self.total }
        fn Ticks(&mut self) -> u64 { self.ticks }
        fn AddLater(&mut self, by: u64) {
            self.timer = Some(scope.start_timer(5 * SECOND, move |room, scope| scope.keep(room, by)));
        }
        fn Cancel(&mut self) -> bool { self.timer.take().is_some_and(|timer| scope.cancel(timer)) }
        fn Say(&mut self, number: u64) {
            scope.keep(self, number);
            scope.tell_group::<Listening, _>("listeners", &Said { number });
        }
        fn Read(&mut self, numbers: ItemStream<u64>) -> u64 as answer {
            let mut answer = Some(answer);
            scope.attach(numbers, move |room, number, scope| match number {
                Some(number) => scope.keep(room, number.unwrap()),
                None => answer.take().into_iter().for_each(|answer| scope.answer(answer, room.total)),
            });
        }
        fn Delete(&mut self) { scope.delete() }
    }
}

#[test]
fn repeated_request_is_handled_once_even_after_a_restart() {
    run(async |node, store, _, _| {
        let rooms = store.host::<Room>().unwrap();
        let add = |by| Add { request: RequestId::new(), by };
        let (first, second) = (add(5), add(7));
        assert_eq!(rooms.ask("a", first.clone()).await, Ok(5));
        assert_eq!(rooms.ask("a", second.clone()).await, Ok(12));
        let large = add(1000);
        assert!(rooms.ask("a", large.clone()).await.is_err());
        assert!(rooms.ask("a", large).await.is_err(), "it was not handled");
        for _ in 0..2 {
            assert_eq!(rooms.ask("a", first.clone()).await, Ok(5));
            assert_eq!(rooms.ask("a", second.clone()).await, Ok(12));
            let room = rooms.whereis("a").await.unwrap();
            node.terminate(room.upid());
        }
        assert_eq!(rooms.ask("a", Total {}).await, Ok(12));
        // Both messages that panicked are kept for inspection.
        let panicked = node.panicked_messages();
        assert_eq!(panicked.len(), 2);
        assert_eq!(panicked[0].message::<Add>().unwrap().by, 1000);
    });
}

#[test]
fn timers_can_be_cancelled_and_repeated() {
    run(async |node, store, _, _| {
        let rooms = store.host::<Room>().unwrap();
        for (by, is_cancelled) in [(1, false), (10, true)] {
            rooms.ask("a", AddLater { by }).await.unwrap();
            if is_cancelled {
                assert_eq!(rooms.ask("a", Cancel {}).await, Ok(true));
            }
            tokio::time::sleep(6 * SECOND).await;
            assert_eq!(rooms.ask("a", Cancel {}).await, Ok(false));
        }
        assert_eq!(rooms.ask("a", Total {}).await, Ok(1));
        assert_eq!(rooms.ask("a", Ticks {}).await, Ok(12));
        // Neither the cancelled timer nor the repeating one keeps the room running.
        let room = rooms.whereis("a").await.unwrap();
        assert_eq!(node.exit_of(room.upid()).await, ExitReason::Stopped);
    });
}

#[test]
fn entities_use_groups_and_streams() {
    run(async |node, store, gate, _| {
        let rooms = store.host::<Room>().unwrap();
        let mut listener = node.probe::<Listening>("listener");
        node.join("listeners", listener.pid().upid()).unwrap();
        rooms.ask("a", Total {}).await.unwrap();
        let members = node.group::<Rooms>("rooms");
        assert_eq!(node.ask(&members[0], Total {}).await, Ok(0));

        gate.send_replace(Gate::Shut);
        rooms.tell("a", Say { number: 1 }).await.unwrap();
        listener.expect_nothing(SECOND).await; // the event is not stored yet
        gate.send_replace(Gate::Open);
        assert_eq!(listener.receive::<Said>().await.message.number, 1);

        let (mut sender, numbers) = delivery::stream(&node, 10);
        let read = rooms.ask("a", Read { numbers });
        let send = async {
            for number in 1..=1000 {
                sender.send(number).await.unwrap();
            }
            sender.finish().await.unwrap();
        };
        assert_eq!(tokio::join!(read, send).0, Ok(500_501));
    });
}

#[test]
fn read_model_follows_all_entities() {
    run(async |_, store, _, _| {
        let rooms = store.host::<Room>().unwrap();
        let add = |by| Add { request: RequestId::new(), by };
        for key in ["a", "b"] {
            rooms.ask(key, add(1)).await.unwrap();
        }
        let mut changes = store.changes::<Room>();
        let mut next = async || {
            let Changed { key, state } = changes.next().await.unwrap();
            (key, state.map(|room| room.total))
        };
        let mut first = [next().await, next().await];
        first.sort();
        assert_eq!(first, [("a".into(), Some(1)), ("b".into(), Some(1))]);
        for total in 2..200 {
            rooms.ask("a", add(1)).await.unwrap();
            assert_eq!(next().await, ("a".into(), Some(total)));
        }
        rooms.ask("b", Delete {}).await.unwrap();
        assert_eq!(next().await, ("b".into(), None));
        let late = tokio::time::timeout(60 * SECOND, next()).await;
        assert!(late.is_err(), "{late:?} has not changed");
    });
}

#[test]
fn thread_asks_an_entity() {
    run(async |_, store, _, _| {
        let rooms = store.host::<Room>().unwrap();
        let asked = libproc::blocking(move || rooms.ask_blocking("a", Total {}, 60 * SECOND));
        assert_eq!(asked.await, Ok(0));
    });
}
