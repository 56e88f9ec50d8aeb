//! A framework: its registration, tasks and executors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use allocator::Constraints;
use api::master::FrameworkState;
use api::role_rules::{BrokenRule, RoleRules, TaskTerms};
use api::scheduler::Scheduling;
use api::work::SERVER_LABEL;
use imbl::OrdSet;
use libproc::Pid;
use mesos_api::scheduler::OfferConstraints;
use small_code::SortedSet;
use types::TaskStatus;
use types::{AgentId, ExecutorId, ExecutorInfo, ExecutorKind, FrameworkCapability, FrameworkId};
use types::{FrameworkInfo, KillPolicy, OfferId, Resources, Role, Task, TaskId};
use types::{TaskRequest, TaskState};

use super::ended_tasks::EndedTasks;
use super::unreachable_tasks::UnreachableTasks;
use super::workload::{ServiceMembers, Sums, Workload};
use super::{Form, Record, Rendered};
use crate::tasks::status::Word;

/// Later than any time in milliseconds, and small enough for the numbers of JavaScript.
pub(super) const FIRST_SEQUENCE: u64 = 1 << 48;

/// Offer constraints of a framework.
#[derive(Debug, Clone, Default)]
pub(crate) struct OfferTerms {
    /// Constraints by role, for the allocator.
    pub(crate) constraints: BTreeMap<Role, Constraints>,
    /// The constraints as the framework has sent them, to show them.
    pub(crate) original: Option<OfferConstraints>,
}

#[derive(Debug, Clone)]
pub(crate) struct Framework {
    pub(crate) id: FrameworkId,
    pub(crate) info: FrameworkInfo,
    pub(crate) pid: Option<Pid<Scheduling>>,
    /// The user who subscribed it, and the users that its tasks may run as.
    pub(crate) requester: api::authority::Requester,
    pub(crate) terms: OfferTerms,
    /// Id of the scheduler's event stream. `None`: it does not use HTTP.
    pub(crate) stream_id: Option<String>,
    pub(crate) state: FrameworkState,
    /// What the framework waits for, in its own words.
    pub(crate) waits: Vec<String>,
    /// Tasks that the framework wants to run. `None`: it does not say.
    pub(crate) requests: Option<Arc<[TaskRequest]>>,
    /// True if it has asked this master to spread tasks, as schedulers of services and hosts of actors do.
    pub(crate) has_spread: bool,
    pub(crate) registered_ms: u64,
    /// When it subscribed again last.
    pub(crate) reregistered_ms: Option<u64>,
    /// When it ended.
    pub(crate) unregistered_ms: Option<u64>,
    /// Number of its subscription. Timers of earlier ones are ignored.
    pub(crate) session: u64,
    /// When agents were last told to repeat its unacknowledged updates, by the master's steady clock.
    pub(crate) repeated_ms: u64,
    pub(super) work: Workload,
    pub(super) offers: OrdSet<OfferId>,
    pub(super) unreachable: UnreachableTasks,
    pub(super) completed: EndedTasks,
    /// Kills of tasks that may still run. They are sent whenever the agent of the task reregisters.
    pub(super) kills: imbl::OrdMap<TaskId, Option<KillPolicy>>,
}

impl Record for Framework {}

/// A task with data for the master.
#[derive(Debug, Clone)]
pub(crate) struct TaskEntry {
    pub(crate) task: Task,
    /// Position in the order of starts. Tasks that this master has launched count up from [`FIRST_SEQUENCE`]. Those
    /// that agents report have the time of their first status, in milliseconds since 1970.
    pub(crate) sequence: u64,
    /// Since when its agent is unreachable.
    pub(crate) unreachable_since_ms: Option<u64>,
    /// True if the last update may have had data, which the master does not keep.
    pub(super) has_data: bool,
    rendered: Rendered,
}

impl TaskEntry {
    pub(super) fn new(task: Task, sequence: u64) -> Self {
        Self {
            // Built-in executors send no data.
            has_data: task.executor_id.is_some(),
            task,
            sequence,
            unreachable_since_ms: None,
            rendered: Rendered::default(),
        }
    }

    /// Creates the entry of a task that an agent reports.
    pub(super) fn reported(task: Task) -> Self {
        let started_ms = task.statuses.first().map(|first| first.timestamp_ms);
        let sequence = started_ms.map_or(FIRST_SEQUENCE, |ms| ms.min(FIRST_SEQUENCE));
        Self::new(task, sequence)
    }

