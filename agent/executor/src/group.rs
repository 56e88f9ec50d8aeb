//! The group executor: runs groups of tasks in one sandbox. Apache Mesos calls it the default executor.
//!
//! When a task of a group fails or is killed, the other tasks of that group are killed. Other groups are not
//! affected. The executor exits after its last task.
//!
//! With Linux containers, each task has its own processes and mounts, and all of them share a network.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use containers::{Cgroup, Container, ProcessPlacement, Room};
use mesos_api::convert::terminal;
use tokio::sync::mpsc;
use types::{KillPolicy, Reason, TaskId, TaskInfo, TaskState};

use crate::checks::{self, Checked, Checker};
use crate::command::{Killed, KillingState, tell_end};
use crate::ends::Input;
use crate::placement;
use crate::running::watch;
use crate::task_command::{TaskCommand, TaskOutput};
use crate::task_process::{Ended, TaskProcess};
use crate::{Calls, Executor, KILL_GRACE, OwnContainer, OwnContainers};

/// Directory in the sandbox for the output of tasks. Each task has a subdirectory with its id.
pub const TASKS: &str = "tasks";

/// Runs groups of commands and reports their exit status.
pub struct GroupExecutor {
    environment: BTreeMap<String, String>,
    killing_state: KillingState,
    /// Number of groups launched so far.
    groups: u64,
    running: BTreeMap<TaskId, Member>,
    /// True during shutdown: no more tasks are launched.
    ending: bool,
    /// Namespaces that the containers of all tasks share. `None` until the first task.
    common: Option<Room>,
    /// Number of tasks launched so far.
    tasks: u64,
    /// Images and volumes of tasks that are about to be launched.
    own: OwnContainers,
}

/// A running task.
struct Member {
    group: u64,
    policy: Option<KillPolicy>,
    kills: mpsc::UnboundedSender<Duration>,
    killed: Option<Killed>,
    checker: Checker,
    input: Option<Arc<Input>>,
    /// Control group with limits for this task alone.
    own_cgroup: Option<Cgroup>,
}

impl GroupExecutor {
    /// Creates an executor. `environment` are the variables of all commands, which can override
    /// them.
    pub fn new(environment: BTreeMap<String, String>, killing_state: KillingState) -> Self {
        GroupExecutor {
            environment,
            killing_state,
            groups: 0,
            running: BTreeMap::new(),
            ending: false,
            common: None,
            tasks: 0,
            own: OwnContainers::new(),
        }
    }

    /// Returns the container for the next task, and the control group with limits for this task
    /// alone.
    fn place(
        &mut self,
        task: &TaskInfo,
        own_container: &OwnContainer,
    ) -> io::Result<(ProcessPlacement, Option<Cgroup>)> {
        self.tasks += 1;
        let ProcessPlacement::New(container) = placement::of_tasks() else {
            return Ok((placement::of_tasks().clone(), None));
        };
        if let (None, Some(common)) = (&self.common, container.common()) {
            self.common = Some(TaskProcess::open_common(&common)?);
        }
        let shared = container.cgroup.as_ref();
        let own = shared.and_then(|cgroup| placement::own_cgroup(cgroup, self.tasks, task));
        if let (Some(shared), Some(_)) = (shared, &own) {
            shared.make().and_then(|()| shared.divide()).map_err(io::Error::other)?;
        }
        let common = self.common.as_ref();
        let network = common.and_then(|room| room.container().network.clone());
        if let (Some(shared), Some((_, rules))) = (shared, &own_container.devices) {
            // Earlier tasks may have had fewer devices.
            shared
                .make()
                .and_then(|()| shared.allow_devices(rules, &[]))
                .map_err(io::Error::other)?;
        }
        let container = Container {
            network: network.or_else(|| container.network.clone()),
            cgroup: own.clone().or_else(|| shared.cloned()),
            beside: self.common.as_ref().and_then(Room::init),
            ..Container::clone(container)
        };
        Ok((ProcessPlacement::New(Box::new(own_container.within(container))), own))
    }

