//! Runs a future in a process of its own, so that no handler of an entity delays it.

use libproc::Node;
use libproc::prelude::*;

protocol! {
    /// Has no messages: the process only runs a future.
    protocol Working {}
}

type Task = futures_util::future::BoxFuture<'static, ()>;

/// Runs a future until it completes or the node is shut down.
pub(crate) fn run_in_background(node: &Node, work: impl Future<Output = ()> + Send + 'static) {
    spawn_background(node, Box::pin(work));
}

/// Like [`run_in_background`], and returns the process.
pub(crate) fn spawn_background(node: &Node, work: Task) -> Upid {
    node.spawn_anonymous(Background::<true> { work: Some(work) }).upid().clone()
}

/// Like [`spawn_background`], for work that must not delay the renewal of the lease.
pub(crate) fn spawn_worker(node: &Node, work: Task) -> Upid {
    node.spawn_anonymous(Background::<false> { work: Some(work) }).upid().clone()
}

struct Background<const IS_URGENT: bool> {
    work: Option<Task>,
}

impl<const IS_URGENT: bool> Actor for Background<IS_URGENT> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let Some(work) = self.work.take() else { return };
        let exit = ctx.node().exit_of(ctx.upid());
        let until_exit = async move {
            tokio::select! {
                biased; // the same order in each run of a simulation
                () = work => {}
                _ = exit => {}
            }
        };
        ctx.defer(until_exit, |_, (), ctx| ctx.stop());
    }
}

impl<const IS_URGENT: bool> Process for Background<IS_URGENT> {
    type Protocol = Working;
    const IS_HEARTBEAT: bool = IS_URGENT; // it may renew the lease
}
