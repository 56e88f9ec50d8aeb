//! Finds single changes that would give a waiting task room, or all tasks of a gang. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::explain::Remedy;
use types::{Constraint, Priority, Quota, ResourceLimits, ResourceQuantities, Role, Scalar};

use super::request::{AgentFacts, Closed, Facts, Why, at_once, is_worthwhile, percent_available};
use super::words::{amounts, count, demand, duration, host, is_written, joined, verb};

/// Minimum time limit that is suggested, in milliseconds.
const TIME_MIN_MS: u64 = 60_000;

/// Agents that are excluded for a single reason, by that reason. They would have room without it.
struct Single<'a>(BTreeMap<&'a Why, Vec<&'a AgentFacts>>);

impl<'a> Single<'a> {
    fn new(facts: &Facts, all: &'a [(&'a AgentFacts, BTreeSet<Why>)]) -> Self {
        let mut single: BTreeMap<&Why, Vec<&AgentFacts>> = BTreeMap::new();
        for (agent, whys) in all.iter().filter(|(_, whys)| whys.len() == 1) {
            for why in whys {
                single.entry(why).or_default().push(agent);
            }
        }
        if facts.request.gang {
            let free = all.iter().filter(|(_, whys)| whys.is_empty());
            let free: u64 = free.map(|(agent, _)| u64::from(agent.check.room)).sum();
            let missing = u64::from(facts.request.count).saturating_sub(free);
            single.retain(|why, agents| {
                let fits = agents.iter().map(|agent| u64::from(agent.check.fits));
                let more = match why {
                    Why::Closed(_) => fits.max().unwrap_or(0), // one agent is named
                    _ => fits.sum(),
                };
                more >= missing
            });
        }
        Self(single)
    }

    fn of(&self, why: &Why) -> &[&'a AgentFacts] {
        self.0.get(why).map_or(&[], Vec::as_slice)
    }
}

/// Returns the changes that would help, each on its own. `is_excluded`: quotas never allow the tasks.
pub(super) fn find(
    facts: &Facts,
    constraints: &[Constraint],
    all: &[(&AgentFacts, BTreeSet<Why>)],
    is_excluded: bool,
) -> Vec<Remedy> {
    let single = Single::new(facts, all);
    let mut found = vec![
        ("RAISE_LIMIT", raise_limit(facts, &single, is_excluded)),
        ("STOP_OTHERS", stop_others(facts, &single)),
        ("WAIT", wait(facts, &single)),
        ("WAIT", wait_for_answer(facts, &single)),
        ("TIME_LIMIT", time_limit(facts, &single)),
        ("URGENT", urgent(facts, &single)),
        ("PREEMPTIBLE", preemptible(facts, &single, is_excluded)),
        ("LOWER_GUARANTEE", lower_guarantee(facts, &single, is_excluded)),
        ("SMALLER_TASKS", smaller(facts, all)),
        ("FEWER_TASKS", fewer(facts)),
        ("USE_GPUS", use_gpus(&single)),
        ("ACTIVATE_AGENT", activate(&single)),
    ];
    for (index, constraint) in facts.request.constraints.iter().enumerate() {
        let agents = single.of(&Why::Constraint(Some(index))).len() as u64;
        let agents = count(agents, "agent");
        let text = format!("Without the constraint {constraint}, {agents} would have room.");
        let helps = is_written(constraint) && !single.of(&Why::Constraint(Some(index))).is_empty();
        found.push(("DROP_CONSTRAINT", helps.then_some(text)));
    }
    if found.iter().all(|(_, text)| text.is_none()) {
        found.push(other_agents(facts, constraints, all));
    }
    let found = found.into_iter().filter_map(|(code, text)| {
        let code = code.to_owned();
        text.map(|text| Remedy { code, text })
    });
    found.collect()
}

/// Returns what else has to happen if the change of a quota is not enough. `agents`: those with room after the change.
fn further(agents: &[&AgentFacts]) -> &'static str {
    if agents.is_empty() { ", and the end of other tasks" } else { "" }
}

