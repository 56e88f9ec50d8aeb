//! Explains why the tasks of a request wait: who is ahead, and which agents are excluded by what. Pure.

use std::collections::BTreeMap;

use allocator::{AgentCheck, KeptRoom, Obstacle, Outlook, top_of};
use api::explain::{Closest, Explanation, Reason};
use small_code::{SortIndirect as _, SortedMap, SortedSet};
use types::{Constraint, FrameworkId, Quota, ResourceQuantities, Role, Scalar};
use types::{TaskId, TaskRequest};

use super::words::{self, amount, amounts, count, demand, duration, excluded, full, host, joined};
use super::words::{number, too_small, verb};

/// Maximum number of reasons in a summary.
const SUMMED_UP: usize = 3;
/// Maximum number of agents or frameworks that are named.
pub(super) const NAMED: usize = 3;

/// Everything that decides about a request.
#[derive(Debug)]
pub(super) struct Facts {
    pub(super) framework_id: FrameworkId,
    pub(super) framework: String,
    pub(super) request: TaskRequest,
    /// Number of its tasks that run.
    pub(super) running: u64,
    pub(super) agents: Vec<AgentFacts>,
    /// Result of the allocator, without its agents.
    pub(super) outlook: Outlook,
    /// Names of the first requests ahead of it that the viewer may see.
    pub(super) ahead: Vec<String>,
    /// The tasks whose end would make room, as far as the viewer may see them.
    pub(super) in_the_way: SortedMap<(FrameworkId, TaskId), SeenTask>,
    /// Time after which unanswered offers are taken back, in milliseconds.
    pub(super) answer_ms: u64,
    /// First-level role of the request, if the tasks would exceed its limit.
    pub(super) limit: Option<Role>,
    /// The quotas that the viewer may see.
    pub(super) quotas: BTreeMap<Role, Quota>,
    /// True while the master waits for agents of its predecessor, and offers nothing.
    pub(super) is_starting: bool,
    pub(super) now_ms: u64,
}

/// A task that the viewer may see.
#[derive(Debug, Clone)]
pub(super) struct SeenTask {
    /// The name that its scheduler shows. `None`: its id.
    pub(super) title: Option<String>,
    /// The group of the apps of the program that has started it. `None`: it has another scheduler.
    pub(super) program: Option<String>,
    pub(super) role: Role,
}

/// An agent, as a request sees it.
#[derive(Debug, Clone)]
pub(super) struct AgentFacts {
    pub(super) hostname: String,
    pub(super) check: AgentCheck,
    /// Why the agent gets no tasks. `None`: it can get tasks.
    pub(super) closed: Option<Closed>,
    /// The user that runs all its tasks. `None`: tasks choose their user.
    pub(super) only_user: Option<String>,
    /// Amounts of the agent that the role can use, with its ports.
    pub(super) total: ResourceQuantities,
    /// The part of them that no task uses.
    pub(super) unused: ResourceQuantities,
    /// Names of frameworks with open offers of the agent.
    pub(super) offered_to: Vec<String>,
    /// The request for which the agent, or a part of it, is kept.
    pub(super) held_for: Option<String>,
    /// Room that is kept for replacements. It is a part of `unused`.
    pub(super) kept: Vec<KeptRoom>,
}

/// Why an agent gets no tasks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Closed {
    Draining,
    Deactivated,
    Disconnected,
    Unreachable,
    /// Its machine has this problem.
    Problem(String),
}

/// The most lasting reason why an agent does not get a task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Why {
    Closed(Closed),
    User(String),
    Constraint(Option<usize>),
    Gpus,
    Region,
    Reserved,
    TooSmall,
    Limit,
    Guaranteed,
    Maintenance,
    Full,
    Offered,
    Held,
    Kept,
    Declined,
}

impl Why {
    fn code(&self) -> &'static str {
        match self {
            Why::Closed(_) => "CLOSED",
            Why::User(_) => "USER",
            Why::Constraint(_) => "CONSTRAINT",
            Why::Gpus => "GPUS",
            Why::Region => "REGION",
            Why::Reserved => "RESERVED",
            Why::TooSmall => "TOO_SMALL",
            Why::Limit => "QUOTA_LIMIT",
            Why::Guaranteed => "GUARANTEED",
            Why::Maintenance => "MAINTENANCE",
            Why::Full => "FULL",
            Why::Offered => "OFFERED",
            Why::Held | Why::Kept => "HELD",
            Why::Declined => "DECLINED",
        }
    }
}

