//! Reregistration of an agent: merges its report into the state of the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::agent::TaskOf;
use api::master::FrameworkState;
use small_code::{SortedMap, SortedSet};
use types::{AgentId, ExecutorId, ExecutorInfo, ExecutorKind, FrameworkId, FrameworkInfo};
use types::{KillPolicy, MAX_STATUSES, Reason, Role, Source, Task, TaskId, TaskState, TaskStatus};

use super::tasks::Charge;
use super::{ClusterState, Framework, TaskEntry, UsedBy};
use crate::tasks::status::Word;

/// Report of a reregistering agent.
#[derive(Debug)]
pub(crate) struct Report {
    frameworks: Vec<FrameworkInfo>,
    executors: Vec<ExecutorInfo>,
    /// The records that the state will keep. So a report that waits takes no more memory than a merged one.
    tasks: Vec<Arc<TaskEntry>>,
}

impl Report {
    pub(crate) fn new(
        frameworks: Vec<FrameworkInfo>,
        executors: Vec<ExecutorInfo>,
        tasks: Vec<Task>,
    ) -> Report {
        // `collect` would keep the much larger allocation of `tasks`.
        let mut entries = Vec::with_capacity(tasks.len());
        for mut task in tasks {
            let surplus = task.statuses.len().saturating_sub(MAX_STATUSES);
            task.statuses.drain(..surplus);
            entries.push(Arc::new(TaskEntry::reported(task)));
        }
        Report { frameworks, executors, tasks: entries }
    }

    pub(crate) fn tasks(&self) -> impl ExactSizeIterator<Item = &Task> {
        self.tasks.iter().map(|entry| &entry.task)
    }
}

/// Consequences of a report.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Readmission {
    /// Frameworks that have ended. The agent has to shut down their executors.
    pub(crate) shut_down: BTreeSet<FrameworkId>,
    /// Tasks that the agent has to kill.
    pub(crate) kill: Vec<(TaskOf, Option<KillPolicy>)>,
    /// Tasks that were sent to the agent, but may not have arrived. The agent reports on them.
    pub(crate) unknown: Vec<TaskOf>,
    /// Updates for frameworks.
    pub(crate) told: Vec<(FrameworkId, TaskStatus)>,
    /// Frameworks that were unknown before.
    pub(crate) recovered: Vec<FrameworkId>,
    /// Resources in use on the agent.
    pub(crate) used: UsedBy,
}

/// Tasks of a report while they are merged.
struct Intake {
    at_ms: u64,
    /// Tasks that were merged. `None`: no known task can be missing.
    reported: Option<SortedSet<TaskOf>>,
    /// Resources of these tasks. `None`: they have to be summed up from the state afterwards.
    charges: Option<Vec<Charge>>,
    /// Tasks that were not known to be on the agent.
    added: Vec<TaskOf>,
    result: Readmission,
}

/// Result for a reported task.
enum Adopted {
    New,
    Known,
    /// Another agent has the task.
    Elsewhere,
}

impl Intake {
    /// Merges a reported task into its framework.
    fn add(&mut self, framework: &mut Framework, entry: Arc<TaskEntry>) {
        let task = &entry.task;
        let of = TaskOf::from(task);
        let alive = !task.state.is_terminal();
        let was_unreachable = framework.unreachable.contains(&of.task_id);
        let past = framework.completed.find(&of.task_id);
        let is_over = past.is_some_and(TaskEntry::is_acknowledged);
        if is_over && !alive && framework.task(&of.task_id).is_none() {
            return; // the acknowledgement and this report have crossed
        }
        let is_past = was_unreachable || past.is_some();
        let given_up = past.is_some_and(|entry| {
            let last = entry.task.statuses.last();
            last.is_some_and(|status| status.source == Source::Master)
        });
        let word = Word {
            state: task.state,
            reason: Reason::AgentReregistered,
            message: "the agent reregistered",
            at_ms: self.at_ms,
        };
        let status = (alive && was_unreachable).then(|| word.of_task(task));
        if let Some(charges) = self.charges.as_mut().filter(|_| alive) {
            Charge::add(charges, task);
        }
        let result = &mut self.result;
        match adopt_task(framework, entry) {
            Adopted::New => {
                self.added.push(of.clone());
                if is_past {
                    framework.unreachable.remove(&of.task_id);
                    framework.completed.remove(&of.task_id);
                }
            }
            Adopted::Known => self.charges = None,
            Adopted::Elsewhere => {
                self.charges = None;
                // Task ids are unique, so this one has to end.
                result.kill.extend(alive.then_some((of, None)));
                return;
            }
        }
        let told = status.map(|status| (of.framework_id.clone(), status));
        result.told.extend(told);
        match framework.kills.get(&of.task_id).copied() {
            Some(policy) if alive => result.kill.push((of.clone(), policy)),
            None if alive && given_up => result.kill.push((of.clone(), None)),
            Some(_) | None => {}
        }
        if let Some(reported) = &mut self.reported {
            reported.insert(of);
        }
    }
}

