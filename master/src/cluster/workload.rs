//! Tasks and executors of a framework on registered agents, with sums over them.
//!
//! The sums follow each change, because a framework can have a million tasks. Indexes that only some clusters need are
//! created when they are first read, and follow each change from then on.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use api::services::SERVICE;
use imbl::OrdMap;
use small_code::SortedMap;
use types::{AgentId, ExecutorId, REQUEST_LABEL, Resource, Resources, Role, Task, TaskId};
use types::{Scalar, TaskState, Value};

use super::by_end::ByEnd;
use super::{Executor, Record as _, SnapshotMap, TaskEntry};

/// Amount from which a resource is counted by its users. A sum of such amounts can reach [`Scalar::MAX`], and would
/// then be too small after a subtraction.
const HUGE: Scalar = Scalar::from_units(1_000_000_000);

/// Tasks and executors of a framework on registered agents.
#[derive(Debug, Clone)]
pub(super) struct Workload {
    tasks: SnapshotMap<ByEnd, TaskEntry>,
    executors: SnapshotMap<(AgentId, ExecutorId), Executor>,
    summary: Summary,
}

/// Sums and indexes of a workload.
#[derive(Debug, Clone, Default)]
struct Summary {
    sums: Sums,
    members: OnceLock<ServiceMembers>,
    running: OnceLock<RunningByRequest>,
}

/// Sums over the tasks and executors of a framework.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    /// Number of tasks on registered agents, by state.
    pub(crate) states: SortedMap<TaskState, u64>,
    /// Used amounts by role, such as CPUs.
    amounts: BTreeMap<Role, Resources>,
    /// Other used resources, such as ports and volumes, with the number of their users: tasks on different agents can
    /// use the same port.
    named: OrdMap<(Role, Resource), u32>,
}

/// Instances of services, by task id. Contains only tasks that have not ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceMembers(OrdMap<TaskId, ServiceMember>);

/// A task that is an instance of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ServiceMember {
    /// Id of the service.
    pub(crate) service: String,
    pub(crate) agent_id: AgentId,
}

/// Number of tasks that have not ended, by the name of their request and by agent. The agent is only `None` in
/// searches: it sorts before all agents, and so marks the start of a request's entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct RunningByRequest(OrdMap<(String, Option<AgentId>), u32>);

impl Workload {
    pub(super) fn new() -> Self {
        Self {
            tasks: SnapshotMap::new(),
            executors: SnapshotMap::new(),
            summary: Summary::default(),
        }
    }

    pub(super) fn tasks(&self) -> &SnapshotMap<ByEnd, TaskEntry> {
        &self.tasks
    }

    pub(super) fn executors(&self) -> &SnapshotMap<(AgentId, ExecutorId), Executor> {
        &self.executors
    }

    pub(super) fn sums(&self) -> &Sums {
        &self.summary.sums
    }

    pub(super) fn members(&self) -> &ServiceMembers {
        let members = &self.summary.members;
        members.get_or_init(|| ServiceMembers::of(self.live_tasks()))
    }

    /// Returns the agents that run tasks of a request, with the number of these tasks.
    pub(super) fn running(&self, request: &str) -> impl Iterator<Item = (&AgentId, u32)> {
        self.running_by_request().on_agents(request)
    }

    fn running_by_request(&self) -> &RunningByRequest {
        let running = &self.summary.running;
        running.get_or_init(|| RunningByRequest::of(self.live_tasks()))
    }

    fn live_tasks(&self) -> impl Iterator<Item = &Task> {
        let tasks = self.tasks.values().map(|entry| &entry.task);
        tasks.filter(|task| !task.state.is_terminal())
    }

    /// Adds a task. Returns the one that had its id before.
    pub(super) fn insert_task(&mut self, mut entry: TaskEntry) -> Option<TaskEntry> {
        entry.touched();
        self.insert_shared_task(&Arc::new(entry))
    }

    /// Adds a task without copying it. Returns the one that had its id before.
    pub(super) fn insert_shared_task(&mut self, entry: &Arc<TaskEntry>) -> Option<TaskEntry> {
        let key = entry.task.task_id.clone().into();
        let before = self.tasks.insert_shared(key, entry.clone());
        if let Some(TaskEntry { task, .. }) = &before {
            self.summary.follow(task, Some(task.state), None);
        }
        let task = &entry.task;
        self.summary.follow(task, None, Some(task.state));
        before
    }

    pub(super) fn remove_task(&mut self, id: &TaskId) -> Option<TaskEntry> {
        let entry = self.tasks.remove(id)?;
        let task = &entry.task;
        self.summary.follow(task, Some(task.state), None);
        Some(entry)
    }