    fn start(
        &self,
        task: &TaskInfo,
        place: &ProcessPlacement,
        own: &OwnContainer,
    ) -> io::Result<TaskProcess> {
        let mut command = TaskCommand::of(task, own.variables(self.environment.clone()))?;
        command.output = Some(output(&task.task_id)?);
        TaskProcess::start_on_in(&command, terminal(&task.opaque), place)
    }

    /// Starts a task of a group. Returns false if that failed.
    fn launch_member(&mut self, group: u64, task: &TaskInfo, calls: &mut Calls<'_, Self>) -> bool {
        let task_id = task.task_id.clone();
        let own = self.own.remove(&task_id).unwrap_or_default();
        let started = self.place(task, &own).and_then(|(place, own_cgroup)| {
            let process = self.start(task, &place, &own);
            if let (Err(_), Some(cgroup)) = (&process, &own_cgroup) {
                let _ = cgroup.remove(); // otherwise removed with the container
            }
            Ok((process?, own_cgroup))
        });
        let (process, own_cgroup) = match started {
            Ok(started) => started,
            Err(error) => {
                let status = calls.status(&task_id, TaskState::Failed);
                let text = format!("Failed to launch the command: {error}");
                calls.update(status.because(Reason::ContainerLaunchFailed, text));
                return false;
            }
        };
        calls.update(calls.status(&task_id, TaskState::Running));
        let (kills, receiver) = mpsc::unbounded_channel();
        let input = process.input();
        let environment = own.variables(self.environment.clone());
        let checker = Checker::new(task, &environment, &process.place());
        let ended = task_id.clone();
        calls.defer(watch(process, receiver), move |executor, how, calls| {
            executor.ended(&ended, how, calls);
        });
        if let Some(limit) = task.max_completion_time {
            let late = task_id.clone();
            calls.after(limit, move |executor, calls| {
                let still = executor.running.get(&late);
                // A new task may have the same id.
                if still.is_some_and(|member| member.group == group) {
                    executor.kill_member(&late, Killed::TooLong(limit), None, calls);
                }
            });
        }
        let member = Member {
            group,
            policy: task.kill_policy,
            kills,
            killed: None,
            checker,
            input,
            own_cgroup,
        };
        self.running.insert(task_id.clone(), member);
        checks::begin(self, &task_id, calls);
        true
    }

    fn kill_member(
        &mut self,
        task_id: &TaskId,
        killed: Killed,
        grace: Option<Duration>,
        calls: &mut Calls<'_, Self>,
    ) {
        let Some(member) = self.running.get_mut(task_id) else {
            return; // the task has ended
        };
        let default = member.policy.map_or(KILL_GRACE, |policy| policy.grace_period);
        // Fails if the task has just ended, which is about to be reported.
        let _ = member.kills.send(grace.unwrap_or(default));
        if member.killed.is_some() {
            return;
        }
        member.killed = Some(killed);
        if self.killing_state == KillingState::Told {
            calls.update(calls.status(task_id, TaskState::Killing));
        }
    }

    fn ended(&mut self, task_id: &TaskId, how: io::Result<Ended>, calls: &mut Calls<'_, Self>) {
        let Some(member) = self.running.remove(task_id) else {
            return;
        };
        if let Some(cgroup) = &member.own_cgroup
            && let Err(error) = cgroup.remove()
        {
            tracing::warn!(task = %task_id, %error, "could not remove the control group of a task");
        }
        let status = calls.status(task_id, TaskState::Failed);
        let status = match how {
            Ok(ended) => tell_end(status, ended, member.killed),
            Err(error) => status.because(
                Reason::CommandExecutorFailed,
                format!("Failed to wait for the command: {error}"),
            ),
        };
        let failed = status.state != TaskState::Finished;
        calls.update(status);
        if failed {
            self.kill_group(member.group, calls);
        }
        self.stop_when_empty(calls);
    }

    /// Kills the remaining tasks of a group.
    fn kill_group(&mut self, group: u64, calls: &mut Calls<'_, Self>) {
        let others = self.running.iter();
        let others = others.filter(|(_, other)| other.group == group && other.killed.is_none());
        let others: Vec<TaskId> = others.map(|(task_id, _)| task_id.clone()).collect();
        for task_id in others {
            self.kill_member(&task_id, Killed::WithGroup, None, calls);
        }
    }