/// Adds or updates a reported task, unless another agent has it. The caller updates the resources of the agent.
fn adopt_task(framework: &mut Framework, entry: Arc<TaskEntry>) -> Adopted {
    // Inserting the task before looking for a previous one saves a search: most tasks are new.
    let Some(before) = framework.work.insert_shared_task(&entry) else {
        return Adopted::New;
    };
    if before.task.agent_id != entry.task.agent_id {
        framework.work.insert_task(before);
        return Adopted::Elsewhere;
    }
    drop(entry); // otherwise the change would copy the record
    framework.work.change_task(&before.task.task_id, |entry| {
        entry.sequence = before.sequence;
        if before.task.state.is_terminal() && !entry.task.state.is_terminal() {
            entry.task.state = before.task.state;
        }
    });
    Adopted::Known
}

impl ClusterState {
    /// Merges the report of a registered agent, which decides about its tasks.
    ///
    /// Tasks that ran on the agent and are missing in the report are gone. Tasks that were only sent may not
    /// have arrived yet, so the agent is asked about them. Unreachable tasks become reachable. Remove the offers
    /// of the agent first.
    pub(crate) fn readmit(&mut self, id: &AgentId, report: Report, at_ms: u64) -> Readmission {
        let mut result = Readmission::default();
        self.take_in_frameworks(&report, at_ms, &mut result);
        self.take_in_executors(id, report.executors, &report.tasks);
        // A new master gets reports from all agents at once, and knows none of their tasks. Such
        // reports skip the search for missing tasks and all second look-ups.
        let is_new = self.agents[id].tasks.is_empty();
        let mut intake = Intake {
            at_ms,
            reported: (!is_new).then(SortedSet::new),
            charges: is_new.then(Vec::new),
            added: Vec::with_capacity(report.tasks.len()),
            result,
        };
        let own = report.tasks.into_iter();
        let mut own = own.filter(|entry| entry.task.agent_id == *id).peekable();
        // Agents list their tasks by framework, so each framework is looked up once.
        while let Some(framework_id) = own.peek().map(|entry| entry.task.framework_id.clone()) {
            // If the framework has ended, the agent is told to shut it down.
            let mut framework = self.frameworks.get_mut(&framework_id);
            while let Some(entry) = own.next_if(|entry| entry.task.framework_id == framework_id) {
                if let Some(framework) = &mut framework {
                    intake.add(framework, entry);
                }
            }
        }
        let Intake { reported, charges, added, mut result, .. } = intake;
        if let Some(agent) = self.agents.get_mut(id) {
            agent.tasks.extend(added);
        }
        if let Some(reported) = reported {
            self.miss_tasks(id, &reported, at_ms, &mut result);
        }
        self.miss_unreachable(id, at_ms, &mut result);
        let charges = match charges {
            Some(mut charges) => {
                charges.extend(self.executor_charges(&self.agents[id]));
                charges
            }
            None => self.charges(id),
        };
        self.charge_all(id, &charges);
        result.used = Charge::sum(charges);
        result
    }

    /// Adds tasks to the history that ended before the master started, as their agent remembers
    /// them.
    pub(crate) fn recall(&mut self, id: &AgentId, ended: Vec<Task>) {
        let mut by_framework: SortedMap<FrameworkId, Vec<TaskEntry>> = SortedMap::new();
        for task in ended {
            if task.agent_id == *id && task.state.is_terminal() {
                let entries = by_framework.entry(task.framework_id.clone()).or_default();
                entries.push(TaskEntry::reported(task));
            }
        }
        let kept = self.limits.completed_tasks;
        for (id, entries) in by_framework {
            match self.frameworks.get_mut(&id) {
                Some(framework) => framework.recall(entries, kept),
                None => self.completed.change(
                    |framework| framework.id == id,
                    |framework| framework.recall(entries, kept),
                ),
            }
        }
    }

    /// Adds unknown frameworks of reported tasks and executors.
    fn take_in_frameworks(&mut self, report: &Report, at_ms: u64, result: &mut Readmission) {
        let of_executors = report.executors.iter().filter_map(|e| e.framework_id.as_ref());
        let runs =
            report.tasks.chunk_by(|one, next| one.task.framework_id == next.task.framework_id);
        let of_tasks = runs.map(|run| &run[0].task.framework_id);
        let needed: SortedSet<&FrameworkId> = of_executors.chain(of_tasks).collect();
        for id in needed {
            if self.is_completed(id) {
                result.shut_down.insert(id.clone());
                continue;
            }
            if self.frameworks.contains_key(id) {
                continue;
            }
            let told = report.frameworks.iter().find(|info| info.id.as_ref() == Some(id));
            let told = told.filter(|info| info.validate().is_ok()).cloned();
            let info = told.unwrap_or_else(|| FrameworkInfo::new(""));
            let mut framework = Framework::new(id.clone(), info, FrameworkState::Recovered);
            framework.registered_ms = at_ms;
            self.add_framework(framework);
            result.recovered.push(id.clone());
        }
    }

