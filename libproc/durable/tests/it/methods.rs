//! A method is a transaction: what it stores, and what its caller gets.

use std::cell::Cell;
use std::time::Duration;

use durable::Test;
use durable::entities::{Entity, Work};
use durable::prelude::*;
use futures_util::StreamExt as _;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
struct Note {
    text: String,
    copies: Cell<u32>,
}

/// Has the name of a message, which must not shadow it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    Refused,
}

type Aliased<T> = Result<T, Failure>;

#[entity]
impl Note {
    pub fn write(&mut self, text: String) -> String {
        std::mem::replace(&mut self.text, text)
    }

    pub fn get(&self) -> Self {
        self.clone()
    }

    pub fn copy(&mut self, cx: &Cx<Self>, to: String, fails: bool) -> Result<usize, Failure> {
        cx.post::<Note>(to).write(self.text.clone());
        cx.count("copies", 1);
        self.copies.set(self.copies.get() + 1);
        assert!(self.text != "panic", "as requested");
        if fails { Err(Failure::conflict("as requested")) } else { Ok(self.text.len()) }
    }

    pub fn copy_twice(&mut self, cx: &Cx<Self>, to: String) {
        cx.post::<Note>(to).write(self.text.repeat(2));
        self.copies.set(1);
    }

    pub fn status(&mut self) -> Result<(), Status> {
        self.text.clear();
        Err(Status::Refused)
    }

    pub fn aliased(&mut self) -> Aliased<u8> {
        self.text.clear();
        Err(Failure::not_found("as requested"))
    }

    pub fn forward(&self, cx: &Cx<Self>, to: String) {
        cx.post::<Note>(to).copy("other".into(), true);
    }

    pub fn sneak(&self) {
        self.copies.set(99);
    }

    pub fn sneak_and_fail(&self) -> Result<(), Failure> {
        self.copies.set(99);
        Err(Failure::conflict("as requested"))
    }

    pub fn erase(&self, cx: &Cx<Self>) -> u32 {
        cx.delete();
        7
    }

