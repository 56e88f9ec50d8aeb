//! Reservations and volumes for operators: lists them, and changes them.

use api::claims::Refusal;
use api::master::{AgentHoldings, GetHoldings, GetHoldingsPage, GetLimitsLeft, HeldResources};
use libproc::Soon;
use libproc::prelude::*;
use small_code::{SortIndirect as _, SortedMap, SortedSet};
use types::{AgentId, Conversion, Holding, OfferId, Operation, Resource, Resources, Task, TaskId};
use types::{Quota, ResourceQuantities, Role};

use crate::agents::recovered::agent_of;
use crate::audit::Done;
use crate::cluster::{Agent, ClusterState};
use crate::offers::validation::NamedVolumes as _;
use crate::operators::change_error::ChangeError;
use crate::operators::queries::page;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;
use crate::reservations::conversion::{self, ConversionError, Requested};
use crate::reservations::limits;
use crate::reservations::operations::PendingOperation;

/// Valid operations of an operator.
pub(crate) struct Planned {
    steps: Vec<(Operation, Conversion)>,
    /// Offers that have to be rescinded before.
    offers: SortedSet<OfferId>,
    /// Roles with a limit that use more afterwards.
    raised: Vec<Role>,
}

impl MasterProcess {
    /// Applies operations of an operator to resources that no task uses. If necessary, offers are rescinded. `done` is
    /// called when the agent has confirmed the last one.
    pub(crate) fn convert_for_operator(
        &mut self,
        agent_id: &AgentId,
        operations: Vec<Operation>,
        principal: Option<&str>,
        done: Done,
        ctx: &Context<Self>,
    ) {
        if let Some(name) = operations.iter().find_map(|it| self.destroyed_by(agent_id, it)) {
            let name = name.to_owned();
            return done.finish(Err(ChangeError::Refused(Refusal::HasName { name })));
        }
        match self.plan_conversions(agent_id, operations, principal) {
            Ok(planned) => self.apply_conversions(agent_id, planned, Some(done), ctx),
            Err(error) => done.finish(Err(error)),
        }
    }

    /// Applies planned operations, and sends them to their agent. `done` is called when it has confirmed the last one.
    pub(crate) fn apply_conversions(
        &mut self,
        agent_id: &AgentId,
        Planned { steps, offers, raised }: Planned,
        mut done: Option<Done>,
        ctx: &Context<Self>,
    ) {
        self.rescind(&offers, ctx);
        // A release behind another operation only fails because that one has, whose reason is the useful one.
        let decisive = steps.iter().rposition(|(it, _)| !matches!(it, Operation::Unreserve { .. }));
        let last = decisive.unwrap_or(steps.len().saturating_sub(1));
        for (i, (operation, conversion)) in steps.into_iter().enumerate() {
            self.cluster.convert(agent_id, &conversion);
            let pending = PendingOperation {
                agent_id: agent_id.clone(),
                framework_id: None,
                id: None,
                operation,
                conversion,
                done: if i == last { done.take() } else { None },
            };
            self.request_conversion(pending, ctx);
        }
        // Replaces what the allocator knows of the agent, and makes allocations void that are under way.
        self.announce_agent(agent_id);
        // Open offers, also of other agents, were made for the room that these roles had before.
        for role in raised {
            let limits = self.quotas.get(&role).map(|quota| quota.limits.clone());
            let quota = Quota { limits: limits.unwrap_or_default(), ..Quota::default() };
            self.make_room(&role, &quota, ctx);
        }
        self.debug_check_invariants();
    }

    /// Checks the operations of an operator.
    pub(crate) fn plan_conversions(
        &self,
        agent_id: &AgentId,
        operations: Vec<Operation>,
        principal: Option<&str>,
    ) -> Result<Planned, ChangeError> {
        if self.cluster.unreachable_agent(agent_id).is_some()
            || self.recovered.contains_key(agent_id)
        {
            return Err(ChangeError::AgentAway(agent_id.clone()));
        }
        let agent = self.cluster.agent(agent_id);
        let agent = agent.ok_or(ChangeError::NoAgent)?;
        if !self.is_present(agent) {
            return Err(ChangeError::AgentAway(agent_id.clone()));
        }
        let requested = Requested::ByOperator { principal };
        let mut total = agent.info.resources.clone();
        // Resources that the operations take from those that the agent has now, and results of the operations so far.
        let (mut needed, mut made) = (Resources::new(), Resources::new());
        let mut steps = Vec::new();
        for operation in operations {
            let conversion = conversion::check(&operation, requested, &agent.info, &total)
                .map_err(|error| ChangeError::Conversion(operation.name(), error))?;
            let own = &conversion.consumed - &(&conversion.consumed - &made);
            needed += &(&conversion.consumed - &own);
            made = made - &own + &conversion.converted;
            total = total - &conversion.consumed + &conversion.converted;
            steps.push((operation, conversion));
        }
        let offers = self.cluster.offers_with(agent, &needed);
        let offers = offers.ok_or_else(|| {
            let available = &agent.info.resources - agent.used();
            // Only resources of which there is too little.
            let needed = needed.filter(|it| {
                let one = Resources::try_from(vec![it.clone()]);
                !one.is_ok_and(|one| available.contains(&one))
            });
            let is_alike = |it: &Resource| needed.iter().any(|needed| needed.name == it.name);
            let error = ConversionError::NotAvailable {
                operation: steps.first().map_or("", |(operation, _)| operation.name()),
                available: available.filter(is_alike),
                needed,
            };
            ChangeError::NotFree(error)
        })?;
        let conversions: Vec<&Conversion> = steps.iter().map(|(_, it)| it).collect();
        let raised =
            limits::admit(&self.quotas, &conversions, |role| self.whole_snapshot().used_by(role));
        let raised = raised.map_err(ChangeError::Refused)?;
        Ok(Planned { steps, offers, raised })
    }
}

