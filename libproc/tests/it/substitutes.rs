//! A handler or a future that blocks its thread delays no other process of a node with substitutes.

use std::sync::{Arc, Barrier};
use std::time::Duration;

use libproc::prelude::*;
use tokio::time::{sleep, timeout};

protocol! {
    protocol Working {
        message Count {} -> u32;
        message Slow { blocker: Pid<Working>, in_future: bool } -> u32;
        message Block { queued: Pid<Working>, in_future: bool };
    }
}

struct Worker {
    count: u32,
    barrier: Arc<Barrier>,
}

impl Actor for Worker {
    type Context = Context<Self>;
}

impl Process for Worker {
    type Protocol = Working;
}

impl Handler<Count> for Worker {
    type Result = u32;
    fn handle(&mut self, _: Count, _: &mut Context<Self>) -> u32 {
        self.count += 1;
        self.count
    }
}

/// Leaves a timer, a future and a promised answer on the thread that is blocked next.
impl Handler<Slow> for Worker {
    type Result = Later<u32>;
    fn handle(&mut self, Slow { blocker, in_future }: Slow, ctx: &mut Context<Self>) -> Later<u32> {
        let (answer, later) = Later::new();
        ctx.defer_movable(sleep(Duration::from_millis(50)), |_, (), _| answer.send(7));
        ctx.node().tell(&blocker, Block { queued: Pid::assume(ctx.upid().clone()), in_future });
        later
    }
}

impl Handler<Block> for Worker {
    type Result = ();
    fn handle(&mut self, Block { queued, in_future }: Block, ctx: &mut Context<Self>) {
        let (node, barrier) = (ctx.node().clone(), self.barrier.clone());
        let block = move || {
            node.tell(&queued, Count {});
            barrier.wait();
        };
        match in_future {
            true => ctx.defer_movable(async move { block() }, |_, (), _| {}),
            false => block(),
        }
    }
}

#[test]
fn work_of_a_blocked_thread_continues_and_runs_once() {
    let test = async {
        let node = Node::builder().workers(2).substitute_workers().bind("127.0.0.1:0").await?;
        let barrier = Arc::new(Barrier::new(3));
        let spawn = || node.spawn_anonymous(Worker { count: 0, barrier: barrier.clone() });
        let (other, blockers) = (spawn(), [spawn(), spawn()]);
        // The second one blocks the substitute.
        for (blocker, in_future) in blockers.iter().cloned().zip([false, true]) {
            assert_eq!(node.ask(&other, Slow { blocker, in_future }).await, Ok(7));
        }
        barrier.wait();
        for blocker in &blockers {
            assert_eq!(node.ask(blocker, Count {}).await, Ok(1));
        }
        assert_eq!(node.ask(&other, Count {}).await, Ok(3));
        node.shutdown().await;
        Ok(())
    };
    libproc::run(async { timeout(Duration::from_secs(30), test).await? }).expect("nothing hangs");
}
