//! Finds out which tasks may be stopped for a request, and where.

use std::collections::{BTreeMap, BTreeSet};

use allocator::{AgentCheck, Candidate, Obstacle, PlacementRules, Scope, Stoppable, top_of};
use api::agent::TaskOf;
use api::master::AgentState;
use types::constraint::Operator;
use types::{AgentId, AgentProperties, Constraint, FrameworkId, Offer, Priority};
use types::{ResourceLimits, ResourceQuantities, Role, Siblings, Task, TaskRequest, TaskState};

use super::Preemptions;
use crate::cluster::{Agent, AmountsByRole};
use crate::explain::usable;
use crate::roles::KnownRole;
use crate::snapshot::Snapshot;

/// A request that may stop other tasks.
#[derive(Debug, Clone)]
pub(super) struct Claim {
    pub(super) framework_id: FrameworkId,
    pub(super) request: TaskRequest,
    pub(super) scope: Scope,
    /// Number of tasks for which others may be stopped.
    pub(super) most: u32,
    /// True if the role of the request has reached its limit, so that only the end of its own tasks makes room.
    pub(super) is_limited: bool,
}

impl Claim {
    /// Returns whether an offer can be taken back for the request: one to another request of its scope.
    pub(super) fn may_rescind(&self, offer: &Offer) -> bool {
        let own = offer.request.as_ref().map(|tasks| &tasks.request);
        let is_own = offer.framework_id == self.framework_id && own == Some(&self.request.name);
        !is_own && self.may_stop(&offer.role)
    }

    fn may_stop(&self, role: &Role) -> bool {
        let is_own = || top_of(role) == top_of(&self.request.role);
        self.scope.contains(role) && (!self.is_limited || is_own())
    }
}

/// Resources that roles use of their quotas. Empty if there are no quotas.
#[derive(Default)]
pub(super) struct Shares {
    known: BTreeMap<Role, KnownRole>,
    /// Amounts for tasks that are never stopped, beyond the guarantees of all roles.
    spare: ResourceLimits,
}

impl Shares {
    /// Returns how many urgent tasks can start so that the guarantees of all roles can still be met by stopping preemptible
    /// tasks. `made`: amounts for which room is being made, by first-level role.
    fn beyond_guarantees(
        &self,
        request: &TaskRequest,
        made: &BTreeMap<Role, ResourceQuantities>,
    ) -> u32 {
        let need = ResourceQuantities::from(&request.need);
        let tasks = self.spare.iter().filter_map(|(name, spare)| {
            let left = made.values().fold(spare, |left, made| left - made.get(name));
            let each = need.get(name).thousandths();
            left.thousandths().checked_div(each)
        });
        let tasks = tasks.min().unwrap_or(u64::MAX);
        u32::try_from(tasks).unwrap_or(u32::MAX)
    }
}

/// Agents of the tasks of a request, for the constraints that compare them.
pub(super) struct Placements<'a> {
    snapshot: &'a Snapshot,
    others: Vec<(&'a Constraint, Siblings)>,
}

impl<'a> Placements<'a> {
    /// Starts with the agents on which tasks of the request run, or will run.
    pub(super) fn new(
        snapshot: &'a Snapshot,
        request: &'a TaskRequest,
        tasks: &BTreeMap<AgentId, u32>,
    ) -> Self {
        let among = request.constraints.iter().filter(|it| it.is_of_siblings());
        let mut placed =
            Self { snapshot, others: among.map(|it| (it, Siblings::default())).collect() };
        for (agent, count) in tasks {
            placed.add(agent, *count);
        }
        placed
    }

    /// Returns whether a constraint spreads the tasks evenly. It allows further tasks on an agent after the others have got
    /// theirs.
    pub(super) fn is_even(&self) -> bool {
        self.others.iter().any(|(it, _)| is_even(it))
    }

    /// Returns the number of tasks that constraints allow on an agent if enough others have started.
    pub(super) fn capacity_of(&self, agent: &AgentId) -> u32 {
        self.allowed_on(
            agent,
            |constraint, room| {
                if room > 0 && is_even(constraint) { u32::MAX } else { room }
            },
        )
    }

    fn allowed_on(&self, agent: &AgentId, allowed: impl Fn(&Constraint, u32) -> u32) -> u32 {
        let Some(agent) = self.snapshot.cluster.agent(agent) else {
            return 0;
        };
        let attributes = agent.info.attributes_in_offer();
        let properties = AgentProperties {
            id: &agent.id,
            hostname: &agent.info.hostname,
            attributes: &attributes,
        };
        let others = self.others.iter();
        let rooms = others.map(|(it, others)| allowed(it, it.room_on(properties, others)));
        rooms.min().unwrap_or(u32::MAX)
    }