impl AgentFacts {
    /// Returns everything that keeps a task from the agent. Empty: it has room.
    fn whys(&self, need: &ResourceQuantities) -> SortedSet<Why> {
        let mut whys = SortedSet::new();
        whys.extend(self.closed.clone().map(Why::Closed));
        for obstacle in &self.check.obstacles {
            whys.insert(match obstacle {
                Obstacle::Inactive if self.closed.is_some() => continue,
                Obstacle::Inactive => Why::Closed(Closed::Disconnected),
                Obstacle::Gpus => Why::Gpus,
                Obstacle::Region => Why::Region,
                Obstacle::Constraint(index) => Why::Constraint(*index),
                Obstacle::Reserved => Why::Reserved,
                Obstacle::TooSmall => Why::TooSmall,
                Obstacle::Full if self.needs_kept_room(need) => Why::Kept,
                Obstacle::Full if self.unused.contains(need) => Why::Offered,
                Obstacle::Full => Why::Full,
                Obstacle::User => Why::User(self.only_user.clone().unwrap_or_default()),
                Obstacle::Booked => Why::Held,
                Obstacle::Limit => Why::Limit,
                Obstacle::Guaranteed => Why::Guaranteed,
                Obstacle::Maintenance => Why::Maintenance,
                Obstacle::Declined(_) => Why::Declined,
            });
        }
        whys
    }

    /// Returns whether a task fits into the unused resources only together with the kept room.
    fn needs_kept_room(&self, need: &ResourceQuantities) -> bool {
        let mut rest = self.unused.clone();
        self.kept.iter().for_each(|room| rest -= &super::usable(&room.resources, &room.role));
        self.unused.contains(need) && !rest.contains(need)
    }

    /// Returns the maximum time for which room is still kept, in milliseconds. `None`: that is not the only obstacle.
    pub(super) fn only_kept_ms(&self, need: &ResourceQuantities) -> Option<u64> {
        let left_ms = self.kept.iter().map(|room| room.left_ms).max();
        left_ms.filter(|_| self.whys(need).iter().eq([&Why::Kept]))
    }

    /// Returns whether only open offers keep a task from the agent.
    pub(super) fn is_only_offered(&self, need: &ResourceQuantities) -> bool {
        self.whys(need).iter().eq([&Why::Offered])
    }

    /// Returns what a task lacks here.
    fn lacks(&self, need: &ResourceQuantities) -> ResourceQuantities {
        let mut lacks = need.clone();
        lacks -= &self.unused;
        lacks
    }
}

/// Returns the amounts that have to be available at once for a request: those of one task, or of all tasks of a gang.
pub(super) fn at_once(request: &TaskRequest) -> ResourceQuantities {
    let tasks = if request.gang { request.count } else { 1 };
    request.amounts().times(tasks.into())
}

impl Facts {
    /// Adds the room that is kept for replacements to its agents.
    pub(super) fn with_kept(mut self, kept: &[KeptRoom]) -> Self {
        let mut by_agent: SortedMap<_, Vec<KeptRoom>> = SortedMap::new();
        for room in kept {
            by_agent.entry(room.agent.clone()).or_default().push(room.clone());
        }
        for agent in &mut self.agents {
            agent.kept = by_agent.remove(&agent.check.agent).unwrap_or_default();
        }
        self
    }

    /// Returns the constraints as users know them: with the hostname of an agent instead of its id, if it is known.
    fn constraints(&self) -> Vec<Constraint> {
        let with_host = |constraint: &Constraint| {
            let id = words::agent_of(constraint)?;
            let mut agents = self.agents.iter();
            let agent = agents.find(|it| it.check.agent.as_str() == id);
            let host = agent.map_or_else(|| format!("agent {id}"), |it| it.hostname.clone());
            Constraint::new("hostname", "IS", Some(&host)).ok()
        };
        let constraints = self.request.constraints.iter();
        constraints.map(|it| with_host(it).unwrap_or_else(|| it.clone())).collect()
    }
}

/// Agents that are excluded by the same reason.
struct Group<'a> {
    why: Why,
    agents: Vec<&'a AgentFacts>,
}

impl Group<'_> {
    /// Returns whether one of the agents runs on a machine.
    fn is_on(&self, host: Option<String>) -> bool {
        let mut agents = self.agents.iter();
        host.is_some_and(|host| agents.any(|agent| agent.hostname == host))
    }
}

