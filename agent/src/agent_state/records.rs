//! Conversion between the state of an agent and the records of its checkpoint.

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;

use api::agent::TaskOf;
use small_code::{SortIndirect as _, SortedMap, SortedSet};
use types::{ContainerId, FrameworkId, Resources, Task};

use super::{AgentState, Batch, Container, ContainerSettings, Executor, ExecutorSlot};
use super::{Framework, Phase};
use crate::checkpoints::{ExecutorRecord, FrameworkRecord, Key, TaskRecord, Waiting, encode};
use crate::life::Life;

impl AgentState {
    /// Returns the keys of records that have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> SortedSet<Key> {
        std::mem::take(&mut self.changed)
    }

    /// Returns whether a framework has checkpointing enabled. False for unknown frameworks.
    pub(crate) fn is_checkpointed(&self, framework_id: &FrameworkId) -> bool {
        let framework = self.frameworks.get(framework_id);
        framework.is_some_and(|framework| framework.info.checkpoint)
    }

    /// Returns whether the framework of a container has been removed.
    pub(crate) fn is_ending(&self, container_id: &ContainerId) -> bool {
        let container = self.containers.get(container_id);
        let framework = container.and_then(|it| self.frameworks.get(&it.framework_id));
        framework.is_some_and(|framework| framework.ending)
    }

    /// Returns the containers that end with the agent, and those that can outlive it.
    pub(crate) fn bound_and_lasting(&self) -> (Vec<ContainerId>, Vec<ContainerId>) {
        let containers = self.containers().into_iter();
        containers.partition(|container_id| {
            let container = self.containers.get(container_id);
            container.is_none_or(|container| !self.is_checkpointed(&container.framework_id))
        })
    }

    /// Returns whether no container is running. With `lasting`, containers that can outlive the
    /// agent are ignored.
    pub(crate) fn is_empty_but_for(&self, lasting: bool) -> bool {
        let mut containers = self.containers.values();
        containers.all(|container| lasting && self.is_checkpointed(&container.framework_id))
    }

    /// Returns the sandboxes of all executors that are still running or have pending updates.
    pub(crate) fn sandboxes(&self) -> Vec<PathBuf> {
        let made = self.executors().filter(|executor| !executor.sandbox.as_os_str().is_empty());
        made.map(|executor| executor.sandbox.clone()).collect()
    }

    /// Returns the current record with this key. `None`: it does not exist.
    pub(crate) fn record_of(&self, key: &Key) -> Option<Vec<u8>> {
        match key {
            Key::Framework(framework_id) => {
                let framework = self.frameworks.get(framework_id)?;
                Some(encode(&FrameworkRecord {
                    framework_id: framework_id.clone(),
                    info: framework.info.clone(),
                    ending: framework.ending,
                }))
            }
            Key::Executor(framework_id, executor_id) => {
                let executor = self.executor(framework_id, executor_id)?;
                Some(encode(&ExecutorRecord {
                    framework_id: framework_id.clone(),
                    info: executor.info.clone(),
                    container_id: executor.container_id.clone(),
                    sandbox: executor.sandbox.clone(),
                    phase: executor.phase(),
                    process: executor.process.clone(),
                    over_http: executor.over_http,
                    delegated: executor.delegated,
                    earlier_keys: executor.earlier_keys.clone(),
                    os_pid: executor.os_pid,
                    command_only: executor.command_only,
                    contains: executor.contains,
                    gives_secrets: executor.gives_secrets,
                    network: executor.network.clone(),
                    contains_is_exact: true,
                    outcome: executor.outcome.clone(),
                    devices: executor.devices.clone(),
                }))
            }
            Key::Task(of) => {
                let (executor_id, executor) = self.executor_of(of)?;
                Some(encode(&TaskRecord {
                    executor_id: executor_id.clone(),
                    task: Task::clone(executor.tasks.get(&of.task_id)?),
                    waiting: executor.waiting(of),
                }))
            }
            Key::Agent | Key::Stream(_) => None, // stored elsewhere
        }
    }

    /// Restores the state from records. Records without an owner are ignored.
    pub(crate) fn restored(
        total: Resources,
        frameworks: Vec<FrameworkRecord>,
        executors: Vec<ExecutorRecord>,
        tasks: Vec<TaskRecord>,
    ) -> AgentState {
        let mut state = AgentState::new(total);
        for FrameworkRecord { framework_id, info, ending } in frameworks {
            let framework =
                Framework { info, executors: SortedMap::new(), ending, tasks: HashMap::new() };
            state.frameworks.insert(framework_id, framework);
        }
        for record in executors {
            state.restore_executor(record);
        }
        let mut batches: SortedMap<u64, (FrameworkId, TaskRecord, Vec<Waiting>)> = SortedMap::new();
        for record in tasks {
            state.restore_task(&record);
            if let Some(waiting) = record.waiting.clone() {
                let framework_id = record.task.framework_id.clone();
                let batch = batches.entry(waiting.batch);
                let batch = batch.or_insert_with(|| (framework_id, record, Vec::new()));
                batch.2.push(waiting);
            }
        }
        for (number, (framework_id, first, waiting)) in batches {
            state.batches = number;
            if let Some(executor) = state.find(&framework_id, &first.executor_id) {
                if waiting.iter().any(|waiting| waiting.held) {
                    executor.held.insert(number);
                }
                executor.queued.extend(batch(waiting).map(|batch| (number, batch)));
            }
        }
        state.changed.clear();
        state
    }

    fn restore_executor(&mut self, record: ExecutorRecord) {
        let ExecutorRecord {
            framework_id,
            info,
            container_id,
            sandbox,
            phase,
            process,
            over_http,
            delegated,
            earlier_keys,
            os_pid,
            command_only,
            contains,
            gives_secrets,
            network,
            contains_is_exact: _, // corrected before
            outcome,
            devices,
        } = record;
        let Some(framework) = self.frameworks.get_mut(&framework_id) else {
            return;
        };
        let executor_id = info.executor_id.clone();
        let executor = Executor {
            settings: ContainerSettings::new(&info),
            info,
            container_id: container_id.clone(),
            sandbox,
            network,
            life: Life::restored(phase, command_only.is_none()),
            // HTTP connections end with the agent that accepted them.
            process: process.filter(|_| !over_http),
            over_http,
            delegated,
            earlier_keys,
            os_pid,
            command_only,
            contains,
            gives_secrets,
            outcome,
            devices,
            tasks: SortedMap::new(),
            queued: VecDeque::new(),
            held: SortedSet::new(),
            killed: SortedSet::new(),
            ended: VecDeque::new(),
        };
        let slot = match phase {
            Phase::Gone => ExecutorSlot::Exited(Box::new(executor)),
            Phase::Starting | Phase::Running | Phase::Ending => {
                self.used += &executor.info.resources;
                let container = Container::new(framework_id, executor);
                self.containers.insert(container_id.clone(), container);
                ExecutorSlot::Living(container_id)
            }
        };
        framework.executors.insert(executor_id, slot);
    }

    fn restore_task(&mut self, record: &TaskRecord) {
        let TaskRecord { executor_id, task, .. } = record;
        let Some(framework) = self.frameworks.get_mut(&task.framework_id) else {
            return;
        };
        let slot = framework.executors.get_mut(executor_id);
        let executor = slot.and_then(|slot| slot.executor_mut(&mut self.containers));
        let Some(executor) = executor else {
            return;
        };
        let task_id = task.task_id.clone();
        framework.tasks.insert(task_id.clone(), executor_id.clone());
        if !task.state.is_terminal() {
            self.used += &task.resources;
        }
        let kind = executor.info.kind;
        executor.settings.add(kind, &task_id, &task.opaque);
        executor.tasks.insert(task_id, Box::new(task.clone()));
    }
}

impl Executor {
    /// Returns a task that its executor has not received yet. Searches the latest tasks first,
    /// since they are requested most.
    fn waiting(&self, of: &TaskOf) -> Option<Waiting> {
        let mut queued = self.queued.iter().rev();
        let (number, batch) = queued.find(|(_, batch)| batch.has(&of.task_id))?;
        let at = batch.tasks().iter().position(|task| task.task_id == of.task_id)?;
        let grouped = matches!(batch, Batch::Group(_));
        Some(Waiting {
            batch: *number,
            held: self.held.contains(number),
            place: grouped.then_some(at),
            info: batch.tasks().get(at)?.clone(),
        })
    }
}

/// Combines waiting tasks to the batch that they belong to.
fn batch(mut waiting: Vec<Waiting>) -> Option<Batch> {
    waiting.sort_indirect_by_key(|waiting| waiting.place);
    let grouped = waiting.first()?.place.is_some();
    let mut tasks = waiting.into_iter().map(|waiting| waiting.info);
    match grouped {
        true => Some(Batch::Group(tasks.collect())),
        false => tasks.next().map(Batch::Task),
    }
}
