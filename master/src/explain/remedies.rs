//! Texts for the changes that the allocator has found to give a waiting task room. Pure.

use allocator::{Effect, Obstacle, Remedy as Change};
use api::explain::{Explanation, Remedy};
use api::programs::TASKS_LABEL;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Constraint, FrameworkId, Quota, Role, TaskId};

use super::request::{Closed, Facts, NAMED, SeenTask, at_once};
use super::words::{amounts, at_most, count, demand, duration, host, joined, title, verb};
use crate::cluster::ClusterState;

/// Maximum number of tasks that a remedy names.
const TASKS_NAMED: usize = 8;

/// A task whose end would make room.
type InTheWay = (AgentId, FrameworkId, TaskId);

/// Returns the tasks of some changes that are part of the state which the viewer may see.
pub(super) fn seen_tasks(
    cluster: &ClusterState,
    changes: &[Change],
) -> SortedMap<(FrameworkId, TaskId), SeenTask> {
    let tasks = changes.iter().flat_map(|change| match change {
        Change::Wait(tasks) | Change::StopServices(tasks, _) => &tasks[..],
        _ => &[],
    });
    let seen = tasks.filter_map(|(_, framework, id)| {
        let owner = cluster.framework(framework)?;
        let (task, program) =
            (owner.task(id)?, owner.info.labels.get(TASKS_LABEL).map(str::to_owned));
        // A program's tasks are named by their ids, because all tasks of an entity have the same title.
        let title = title(task).filter(|_| program.is_none()).map(str::to_owned);
        let seen = SeenTask { title, program, role: task.role.clone() };
        Some(((framework.clone(), id.clone()), seen))
    });
    seen.collect::<SortedMap<_, _>>()
}

/// Returns the changes that would help, each on its own. `constraints`: those of the request, as users know them.
pub(super) fn describe(facts: &Facts, constraints: &[Constraint]) -> Vec<Remedy> {
    let remedy = |code: &str, text| Remedy { code: code.to_owned(), text };
    let tried = &facts.outlook.remedies;
    let has_tasks = tried.iter().any(|it| matches!(it, Change::Wait(_) | Change::StopServices(..)));
    let waits = [
        wait_in_line(facts).filter(|_| !has_tasks),
        wait_for_answer(facts),
        wait_for_kept_room(facts),
    ];
    let mut found: Vec<_> = waits.into_iter().flatten().map(|it| remedy("WAIT", it)).collect();
    let text = |it| Some(remedy(code(facts, it), text(facts, constraints, it)?));
    found.extend(tried.iter().filter_map(text));
    // The allocator does not know agents that are lost.
    let is_open =
        |host: &String| facts.agents.iter().any(|it| it.closed.is_none() && it.hostname == *host);
    if let Some(host) =
        constraints.iter().find_map(host).filter(|it| found.is_empty() && !is_open(it))
    {
        let closed =
            facts.agents.iter().find(|it| it.hostname == host).and_then(|it| it.closed.as_ref());
        found.push(match closed {
            Some(Closed::Draining | Closed::Deactivated) => remedy(
                "ACTIVATE_AGENT",
                format!("Using an agent again: tepui admin activate {host}"),
            ),
            _ => remedy(
                "START_AGENT",
                format!("Starting {host} again: the tasks can only run there."),
            ),
        });
    }
    found
}

fn code(facts: &Facts, change: &Change) -> &'static str {
    match change {
        Change::RaiseLimit(..) => "RAISE_LIMIT",
        Change::Wait(tasks) if tasks.iter().any(|it| is_of_own_program(facts, it)) => {
            Explanation::WAIT_FOR_OWN_TASKS
        }
        Change::Wait(tasks) if in_limited_role(facts, tasks) > 0 => "STOP_OTHERS",
        Change::Wait(_) => "WAIT",
        Change::StopServices(..) => "STOP_OTHERS",
        Change::TimeLimit(..) => "TIME_LIMIT",
        Change::Urgent(_) => "URGENT",
        Change::Preemptible(_) => "PREEMPTIBLE",
        Change::LowerGuarantee(..) => "LOWER_GUARANTEE",
        Change::Smaller(..) => "SMALLER_TASKS",
        Change::Fewer(_) => "FEWER_TASKS",
        Change::UseGpus => "USE_GPUS",
        Change::Activate(_) => "ACTIVATE_AGENT",
        Change::DropConstraint(_) => "DROP_CONSTRAINT",
        Change::AddAgents(..) => "ADD_AGENT",
    }
}

