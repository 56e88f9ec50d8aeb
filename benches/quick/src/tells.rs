//! Messages without an answer.

use libproc::prelude::*;

use crate::{Outcome, until_stopped};

/// Messages that the sender of [`one_way`] sends per turn.
const BURST: u64 = 1000;
/// Number of processes in [`big`].
const GUESTS: u64 = 100;

#[derive(Default)]
struct Player {
    partner: Option<Pid<Rally>>,
}

process! {
    protocol Rally for Player with ctx {
        fn Meet(&mut self, partner: Pid<Rally>) { self.partner = Some(partner) }
        fn Ball(&mut self, left: u64) {
            match &self.partner {
                Some(partner) if left > 0 => ctx.tell(partner, Ball { left: left - 1 }),
                _ => ctx.stop(),
            }
        }
    }
}

/// Two processes exchange one message, for `count` round trips.
pub(crate) async fn ping_pong(node: &Node, count: u64) -> Outcome {
    let [one, two] = ["one", "two"].map(|id| node.spawn(id, Player::default()));
    for (player, partner) in [(&one, two.clone()), (&two, one.clone())] {
        node.tell(player, Meet { partner });
    }
    until_stopped(node, &one, Ball { left: 2 * count }).await
}

struct Sink;

process! {
    protocol Sinking for Sink with ctx {
        fn Item(&mut self, left: u64) { if left == 0 { ctx.stop() } }
        fn Drain(&mut self, left: u64) { ctx.tell(&ctx.node().spawn("source", Source(ctx.pid())), Pour { left }) }
    }
}

struct Source(Pid<Sinking>);

process! {
    protocol Pouring for Source with ctx {
        fn Pour(&mut self, left: u64) {
            let after = left.saturating_sub(BURST);
            for left in (after..left).rev() {
                ctx.tell(&self.0, Item { left });
            }
            if after > 0 {
                ctx.tell(&ctx.pid(), Pour { left: after });
            }
        }
    }
}

/// One process sends `count` messages to another, in bursts.
pub(crate) async fn one_way(node: &Node, count: u64) -> Outcome {
    until_stopped(node, &node.spawn("sink", Sink), Drain { left: count }).await
}

struct Guest {
    all: Vec<Pid<Mingling>>,
    /// Number of pongs that this process still expects.
    left: u64,
    random: u64,
    done: Option<Answer<()>>,
}

process! {
    protocol Mingling for Guest with ctx {
        fn Mingle(&mut self, all: Vec<Pid<Mingling>>) { self.all = all }
        fn Ping(&mut self, from: Pid<Mingling>) { ctx.tell(&from, Pong {}) }
        fn Pong(&mut self) {
            self.left -= 1;
            self.ping(ctx);
        }
    }
}

impl Guest {
    /// Sends the next ping to a random process, or reports the end.
    fn ping(&mut self, ctx: &Context<Self>) {
        if let Some(done) = self.done.take_if(|_| self.left == 0) {
            return done.send(());
        }
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let other = &self.all[((self.random >> 33) % GUESTS) as usize];
        ctx.tell(other, Ping { from: ctx.pid() });
    }
}

/// Many processes send `count` pings in total to random others, which answer with a pong.
pub(crate) async fn big(node: &Node, count: u64) -> Outcome {
    let spawn = |random| {
        let (done, finished) = Later::new();
        let guest = Guest { all: Vec::new(), left: count / GUESTS + 1, random, done: Some(done) };
        (node.spawn_anonymous(guest), finished)
    };
    let (all, finished): (Vec<_>, Vec<_>) = (0..GUESTS).map(spawn).unzip();
    for guest in &all {
        node.tell(guest, Mingle { all: all.clone() });
        node.tell(guest, Pong {});
    }
    for finished in finished {
        finished.await.ok_or("a guest has failed")?;
    }
    Ok(())
}