    fn stop_when_empty(&self, calls: &mut Calls<'_, Self>) {
        if self.running.is_empty() {
            calls.stop();
        }
    }
}

/// Opens the output files of a task.
fn output(task_id: &TaskId) -> io::Result<TaskOutput> {
    let directory = Path::new(TASKS).join(task_id.as_str());
    std::fs::create_dir_all(&directory)?;
    let open = |name: &str| {
        let mut options = File::options();
        options.create(true).append(true).open(directory.join(name))
    };
    Ok(TaskOutput { stdout: open("stdout")?, stderr: open("stderr")? })
}

impl Executor for GroupExecutor {
    /// A single task is a group of one.
    fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
        self.launch_group(vec![task], calls);
    }

    fn contain(&mut self, containers: &[u8]) {
        if !containers.is_empty() {
            // Agent and executor have the same version: agents send containers only to executors
            // that they started.
            self.own = libproc::decode(containers).unwrap_or_default();
        }
    }

    fn launch_group(&mut self, tasks: Vec<TaskInfo>, calls: &mut Calls<'_, Self>) {
        if self.ending {
            return; // the agent reports the end of these tasks when the executor exits
        }
        self.groups += 1;
        let group = self.groups;
        for task in &tasks {
            calls.update(calls.status(&task.task_id, TaskState::Starting));
        }
        let mut tasks = tasks.iter();
        let all = tasks.all(|task| self.launch_member(group, task, calls));
        if !all {
            for task in tasks {
                let mut status = calls.status(&task.task_id, TaskState::Killed);
                status.message = Some("Another task of its group could not be launched".into());
                calls.update(status);
            }
            self.kill_group(group, calls);
        }
        self.stop_when_empty(calls);
    }

    fn input(&self, task_id: &TaskId) -> Option<Arc<Input>> {
        self.running.get(task_id)?.input.clone()
    }

    fn kill(&mut self, task_id: TaskId, policy: Option<KillPolicy>, calls: &mut Calls<'_, Self>) {
        let grace = policy.map(|policy| policy.grace_period);
        self.kill_member(&task_id, Killed::OnRequest, grace, calls);
    }

    fn shutdown(&mut self, calls: &mut Calls<'_, Self>) {
        self.ending = true;
        let all: Vec<TaskId> = self.running.keys().cloned().collect();
        for task_id in all {
            self.kill_member(&task_id, Killed::OnRequest, None, calls);
        }
        self.stop_when_empty(calls);
    }
}

impl Checked for GroupExecutor {
    fn checker(&mut self, task_id: &TaskId) -> Option<&mut Checker> {
        let member = self.running.get_mut(task_id)?;
        member.killed.is_none().then_some(&mut member.checker)
    }

    fn unhealthy(&mut self, task_id: &TaskId, calls: &mut Calls<'_, Self>) {
        self.kill_member(task_id, Killed::Unhealthy, None, calls);
    }
}

#[cfg(test)]
mod tests {
    use containers::CHECK_OF_IMAGE;
    use mesos_api::convert::{Checks, describe};
    use mesos_api::{CommandInfo, HealthCheck, HealthCheckType};

    use super::*;
    use crate::testing;

    #[test]
    fn task_whose_image_lacks_the_required_check_fails_at_once() {
        let health = HealthCheck {
            kind: Some(HealthCheckType::Command),
            command: Some(CommandInfo {
                value: Some(CHECK_OF_IMAGE.to_owned()),
                ..CommandInfo::default()
            }),
            ..HealthCheck::default()
        };
        let checks = Checks { health: Some(health), check: None };
        let task = TaskInfo { opaque: describe(checks, None).unwrap(), ..testing::task("t1", "") };
        let executor = GroupExecutor::new(BTreeMap::new(), KillingState::Untold);
        testing::run(executor, async |agent| {
            agent.launch(task);
            assert_eq!(agent.update().await.state, TaskState::Starting);
            let failed = agent.update().await;
            assert_eq!(failed.state, TaskState::Failed);
            let text = failed.message.unwrap();
            assert!(text.contains("health check of its image"), "{text}");
        });
    }
}
