//! Gangs: tasks that start together. All of them are offered room in one round, or none.
//!
//! On a busy cluster, others would always take the little that becomes free. So the gang that has waited longest can keep
//! whole agents: more than it needs, because some of them become free late. A large task that smaller ones have
//! [overtaken](crate::overtaking) waits in the same line, as a gang of one.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::constraint::Operator;
use types::{AgentProperties, Constraint, Priority, ResourceName, ResourceQuantities, Resources};
use types::{Role, TaskRequest};

use crate::agents::{Agent, AgentIndex};
use crate::demand::Amounts;
use crate::frameworks::{Framework, FrameworkIndex};
use crate::overtaking::Overtakers;
use crate::preemption::top_of;
use crate::quotas::{Stage, cut};
use crate::requests::Request;
use crate::round::Choice;
use crate::schedule::milliseconds;
use crate::{Allocation, Allocator};

/// Time in milliseconds that a gang waits before agents are kept for it. After the same time it is checked whether it still
/// fits into the cluster.
const PATIENCE_MS: u64 = 10_000;
/// Time in milliseconds after which other agents are chosen for a gang.
const CHOICE_MS: u64 = 10 * 60_000;
/// Capacity of the agents that are kept for a gang, as a multiple of what it needs. Some of them become free late.
const SPARE: u64 = 3;
/// Maximum number of times that the time for which agents are kept doubles.
const DOUBLINGS_MAX: u32 = 16;

/// Agents that are kept for a gang. Times are in milliseconds.
#[derive(Debug)]
pub(crate) struct GangHold {
    pub(crate) framework: FrameworkIndex,
    pub(crate) request: String,
    pub(crate) agents: BTreeSet<AgentIndex>,
    /// True if urgent requests have to wait for it, too.
    pub(crate) is_urgent: bool,
    /// When the gang has room at the latest, by the time limits of the tasks that run there. `None`: unknown.
    pub(crate) starts_ms: Option<u64>,
    /// The tasks that have to wait, if the agents are kept for an overtaken task. `None`: all.
    pub(crate) only: Option<Overtakers>,
    /// When it is checked whether the gang still fits.
    again_ms: u64,
    /// When other agents can be chosen.
    choice_ms: u64,
    until_ms: u64,
}

impl GangHold {
    pub(crate) fn is_for(&self, framework: FrameworkIndex, request: &Request) -> bool {
        self.framework == framework && request.has_name(&self.request)
    }

    /// Returns whether tasks have to wait for the gang, unless it [admits](GangHold::admits) them. `is_guaranteed`: their role
    /// is below its guarantee.
    pub(crate) fn binds(
        &self,
        framework: Option<FrameworkIndex>,
        tasks: &TaskRequest,
        is_guaranteed: bool,
    ) -> bool {
        match &self.only {
            Some(overtakers) => overtakers.contain(framework, tasks, is_guaranteed),
            None => !is_guaranteed,
        }
    }

    /// Returns whether a request comes first, because it is urgent and the gang is not.
    pub(crate) fn is_behind(&self, tasks: &TaskRequest) -> bool {
        tasks.priority == Priority::High && !self.is_urgent
    }

    /// Returns whether other tasks can use the agents now: urgent ones, and those that end before the gang can start.
    pub(crate) fn admits(&self, tasks: &TaskRequest, now_ms: u64) -> bool {
        let ends_ms = |limit| now_ms.saturating_add(milliseconds(limit));
        let ends_ms = tasks.time_limit.map(ends_ms);
        let is_short = ends_ms.zip(self.starts_ms).is_some_and(|(ends, starts)| ends <= starts);
        is_short || self.is_behind(tasks)
    }
}

/// Place of a waiting gang in the line for agents.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Turn {
    /// Earliest time at which agents are kept for it, in milliseconds. The gang with the earliest one is the next.
    pub(crate) from_ms: u64,
    /// Earliest time at which it is checked again whether the cluster is large enough for it, in milliseconds.
    again_ms: u64,
    /// Number of times that agents were kept in vain.
    in_vain: u32,
}

impl Turn {
    /// Returns the turn of a request that joins the line now.
    pub(crate) fn first(now_ms: u64) -> Self {
        Self { from_ms: now_ms + PATIENCE_MS, again_ms: 0, in_vain: 0 }
    }

