//! Remedies: changes of a request or of the cluster. Each is tried by a walk, and only named if that walk starts the
//! tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use types::{AgentId, FrameworkId, MAX_REQUESTS, Priority, Quota, ResourceQuantities, Resources};
use types::{ResourceName, Role, Scalar, TaskId, TaskRequest};

use super::ledger::{Ledger, limits};
use super::outlook::Subject;
use super::victims::Takes;
use super::{Obstacle, Offer, Outlook, Plan, Task, Walk, top_of};
use crate::agents::{Agent, AgentIndex};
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
/// Maximum number of steps in which tasks end on trial. If there are more tasks, several end together.
const STEPS_MAX: usize = 8;

/// A change that gives a waiting task room, or all tasks of a gang.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remedy {
    /// A quota with a higher limit for the first-level role of the request.
    RaiseLimit(Role, Quota, Effect),
    /// The end of these tasks, one after the other.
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

/// The search for the remedies of one request. Each change is undone after its walk.
struct Trial<'a> {
    all: &'a mut Allocator,
    subject: Subject,
    tasks: TaskRequest,
    outlook: &'a Outlook,
    found: Vec<Remedy>,
}

/// Adds remedies to the outlook of a request that gets no room, and the booking that it would get if others could
/// start.
pub(super) fn add(all: &mut Allocator, subject: Subject, outlook: &mut Outlook) {
    let tasks = all.request((subject.0.framework, subject.1)).tasks.clone();
    let mut trial = Trial { all, subject, tasks, outlook, found: Vec::new() };
    let read = |walk: &Walk<'_>, ask| (walk.forecast(ask), walk.is_stuck(ask));
    let (forecast, is_stuck) = trial.walk(true, |_| {}, read);
    trial.try_quotas();
    trial.try_requests();
    trial.try_agents();
    outlook.remedies = trial.found;
    outlook.is_stuck = is_stuck;
    outlook.booking = outlook.booking.take().or(forecast);
}