    pub fn unregistered(&self, cx: &Cx<Self>) {
        cx.post::<Tally>("a").add(1);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Tally {
    sum: u64,
    resets: u32,
}

#[entity(event = u64)]
impl Tally {
    fn apply(&mut self, amount: u64) {
        self.sum += amount;
    }

    pub fn add(&self, cx: &Cx<Self>, amount: u64) {
        cx.keep(amount);
    }

    pub fn reset(&mut self) {
        (self.sum, self.resets) = (0, self.resets + 1);
    }
}

fn notes() -> App {
    App::new("notes").entity::<Note>()
}

async fn stored(test: &Test, key: &str) -> Option<(String, u32)> {
    test.settle().await;
    let note = test.store().read::<Note>(key).await.unwrap()?;
    Some((note.text, note.copies.get()))
}

#[test]
fn errors_and_panics_store_nothing() {
    notes().test(async |test| {
        let note = test.get::<Note>("a");
        note.write("one".into()).await?;
        assert_eq!(note.copy("b".into(), true).await, Err(Failure::conflict("as requested")));
        assert_eq!(note.status().await?, Err(Status::Refused));
        assert_eq!(note.aliased().await?, Err(Failure::not_found("as requested")));
        assert_eq!(note.write("panic".into()).await?, "one");
        assert_eq!(note.copy("b".into(), false).await.unwrap_err().status(), 500);
        assert_eq!(stored(&test, "a").await, Some(("panic".into(), 0)));
        assert_eq!(stored(&test, "b").await, None);

        note.write("two".into()).await?;
        assert_eq!(note.copy("b".into(), false).await?, 3);
        assert_eq!(stored(&test, "a").await, Some(("two".into(), 1)));
        assert_eq!(stored(&test, "b").await, Some(("two".into(), 0)));
        Ok(())
    });
}

#[test]
fn panic_keeps_the_state_of_earlier_calls_of_the_same_commit() {
    notes().test(async |test| {
        let note = test.get::<Note>("a");
        note.get().await?;
        let (first, second, third) = tokio::join!(
            note.write("one".into()),
            note.write("panic".into()),
            note.copy("b".into(), false)
        );
        assert!(first.is_ok() && second.is_ok() && third.is_err());
        assert_eq!(stored(&test, "a").await, Some(("panic".into(), 0)));
        Ok(())
    });
}

#[test]
fn limits_refuse_the_call_and_keep_the_state() {
    notes().test(async |test| {
        let note = test.get::<Note>("a");
        note.write("one".into()).await?;
        for to in [String::new(), "k".repeat(300), "@".repeat(90)] {
            assert_eq!(note.copy(to.clone(), false).await.unwrap_err().status(), 400);
            assert_eq!(test.get::<Note>(to).get().await.unwrap_err().status(), 400);
        }
        let failure = note.write("x".repeat(1 << 20)).await.unwrap_err();
        assert!(failure.status() == 507 && failure.message().starts_with("note/a"), "{failure}");
        assert_eq!(note.write(String::new()).key("").await.unwrap_err().status(), 400);
        assert_eq!(note.unregistered().await.unwrap_err().status(), 500);
        assert!(test.get::<Tally>("a").add(1).await.unwrap_err().message().contains("App::entity"));
        assert_eq!(note.get().await?, Note { text: "one".into(), copies: Cell::new(0) });
        Ok(())
    });
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Outcome;

#[derive(Default, Serialize, Deserialize)]
struct Returned;

#[entity]
impl Returned {
    pub fn play(&self, last: Outcome) -> Outcome {
        last
    }
}

#[test]
fn types_may_have_the_names_of_internal_ones() {
    App::new("games").entity::<Returned>().test(async |test| {
        assert_eq!(test.get::<Returned>("a").play(Outcome).await?, Outcome);
        Ok(())
    });
}

#[test]
fn too_large_a_post_fails_the_call_with_its_reason() {
    notes().test(async |test| {
        let (note, text) = (test.get::<Note>("a"), "x".repeat(600 << 10));
        note.write(text.clone()).await?;
        let failure = note.copy_twice("b".into()).await.unwrap_err();
        assert!(failure.status() == 507 && failure.message().contains("exceed 1 MiB"), "{failure}");
        test.settle().await;
        assert_eq!(note.get().await?, Note { text, copies: Cell::new(0) });
        assert_eq!(test.get::<Note>("b").get().await?.text, "");
        Ok(())
    });
}

#[test]
fn change_through_a_shared_reference_fails() {
    notes().test(async |test| {
        let note = test.get::<Note>("a");
        // Debug builds check small states in a further way.
        for size in [0, 100_000] {
            note.write("x".repeat(size)).await?;
            assert!(note.sneak().await.is_err());
            assert_eq!(note.sneak_and_fail().await.unwrap_err().status(), 500);
            assert_eq!(note.get().await?.copies.get(), 0);
        }
        Ok(())
    });
}

#[test]
#[should_panic(expected = "the post `Copy` to note/b has failed: as requested")]
fn error_of_a_post_without_a_receiver_for_its_reply_fails_the_test() {
    notes().test(async |test| {
        test.get::<Note>("a").forward("b".into()).await?;
        test.settle().await;
        assert_eq!(test.store().waiting(9).await.unwrap()[0].what, Work::FailedPost);
        Ok(())
    });
}

#[test]
fn deletion_erases_the_data_in_replies_and_keeps_their_keys() {
    notes().test(async |test| {
        let note = test.get::<Note>("a");
        // Enough of them for batches.
        for number in 0..200 {
            note.write("secret".into()).key(number.to_string()).await?;
        }
        assert_eq!(note.write("secret".into()).key("199").await?, "secret");
        assert_eq!(note.erase().key("last").await?, 7);
        for entry in test.store().storage().entries().await.unwrap() {
            assert!(!entry.value.windows(6).any(|it| it == b"secret"), "{}", entry.name);
        }
        for key in ["1", "199"] {
            assert_eq!(note.write("secret".into()).key(key).await.unwrap_err().status(), 410);
        }
        assert_eq!((note.erase().key("last").await?, stored(&test, "a").await), (7, None));
        Ok(())
    });
}

#[test]
fn events_and_whole_states_survive_in_any_order() {
    App::new("tallies").entity::<Tally>().test(async |test| {
        let tally = test.get::<Tally>("a");
        for round in 1..=3 {
            let adds = || {
                futures_util::future::try_join_all(
                    (0..40 * round).map(|_| tally.add(1).into_future()),
                )
            };
            tokio::try_join!(adds(), tally.reset().into_future(), adds())?;
            test.pass(3 * Tally::IDLE).await;
            tally.add(1).await?;
            let stored = test.store().read::<Tally>("a").await.unwrap().unwrap();
            assert_eq!((stored.sum, stored.resets), (40 * u64::from(round) + 1, round));
        }
        Ok(())
    });
}

#[test]
fn watcher_gets_the_default_each_change_and_the_deletion() {
    notes().test(async |test| {
        let (note, mut states) = (test.get::<Note>("a/b"), test.watch::<Note>("a/b"));
        assert_eq!(states.next().await, Some(Note::default()));
        test.pass(Duration::from_secs(60)).await;
        let began = tokio::time::Instant::now();
        note.write("one".into()).await?;
        assert_eq!(states.next().await.unwrap().text, "one");
        note.erase().await?;
        assert_eq!(states.next().await, Some(Note::default()));
        assert!(began.elapsed() < Duration::from_secs(1), "reports have not arrived");
        Ok(())
    });
}