/// Explains why the tasks of a request wait.
pub(super) fn explain(facts: &Facts) -> Explanation {
    let request = &facts.request;
    let need = request.amounts();
    let all = facts.agents.iter().map(|agent| (agent, agent.whys(&need)));
    let all: Vec<(&AgentFacts, SortedSet<Why>)> = all.collect();
    let mut groups: SortedMap<Why, Vec<&AgentFacts>> = SortedMap::new();
    for (agent, whys) in &all {
        // `of_request` reports the limit, once for the whole request.
        let mut others = whys.iter().filter(|why| **why != Why::Limit);
        if let Some(first) = others.next().or(whys.first()) {
            groups.entry(first.clone()).or_default().push(agent);
        }
    }
    let groups = groups.into_iter();
    let mut groups: Vec<Group<'_>> = groups.map(|(why, agents)| Group { why, agents }).collect();
    groups.sort_indirect_by_key(|group| std::cmp::Reverse(group.agents.len()));
    let agents_with_room = all.iter().filter(|(_, whys)| whys.is_empty()).count() as u64;
    let outlook = &facts.outlook;
    let is_excluded = !outlook.is_too_large && !outlook.quotas.most.allow(&at_once(request));
    let is_any_open = facts.agents.iter().any(|agent| agent.closed.is_none());
    let impossible = is_any_open && (outlook.is_too_large || is_excluded);
    let booking = outlook.booking.as_ref().filter(|it| it.is_booked && !it.agents.is_empty());
    let mut explanation = Explanation {
        name: request.name.clone(),
        framework_id: Some(facts.framework_id.clone()),
        framework: facts.framework.clone(),
        role: Some(request.role.clone()),
        running: facts.running,
        waiting: request.count.into(),
        waiting_since_ms: request.since_ms,
        need: need.clone(),
        constraints: request.constraints.iter().map(ToString::to_string).collect(),
        agents: facts.agents.len() as u64,
        agents_with_room,
        impossible,
        place: outlook.place.filter(|_| !impossible),
        booked_agents: booking.map_or(0, |it| it.agents.len() as u64),
        starts_by_ms: booking.and_then(|it| Some(facts.now_ms.saturating_add(it.within_ms?))),
        state: state(facts) + &place(facts).filter(|_| !impossible).unwrap_or_default(),
        ..Explanation::default()
    };
    if let Some(reason) = of_request(facts, &all, is_excluded) {
        explanation.summary.clone_from(&reason.text);
        explanation.reasons.push(reason);
        if request.waits_for.is_some() || facts.agents.is_empty() || facts.is_starting {
            return explanation;
        }
    }
    let reasons = groups.iter().filter(|group| group.why != Why::Limit);
    let constraints = facts.constraints();
    let reasons = reasons.map(|group| reason(group, request, &constraints, &need));
    explanation.reasons.extend(reasons);
    let mut needs = needs(&constraints, &need);
    let is_known = |host: String| facts.agents.iter().any(|it| it.hostname == host);
    let is_missing = !constraints.iter().filter_map(host).all(is_known);
    if is_missing {
        needs.push_str(", but this agent is not registered");
    }
    if explanation.summary.is_empty() {
        explanation.summary = match agents_with_room {
            0 if is_missing => needs.clone(),
            0 => sum_up(&needs, &explanation),
            _ => format!("{needs}, and will be offered room"),
        };
    }
    let concerns_all = explanation.reasons.iter().any(|it| it.agents == 0);
    if outlook.is_in_vain && !impossible {
        explanation.reasons.push(Reason {
            code: "NOT_PREEMPTIBLE".to_owned(),
            text: "stopping preemptible tasks would not make room either".to_owned(),
            ..Reason::default()
        });
    }
    let agents = count(explanation.agents, "agent");
    explanation.introduction = match agents_with_room {
        0 if explanation.agents == 1 => format!("Each task {needs}. The only agent has no room:"),
        0 => format!("Each task {needs}. None of the {agents} has room:"),
        with_room => format!(
            "Each task {needs}. {with_room} of {agents} {} room, {}",
            verb(with_room, "has", "have"),
            if concerns_all {
                "but:"
            } else if with_room < explanation.agents {
                "and will be offered. The others:"
            } else {
                "and will be offered."
            }
        ),
    };
    explanation.remedies = super::remedies::describe(facts, &constraints);
    explanation
}