    fn take_in_executors(
        &mut self,
        id: &AgentId,
        executors: Vec<ExecutorInfo>,
        tasks: &[Arc<TaskEntry>],
    ) {
        let mut roles: SortedMap<(&FrameworkId, &ExecutorId), &Role> = SortedMap::new();
        for TaskEntry { task, .. } in tasks.iter().map(Arc::as_ref) {
            if let Some(executor) = &task.executor_id {
                roles.insert((&task.framework_id, executor), &task.role);
            }
        }
        for (framework, executor) in self.agents[id].executors.clone() {
            self.remove_executor(&framework, id, &executor);
        }
        for info in executors {
            let Some(framework_id) = info.framework_id.clone() else {
                continue;
            };
            if info.kind == ExecutorKind::Command {
                continue; // counts with its task
            }
            let Some(framework) = self.frameworks.get(&framework_id) else {
                continue;
            };
            let of_task = roles.get(&(&framework_id, &info.executor_id)).copied();
            let role = of_task.or(framework.info.roles.first());
            let role = role.cloned().unwrap_or_default();
            self.add_executor(&framework_id, id, info, role);
        }
    }

    /// Handles known tasks that are missing in the report.
    fn miss_tasks(
        &mut self,
        id: &AgentId,
        reported: &SortedSet<TaskOf>,
        at_ms: u64,
        result: &mut Readmission,
    ) {
        let gone = gone(at_ms);
        let missing: Vec<TaskOf> =
            self.agents[id].tasks.iter().filter(|of| !reported.contains(*of)).cloned().collect();
        for of in missing {
            let framework = &self.frameworks[&of.framework_id];
            let task = &framework.work.tasks()[&of.task_id].task;
            if task.state == TaskState::Staging {
                result.unknown.push(of);
                continue;
            }
            let word = gone.for_framework(framework.is_partition_aware());
            let told = self.end_lost_task(&of, word);
            result.told.extend(told.map(|status| (of.framework_id, status)));
        }
    }

    /// Ends unreachable tasks of the agent that are missing in the report.
    fn miss_unreachable(&mut self, id: &AgentId, at_ms: u64, result: &mut Readmission) {
        let gone = gone(at_ms);
        let on_agent = |framework: &Framework| {
            let tasks = framework.unreachable.on(id);
            let aware = framework.is_partition_aware();
            let of = |task_id: &TaskId| (framework.id.clone(), task_id.clone(), aware);
            tasks.map(of).collect::<Vec<_>>()
        };
        let lost: Vec<_> = self.frameworks_with_unreachable().flat_map(on_agent).collect();
        for (framework_id, task_id, aware) in lost {
            let state = gone.state.for_framework(aware);
            let word = Word { state, ..gone };
            let told = self.end_unreachable(&framework_id, &task_id, word);
            // Frameworks that are not partition-aware were told TASK_LOST when the agent became
            // unreachable.
            result.told.extend(told.filter(|_| aware).map(|status| (framework_id, status)));
        }
    }

    /// Returns the frameworks that have tasks on unreachable agents.
    pub(super) fn frameworks_with_unreachable(&mut self) -> impl Iterator<Item = &Framework> {
        let frameworks = &self.frameworks;
        let has_some = |id: &FrameworkId| {
            let framework = frameworks.get(id);
            framework.is_some_and(|framework| framework.unreachable.len() > 0)
        };
        if !self.with_unreachable.iter().all(has_some) {
            let with_some = self.with_unreachable.iter().filter(|id| has_some(id));
            self.with_unreachable = with_some.cloned().collect();
        }
        let ids = self.with_unreachable.iter();
        ids.filter_map(move |id| frameworks.get(id))
    }

    /// Ends an unreachable task, because its agent returned without it.
    fn end_unreachable(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        word: Word,
    ) -> Option<TaskStatus> {
        let framework = self.frameworks.get_mut(framework_id)?;
        let mut entry = framework.unreachable.remove(task_id)?;
        let status = word.of_task(&entry.task);
        entry.task.state = word.state;
        entry.task.remember(&status);
        framework.remember_completed(entry, self.limits.completed_tasks);
        Some(status)
    }
}

/// Returns the status of a task that its agent no longer has.
fn gone(at_ms: u64) -> Word {
    Word {
        state: TaskState::Gone,
        reason: Reason::AgentReregistered,
        message: "the agent reregistered without the task",
        at_ms,
    }
}