    /// Changes the state of a task, or its statuses. Its agent, resources and labels must stay the same. Returns the
    /// result of `change`. `None`: the task is unknown.
    pub(super) fn change_task<T>(
        &mut self,
        id: &TaskId,
        change: impl FnOnce(&mut TaskEntry) -> T,
    ) -> Option<T> {
        let entry = self.tasks.get_mut(id)?;
        let before = entry.task.state;
        let result = change(entry);
        let task = &entry.task;
        self.summary.follow(task, Some(before), Some(task.state));
        Some(result)
    }

    pub(super) fn insert_executor(&mut self, key: (AgentId, ExecutorId), executor: Executor) {
        let sums = &mut self.summary.sums;
        sums.count(&executor.role, &Executor::charge(&executor.info), true);
        if let Some(before) = self.executors.insert(key, executor) {
            sums.count(&before.role, &Executor::charge(&before.info), false);
        }
    }

    pub(super) fn remove_executor(&mut self, key: &(AgentId, ExecutorId)) -> Option<Executor> {
        let executor = self.executors.remove(key)?;
        let sums = &mut self.summary.sums;
        sums.count(&executor.role, &Executor::charge(&executor.info), false);
        Some(executor)
    }

    /// Compares sums and indexes with a full count. Creates the indexes, so that they follow the next changes.
    ///
    /// # Panics
    ///
    /// Panics if they differ.
    pub(super) fn check(&self) {
        let mut counted = Sums::default();
        for TaskEntry { task, .. } in self.tasks.values() {
            counted.follow(task, None, Some(task.state));
        }
        for executor in self.executors.values() {
            counted.count(&executor.role, &Executor::charge(&executor.info), true);
        }
        assert_eq!(*self.sums(), counted, "sums");
        let members = ServiceMembers::of(self.live_tasks());
        assert_eq!(*self.members(), members, "members of services");
        let running = RunningByRequest::of(self.live_tasks());
        assert_eq!(*self.running_by_request(), running, "requests");
    }
}

impl Summary {
    /// Updates sums and indexes after a task has changed its state. `None`: the task is new, or was removed.
    fn follow(&mut self, task: &Task, before: Option<TaskState>, now: Option<TaskState>) {
        self.sums.follow(task, before, now);
        let is_added = is_live(now);
        if is_added == is_live(before) {
            return;
        }
        if let Some(members) = self.members.get_mut() {
            members.count(task, is_added);
        }
        if let Some(running) = self.running.get_mut() {
            running.count(task, is_added);
        }
    }
}

fn is_live(state: Option<TaskState>) -> bool {
    state.is_some_and(|state| !state.is_terminal())
}

impl Sums {
    fn follow(&mut self, task: &Task, before: Option<TaskState>, now: Option<TaskState>) {
        if before == now {
            return;
        }
        if let Some(state) = now {
            *self.states.entry(state).or_default() += 1;
        }
        if let Some(tasks) = before.and_then(|state| self.states.get_mut(&state)) {
            *tasks -= 1;
        }
        self.states.retain(|_, tasks| *tasks > 0);
        if is_live(before) != is_live(now) {
            self.count(&task.role, &task.resources, is_live(now));
        }
    }

    /// Adds the resources of a task or executor, or subtracts them.
    fn count(&mut self, role: &Role, resources: &Resources, is_added: bool) {
        if resources.iter().all(is_amount) {
            return self.count_amounts(role, resources, is_added);
        }
        self.count_amounts(role, &resources.filter(is_amount), is_added);
        for resource in resources.iter().filter(|it| !is_amount(it)) {
            let key = (role.clone(), resource.clone());
            count_one(&mut self.named, key, is_added);
        }
    }

    fn count_amounts(&mut self, role: &Role, amounts: &Resources, is_added: bool) {
        match self.amounts.get_mut(role) {
            Some(sum) if is_added => *sum += amounts,
            Some(sum) => {
                *sum -= amounts;
                if sum.is_empty() {
                    self.amounts.remove(role);
                }
            }
            None if is_added && !amounts.is_empty() => {
                self.amounts.insert(role.clone(), amounts.clone());
            }
            None => {}
        }
    }

    /// Returns the used resources by role.
    pub(crate) fn used(&self) -> SortedMap<&Role, Resources> {
        let amounts = self.amounts.iter();
        let amounts = amounts.map(|(role, amounts)| (role, amounts.clone()));
        let mut used: SortedMap<&Role, Resources> = amounts.collect();
        let mut named: SortedMap<&Role, Vec<&Resource>> = SortedMap::new();
        for ((role, resource), users) in &self.named {
            // Volumes and huge amounts are listed for each of their users.
            let is_scalar = matches!(resource.value, Value::Scalar(_));
            let copies = if is_scalar { *users as usize } else { 1 };
            let copies = std::iter::repeat_n(resource, copies);
            named.entry(role).or_default().extend(copies);
        }
        for (role, resources) in named {
            *used.entry(role).or_default() += Resources::sum_of(resources);
        }
        used
    }
}

