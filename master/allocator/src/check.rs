//! Checks agents for a task, to explain why it waits.

use std::collections::{BTreeMap, BTreeSet};

use types::{
    AgentId, FrameworkId, Priority, Resource, ResourceLimits, ResourceName, ResourceQuantities,
    Resources, Role, Scalar, TaskRequest,
};

use crate::Allocator;
use crate::agents::{Agent, AgentIndex};
use crate::frameworks::FrameworkIndex;
use crate::preemption::top_of;
use crate::quotas::{Forecast, Stage, cut, open_amounts, reduced, stricter};
use crate::requests::{Request, RequestEntry};

/// What keeps a task from an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The agent is not offered: it is disconnected, deactivated or being drained.
    Inactive,
    /// The agent has GPUs, and is kept for frameworks that use them.
    Gpus,
    /// The agent is in another region, and the framework does not accept that.
    Region,
    /// The constraint with this index, or the offer constraints of the framework, do not allow the agent.
    Constraint(Option<usize>),
    /// The agent would be large enough, but too much of it is reserved for other roles.
    Reserved,
    /// The agent is too small, even if nothing runs there.
    TooSmall,
    /// Too much of the agent is used or offered.
    Full,
    /// The agent is kept for a gang or an overtaken task: the request waits until that starts or the agent is released.
    Gang,
    /// The free resources are kept for another request, for which tasks were stopped.
    Held,
    /// The limit of the role is reached.
    Limit,
    /// The free resources are guaranteed to other roles.
    Guaranteed,
    /// Maintenance of the agent begins before a task would end.
    Maintenance,
    /// The framework has declined the agent, and is not offered it again for this number of milliseconds.
    Declined(u64),
}

/// An agent, as a request sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCheck {
    /// Id of the agent.
    pub agent: AgentId,
    /// Everything that keeps a task from it, so that it is known which single change would help. Empty: a task fits.
    pub obstacles: BTreeSet<Obstacle>,
    /// Number of tasks that fit now, with those that open offers of the request have room for.
    pub room: u32,
    /// Number of tasks that would fit now if a lack of free resources were the only possible obstacle.
    pub fits: u32,
    /// Number of tasks that would fit if nothing else ran there.
    pub capacity: u32,
    /// The request for which the agent, or a part of it, is kept, with its framework. `None`: it is not kept, or only
    /// for this request.
    pub held_for: Option<(FrameworkId, String)>,
    /// Time in milliseconds until the agent is needed for the gang that it is kept for, or until its maintenance begins.
    /// `None`: there is neither, or it is unknown when the gang starts.
    pub free_for_ms: Option<u64>,
    /// True if the agent is kept for this request, which is a gang or was overtaken.
    pub is_kept: bool,
}

/// Amounts that quotas allow a request to use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuotaCheck {
    /// Amounts that count towards the limit of its role.
    pub consumed: ResourceQuantities,
    /// Unreserved amounts that its role can get until it reaches its limit.
    pub within_limit: ResourceLimits,
    /// Free unreserved amounts that are not guaranteed to other roles. Unlimited for preemptible tasks, which can also use
    /// guaranteed amounts.
    pub unguaranteed: ResourceLimits,
    /// Maximum amounts that its role could get if all other tasks ended, including its reservations.
    pub most: ResourceLimits,
    /// Amounts that have to become free for the guarantees of other roles before the request gets any.
    pub owed: ResourceQuantities,
    /// Amounts that other first-level roles lack for their guarantees.
    pub lacking: BTreeMap<Role, ResourceQuantities>,
}

