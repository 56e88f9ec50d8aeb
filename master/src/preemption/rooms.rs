//! Decides for which requests room is made, and which tasks are stopped for them.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocator::{AgentCheck, Hold, Preemption, RequestEntry, keep_for_waiting, preempt, top_of};
use api::agent::TaskOf;
use types::{
    AgentId, FrameworkId, Offer, Priority, Reason, ResourceQuantities, Role, TaskRequest,
    TaskState, TaskStatus,
};

use super::candidates::{Claim, Placements, Shares};
use crate::cluster::ClusterState;
use crate::quota::Quotas;
use crate::snapshot::Snapshot;

/// Interval at which waiting requests are checked, while there are any that may stop other tasks.
const LOOK: Duration = Duration::from_secs(1);
/// Inverse of the maximum share of the master's time for these checks. In very large clusters the interval grows.
const PART: u32 = 20;
/// Time that a request waits before other tasks are stopped for it, in milliseconds. Free room is offered earlier.
const PATIENCE_MS: u64 = 1_000;
/// Time to stop a task that has no grace period of its own, in milliseconds.
const GRACE_MS: u64 = 5_000;
/// Time after the grace periods during which room is kept, in milliseconds. Then other tasks are stopped.
const LATE_MS: u64 = 10_000;
/// Maximum number of checks at a time: one for each request and agent. The allocator does nothing else meanwhile.
const CHECKS: usize = 20_000;
/// Number of requests that are checked at a time in any case.
const REQUESTS_MIN: usize = 4;

/// Requests for which room is made, and tasks that are stopped for them.
#[derive(Debug, Default)]
pub(crate) struct Preemptions {
    is_scheduled: bool,
    /// Time that the last check has taken.
    took: Duration,
    /// Requests that may stop other tasks, by framework and name.
    waiting: BTreeMap<(FrameworkId, String), Waiting>,
    /// Room that is being made.
    rooms: Vec<Room>,
    /// Tasks that are being stopped.
    stopped: BTreeMap<TaskOf, Stopped>,
    /// Steady time of the last check, in milliseconds.
    now_ms: u64,
}

/// A request that may stop other tasks. Times are steady, in milliseconds.
#[derive(Debug, Clone, Copy)]
struct Waiting {
    priority: Priority,
    since_ms: u64,
    /// Time of the last check. `None`: not checked yet.
    checked_ms: Option<u64>,
    /// True if there was no room at the last check, even if all preemptible tasks were stopped.
    is_in_vain: bool,
}

/// Room that is being made for tasks on an agent.
#[derive(Debug)]
struct Room {
    framework_id: FrameworkId,
    /// The request. Its `count` is the number of tasks that get the room.
    request: TaskRequest,
    agent: AgentId,
    until_ms: u64,
}

/// A task that is being stopped.
#[derive(Debug)]
struct Stopped {
    /// Reason for its framework.
    why: String,
    /// Time until which its resources are expected to become free. Then other tasks are stopped instead.
    until_ms: u64,
}

impl Room {
    fn new(id: &FrameworkId, request: &TaskRequest, on: (&AgentId, u32), until_ms: u64) -> Room {
        let (agent, count) = (on.0.clone(), on.1);
        Room {
            framework_id: id.clone(),
            request: TaskRequest { count, ..request.clone() },
            agent,
            until_ms,
        }
    }

    fn is_for(&self, framework_id: &FrameworkId, request: &str) -> bool {
        self.framework_id == *framework_id && self.request.name == request
    }
}

