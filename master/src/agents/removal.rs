//! Removal of offers and agents, and the messages about it.

use std::time::Duration;

use allocator::Command;
use api::agent::Ping;
use api::scheduler;
use libproc::env::unix_ms;
use libproc::prelude::*;
use small_code::SortedSet;
use types::{
    AgentId, Filters, FrameworkId, Offer, OfferId, OperationState, Reason, Role, TaskState,
};

use crate::agents::transitions::{AgentKey, Conflict, Ticket, Transition};
use crate::audit::MachineEvent;
use crate::cluster::Freed;
use crate::process::MasterProcess;
use crate::tasks::status::Word;

/// Interval at which a disconnected agent is pinged.
const ASK_AGAIN: Duration = Duration::from_millis(500);

impl From<Offer> for Freed {
    fn from(offer: Offer) -> Self {
        Self {
            framework_id: offer.framework_id,
            agent_id: offer.agent_id,
            role: offer.role,
            resources: offer.resources,
            request: offer.request,
        }
    }
}

impl MasterProcess {
    /// Takes back an offer that its framework declined.
    pub(crate) fn decline_offer(&mut self, id: &OfferId, filters: Filters) {
        if let Some(offer) = self.cluster.take_offer(id) {
            self.allocator_client.offer_declined(offer.into(), filters);
        }
    }

    /// Takes back an offer that its framework could not use.
    pub(crate) fn recover_offer(&mut self, id: &OfferId) {
        if let Some(offer) = self.cluster.take_offer(id) {
            self.allocator_client.recover(offer.into());
        }
    }

    /// Takes back all offers of a disconnected framework.
    pub(crate) fn recover_framework_offers(&mut self, id: &FrameworkId) {
        let ids = self.cluster.framework(id).map_or_else(SortedSet::new, |framework| {
            framework.offers().cloned().collect::<SortedSet<_>>()
        });
        for offer in self.cluster.take_offers(&ids) {
            self.allocator_client.recover(offer.into());
        }
    }

    /// Rescinds the offers of a framework for roles that it has left.
    pub(crate) fn rescind_offers_for(
        &mut self,
        id: &FrameworkId,
        roles: &[Role],
        ctx: &Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let of_role = |offer: &&OfferId| {
            let offer = self.cluster.offer(offer);
            offer.is_some_and(|offer| roles.contains(&offer.role))
        };
        let ids = framework.offers().filter(of_role).cloned().collect::<SortedSet<_>>();
        self.rescind(&ids, ctx);
    }

    /// Rescinds all offers of an agent.
    pub(crate) fn rescind_agent_offers(&mut self, id: &AgentId, ctx: &Context<Self>) {
        let ids = self
            .cluster
            .agent(id)
            .map_or_else(SortedSet::new, |agent| agent.offers().cloned().collect::<SortedSet<_>>());
        self.rescind(&ids, ctx);
    }

    /// Rescinds offers.
    pub(crate) fn rescind(&mut self, ids: &SortedSet<OfferId>, ctx: &Context<Self>) {
        self.rescind_for(ids, None, ctx);
    }

    /// Returns whether a framework has requested these tasks to start together.
    pub(crate) fn is_gang(&self, framework_id: &FrameworkId, request: &str) -> bool {
        let framework = self.cluster.framework(framework_id);
        let requests = framework.and_then(|framework| framework.requests.as_ref());
        let mut requests = requests.into_iter().flat_map(|all| all.iter());
        requests.any(|it| it.gang && it.name == request)
    }

    /// Adds the other offers for tasks that start together, which are of no use alone.
    fn with_gangs(&self, ids: &SortedSet<OfferId>) -> SortedSet<OfferId> {
        let request_of = |id: &OfferId| {
            let offer = self.cluster.offer(id)?;
            Some((&offer.framework_id, &offer.request.as_ref()?.request))
        };
        let requests = ids.iter().filter_map(request_of).collect::<SortedSet<_>>();
        let gangs = requests.into_iter().filter(|(id, request)| self.is_gang(id, request));
        let mut all = ids.clone();
        for gang in gangs {
            let offers = self.cluster.framework(gang.0).into_iter();
            let offers = offers.flat_map(|framework| framework.offers());
            all.extend(offers.filter(|id| request_of(id) == Some(gang)).cloned());
        }
        all
    }

