//! Processes that start and end, or are idle.

use libproc::prelude::*;

use crate::{Outcome, until_stopped};

/// Processes that the parent of [`fork_join`] starts per turn.
const BURST: u64 = 100;

struct Child;

process! {
    protocol Working for Child with ctx {
        fn Work(&mut self) { ctx.stop() }
    }
}

struct Parent;

process! {
    protocol Forking for Parent with ctx {
        fn Fork(&mut self, left: u64) {
            if left == 0 {
                return ctx.stop();
            }
            for _ in 0..left.min(BURST) {
                ctx.tell(&ctx.node().spawn_anonymous(Child), Work {});
            }
            ctx.tell(&ctx.pid(), Fork { left: left.saturating_sub(BURST) });
        }
    }
}

/// Starts `count` processes that end after one message.
pub(crate) async fn fork_join(node: &Node, count: u64) -> Outcome {
    until_stopped(node, &node.spawn("parent", Parent), Fork { left: count }).await
}

/// A process with one word of state.
struct Idler(u64);

process! {
    protocol Idling for Idler with ctx {
        fn Watch(&mut self, other: Pid<Idling>) -> u64 {
            ctx.link(&other);
            self.0
        }
    }
}

impl Handler<Exited> for Idler {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {}
}

/// Leaves `count` idle processes with a name and a link, which have handled one message.
pub(crate) async fn idle(node: &Node, count: u64) -> Outcome {
    let mut other = node.spawn("first", Idler(0));
    for number in 0..count {
        let idler = node.spawn(&format!("idler-{number}"), Idler(number));
        node.ask(&idler, Watch { other }).await?;
        other = idler;
    }
    Ok(())
}
