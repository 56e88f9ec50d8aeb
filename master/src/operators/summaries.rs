//! Answers to operators and schedulers about the master, agents and frameworks.

use api::master::{AgentCondition, AgentState, AgentSummary, FrameworkSummary, MasterSummary};
use api::master::{GetAgentPage, GetAgents, GetFrameworkPage, GetFrameworks, GetMaster};
use libproc::Soon;
use libproc::prelude::*;
use types::AgentId;

use crate::agents::recovered::agent_of;
use crate::cluster::Agent;
use crate::offers::held_offers::HeldByFramework;
use crate::operators::queries::page;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

impl Handler<GetMaster> for MasterProcess {
    type Result = Soon<MasterSummary>;
    fn handle(&mut self, _: GetMaster, ctx: &mut Context<Self>) -> Self::Result {
        let certificate_expires = ctx.node().security().certificate_expires();
        let is_settling = self.is_settling();
        let masters = self.options.masters.keys().copied().collect();
        self.query(ctx, move |snapshot| MasterSummary {
            certificate_expires,
            masters,
            is_settling,
            ..snapshot.visible().master_summary()
        })
    }
}

impl Handler<GetAgents> for MasterProcess {
    type Result = Soon<Vec<AgentSummary>>;
    fn handle(&mut self, _: GetAgents, ctx: &mut Context<Self>) -> Self::Result {
        let held = self.held_offers_by_framework();
        self.query(ctx, move |snapshot| snapshot.visible().agent_summaries(&held, |_| true))
    }
}

impl Handler<GetAgentPage> for MasterProcess {
    type Result = Soon<Vec<AgentSummary>>;
    fn handle(&mut self, message: GetAgentPage, ctx: &mut Context<Self>) -> Self::Result {
        let GetAgentPage { after, limit } = message;
        let held = self.held_offers_by_framework();
        self.query(ctx, move |snapshot| {
            let snapshot = snapshot.visible();
            let next = snapshot.agent_ids().filter(|id| Some(*id) > after.as_ref());
            let mut next: Vec<&AgentId> = next.collect();
            next.sort_unstable();
            next.truncate(limit);
            snapshot.agent_summaries(&held, |id| next.binary_search(&id).is_ok())
        })
    }
}

impl Handler<GetFrameworks> for MasterProcess {
    type Result = Soon<Vec<FrameworkSummary>>;
    fn handle(&mut self, _: GetFrameworks, ctx: &mut Context<Self>) -> Self::Result {
        self.query(ctx, |snapshot| snapshot.visible().framework_summaries())
    }
}

impl Handler<GetFrameworkPage> for MasterProcess {
    type Result = Soon<Vec<FrameworkSummary>>;
    fn handle(&mut self, message: GetFrameworkPage, ctx: &mut Context<Self>) -> Self::Result {
        let GetFrameworkPage { after, limit } = message;
        self.query(ctx, move |snapshot| {
            let all = snapshot.visible().framework_summaries();
            page(all, |it| it.info.id.as_ref(), after.as_ref(), limit)
        })
    }
}

impl Snapshot {
    fn master_summary(&self) -> MasterSummary {
        let connected = || self.cluster.agents().filter(|agent| agent.connected);
        let active = self.cluster.frameworks().filter(|f| f.is_active());
        MasterSummary {
            info: self.info.clone(),
            started_ms: self.started_ms,
            agents: connected().count() as u64,
            frameworks: active.count() as u64,
            tasks: self.cluster.live_tasks(),
            // The volumes and disks of thousands of agents would exceed the maximum length of a list.
            total: connected().map(|agent| agent.info.resources.by_name()).sum(),
            used: connected().map(|agent| (agent.used() + agent.offered()).by_name()).sum(),
            certificate_expires: None,
            masters: Vec::new(),
            awaited_agents: self.recovered.len() as u64,
            is_settling: false,
        }
    }

