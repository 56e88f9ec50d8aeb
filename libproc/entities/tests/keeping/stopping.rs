//! Entities that stop: what becomes of their messages, and what they leave behind.

use std::time::Duration;

use entities::{Entity, Scope, Store, entity};
use futures_util::future::join_all;
use libproc::Node;
use serde::{Deserialize, Serialize};
use state::{MemoryStorage, Storage as _};
use tokio::time::sleep;

use crate::gated::run;

const SECOND: Duration = Duration::from_secs(1);

/// A list of numbers that stops when it has been idle for a second.
#[derive(Default, Serialize, Deserialize)]
struct List {
    numbers: Vec<u64>,
}

impl Entity for List {
    const KIND: &'static str = "list";
    const IDLE: Duration = SECOND;
    type Protocol = Listing;
    type Event = u64;
    fn apply(&mut self, number: u64) {
        self.numbers.push(number);
    }
    fn reminded(&mut self, name: &str, scope: &mut Scope<'_, Self>) {
        scope.keep(self, name.parse().unwrap());
    }
}

entity! {
    protocol Listing for List with scope {
        fn Append(&mut self, number: u64) { scope.keep(self, number) }
        /// Appends a number after three seconds.
        fn AppendLater(&mut self, number: u64) -> usize as answer {
            scope.defer(sleep(3 * SECOND), move |list, (), scope| {
                scope.keep(list, number);
                scope.answer(answer, list.numbers.len());
            });
        }
        /// Appends a number after an hour.
        fn Remind(&mut self, number: u64) { scope.remind(&number.to_string(), 3600 * SECOND) }
        fn Numbers(&mut self) -> Vec<u64> { self.numbers.clone() }
        fn Token(&mut self) -> u64 { scope.token() }
        fn Delete(&mut self) -> usize {
            scope.remind("later", 3600 * SECOND);
            scope.delete();
            self.numbers.len()
        }
        fn Stop(&mut self) { scope.stop() }
        /// Appends numbers to another list, which may not be running. Replies when it has them.
        fn Forward(&mut self, to: String, numbers: Vec<u64>) -> bool as answer {
            let (last, mut answer) = (numbers.last().copied(), Some(answer));
            for number in numbers {
                let answer = answer.take_if(|_| Some(number) == last);
                scope.tell_entity::<List, _>(&to, Append { number }, move |_, told, scope| {
                    if let Some(answer) = answer { scope.answer(answer, told.is_ok()) }
                });
            }
        }
    }
}

async fn names_of_lists(storage: &MemoryStorage) -> Vec<String> {
    let mut names = storage.names().await.unwrap();
    names.retain(|name| name.contains("/list/"));
    names
}

#[test]
fn tells_start_a_stopped_entity_and_keep_their_order() {
    run(async |_, store, _, _| {
        let lists = store.host::<List>().unwrap();
        let mut next = 0..;
        for round in 0..10 {
            lists.tell("a", Append { number: next.next().unwrap() }).await.unwrap();
            let burst = next.by_ref().take(20).map(|number| lists.tell("a", Append { number }));
            for told in join_all(burst).await {
                told.unwrap();
            }
            match round % 2 {
                0 => sleep(10 * SECOND).await, // it is idle and stops
                _ => lists.tell("a", Stop {}).await.unwrap(),
            }
        }
        let all: Vec<u64> = (0..10 * 21).collect();
        assert_eq!(lists.ask("a", Numbers {}).await, Ok(all));
    });
}

#[test]
fn tells_of_an_entity_start_others_and_keep_their_order() {
    run(async |_, store, _, _| {
        let lists = store.host::<List>().unwrap();
        let all: Vec<u64> = (0..60).collect();
        for part in all.chunks(20) {
            let (to, numbers) = ("b".to_owned(), part.to_vec());
            assert_eq!(lists.ask("a", Forward { to, numbers }).await, Ok(true));
            sleep(10 * SECOND).await; // both stop
        }
        assert_eq!(lists.ask("b", Numbers {}).await, Ok(all));
    });
}

#[test]
fn entity_that_stored_nothing_leaves_no_record() {
    run(async |_, store, _, storage| {
        let lists = store.host::<List>().unwrap();
        let mut token = 0;
        for _ in 0..3 {
            for key in ["a", "b", "c"] {
                assert_eq!(lists.ask(key, Numbers {}).await, Ok(vec![]));
            }
            let next = lists.ask("a", Token {}).await.unwrap();
            assert!(next > token, "{next} after {token}");
            token = next;
            assert_eq!(names_of_lists(&storage).await.len(), 3);
            sleep(10 * SECOND).await;
            assert_eq!(names_of_lists(&storage).await, [""; 0]);
        }
        lists.tell("b", Append { number: 7 }).await.unwrap();
        sleep(10 * SECOND).await;
        assert_eq!(names_of_lists(&storage).await, ["entities/list/b", "snapshots/list/b"]);
    });
}