    /// Returns for how long agents are kept, in milliseconds. `first`: the time for a gang that has its first turn.
    fn hold_ms(self, first: Duration) -> u64 {
        milliseconds(first).saturating_mul(1 << self.in_vain.min(DOUBLINGS_MAX))
    }
}

/// Room for tasks of a gang on an agent.
#[derive(Debug, Clone, Copy)]
struct Opening {
    /// Time from which there is room, in milliseconds. `None`: unknown, because tasks without a time limit run there.
    at_ms: Option<u64>,
    agent: AgentIndex,
    tasks: u64,
}

/// Tasks that an opening gets.
type Seat = (Opening, u64);

impl Allocator {
    /// Returns how many tasks of a request have room on an agent now, at most `most`, and their resources. Shares do not
    /// matter, and constraints that compare the tasks are not checked.
    pub(crate) fn room_for(
        &self,
        (framework, request): (FrameworkIndex, &Request),
        index: AgentIndex,
        stage: Option<Stage>,
        most: u32,
    ) -> Option<(u32, Resources)> {
        let (agent, tasks) = (self.agents.get(index), &request.tasks);
        let owner = self.frameworks.get(framework);
        // Room that was made on lent resources is exchanged for that of a preemptible task.
        let may_borrow = tasks.priority == Priority::Low
            || stage != Some(Stage::Lending)
            || self.holds.has_room(index, framework, request);
        let is_guaranteed = stage == Some(Stage::Guarantees);
        let gang = self.holds.gang_before(index, Some(framework), request, false, self.now_ms);
        if !self.may_use(owner, request, agent) || !may_borrow || (gang.is_some() && !is_guaranteed)
        {
            return None;
        }
        let free = self.holds.leave_to(Some((framework, request)), index, &agent.free);
        let mut offer = usable(owner, &tasks.role, &free);
        if let Some(stage) = stage {
            let top = top_of(&tasks.role);
            let mut allowance = self.quotas.allowance(&top, index, stage)?;
            if gang.is_some() {
                // The agent is kept for others.
                allowance = self.quotas.only_lacking(&top, allowance)?;
            }
            offer = cut(&offer, &allowance).unwrap_or(offer);
        }
        let (tasks, resources) = tasks.fit(&offer, most);
        (tasks > 0).then_some((tasks, resources))
    }

    /// Returns whether tasks of a request may run on an agent, apart from its free resources and the places of the other
    /// tasks.
    fn may_use(&self, owner: &Framework, request: &Request, agent: &Agent) -> bool {
        let role = &request.tasks.role;
        agent.active
            && owner.is_willing(role)
            && self.may_have(owner, agent)
            && owner.wants(role, &agent.traits)
            && request.suits(agent)
    }

    /// Returns whether a choice is for a gang.
    pub(crate) fn is_gang(&self, choice: &Choice) -> bool {
        self.chosen(choice).is_some_and(|request| request.tasks.gang)
    }

    /// Returns whether an allocation is for tasks that start together.
    pub fn is_for_gang(&self, allocation: &Allocation) -> bool {
        let Some(tasks) = &allocation.request else {
            return false;
        };
        let index = self.frameworks.find(&allocation.framework);
        let framework = index.map(|index| self.frameworks.get(index));
        let mut requests = framework.into_iter().flat_map(|it| &it.requests).flatten();
        requests.any(|request| request.tasks.gang && request.has_name(&tasks.request))
    }

    pub(crate) fn chosen(&self, choice: &Choice) -> Option<&Request> {
        let requests = self.frameworks.get(choice.client.framework).requests.as_ref()?;
        requests.get(choice.request?.0)
    }

