//! What the log says about mistakes that have no other symptom.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::{Add, Counting, alone, node, paused};
use libproc::prelude::*;
use serde::{Deserialize, Serialize};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Records log messages up to level info, with their fields.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0 += &format!("{field}={value:?} ");
    }
}

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &Event<'_>) {
        let mut line = Line(String::new());
        event.record(&mut line);
        self.0.lock().expect("no panic").push(line.0);
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

impl Log {
    /// Runs a test and returns the log messages of this thread.
    fn of(test: impl Future<Output = ()>) -> Vec<String> {
        let log = Log::default();
        tracing::subscriber::with_default(log.clone(), || alone(test));
        log.0.lock().expect("no panic").clone()
    }
}

struct Sleeper;

process! {
    /// Messages to a process that blocks its thread.
    protocol Sleeping for Sleeper with ctx {
        fn Sleep(&mut self, ms: u64) { std::thread::sleep(Duration::from_millis(ms)) }
        fn Wake(&mut self) -> bool { true }
        /// Never replies, because the answer of the process itself waits until the reply is sent.
        fn WaitForItself(&mut self) -> bool as answer {
            let own = ctx.pid();
            let asked = ctx.ask(&own, Wake {});
            ctx.wait(asked, |_, _, _| answer.send(true));
        }
    }
}

#[test]
fn undelivered_message_is_logged_with_its_receiver() {
    let log = Log::of(async {
        let node = node().await;
        let missing = format!("missing@{}", node.address());
        let missing: Pid<Counting> = missing.parse().expect("a valid address");
        for by in 0..3 {
            node.tell(&missing, Add { by });
        }
        node.shutdown().await;
    });
    let is_report = |line: &&String| line.contains("there is no process at this address");
    let reports: Vec<_> = log.iter().filter(is_report).collect();
    assert_eq!(reports.len(), 1, "{log:?}");
    assert!(reports[0].contains("to=missing@") && reports[0].contains("Add"), "{log:?}");
}

#[test]
fn blocked_thread_is_logged_with_its_process() {
    let log = Log::of(async {
        let node = node().await;
        let sleeper = node.spawn("sleeper", Sleeper);
        assert_eq!(node.ask(&sleeper, Wake {}).await, Ok(true));
        node.tell(&sleeper, Sleep { ms: 1_100 });
        assert_eq!(node.ask(&sleeper, Wake {}).await, Ok(true));
        node.shutdown().await;
    });
    let blocked = |line: &String| line.contains("upid=sleeper@") && line.contains("blocking");
    assert!(log.iter().any(blocked), "{log:?}");
}

#[test]
fn process_that_waits_for_itself_is_logged() {
    let log = Log::of(async {
        let node = node().await;
        let sleeper = node.spawn("sleeper", Sleeper);
        let asked = node.ask(&sleeper, WaitForItself {});
        let other = node.spawn("other", Sleeper);
        for _ in 0..3 {
            assert_eq!(node.ask(&other, Wake {}).await, Ok(true)); // turns of `sleeper` run meanwhile
        }
        drop(asked);
        node.shutdown().await;
    });
    let waits = |line: &String| line.contains("upid=sleeper@") && line.contains("has asked itself");
    assert!(log.iter().any(waits), "{log:?}");
}

#[test]
fn first_process_spawned_after_shutdown_is_logged() {
    let log = Log::of(async {
        let node = node().await;
        node.shutdown().await;
        for id in ["first", "second"] {
            node.spawn(id, Sleeper);
        }
    });
    let reports: Vec<_> = log.iter().filter(|line| line.contains("not started")).collect();
    assert_eq!(reports.len(), 1, "{log:?}");
    assert!(reports[0].contains("upid=first@"), "{log:?}");
}

/// Number of dropped [`Fragile`] values.
static DROPPED: AtomicU32 = AtomicU32::new(0);

/// An answer that panics when the second one is dropped.
#[derive(Serialize, Deserialize)]
struct Fragile;

impl Drop for Fragile {
    fn drop(&mut self) {
        assert_ne!(DROPPED.fetch_add(1, Relaxed), 1, "dropped twice");
    }
}

struct Packer;

process! {
    protocol Packing for Packer {
        fn Unpack(&mut self) -> Fragile { Fragile }
        fn Wait(&mut self) -> bool as answer { std::mem::forget(answer) }
    }
}

#[test]
fn panic_that_ends_a_connection_is_logged_with_its_cause() {
    let log = Log::of(async {
        let (here, there) = (node().await, node().await);
        let packer = there.spawn("packer", Packer);
        let waiting = here.ask(&packer, Wait {});
        // The first one is dropped after it was sent, the second one on arrival.
        drop(here.ask(&packer, Unpack {}));
        assert_eq!(waiting.await, Err(AskError::Unreachable));
        here.shutdown().await;
        there.shutdown().await;
    });
    let cause =
        |line: &String| line.contains("processing a frame") && line.contains("dropped twice");
    assert!(log.iter().any(cause), "{log:?}");
}

struct Waiter;

process! {
    /// Messages to a process whose handlers wait.
    protocol Waiting for Waiter with ctx {
        async fn Rest(&mut self, seconds: u64) { tokio::time::sleep(Duration::from_secs(seconds)).await }
        async fn Follow(&mut self, other: Pid<Waiting>, seconds: u64) {
            ctx.ask_within(&other, Rest { seconds }, Duration::MAX).await.expect("it answers");
        }
    }
}

#[test]
fn handler_that_waits_for_long_is_logged_with_what_it_waits_for() {
    let log = Log::default();
    let test = async {
        let node = node().await;
        let (first, other) = (node.spawn("first", Waiter), node.spawn("other", Waiter));
        for seconds in [29, 29, 61] {
            let other = other.clone();
            assert_eq!(node.ask(&first, Follow { other, seconds }).await, Ok(()));
        }
        node.shutdown().await;
    };
    tracing::subscriber::with_default(log.clone(), || paused(test));
    let mut lines = log.0.lock().expect("no panic").clone();
    lines.retain(|line| line.contains("still waiting") && line.contains("upid=first@"));
    assert_eq!(lines.len(), 2, "{lines:?}");
    for (line, age_s) in lines.iter().zip([30, 60]) {
        let fields = format!(r#"handler="Follow" age_s={age_s} waits_for="Rest to other@"#);
        assert!(line.contains(&fields), "{line}");
    }
}