/// Returns the command that raises the limit of the role by what is needed. On a full cluster, a higher limit only helps
/// tasks that could never start without it.
fn raise_limit(facts: &Facts, single: &Single<'_>, is_excluded: bool) -> Option<String> {
    let limit = facts.limit.as_ref()?;
    let limited = single.of(&Why::Limit);
    if limited.is_empty() && !is_excluded {
        return None;
    }
    let (role, further) = (&limit.role, further(limited));
    let Some(quota) = &limit.quota else {
        return Some(format!(
            "A higher limit{further}: an operator can set that of the role {role}."
        ));
    };
    let needed = at_once(&facts.request);
    let raised = quota.limits.iter().map(|(name, most)| {
        let wanted = facts.quotas.consumed.get(name) + needed.get(name);
        (name.clone(), most.max(wanted))
    });
    let limits = raised.fold(ResourceLimits::new(), |all, (name, most)| all.with(name, most));
    let quota = Quota { limits, ..quota.clone() };
    let command = command(role, &quota);
    Some(format!("A higher limit{further}: {command}"))
}

/// Names the framework that uses most of a limit, if the end of its tasks would be enough.
fn stop_others(facts: &Facts, single: &Single<'_>) -> Option<String> {
    let limit = facts.limit.as_ref()?;
    let (framework, used) = limit.largest_user.as_ref()?;
    let needed = at_once(&facts.request);
    let mut left = facts.quotas.within_limit.iter();
    let is_enough = left.all(|(name, left)| used.get(name) >= needed.get(name) - left);
    let (role, used) = (&limit.role, amounts(used));
    let text = format!("Stopping other work in the role {role}: {framework} uses {used}.");
    (is_enough && !single.of(&Why::Limit).is_empty()).then_some(text)
}

/// Names a task whose end would make room, or an agent with several such tasks.
fn wait(facts: &Facts, single: &Single<'_>) -> Option<String> {
    let (need, quotas) = (facts.request.amounts(), &facts.quotas);
    // What is free there may be guaranteed to other roles.
    let is_usable = |agent: &&&AgentFacts| {
        let mut unguaranteed = quotas.unguaranteed.iter();
        unguaranteed.all(|(name, left)| left >= agent.unused.get(name).min(need.get(name)))
    };
    let full = single.of(&Why::Full).iter().filter(is_usable);
    let full: Vec<&&AgentFacts> = full.collect();
    let blocked = full.iter();
    let mut blocked = blocked.filter_map(|it| Some((&it.hostname, it.blocked_by.as_ref()?)));
    let text = match blocked.next() {
        Some((host, task)) => format!("when {task} on {host} ends"),
        None => {
            let closest =
                full.iter().max_by_key(|agent| percent_available(&agent.unused, &need))?;
            format!("when several tasks on {} have ended", closest.hostname)
        }
    };
    let is_enough = facts.owed().is_empty();
    is_enough.then(|| format!("Waiting: {text}, a task has room."))
}

fn wait_for_answer(facts: &Facts, single: &Single<'_>) -> Option<String> {
    let mut names = single.of(&Why::Offered).iter().flat_map(|it| &it.offered_to);
    let (name, time) = (names.next()?, duration(facts.answer_ms));
    Some(format!(
        "Waiting: if {name} does not answer its offers, they are taken back after {time}."
    ))
}

/// Returns the time limit with which tasks can use agents that others need later.
fn time_limit(facts: &Facts, single: &Single<'_>) -> Option<String> {
    let kept = [single.of(&Why::Gang), single.of(&Why::Maintenance)].concat();
    let times = kept.iter();
    let times = times.map(|agent| Some((agent.check.free_for_ms?, &agent.hostname)));
    let (time_ms, host) = if facts.request.gang {
        times.collect::<Option<Vec<_>>>()?.into_iter().min()? // it needs all of them
    } else {
        times.flatten().max()?
    };
    let time = duration(time_ms);
    let where_to =
        if facts.request.gang { "have room now".to_owned() } else { format!("can use {host}") };
    let text = format!("A time limit: tasks that end within {time} {where_to}.");
    (time_ms >= TIME_MIN_MS).then_some(text)
}