/// Returns the text of a change. `None`: the viewer cannot make it.
fn text(facts: &Facts, constraints: &[Constraint], change: &Change) -> Option<String> {
    let agent = |id: &AgentId| facts.agents.iter().find(|agent| agent.check.agent == *id);
    let host_of = |id: &AgentId| agent(id).map_or_else(|| id.to_string(), |it| it.hostname.clone());
    let and = |it: &Effect| if *it == Effect::Books { ", and the end of other tasks" } else { "" };
    let is_gang = facts.request.gang;
    let who = if is_gang { "the tasks have" } else { "a task has" };
    let hosts_of = |tasks: &[InTheWay]| {
        let hosts = tasks.iter().map(|(agent, ..)| host_of(agent)).collect::<SortedSet<_>>();
        let hosts: Vec<String> = hosts.into_iter().collect();
        let many = (hosts.len() > NAMED).then(|| count(hosts.len() as u64, "machine"));
        many.unwrap_or_else(|| joined(&hosts))
    };
    Some(match change {
        Change::RaiseLimit(role, quota, effect) => {
            let how = facts.quotas.get(role).map(|_| command(role, quota));
            let how = how.unwrap_or(format!("an operator can set that of the role {role}."));
            format!("A higher limit{}: {how}", and(effect))
        }
        Change::Wait(tasks) => {
            let (names, hosts) = (names(facts, tasks, "task"), hosts_of(tasks));
            let end =
                format!("{names} on {hosts} {}", verb(tasks.len() as u64, "ends", "have ended"));
            let what = match (&facts.limit, in_limited_role(facts, tasks)) {
                (None, _) | (_, 0) => "Waiting".to_owned(),
                (Some(role), own) if own == tasks.len() => {
                    format!("Stopping other work in the role {role}")
                }
                (Some(role), _) => {
                    format!("Stopping other work in the role {role}, and waiting for other roles")
                }
            };
            format!("{what}: when {end}, {who} room.{}", latest(facts).unwrap_or_default())
        }
        Change::StopServices(services, others) => {
            let (what, hosts) = (names(facts, services, "instance"), hosts_of(services));
            let and = match others.len() as u64 {
                0 => String::new(),
                more => format!(", and after the end of {}", count(more, "other task")),
            };
            format!(
                "Stopping or moving services, which do not end by themselves: without {what} on {hosts}{and}, {who} room."
            )
        }
        Change::TimeLimit(limit, agent) => {
            let minutes = count(limit.as_secs() / 60, "minute");
            format!("A time limit: tasks that end within {minutes} can use {}.", host_of(agent))
        }
        Change::Urgent(0) => format!("A higher priority: with `--urgent`, {who} room now."),
        Change::Urgent(stopped) => {
            let tasks = count(*stopped as u64, "preemptible task");
            format!("A higher priority: `--urgent` stops {tasks} to make room.")
        }
        Change::Preemptible(effect) => {
            let what =
                "what is guaranteed to other roles or kept for other tasks, until these need it";
            format!("A lower priority{}: tasks with `--preemptible` can use {what}.", and(effect))
        }
        Change::LowerGuarantee(role, quota, effect) => {
            facts.quotas.get(role)?;
            format!("A lower guarantee{}: {}", and(effect), command(role, quota))
        }
        Change::Smaller(size, agent) => {
            format!("Smaller tasks: {} has room for one with {}.", host_of(agent), amounts(size))
        }
        Change::Fewer(1) => "Fewer tasks: 1 has room now.".to_owned(),
        Change::Fewer(tasks) => format!("Fewer tasks: {tasks} have room now."),
        Change::UseGpus => format!(
            "A scheduler that uses GPUs (`tepui jobs start --gpus`, `tepui run --gpus=1`), or masters with \
             --filter-gpu-resources=false: then {who} room."
        ),
        Change::Activate(id) => {
            let closed = agent(id)?.closed.as_ref();
            closed.filter(|it| matches!(it, Closed::Draining | Closed::Deactivated))?;
            format!("Using an agent again: tepui admin activate {}", host_of(id))
        }
        Change::DropConstraint(place) => {
            format!("Without the constraint {}, {who} room.", facts.request.constraints[*place])
        }
        Change::AddAgents(..) if constraints.iter().any(|it| host(it).is_some()) => return None,
        Change::AddAgents(tasks, need) => {
            let demands: Vec<String> = constraints.iter().filter_map(demand).collect();
            let and = if demands.is_empty() { "" } else { ", and " };
            let more =
                format!("More agents, with room for {} of", count((*tasks).into(), "further task"));
            let what = if is_gang { more.as_str() } else { "A new agent with" };
            format!("{what} {}{and}{}.", amounts(need), joined(&demands))
        }
    })
}