#[test]
fn reminder_follows_a_paused_clock() {
    run(async |_, store, _, _| {
        let lists = store.host::<List>().unwrap();
        lists.ask("a", Remind { number: 7 }).await.unwrap();
        sleep(3500 * SECOND).await;
        assert_eq!(lists.ask("a", Numbers {}).await, Ok(vec![]));
        sleep(120 * SECOND).await;
        assert_eq!(lists.ask("a", Numbers {}).await, Ok(vec![7]));
    });
}

#[test]
fn reminders_that_are_due_at_once_run_on_a_host_with_little_memory() {
    run(async |node, _, _, storage| {
        let store = Store::exclusive(&node, storage.clone()).await.unwrap().memory(1 << 20);
        let lists = store.host::<List>().unwrap();
        tokio::time::advance(3600 * SECOND).await; // ahead of the real clock, which hosts would follow
        for key in 0..600 {
            lists.ask(&key.to_string(), Remind { number: 7 }).await.unwrap();
        }
        let waiting = async || storage.names_after("due/", "", usize::MAX).await.unwrap().len();
        tokio::time::advance(3590 * SECOND).await;
        assert_eq!(waiting().await, 600);
        sleep(10 * SECOND + SECOND / 2).await;
        assert_eq!(waiting().await, 0);
    });
}

#[test]
fn reminder_follows_a_paused_clock_on_another_node() {
    run(async |_, store, _, storage| {
        let lists = store.host::<List>().unwrap();
        lists.ask("a", Remind { number: 7 }).await.unwrap();
        sleep(3000 * SECOND).await;
        store.close().await;
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let lists = Store::with(&node, storage).host::<List>().unwrap();
        sleep(500 * SECOND).await;
        assert_eq!(lists.ask("a", Numbers {}).await, Ok(vec![]));
        sleep(200 * SECOND).await;
        assert_eq!(lists.ask("a", Numbers {}).await, Ok(vec![7]));
        node.shutdown().await;
    });
}

#[test]
fn requests_are_answered_while_their_entity_stops() {
    run(async |_, store, _, _| {
        let lists = &store.host::<List>().unwrap();
        let ask = |number: u64| async move {
            // From before an idle entity stops until after that.
            sleep(SECOND + Duration::from_millis(number)).await;
            let told = async {
                match number % 3 {
                    0 => lists.tell("a", Stop {}).await,
                    1 => lists.ask("a", Delete {}).await.map(drop),
                    _ => lists.tell("a", Append { number }).await,
                }
            };
            let (told, asked) = tokio::join!(told, lists.ask("a", Numbers {}));
            assert!(told.is_ok() && asked.is_ok(), "{number}: {told:?}, {asked:?}");
        };
        for _ in 0..5 {
            join_all((0..300).map(ask)).await;
        }
    });
}

#[test]
fn deleted_entity_starts_anew() {
    run(async |_, store, _, storage| {
        let lists = store.host::<List>().unwrap();
        for key in ["a", "b"] {
            for number in 0..200 {
                lists.tell(key, Append { number }).await.unwrap();
            }
        }
        assert_eq!(lists.keys("", 10).await.unwrap(), ["a", "b"]);
        assert_eq!(lists.keys("a", 10).await.unwrap(), ["b"]);
        let token = lists.ask("a", Token {}).await.unwrap();
        let (deleted, numbers) =
            tokio::join!(lists.ask("a", Delete {}), lists.ask("a", Numbers {}));
        assert_eq!((deleted, numbers), (Ok(200), Ok(vec![])));
        assert!(lists.ask("a", Token {}).await.unwrap() > token);
        sleep(10 * SECOND).await;
        assert_eq!(lists.keys("", 10).await.unwrap(), ["b"]);
        let names = names_of_lists(&storage).await;
        assert!(names.iter().all(|name| name.ends_with("/b")), "{names:?}");
        assert_eq!(lists.ask("b", Numbers {}).await.unwrap().len(), 200);
    });
}

#[test]
fn closing_store_lets_requests_finish() {
    run(async |_, store, _, storage| {
        let lists = store.host::<List>().unwrap();
        lists.tell("b", Append { number: 1 }).await.unwrap();
        let close = async {
            sleep(SECOND).await;
            store.close().await;
        };
        let (asked, ()) = tokio::join!(lists.ask("a", AppendLater { number: 7 }), close);
        assert_eq!(asked, Ok(1));
        assert_eq!(names_of_lists(&storage).await.len(), 4, "two records, and two snapshots");
    });
}

#[test]
fn closing_store_does_not_wait_longer_than_its_limit() {
    run(async |_, store, _, _| {
        let lists = store.host::<List>().unwrap();
        let close = async {
            sleep(SECOND).await;
            store.close_within(SECOND).await;
        };
        let (asked, ()) = tokio::join!(lists.ask("a", AppendLater { number: 7 }), close);
        assert!(!asked.unwrap_err().is_unhandled());
    });
}