    /// Allocates resources for all tasks of a gang, on as few agents as possible. If one of them has no room, allocates
    /// nothing, and skips the gang in the rest of the round.
    pub(crate) fn grant_gang(&mut self, choice: &Choice, stage: Option<Stage>) -> Vec<Allocation> {
        let Some((request, (place, _))) = self.chosen(choice).zip(choice.request) else {
            return Vec::new();
        };
        let owner = choice.client.framework;
        let need = Amounts::of_need(&request.need);
        let rooms = self.agents.iter().filter_map(|(index, agent)| {
            if !Amounts::of_free(&agent.free).contains(&need) {
                return None; // most agents of a busy cluster: the other checks take much longer
            }
            let most = request.most_alone((index, agent), self.now_ms);
            let (tasks, _) = self.room_for((owner, request), index, stage, most)?;
            Some(Opening { at_ms: Some(self.now_ms), agent: index, tasks: tasks.into() })
        });
        let mut rooms: Vec<Opening> = rooms.collect();
        rooms.sort_unstable_by_key(|room| (Reverse(room.tasks), room.agent));
        let mut granted = Vec::new();
        for (room, tasks) in self.seats(request, rooms).unwrap_or_default() {
            let most = u32::try_from(tasks).unwrap_or(u32::MAX);
            let found = self
                .chosen(choice)
                .and_then(|request| self.room_for((owner, request), room.agent, stage, most));
            let Some((tasks, part)) = found else { break };
            let choice = Choice {
                client: choice.client,
                part: Some(part),
                request: Some((place, tasks)),
                lent: choice.lent,
                skipped: Vec::new(),
            };
            granted.push((room.agent, self.grant(room.agent, choice)));
            if stage.is_some() {
                self.quotas.refresh(&mut self.agents, &self.roles);
            }
        }
        let is_complete = self.chosen(choice).is_some_and(|request| request.left() == 0);
        if !is_complete {
            self.undo(choice, granted);
            return Vec::new();
        }
        self.release_unneeded_holds(owner);
        granted.into_iter().map(|(_, allocation)| allocation).collect()
    }

    /// Takes back what a part of a gang was granted.
    fn undo(&mut self, choice: &Choice, granted: Vec<(AgentIndex, Allocation)>) {
        let has_granted = !granted.is_empty();
        for (index, allocation) in granted {
            self.uncharge_only(index, choice.client, &allocation.resources);
            let tasks = allocation.request.map_or(0, |tasks| tasks.count);
            if let Some(request) = self.chosen_mut(choice) {
                request.offered.subtract(index, tasks);
            }
        }
        self.roles.refresh(&self.totals);
        let agents = &self.agents;
        let requests = self.frameworks.get_mut(choice.client.framework).requests.as_mut();
        let place = choice.request.map_or(usize::MAX, |(place, _)| place);
        if let Some(request) = requests.and_then(|requests| requests.get_mut(place)) {
            request.is_stuck = true;
            request.count_siblings(agents);
        }
        if has_granted {
            self.named_tasks.is_outdated = true;
            self.update_neighbors();
        }
    }

    fn chosen_mut(&mut self, choice: &Choice) -> Option<&mut Request> {
        let framework = self.frameworks.get_mut(choice.client.framework);
        framework.requests.as_mut()?.get_mut(choice.request?.0)
    }

    /// Tries all gangs again that had no room.
    pub(crate) fn retry_gangs(&mut self) {
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        for request in requests.flatten() {
            request.is_stuck = false;
        }
    }

    /// Chooses the gang for which agents are kept, and these agents. The present choice is kept until it expires,
    /// or no gang waits.
    pub(crate) fn update_gangs(&mut self) {
        let now_ms = self.now_ms;
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        let gangs = requests.flatten().filter(|request| request.is_in_line());
        let mut waits = false;
        for request in gangs.filter(|request| request.left() > 0) {
            request.turn.get_or_insert(Turn::first(now_ms));
            waits = true;
        }
        let mut before = self.holds.gang.take_if(|gang| gang.again_ms <= now_ms || !waits);
        for agent in before.iter().flat_map(|gang| &gang.agents) {
            self.agents.add_candidate(*agent);
        }
        if let Some(ended) = before.take_if(|gang| gang.until_ms <= now_ms) {
            self.end_turn(&ended);
        }
        if waits && self.holds.gang.is_none() && !self.options.gang_hold.is_zero() {
            self.choose_gang(before.as_ref());
        }
        let gang = self.holds.gang.as_ref().map(|gang| gang.again_ms);
        let next = self.holds.next_ms.into_iter().chain(gang);
        let retries = waits && gang.is_none() && !self.options.gang_hold.is_zero();
        let retry = retries.then_some(now_ms + PATIENCE_MS);
        self.holds.next_ms = next.chain(retry).min();
    }

