//! Asks the master whether teams that wait can ever start. Only the master knows the quotas and reservations of roles.

use std::time::Duration;

use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use libproc::Context;
use sdk::Remote;

use super::{LOOK, Overseer};
use crate::scheduler::Scheduler;

/// Timeout of a question to the master, and pause before the next one.
const EXPLAIN: Duration = Duration::from_secs(5);

impl Overseer {
    /// Ends the teams whose requests the master calls impossible, from now on.
    pub(super) fn check_teams(&mut self, ctx: &mut Context<Self>) {
        let Some(scheduler) = self.scheduler.clone() else { return };
        let stalled = self.fleet.stalled_teams(self.now());
        if stalled.is_empty() {
            ctx.after(LOOK, Self::check_teams);
            return;
        }
        let explained = explain(scheduler);
        ctx.defer(explained, move |overseer, explained, ctx| {
            for Explanation { name, summary, impossible, .. } in explained.unwrap_or_default() {
                if impossible && stalled.contains(&name) {
                    overseer.step(ctx, |fleet, _| ((), fleet.refuse_team(&name, &summary)));
                }
            }
            ctx.after(EXPLAIN, Self::check_teams);
        });
    }
}

/// Returns why the requests of the program wait. `None`: the master has not answered, or has an earlier version.
async fn explain(scheduler: Remote<Scheduler>) -> Option<Vec<Explanation>> {
    let id = scheduler.ask(|_, calls| calls.framework_id()).await??;
    let query = ExplainQuery { framework_id: Some(id), ..ExplainQuery::default() };
    let asked = scheduler.master().ask(Explain { query }, EXPLAIN);
    asked.await.ok()?.ok()
}