impl Preemptions {
    /// Returns the agents on which room is being made for a request, and the number of its tasks that get it.
    pub(crate) fn rooms_for<'a>(
        &'a self,
        framework_id: &'a FrameworkId,
        request: &'a str,
    ) -> impl Iterator<Item = (&'a AgentId, u32)> {
        let own = self.rooms.iter();
        let own = own.filter(move |room| room.is_for(framework_id, request));
        own.map(|room| (&room.agent, room.request.count))
    }

    /// Returns the amounts for which room is being made on each agent.
    pub(super) fn amounts_by_agent(&self) -> BTreeMap<&AgentId, ResourceQuantities> {
        let mut amounts: BTreeMap<&AgentId, ResourceQuantities> = BTreeMap::new();
        for Room { request, agent, .. } in &self.rooms {
            *amounts.entry(agent).or_default() += &request.amounts().times(request.count.into());
        }
        amounts
    }

    /// Returns whether a task was told to stop.
    pub(super) fn was_stopped(&self, of: &TaskOf) -> bool {
        self.stopped.contains_key(of)
    }

    /// Returns whether a task is being stopped, and its resources will soon be free.
    pub(super) fn is_stopping(&self, of: &TaskOf) -> bool {
        let stopped = self.stopped.get(of);
        stopped.is_some_and(|stopped| stopped.until_ms > self.now_ms)
    }

    /// Returns the amounts for which room is being made, by first-level role.
    pub(super) fn amounts(&self) -> BTreeMap<Role, ResourceQuantities> {
        let mut amounts: BTreeMap<Role, ResourceQuantities> = BTreeMap::new();
        for Room { request, .. } in &self.rooms {
            let all = request.need_of(request.count);
            *amounts.entry(top_of(&request.role)).or_default() += &ResourceQuantities::from(&all);
        }
        amounts
    }

    /// Adds the reason to the status of a task that was stopped.
    pub(crate) fn explain(&self, framework_id: &FrameworkId, status: TaskStatus) -> TaskStatus {
        let is_end = matches!(status.state, TaskState::Killing | TaskState::Killed);
        if self.stopped.is_empty() || !is_end || status.reason.is_some() {
            return status;
        }
        match self.stopped.get(&TaskOf::new(framework_id, &status.task_id)) {
            Some(stopped) => status.because(Reason::ContainerPreempted, stopped.why.clone()),
            None => status,
        }
    }

    /// Creates the state after a request was given room on some agents.
    pub(super) fn with_rooms(
        framework_id: &FrameworkId,
        request: &TaskRequest,
        rooms: &[(AgentId, u32)],
    ) -> Self {
        let room =
            |(agent, count): &(_, u32)| Room::new(framework_id, request, (agent, *count), u64::MAX);
        Self { rooms: rooms.iter().map(room).collect(), ..Self::default() }
    }

    /// Returns the requests to check: those that have waited long enough, urgent ones first. If there are more than `most`,
    /// those are chosen that were not checked for the longest time. So requests without any room do not delay others.
    fn take_due(&mut self, now_ms: u64, most: usize) -> Vec<(FrameworkId, String)> {
        let has_waited = |waiting: &Waiting| waiting.since_ms + PATIENCE_MS <= now_ms;
        let due = self.waiting.iter_mut();
        let mut due: Vec<_> = due.filter(|(_, waiting)| has_waited(waiting)).collect();
        let rank = |waiting: &Waiting| (Reverse(waiting.priority), waiting.since_ms);
        due.sort_by_key(|(_, waiting)| (waiting.checked_ms, rank(waiting)));
        due.truncate(most);
        due.sort_by_key(|(_, waiting)| rank(waiting));
        let due = due.into_iter().map(|(key, waiting)| {
            waiting.checked_ms = Some(now_ms);
            key.clone()
        });
        due.collect()
    }

    fn add_room(&mut self, room: Room) {
        let mut rooms = self.rooms.iter_mut();
        let same = rooms
            .find(|it| it.agent == room.agent && it.is_for(&room.framework_id, &room.request.name));
        match same {
            Some(same) => {
                same.request.count += room.request.count;
                same.until_ms = same.until_ms.max(room.until_ms);
            }
            None => self.rooms.push(room),
        }
    }

    /// Returns the time until the next check. `None`: one is scheduled already, or no request may stop other tasks.
    pub(super) fn schedule(&mut self, cluster: &ClusterState, quotas: &Quotas) -> Option<Duration> {
        if self.is_scheduled {
            return None;
        }
        let frameworks = cluster.frameworks().filter(|it| it.is_active());
        let mut requests = frameworks.filter_map(|it| it.requests.as_ref());
        self.is_scheduled = requests.any(|all| all.iter().any(|it| may_claim(it, quotas)));
        let pause = LOOK.max(self.took * PART);
        self.is_scheduled.then_some(pause)
    }

    /// Adds to the time that the current check has taken.
    pub(super) fn add_time(&mut self, took: Duration) {
        self.took += took;
    }

    /// Returns for each request whether it may stop other tasks, but has no room even then. Urgent requests do not stop tasks
    /// whose resources are guaranteed to other roles.
    pub(crate) fn are_in_vain<'a>(
        &self,
        snapshot: &Snapshot,
        requests: impl Iterator<Item = (&'a FrameworkId, &'a TaskRequest)>,
    ) -> Vec<bool> {
        let made = self.amounts();
        let shares = LazyCell::new(|| snapshot.shares()); // looks at all tasks
        let is_in_vain = |(id, request): (&FrameworkId, &TaskRequest)| {
            let key = (id.clone(), request.name.clone());
            match self.waiting.get(&key) {
                Some(waiting) => waiting.is_in_vain,
                None if request.priority == Priority::High && !snapshot.quotas.is_empty() => {
                    let claim = snapshot.claim_of(id, request, &shares, &made);
                    claim.is_none() && self.missing_room(&snapshot.cluster, id, request) > 0
                }
                None => false,
            }
        };
        requests.map(is_in_vain).collect()
    }

    /// Records that the time for the scheduled check has come.
    pub(super) fn check_is_due(&mut self) {
        self.is_scheduled = false;
    }

    /// Begins a check: forgets ended tasks and expired room, and returns the requests to check now.
    pub(super) fn begin_check(
        &mut self,
        snapshot: &Snapshot,
        now_ms: u64,
    ) -> Vec<(FrameworkId, RequestEntry)> {
        (self.now_ms, self.took) = (now_ms, Duration::ZERO);
        let cluster = &snapshot.cluster;
        self.stopped.retain(|of, _| {
            let framework = cluster.framework(&of.framework_id);
            framework.is_some_and(|framework| framework.may_run(&of.task_id))
        });
        self.rooms.retain(|room| room.until_ms > now_ms);
        let owners = self.rooms.iter().map(|room| room.framework_id.clone());
        for owner in owners.collect::<BTreeSet<FrameworkId>>() {
            self.trim_rooms(cluster, &owner);
        }
        let claims = self.due_claims(snapshot, now_ms).into_iter();
        let entries = claims.filter_map(|(framework_id, request)| {
            let mut entry = cluster.framework(&framework_id)?.request_entry(&request);
            // Constraints count the tasks that will start in the room that is being made.
            for (agent, tasks) in self.rooms_for(&framework_id, &request.name) {
                *entry.running.entry(agent.clone()).or_default() += tasks;
            }
            Some((framework_id, entry))
        });
        entries.collect()
    }

    /// Returns the requests to check now.
    fn due_claims(&mut self, snapshot: &Snapshot, now_ms: u64) -> Vec<(FrameworkId, TaskRequest)> {
        let cluster = &snapshot.cluster;
        let (shares, made) = (snapshot.shares(), self.amounts());
        let frameworks = cluster.frameworks().filter(|it| it.is_active());
        let requests = frameworks.flat_map(|framework| {
            let requests = framework.requests.iter().flat_map(|all| all.iter());
            requests.map(move |request| (&framework.id, request))
        });
        let may_claim = |(id, request): &(&FrameworkId, &TaskRequest)| {
            request.waits_for.is_none()
                && snapshot.claim_of(id, request, &shares, &made).is_some()
                // Last, because it looks at all offers of the framework.
                && self.missing_room(cluster, id, request) > 0
        };
        let claims = requests.filter(may_claim).map(|(id, request)| {
            let key = (id.clone(), request.name.clone());
            let waiting = self.waiting.get(&key).copied();
            let waiting = waiting.unwrap_or(Waiting {
                priority: request.priority,
                since_ms: now_ms,
                checked_ms: None,
                is_in_vain: false,
            });
            (key, (waiting, request.clone()))
        });
        let mut claims: BTreeMap<_, _> = claims.collect();
        let waiting = claims.iter().map(|(key, (waiting, _))| (key.clone(), *waiting));
        self.waiting = waiting.collect();
        let most = CHECKS / cluster.agents().count().max(1);
        let due = self.take_due(now_ms, most.max(REQUESTS_MIN));
        let due = due.into_iter().filter_map(|key| {
            let (_, request) = claims.remove(&key)?;
            Some((key.0, request))
        });
        due.collect()
    }

    /// Returns the number of waiting tasks that have no open offer and for which no room is being made.
    fn missing_room(&self, cluster: &ClusterState, id: &FrameworkId, request: &TaskRequest) -> u32 {
        let made = self.rooms_for(id, &request.name);
        let made: u32 = made.map(|(_, tasks)| tasks).sum();
        let offered: u32 = offered_to(cluster, id, &request.name).values().sum();
        request.count.saturating_sub(offered).saturating_sub(made)
    }

    /// Records that a request was offered room, which is no longer being made for it. Call
    /// [`trim_rooms`](Self::trim_rooms) after the last offer for a framework.
    pub(crate) fn room_offered(&mut self, offer: &Offer) {
        let Some(tasks) = &offer.request else {
            return;
        };
        let mut rooms = self.rooms.iter_mut();
        let room = rooms.find(|room| {
            room.agent == offer.agent_id && room.is_for(&offer.framework_id, &tasks.request)
        });
        if let Some(room) = room {
            room.request.count = room.request.count.saturating_sub(tasks.count);
        }
    }

    /// Forgets the room of a framework for more tasks than wait, as the allocator does.
    pub(crate) fn trim_rooms(&mut self, cluster: &ClusterState, id: &FrameworkId) {
        let is_own = |room: &Room| room.framework_id == *id;
        if !self.rooms.iter().any(is_own) {
            return;
        }
        let framework = cluster.framework(id).filter(|it| it.is_active());
        let offers = framework.into_iter().flat_map(|it| it.offers());
        let mut offered: BTreeMap<&str, u32> = BTreeMap::new();
        for tasks in offers.filter_map(|id| cluster.offer(id)?.request.as_ref()) {
            *offered.entry(&tasks.request).or_default() += tasks.count;
        }
        let requests = framework.and_then(|framework| framework.requests.as_ref());
        let waiting = requests.into_iter().flat_map(|all| all.iter());
        let waiting = waiting.map(|request| {
            let offered = offered.get(request.name.as_str()).copied().unwrap_or(0);
            TaskRequest { count: request.count.saturating_sub(offered), ..request.clone() }
        });
        let waiting: Vec<TaskRequest> = waiting.collect();
        let rooms = &mut self.rooms;
        let own = rooms.iter_mut().filter(|room| is_own(room));
        keep_for_waiting(own.map(|room| &mut room.request), waiting);
        rooms.retain(|room| room.request.count > 0);
    }

    /// Chooses the tasks to stop for a request. `None`: it has room somewhere, or cannot get any.
    pub(super) fn plan(
        &mut self,
        snapshot: &Snapshot,
        (framework_id, request): (&FrameworkId, &TaskRequest),
        checks: Vec<AgentCheck>,
        shares: &Shares,
    ) -> Option<(Claim, Vec<Preemption<TaskOf>>)> {
        let cluster = &snapshot.cluster;
        let framework = cluster.framework(framework_id)?;
        let mut requests = framework.requests.iter().flat_map(|all| all.iter());
        // The request may have been withdrawn meanwhile.
        let now = requests.find(|it| it.name == request.name && it.is_like(request))?;
        let missing = self.missing_room(cluster, framework_id, now);
        let mut tasks = offered_to(cluster, framework_id, &request.name);
        // Free room is about to be offered. That in open offers counts as free, too.
        let is_free = |it: &AgentCheck| {
            let offered = tasks.get(&it.agent).copied().unwrap_or(0);
            it.obstacles.is_empty() && it.room > offered
        };
        if missing == 0 || (!request.gang && checks.iter().any(is_free)) {
            return None;
        }
        let claim = snapshot.claim_of(framework_id, now, shares, &self.amounts())?;
        let rooms = self.rooms_for(framework_id, &request.name);
        let rooms = rooms.map(|(agent, tasks)| (agent.clone(), tasks));
        for (agent, count) in rooms.chain(framework.request_entry(now).running) {
            *tasks.entry(agent).or_default() += count;
        }
        let candidates = snapshot.candidates_for(&claim, checks, self);
        let mut placed = Placements::new(snapshot, now, &tasks);
        let wanted = missing.min(claim.most);
        let is_even = placed.is_even();
        let preemptions = preempt(&now.amounts(), wanted, candidates, is_even, &mut placed);
        let stops = preemptions.iter().any(|it| !it.stopped.is_empty());
        let all: u32 = preemptions.iter().map(|it| it.tasks).sum();
        let key = (framework_id.clone(), request.name.clone());
        if let Some(waiting) = self.waiting.get_mut(&key) {
            waiting.is_in_vain = all == 0 || (request.gang && all < missing);
        }
        if request.gang && (!stops || all < missing) {
            return None; // it has room without that, or does not get enough
        }
        Some((claim, preemptions))
    }

    /// Records that tasks are stopped for a claim, and returns the room that the allocator has to keep for it.
    pub(super) fn stop(
        &mut self,
        cluster: &ClusterState,
        Claim { framework_id, request, .. }: &Claim,
        Preemption { agent, tasks, stopped }: &Preemption<TaskOf>,
        now_ms: u64,
    ) -> Hold {
        let grace_ms = |of: &TaskOf| {
            let framework = cluster.framework(&of.framework_id)?;
            let policy = framework.task(&of.task_id)?.kill_policy?;
            u64::try_from(policy.grace_period.as_millis()).ok()
        };
        let longest_ms = stopped.iter().filter_map(grace_ms).max();
        let time_ms = longest_ms.unwrap_or(GRACE_MS).saturating_add(LATE_MS);
        let until_ms = now_ms.saturating_add(time_ms);
        tracing::info!(framework = %framework_id, request = %request.name, %agent, tasks, stopped = stopped.len(), "making room");
        self.add_room(Room::new(framework_id, request, (agent, *tasks), until_ms));
        let name = cluster.framework(framework_id).map(|it| &it.info.name);
        let name = name.filter(|name| **name != request.name);
        let owner = name.map_or_else(String::new, |name| format!(" of {name}"));
        for of in stopped {
            let why = format!("Stopped to make room for {}{owner}", request.name);
            self.stopped.insert(of.clone(), Stopped { why, until_ms });
        }
        Hold {
            framework: framework_id.clone(),
            request: request.name.clone(),
            agent: agent.clone(),
            tasks: *tasks,
            time_ms,
        }
    }
}

