//! Sends the claims of a framework for named volumes to the master.

use std::time::Duration;

use api::claims::{Refusal, Wanted};
use api::master::Claim;
use libproc::prelude::*;

use super::SchedulerProcess;
use crate::framework::Framework;

/// Time limit for the master and its agents to create the volumes of a claim.
const CLAIM: Duration = Duration::from_secs(30);

fn unanswered(error: Option<AskError>) -> Refusal {
    Refusal::Failed(match error {
        Some(AskError::NotAccepted) => {
            "the masters do not support named volumes: upgrade them".to_owned()
        }
        Some(error) => format!("the master has not answered the claim: {error}"),
        None => "named volumes cannot be claimed over HTTP".to_owned(),
    })
}

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Sends the claims of the last turn.
    pub(super) fn send_claims(&mut self, ctx: &mut Context<Self>) {
        for wanted in std::mem::take(&mut self.calls.claims) {
            let Some(master) = self.line.pid().cloned() else {
                ctx.after(Duration::ZERO, move |this, ctx| this.refuse_claim(wanted, None, ctx));
                continue;
            };
            let asked = ctx.ask_within(&master, Claim { wanted: wanted.clone() }, CLAIM);
            ctx.defer(asked, move |this, answer, ctx| match answer {
                Ok(answer) => {
                    this.visit(|framework, calls| framework.on_claimed(wanted, answer, calls), ctx);
                }
                Err(error) => this.refuse_claim(wanted, Some(error), ctx),
            });
        }
    }

    fn refuse_claim(&mut self, wanted: Wanted, error: Option<AskError>, ctx: &mut Context<Self>) {
        let answer = Err(unanswered(error));
        self.visit(|framework, calls| framework.on_claimed(wanted, answer, calls), ctx);
    }
}