    /// Moves a gang that has not started in time to the end of the line. Others can use the agents for as long as these were
    /// kept, and then they are kept for twice the time.
    fn end_turn(&mut self, ended: &GangHold) {
        let (now_ms, first) = (self.now_ms, self.options.gang_hold);
        let framework = self.frameworks.get_mut(ended.framework);
        let mut requests = framework.requests.iter_mut().flatten();
        let request = requests.find(|request| request.has_name(&ended.request));
        if let Some(turn) = request.and_then(|request| request.turn.as_mut()) {
            turn.from_ms = now_ms.saturating_add(turn.hold_ms(first));
            turn.in_vain += 1;
        }
    }

    /// Chooses the next gang in the line, high priorities first. `before`: the last one, whose time is not over.
    fn choose_gang(&mut self, before: Option<&GangHold>) {
        let now_ms = self.now_ms;
        let mut waiting = Vec::new();
        for (index, framework) in self.frameworks.indexed().filter(|(_, it)| it.active) {
            for (place, request) in framework.requests.iter().flatten().enumerate() {
                let is_due =
                    |turn: &Turn| turn.from_ms.max(turn.again_ms) <= now_ms && request.left() > 0;
                if let Some(turn) = request.turn.filter(is_due) {
                    let before = before.filter(|before| before.is_for(index, request));
                    let order = (before.is_none(), turn.from_ms, index);
                    let rank = (Reverse(request.tasks.priority), order);
                    waiting.push((rank, place, request, turn, before));
                }
            }
        }
        waiting.sort_by_key(|(rank, ..)| *rank);
        let mut too_large = Vec::new();
        let chosen = waiting.into_iter().find_map(|((_, order), place, request, turn, before)| {
            let kept = self.keep_agents((order.2, request), turn, before);
            too_large.extend(kept.is_none().then_some((order.2, place)));
            kept
        });
        self.holds.gang = chosen;
        // The check looks at all agents, so it is not repeated in each round.
        for (framework, place) in too_large {
            let requests = self.frameworks.get_mut(framework).requests.as_mut();
            let request = requests.and_then(|requests| requests.get_mut(place));
            let Some(request) = request else { continue };
            // A single task joins the line again when it is overtaken on an agent that could have room.
            request.turn = request.turn.filter(|_| request.tasks.gang);
            if let Some(turn) = &mut request.turn {
                turn.again_ms = now_ms + PATIENCE_MS;
            }
        }
    }

    /// Chooses agents for a gang. If it has some already, it keeps them for a while. `None`: it has no room even on an idle
    /// cluster.
    fn keep_agents(
        &self,
        (framework, request): (FrameworkIndex, &Request),
        turn: Turn,
        before: Option<&GangHold>,
    ) -> Option<GangHold> {
        let now_ms = self.now_ms;
        let new_until_ms = now_ms.saturating_add(turn.hold_ms(self.options.gang_hold));
        let until_ms = before.map_or(new_until_ms, |before| before.until_ms);
        let choose = |among| self.agents_for_gang((framework, request), until_ms, among);
        let lasting = before.filter(|before| before.choice_ms > now_ms);
        let same = lasting.and_then(|it| Some((choose(Some(&it.agents))?, it.choice_ms)));
        let choice = same.or_else(|| Some((choose(None)?, now_ms + CHOICE_MS)));
        let ((agents, starts_ms), choice_ms) = choice?;
        // Tasks that began late must not delay the gang again and again.
        let promised_ms = before.and_then(|before| before.starts_ms);
        let earliest_ms = promised_ms.into_iter().chain(starts_ms).min();
        Some(GangHold {
            framework,
            request: request.tasks.name.clone(),
            agents,
            is_urgent: request.tasks.priority == Priority::High,
            starts_ms: earliest_ms,
            only: Overtakers::of(request),
            again_ms: until_ms.min(now_ms + PATIENCE_MS),
            choice_ms,
            until_ms,
        })
    }