    /// Returns the ids of all agents, reachable or not.
    fn agent_ids(&self) -> impl Iterator<Item = &AgentId> {
        let here = self.cluster.agents().map(|agent| &agent.id);
        let lost = self.cluster.unreachable_agents();
        let lost = lost.map(|lost| &lost.agent.id);
        here.chain(lost).chain(self.recovered.keys())
    }

    /// Returns the selected agents, sorted by id. `held`: offers that frameworks hold without answering.
    pub(crate) fn agent_summaries(
        &self,
        held: &HeldByFramework,
        is_selected: impl Fn(&AgentId) -> bool,
    ) -> Vec<AgentSummary> {
        let mut holders = self.cluster.holders(held);
        let here = self.cluster.agents().filter(|agent| is_selected(&agent.id));
        let here = here.map(|agent| {
            let state = agent.state(self.cluster.deactivation(&agent.id));
            let missing_since_ms = agent.disconnected_ms;
            let summary = summary_of(agent, state);
            (summary, self.condition(agent, missing_since_ms))
        });
        let lost = self.cluster.unreachable_agents();
        let lost = lost.filter(|lost| is_selected(&lost.agent.id));
        let lost = lost.map(|lost| {
            let summary = summary_of(&lost.agent, AgentState::Unreachable);
            (summary, self.condition(&lost.agent, Some(lost.missing_since_ms())))
        });
        // Clients of earlier versions have no state for awaited agents, and show them as disconnected.
        let awaited = self.recovered.iter().filter(|(id, _)| is_selected(id));
        let awaited = awaited.map(|(id, record)| {
            let summary = summary_of(&agent_of(id, record), AgentState::Disconnected);
            let deactivation = record.deactivation.as_ref();
            let condition = AgentCondition {
                awaited: true,
                missing_since_ms: Some(self.started_ms),
                set_aside: deactivation.map(|it| it.set.clone()),
                ..AgentCondition::default()
            };
            (summary, condition)
        });
        let all = here.chain(lost).chain(awaited);
        let all = all.map(|(summary, condition)| AgentSummary { condition, ..summary });
        let mut all: Vec<_> = all.collect();
        for agent in &mut all {
            agent.condition.held_by = holders.remove(&agent.agent_id).unwrap_or_default();
        }
        all.sort_by(|a, b| a.agent_id.cmp(&b.agent_id));
        all
    }

    fn condition(&self, agent: &Agent, missing_since_ms: Option<u64>) -> AgentCondition {
        let deactivation = self.cluster.deactivation(&agent.id);
        AgentCondition {
            awaited: false,
            missing_since_ms,
            problems: agent.problems.clone(),
            clock_ahead_ms: agent.clock_ahead_ms,
            set_aside: deactivation.map(|it| it.set.clone()),
            shares_gpus: agent.info.shares_gpus,
            held_by: Vec::new(),
        }
    }

    pub(crate) fn framework_summaries(&self) -> Vec<FrameworkSummary> {
        let mut ended: Vec<_> = self.cluster.completed_frameworks().collect();
        ended.sort_by(|a, b| a.id.cmp(&b.id));
        let all = self.cluster.frameworks().chain(ended);
        all.map(|framework| FrameworkSummary {
            info: framework.info.clone(),
            pid: framework.pid.clone(),
            state: framework.state,
            used: framework.used().by_name(),
            offered: self.cluster.offered_to(framework).by_name(),
            tasks: framework.live_tasks(),
            registered_ms: framework.registered_ms,
        })
        .collect()
    }
}

fn summary_of(agent: &Agent, state: AgentState) -> AgentSummary {
    AgentSummary {
        agent_id: agent.id.clone(),
        hostname: agent.info.hostname.clone(),
        pid: agent.pid.clone(),
        state,
        total: agent.info.resources.clone(),
        used: agent.used().clone(),
        offered: agent.offered().clone(),
        attributes: agent.info.attributes_in_offer(),
        tasks: agent.live_tasks().into(),
        registered_ms: agent.registered_ms,
        condition: AgentCondition::default(),
    }
}
