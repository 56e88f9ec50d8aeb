//! Maintenance of machines, and its effects on their agents and frameworks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use allocator::Command;
use api::agent::Refused;
use api::master::AnswerInverseOffers;
use api::scheduler;
use libproc::Upid;
use libproc::env::{Instant, unix_ms};
use libproc::prelude::*;
use small_code::{Collect as _, SortedMap, SortedSet};
use types::{AgentId, AgentInfo, FrameworkId, InverseOffer, MachineId, OfferId, Unavailability};

use crate::agents::leaving::{InverseOfferAnswer, Party, Question};
use crate::audit::Done;
use crate::cluster::Agent;
use crate::monitoring::framework_metrics::{ACCEPT_INVERSE, DECLINE_INVERSE};
use crate::process::MasterProcess;
use crate::registry::{Machines, Maintenance, Operation};

/// Interval at which frameworks are checked for missing inverse offers while machines are
/// scheduled.
const SURVEY_EVERY: Duration = Duration::from_secs(1);
/// Inverse of the maximum share of the master's time for these checks. In very large clusters the interval grows.
const SURVEY_PART: u32 = 20;
/// Reason for tasks whose machine is taken down, in the words of Apache Mesos.
const TAKEN_DOWN: &str = "Operator initiated 'Machine DOWN'";

/// Returns the machine of an agent.
pub(crate) fn machine_of(info: &AgentInfo, upid: &Upid) -> MachineId {
    MachineId { hostname: info.hostname.clone(), ip: Some(upid.address().ip()) }
}

impl MasterProcess {
    /// Applies a maintenance operation after the registry has stored it.
    pub(crate) fn maintain(
        &mut self,
        maintenance: Maintenance,
        done: Done,
        ctx: &mut Context<Self>,
    ) {
        self.store(Operation::Maintain(maintenance), done, ctx, |this, ctx| {
            this.maintained(ctx);
            Ok(())
        });
    }

    /// Applies the stored maintenance schedule to agents and offers.
    fn maintained(&mut self, ctx: &mut Context<Self>) {
        // This can include changes that are not stored yet. If they cannot be stored, the master
        // ends.
        let after = Arc::new(self.registrar.registry().machines().clone());
        let before = std::mem::replace(&mut self.machines, after.clone());
        let agents = self.cluster.agents();
        let agents = agents.map(|agent| (agent.id.clone(), machine_of_agent(agent)));
        let agents: Vec<(AgentId, MachineId)> = agents.collect();
        for (id, machine) in agents {
            if after.is_down(&machine) && !before.is_down(&machine) {
                self.end_agent(&id, ctx);
            } else if before.unavailability(&machine) != after.unavailability(&machine) {
                // New offers show the changed unavailability.
                self.rescind_agent_offers(&id, ctx);
                let command = Command::SetMaintenance(id.clone(), self.planned_maintenance(&id));
                self.allocator_client.send(command);
            }
        }
        self.survey(ctx);
        self.survey_again(ctx);
    }

    /// Removes an agent whose machine is taken down.
    fn end_agent(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        if let Some(agent) = self.cluster.agent(id) {
            let reason = TAKEN_DOWN.to_owned();
            ctx.tell(&agent.pid, Refused::because(reason));
        }
        if self.may_leave(id) {
            self.replace_agent(id, TAKEN_DOWN, ctx);
        }
    }

    /// Removes an agent that registered while its machine was taken down.
    pub(crate) fn end_on_down_machine(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        let agent = self.cluster.agent(id).filter(|_| !self.machines.is_empty());
        if agent.is_some_and(|agent| self.machines.is_down(&machine_of_agent(agent))) {
            self.end_agent(id, ctx);
        }
    }

    /// Returns whether the machine of an agent is down. In this case the agent is told that it is
    /// rejected.
    pub(crate) fn is_on_down_machine(
        &self,
        info: &AgentInfo,
        agent: &Pid<api::agent::Agenting>,
        ctx: &Context<Self>,
    ) -> bool {
        if self.machines.is_empty() || !self.machines.is_down(&machine_of(info, agent.upid())) {
            return false;
        }
        tracing::warn!(%agent, hostname = %info.hostname, "agent rejected: its machine is down");
        let reason = "Machine is `DOWN`".to_owned();
        ctx.tell(agent, Refused::because(reason));
        true
    }

    /// Returns when the machine of an agent is unavailable.
    pub(crate) fn unavailability(&self, agent: &Agent) -> Option<Unavailability> {
        unavailability(&self.machines, agent)
    }

    /// Returns when maintenance of an agent is planned, for the allocator.
    pub(crate) fn planned_maintenance(&self, id: &AgentId) -> Option<allocator::Maintenance> {
        let planned = self.unavailability(self.cluster.agent(id)?)?;
        let begins_ms = u64::try_from(planned.start_ns / 1_000_000).unwrap_or(0);
        let from_now = |at_ms: u64| at_ms.saturating_sub(unix_ms());
        let ends_ms = |duration: Duration| begins_ms.saturating_add(duration.as_millis() as u64);
        Some(allocator::Maintenance {
            begins_ms: from_now(begins_ms),
            ends_ms: planned.duration.map(ends_ms).map(from_now),
        })
    }