    /// Calls `change` for each constraint with the properties of an agent.
    fn change(
        &mut self,
        agent: &AgentId,
        change: impl Fn(&mut Siblings, &Constraint, AgentProperties<'_>),
    ) {
        let Some(agent) = self.snapshot.cluster.agent(agent) else {
            return;
        };
        let attributes = agent.info.attributes_in_offer();
        let properties = AgentProperties {
            id: &agent.id,
            hostname: &agent.info.hostname,
            attributes: &attributes,
        };
        for (constraint, others) in &mut self.others {
            change(others, constraint, properties);
        }
    }
}

impl PlacementRules for Placements<'_> {
    fn room_on(&self, agent: &AgentId) -> u32 {
        self.allowed_on(agent, |_, room| room)
    }

    fn add(&mut self, agent: &AgentId, tasks: u32) {
        if tasks > 0 {
            self.change(agent, |others, constraint, properties| {
                others.add_on(constraint, properties, tasks as usize);
            });
        }
    }

    fn remove(&mut self, agent: &AgentId, tasks: u32) {
        self.change(agent, |others, constraint, properties| {
            others.remove_on(constraint, properties, tasks as usize);
        });
    }
}

fn is_even(constraint: &Constraint) -> bool {
    matches!(constraint.operator(), Operator::GroupBy(_))
}

impl Snapshot {
    /// Returns which tasks may be stopped for a request. `None`: no task. `made`: amounts for which room is
    /// being made, by first-level role.
    pub(super) fn claim_of(
        &self,
        framework_id: &FrameworkId,
        request: &TaskRequest,
        shares: &Shares,
        made: &BTreeMap<Role, ResourceQuantities>,
    ) -> Option<Claim> {
        let consumed = |role: &Role| {
            let known = shares.known.get(role).map(|known| known.consumed());
            known.unwrap_or_default()
        };
        let own = top_of(&request.role);
        let offered = shares.known.get(&own).map(|it| it.offered.clone());
        let mut taken = offered.unwrap_or_default();
        if let Some(made) = made.get(&own) {
            taken += made;
        }
        let (scope, most) = Scope::of(request, &self.quotas, consumed, &taken)?;
        let most = match &scope {
            Scope::Role(_) => most.min(shares.beyond_guarantees(request, made)),
            Scope::Borrowers { .. } => most,
        };
        let least = if request.gang { request.count } else { 1 };
        if most < least {
            return None;
        }
        let mut all = consumed(&own);
        all += &taken;
        all += &ResourceQuantities::from(&request.need);
        let quota = self.quotas.get(&own);
        Some(Claim {
            framework_id: framework_id.clone(),
            request: request.clone(),
            scope,
            most,
            is_limited: quota.is_some_and(|quota| !quota.limits.allow(&all)),
        })
    }

    /// Returns what roles use of their quotas.
    pub(super) fn shares(&self) -> Shares {
        if self.quotas.is_empty() {
            return Shares::default();
        }
        let mut lasting = AmountsByRole::new();
        let mut spare = ResourceQuantities::new();
        for agent in self.cluster.agents().filter(|agent| self.is_open(agent)) {
            spare += &ResourceQuantities::from(&agent.info.resources.unreserved().non_revocable());
            let on_agent = agent.lasting(|| {
                let mut lasting = AmountsByRole::new();
                let tasks = self.live_tasks(agent).map(|(_, task)| task);
                for task in tasks.filter(|task| Priority::of(&task.labels) != Priority::Low) {
                    let used = lasting.entry(top_of(&task.role)).or_default();
                    *used += &ResourceQuantities::from(&task.resources.unreserved());
                }
                lasting
            });
            for (role, used) in on_agent {
                *lasting.entry(role.clone()).or_default() += used;
            }
        }
        let mut guaranteed = BTreeSet::new();
        for (role, quota) in &self.quotas {
            let used = lasting.entry(role.clone()).or_default();
            for (name, amount) in quota.guarantees.iter() {
                used.add(name, amount - used.get(name));
                guaranteed.insert(name);
            }
        }
        lasting.values().for_each(|used| spare -= used);
        let spare = guaranteed
            .into_iter()
            .fold(ResourceLimits::new(), |all, name| all.with(name.clone(), spare.get(name)));
        Shares { known: self.known_roles(), spare }
    }

