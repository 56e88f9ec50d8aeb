//! Tasks and executors: launch, updates, end and history.

use std::time::Duration;

use api::agent::TaskOf;
use types::{
    AgentId, ExecutorId, ExecutorInfo, FrameworkId, KillPolicy, Resource, Resources, Role,
};
use types::{Task, TaskId, TaskState, TaskStatus, UpdateId, Value};

use super::{Agent, ClusterState, Executor, Framework, Freed, TaskEntry, UsedBy};
use crate::tasks::status::Word;

/// Effect of a status update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// The task has not ended.
    Alive,
    /// The task has ended, and its resources are free.
    Ended(Freed),
    /// The task had ended before.
    Over,
    /// The agent does not have this task.
    Unknown,
}

/// Resources of tasks or an executor, with framework and role.
pub(super) struct Charge {
    pub(super) framework_id: FrameworkId,
    pub(super) role: Role,
    pub(super) resources: Resources,
    /// Number of tasks. 0: an executor.
    pub(super) tasks: u32,
}

impl Charge {
    pub(super) fn of(task: &Task) -> Charge {
        Charge {
            framework_id: task.framework_id.clone(),
            role: task.role.clone(),
            resources: task.resources.clone(),
            tasks: 1,
        }
    }

    /// Adds the resources of a task. Amounts of the same framework and role are merged.
    pub(super) fn add(charges: &mut Vec<Charge>, task: &Task) {
        let same = |charge: &&mut Charge| {
            charge.framework_id == task.framework_id
                && charge.role == task.role
                && are_amounts(&charge.resources)
        };
        match charges.iter_mut().find(same) {
            Some(charge) if are_amounts(&task.resources) => {
                charge.resources += &task.resources;
                charge.tasks += 1;
            }
            Some(_) | None => charges.push(Charge::of(task)),
        }
    }

    /// Returns the sums by framework and role.
    pub(super) fn sum(charges: Vec<Charge>) -> UsedBy {
        let mut used = UsedBy::new();
        for charge in charges {
            let roles = used.entry(charge.framework_id).or_default();
            *roles.entry(charge.role).or_default() += &charge.resources;
        }
        used
    }
}

impl ClusterState {
    /// Returns the number of tasks on registered agents.
    pub(crate) fn task_count(&self) -> usize {
        self.frameworks.values().map(|f| f.tasks().len()).sum()
    }

    /// Returns the number of tasks that have not ended.
    pub(crate) fn live_tasks(&self) -> u64 {
        self.frameworks.values().map(Framework::live_tasks).sum()
    }

    /// Adds a task on a registered agent. Its framework must be known and have no task with this
    /// id.
    pub(crate) fn add_task(&mut self, task: Task) {
        self.sequence += 1;
        let of = TaskOf::from(&task);
        let agent = self.agents.get_mut(&task.agent_id);
        let agent = agent.expect("tasks are added on registered agents");
        let framework = self.frameworks.get_mut(&task.framework_id);
        let framework = framework.expect("tasks are added to known frameworks");
        if !task.state.is_terminal() {
            charge(agent, &task.resources);
            agent.live_tasks += 1;
        }
        agent.tasks.insert(of);
        let entry = TaskEntry::new(task, self.sequence);
        if framework.unreachable.remove(&entry.task.task_id).is_some() {
            framework.kills.remove(&entry.task.task_id); // meant for the earlier task with this id
        }
        let before = framework.work.insert_task(entry);
        assert!(before.is_none(), "a task is added once");
    }

    /// Adds an executor on a registered agent. Does nothing if it exists.
    pub(crate) fn add_executor(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        info: ExecutorInfo,
        role: Role,
    ) {
        let key = (agent_id.clone(), info.executor_id.clone());
        let agent = self.agents.get_mut(agent_id);
        let framework = self.frameworks.get_mut(framework_id);
        let (Some(agent), Some(framework)) = (agent, framework) else {
            return;
        };
        if framework.work.executors().contains_key(&key) {
            return;
        }
        charge(agent, &Executor::charge(&info));
        agent.executors.insert((framework_id.clone(), info.executor_id.clone()));
        framework.work.insert_executor(key, Executor { info, role });
    }