fn urgent(facts: &Facts, single: &Single<'_>) -> Option<String> {
    let kept = single.of(&Why::Gang);
    let open = kept.iter().filter(|agent| agent.is_open_to_urgent);
    let open: Vec<&&AgentFacts> = open.collect();
    let least = if facts.request.gang { kept.len() } else { 1 };
    let helps = facts.request.priority != Priority::High && open.len() >= least;
    let holder = open.first()?.held_for.as_ref()?;
    helps.then(|| format!("A higher priority: tasks with `--urgent` do not wait for {holder}."))
}

fn preemptible(facts: &Facts, single: &Single<'_>, is_excluded: bool) -> Option<String> {
    let guaranteed = single.of(&Why::Guaranteed);
    let helps = !guaranteed.is_empty() || (is_excluded && facts.limit.is_none());
    (helps && facts.request.priority != Priority::Low).then(|| {
        format!(
            "A lower priority{}: tasks with `--preemptible` can use what is guaranteed to other roles, until these \
             need it.",
            further(guaranteed)
        )
    })
}

/// Returns the command that lowers the unused guarantee of another role by what is missing.
fn lower_guarantee(facts: &Facts, single: &Single<'_>, is_excluded: bool) -> Option<String> {
    let guaranteed = single.of(&Why::Guaranteed);
    if guaranteed.is_empty() && (!is_excluded || facts.limit.is_some()) {
        return None;
    }
    let (needed, quotas) = (at_once(&facts.request), &facts.quotas);
    let limits = if guaranteed.is_empty() { &quotas.most } else { &quotas.unguaranteed };
    let missing = limits.iter();
    let missing = missing
        .fold(facts.owed(), |all, (name, left)| all.with(name.clone(), needed.get(name) - left));
    let mut guarantees = facts.guarantees.iter().filter(|_| !missing.is_empty());
    let other = guarantees.find(|it| it.unused.contains(&missing))?;
    let mut quota = other.quota.clone();
    quota.guarantees -= &missing;
    let (further, command) = (further(guaranteed), command(&other.role, &quota));
    Some(format!("A lower guarantee{further}: {command}"))
}

/// Returns the command that sets a quota.
fn command(role: &Role, quota: &Quota) -> String {
    let text = |flag: &str, amounts: Vec<String>| {
        if amounts.is_empty() {
            String::new()
        } else {
            format!(" --{flag}='{}'", amounts.join(";"))
        }
    };
    let guarantees = quota.guarantees.iter();
    let guarantees = guarantees.map(|(name, it)| format!("{name}:{it}"));
    let limits = quota.limits.iter();
    let limits = limits.map(|(name, it)| format!("{name}:{it}"));
    // A shell would replace the asterisk by the names of files.
    let role = if role.is_any() { "'*'" } else { role.as_str() };
    format!(
        "tepui admin quota {role}{}{}",
        text("guarantee", guarantees.collect()),
        text("limit", limits.collect())
    )
}

/// Returns the largest size with which a task would have room.
fn smaller(facts: &Facts, all: &[(&AgentFacts, BTreeSet<Why>)]) -> Option<String> {
    let (need, quotas) = (facts.request.amounts(), &facts.quotas);
    let is_small =
        |why: &Why| matches!(why, Why::Full | Why::TooSmall | Why::Limit | Why::Guaranteed);
    let suitable = all.iter();
    let suitable = suitable.filter(|(_, whys)| !whys.is_empty() && whys.iter().all(is_small));
    let sizes = suitable.map(|(agent, _)| {
        let mut size = ResourceQuantities::new();
        for (name, wanted) in need.iter() {
            let limits = [&quotas.within_limit, &quotas.unguaranteed];
            let limits = limits.into_iter().filter_map(|limits| limits.get(name));
            let most = limits.fold(agent.unused.get(name), Scalar::min);
            size.add(name, most.min(wanted));
        }
        (percent_available(&size, &need), size, &agent.hostname)
    });
    let (percent, size, host) = sizes.max_by_key(|(percent, ..)| *percent)?;
    if facts.request.gang || !is_worthwhile(percent) {
        return None;
    }
    let smaller = size.iter().filter(|(name, it)| *it < need.get(name));
    let smaller =
        smaller.fold(ResourceQuantities::new(), |all, (name, it)| all.with(name.clone(), it));
    let smaller = amounts(&smaller);
    Some(format!("Smaller tasks: {host} has room for one with {smaller}."))
}