    /// Returns the time of the last status, in milliseconds since 1970.
    pub(super) fn ended_ms(&self) -> u64 {
        let last = self.task.statuses.last();
        last.map_or(0, |last| last.timestamp_ms)
    }

    /// Returns whether the framework has acknowledged the end of the task.
    pub(crate) fn is_acknowledged(&self) -> bool {
        let told = self.task.status_update_state;
        self.task.status_update_id.is_none() && told.is_none_or(TaskState::is_terminal)
    }

    /// Returns the last update of an ended task that its agent cannot repeat, for a framework that may not have
    /// received it. `word` replaces an update that the master does not know. `None`: the update is lost with its data.
    pub(crate) fn last_update(&self, word: Word) -> Option<TaskStatus> {
        let task = &self.task;
        let last = task.statuses.last();
        match last.filter(|last| last.state == task.state) {
            Some(last) if self.is_acknowledged() || !self.has_data => Some(TaskStatus {
                agent_id: Some(task.agent_id.clone()),
                update_id: None,
                ..last.clone()
            }),
            None if self.is_acknowledged() => Some(word.of_task(task)),
            // Commands have no data, and succeed only with this exit code.
            None if task.state == TaskState::Finished && task.executor_id.is_none() => {
                Some(TaskStatus { exit_code: Some(0), ..word.of_task(task) })
            }
            Some(_) | None => None,
        }
    }

    /// Returns the serialized task in a format, calling `write` only after a change.
    pub(crate) fn rendered(&self, form: Form, write: impl FnOnce(&Task) -> Vec<u8>) -> &[u8] {
        self.rendered.get(form, || write(&self.task))
    }
}

impl Record for TaskEntry {
    fn touched(&mut self) {
        self.rendered = Rendered::default();
    }
}

impl Record for Executor {}

#[derive(Debug, Clone)]
pub(crate) struct Executor {
    pub(crate) info: ExecutorInfo,
    /// Role of the offer that it was launched from.
    pub(crate) role: Role,
}

impl Executor {
    /// Returns the resources that count for the executor. An executor of a command has none,
    /// because its task includes them.
    pub(crate) fn charge(info: &ExecutorInfo) -> Resources {
        match info.kind {
            ExecutorKind::Command => Resources::new(),
            ExecutorKind::Default | ExecutorKind::Custom => info.resources.clone(),
        }
    }
}

impl Framework {
    /// Creates a framework without tasks.
    pub(crate) fn new(id: FrameworkId, info: FrameworkInfo, state: FrameworkState) -> Self {
        Self {
            info: FrameworkInfo { id: Some(id.clone()), ..info },
            id,
            pid: None,
            requester: api::authority::Requester::own(),
            terms: OfferTerms::default(),
            stream_id: None,
            state,
            waits: Vec::new(),
            requests: None,
            has_spread: false,
            registered_ms: 0,
            reregistered_ms: None,
            unregistered_ms: None,
            session: 0,
            repeated_ms: 0,
            work: Workload::new(),
            offers: OrdSet::new(),
            unreachable: UnreachableTasks::new(),
            completed: EndedTasks::new(),
            kills: imbl::OrdMap::new(),
        }
    }

    /// Returns whether its tasks are services or hosts of actors, which never end.
    pub(crate) fn runs_services(&self) -> bool {
        self.has_spread || self.info.labels.get(SERVER_LABEL) == Some("services")
    }

    /// Checks a task against the rules of its role, and returns the time limit that it gets.
    pub(crate) fn check_rules(
        &self,
        (role, rules): (&Role, &RoleRules),
        mut task: TaskTerms,
    ) -> Result<Option<Duration>, BrokenRule> {
        task.is_service = self.runs_services();
        rules.check(role, task, &|| (self.requester.rights(), self.requester.known_names()))
    }

    /// Returns whether the scheduler is connected.
    pub(crate) fn is_active(&self) -> bool {
        self.state == FrameworkState::Active
    }

    /// Returns whether the framework has the capability `PARTITION_AWARE`.
    pub(crate) fn is_partition_aware(&self) -> bool {
        self.info.has(FrameworkCapability::PartitionAware)
    }

    /// Returns a task on a registered agent.
    pub(crate) fn task(&self, id: &TaskId) -> Option<&Task> {
        self.task_entry(id).map(|entry| &entry.task)
    }

    /// Returns a task on a registered agent, with data for the master.
    pub(crate) fn task_entry(&self, id: &TaskId) -> Option<&TaskEntry> {
        self.work.tasks().get(id)
    }

