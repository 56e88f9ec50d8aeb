//! Reports the changes of clients to the master, which keeps the history of the cluster.

use std::time::Duration;

use api::master::ReportChanges;
use libproc::prelude::*;

use crate::framework::Framework;
use crate::process::SchedulerProcess;

/// Time limit for the answer, and pause before the next attempt.
const PATIENCE: Duration = Duration::from_secs(10);

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Reports changes until the master has stored all. The HTTP API has no call for this.
    pub(crate) fn report_changes(&mut self, ctx: &mut Context<Self>) {
        for change in self.calls.take_changes() {
            self.unreported.add(change);
        }
        let Some(master) = self.master().cloned() else {
            return;
        };
        let Some(changes) = self.unreported.report() else {
            return;
        };
        let asked = ctx.ask_within(&master, ReportChanges { changes }, PATIENCE);
        ctx.defer(asked, |this, answer, ctx| match answer {
            // Repeating entries that the master cannot read would not help.
            Ok(()) | Err(AskError::Undecodable) => {
                this.unreported.stored();
                this.report_changes(ctx);
            }
            Err(_) => {
                ctx.after(PATIENCE, |this, ctx| {
                    this.unreported.failed();
                    this.report_changes(ctx);
                });
            }
        });
    }
}
