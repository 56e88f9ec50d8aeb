//! The round: allocates the free resources of candidate agents to frameworks.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;

use types::TaskRequest;
use types::{AgentId, FrameworkId, OfferedTasks, Priority, ResourceQuantities, Resources, Role};

use crate::Allocator;
use crate::agents::{Agent, AgentIndex, Locality};
use crate::candidate::{Candidate, is_allocatable, is_special};
use crate::demand::Demand;
use crate::filters::PassedOver;
use crate::frameworks::{Framework, FrameworkIndex};
use crate::overtaking::RequestIndex;
use crate::quotas::{Stage, cut};
use crate::requests::{SpreadLevel, first_fit};
use crate::roles::{ClientIndex, Node, NodeIndex};

/// Resources of one agent for one framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allocation {
    /// The framework.
    pub framework: FrameworkId,
    /// The role for which it gets them.
    pub role: Role,
    /// The agent.
    pub agent: AgentId,
    /// The allocated resources.
    pub resources: Resources,
    /// Tasks that the framework has requested, and for which there is room. `None`: it has not requested any.
    pub request: Option<OfferedTasks>,
}

/// Merges the allocations from a position on that are for the same request and agent.
fn merge(round: &mut Vec<Allocation>, begin: usize) {
    let mut places: BTreeMap<(FrameworkId, AgentId, String), usize> = BTreeMap::new();
    for allocation in round.split_off(begin) {
        let Some(tasks) = &allocation.request else {
            round.push(allocation);
            continue;
        };
        let (framework, agent) = (allocation.framework.clone(), allocation.agent.clone());
        let place = places.entry((framework, agent, tasks.request.clone()));
        let place = *place.or_insert(round.len());
        match round.get_mut(place) {
            Some(same) => {
                same.resources += &allocation.resources;
                let all = same.request.iter_mut();
                all.for_each(|all| all.count += tasks.count);
            }
            None => round.push(allocation),
        }
    }
}

/// The chosen client, and its part of the free resources.
pub(crate) struct Choice {
    pub(crate) client: ClientIndex,
    /// `None`: everything that is free.
    pub(crate) part: Option<Resources>,
    /// Position of the request that the part is for, and the number of its tasks.
    pub(crate) request: Option<(usize, u32)>,
    /// True if the resources are guaranteed to other roles.
    pub(crate) lent: bool,
    /// Requests that would have come first, but are too large for the free resources.
    pub(crate) skipped: Vec<RequestIndex>,
}

impl Allocator {
    /// Runs a round over all agents. See [`Allocator::allocate`].
    pub fn allocate_all(&mut self, now_ms: u64) -> Vec<Allocation> {
        self.agents.add_all_candidates();
        self.allocate(now_ms)
    }

    /// Runs a round over the agents that have changed since the last one, in random order.
    ///
    /// The free resources of an agent go to the role with the lowest dominant share, and within it to the
    /// framework with the lowest share. The framework gets everything that its capabilities and the
    /// reservations allow; the next framework gets the rest. Returns nothing while the allocator is paused.
    ///
    /// Frameworks that decline everything keep the lowest shares. So every second grant considers only
    /// frameworks that are new, have revived offers, have launched something since they declined as much
    /// as the agent has free, or use this agent. If there is none, the grant goes by share alone.
    ///
    /// With quotas, roles below their guarantee come first. Then all roles follow, but what guarantees
    /// still lack is kept free. No role is allocated more than its limit.
    pub fn allocate(&mut self, now_ms: u64) -> Vec<Allocation> {
        for agent in self.filters.expire(now_ms) {
            self.agents.add_candidate(agent);
        }
        self.expire_skips(now_ms);
        self.now_ms = now_ms;
        if self.paused {
            return Vec::new();
        }
        if !self.quotas.is_empty() {
            self.quotas.refresh(&mut self.agents, &self.roles);
            for agent in self.quotas.loosened() {
                self.agents.add_candidate(agent);
            }
        }
        self.count_siblings();
        self.update_neighbors();
        self.update_holds();
        self.has_priorities = self.find_priorities();
        let mut candidates = self.agents.take_candidates();
        self.shuffle(&mut candidates);
        self.roles.refresh(&self.totals);
        self.likely = self.find_likely(&candidates);
        let skips = candidates.len() >= self.options.min_skipping;
        self.demand = skips.then(|| Demand::of(&self.frameworks)).flatten();
        self.counters.runs += 1;
        let mut round = Vec::new();
        if self.quotas.is_empty() {
            self.give_away(&candidates, None, &mut round);
        } else {
            if self.quotas.lack_something() {
                self.give_away(&candidates, Some(Stage::Guarantees), &mut round);
            }
            self.give_away(&candidates, Some(Stage::FairShare), &mut round);
            if self.quotas.lack_something() && self.has_priorities {
                self.give_away(&candidates, Some(Stage::Lending), &mut round);
            }
            let kept_back = candidates.into_iter();
            let kept_back = kept_back.filter(|agent| !self.agents.get(*agent).free.is_empty());
            self.quotas.round_ended(kept_back);
        }
        self.release_outdated_holds();
        self.counters.allocations += round.len() as u64;
        round
    }