    /// Returns the agents to keep for a gang until a time, and when it has room there. Prefers agents that become free
    /// earliest. `among`: the agents to choose from, or `None` for all. Returns `None` if the gang could not start there
    /// even if all other tasks on them ended.
    fn agents_for_gang(
        &self,
        (framework, request): (FrameworkIndex, &Request),
        until_ms: u64,
        among: Option<&BTreeSet<AgentIndex>>,
    ) -> Option<(BTreeSet<AgentIndex>, Option<u64>)> {
        let owner = self.frameworks.get(framework);
        let wanted = u64::from(request.at_once());
        let (top, all) = (top_of(&request.tasks.role), request.need.times(wanted));
        if !self.quotas.within_limit(&top).allow(&all) {
            return None;
        }
        let suits = |index: AgentIndex, agent: &Agent| {
            among.is_none_or(|among| among.contains(&index))
                && self.may_use(owner, request, agent)
                && request.most_alone((index, agent), self.now_ms) > 0
        };
        let mut openings = Vec::new();
        let agents = self.agents.iter();
        for (index, agent) in agents.filter(|(index, agent)| suits(*index, agent)) {
            // Agents whose tasks have no time limit may become free at any time.
            let rank = |it: &Opening| (it.at_ms.unwrap_or(until_ms), used_ppm(agent), index);
            let own = self.openings((owner, request), index, agent);
            openings.extend(own.map(|it| (rank(&it), it)));
        }
        openings.sort_by_key(|(rank, _)| *rank);
        let openings: Vec<Opening> = openings.into_iter().map(|(_, it)| it).collect();
        let seats = self.seats(request, openings.clone())?;
        let times = seats.iter().map(|(opening, _)| opening.at_ms);
        let starts_ms = times.collect::<Option<Vec<u64>>>().and_then(|it| it.into_iter().max());
        let mut chosen: BTreeSet<AgentIndex> = seats.iter().map(|(it, _)| it.agent).collect();
        let mut room: u64 = 0;
        for Opening { agent, tasks, .. } in &openings {
            if room >= wanted.saturating_mul(SPARE) {
                break;
            }
            room += tasks;
            chosen.insert(*agent);
        }
        if !self.quotas.is_empty() && request.tasks.priority != Priority::Low {
            let others = self.agents.iter().filter(|(_, agent)| agent.active);
            let others = others.map(|(index, _)| index);
            let others = others.filter(|index| among.is_none_or(|among| among.contains(index)));
            let more = openings.iter().map(|it| it.agent).chain(others);
            self.add_for_guarantees((&top, &all), &mut chosen, more)?;
        }
        Some((chosen, starts_ms))
    }

    /// Adds agents to the `chosen` ones, which are kept for a gang, until the end of the tasks there frees enough for the
    /// gang (`all`) and for the guarantees of other roles. `None`: there are not enough agents.
    fn add_for_guarantees(
        &self,
        (role, all): (&Role, &ResourceQuantities),
        chosen: &mut BTreeSet<AgentIndex>,
        mut more: impl Iterator<Item = AgentIndex>,
    ) -> Option<()> {
        let mut forecast = self.quotas.forecast();
        for index in chosen.iter() {
            forecast.end_tasks(*index, self.agents.get(*index));
        }
        while !forecast.unguaranteed(role).allow(all) {
            // Several at a time, because each check sums up the guarantees of all roles.
            let several = chosen.len() / 8 + 1;
            let added = more.by_ref().filter(|index| chosen.insert(*index));
            let added: Vec<AgentIndex> = added.take(several).collect();
            if added.is_empty() {
                return None;
            }
            for index in added {
                forecast.end_tasks(index, self.agents.get(index));
            }
        }
        Some(())
    }

    /// Returns how many tasks of a gang have room on an agent now, how many more when tasks with a time limit have ended, and
    /// how many more in all that it can [wait for](Request::attainable).
    fn openings(
        &self,
        (owner, request): (&Framework, &Request),
        index: AgentIndex,
        agent: &Agent,
    ) -> impl Iterator<Item = Opening> {
        let (most, tasks) = (request.most_together(agent), &request.tasks);
        let fit = |free: &Resources| {
            let usable = usable(owner, &tasks.role, free);
            u64::from(tasks.fit(&usable, most).0)
        };
        let later = agent.free_later();
        let later_ms = later.as_ref().map_or(self.now_ms, |(at_ms, _)| *at_ms);
        let is_up_later = !agent.goes_down_within(tasks.time_limit, later_ms.max(self.now_ms));
        let later = later.map(|(at_ms, free)| (Some(at_ms.max(self.now_ms)), fit(&free)));
        let now = (Some(self.now_ms), fit(&agent.free));
        let attainable = fit(&request.attainable(agent));
        let steps = [Some(now), later, Some((None, attainable))];
        let steps = steps.into_iter().flatten();
        let mut before = 0;
        steps.take(if is_up_later { 3 } else { 1 }).filter_map(move |(at_ms, all)| {
            let tasks = all.saturating_sub(before);
            before += tasks;
            (tasks > 0).then_some(Opening { at_ms, agent: index, tasks })
        })
    }