    /// Removes an executor that has ended. Returns its resources.
    pub(crate) fn remove_executor(
        &mut self,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        executor_id: &ExecutorId,
    ) -> Option<Freed> {
        let framework = self.frameworks.get_mut(framework_id)?;
        let key = (agent_id.clone(), executor_id.clone());
        let executor = framework.work.remove_executor(&key)?;
        if let Some(agent) = self.agents.get_mut(agent_id) {
            agent.executors.remove(&(framework_id.clone(), executor_id.clone()));
        }
        let resources = Executor::charge(&executor.info);
        self.discharge(agent_id, &resources, 0);
        Some(Freed {
            framework_id: framework_id.clone(),
            agent_id: agent_id.clone(),
            role: executor.role,
            resources,
            request: None,
        })
    }

    /// Applies a status update of an agent. `status` is for the framework; `latest` is the present
    /// state, which can be newer.
    pub(crate) fn update_task(
        &mut self,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        status: &TaskStatus,
        latest: TaskState,
    ) -> Change {
        let id = (agent_id, framework_id, &status.task_id);
        let changed = self.change_task(id, |entry| {
            entry.has_data = !status.data.is_empty();
            let task = &mut entry.task;
            let was_over = task.state.is_terminal();
            task.remember(status);
            task.status_update_state = Some(status.state);
            task.status_update_id = status.update_id;
            if task.state.may_become(latest) {
                task.state = latest;
            }
            match (was_over, task.state.is_terminal()) {
                (true, _) => Change::Over,
                (false, true) => Change::Ended(Freed::of(task)),
                (false, false) => Change::Alive,
            }
        });
        let change = changed.unwrap_or(Change::Unknown);
        if let Change::Ended(freed) = &change {
            self.discharge(agent_id, &freed.resources, 1);
        }
        change
    }

    /// Replaces the time limit of a task on an agent. Returns the task, unless it has ended.
    pub(crate) fn set_time_limit(
        &mut self,
        agent_id: &AgentId,
        of: &TaskOf,
        limit: Duration,
    ) -> Option<&Task> {
        let id = (agent_id, &of.framework_id, &of.task_id);
        self.change_task(id, |entry| entry.task.max_completion_time = Some(limit))?;
        let task = self.frameworks.get(&of.framework_id)?.task(&of.task_id);
        task.filter(|task| !task.state.is_terminal())
    }

    /// Changes a task on an agent. `None`: the agent does not have it.
    fn change_task<T>(
        &mut self,
        (agent_id, framework_id, task_id): (&AgentId, &FrameworkId, &TaskId),
        change: impl FnOnce(&mut TaskEntry) -> T,
    ) -> Option<T> {
        let framework = self.frameworks.get_mut(framework_id)?;
        let change = |entry: &mut TaskEntry| {
            let is_there = entry.task.agent_id == *agent_id;
            is_there.then(|| change(entry))
        };
        framework.work.change_task(task_id, change).flatten()
    }

    /// Records that a framework has acknowledged an update. If it was the last one, the task moves
    /// to the history. Returns whether it did.
    pub(crate) fn acknowledge(
        &mut self,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        update_id: UpdateId,
    ) -> bool {
        let is_over = self.change_task((agent_id, framework_id, task_id), |entry| {
            let task = &mut entry.task;
            if task.status_update_id == Some(update_id) {
                task.status_update_id = None;
            }
            let told = task.status_update_state;
            let is_told = told.is_some_and(TaskState::is_terminal);
            is_told && task.status_update_id.is_none() && task.state.is_terminal()
        });
        is_over == Some(true) && self.complete(framework_id, task_id).is_some()
    }

