//! Continuing the log from this replica after a loss of the quorum.

use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;
use libproc::security::LocalUser;
use paxos::{Input, NodeId};

use super::ReplicaProcess;
use crate::error::Refused;
use crate::loss::{Consent, Loss, Verdict};
use crate::protocol::{ContinueAlone, Look, ReplicaStatus};

/// Maximum time for the other members to answer. Longer than an election.
const ANSWER: Duration = Duration::from_secs(2);

impl ReplicaProcess {
    /// Continues the log from this replica if the answers of the other members allow it.
    fn assess_loss(
        &mut self,
        consent: Consent,
        answers: &[(NodeId, Option<ReplicaStatus>)],
        answer: Answer<Result<Loss, Refused>>,
        ctx: &mut Context<Self>,
    ) {
        let Some(config) = self.core.config() else {
            return answer.send(Err(no_data()));
        };
        let loss = Loss::assess(&self.status(), config.electing(), answers);
        if !loss.is_allowed(consent) {
            return answer.send(Ok(loss));
        }
        tracing::warn!(
            commit = %loss.commit,
            others = ?loss.others,
            "the other members of the log were declared lost, continuing from this replica"
        );
        let ticket = self.requests.ticket();
        let loss = Loss { verdict: Verdict::Continues, ..loss };
        self.requests.continue_when_stored(ticket, loss, answer);
        self.feed(Input::ContinueAlone { ticket }, ctx);
    }
}

fn no_data() -> Refused {
    Refused::Impossible("this replica has no copy of the log: ask another one".to_owned())
}

impl Handler<ContinueAlone> for ReplicaProcess {
    type Result = Later<Result<Loss, Refused>>;
    fn handle(&mut self, message: ContinueAlone, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        // Another user of this machine could take the log from its owner.
        match ctx.caller().map(|caller| caller.local_user()) {
            None | Some(LocalUser::Unknown) => {}
            Some(user) if user.is_own() => {}
            Some(_) => {
                let why = "only root and the user running the replica may recover its log";
                answer.send(Err(Refused::Impossible(why.to_owned())));
                return later;
            }
        }
        let Some(config) = self.core.config() else {
            answer.send(Err(no_data()));
            return later;
        };
        let others = config.members().iter().map(|member| member.node);
        let others = others.filter(|node| *node != self.options.node);
        let asked = others.map(|other| {
            let (pid, node) = (self.network.pid(other).cloned(), ctx.node().clone());
            async move {
                let Some(pid) = pid else {
                    return (other, None);
                };
                (other, node.ask_within(&pid, Look {}, ANSWER).await.ok())
            }
        });
        let asked = join_all(asked.collect::<Vec<_>>());
        ctx.defer(asked, move |this, answers, ctx| {
            this.assess_loss(message.consent, &answers, answer, ctx);
        });
        later
    }
}
