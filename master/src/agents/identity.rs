//! Verifies the id of an agent that reregisters from another address: it may have moved, or run on a copy
//! of another agent's disk. An agent that runs must not lose its id and its tasks to a copy.

use api::agent::{AgentReport, Agenting, GetAgent, Refused};
use api::master::{IdentityClaim, Reregister};
use libproc::prelude::*;
use types::AgentId;

use crate::agents::transitions::{AgentKey, Transition};
use crate::process::MasterProcess;

/// What was found at the address at which an agent was registered before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Found {
    /// The agent that reregisters, which has several addresses.
    Itself,
    /// Another agent with the same id.
    Original,
    /// The machine answers, but no agent with this id runs there.
    Nothing,
    /// The machine does not answer.
    Silence,
}

impl Found {
    fn of(answer: &Result<AgentReport, AskError>, message: &Reregister) -> Found {
        let report = match answer {
            Ok(report) => report,
            Err(
                AskError::Busy
                | AskError::Overloaded
                | AskError::NotAccepted
                | AskError::Undecodable,
            ) => {
                return Found::Original;
            }
            Err(AskError::Unreachable | AskError::Timeout) => return Found::Silence,
            Err(_) => return Found::Nothing,
        };
        if report.info.id != message.info.id {
            return Found::Nothing;
        }
        let is_itself = message.claim.is_some_and(|claim| report.instance == Some(claim.instance));
        if is_itself { Found::Itself } else { Found::Original }
    }
}

/// Decides whether an agent keeps its id at another address.
fn keeps_id(found: Found, claim: Option<&IdentityClaim>) -> bool {
    // An original that is restarting or cut off comes back with its tasks.
    let is_copy = claim.is_some_and(|claim| claim.same_machine == Some(false));
    match found {
        Found::Itself => true,
        Found::Original => false,
        Found::Nothing | Found::Silence => !is_copy,
    }
}

impl MasterProcess {
    /// Returns the address at which the agent with this id was registered, if it is another one.
    fn former_address(&self, id: &AgentId, message: &Reregister) -> Option<Upid> {
        let here = message.agent.upid();
        let registered = self.cluster.agent(id).map(|agent| agent.pid.upid());
        let stored = || self.registrar.registry().agent(id).map(|record| &record.upid);
        let known = registered.or_else(stored).cloned();
        // A master without a stored registry relies on the agent.
        let claimed = || {
            let address = message.claim?.registered_at?;
            Upid::new(api::AGENT, address).ok()
        };
        known.or_else(claimed).filter(|known| known != here)
    }

    /// Reregisters an agent if it may have this id.
    pub(super) fn verify_and_reregister(
        &mut self,
        id: AgentId,
        message: Reregister,
        ctx: &mut Context<Self>,
    ) {
        let Some(there) = self.former_address(&id, &message) else {
            return self.reregister(id, message, ctx);
        };
        let here = message.agent.upid().clone();
        let key = AgentKey::At(id.clone(), here.clone());
        let ticket = match self.transitions.begin(key, Transition::Verifying) {
            Ok(begun) => begun.ticket,
            Err(conflict) => return self.drop_message("Reregister", conflict.reason(), ctx),
        };
        let original: Pid<Agenting> = Pid::assume(there.clone());
        let asked = ctx.ask_within(&original, GetAgent {}, self.options.agent_silence());
        ctx.defer(asked, move |this, answer, ctx| {
            if this.transitions.end(ticket).is_none() {
                return; // canceled: a repeated report is verified again
            }
            let found = Found::of(&answer, &message);
            if keeps_id(found, message.claim.as_ref()) {
                if this.refuse_return(&id, &message, ctx) {
                    return;
                }
                tracing::info!(agent = %id, before = %there, now = %here, "agent has moved");
                return this.reregister(id, message, ctx);
            }
            let hostname = &message.info.hostname;
            tracing::warn!(
                agent = %id, original = %there, copy = %here, hostname, ?found,
                "an agent runs on a copy of another agent's work directory: it gets a new id"
            );
            let reason = format!(
                "the work directory was copied from another machine: the id {id} belongs to the agent at {}. This agent \
                 gets an id of its own. If it exits instead, start it again",
                there.address()
            );
            ctx.tell(&message.agent, Refused { reason, anew: true });
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_keeps_its_id_unless_the_original_may_return() {
        let claim = |same_machine| IdentityClaim { instance: 1, registered_at: None, same_machine };
        for (found, same_machine, keeps) in [
            (Found::Itself, Some(false), true),
            (Found::Original, Some(true), false),
            (Found::Original, None, false),
            (Found::Nothing, Some(true), true), // restarted with another port
            (Found::Nothing, Some(false), false), // the original is restarting
            (Found::Silence, Some(true), true), // got another address
            (Found::Silence, None, true),
            (Found::Silence, Some(false), false), // the original is cut off
        ] {
            let claim = claim(same_machine);
            assert_eq!(keeps_id(found, Some(&claim)), keeps, "{found:?} {claim:?}");
        }
    }
}