/// Returns the state in one sentence.
fn state(facts: &Facts) -> String {
    let (running, waiting) = (facts.running, u64::from(facts.request.count));
    let since_ms = facts.request.since_ms.unwrap_or(facts.now_ms);
    let time = duration(facts.now_ms.saturating_sub(since_ms));
    let have = verb(waiting, "has", "have");
    match running {
        0 => format!("{} {have} been waiting for {time}.", count(waiting, "task")),
        _ => format!(
            "{running} of {} are running, {waiting} {have} been waiting for {time}.",
            count(running + waiting, "task")
        ),
    }
}

/// Returns sentences about the place in line, and the booking. `None`: nothing is ahead or booked.
pub(super) fn place(facts: &Facts) -> Option<String> {
    let booking = facts.outlook.booking.as_ref().filter(|it| it.is_booked);
    if let Some(agents) = booking.map(|it| it.agents.len() as u64).filter(|it| *it > 0) {
        let within =
            booking?.within_ms.map(|it| format!(", and free within {}", words::at_most(it)));
        let (agents, are) = (count(agents, "agent"), verb(agents, "is", "are"));
        return Some(format!(" {agents} {are} booked{}.", within.unwrap_or_default()));
    }
    let place = facts.outlook.place.filter(|place| *place > 1)?;
    let others = place - 1 - facts.ahead.len() as u64;
    let others = (others > 0).then(|| count(others, "other request"));
    let ahead: Vec<String> = facts.ahead.iter().cloned().chain(others).collect();
    Some(format!(" Place {place} in line, behind {}.", joined(&ahead)))
}

/// Returns what each task needs: `needs 8 cpus on an agent with gpu = a100`.
fn needs(constraints: &[Constraint], need: &ResourceQuantities) -> String {
    let demands: Vec<String> = constraints.iter().filter_map(demand).collect();
    let place = match (constraints.iter().find_map(host), demands.is_empty()) {
        (None, true) => String::new(),
        (None, false) => format!(" on an agent with {}", joined(&demands)),
        (Some(host), true) => format!(" on {host}"),
        (Some(host), false) => format!(" on {host} with {}", joined(&demands)),
    };
    format!("needs {}{place}", amounts(need))
}

/// Returns a reason that concerns all agents. `is_excluded`: quotas never allow the tasks.
fn of_request(
    facts: &Facts,
    all: &[(&AgentFacts, SortedSet<Why>)],
    is_excluded: bool,
) -> Option<Reason> {
    let request = &facts.request;
    let reason = |code: &str, text: String| {
        let code = code.to_owned();
        Some(Reason { code, text, ..Reason::default() })
    };
    if let Some(other) = &request.waits_for {
        return reason("WAITS_FOR", format!("waits for {other}"));
    }
    if facts.is_starting {
        let text = "the master has just started, and waits for the agents of the cluster";
        return reason("MASTER_STARTING", text.to_owned());
    }
    if facts.agents.is_empty() {
        let text = "no agent is registered: start one with `tepui agent`";
        return reason("NO_AGENTS", text.to_owned());
    }
    if !facts.outlook.stopping.is_empty() {
        return reason("PREEMPTING", preempting(facts));
    }
    if let Some(limit) = &facts.limit {
        let only = |(_, whys): &&(_, SortedSet<Why>)| whys.iter().eq([&Why::Limit]);
        let only = all.iter().filter(only).count() as u64;
        return reason("QUOTA_LIMIT", limit_text(facts, limit, only));
    }
    if is_excluded {
        return reason("GUARANTEED", guaranteed_text(facts));
    }
    let owed = &facts.outlook.quotas.owed;
    if !owed.is_empty() {
        let owed = amounts(owed);
        let text = format!("other roles are guaranteed {owed} more than are free, and come first");
        return reason("GUARANTEED", text);
    }
    if request.gang {
        let (room, wanted) = (u64::from(facts.outlook.room_together), u64::from(request.count));
        if room < wanted {
            let text = format!(
                "there is room for {room} of {}, and they start together",
                count(wanted, "task")
            );
            let booking = facts.outlook.booking.as_ref();
            let text = match booking.map_or(0, |it| it.agents.len() as u64) {
                0 => text,
                kept if booking.is_some_and(|it| !it.is_booked) => format!(
                    "{text}; {} would be kept for them, except from tasks that get ahead in line",
                    count(kept, "agent")
                ),
                kept => format!(
                    "{text}; {} {} kept for them until then",
                    count(kept, "agent"),
                    verb(kept, "is", "are")
                ),
            };
            return reason("GANG", text);
        }
    }
    None
}