impl Snapshot {
    /// Returns what counts for the quota of a role, including its reservations on agents that a new master still
    /// awaits.
    pub(crate) fn used_by(&self, role: &Role) -> ResourceQuantities {
        let known = self.known_roles();
        let mut used = known.get(role).map(|it| it.consumed()).unwrap_or_default();
        for (_, record) in self.recovered.iter() {
            used += &limits::reserved_for(role, &record.info.resources);
        }
        used
    }

    fn holdings(&self) -> Vec<AgentHoldings> {
        let here = self.cluster.agents().map(|agent| {
            let away = agent.disconnected_ms;
            self.holdings_of(agent, away)
        });
        let lost = self.cluster.unreachable_agents();
        let lost = lost.map(|lost| self.holdings_of(&lost.agent, Some(lost.since_ms)));
        let awaited = self.recovered.iter();
        let awaited = awaited
            .map(|(id, record)| self.holdings_of(&agent_of(id, record), Some(self.started_ms)));
        let all = here.chain(lost).chain(awaited);
        let mut all: Vec<_> = all.filter(|agent| !agent.holdings.is_empty()).collect();
        all.sort_indirect_by(|a, b| (&a.hostname, &a.agent_id).cmp(&(&b.hostname, &b.agent_id)));
        all
    }

    fn holdings_of(&self, agent: &Agent, away_since_ms: Option<u64>) -> AgentHoldings {
        // The agent reports changes after the master has applied them.
        let all = Holding::update(&agent.holdings, &agent.info.resources, None, None);
        let tasks = if all.is_empty() { Vec::new() } else { self.cluster.live_tasks_on(agent) };
        AgentHoldings {
            agent_id: agent.id.clone(),
            hostname: agent.info.hostname.clone(),
            away_since_ms,
            holdings: all
                .into_iter()
                .map(|holding| held_resources(&self.cluster, holding, &tasks))
                .collect(),
        }
    }
}

fn held_resources(cluster: &ClusterState, holding: Holding, tasks: &[&Task]) -> HeldResources {
    let id = holding.framework_id.as_ref();
    let here = id.and_then(|id| cluster.framework(id));
    let ended = || cluster.completed_frameworks().find(|it| Some(&it.id) == id);
    let framework = here.or_else(ended);
    let uses = |task: &&&Task| holding.is_used_by(&task.resources);
    let tasks: Vec<TaskId> = tasks.iter().filter(uses).map(|task| task.task_id.clone()).collect();
    HeldResources {
        framework: framework.map(|framework| framework.info.name.clone()),
        framework_ended: id.is_some() && here.is_none(),
        tasks,
        holding,
    }
}

impl Handler<GetLimitsLeft> for MasterProcess {
    type Result = libproc::Reply<types::ResourceLimits>;
    fn handle(&mut self, message: GetLimitsLeft, _: &mut Context<Self>) -> Self::Result {
        let used_by = |role: &Role| self.whole_snapshot().used_by(role);
        libproc::Reply(limits::left(&self.quotas, &message.role, used_by))
    }
}

impl Handler<GetHoldings> for MasterProcess {
    type Result = Soon<Vec<AgentHoldings>>;
    fn handle(&mut self, _: GetHoldings, ctx: &mut Context<Self>) -> Self::Result {
        self.query(ctx, |snapshot| snapshot.visible().holdings())
    }
}

impl Handler<GetHoldingsPage> for MasterProcess {
    type Result = Soon<Vec<AgentHoldings>>;
    fn handle(&mut self, message: GetHoldingsPage, ctx: &mut Context<Self>) -> Self::Result {
        let GetHoldingsPage { after, limit } = message;
        self.query(ctx, move |snapshot| {
            let all = snapshot.visible().holdings();
            page(all, |it| Some(&it.agent_id), after.as_ref(), limit)
        })
    }
}

impl ClusterState {
    /// Returns the tasks of an agent that have not ended.
    pub(crate) fn live_tasks_on(&self, agent: &Agent) -> Vec<&Task> {
        let of = |task: &api::agent::TaskOf| {
            let framework = self.framework(&task.framework_id)?;
            let task = framework.task(&task.task_id)?;
            (!task.state.is_terminal()).then_some(task)
        };
        agent.tasks().filter_map(of).collect()
    }

    /// Returns as few open offers of an agent as possible that contain `needed`, together with its free resources.
    /// `None`: tasks use a part, or the agent does not have it.
    pub(crate) fn offers_with(
        &self,
        agent: &Agent,
        needed: &Resources,
    ) -> Option<SortedSet<OfferId>> {
        let mut have = agent.free();
        let mut chosen = SortedSet::new();
        let offers = agent.offers().filter_map(|id| self.offer(id));
        let mut left =
            offers.map(|offer| (&offer.id, &offer.resources)).collect::<SortedMap<_, _>>();
        while !have.contains(needed) {
            let lacks = needed - &have;
            // What would still be missing with this offer. The smallest rest is the best.
            let rest = |resources: &Resources| {
                let rest = &lacks - resources;
                let amount = |it: &types::Resource| it.value.as_scalar().unwrap_or_default();
                (rest.len(), rest.iter().map(amount).max())
            };
            let best = left.iter().min_by_key(|(_, resources)| rest(resources));
            let id = (*best?.0).clone();
            have += left.remove(&id)?;
            chosen.insert(id);
        }
        // Later offers can make earlier ones unnecessary.
        for id in chosen.clone() {
            let offer = self.offer(&id)?;
            let without = &have - &offer.resources;
            if without.contains(needed) {
                have = without;
                chosen.remove(&id);
            }
        }
        Some(chosen)
    }
}