    /// Finds the frameworks that are likely to use resources of these agents. Frameworks that are
    /// unlikely to use any agent need not be checked again for each. Returns `None` if there is no
    /// reason to prefer any.
    fn find_likely(&self, candidates: &[AgentIndex]) -> Option<Vec<bool>> {
        if self.frameworks.iter().all(|f| f.declined.is_empty()) {
            return None;
        }
        let mut most = ResourceQuantities::new();
        for agent in candidates {
            for (name, amount) in ResourceQuantities::from(&self.agents.get(*agent).free).iter() {
                most.add(name, amount - most.get(name));
            }
        }
        let mut likely = Vec::new();
        for (index, framework) in self.frameworks.indexed() {
            let mut willing = framework.roles.iter().filter(|role| framework.is_willing(role));
            if framework.uses_any()
                || framework.requests.is_some()
                || willing.any(|role| framework.may_use(role, &most))
            {
                let number = index.number();
                likely.resize(likely.len().max(number + 1), false);
                likely[number] = true;
            }
        }
        (!likely.is_empty()).then_some(likely)
    }

    /// Allocates the free resources of some agents. `stage` is `None` if there are no quotas.
    fn give_away(
        &mut self,
        agents: &[AgentIndex],
        stage: Option<Stage>,
        round: &mut Vec<Allocation>,
    ) {
        let begin = round.len();
        self.spread = SpreadLevel::first();
        self.retry_gangs();
        loop {
            for agent in agents {
                while let Some(choice) = self.choose(*agent, stage) {
                    if self.is_gang(&choice) {
                        let granted = self.grant_gang(&choice, stage);
                        if !granted.is_empty() {
                            self.note_overtaken(*agent, &choice);
                        }
                        round.extend(granted);
                    } else {
                        self.note_overtaken(*agent, &choice);
                        round.push(self.grant(*agent, choice));
                    }
                    if stage.is_some() {
                        self.quotas.refresh(&mut self.agents, &self.roles);
                    }
                }
            }
            // Tasks that are spread get more on an agent after all agents have had their turn.
            match self.spread.higher() {
                Some(higher) => self.spread = higher,
                None => break,
            }
        }
        if !self.spread.is_first() {
            merge(round, begin);
        }
    }

    /// Chooses the next client for free resources of an agent.
    fn choose(&self, index: AgentIndex, stage: Option<Stage>) -> Option<Choice> {
        let agent = self.agents.get(index);
        if !agent.active || agent.free.is_empty() {
            return None;
        }
        if self.demand.as_ref().is_some_and(|demand| !demand.may_fit(agent)) {
            return None;
        }
        if let Some(choice) = self.choose_held(index, stage) {
            return Some(choice);
        }
        let free = self.holds.leave(index, &agent.free);
        if free.is_empty() || !self.is_open(index, stage) {
            return None;
        }
        let reserved = free.iter().any(|resource| !resource.is_unreserved());
        let unreserved = reserved.then(|| free.unreserved());
        let special = free.iter().any(is_special);
        let mut candidate = Candidate {
            index,
            agent,
            free,
            stage,
            unreserved,
            special,
            allowance: None,
            kept_for: self.holds.gang_on(index),
            only_likely: self.likely_next && self.likely.is_some(),
            skipped: RefCell::default(),
        };
        let choice = self.choose_at(stage, &mut candidate);
        if choice.is_some() || !candidate.only_likely {
            return choice;
        }
        candidate.only_likely = false;
        self.choose_at(stage, &mut candidate)
    }

