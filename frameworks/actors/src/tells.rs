//! A call that is sent with `.tell()` is completed, or the terminal reports that it was not.
//!
//! The receiver confirms each call. The overseer or host on the sender's node awaits these receipts.

mod ledger;

use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

pub(crate) use ledger::{Ledger, Progress};

/// Maximum time for which `stop` and the end of `main` wait for told calls. The latter then waits as long for
/// `fn stopped`.
pub(crate) const GRACE: Duration = Duration::from_secs(10);
/// Interval at which these waits check their condition.
pub(crate) const CHECK: Duration = Duration::from_millis(10);
/// Time during which failures are counted for one notice.
const GATHER: Duration = Duration::from_millis(500);

/// The process that awaits the receipts of its node.
pub(crate) trait Receipts: Process {
    fn ledger(&mut self) -> &mut Ledger;

    /// Passes a notice to the terminal of the run.
    fn notify(&self, text: String, ctx: &mut Context<Self>);

    /// Stops the actor with this current or former address, before it handles further messages.
    fn stop_now(&mut self, upid: Upid, ctx: &mut Context<Self>);

    /// Awaits the receipt of a call, and reports a failure.
    fn track(
        &mut self,
        to: Upid,
        method: &'static str,
        receipt: impl Future<Output = Result<(), AskError>> + 'static,
        ctx: &mut Context<Self>,
    ) {
        let number = self.ledger().open(to.id(), method);
        ctx.defer(receipt, move |this, outcome, ctx| {
            if this.ledger().close(to.id(), number, outcome) {
                ctx.after(GATHER, |this, ctx| {
                    for text in this.ledger().take_notices() {
                        this.notify(text, ctx);
                    }
                });
            }
        });
    }

    /// Stops an actor when it has completed the calls that this node has told it so far, or after [`GRACE`].
    fn stop_after_tells(&mut self, upid: Upid, ctx: &mut Context<Self>) {
        let sent = self.ledger().progress().sent;
        stop_when_done(self, upid, sent, Instant::now(), ctx);
    }
}

fn stop_when_done<A: Receipts>(
    this: &mut A,
    upid: Upid,
    sent: u64,
    since: Instant,
    ctx: &mut Context<A>,
) {
    if since.elapsed() < GRACE && this.ledger().is_open_before(upid.id(), sent) {
        ctx.after(CHECK, move |this, ctx| stop_when_done(this, upid, sent, since, ctx));
    } else {
        this.stop_now(upid, ctx);
    }
}