fn fewer(facts: &Facts) -> Option<String> {
    let room = facts.room();
    let helps = facts.request.gang && (1..u64::from(facts.request.count)).contains(&room);
    let has = verb(room, "has", "have");
    helps.then(|| format!("Fewer tasks: {room} {has} room now."))
}

fn use_gpus(single: &Single<'_>) -> Option<String> {
    let agents = single.of(&Why::Gpus).len() as u64;
    (agents > 0).then(|| {
        format!(
            "A scheduler that uses GPUs (`tepui jobs start --gpus`, `tepui run --gpus=1`), or masters with \
             --filter-gpu-resources=false: {} would have room.",
            count(agents, "agent")
        )
    })
}

fn activate(single: &Single<'_>) -> Option<String> {
    let closed = [Closed::Draining, Closed::Deactivated].map(Why::Closed);
    let agents = closed.iter().flat_map(|why| single.of(why));
    let largest = agents.max_by_key(|agent| agent.check.fits)?;
    let host = &largest.hostname;
    Some(format!("Using an agent again: tepui admin activate {host}"))
}

/// Describes further agents that would help, unless a task will get room without them.
fn other_agents(
    facts: &Facts,
    constraints: &[Constraint],
    all: &[(&AgentFacts, BTreeSet<Why>)],
) -> (&'static str, Option<String>) {
    let (request, missing) = (&facts.request, "ADD_AGENT");
    let is_brief = |why: &Why| matches!(why, Why::Offered | Why::Held | Why::Declined);
    let has_room = |(_, whys): &(_, BTreeSet<Why>)| whys.iter().all(is_brief);
    let more = u64::from(request.count).saturating_sub(facts.room());
    let is_served = if request.gang { more == 0 } else { all.iter().any(has_room) };
    if is_served || !facts.rooms.is_empty() {
        return (missing, None);
    }
    if let Some(limit) = &facts.limit {
        let text = format!(
            "Waiting: tasks of the role {} have to end, and others on a suitable agent.",
            limit.role
        );
        return ("WAIT", Some(text));
    }
    if let Some(host) = constraints.iter().find_map(host) {
        let mut agents = facts.agents.iter();
        let is_open = agents.any(|agent| agent.closed.is_none() && agent.hostname == host);
        let text = format!("Starting {host} again: the tasks can only run there.");
        return ("START_AGENT", (!is_open).then_some(text)); // otherwise it is too small
    }
    let demands: Vec<String> = constraints.iter().filter_map(demand).collect();
    let demands =
        if demands.is_empty() { String::new() } else { format!(", and {}", joined(&demands)) };
    let mut need = request.amounts();
    need += &facts.owed();
    let need = amounts(&need);
    let text = if request.gang {
        let tasks = count(more, "further task");
        format!("More agents, with room for {tasks} of {need}{demands}.")
    } else {
        format!("A new agent with {need}{demands}.")
    };
    (missing, Some(text))
}

#[cfg(test)]
mod tests {
    use types::ResourceName;

    use super::*;

    #[test]
    fn command_sets_the_whole_quota() {
        let limits = ResourceLimits::new();
        let limits = limits.with(ResourceName::CPUS, Scalar::from_units(8));
        let mut quota = Quota {
            limits: limits.with(ResourceName::MEM, Scalar::from_units(4096)),
            guarantees: "cpus:2".parse().unwrap(),
        };
        let role = "shop".parse().unwrap();
        let text = "tepui admin quota shop --guarantee='cpus:2' --limit='cpus:8;mem:4096'";
        assert_eq!(command(&role, &quota), text);
        quota.limits = ResourceLimits::new();
        let text = "tepui admin quota '*' --guarantee='cpus:2'";
        assert_eq!(command(&Role::any(), &quota), text);
    }
}