    /// Schedules the next survey, as long as machines are scheduled.
    pub(crate) fn survey_again(&mut self, ctx: &mut Context<Self>) {
        if self.surveying || self.machines.is_empty() {
            return;
        }
        self.surveying = true;
        ctx.after(SURVEY_EVERY, |this, ctx| {
            let began = Instant::now();
            this.survey(ctx);
            let pause = began.elapsed() * SURVEY_PART;
            ctx.after(pause, |this, ctx| {
                this.surveying = false;
                this.survey_again(ctx);
            });
        });
    }

    /// Sends missing inverse offers, and rescinds those that no longer apply.
    fn survey(&mut self, ctx: &mut Context<Self>) {
        let mut scheduled = SortedSet::new();
        let mut wanted: SortedMap<Party, Question> = SortedMap::new();
        for agent in self.cluster.agents() {
            let Some(unavailability) = self.unavailability(agent) else {
                continue;
            };
            scheduled.insert(agent.id.clone());
            if !agent.connected || self.cluster.deactivation(&agent.id).is_some() {
                continue;
            }
            for framework in self.concerned(agent) {
                let question = self.cluster.framework(&framework).filter(|f| f.is_active());
                let question = question
                    .map(|framework| Question { unavailability, session: framework.session });
                wanted.extend(question.map(|q| ((agent.id.clone(), framework), q)));
            }
        }
        let now_ms = self.steady_ms();
        let leaving = Arc::make_mut(&mut self.leaving);
        let (void, ask) = leaving.survey(&scheduled, &wanted, now_ms);
        self.take_back_inverse(void, ctx);
        let mut offers: SortedMap<FrameworkId, Vec<InverseOffer>> = SortedMap::new();
        for party in ask {
            let Some(agent) = self.cluster.agent(&party.0) else {
                continue;
            };
            let question = wanted[&party];
            let offer = InverseOffer {
                id: self.ids.offer(),
                framework_id: party.1.clone(),
                agent_id: party.0,
                hostname: agent.info.hostname.clone(),
                agent_address: agent.pid.upid().address().to_string(),
                unavailability: question.unavailability,
            };
            Arc::make_mut(&mut self.leaving).asked(question, offer.clone());
            offers.entry(party.1).or_default().push(offer);
        }
        for (framework, offers) in offers {
            self.expire_inverse_later(&offers, ctx);
            if let Some(framework) = self.cluster.framework(&framework) {
                self.send_to(framework, scheduler::InverseOffers { offers }, ctx);
            }
        }
    }

    /// Returns the frameworks that have or are offered resources of an agent.
    fn concerned(&self, agent: &Agent) -> BTreeSet<FrameworkId> {
        let offers = agent.offers().filter_map(|id| self.cluster.offer(id));
        let offered = offers.map(|offer| offer.framework_id.clone());
        let used = self.cluster.used_by(&agent.id).into_keys();
        offered.chain(used).collect_set()
    }

    fn take_back_inverse(&self, void: Vec<InverseOffer>, ctx: &Context<Self>) {
        for offer in void {
            if let Some(framework) = self.cluster.framework(&offer.framework_id) {
                let offer_id = offer.id;
                self.send_to(framework, scheduler::RescindInverseOffer { offer_id }, ctx);
            }
        }
    }

    fn expire_inverse_later(&self, offers: &[InverseOffer], ctx: &mut Context<Self>) {
        let Some(timeout) = self.options.offer_timeout else {
            return;
        };
        let ids = offers.iter();
        let ids = ids.map(|offer| (offer.framework_id.clone(), offer.id.clone()));
        let ids: Vec<(FrameworkId, OfferId)> = ids.collect();
        ctx.after(timeout, move |this, ctx| {
            let late = Arc::make_mut(&mut this.leaving).expire(&ids);
            this.take_back_inverse(late, ctx);
        });
    }
}

fn machine_of_agent(agent: &Agent) -> MachineId {
    machine_of(&agent.info, agent.pid.upid())
}

/// Returns when the machine of an agent is unavailable.
pub(crate) fn unavailability(machines: &Machines, agent: &Agent) -> Option<Unavailability> {
    // This runs for each offer, and schedules are rare.
    let scheduled = !machines.is_empty();
    scheduled.then(|| machines.unavailability(&machine_of_agent(agent)))?
}

impl MasterProcess {
    pub(crate) fn answer_inverse_offers(
        &mut self,
        message: AnswerInverseOffers,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let AnswerInverseOffers { framework_id, offer_ids, accepted, filters } = message;
        let framework = self.authorize_framework(&framework_id, "AnswerInverseOffers", caller, ctx);
        if framework.is_none() {
            return;
        }
        let call = if accepted { ACCEPT_INVERSE } else { DECLINE_INVERSE };
        self.metrics.frameworks.of(&framework_id).called(call);
        let answer = InverseOfferAnswer { accepted, at_ms: unix_ms() };
        let quiet_until_ms = self.steady_ms().saturating_add(filters.refuse_ms());
        for offer in &offer_ids {
            let leaving = Arc::make_mut(&mut self.leaving);
            if !leaving.answered(&framework_id, offer, answer, quiet_until_ms) {
                tracing::debug!(framework = %framework_id, %offer, "inverse offer is not valid");
            }
        }
    }
}
