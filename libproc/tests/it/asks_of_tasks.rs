//! Handlers that leave an ask, or their answer, to a task: their process does not wait.

use std::sync::Arc;
use std::time::Duration;

use crate::common::{alone, node};
use libproc::prelude::*;
use libproc::{AsyncContext, AsyncHandler, Awaited};
use tokio::sync::{Notify, mpsc};

/// Gives asks to tasks, which wait in place of its handler.
struct Delegator {
    other: Option<Pid<Delegating>>,
    answers: mpsc::UnboundedSender<Result<u64, AskError>>,
}

process! {
    protocol Delegating for Delegator with ctx {
        fn Pair(&mut self, other: Pid<Delegating>) { self.other = Some(other) }
        /// Returns at once, and leaves the ask to a task.
        async fn Begin(&mut self) { self.delegate(ctx.ask(self.other(), AskBack {})) }
        /// Waits a little, and lets a task wait longer.
        async fn BeginSlowly(&mut self) {
            let mut asked = Box::pin(ctx.ask(self.other(), AskBackLater {}));
            let early = tokio::time::timeout(Duration::from_millis(10), &mut asked).await;
            assert!(early.is_err(), "{early:?}");
            self.delegate(asked);
        }
        /// Asks its asker in a task, and returns at once.
        async fn Follow(&mut self) -> u64 { self.delegate(ctx.ask(self.other(), Count {})); 1 }
        async fn AskFollower(&mut self) -> Result<u64, AskError> { ctx.ask(self.other(), Follow {}).await }
        async fn AskBack(&mut self) -> u64 {
            ctx.ask(self.other(), Count {}).await.unwrap_or_default()
        }
        async fn AskBackLater(&mut self) -> u64 {
            tokio::time::sleep(Duration::from_millis(30)).await;
            ctx.ask(self.other(), Count {}).await.unwrap_or_default()
        }
        fn Count(&mut self) -> u64 { 7 }
    }
}

impl Delegator {
    fn other(&self) -> &Pid<Delegating> {
        self.other.as_ref().expect("it has been introduced")
    }

    fn delegate(&self, ask: impl Future<Output = Result<u64, AskError>> + Send + 'static) {
        let answers = self.answers.clone();
        tokio::spawn(async move { answers.send(ask.await) });
    }
}

#[test]
fn ask_of_a_task_is_no_deadlock() {
    alone(async {
        let (here, there) = (node().await, node().await);
        for other_node in [&here, &there] {
            let (answers, mut received) = mpsc::unbounded_channel();
            let delegator = |node: &Node, id: &str| {
                let answers = answers.clone();
                node.spawn(id, Delegator { other: None, answers })
            };
            let id = format!("one-{}", other_node.address().port());
            let (one, two) = (delegator(&here, &id), delegator(other_node, "two"));
            here.tell(&one, Pair { other: two.clone() });
            other_node.tell(&two, Pair { other: one.clone() });
            for _ in 0..20 {
                here.tell(&one, Begin {});
                assert_eq!(received.recv().await, Some(Ok(7)));
                assert_eq!(here.ask(&one, AskFollower {}).await, Ok(Ok(1)));
                assert_eq!(received.recv().await, Some(Ok(7)));
            }
            here.tell(&one, BeginSlowly {});
            assert_eq!(received.recv().await, Some(Ok(7)));
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

struct Waiter;

process! {
    protocol Waiting for Waiter with ctx {
        async fn AskSleeper(&mut self, sleeper: Pid<Sleeping>, later: bool) -> Result<u64, AskError> {
            match later {
                true => ctx.ask(&sleeper, SleepLater {}).await,
                false => ctx.ask(&sleeper, Sleep {}).await,
            }
        }
        fn Two(&mut self) -> u64 { 2 }
    }
}

protocol! {
    protocol Sleeping {
        message Sleep {} -> u64;
        /// Like `Sleep`, with a promised answer.
        message SleepLater {} -> u64;
        message AskWaiter { waiter: Pid<Waiting> } -> Result<u64, AskError>;
    }
}

/// Lets a task answer, and handles other messages meanwhile.
struct Sleeper(Arc<Notify>);

/// Longer than the time until the first search for a deadlock.
const NAP: Duration = Duration::from_millis(40);

impl Actor for Sleeper {
    type Context = Context<Self>;
}

impl Process for Sleeper {
    type Protocol = Sleeping;
}

impl Handler<Sleep> for Sleeper {
    type Result = ResponseFuture<u64>;
    fn handle(&mut self, _: Sleep, _: &mut Context<Self>) -> ResponseFuture<u64> {
        self.0.notify_one();
        Box::pin(async {
            tokio::time::sleep(NAP).await;
            1
        })
    }
}

impl Handler<SleepLater> for Sleeper {
    type Result = Later<u64>;
    fn handle(&mut self, _: SleepLater, _: &mut Context<Self>) -> Later<u64> {
        self.0.notify_one();
        let (answer, later) = Later::new();
        tokio::spawn(async {
            tokio::time::sleep(NAP).await;
            answer.send(1);
        });
        later
    }
}

impl Handler<AskWaiter> for Sleeper {
    type Result = Awaited;
    fn handle(&mut self, message: AskWaiter, ctx: &mut Context<Self>) -> Awaited {
        ctx.handle_async(message)
    }
}

impl AsyncHandler<AskWaiter> for Sleeper {
    async fn handle_async(
        &mut self,
        AskWaiter { waiter }: AskWaiter,
        ctx: &AsyncContext<Self>,
    ) -> Result<u64, AskError> {
        ctx.ask(&waiter, Two {}).await
    }
}

#[test]
fn answer_of_a_task_is_no_deadlock() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let cases = [(&here, false), (&here, true), (&there, false), (&there, true)];
        for (other_node, later) in cases {
            let began = Arc::new(Notify::new());
            let sleeper = other_node.spawn_anonymous(Sleeper(began.clone()));
            let waiter = here.spawn_anonymous(Waiter);
            let one = here.ask(&waiter, AskSleeper { sleeper: sleeper.clone(), later });
            began.notified().await;
            let two = here.ask(&sleeper, AskWaiter { waiter });
            assert_eq!((one.await, two.await), (Ok(Ok(1)), Ok(Ok(2))));
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}
