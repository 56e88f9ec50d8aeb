//! Remedies: changes of a request or of the cluster. Each is made in a [trial](super::trial), and only named if the
//! tasks start there.

use std::time::Duration;

use types::{AgentId, FrameworkId, Priority, Quota, ResourceQuantities, Resources};
use types::{ResourceName, Role, Scalar, TaskId, TaskRequest};

use super::ledger::limits;
use super::trial::{PREFIX, Trial};
use super::victims::Takes;
use super::walk::SEARCHED;
use super::{Obstacle, Outlook, Task, Walk, top_of};
use crate::agents::AgentIndex;
use crate::requests::Request;
use crate::{AgentEntry, Allocator};

/// Unit of the time limits that are suggested, in milliseconds.
const MINUTE_MS: u64 = 60_000;
/// Time that a user is given to apply a time limit, in milliseconds.
const TYPING_MS: u64 = 20_000;
/// Smallest part of its need with which a task is advised to try, in percent.
const SMALLEST_PERCENT: u64 = 10;
/// Maximum number of agents that are suggested, and tried, for a gang.
const ADDED_MAX: u32 = 1_000;
/// Maximum number of constraints that are left out on trial.
const CONSTRAINTS_MAX: usize = 4;
/// Maximum number of steps in which tasks end on trial, in a small cluster. If there are more tasks, several end
/// together.
const STEPS_MAX: usize = 64;

/// A change that gives a waiting task room, or all tasks of a gang.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    /// A quota with a higher limit for the first-level role of the request.
    RaiseLimit(Role, Quota, Effect),
    /// The end of these tasks, in this order or the opposite one.
    Wait(Vec<(AgentId, FrameworkId, TaskId)>),
    /// Stopping the first tasks, which are services, and the end of the second ones.
    StopServices(Vec<(AgentId, FrameworkId, TaskId)>, Vec<(AgentId, FrameworkId, TaskId)>),
    /// A time limit, with which the tasks end before others need an agent.
    TimeLimit(Duration, AgentId),
    /// The high priority. This number of preemptible tasks is stopped for it.
    Urgent(usize),
    /// The low priority.
    Preemptible(Effect),
    /// A quota with a lower guarantee for another role.
    LowerGuarantee(Role, Quota, Effect),
    /// These smaller amounts, with which a task has room on an agent.
    Smaller(ResourceQuantities, AgentId),
    /// A gang with this number of tasks.
    Fewer(u32),
    /// A framework that may use agents with GPUs.
    UseGpus,
    /// The activation of an agent.
    Activate(AgentId),
    /// Leaving out the constraint with this index.
    DropConstraint(usize),
    /// A number of further agents that meet the constraints, each with these amounts.
    AddAgents(u32, ResourceQuantities),
}

/// Result of applying a remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// The tasks start.
    Starts,
    /// Quotas no longer exclude the tasks for ever, and they can book room.
    Books,
}

/// The search for the remedies of one request.
struct Search<'a> {
    /// The trial of which each change gets a copy.
    unchanged: &'a Trial,
    tasks: &'a TaskRequest,
    outlook: &'a Outlook,
    found: Vec<Remedy>,
}

/// Adds remedies to the outlook of a request that gets no room, and the booking that it would get if others could
/// start.
pub(super) fn add(unchanged: &Trial, outlook: &mut Outlook) {
    let Some(Request { tasks, .. }) = unchanged.request() else { return };
    let mut search = Search { unchanged, tasks, outlook, found: Vec::new() };
    // Every change would seem to help tasks that are about to start anyway.
    if search.starts(|_| {}).is_none() {
        search.try_quotas();
        search.try_requests();
        search.try_agents();
    }
    outlook.remedies = search.found;
    let read = |walk: &Walk<'_>, ask| (walk.forecast(ask), walk.is_stuck(ask));
    let (forecast, is_stuck) = unchanged.read(true, read).unwrap_or_default();
    outlook.is_stuck = is_stuck;
    outlook.booking = outlook.booking.take().or(forecast);
}