impl Allocator {
    /// Returns the amounts that quotas allow a request to use.
    pub fn check_quotas(&mut self, tasks: &TaskRequest) -> QuotaCheck {
        if self.quotas.is_empty() {
            return QuotaCheck::default();
        }
        self.quotas.refresh(&mut self.agents, &self.roles);
        let top = top_of(&tasks.role);
        let borrows = tasks.priority == Priority::Low;
        let unguaranteed = |forecast: &Forecast<'_>| {
            let limits = (!borrows).then(|| forecast.unguaranteed(&top));
            limits.unwrap_or_default()
        };
        let mut forecast = self.quotas.forecast();
        let now = unguaranteed(&forecast);
        let owed = (!borrows).then(|| forecast.owed_to_others(&top));
        let mut reserved = ResourceQuantities::new();
        for (index, agent) in self.agents.iter() {
            forecast.end_tasks(index, agent);
            reserved += &reserved_for(&tasks.role, agent);
        }
        let most = stricter(forecast.within_limit(&top), &unguaranteed(&forecast));
        let most = most.iter().fold(ResourceLimits::new(), |all, (name, most)| {
            all.with(name.clone(), most + reserved.get(name))
        });
        QuotaCheck {
            consumed: self.quotas.consumed(&top),
            within_limit: self.quotas.within_limit(&top),
            unguaranteed: now,
            most,
            owed: owed.unwrap_or_default(),
            lacking: self.quotas.lacking_others(&top),
        }
    }

    /// Checks all agents for a task of a framework, with the same conditions as a round. The request does not have to be
    /// in the list of the framework.
    pub fn check_request(
        &mut self,
        id: &FrameworkId,
        entry: &RequestEntry,
        now_ms: u64,
    ) -> Vec<AgentCheck> {
        if !self.quotas.is_empty() {
            self.quotas.refresh(&mut self.agents, &self.roles);
        }
        let index = self.frameworks.find(id);
        let mut request = Request::new(entry.clone(), &self.agents);
        let listed = index.and_then(|index| self.frameworks.get(index).requests.as_ref());
        let alike = listed.into_iter().flatten();
        let alike = alike.filter(|it| it.tasks.is_like(&request.tasks));
        let listed = alike.max_by_key(|it| it.tasks.name == request.tasks.name);
        request.count_siblings(&self.agents);
        request.neighbors = self.neighbors_of(&request.tasks.constraints);
        if let Some(listed) = listed {
            request.declined.clone_from(&listed.declined);
            request.offered.clone_from(&listed.offered);
        }
        let agents = self.agents.iter();
        let check = |(at, agent)| self.check_agent(index, &request, (at, agent), now_ms);
        let mut checks: Vec<AgentCheck> = agents.map(check).collect();
        if request.tasks.gang && !self.quotas.is_empty() {
            self.check_quotas_of_gang(&request, &mut checks);
        }
        checks
    }

    /// Reduces the room for a gang to the tasks that quotas allow together. If quotas do not allow all of them, agents with
    /// room for the others get an obstacle.
    fn check_quotas_of_gang(&self, request: &Request, checks: &mut [AgentCheck]) {
        let (tasks, top) = (&request.tasks, top_of(&request.tasks.role));
        let rooms: Vec<u32> = checks.iter().map(|check| check.room).collect();
        let mut allowances = vec![(Obstacle::Limit, self.quotas.within_limit(&top))];
        if tasks.priority != Priority::Low {
            let unguaranteed = self.quotas.forecast().unguaranteed(&top);
            allowances.push((Obstacle::Guaranteed, unguaranteed));
        }
        for (obstacle, mut allowance) in allowances {
            let mut left = request.left();
            for ((check, room), (_, agent)) in checks.iter_mut().zip(&rooms).zip(self.agents.iter())
            {
                let most = left.min(*room);
                if most == 0 {
                    continue;
                }
                let cut = cut(&agent.free, &allowance);
                let (allowed, used) = tasks.fit(cut.as_ref().unwrap_or(&agent.free), most);
                if allowed < most {
                    check.obstacles.insert(obstacle);
                    check.room = check.room.min(allowed);
                }
                left -= allowed;
                allowance = reduced(&allowance, &open_amounts(&used));
            }
        }
    }

    fn check_agent(
        &self,
        owner: Option<FrameworkIndex>,
        request: &Request,
        (index, agent): (AgentIndex, &Agent),
        now_ms: u64,
    ) -> AgentCheck {
        let tasks = &request.tasks;
        let mut obstacles = BTreeSet::new();
        if !agent.active {
            obstacles.insert(Obstacle::Inactive);
        }
        if let Some(framework) = owner.map(|index| self.frameworks.get(index)) {
            if self.lacks_gpu_capability(framework, agent) {
                obstacles.insert(Obstacle::Gpus);
            }
            if Self::lacks_region_capability(framework, agent) {
                obstacles.insert(Obstacle::Region);
            }
            if !framework.wants(&tasks.role, &agent.traits) {
                obstacles.insert(Obstacle::Constraint(None));
            }
        }
        let lacks = self.holds.gang_on(index);
        let lacks = lacks.and_then(|_| self.quotas.lacks(&top_of(&tasks.role)));
        let is_guaranteed = lacks.is_some_and(|lacks| lacks.allow(&request.need));
        let gang = self.holds.gang_before(index, owner, request, is_guaranteed, now_ms);
        if gang.is_some() {
            obstacles.insert(Obstacle::Gang);
        }
        let goes_down = agent.goes_down_within(tasks.time_limit, now_ms);
        if goes_down {
            obstacles.insert(Obstacle::Maintenance);
        }
        let unmet = request.unmet(agent);
        obstacles.extend(unmet.map(|constraint| Obstacle::Constraint(Some(constraint))));
        let own = owner.map(|owner| (owner, request));
        let open = self.holds.leave_to(own, index, &agent.free);
        let (capacity, _) = tasks.fit(&agent.total, u32::MAX);
        let offered = request.offered.on(index);
        let fits = tasks.fit(&agent.free, u32::MAX).0.saturating_add(offered);
        let mut room = fits;
        if capacity == 0 {
            let ports = Scalar::from_units(agent.total.total_ports().len());
            let all = ResourceQuantities::from(&agent.total).with(ResourceName::PORTS, ports);
            obstacles.insert(if all.contains(&tasks.amounts()) {
                Obstacle::Reserved
            } else {
                Obstacle::TooSmall
            });
        } else if room == 0 {
            obstacles.insert(Obstacle::Full);
        } else if offered == 0 {
            if tasks.fit(&open, 1).0 == 0 {
                obstacles.insert(Obstacle::Held);
            }
            obstacles.extend(self.check_quota(tasks, index, agent));
        }
        if room == 0 {
            if *open != agent.free {
                obstacles.insert(Obstacle::Held); // a smaller task may not have room either
            }
            obstacles.extend(self.exceeds_limit(request, agent).then_some(Obstacle::Limit));
        }
        let declined = request.declined.get(&index);
        let declined = declined.and_then(|declined| declined.until_ms.checked_sub(now_ms));
        let declined = declined.filter(|further_ms| *further_ms > 0);
        obstacles.extend(declined.map(Obstacle::Declined));
        if !obstacles.is_empty() {
            room = 0;
        }
        let gang_ms = gang.map(|gang| gang.starts_ms?.checked_sub(now_ms));
        let down_ms = agent.maintenance.filter(|_| goes_down);
        let down_ms = down_ms.map(|(begins_ms, _)| Some(begins_ms.saturating_sub(now_ms)));
        let times: Option<Vec<u64>> = gang_ms.into_iter().chain(down_ms).collect();
        let holder = gang.map(|gang| (gang.framework, gang.request.as_str()));
        let holder = holder.or_else(|| self.holds.holder(index, owner, request));
        let held_for = holder.map(|(framework, name)| {
            let framework = self.frameworks.get(framework).id.clone();
            (framework, name.to_owned())
        });
        let own_gang = self
            .holds
            .gang_on(index)
            .filter(|gang| owner == Some(gang.framework) && request.has_name(&gang.request));
        AgentCheck {
            agent: agent.id.clone(),
            obstacles,
            room,
            fits,
            capacity,
            held_for,
            free_for_ms: times.and_then(|times| times.into_iter().min()),
            is_kept: own_gang.is_some(),
        }
    }

    /// Returns whether a task would take its role above the limit, unless it runs on reservations.
    fn exceeds_limit(&self, request: &Request, agent: &Agent) -> bool {
        if self.quotas.is_empty() {
            return false;
        }
        let role = &request.tasks.role;
        let mut need = request.need.clone();
        need -= &reserved_for(role, agent);
        !self.quotas.within_limit(&top_of(role)).allow(&need)
    }

    /// Returns the obstacle if quotas keep the free resources of an agent from a task.
    fn check_quota(
        &self,
        tasks: &TaskRequest,
        index: AgentIndex,
        agent: &Agent,
    ) -> Option<Obstacle> {
        if self.quotas.is_empty() {
            return None;
        }
        let fits = |allowance: &ResourceLimits| {
            let cut = cut(&agent.free, allowance);
            tasks.fit(cut.as_ref().unwrap_or(&agent.free), 1).0 > 0
        };
        let top = top_of(&tasks.role);
        let lending = (tasks.priority == Priority::Low).then_some(Stage::Lending);
        let stages = [Stage::Guarantees, Stage::FairShare].into_iter();
        let mut allowed =
            stages.chain(lending).filter_map(|stage| self.quotas.allowance(&top, index, stage));
        if allowed.any(|allowance| fits(&allowance)) {
            return None;
        }
        Some(if self.quotas.within_limit(&top).allow(&ResourceQuantities::from(&tasks.need)) {
            Obstacle::Guaranteed
        } else {
            Obstacle::Limit
        })
    }
}

/// Returns the resources of an agent that are reserved, and that a role can use.
fn reserved_for(role: &Role, agent: &Agent) -> Resources {
    let is_reserved = |it: &Resource| !it.is_unreserved() && it.is_allocatable_to(role);
    agent.total.filter(is_reserved)
}
