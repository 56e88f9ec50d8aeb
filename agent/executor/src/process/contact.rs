//! Connection of an executor to its agent, or to the next agent on the same machine.

use std::time::Duration;

use api::agent::RegisterExecutor;
use api::executor::Reconnect;
use libproc::prelude::*;

use super::{AgentSession, ExecutorProcess, Identity, Life};
use crate::Executor;

/// Interval at which an unanswered registration is repeated.
const REGISTER_AGAIN: Duration = Duration::from_secs(2);
/// First pause before an executor without an agent tries to reconnect. Doubles with each attempt.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// Maximum pause between attempts to reconnect. A restarted agent also contacts its executors
/// itself.
const LOOK_AGAIN_MAX: Duration = Duration::from_secs(8);

/// Connection to the agent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Contact {
    /// Not registered yet.
    None,
    /// The agent has accepted the registration.
    Registered,
    /// The agent has exited. The executor waits for a new one.
    Lost {
        /// Pause before the next attempt.
        pause: Duration,
        /// True while a registration is pending: it is either answered, or the link to the agent
        /// fails. Nothing is resent before that, so that a thousand executors do not overload an
        /// agent that has just started.
        asked: bool,
    },
}

impl<E: Executor> ExecutorProcess<E> {
    pub(super) fn register(&mut self, ctx: &mut Context<Self>) {
        if let Some(timer) = self.session.again.take() {
            ctx.cancel(timer);
        }
        let AgentSession { agent, identity, contact, life, tasks, .. } = &mut self.session;
        let again = match contact {
            Contact::Registered => return,
            _ if matches!(life, Life::Orphaned | Life::Leaving) => return,
            Contact::None => REGISTER_AGAIN,
            Contact::Lost { asked, .. } => {
                ctx.link(&agent.upid().clone());
                *asked = true;
                LOOK_AGAIN_MAX // needed only if the agent has dropped the registration
            }
        };
        let Identity { framework_id, executor_id, container_id } = identity.clone();
        let executor = ctx.pid();
        ctx.tell(
            agent,
            RegisterExecutor {
                framework_id,
                executor_id,
                container_id,
                executor,
                tasks: tasks.ids().cloned().collect(),
            },
        );
        self.session.again = Some(ctx.after(again, Self::register));
    }

    /// Uses the address of the agent that sent the current message. Returns false if it is the known one.
    fn follow_agent(&mut self, ctx: &mut Context<Self>) -> bool {
        let known = self.session.agent.upid().clone();
        let Some(sender) = ctx.sender().filter(|sender| **sender != known).cloned() else {
            return false;
        };
        tracing::info!(agent = %sender, "the new agent has another address");
        ctx.unlink(&known);
        self.session.agent = Pid::assume(sender);
        true
    }

    /// Waits for a new agent, at most for `recovery`.
    fn reconnect(&mut self, recovery: Duration, ctx: &mut Context<Self>) {
        if self.session.patience.is_none() {
            self.session.patience = Some(ctx.after(recovery, Self::abandon));
        }
        let lost = Contact::Lost { pause: LOOK_AGAIN, asked: false };
        let before = std::mem::replace(&mut self.session.contact, lost);
        self.register(ctx);
        if before == Contact::Registered {
            let (executor, mut calls) = self.turn(ctx);
            executor.disconnected(&mut calls);
        }
    }

    /// Schedules the next attempt, because there was no agent or it exited before it replied.
    fn reconnect_later(&mut self, ctx: &mut Context<Self>) {
        let Contact::Lost { pause, asked } = &mut self.session.contact else {
            return;
        };
        *asked = false;
        let after = std::mem::replace(pause, (*pause * 2).min(LOOK_AGAIN_MAX));
        if let Some(timer) = self.session.again.take() {
            ctx.cancel(timer);
        }
        self.session.again = Some(ctx.after(after, Self::register));
    }

    /// Ends the executor on request of the system, without waiting for another agent.
    pub(super) fn asked_to_end(&mut self, ctx: &mut Context<Self>) {
        self.session.recovery = None;
        match self.session.contact {
            Contact::Lost { .. } => self.abandon(ctx),
            Contact::None | Contact::Registered => self.end(ctx),
        }
    }

    /// Ends the executor, because no other agent is expected.
    fn abandon(&mut self, ctx: &mut Context<Self>) {
        match self.session.life {
            Life::Working => {
                self.session.life = Life::Orphaned;
                self.end(ctx);
            }
            // All tasks have ended: it was only waiting for acknowledgements.
            Life::Stopping => ctx.terminate(),
            Life::Orphaned | Life::Leaving => {}
        }
    }
}

impl<E: Executor> Handler<Exited> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, Exited { reason, .. }: Exited, ctx: &mut Context<Self>) {
        tracing::warn!(%reason, "agent lost");
        match (self.session.recovery, self.session.contact) {
            (None, _) => self.abandon(ctx),
            (Some(_), Contact::Lost { .. }) => self.reconnect_later(ctx),
            (Some(recovery), Contact::None | Contact::Registered) => {
                self.reconnect(recovery, ctx);
            }
        }
    }
}

impl<E: Executor> Handler<Reconnect> for ExecutorProcess<E> {
    type Result = ();
    fn handle(&mut self, _: Reconnect, ctx: &mut Context<Self>) {
        let Some(recovery) = self.session.recovery else {
            return;
        };
        // If a registration is pending, it is already on its way over the same connection.
        let asked = matches!(self.session.contact, Contact::Lost { asked: true, .. });
        if self.follow_agent(ctx) || !asked {
            // This request may arrive before the link reports the exit of the previous agent.
            self.reconnect(recovery, ctx);
        }
    }
}