impl Search<'_> {
    /// Returns an agent on which a task starts after a change, and the number of tasks that are stopped for it. `None`:
    /// none starts.
    fn starts(&self, change: impl FnOnce(&mut Trial)) -> Option<(AgentId, usize)> {
        let mut trial = self.unchanged.clone();
        change(&mut trial);
        trial.react();
        Some((trial.started_on.take()?, trial.stopped()))
    }

    fn starts_with(&self, edit: impl FnOnce(&mut TaskRequest)) -> Option<(AgentId, usize)> {
        self.starts(|trial| trial.edit(edit))
    }

    /// Returns whether a task starts after some others have ended, in two orders and with two timings.
    fn waiting_helps(&self, mut tasks: Vec<(AgentIndex, Task)>) -> bool {
        (0..tasks.len().min(2)).all(|_| {
            tasks.reverse();
            self.starts_after(&tasks, false) && self.starts_after(&tasks, true)
        })
    }

    /// Returns whether a task starts if some others end one by one. `is_busy`: other events cause rounds in between.
    ///
    /// Meanwhile, other requests may only get room if the task has a booking, and may stop nothing. Otherwise the
    /// result would depend on the moments of the ends.
    fn starts_after(&self, tasks: &[(AgentIndex, Task)], is_busy: bool) -> bool {
        let mut trial = self.unchanged.clone();
        let steps = (2 * SEARCHED / trial.all.agents.len().max(1)).clamp(1, STEPS_MAX);
        let (first, last) = tasks.split_at(tasks.len().saturating_sub(1));
        for ending in first.chunks(tasks.len().div_ceil(steps).max(1)).chain([last]) {
            let used_before = trial.used_offers;
            ending.iter().for_each(|(on, task)| trial.end(*on, task));
            trial.react();
            if trial.started_on.is_some() {
                return ending.len() == 1; // others could take the room between the ends of one step
            }
            if is_busy {
                trial.run_until(0, |_| true);
            }
            let is_lost =
                trial.used_offers > used_before && trial.bookings().all(|it| it.seats.is_empty());
            if is_lost || trial.has_other_stops {
                return false;
            }
        }
        false
    }

    /// Returns the amounts that the tasks need at once.
    fn needed(&self) -> ResourceQuantities {
        let count = if self.tasks.gang { self.tasks.count } else { 1 };
        ResourceQuantities::from(&self.tasks.need).times(count.into())
    }

    /// Returns the effect of a change that concerns quotas.
    fn effect(&self, change: impl Fn(&mut Trial)) -> Option<Effect> {
        if self.starts(&change).is_some() {
            return Some(Effect::Starts);
        }
        let is_excluded = !self.outlook.quotas.most.allow(&self.needed());
        let mut trial = is_excluded.then(|| self.unchanged.clone())?;
        change(&mut trial);
        trial.read(true, |walk, ask| walk.forecast(ask))?.map(|_| Effect::Books)
    }

    fn effect_of_quota(&self, role: &Role, quota: &Quota) -> Option<Effect> {
        self.effect(|trial| trial.all.set_quotas([(role.clone(), quota.clone())]))
    }

    fn try_quotas(&mut self) {
        let (top, needed, checked) =
            (top_of(&self.tasks.role), self.needed(), &self.outlook.quotas);
        let ledger =
            self.unchanged.read(false, |walk, _| walk.changes.ledger.clone()).unwrap_or_default();
        if let Some((quota, _)) =
            ledger.roles.get(&top).filter(|_| !checked.within_limit.allow(&needed))
        {
            let wanted = |name| checked.consumed.get(name) + needed.get(name);
            let raised = limits(quota.limits.iter().map(|(name, it)| (name, it.max(wanted(name)))));
            let quota = Quota { limits: raised, ..quota.clone() };
            let effect = self.effect_of_quota(&top, &quota);
            self.found.extend(effect.map(|effect| Remedy::RaiseLimit(top.clone(), quota, effect)));
        }
        if self.tasks.priority == Priority::Low {
            return;
        }
        let effect = self.effect(|trial| trial.edit(|it| it.priority = Priority::Low));
        self.found.extend(effect.map(Remedy::Preemptible));
        let (mut missing, now) = (checked.owed.clone(), ledger.unguaranteed(&top));
        let left = if checked.most.allow(&needed) { &now } else { &checked.most };
        left.iter().for_each(|(name, left)| missing.add(name, needed.get(name) - left));
        let mut others = ledger.lacking().filter(|(role, _)| **role != top && !missing.is_empty());
        if let Some((role, _)) = others.find(|(_, lacks)| lacks.contains(&missing)) {
            let mut quota = ledger.roles[role].0.clone();
            quota.guarantees -= &missing;
            let effect = self.effect_of_quota(role, &quota);
            self.found.extend(effect.map(|it| Remedy::LowerGuarantee(role.clone(), quota, it)));
        }
    }

    fn try_requests(&mut self) {
        let outlook = self.outlook;
        let read =
            |walk: &Walk<'_>, ask| (walk.time_limit(ask, outlook), walk.smaller(ask, outlook));
        let (limit, smaller) = self.unchanged.read(false, read).unwrap_or_default();
        // If the fewest tasks do not help, those may that are on the agents that it would book, or beside its role's
        // own.
        for (is_contested, is_beside_own) in [(false, false), (true, false), (false, true)] {
            let read = |walk: &Walk<'_>, ask| walk.in_the_way(ask, is_beside_own);
            let in_the_way = self.unchanged.read(is_contested, read).flatten();
            if let Some((ended, remedy)) = in_the_way
                && self.waiting_helps(ended)
            {
                self.found.push(remedy);
                break;
            }
        }
        if let Some(limit) = limit {
            let starts = self.starts_with(|tasks| tasks.time_limit = Some(limit));
            self.found.extend(starts.map(|(agent, _)| Remedy::TimeLimit(limit, agent)));
        }
        if self.tasks.priority != Priority::High {
            let starts = self.starts_with(|tasks| tasks.priority = Priority::High);
            self.found.extend(starts.map(|(_, stopped)| Remedy::Urgent(stopped)));
        }
        if let Some(size) = smaller.filter(|_| !self.tasks.gang) {
            let less = self.tasks.need.filter(|it| size.get(&it.name).is_zero());
            let starts = self.starts_with(|tasks| tasks.need = less + resources(&size));
            self.found.extend(starts.map(|(agent, _)| Remedy::Smaller(size, agent)));
        }
        let count = outlook.room_together;
        if count > 0 && self.starts_with(|tasks| tasks.count = count).is_some() {
            self.found.push(Remedy::Fewer(count));
        }
        let (constraints, is_gang) = (self.tasks.constraints.clone(), self.tasks.gang);
        let excludes = |place: &usize| {
            let obstacle = Obstacle::Constraint(Some(*place));
            let mut agents = outlook.agents.iter();
            is_gang && constraints[*place].is_of_siblings()
                || agents.any(|it| it.obstacles.contains(&obstacle))
        };
        let is_written = |place: &usize| is_written(&constraints[*place]);
        for place in
            (0..constraints.len()).filter(is_written).filter(excludes).take(CONSTRAINTS_MAX)
        {
            let starts = self.starts_with(|tasks| _ = tasks.constraints.remove(place));
            self.found.extend(starts.map(|_| Remedy::DropConstraint(place)));
        }
    }

    fn try_agents(&mut self) {
        let all = &self.unchanged.all;
        if !with_only(all, self.outlook, &[Obstacle::Gpus]).is_empty() {
            let starts = self.starts(|trial| {
                trial.all.frameworks.get_mut(trial.framework()).takes.gpus = true;
                trial.all.agents.add_all_candidates();
            });
            self.found.extend(starts.map(|_| Remedy::UseGpus));
        }
        let inactive = with_only(all, self.outlook, &[Obstacle::Inactive]).into_iter();
        if let Some(agent) = inactive.map(|it| all.agents.get(it)).max_by_key(|it| it.amounts) {
            let starts = self.starts(|trial| trial.all.activate_agent(&agent.id));
            self.found.extend(starts.map(|_| Remedy::Activate(agent.id.clone())));
        }
        let (tasks, owed) = (self.tasks, &self.outlook.quotas.owed);
        let count = if tasks.gang { tasks.count - self.outlook.room_together } else { 1 };
        if self.found.is_empty() && count <= ADDED_MAX {
            let (mut amounts, mut total) = (tasks.amounts(), &tasks.need + &resources(owed));
            amounts += owed;
            total += &"ports:[1-65535]".parse::<Resources>().unwrap_or_default();
            let starts = self.starts(|trial| {
                trial.accept_new_agents();
                for id in (0..count).flat_map(|number| AgentId::new(format!("{PREFIX}{number}"))) {
                    let mut entry = AgentEntry::new(id, total.clone());
                    (entry.traits.hostname, entry.traits.shares_gpus) =
                        (entry.id.to_string(), true);
                    trial.all.add_agent(entry);
                }
            });
            self.found.extend(starts.map(|_| Remedy::AddAgents(count, amounts)));
        }
    }
}

