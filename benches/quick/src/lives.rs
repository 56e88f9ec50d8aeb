//! Idle processes, whose allocated bytes are counted.

use libproc::prelude::*;

use crate::Outcome;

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
