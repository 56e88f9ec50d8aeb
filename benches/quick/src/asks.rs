//! Requests of an `async` handler, which are only counted.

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

/// An `async` handler awaits the answer.
pub(crate) async fn awaited(node: &Node, count: u64) -> Outcome {
    Ok(node.ask(&Asker::spawn(node), Await { count }).await?)
}
