//! Tasks and open offers on each agent: when they end, who they count for, and whether they can be stopped.

use std::ops::{AddAssign, SubAssign};
use std::sync::Arc;
use std::time::Duration;

use rand::Rng as _;
use types::{AgentId, FrameworkId, OfferedTasks, Priority, Resources, Role, TaskId};

use super::{Amounts, UNKNOWN, top_of};
use crate::agents::AgentIndex;
use crate::roles::ClientIndex;
use crate::schedule::milliseconds;
use crate::{Allocation, Allocator};

/// Time to stop a task that has no grace period of its own.
const GRACE: Duration = Duration::from_secs(5);

/// A task that was launched. Its resources are allocated separately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskEntry {
    /// Framework of the task.
    pub framework: FrameworkId,
    /// Id of the task.
    pub id: TaskId,
    /// Role to which its resources are allocated.
    pub role: Role,
    /// Resources of the task.
    pub resources: Resources,
    /// Tasks with a low priority can be stopped.
    pub priority: Priority,
    /// Account whose share the task counts for. `None`: the default account of the framework.
    pub account: Option<String>,
    /// Name of the tasks of the framework that are stopped together. `None`: the task is stopped alone.
    pub gang: Option<String>,
    /// Time since its start, in milliseconds.
    pub age_ms: u64,
    /// Maximum duration, from its start. `None`: unlimited.
    pub time_limit: Option<Duration>,
    /// Maximum time between a kill and its end.
    pub grace_period: Duration,
}

impl TaskEntry {
    /// Creates an entry for a new task with the normal priority and without a time limit.
    pub fn new(framework: FrameworkId, id: TaskId, role: Role, resources: Resources) -> Self {
        Self {
            framework,
            id,
            role,
            resources,
            priority: Priority::Normal,
            account: None,
            gang: None,
            age_ms: 0,
            time_limit: None,
            grace_period: GRACE,
        }
    }
}

/// A task or an open offer. Searches read all of them, so the fields that they rarely need are elsewhere.
#[derive(Debug, Clone)]
pub(crate) struct Task {
    pub(crate) amounts: Amounts,
    /// When it ends at the latest, in milliseconds, or [`UNKNOWN`].
    pub(crate) ends_ms: u64,
    pub(crate) client: ClientIndex,
    /// True if it has a low priority.
    pub(crate) is_low: bool,
    /// True if it has a low priority, or is an offer without a request, and was not told to stop yet.
    pub(crate) is_stoppable: bool,
    /// True if it was told to stop.
    pub(crate) is_stopping: bool,
    pub(crate) detail: Arc<Detail>,
}

#[derive(Debug, Clone)]
pub(crate) struct Detail {
    pub(crate) kind: Kind,
    pub(crate) top: Role,
    pub(crate) resources: Resources,
    pub(crate) account: Option<String>,
    pub(crate) gang: Option<String>,
    /// Negative if the task is older than the allocator.
    pub(crate) started_ms: i64,
    pub(crate) grace_ms: u64,
    /// Serial number of the request on whose booked room it runs, and which may stop it.
    pub(crate) lender: Option<u64>,
    /// The part of an offer to a framework without requests that has no room for its tasks. It does not count for its
    /// standing.
    pub(crate) unusable: Amounts,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    Task(TaskId),
    /// An offer for a number of tasks of the request with this name.
    Offer(String, u32),
    /// An offer to a framework without requests.
    Silent,
}

impl Task {
    /// Creates the record of an offer to a framework without requests. Other records begin as such a one.
    pub(crate) fn offer(client: ClientIndex, role: &Role, resources: Resources) -> Self {
        Self {
            amounts: Amounts::of(&resources),
            ends_ms: UNKNOWN,
            client,
            is_low: false,
            is_stoppable: true,
            is_stopping: false,
            detail: Arc::new(Detail {
                kind: Kind::Silent,
                top: top_of(role),
                resources,
                account: None,
                gang: None,
                started_ms: i64::MAX,
                grace_ms: 0,
                lender: None,
                unusable: Amounts::default(),
            }),
        }
    }