impl Trial<'_> {
    /// Reads a walk after `prepare` has changed it.
    fn walk<T>(
        &self,
        is_contested: bool,
        prepare: impl FnOnce(&mut Walk<'_>),
        read: impl FnOnce(&Walk<'_>, usize) -> T,
    ) -> T {
        let (mut changes, asks) = self.all.begin_with(&[self.subject]);
        let mut walk = Walk { all: self.all, changes: &mut changes };
        prepare(&mut walk);
        walk.run(is_contested);
        read(&walk, asks[0])
    }

    /// Tries one of several rounds. Returns the plan and the booked agents of the request, and whether any tasks are
    /// stopped. Adds its offers to `taken`, and stores its bookings, which the caller has to restore. `is_due`: the
    /// pauses between searches have passed.
    fn round(
        &mut self,
        taken: &mut Vec<Offer>,
        is_due: bool,
        prepare: impl FnOnce(&mut Walk<'_>),
    ) -> (Plan, Vec<AgentId>, bool) {
        let (mut changes, asks) = self.all.begin_with(&[self.subject]);
        changes.delays_stops = !is_due;
        if is_due {
            self.all.line.bookings.iter_mut().for_each(|it| it.checked_ms = 0);
            for memo in changes.asks.iter_mut().map(|it| &mut it.memo) {
                (memo.seen_ms, memo.stops_ms) = (0, 0);
                memo.vain = memo.vain.map(|(vain, _)| (vain, 0));
            }
        }
        let mut walk = Walk { all: self.all, changes: &mut changes };
        prepare(&mut walk);
        taken.iter().for_each(|offer| walk.repeat(offer));
        walk.run(false);
        let mut plan = walk.plan(asks[0]);
        if !walk.has_room_after_stops(asks[0]) {
            plan.later.clear();
        }
        let booked = walk.forecast(asks[0]).unwrap_or_default().agents;
        taken.append(&mut changes.offers);
        self.all.line.bookings = changes.bookings.into_iter().flatten().collect();
        (plan, booked, !changes.stops.is_empty())
    }

    /// Returns an agent on which a task starts, and the number of tasks that are stopped. `None`: none starts.
    ///
    /// A changed request waits before it stops tasks. Meanwhile, other requests can take or book the room.
    fn starts(&mut self, prepare: impl Fn(&mut Walk<'_>)) -> Option<(AgentId, usize)> {
        let (bookings, mut taken) = (self.all.line.bookings.clone(), Vec::new());
        let (mut plan, ..) = self.round(&mut taken, false, &prepare);
        if plan.is_empty() && self.all.line.stoppable > 0 {
            (plan, ..) = self.round(&mut taken, true, prepare);
        }
        self.all.line.bookings = bookings;
        let (agent, _) = plan.now.first().or(plan.later.first())?;
        Some((agent.clone(), plan.stops.iter().map(|stop| stop.tasks.len()).sum()))
    }

    /// Returns whether a task starts if some others end one by one. In between, other requests may only get room if the
    /// task has a booking, where it then starts without stopping them. Otherwise the result would depend on the moments
    /// of the ends.
    fn starts_after(&mut self, tasks: &[(AgentIndex, Task)]) -> bool {
        // Searches can be due in the round that an end causes, or only in the next one.
        self.starts_in(tasks, &[true]) && self.starts_in(tasks, &[false, true])
    }

    /// Tries one timing of the ends. `timing`: for each round that follows an end, whether the searches for earlier
    /// room and for victims are due.
    fn starts_in(&mut self, tasks: &[(AgentIndex, Task)], timing: &[bool]) -> bool {
        let step = tasks.len().div_ceil(STEPS_MAX).max(1);
        let counts = (1..tasks.len()).rev().step_by(step).rev().chain([tasks.len()]);
        let mut rounds = counts.flat_map(|ended| (0..timing.len()).map(move |it| (ended, it)));
        let (bookings, mut taken) = (self.all.line.bookings.clone(), Vec::new());
        let mut booked = BTreeSet::new();
        let starts = rounds.find_map(|(ended, round)| {
            let (taken_before, is_due) = (taken.len(), timing[round]);
            let (Plan { now, later, .. }, agents, has_stops) =
                self.round(&mut taken, is_due, |walk| {
                    tasks[..ended].iter().for_each(|(on, task)| walk.end(*on, task));
                    walk.forget_siblings(&tasks[..ended]);
                    if let Some(ask) = walk.changes.subject.filter(|_| !is_due) {
                        walk.changes.asks[ask].memo.stops_ms = walk.all.now_ms + 1;
                    }
                });
            // After the last end, only delayed stops cause a further round.
            if ended == tasks.len() && round > 0 && later.is_empty() {
                return Some(false);
            }
            let stops_others = !later.is_empty() && taken_before > 0;
            let starts_on: BTreeSet<_> = now.into_iter().chain(later).map(|it| it.0).collect();
            if !starts_on.is_empty() {
                // Others could take the room between the ends of one step. The last step has a single end.
                let is_single = step == 1 || ended == tasks.len();
                return Some(is_single && booked.is_subset(&starts_on) && !stops_others);
            }
            let is_lost = agents.is_empty() && taken.len() > taken_before;
            booked.extend(agents);
            // Stopped tasks end at unknown moments, and then compete for room again.
            (is_lost || has_stops).then_some(false)
        });
        self.all.line.bookings = bookings;
        starts == Some(true)
    }

    /// Calls `read` while the request is replaced by a changed one.
    fn edited<T>(&mut self, edit: impl FnOnce(&mut TaskRequest), read: fn(&mut Self) -> T) -> T {
        let at = (self.subject.0.framework, self.subject.1);
        let mut entry = self.all.request(at).entry(&self.all.agents);
        edit(&mut entry.tasks);
        let mut request = self.all.unlisted(entry, MAX_REQUESTS);
        request.memo.since_ms = self.all.request(at).memo.since_ms;
        let before = std::mem::replace(self.all.frameworks.request_mut(at), request);
        let result = read(self);
        *self.all.frameworks.request_mut(at) = before;
        result
    }

    fn starts_with(&mut self, edit: impl FnOnce(&mut TaskRequest)) -> Option<(AgentId, usize)> {
        self.edited(edit, |this| this.starts(|_| {}))
    }

    /// Returns the amounts that the tasks need at once.
    fn needed(&self) -> ResourceQuantities {
        let count = if self.tasks.gang { self.tasks.count } else { 1 };
        ResourceQuantities::from(&self.tasks.need).times(count.into())
    }

    /// Returns the effect of a quota, or of the present ones if it is `None`.
    fn effect(&mut self, quota: Option<(&Role, &Quota)>) -> Option<Effect> {
        let set = |walk: &mut Walk<'_>| {
            let roles = &mut walk.changes.ledger.roles;
            quota.iter().for_each(|it| roles.entry(it.0.clone()).or_default().0 = it.1.clone());
            let mut headroom = ResourceQuantities::new();
            walk.changes.ledger.lacking().for_each(|(_, lacks)| headroom += &lacks);
            walk.changes.ledger.headroom = headroom;
        };
        if self.starts(set).is_some() {
            return Some(Effect::Starts);
        }
        let is_excluded = !self.outlook.quotas.most.allow(&self.needed());
        let books = is_excluded && self.walk(true, set, |walk, ask| walk.forecast(ask)).is_some();
        books.then_some(Effect::Books)
    }

    /// Returns the effect of setting a quota, which also makes all bookings search again.
    fn effect_of_quota(&mut self, role: &Role, quota: &Quota) -> Option<Effect> {
        let bookings = self.all.line.bookings.clone();
        self.all.review_bookings();
        let effect = self.effect(Some((role, quota)));
        self.all.line.bookings = bookings;
        effect
    }

    fn try_quotas(&mut self) {
        let (top, needed, checked) =
            (top_of(&self.tasks.role), self.needed(), &self.outlook.quotas);
        let ledger = Ledger::new(&self.all.quotas, self.all.quotas.sums());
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
        let effect = self.edited(|it| it.priority = Priority::Low, |this| this.effect(None));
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
        let (limit, smaller) = self.walk(false, |_| {}, read);
        // If the fewest tasks do not help, those may that are on the agents that it would book, or beside its role's
        // own.
        for (is_contested, is_beside_own) in [(false, false), (true, false), (false, true)] {
            let read = |walk: &Walk<'_>, ask| walk.in_the_way(ask, is_beside_own);
            let in_the_way = self.walk(is_contested, |_| {}, read);
            if let Some((ended, remedy)) = in_the_way
                && self.starts_after(&ended)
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
        let gpus = with_only(self.all, self.outlook, &[Obstacle::Gpus]);
        if !gpus.is_empty() {
            self.all.options.gpus_for_gpu_frameworks = false;
            let starts = self.starts(|walk| walk.reopen(&gpus));
            self.found.extend(starts.map(|_| Remedy::UseGpus));
            self.all.options.gpus_for_gpu_frameworks = true;
        }
        let inactive = with_only(self.all, self.outlook, &[Obstacle::Inactive]).into_iter();
        if let Some(agent) = inactive.max_by_key(|it| self.all.agents.get(*it).amounts) {
            self.all.agents.get_mut(agent).active = true;
            self.all.prepare_line();
            let starts = self.starts(|walk| walk.reopen(&[agent]));
            self.all.agents.get_mut(agent).active = false;
            self.found
                .extend(starts.map(|_| Remedy::Activate(self.all.agents.get(agent).id.clone())));
        }
        let (tasks, owed) = (&self.tasks, &self.outlook.quotas.owed);
        let count = if tasks.gang { tasks.count - self.outlook.room_together } else { 1 };
        if self.found.is_empty() && count <= ADDED_MAX {
            let (mut amounts, mut total) = (tasks.amounts(), &tasks.need + &resources(owed));
            amounts += owed;
            total += &"ports:[1-65535]".parse::<Resources>().unwrap_or_default();
            let added = (0..count).filter_map(|number| {
                let id = AgentId::new(format!("trial-{number}")).ok()?;
                let mut entry = AgentEntry::new(id.clone(), total.clone());
                entry.traits.hostname = id.to_string();
                self.all
                    .agents
                    .find(&id)
                    .is_none()
                    .then(|| self.all.agents.insert(Agent::new(&entry)))
            });
            let added: Vec<AgentIndex> = added.collect();
            added.iter().for_each(|_| self.all.totals.add(&total));
            self.all.prepare_line();
            let starts = self.starts(|walk| {
                walk.changes.added.clone_from(&added);
                walk.reopen(&added);
            });
            added.iter().for_each(|_| self.all.totals.subtract(&total));
            // In this order, the next agents get the same indices as without the trial.
            added.into_iter().rev().for_each(|agent| self.all.agents.remove(agent));
            self.found.extend(starts.map(|_| Remedy::AddAgents(count, amounts)));
        }
        self.all.prepare_line();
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
    /// Frees the room of a task.
    fn end(&mut self, agent: AgentIndex, task: &Task) {
        self.changes.ledger.end(task);
        self.changes.ended.push(task.clone());
        self.changes.gain(task, -1.0);
        let (amounts, free, tasks) = self.view_mut(agent);
        *amounts += task.amounts;
        *free += &task.detail.resources;
        tasks.retain(|it| !it.is(task));
        self.reopen(&[agent]);
    }

    /// Removes ended tasks from those that constraints compare. Tasks do not name their requests, so they are matched
    /// by owner, size and agent.
    fn forget_siblings(&mut self, ended: &[(AgentIndex, Task)]) {
        for ask in 0..self.changes.asks.len() {
            let (request, asked) = (self.request(ask), &mut self.changes.asks[ask]);
            if request.others.is_empty() {
                continue;
            }
            let key = (asked.client, &request.tasks.account, request.amounts);
            let own =
                ended.iter().filter(|(_, it)| (it.client, &it.detail.account, it.amounts) == key);
            let agents: Vec<AgentIndex> = own.map(|(agent, _)| *agent).collect();
            if !agents.is_empty() {
                asked.others = Some(request.others_without(&agents, &self.all.agents));
                asked.memo.is_settled = false;
            }
        }
    }

    /// Takes the room that an earlier walk has offered.
    fn repeat(&mut self, Offer { ask, agent, tasks, record }: &Offer) {
        self.view_mut(*agent);
        self.changes.note_offer(*agent, record);
        self.changes.gain(record, 1.0);
        let (asked, count) =
            (&mut self.changes.asks[*ask], tasks.as_ref().map_or(1, |it| it.count));
        asked.left = asked.left.saturating_sub(count);
        *asked.offered.entry(*agent).or_default() += count;
    }

    /// Returns whether a booking of a request has room when the stopped tasks have ended. A request with a higher rank
    /// can take that room later in the same walk.
    fn has_room_after_stops(&self, ask: usize) -> bool {
        let has_room = |&(agent, seats): &(AgentIndex, u32)| {
            let mut space = self.free(ask, agent);
            self.tasks_on(agent).iter().filter(|it| it.is_stopping).for_each(|it| space.add(it));
            self.count(ask, &space) >= seats
        };
        self.bookings().any(|(_, it)| it.ask == Some(ask) && it.seats.iter().all(has_room))
    }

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