    /// Ends a task with a status of the master, and moves it to the history.
    pub(crate) fn end_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        word: Word,
    ) -> Option<(TaskStatus, Option<Freed>)> {
        assert!(word.state.is_terminal());
        let framework = self.frameworks.get_mut(framework_id)?;
        let (status, freed) = framework.work.change_task(task_id, |entry| {
            let task = &mut entry.task;
            let status = word.of_task(task);
            let freed = (!task.state.is_terminal()).then(|| Freed::of(task));
            if freed.is_some() {
                task.state = word.state;
                task.remember(&status);
            }
            (status, freed)
        })?;
        if let Some(freed) = &freed {
            self.discharge(&freed.agent_id, &freed.resources, 1);
        }
        self.complete(framework_id, task_id);
        Some((status, freed))
    }

    /// Moves an ended task to the history.
    pub(crate) fn complete(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
    ) -> Option<TaskState> {
        let framework = self.frameworks.get_mut(framework_id)?;
        let entry = framework.work.remove_task(task_id)?;
        assert!(entry.task.state.is_terminal(), "only what has ended is history");
        if let Some(agent) = self.agents.get_mut(&entry.task.agent_id) {
            agent.tasks.remove(&TaskOf::new(framework_id, task_id));
        }
        let state = entry.task.state;
        framework.remember_completed(entry, self.limits.completed_tasks);
        Some(state)
    }

    /// Records a kill that is sent when the agent reregisters.
    pub(crate) fn kill_later(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        policy: Option<KillPolicy>,
    ) {
        if let Some(framework) = self.frameworks.get_mut(framework_id)
            && framework.may_run(task_id)
        {
            framework.kills.insert(task_id.clone(), policy);
        }
    }

    /// Computes the used resources of an agent, and whether its tasks overlap.
    pub(crate) fn sum_up(&mut self, id: &AgentId) {
        let charges = self.charges(id);
        self.charge_all(id, &charges);
    }

    /// Sets the used resources of an agent.
    pub(super) fn charge_all(&mut self, id: &AgentId, charges: &[Charge]) {
        let Some(agent) = self.agents.get_mut(id) else {
            return;
        };
        agent.used = Resources::new();
        agent.overlaps = false;
        agent.live_tasks = 0;
        for of in charges {
            charge(agent, &of.resources);
            agent.live_tasks += of.tasks;
        }
    }

    /// Returns the tasks on an agent, including those that have ended but are not acknowledged.
    pub(crate) fn tasks_on<'a>(&'a self, agent: &'a Agent) -> impl Iterator<Item = &'a Task> {
        // The tasks are sorted by framework, so each framework is looked up once.
        let mut last: Option<&Framework> = None;
        agent.tasks.iter().map(move |of| {
            let same = last.filter(|framework| framework.id == of.framework_id);
            let framework = same.unwrap_or_else(|| &self.frameworks[&of.framework_id]);
            last = Some(framework);
            &framework.work.tasks()[&of.task_id].task
        })
    }

    /// Returns the resources of each task and executor on an agent.
    pub(super) fn charges(&self, id: &AgentId) -> Vec<Charge> {
        let Some(agent) = self.agents.get(id) else {
            return Vec::new();
        };
        let tasks = self.tasks_on(agent);
        let tasks = tasks.filter(|task| !task.state.is_terminal());
        let tasks = tasks.map(Charge::of);
        tasks.chain(self.executor_charges(agent)).collect()
    }

    /// Returns the resources of each executor on an agent.
    pub(super) fn executor_charges(&self, agent: &Agent) -> impl Iterator<Item = Charge> {
        agent.executors.iter().map(|(framework, executor)| {
            let key = (agent.id.clone(), executor.clone());
            let executor = &self.frameworks[framework].work.executors()[&key];
            Charge {
                framework_id: framework.clone(),
                role: executor.role.clone(),
                resources: Executor::charge(&executor.info),
                tasks: 0,
            }
        })
    }

    /// Frees resources on an agent after their task or executor has ended. `tasks`: 1, or 0 for an executor.
    fn discharge(&mut self, id: &AgentId, resources: &Resources, tasks: u32) {
        match self.agents.get_mut(id) {
            Some(agent) if agent.overlaps => self.sum_up(id),
            Some(agent) => {
                agent.used -= resources;
                agent.live_tasks = agent.live_tasks.saturating_sub(tasks);
            }
            None => {}
        }
    }
}

/// Adds used resources to an agent, and records whether they overlap with others.
fn charge(agent: &mut Agent, resources: &Resources) {
    if are_amounts(resources) {
        agent.used += resources;
        return; // only named resources, such as ports, can overlap
    }
    let sum = &agent.used + resources;
    agent.overlaps |= &sum - resources != agent.used;
    agent.used = sum;
}

/// Returns whether all resources are amounts.
fn are_amounts(resources: &Resources) -> bool {
    let is_amount = |resource: &Resource| matches!(resource.value, Value::Scalar(_));
    resources.iter().all(is_amount)
}