    /// Returns the id of a task. `None`: it is an offer.
    pub(crate) fn id(&self) -> Option<&TaskId> {
        match &self.detail.kind {
            Kind::Task(id) => Some(id),
            Kind::Offer(..) | Kind::Silent => None,
        }
    }

    /// Returns framework and name of its gang. `None`: it is not part of one.
    pub(crate) fn gang(&self) -> Option<(crate::frameworks::FrameworkIndex, &str)> {
        Some((self.client.framework, self.detail.gang.as_deref()?))
    }

    /// Returns whether both records are copies of the same one.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.detail, &other.detail)
    }

    /// Records that the task was told to stop, and ends by a time.
    pub(crate) fn stop(&mut self, ends_ms: u64) {
        (self.is_stoppable, self.is_stopping) = (false, true);
        self.ends_ms = ends_ms;
    }
}

impl Allocator {
    /// Records a task, or corrects the start of a known one. Call it before the rest of its offer is freed. Does
    /// nothing if its framework has no resources on the agent.
    pub fn add_task(&mut self, agent: &AgentId, entry: TaskEntry, now_ms: u64) {
        let Some((index, client)) = self.find(&entry.framework, agent, &entry.role) else {
            return;
        };
        let agent = self.agents.get(index);
        if !agent.allocated.contains_key(&client) {
            return;
        }
        let is_low = entry.priority == Priority::Low;
        let known = agent.tasks.task(client, &entry.id);
        if known.is_some_and(|(_, it)| it.is_stopping) {
            return;
        }
        let offers = || agent.tasks.offers(client);
        let large = offers().filter(|(_, it)| it.detail.resources.contains(&entry.resources));
        let offer = large.min_by_key(|(_, it)| (it.is_low != is_low, it.amounts));
        let is_launch = known.is_none() && offers().any(|(_, it)| it.detail.kind == Kind::Silent);
        let before = known.or(offer).map(|(place, _)| place);
        let before = before.map(|place| self.remove_entry(index, place));
        let lender = before.as_ref().and_then(|it| it.detail.lender);
        let mut left = Amounts::default();
        if let Some(mut offer) = before.filter(|it| it.id().is_none()) {
            let detail = Arc::make_mut(&mut offer.detail);
            detail.resources -= &entry.resources;
            left = Amounts::of(&detail.resources);
            (offer.amounts, detail.unusable) = (left, detail.unusable.least(&left));
            self.add_entry(index, offer);
        }
        if let Some(demand) = self.demand(client).filter(|_| is_launch) {
            demand.add_task(Amounts::of(&entry.resources).computing(true), left.computing(true));
        }
        self.agents.get_mut(index).decliners = None;
        // Requests do not count the default grace period either, so a task ends when its offer said.
        let excess = entry.grace_period.saturating_sub(GRACE);
        let longest = entry.time_limit.map(|it| it.saturating_add(excess));
        let left_ms = longest.map(|it| milliseconds(it).saturating_sub(entry.age_ms));
        let mut task = Task::offer(client, &entry.role, entry.resources);
        task.ends_ms = left_ms.map_or(UNKNOWN, |left_ms| now_ms.saturating_add(left_ms));
        (task.is_low, task.is_stoppable) = (is_low, is_low);
        let detail = Arc::make_mut(&mut task.detail);
        (detail.kind, detail.lender) = (Kind::Task(entry.id), lender);
        (detail.account, detail.gang) = (entry.account, entry.gang);
        detail.started_ms = (now_ms as i64).saturating_sub_unsigned(entry.age_ms);
        detail.grace_ms = milliseconds(entry.grace_period);
        self.add_entry(index, task);
    }

    /// Frees the resources of a task that has ended.
    pub fn end_task(&mut self, freed: &Allocation, id: &TaskId, now_ms: u64) {
        let Allocation { framework, role, agent, resources, .. } = freed;
        if let Some((index, client)) = self.find(framework, agent, role)
            && let Some((place, _)) = self.agents.get(index).tasks.task(client, id)
        {
            let task = self.remove_entry(index, place);
            self.advance(now_ms);
            self.note_duration(client, task.detail.started_ms);
            let decliners = &mut self.agents.get_mut(index).decliners;
            *decliners = decliners.take().and_then(|it| it.with_more_room(now_ms));
            // With strict alternation, periodic tasks could always end before a grant to likely frameworks. A framework
            // that was idle once would never be offered their room.
            if self.frameworks.get(client.framework).requests.is_none() {
                self.likely_next = self.random.random();
            }
        }
        self.recover(framework, agent, role, resources, None, now_ms);
    }