fn seen<'a>(facts: &'a Facts, (_, framework, task): &InTheWay) -> Option<&'a SeenTask> {
    facts.in_the_way.get(&(framework.clone(), task.clone()))
}

/// Returns true if the request is for an app of the program that has started a task.
fn is_of_own_program(facts: &Facts, task: &InTheWay) -> bool {
    let own = seen(facts, task).filter(|it| it.role == facts.request.role);
    own.and_then(|it| it.program.as_ref())
        .is_some_and(|group| facts.request.name.starts_with(&format!("app {group}/")))
}

/// Returns the number of tasks that count towards the limit which the request has reached.
fn in_limited_role(facts: &Facts, tasks: &[InTheWay]) -> usize {
    let Some(limited) = &facts.limit else { return 0 };
    let seen = tasks.iter().filter_map(|task| seen(facts, task));
    seen.filter(|task| allocator::top_of(&task.role) == *limited).count()
}

/// Names the first tasks that the viewer may see, and counts the others: `job 8_24, task t of bio and 2 other tasks`.
fn names(facts: &Facts, tasks: &[InTheWay], noun: &str) -> String {
    let named = tasks.iter().filter_map(|task| {
        let SeenTask { title, role, .. } = seen(facts, task)?;
        let name = title.clone().unwrap_or_else(|| format!("{noun} {}", task.2));
        let is_own = *role == facts.request.role || role.is_any();
        Some(if is_own { name } else { format!("{name} of {role}") })
    });
    let mut names: Vec<String> = named.take(TASKS_NAMED).collect();
    match (tasks.len() - names.len()) as u64 {
        0 => {}
        1 if names.is_empty() && noun == "task" => names.push("a task".to_owned()),
        all if names.is_empty() => names.push(count(all, noun)),
        others => names.push(count(others, &format!("other {noun}"))),
    }
    joined(&names)
}

/// Returns a sentence with the time that the limits of running tasks allow. `None`: it is unknown.
fn latest(facts: &Facts) -> Option<String> {
    let booking = facts.outlook.booking.as_ref().filter(|_| facts.outlook.stopping.is_empty())?;
    // An agent that has room now says nothing about the limit of the role.
    let time = at_most(booking.within_ms.filter(|it| *it > 1_000 || facts.limit.is_none())?);
    let unless = if booking.is_booked { "" } else { ", unless others get ahead" };
    Some(format!(" By the time limits of the running tasks, there is room within {time}{unless}."))
}

/// Describes the wait if the end of particular tasks would not be enough. `None` also if the end of all would not be.
fn wait_in_line(facts: &Facts) -> Option<String> {
    let (ahead, outlook) = (facts.outlook.tasks_ahead, &facts.outlook);
    let has_room = facts.agents.iter().any(|agent| agent.check.obstacles.is_empty());
    if outlook.is_too_large
        || outlook.is_stuck
        || !outlook.quotas.most.allow(&at_once(&facts.request))
    {
        return None;
    }
    let is_of_room = |it: &Obstacle| *it >= Obstacle::Full;
    let is_excluded = facts.agents.iter().all(|it| !it.check.obstacles.iter().all(is_of_room));
    if ahead == 0 || has_room || is_excluded || !outlook.stopping.is_empty() {
        return latest(facts).map(|it| format!("Waiting.{it}"));
    }
    let (tasks, are) = (count(ahead, "task"), verb(ahead, "is", "are"));
    Some(format!("Waiting: {tasks} of the same queue and user {are} ahead in line."))
}

fn wait_for_answer(facts: &Facts) -> Option<String> {
    let need = facts.request.amounts();
    let mut offered = facts.agents.iter().filter(|agent| agent.is_only_offered(&need));
    let (name, time) = (offered.find_map(|it| it.offered_to.first())?, duration(facts.answer_ms));
    let text = format!("if {name} does not answer its offers, they are taken back after {time}");
    Some(format!("Waiting: {text}."))
}

fn wait_for_kept_room(facts: &Facts) -> Option<String> {
    let need = facts.request.amounts();
    let time = at_most(facts.agents.iter().filter_map(|it| it.only_kept_ms(&need)).min()?);
    Some(format!("Waiting: kept room is freed within {time}, unless the replacement starts there."))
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

#[cfg(test)]
mod tests {
    use types::{ResourceLimits, ResourceName, Scalar};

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