/// Returns whether users write such constraints. Schedulers add others, for example because a task needs an image.
fn is_written(constraint: &types::Constraint) -> bool {
    let field = constraint.field();
    !field.starts_with('@') || ["@hostname", "@region", "@zone"].contains(&field)
}

/// Returns amounts as unreserved resources.
fn resources(amounts: &ResourceQuantities) -> Resources {
    amounts.to_string().parse().unwrap_or_default()
}

/// Returns the agents that only some obstacles keep from a request.
fn with_only(all: &Allocator, outlook: &Outlook, obstacles: &[Obstacle]) -> Vec<AgentIndex> {
    let checks = outlook.agents.iter().filter(|check| !check.obstacles.is_empty());
    let checks = checks.filter(|check| check.obstacles.iter().all(|it| obstacles.contains(it)));
    checks.filter_map(|check| all.agents.find(&check.agent)).collect()
}

impl Walk<'_> {
    /// Returns whether the suitable agents have no room for a request even when only services run.
    fn is_stuck(&self, ask: usize) -> bool {
        let agents = self.all.agents.iter().filter(|(agent, _)| self.could_run(ask, *agent));
        let seats = agents.map(|(agent, _)| {
            let mut space = self.whole(ask, agent);
            let services = self.tasks_on(agent).iter().filter(|it| self.is_service(it));
            services.for_each(|task| space.subtract(task));
            (agent, self.count(ask, &space))
        });
        let Request { tasks, .. } = self.request(ask);
        let room: u64 = seats.map(|(_, tasks)| u64::from(tasks)).sum();
        room < if tasks.gang { tasks.count.into() } else { 1 }
    }

    /// Returns few tasks whose end makes room for a request, and the remedy that names them. Services are the last
    /// choice.
    fn in_the_way(
        &self,
        ask: usize,
        is_beside_own: bool,
    ) -> Option<(Vec<(AgentIndex, Task)>, Remedy)> {
        let own = self.bookings().find(|(_, it)| it.ask == Some(ask));
        let wanted = own.map_or_else(|| self.at_once(ask), |(_, it)| it.count);
        let among = own.map(|(_, it)| it.agents().collect::<Vec<_>>()).filter(|it| !it.is_empty());
        let claim = self.claim(ask, own.map(|(place, _)| place));
        let agents = self.all.agents.iter().map(|(agent, _)| agent);
        let beside = agents.filter(|it| self.has_tasks_of(claim.rank.top, *it));
        let among = if is_beside_own { Some(beside.collect()) } else { among };
        let find = |takes| self.victims(&claim, wanted, among.clone(), takes);
        let tasks = find(Takes::Ending).or_else(|| find(Takes::Any))?.tasks;
        let (mut services, mut others) = (Vec::new(), Vec::new());
        for (agent, task) in &tasks {
            let framework = self.all.frameworks.get(task.client.framework).id.clone();
            let list = if self.is_service(task) { &mut services } else { &mut others };
            list.push((self.agent(*agent).id.clone(), framework, task.id()?.clone()));
        }
        let remedy = if services.is_empty() {
            Remedy::Wait(others)
        } else {
            Remedy::StopServices(services, others)
        };
        Some((tasks, remedy))
    }

    /// Returns the longest time limit with which tasks end before others need the agents that have room for them.
    fn time_limit(&self, ask: usize, outlook: &Outlook) -> Option<Duration> {
        let (claim, now_ms) = (self.claim(ask, None), self.all.now_ms);
        let agents = with_only(self.all, outlook, &[Obstacle::Booked, Obstacle::Maintenance]);
        let needed_ms = |agent: AgentIndex| {
            let times = self.binding(&claim, agent).map(|it| self.deadline_ms(&claim, it));
            let down = self.agent(agent).maintenance.filter(|(_, ends_ms)| now_ms < *ends_ms);
            times.chain(down.map(|(begins_ms, _)| begins_ms)).min()
        };
        let times = agents.into_iter().filter_map(needed_ms);
        let minutes =
            times.map(|it| it.saturating_sub(now_ms + TYPING_MS) / MINUTE_MS).filter(|it| *it > 0);
        let minutes = if self.request(ask).tasks.gang { minutes.min() } else { minutes.max() }?;
        Some(Duration::from_millis(minutes * MINUTE_MS))
    }

    /// Returns the amounts that a task has to do with to fit on the agent that lacks least. Other amounts are left out.
    fn smaller(&self, ask: usize, outlook: &Outlook) -> Option<ResourceQuantities> {
        let Request { tasks, need, .. } = self.request(ask);
        let allowance = self.allowance(&self.claim(ask, None));
        let small = [Obstacle::Full, Obstacle::TooSmall, Obstacle::Limit, Obstacle::Guaranteed];
        let sizes = with_only(self.all, outlook, &small).into_iter().map(|agent| {
            let free = self.view(agent).1.allocatable_to(&tasks.role).non_revocable();
            let most = |name: &ResourceName| {
                free.scalar(name).min(allowance.get(name).unwrap_or(Scalar::MAX))
            };
            let lacking = need.iter().filter(|(name, wanted)| most(name) < *wanted);
            lacking.fold((100, ResourceQuantities::new()), |(percent, size), (name, wanted)| {
                let here = most(name).thousandths().saturating_mul(100) / wanted.thousandths();
                (here.min(percent), size.with(name.clone(), most(name)))
            })
        });
        let worthwhile = sizes.filter(|(percent, _)| (SMALLEST_PERCENT..100).contains(percent));
        worthwhile.max_by_key(|(percent, _)| *percent).map(|(_, size)| size)
    }
}