    /// Returns where all tasks of a gang can run together, in the order of the openings. `None`: they do not fit.
    fn seats(&self, request: &Request, openings: Vec<Opening>) -> Option<Vec<Seat>> {
        let mut groups = vec![openings];
        let constraints = request.tasks.constraints.iter();
        let clusters =
            constraints.filter(|it| it.operator() == Operator::Cluster && it.is_of_siblings());
        for cluster in clusters {
            let divided = groups.into_iter().flat_map(|it| self.by_value(cluster, it));
            groups = divided.collect();
        }
        groups.iter().find_map(|group| self.fill(request, group))
    }

    /// Divides openings by the value that a constraint requires tasks to share, for example by rack.
    fn by_value(&self, constraint: &Constraint, openings: Vec<Opening>) -> Vec<Vec<Opening>> {
        let mut places: BTreeMap<String, usize> = BTreeMap::new();
        let mut groups: Vec<Vec<Opening>> = Vec::new();
        for opening in openings {
            let agent = self.agents.get(opening.agent).properties();
            for value in values_of(constraint, agent) {
                let place = *places.entry(value).or_insert(groups.len());
                match groups.get_mut(place) {
                    Some(group) => group.push(opening),
                    None => groups.push(vec![opening]),
                }
            }
        }
        groups
    }

    /// Gives the tasks of a gang to the first openings that constraints allow. `None`: they do not fit.
    fn fill(&self, request: &Request, openings: &[Opening]) -> Option<Vec<Seat>> {
        let mut left = u64::from(request.at_once());
        if openings.iter().map(|it| it.tasks).sum::<u64>() < left {
            return None;
        }
        let mut seats: Vec<Seat> = openings.iter().map(|opening| (*opening, 0)).collect();
        let mut others = request.others();
        let mut has_more = true;
        // An even spread allows further tasks on an agent after the others have got theirs.
        while std::mem::take(&mut has_more) {
            for (opening, taken) in seats.iter_mut().filter(|(it, taken)| *taken < it.tasks) {
                if left == 0 {
                    break;
                }
                let agent = self.agents.get(opening.agent).properties();
                let allowed = others.iter().map(|(it, others)| it.room_on(agent, others));
                let allowed = allowed.min().map_or(u64::MAX, u64::from);
                let tasks = left.min(allowed).min(opening.tasks - *taken);
                if tasks == 0 {
                    continue;
                }
                for (constraint, others) in &mut others {
                    others.add_on(constraint, agent, tasks as usize);
                }
                *taken += tasks;
                left -= tasks;
                has_more = left > 0;
            }
        }
        seats.retain(|(_, taken)| *taken > 0);
        (left == 0).then_some(seats)
    }
}

/// Returns the resources that can be offered for tasks of a framework in a role.
fn usable(owner: &Framework, role: &Role, free: &Resources) -> Resources {
    free.filter(|resource| {
        let is_plain = !resource.revocable && !resource.shared;
        let is_known = owner.takes.refined || !resource.has_refined_reservation();
        is_plain && is_known && resource.is_allocatable_to(role)
    })
}

/// Returns the values of the field of a constraint on an agent.
fn values_of(constraint: &Constraint, agent: AgentProperties<'_>) -> BTreeSet<String> {
    match constraint.field() {
        "@agent" => BTreeSet::from([agent.id.to_string()]),
        "hostname" | "@hostname" => BTreeSet::from([agent.hostname.to_owned()]),
        name => {
            let values = agent.attributes.get_all(name);
            values.map(ToString::to_string).collect()
        }
    }
}

/// Returns the used part of the cpus or of the memory of an agent, whichever is larger, in parts per million.
fn used_ppm(agent: &Agent) -> u64 {
    let part = |name: &ResourceName| {
        let total = agent.total.scalar(name);
        let used = total - agent.free.scalar(name);
        used.thousandths().saturating_mul(1_000_000) / total.thousandths().max(1)
    };
    part(&ResourceName::CPUS).max(part(&ResourceName::MEM))
}