/// Returns for how many tasks room is being made, and where.
fn preempting(facts: &Facts) -> String {
    let rooms = &facts.outlook.stopping;
    let tasks = rooms.iter().map(|(_, tasks)| u64::from(*tasks)).sum();
    let ids = rooms.iter().map(|(agent, _)| agent).collect::<SortedSet<_>>();
    let agents = facts.agents.iter().filter(|agent| ids.contains(&agent.check.agent));
    let hosts = agents.map(|agent| &agent.hostname).collect::<SortedSet<_>>();
    let hosts: Vec<String> = match hosts.len() {
        0..=NAMED => hosts.into_iter().cloned().collect(),
        more => vec![count(more as u64, "machine")],
    };
    format!(
        "preemptible tasks are being stopped, which makes room for {} on {}",
        count(tasks, "task"),
        joined(&hosts)
    )
}

/// Says how much of its limit a role uses. `only`: number of agents that would have room without the limit.
fn limit_text(facts: &Facts, role: &Role, only: u64) -> String {
    let (quotas, needed) = (&facts.outlook.quotas, at_once(&facts.request));
    let is_reached = |name: &types::ResourceName| {
        let left = quotas.within_limit.get(name);
        left.is_some_and(|left| needed.get(name) > left)
    };
    let limits = facts.quotas.get(role).into_iter().flat_map(|quota| quota.limits.iter());
    let mut reached = limits.filter(|(name, _)| is_reached(name));
    let Some((name, most)) = reached.next() else {
        return format!("the role {role} has reached its limit");
    };
    let (used, limit) = (number(name, quotas.consumed.get(name)), amount(name, most));
    let mut reached = format!("the role {role} uses {used} of its limit of {limit}");
    let kept = facts.agents.iter().flat_map(|it| &it.kept).filter(|it| top_of(&it.role) == *role);
    let kept = kept.fold(Scalar::ZERO, |sum, room| sum + room.resources.scalar(name));
    if !kept.is_zero() {
        reached =
            format!("{reached}, including {} for replacements of ended tasks", number(name, kept));
    }
    let is_larger = needed.get(name) > most;
    let needed = number(name, needed.get(name));
    match only {
        _ if is_larger && facts.request.gang => format!(
            "the tasks need {needed} together, and so can never start within the limit of {limit} of the role {role}"
        ),
        _ if facts.request.gang => format!("{reached}, and the tasks need {needed} together"),
        _ if is_larger || only == 0 => format!("{reached}, and a task needs {needed}"),
        _ => format!(
            "{reached}, and a task needs {needed}; without the limit, {} would have room",
            count(only, "agent")
        ),
    }
}

/// Says that the guarantees of other roles leave too little, even if no other tasks run.
fn guaranteed_text(facts: &Facts) -> String {
    let needed = at_once(&facts.request);
    let mut most = facts.outlook.quotas.most.iter();
    let (needed, most) = match most.find(|(name, most)| needed.get(name) > *most) {
        Some((name, most)) if most.is_zero() => (amount(name, needed.get(name)), "nothing".into()),
        Some((name, most)) => (amount(name, needed.get(name)), amount(name, most)),
        None => (amounts(&needed), "less".to_owned()),
    };
    let needs = if facts.request.gang {
        format!("the tasks need {needed} together")
    } else {
        format!("a task needs {needed}")
    };
    format!("{needs}, but the guarantees of other roles leave {most}")
}