    /// Rescinds offers. With `filters`, the frameworks are not offered the resources again for some time, as if they
    /// had declined them.
    pub(crate) fn rescind_for(
        &mut self,
        ids: &SortedSet<OfferId>,
        filters: Option<Filters>,
        ctx: &Context<Self>,
    ) {
        let ids = self.with_gangs(ids);
        for offer in self.cluster.take_offers(&ids) {
            self.metrics.offers_rescinded += 1;
            self.metrics.frameworks.of(&offer.framework_id).offers_rescinded += 1;
            if let Some(framework) = self.cluster.framework(&offer.framework_id) {
                let offer_id = offer.id.clone();
                self.send_to(framework, scheduler::Rescind { offer_id }, ctx);
            }
            match filters {
                Some(filters) => self.allocator_client.offer_declined(offer.into(), filters),
                None => self.allocator_client.recover(offer.into()),
            }
        }
    }
}

impl MasterProcess {
    /// Returns the id of an agent, with its address if it is registered.
    pub(super) fn key_of(&self, id: &AgentId) -> AgentKey {
        match self.cluster.agent(id) {
            Some(agent) => AgentKey::At(id.clone(), agent.pid.upid().clone()),
            None => AgentKey::Absent(id.clone()),
        }
    }

    /// Returns whether no other transition prevents the removal of an agent.
    pub(super) fn may_leave(&self, id: &AgentId) -> bool {
        self.transitions.check(&self.key_of(id), Transition::Leaving).is_ok()
    }

    pub(super) fn begin_to_leave(&mut self, id: &AgentId) -> Result<Ticket, Conflict> {
        Ok(self.transitions.begin(self.key_of(id), Transition::Leaving)?.ticket)
    }

    /// Handles a broken connection to an agent. The agent is no longer offered, and has limited
    /// time to return.
    pub(crate) fn agent_disconnected(
        &mut self,
        id: &AgentId,
        reason: &ExitReason,
        ctx: &mut Context<Self>,
    ) {
        tracing::info!(agent = %id, %reason, "agent disconnected");
        self.forget_disks(id, ctx);
        self.rescind_agent_offers(id, ctx);
        if let Some(agent) = self.cluster.agent_mut(id) {
            agent.connected = false;
            agent.disconnected_ms = Some(unix_ms());
        }
        self.allocator_client.send(Command::DeactivateAgent(id.clone()));
        self.ask_after(id, reason, ctx);
    }

    /// Finds out whether a disconnected agent has ended. In this case its tasks without checkpoints have ended, too.
    ///
    /// An agent that still runs reconnects by itself. One that does not answer is marked unreachable later.
    fn ask_after(&mut self, id: &AgentId, reason: &ExitReason, ctx: &mut Context<Self>) {
        let unknown = matches!(
            reason,
            ExitReason::Disconnected | ExitReason::Unreachable | ExitReason::Denied(_)
        );
        if !unknown {
            return self.end_tasks_without_checkpoint(id, ctx); // the agent or its node has reported the end
        }
        if let Some(agent) = self.cluster.agent(id) {
            self.ask_whether_gone(id.clone(), agent.session, ctx);
        }
    }

    /// Pings an agent until it answers, or its port is closed. One ping is not enough: a killed
    /// process may have closed its connections before its port.
    fn ask_whether_gone(&mut self, id: AgentId, session: u64, ctx: &mut Context<Self>) {
        let agent = self.cluster.agent(&id);
        let away = agent.filter(|agent| agent.session == session && !agent.connected);
        let Some(agent) = away else {
            return; // it has returned, or was removed
        };
        let asked = ctx.ask(&agent.pid, Ping { registered: false });
        ctx.defer(asked, move |this, answer, ctx| match answer {
            Ok(()) => {}
            Err(AskError::Refused | AskError::NoProcess) => {
                let agent = this.cluster.agent(&id);
                if agent.is_some_and(|agent| agent.session == session && !agent.connected) {
                    this.end_tasks_without_checkpoint(&id, ctx);
                    this.debug_check_invariants();
                }
            }
            Err(_) => {
                ctx.after(ASK_AGAIN, move |this, ctx| {
                    this.ask_whether_gone(id, session, ctx);
                });
            }
        });
    }