/// Returns whether a request waits, and is urgent or for a role with a guarantee.
pub(crate) fn may_claim(request: &TaskRequest, quotas: &Quotas) -> bool {
    let quota = quotas.get(&top_of(&request.role));
    let is_guaranteed = quota.is_some_and(|quota| !quota.guarantees.is_empty());
    let is_first = request.priority == Priority::High || is_guaranteed;
    is_first && request.count > 0 && request.waits_for.is_none()
}

/// Returns the number of tasks that open offers of a request have room for, by agent.
fn offered_to(cluster: &ClusterState, id: &FrameworkId, request: &str) -> BTreeMap<AgentId, u32> {
    let framework = cluster.framework(id).into_iter();
    let offers = framework.flat_map(|framework| framework.offers());
    let mut offered: BTreeMap<AgentId, u32> = BTreeMap::new();
    for offer in offers.filter_map(|id| cluster.offer(id)) {
        let tasks = offer.request.as_ref().filter(|it| it.request == request);
        if let Some(tasks) = tasks {
            *offered.entry(offer.agent_id.clone()).or_default() += tasks.count;
        }
    }
    offered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_requests_are_checked_in_turn_and_new_ones_first() {
        let mut preemptions = Preemptions::default();
        let add = |preemptions: &mut Preemptions, name: &str, priority| {
            let key = (FrameworkId::new("jobs").unwrap(), name.to_owned());
            let waiting = Waiting { priority, since_ms: 0, checked_ms: None, is_in_vain: true };
            preemptions.waiting.insert(key, waiting);
        };
        for number in 0..7 {
            add(&mut preemptions, &format!("huge {number}"), Priority::High);
        }
        let due = |preemptions: &mut Preemptions, now_ms| {
            let due = preemptions.take_due(now_ms, 4).into_iter();
            due.map(|(_, name)| name).collect::<Vec<_>>()
        };
        assert_eq!(due(&mut preemptions, 999).len(), 0);
        let first = due(&mut preemptions, 1_000);
        add(&mut preemptions, "new", Priority::Normal);
        let second = due(&mut preemptions, 2_000);
        assert_eq!(second, ["huge 4", "huge 5", "huge 6", "new"]);
        assert_eq!(first, due(&mut preemptions, 3_000));
    }
}