    /// Returns the agents on which a request would have room if tasks were stopped.
    pub(super) fn candidates_for(
        &self,
        claim: &Claim,
        checks: Vec<AgentCheck>,
        preemptions: &Preemptions,
    ) -> Vec<Candidate<TaskOf>> {
        let removable = [Obstacle::Full, Obstacle::Held, Obstacle::Limit, Obstacle::Guaranteed];
        let is_removable = |check: &AgentCheck| {
            let mut obstacles = check.obstacles.iter();
            obstacles.all(|obstacle| removable.contains(obstacle))
        };
        let framework = self.cluster.framework(&claim.framework_id);
        let made = preemptions.amounts_by_agent();
        let candidates = checks.into_iter().filter(is_removable).filter_map(|check| {
            let agent = self.cluster.agent(&check.agent)?;
            let only_user = agent.info.only_user.as_deref();
            let may_run = framework
                .zip(only_user)
                .is_none_or(|(framework, user)| framework.requester.check(Some(user)).is_ok());
            if !self.is_open(agent) || !may_run {
                return None;
            }
            // Where quotas keep free resources from the request, only `room` of its tasks can use them, for example a part of a
            // gang. The others need the resources of tasks that it stops.
            let quotas = [Obstacle::Guaranteed, Obstacle::Limit];
            let is_kept = quotas.iter().any(|it| check.obstacles.contains(it));
            let mut free = if claim.is_limited {
                ResourceQuantities::new()
            } else if is_kept {
                claim.request.amounts().times(check.room.into())
            } else {
                self.left_on(agent, claim, preemptions)
            };
            if let Some(made) = made.get(&agent.id) {
                free -= made;
            }
            Some(Candidate {
                agent: agent.id.clone(),
                free,
                stoppable: self.stoppable_on(agent, claim, preemptions),
                most: check.capacity,
            })
        });
        candidates.collect()
    }

    fn is_open(&self, agent: &Agent) -> bool {
        agent.state(self.cluster.deactivation(&agent.id)) == AgentState::Active
            && !agent.is_blocked()
    }

    /// Returns the amounts of an agent without its tasks, except those that are being stopped, and without offers that cannot
    /// be rescinded for a request.
    fn left_on(
        &self,
        agent: &Agent,
        claim: &Claim,
        preemptions: &Preemptions,
    ) -> ResourceQuantities {
        let role = &claim.request.role;
        let offers = agent.offers().filter_map(|id| self.cluster.offer(id));
        let kept = offers.filter(|offer| !claim.may_rescind(offer));
        let kept: types::Resources = kept.map(|offer| &offer.resources).sum();
        let mut left = usable(&(&agent.info.resources - agent.used() - kept), role);
        for (of, task) in self.live_tasks(agent) {
            if preemptions.is_stopping(of) {
                left += &usable(&task.resources, &task.role);
            }
        }
        left
    }

    fn live_tasks<'a>(&'a self, agent: &'a Agent) -> impl Iterator<Item = (&'a TaskOf, &'a Task)> {
        let tasks = agent.tasks().filter_map(|of| {
            let framework = self.cluster.framework(&of.framework_id)?;
            Some((of, framework.task(&of.task_id)?))
        });
        tasks.filter(|(_, task)| !task.state.is_terminal())
    }

    /// Returns the tasks of an agent that may be stopped for a request, the youngest first.
    fn stoppable_on(
        &self,
        agent: &Agent,
        claim: &Claim,
        preemptions: &Preemptions,
    ) -> Vec<Stoppable<TaskOf>> {
        let may_stop = |(of, task): &(&TaskOf, &Task)| {
            Priority::of(&task.labels) == Priority::Low
                && task.state != TaskState::Killing
                && claim.may_stop(&task.role)
                && !preemptions.was_stopped(of)
        };
        let tasks = self.live_tasks(agent).filter(may_stop);
        // A task without a report has just been launched.
        let tasks = tasks.map(|(of, task)| {
            let started_ms = task.started_ms().unwrap_or(u64::MAX);
            (started_ms, stoppable(of, task))
        });
        let mut tasks: Vec<(u64, Stoppable<TaskOf>)> = tasks.collect();
        tasks.sort_by_key(|(started_ms, _)| std::cmp::Reverse(*started_ms));
        tasks.into_iter().map(|(_, task)| task).collect()
    }
}

fn stoppable(of: &TaskOf, task: &Task) -> Stoppable<TaskOf> {
    Stoppable { task: of.clone(), amounts: usable(&task.resources, &task.role) }
}
