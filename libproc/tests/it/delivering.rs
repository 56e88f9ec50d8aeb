//! What senders learn about their messages: handled, refused, or the cause of a panic.

use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Poll, Wake};
use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;

const HOUR_MS: u64 = 3_600_000;

#[derive(Default)]
struct Fragile {
    waiting: Vec<Answer<u64>>,
}

process! {
    protocol Breaking for Fragile with ctx {
        fn Wait(&mut self) -> u64 as answer { self.waiting.push(answer) }
        fn Break(&mut self) -> u64 { panic!("broken") }
        /// Panics when it is about to answer.
        fn BreakLater(&mut self) -> u64 as answer {
            ctx.defer(tokio::task::yield_now(), move |fragile, (), _| {
                assert!(!fragile.waiting.is_empty(), "broken");
                answer.send(1);
            });
        }
    }
}

#[test]
fn delivered_message_was_handled_but_may_be_answered_later() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let counter = there.spawn("counter", Counter::default());
        for node in [&here, &there] {
            let later = AddLater { by: 1, after_ms: HOUR_MS };
            assert_eq!(node.deliver(&counter, later).await, Ok(()));
            assert_eq!(node.deliver(&counter, Add { by: 2 }).await, Ok(()));
        }
        assert_eq!(here.ask(&counter, Add { by: 0 }).await, Ok(4));
        let absent = Upid::new("absent", there.address()).expect("the id is valid");
        let absent = Pid::<Counting>::assume(absent);
        for node in [&here, &there] {
            let refused = node.deliver(&absent, Add { by: 1 }).await;
            assert_eq!(refused, Err(AskError::NoProcess));
        }
        let mut probe = there.probe::<Listening>("probe");
        assert_eq!(here.deliver(&probe.pid(), Total { total: 7 }).await, Ok(()));
        assert_eq!(probe.expect::<Total>().await, Total { total: 7 });
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn sender_learns_that_its_message_caused_a_panic() {
    alone(async {
        let (here, there) = (node().await, node().await);
        for node in [&here, &there] {
            let fragile = there.spawn("fragile", Fragile::default());
            let started = node.ask(&fragile, Wait {});
            let broken = node.ask(&fragile, Break {});
            let queued = node.ask(&fragile, Wait {});
            assert_eq!(broken.await, Err(AskError::Panicked));
            assert_eq!(started.await, Err(AskError::Lost));
            assert_eq!(queued.await, Err(AskError::NoProcess));
            there.exit_of(fragile.upid()).await;
            let fragile = there.spawn("fragile", Fragile::default());
            let broken = node.ask(&fragile, BreakLater {}).await;
            assert_eq!(broken, Err(AskError::Panicked));
            there.exit_of(fragile.upid()).await;
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn draining_node_answers_requests_in_progress() {
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let after = |after_ms| AddLater { by: 1, after_ms };
        let asked = node.ask(&counter, after(3_000));
        let drained = node.drain(Duration::from_secs(10));
        let (answer, ()) = tokio::join!(asked, drained);
        assert_eq!(answer, Ok(1));
    });
    paused(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        let held = node.ask(&counter, Hold {});
        let (answer, ()) = tokio::join!(held, node.drain(Duration::from_secs(10)));
        assert_eq!(answer, Err(AskError::Lost));
    });
}

/// Waits for a future on a thread without a runtime.
fn wait_for<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(std::thread::current())).into();
    let (mut cx, mut future) = (task::Context::from_waker(&waker), pin!(future));
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return value;
        }
        std::thread::park();
    }
}

#[test]
fn thread_without_a_runtime_can_limit_what_it_waits_for() {
    alone(async {
        let (here, there) = (node().await, node().await);
        there.offer::<Counter>();
        let (spawner, address) = (here.clone(), there.address());
        let (tell, told) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            let minute = Duration::from_secs(60);
            let spawned = spawner.spawn_on_within::<Counter>(address, "spawned", 5, minute);
            tell.send(wait_for(spawned))
        });
        let spawned = told.await.expect("the thread does not panic");
        let spawned = spawned.expect("the kind is offered");
        assert_eq!(here.ask(&spawned, Add { by: 1 }).await, Ok(6));
        for counter in [&here, &there].map(|node| node.spawn("counter", Counter::default())) {
            let (asker, minute) = (here.clone(), Duration::from_secs(60));
            let (tell, told) = tokio::sync::oneshot::channel();
            std::thread::spawn(move || {
                let sum = asker.ask_blocking(&counter, Add { by: 7 }, minute);
                let late = asker.ask_blocking(&counter, Hold {}, Duration::from_millis(1));
                let awaited = [
                    wait_for(async { asker.ask_within(&counter, Add { by: 1 }, minute).await }),
                    wait_for(async {
                        let little = Duration::from_millis(1);
                        asker.ask_within(&counter, Hold {}, little).await
                    }),
                ];
                tell.send((sum, late, awaited))
            });
            let late = Err(AskError::Timeout);
            let expected = (Ok(7), late.clone(), [Ok(8), late]);
            assert_eq!(told.await, Ok(expected));
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}
