//! Requests, one at a time. Each function sends `count` of them.

use libproc::prelude::*;

use crate::Outcome;

struct Echo;

process! {
    protocol Echoing for Echo {
        fn Question(&mut self, number: u64) -> u64 { number }
    }
}

struct Asker {
    echo: Pid<Echoing>,
}

process! {
    protocol Asking for Asker with ctx {
        async fn Await(&mut self, count: u64) {
            for number in 0..count {
                assert_eq!(ctx.ask(&self.echo, Question { number }).await, Ok(number));
            }
        }
    }
}

impl Asker {
    fn spawn(node: &Node) -> Pid<Asking> {
        let echo = node.spawn("echo", Echo);
        node.spawn("asker", Asker { echo })
    }
}

/// Sends each request from the continuation of the previous one, and then stops.
struct Deferrer {
    echo: Pid<Echoing>,
    left: u64,
}

process! {
    protocol Deferring for Deferrer with ctx {
        fn Begin(&mut self) { self.ask(ctx) }
    }
}

impl Deferrer {
    fn ask(&mut self, ctx: &mut Context<Self>) {
        let Some(number) = self.left.checked_sub(1) else {
            return ctx.stop();
        };
        let asked = ctx.ask(&self.echo, Question { number });
        ctx.defer(asked, |this, answer, ctx| {
            this.left = answer.expect("the echo answers");
            this.ask(ctx);
        });
    }
}

/// A process asks, and handles the answer with `defer`.
pub(crate) async fn deferred(node: &Node, count: u64) -> Outcome {
    let echo = node.spawn("echo", Echo);
    let asker = node.spawn("asker", Deferrer { echo, left: count });
    crate::until_stopped(node, &asker, Begin {}).await
}

/// An `async` handler awaits the answer.
pub(crate) async fn awaited(node: &Node, count: u64) -> Outcome {
    Ok(node.ask(&Asker::spawn(node), Await { count }).await?)
}

/// A task outside any process awaits the answer.
pub(crate) async fn from_task(node: &Node, count: u64) -> Outcome {
    let (echo, asker) = (node.spawn("echo", Echo), node.clone());
    let asking = tokio::task::spawn_local(async move {
        for number in 0..count {
            assert_eq!(asker.ask(&echo, Question { number }).await, Ok(number));
        }
    });
    Ok(asking.await?)
}