/// Describes agents that are excluded by the same reason.
fn reason(
    group: &Group<'_>,
    request: &TaskRequest,
    constraints: &[Constraint],
    need: &ResourceQuantities,
) -> Reason {
    let agents = group.agents.len() as u64;
    let (are, have) = (verb(agents, "is", "are"), verb(agents, "has", "have"));
    let mut reason = Reason { code: group.why.code().to_owned(), agents, ..Reason::default() };
    reason.text = match &group.why {
        Why::Closed(Closed::Draining) => format!("{are} being drained"),
        Why::Closed(Closed::Deactivated) => format!("{are} deactivated"),
        Why::Closed(Closed::Disconnected) => format!("{are} disconnected"),
        Why::Closed(Closed::Unreachable) => format!("{are} unreachable"),
        Why::Closed(Closed::Problem(problem)) => format!("cannot run tasks: {problem}"),
        Why::User(user) => {
            format!(
                "{} all tasks as {user}, which is not allowed here",
                verb(agents, "runs", "run")
            )
        }
        Why::Constraint(Some(index)) => match constraints.get(*index) {
            Some(constraint) if group.is_on(host(constraint)) => {
                verb(agents, "is another agent on that machine", "are other agents on that machine")
                    .to_owned()
            }
            Some(constraint) => {
                reason.constraint = request.constraints.get(*index).map(ToString::to_string);
                excluded(constraint, agents)
            }
            None => format!("{are} excluded by a constraint"),
        },
        Why::Constraint(None) => {
            format!("{are} excluded by the offer constraints of the framework")
        }
        Why::Gpus => format!("{have} GPUs, and {are} kept for tasks that use them"),
        Why::Region => format!("{are} in another region"),
        Why::Reserved => format!("{are} reserved for other roles or tasks"),
        Why::TooSmall => {
            let largest =
                group.agents.iter().max_by_key(|agent| percent_available(&agent.total, need));
            reason.largest = largest.map(|agent| agent.total.clone()).unwrap_or_default();
            too_small(&reason.largest, need, agents)
        }
        Why::Limit => format!("{are} not offered to the role"),
        Why::Guaranteed => format!("{are} needed for the guarantees of other roles"),
        Why::Maintenance => format!(
            "{} down for maintenance before such a task would end",
            verb(agents, "goes", "go")
        ),
        Why::Full => {
            let closest =
                group.agents.iter().max_by_key(|agent| percent_available(&agent.unused, need));
            let closest = closest.map(|agent| Closest {
                hostname: agent.hostname.clone(),
                lacks: agent.lacks(need),
            });
            reason.closest.clone_from(&closest);
            full(&closest.unwrap_or_default(), agents)
        }
        Why::Offered => {
            let names = group.agents.iter().flat_map(|agent| &agent.offered_to);
            let names = names.collect::<SortedSet<_>>();
            reason.frameworks = names.into_iter().cloned().collect();
            match reason.frameworks.as_slice() {
                [] => format!("{have} room, which is reserved for another offer"),
                names => {
                    let names = &names[..names.len().min(NAMED)];
                    format!("{are} offered to {}", joined(names))
                }
            }
        }
        Why::Held => format!("{are} kept for {}, which is ahead in line", holders(group)),
        Why::Kept => {
            format!("{} room for the replacement of an ended task", verb(agents, "keeps", "keep"))
        }
        Why::Declined => {
            let obstacles = group.agents.iter().flat_map(|it| &it.check.obstacles);
            let further_ms = obstacles.filter_map(|obstacle| match obstacle {
                Obstacle::Declined(further_ms) => Some(*further_ms),
                _ => None,
            });
            format!(
                "{} declined by the framework, although there is room; the next offer follows in {}",
                verb(agents, "was", "were"),
                duration(further_ms.min().unwrap_or(0))
            )
        }
    };
    reason
}

/// Returns the names of the requests for which agents are kept.
fn holders(group: &Group<'_>) -> String {
    let names = group.agents.iter().filter_map(|it| it.held_for.as_ref());
    let names = names.collect::<SortedSet<_>>();
    let names: Vec<String> = names.into_iter().take(NAMED).cloned().collect();
    joined(&names)
}

/// Returns the smallest part of a need that is available, in percent.
fn percent_available(there: &ResourceQuantities, need: &ResourceQuantities) -> u64 {
    let percent = |(name, wanted): (&types::ResourceName, Scalar)| {
        there.get(name).thousandths().saturating_mul(100) / wanted.thousandths().max(1)
    };
    need.iter().map(percent).min().unwrap_or(100).min(100)
}

/// Returns what a task needs, and the reasons that exclude most agents, in one line.
fn sum_up(needs: &str, explanation: &Explanation) -> String {
    let reasons = explanation.reasons.iter().take(SUMMED_UP).enumerate();
    let reasons = reasons.map(|(index, reason)| match (index, reason.agents) {
        (0, 1) if explanation.agents == 1 => format!("the only agent {}", reason.text),
        (0, agents) => format!("{} {}", count(agents, "agent"), reason.text),
        (_, agents) => format!("{agents} {}", reason.text),
    });
    let reasons: Vec<String> = reasons.collect();
    format!("{needs}, but {}", reasons.join(", "))
}