    /// Ends tasks that cannot survive the end of their agent, because framework or agent do not use
    /// checkpoints.
    fn end_tasks_without_checkpoint(&mut self, id: &AgentId, ctx: &Context<Self>) {
        let Some(agent) = self.cluster.agent(id) else {
            return;
        };
        let lost = agent.tasks().filter(|of| {
            let framework = self.cluster.framework(&of.framework_id);
            framework.is_some_and(|framework| {
                let task = framework.task(&of.task_id);
                let survives = framework.info.checkpoint && agent.info.checkpoint;
                !survives && task.is_some_and(|t| !t.state.is_terminal())
            })
        });
        let lost: Vec<_> = lost.cloned().collect();
        let word = Word {
            state: TaskState::Lost,
            reason: Reason::AgentDisconnected,
            message: "the agent disconnected",
            at_ms: unix_ms(),
        };
        for of in lost {
            let ended = self.cluster.end_task(&of.framework_id, &of.task_id, word);
            let Some((status, freed)) = ended else {
                continue;
            };
            self.metrics.ended(&of.framework_id, status.state, status.source, status.reason);
            if let Some(freed) = freed {
                self.allocator_client.task_ended(freed, &of.task_id);
            }
            self.task_updated(&of.framework_id, &status, status.state);
            self.update(&of.framework_id, status, ctx);
        }
    }

    /// Marks an agent unreachable after the registry has stored that.
    pub(crate) fn lose_agent(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let word = Word {
            state: TaskState::Unreachable,
            reason: Reason::AgentRemoved,
            message: "the agent does not answer",
            at_ms: unix_ms(),
        };
        self.metrics.agents_unreachable += 1;
        self.machine_event(MachineEvent::Lost, id, ctx);
        self.leave_behind(id, word, ctx);
    }

    /// Removes an agent that unregistered or was replaced, after the registry has stored that.
    pub(crate) fn remove_agent(
        &mut self,
        id: &AgentId,
        why: &'static str,
        ctx: &mut Context<Self>,
    ) {
        let word = Word {
            state: TaskState::Gone,
            reason: Reason::AgentRemoved,
            message: why,
            at_ms: unix_ms(),
        };
        self.metrics.agents_removed += 1;
        self.machine_event(MachineEvent::Left, id, ctx);
        self.leave_behind(id, word, ctx);
    }

    /// Removes an agent, and sends updates for its tasks.
    pub(crate) fn leave_behind(&mut self, id: &AgentId, word: Word, ctx: &mut Context<Self>) {
        let Some(agent) = self.cluster.agent(id) else {
            return;
        };
        ctx.unlink(&agent.pid.upid().clone());
        tracing::info!(agent = %id, state = %word.state, "agent removed");
        self.rescind_agent_offers(id, ctx);
        let outcome = match word.state {
            TaskState::Unreachable => OperationState::Unreachable,
            TaskState::GoneByOperator => OperationState::GoneByOperator,
            _ => OperationState::Dropped,
        };
        self.give_up_conversions(id, outcome, ctx);
        let told = if word.state == TaskState::Unreachable {
            self.cluster.lose_agent(id, word)
        } else {
            self.cluster.remove_agent(id, word)
        };
        self.allocator_client.send(Command::RemoveAgent(id.clone()));
        for (framework_id, status) in told {
            // Other tasks had ended before, and were counted then.
            if status.state.is_terminal() && [word.state, TaskState::Lost].contains(&status.state) {
                self.metrics.ended(&framework_id, status.state, status.source, status.reason);
            }
            self.task_updated(&framework_id, &status, status.state);
            self.update(&framework_id, status, ctx);
        }
        self.agent_removed(id);
        self.report_lost_agent(id, ctx);
        self.answer_asked(id, ctx);
        self.debug_check_invariants();
    }

    /// Tells all frameworks that an agent is lost.
    pub(crate) fn report_lost_agent(&self, id: &AgentId, ctx: &Context<Self>) {
        for framework in self.cluster.frameworks() {
            let failure =
                scheduler::Failure { agent_id: id.clone(), executor_id: None, exit: None };
            self.send_to(framework, failure, ctx);
        }
    }
}