    fn choose_at(&self, stage: Option<Stage>, candidate: &mut Candidate<'_>) -> Option<Choice> {
        let root = self.roles.root();
        let Some(stage) = stage else {
            return self.choose_below(self.roles.root_index(), root, candidate);
        };
        for child in root.children() {
            let node = self.roles.node(child);
            let role = node.role()?;
            let allowance = self.quotas.allowance(role, candidate.index, stage);
            let is_kept = candidate.is_kept_from_all() && stage == Stage::Guarantees;
            candidate.allowance = if is_kept {
                allowance.and_then(|it| self.quotas.only_lacking(role, it))
            } else {
                allowance
            };
            if candidate.allowance.is_none() {
                continue;
            }
            let choice = self.choose_below(child, node, candidate);
            if choice.is_some() {
                return choice;
            }
        }
        None
    }

    fn choose_below(
        &self,
        index: NodeIndex,
        node: &Node,
        candidate: &Candidate<'_>,
    ) -> Option<Choice> {
        node.children().find_map(|child| {
            if child == index {
                self.choose_in(index, node, candidate)
            } else {
                self.choose_below(child, self.roles.node(child), candidate)
            }
        })
    }

    fn choose_in(
        &self,
        index: NodeIndex,
        node: &Node,
        candidate: &Candidate<'_>,
    ) -> Option<Choice> {
        let role = node.role()?;
        let mut offer = candidate.offer_to(role);
        let cut = candidate.allowance.as_ref().and_then(|most| cut(&offer, most));
        let is_cut = cut.is_some();
        if let Some(cut) = cut {
            offer = Cow::Owned(cut);
        }
        if offer.is_empty() {
            return None;
        }
        let worthwhile = is_allocatable(&offer, &self.options.min_allocatable);
        let refusals = self.filters.of(candidate.index, index);
        let passed_over = PassedOver::new(refusals, &offer);
        let amounts = candidate.only_likely.then(|| ResourceQuantities::from(&*offer));
        let is_guaranteed = candidate.stage == Some(Stage::Guarantees);
        let choose = |framework_index, only: Option<Priority>| {
            let passed = |who| passed_over.has(who) && self.frameworks.get(who).requests.is_none();
            if candidate.only_likely && !self.is_likely(framework_index) || passed(framework_index)
            {
                return None;
            }
            let framework = self.frameworks.get(framework_index);
            if !self.may_have(framework, candidate.agent)
                || !framework.wants(role, &candidate.agent.traits)
            {
                return None;
            }
            let client = ClientIndex { framework: framework_index, node: index };
            let stripped = candidate.strip(&offer, framework);
            if let Some(requests) = &framework.requests {
                let at = (candidate.index, candidate.agent);
                let may_use = |tasks: &TaskRequest| {
                    candidate.kept_for.is_none_or(|gang| {
                        !gang.binds(Some(framework_index), tasks, is_guaranteed)
                            || gang.admits(tasks, self.now_ms)
                    })
                };
                let skip = |place| candidate.skipped.borrow_mut().push((framework_index, place));
                let times = (&self.spread, self.now_ms);
                let fit = first_fit(requests, (role, only), at, &stripped, times, may_use, skip)?;
                return Some(Choice {
                    client,
                    part: Some(fit.resources),
                    request: Some((fit.request, fit.tasks)),
                    lent: candidate.stage == Some(Stage::Lending),
                    skipped: candidate.skipped.take(),
                });
            }
            let is_kept = candidate.is_kept_from_all() && !is_guaranteed;
            if only.is_some_and(|only| !only.is_normal()) || is_kept {
                return None;
            }
            let own_min = framework.min_allocatable.get(role);
            let fits = match (own_min, &stripped) {
                (None, Cow::Borrowed(_)) => worthwhile,
                (None, Cow::Owned(part)) => {
                    is_allocatable(part, &self.options.min_allocatable)
                        && !passed_over.has_for(framework_index, part)
                }
                (Some(min), part) => {
                    is_allocatable(part, min) && !passed_over.has_for(framework_index, part)
                }
            };
            let likely = amounts.as_ref().is_none_or(|all| {
                let may_use = match &stripped {
                    Cow::Borrowed(_) => framework.may_use(role, all),
                    Cow::Owned(part) => framework.may_use(role, &part.into()),
                };
                may_use || framework.uses(role, candidate.index)
            });
            if !fits || !likely {
                return None;
            }
            let is_whole = !is_cut && matches!(candidate.free, Cow::Borrowed(_));
            let is_whole = is_whole && stripped.len() == candidate.agent.free.len();
            let part = (!is_whole).then(|| stripped.into_owned());
            Some(Choice { client, part, request: None, lent: false, skipped: Vec::new() })
        };
        let mut passes = self.passes(candidate).iter();
        passes.find_map(|only| node.clients().find_map(|client| choose(client, *only)))
    }