    /// Forgets an offer that has ended. `is_answered`: the framework has accepted or declined it.
    pub(crate) fn end_offer(&mut self, offer: &Allocation, is_answered: bool) {
        let Some((index, client)) = self.find(&offer.framework, &offer.agent, &offer.role) else {
            return;
        };
        let Some(OfferedTasks { request, count, .. }) = &offer.request else {
            let is_offer = |it: &Task| it.detail.kind == Kind::Silent;
            let is_same = |it: &Task| is_offer(it) && it.detail.resources == offer.resources;
            // Several offers can be answered together.
            if !self.remove_offer(index, client, is_same) && is_answered {
                while self.remove_offer(index, client, is_offer) {}
            }
            return;
        };
        let count_of = |it: &Task| match &it.detail.kind {
            Kind::Offer(name, count) if name == request => *count,
            _ => 0,
        };
        let mut left = *count;
        while left > 0 {
            // Records from which tasks were launched have become smaller.
            let offers = self.agents.get(index).tasks.offers(client);
            let own = offers.filter(|(_, it)| count_of(it) > 0);
            let best = own.min_by_key(|(_, it)| (count_of(it) > left, it.amounts));
            let Some((place, _)) = best else { break };
            let mut record = self.remove_entry(index, place);
            let more = count_of(&record).saturating_sub(left);
            left = left.saturating_sub(count_of(&record));
            if more > 0 {
                Arc::make_mut(&mut record.detail).kind = Kind::Offer(request.clone(), more);
                self.add_entry(index, record);
            }
        }
    }

    /// Adds a task or an offer to an agent.
    pub(crate) fn add_entry(&mut self, index: AgentIndex, task: Task) {
        self.line.stoppable += usize::from(task.is_stoppable);
        self.count(&task, AddAssign::add_assign);
        self.agents.get_mut(index).tasks.insert(task);
    }

    fn remove_entry(&mut self, index: AgentIndex, place: usize) -> Task {
        let task = self.agents.get_mut(index).tasks.remove(place);
        self.line.stoppable -= usize::from(task.is_stoppable);
        self.count(&task, SubAssign::sub_assign);
        task
    }

    fn count(&mut self, task: &Task, by: fn(&mut Amounts, Amounts)) {
        if task.detail.gang.is_none() {
            by(&mut self.line.alone, task.amounts);
        }
        match task.detail.kind {
            Kind::Silent => self.roles.count_unusable(task, by),
            Kind::Task(_) | Kind::Offer(..) => self.roles.count(task, by),
        }
    }

    /// Removes the first offer of a client that a condition selects. Returns false if there is none.
    fn remove_offer(
        &mut self,
        on: AgentIndex,
        to: ClientIndex,
        is: impl Fn(&Task) -> bool,
    ) -> bool {
        let offer = self.agents.get(on).tasks.offers(to).find(|(_, it)| is(it));
        let place = offer.map(|(place, _)| place);
        place.map(|place| self.remove_entry(on, place)).is_some()
    }

    /// Removes the first task or offer of an agent that a condition selects. Returns false if there is none.
    pub(crate) fn remove_first(&mut self, on: AgentIndex, is: impl Fn(&Task) -> bool) -> bool {
        let place = self.agents.get(on).tasks.iter().position(is);
        place.map(|place| self.remove_entry(on, place)).is_some()
    }
}

/// Adds a task to a list that is sorted by ends. Returns its position.
pub(crate) fn insert(tasks: &mut Vec<Task>, task: Task) -> usize {
    let place = tasks.partition_point(|it| it.ends_ms <= task.ends_ms);
    tasks.insert(place, task);
    place
}