/// Adds one to a number, or subtracts one. Removes it when it is zero.
fn count_one<K: Ord + Clone>(numbers: &mut OrdMap<K, u32>, key: K, is_added: bool) {
    let number = numbers.get(&key).copied().unwrap_or(0);
    let number = if is_added { number + 1 } else { number.saturating_sub(1) };
    if number > 0 {
        numbers.insert(key, number);
    } else {
        numbers.remove(&key);
    }
}

/// Returns whether a resource is an amount that can be added and subtracted: not ports or volumes, for example.
fn is_amount(resource: &Resource) -> bool {
    let is_ordinary = matches!(resource.value, Value::Scalar(amount) if amount < HUGE);
    is_ordinary && resource.disk.is_none() && !resource.shared
}

impl ServiceMembers {
    fn of<'t>(tasks: impl Iterator<Item = &'t Task>) -> Self {
        let mut members = Self::default();
        tasks.for_each(|task| members.count(task, true));
        members
    }

    fn count(&mut self, task: &Task, is_added: bool) {
        let labels = task.discovery.as_ref().map(|discovery| &discovery.labels);
        let Some(service) = labels.and_then(|labels| labels.get(SERVICE)) else {
            return;
        };
        if !is_added {
            self.0.remove(&task.task_id);
            return;
        }
        let member = ServiceMember { service: service.to_owned(), agent_id: task.agent_id.clone() };
        self.0.insert(task.task_id.clone(), member);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TaskId, &ServiceMember)> {
        self.0.iter()
    }

    /// Returns whether nothing has changed since `earlier` was copied from these members.
    pub(crate) fn are_unchanged(&self, earlier: &ServiceMembers) -> bool {
        self.0.ptr_eq(&earlier.0)
    }
}

impl RunningByRequest {
    fn of<'t>(tasks: impl Iterator<Item = &'t Task>) -> Self {
        let mut running = Self::default();
        tasks.for_each(|task| running.count(task, true));
        running
    }

    fn count(&mut self, task: &Task, is_added: bool) {
        let Some(request) = task.labels.get(REQUEST_LABEL) else {
            return;
        };
        let key = (request.to_owned(), Some(task.agent_id.clone()));
        count_one(&mut self.0, key, is_added);
    }

    fn on_agents(&self, request: &str) -> impl Iterator<Item = (&AgentId, u32)> {
        let from: (String, Option<AgentId>) = (request.to_owned(), None);
        let all = self.0.range(from.clone()..);
        let same = all.take_while(move |((name, _), _)| *name == from.0);
        same.filter_map(|((_, agent), tasks)| Some((agent.as_ref()?, *tasks)))
    }
}

#[cfg(test)]
mod tests {
    use types::{CommandInfo, TaskInfo};

    use super::*;

    fn entry(id: &str, resources: &str) -> TaskEntry {
        let (id, agent) = (id.parse().unwrap(), format!("agent of {id}"));
        let resources = resources.parse().unwrap();
        let command = CommandInfo::shell("true");
        let info = TaskInfo::command(id, agent.parse().unwrap(), command, resources);
        TaskEntry::new(Task::staging(&info, "f".parse().unwrap(), Role::any(), None), 0)
    }

    fn used(work: &Workload) -> Option<String> {
        work.sums().used().get(&Role::any()).map(|used| used.to_string())
    }

    #[test]
    fn sum_is_right_again_after_exceeding_the_maximum() {
        let mut work = Workload::new();
        for (id, amount) in [("a", 1_000_000_000_000_u64), ("b", 600_000_000_000), ("c", 5)] {
            work.insert_task(entry(id, &format!("things:{amount}")));
        }
        assert_eq!(used(&work).as_deref(), Some("things:1000000000000"));
        work.remove_task(&"a".parse().unwrap());
        assert_eq!(used(&work).as_deref(), Some("things:600000000005"));
        work.check();
    }

    #[test]
    fn port_is_used_until_its_last_task_ends() {
        let mut work = Workload::new();
        work.insert_task(entry("a", "cpus:1; ports:[80-82]"));
        work.insert_task(entry("b", "cpus:1; ports:[82-83]"));
        work.insert_task(entry("c", "cpus:1; ports:[82-83]"));
        assert_eq!(used(&work).as_deref(), Some("cpus:3; ports:[80-83]"));
        work.remove_task(&"a".parse().unwrap());
        work.remove_task(&"b".parse().unwrap());
        assert_eq!(used(&work).as_deref(), Some("cpus:1; ports:[82-83]"));
        work.change_task(&"c".parse().unwrap(), |entry| {
            entry.task.state = TaskState::Finished;
        });
        assert_eq!(used(&work), None);
        let states = SortedMap::from([(TaskState::Finished, 1)]);
        assert_eq!(work.sums().states, states);
    }
}