    /// Returns the priorities to consider one after the other. `None`: all at once.
    fn passes(&self, candidate: &Candidate<'_>) -> &'static [Option<Priority>] {
        match (candidate.stage, self.has_priorities) {
            (Some(Stage::Lending), _) => &[Some(Priority::Low)],
            (_, true) => &[Some(Priority::High), Some(Priority::Normal), Some(Priority::Low)],
            (_, false) => &[None],
        }
    }

    /// Returns whether a request has another priority than the normal one.
    fn find_priorities(&self) -> bool {
        let requests = self.frameworks.iter().flat_map(|it| &it.requests).flatten();
        let mut priorities = requests.map(|request| request.tasks.priority);
        priorities.any(|priority| !priority.is_normal())
    }

    fn is_likely(&self, framework: FrameworkIndex) -> bool {
        let likely = self.likely.as_ref();
        likely.is_some_and(|likely| likely.get(framework.number()) == Some(&true))
    }

    /// Returns whether a framework can be offered an agent with GPUs, or in another region.
    pub(crate) fn may_have(&self, framework: &Framework, agent: &Agent) -> bool {
        !self.lacks_gpu_capability(framework, agent)
            && !Self::lacks_region_capability(framework, agent)
    }

    /// Returns whether an agent with GPUs is kept for other frameworks, which use them.
    pub(crate) fn lacks_gpu_capability(&self, framework: &Framework, agent: &Agent) -> bool {
        let gpus =
            agent.has_gpus && !agent.traits.shares_gpus && self.options.gpus_for_gpu_frameworks;
        gpus && !framework.takes.gpus
    }

    /// Returns whether an agent is in another region, and the framework does not accept that.
    pub(crate) fn lacks_region_capability(framework: &Framework, agent: &Agent) -> bool {
        agent.locality == Locality::Remote && !framework.takes.remote
    }

    pub(crate) fn grant(&mut self, index: AgentIndex, choice: Choice) -> Allocation {
        let Choice { client, part, request, lent, skipped: _ } = choice;
        self.likely_next = !self.likely_next;
        let agent = self.agents.get_mut(index);
        let resources = match part {
            None => std::mem::take(&mut agent.free),
            Some(part) => {
                agent.free -= &part;
                part
            }
        };
        let first = agent.charge(client, &resources);
        let agent = agent.id.clone();
        if first {
            self.roles.agent_joined(client);
        }
        self.roles.charge(client, &resources);
        self.roles.refresh(&self.totals);
        let request = request.and_then(|(request, tasks)| {
            let offered = self.note_offered(client.framework, index, request, tasks);
            self.end_overtaking((client.framework, request));
            offered
        });
        let request = request.map(|tasks| OfferedTasks { lent, ..tasks });
        if let Some(tasks) = &request {
            self.use_hold(index, client.framework, tasks);
        }
        let framework = self.frameworks.get(client.framework).id.clone();
        let role = self.roles.node(client.node).role().cloned().unwrap_or_default();
        Allocation { framework, role, agent, resources, request }
    }
}