    /// Returns the tasks on registered agents, including those that have ended but are not
    /// acknowledged.
    pub(crate) fn tasks(&self) -> impl ExactSizeIterator<Item = &TaskEntry> {
        self.work.tasks().values()
    }

    /// Returns a task on an unreachable agent.
    pub(crate) fn unreachable_task(&self, id: &TaskId) -> Option<&TaskEntry> {
        self.unreachable.get(id)
    }

    /// Returns the tasks on unreachable agents.
    pub(crate) fn unreachable_tasks(&self) -> impl Iterator<Item = &TaskEntry> {
        self.unreachable.iter()
    }

    /// Returns the tasks that have ended, oldest first.
    pub(crate) fn completed_tasks(&self) -> impl Iterator<Item = &TaskEntry> {
        self.completed.iter()
    }

    /// Returns the last task with this id that has ended on an agent.
    pub(crate) fn ended_on(&self, id: &TaskId, agent_id: &AgentId) -> Option<&TaskEntry> {
        self.completed.find(id)?; // most ids are not in its index, and need no search
        let is_it = |entry: &&TaskEntry| {
            let task = &entry.task;
            task.task_id == *id && task.agent_id == *agent_id
        };
        self.completed.iter().filter(is_it).last()
    }

    /// Returns whether a task with this id exists, or may still run on an unreachable agent.
    pub(crate) fn may_run(&self, id: &TaskId) -> bool {
        self.work.tasks().contains_key(id) || self.unreachable.contains(id)
    }

    /// Returns an executor on an agent.
    pub(crate) fn executor(&self, agent: &AgentId, executor: &ExecutorId) -> Option<&Executor> {
        let executors = self.work.executors();
        executors.get(&(agent.clone(), executor.clone()))
    }

    /// Returns all executors with their agents.
    pub(crate) fn executors(&self) -> impl Iterator<Item = (&AgentId, &Executor)> {
        let executors = self.work.executors().iter();
        executors.map(|((agent, _), executor)| (agent, executor))
    }

    /// Returns the agents with tasks or executors of the framework.
    pub(crate) fn agents(&self) -> SortedSet<AgentId> {
        let tasks = self.tasks().map(|entry| &entry.task.agent_id);
        let executors = self.executors().map(|(agent, _)| agent);
        tasks.chain(executors).cloned().collect::<SortedSet<_>>()
    }

    /// Returns its open offers.
    pub(crate) fn offers(&self) -> impl Iterator<Item = &OfferId> {
        self.offers.iter()
    }

    /// Returns the number of tasks that have not ended.
    pub(crate) fn live_tasks(&self) -> u64 {
        let states = self.sums().states.iter();
        let live = states.filter(|(state, _)| !state.is_terminal());
        live.map(|(_, count)| count).sum()
    }

    /// Returns the resources that its tasks and executors use.
    pub(crate) fn used(&self) -> Resources {
        self.sums().used().values().sum()
    }

    /// Returns the sums over its tasks and executors.
    pub(crate) fn sums(&self) -> &Sums {
        self.work.sums()
    }

    /// Returns the instances of services that have not ended.
    pub(crate) fn members(&self) -> &ServiceMembers {
        self.work.members()
    }

    /// Returns the agents with tasks of a request that have not ended, and the number of these tasks.
    pub(crate) fn running(&self, request: &str) -> impl Iterator<Item = (&AgentId, u32)> {
        self.work.running(request)
    }

    /// Adds tasks that ended before those in the history, oldest first.
    pub(super) fn recall(&mut self, entries: Vec<TaskEntry>, max: usize) {
        let oldest = self.completed.iter().next();
        let oldest = oldest.filter(|_| self.completed.len() >= max);
        let oldest_ms = oldest.map(TaskEntry::ended_ms);
        let fresh = entries.into_iter().filter(|entry| {
            let id = &entry.task.task_id;
            oldest_ms.is_none_or(|oldest_ms| entry.ended_ms() > oldest_ms)
                && self.completed.find(id).is_none()
                && !self.may_run(id)
        });
        let fresh: Vec<TaskEntry> = fresh.collect();
        if !fresh.is_empty() {
            self.completed.merge(fresh, max);
        }
    }

    pub(super) fn remember_completed(&mut self, entry: TaskEntry, max: usize) {
        self.kills.remove(&entry.task.task_id);
        self.completed.add(entry, max);
    }

    pub(super) fn remember_unreachable(&mut self, entry: TaskEntry, max: usize) {
        for oldest in self.unreachable.add(entry, max) {
            self.kills.remove(&oldest);
        }
    }
}
