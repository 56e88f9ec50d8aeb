//! Tracks which tasks are actually running, as reported by the simulated commands, independently of
//! what master and agents believe.

use std::collections::{BTreeMap, BTreeSet};

use agent::simulated::Happening;
use types::{FrameworkId, Resource, Resources, Role, TaskId, TaskInfo, TaskState};

/// Identifies a task in the cluster.
pub type Key = (FrameworkId, TaskId);

/// How a task actually ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Its command exited with this code.
    Exited(i32),
    /// It was killed, or its executor crashed.
    Ended,
    /// Its machine crashed.
    Lost,
}

/// The tasks that are actually running, and those that have ended.
#[derive(Debug, Default)]
pub struct Truth {
    totals: BTreeMap<String, Resources>,
    running: BTreeMap<Key, Running>,
    ended: BTreeMap<Key, End>,
    /// States and results that executors of frameworks have reported.
    reported: BTreeMap<Key, (TaskState, Vec<u8>)>,
    started: u64,
    /// Content of persistent volumes, by host, role and id: the tasks that have used them. Ids are never used again.
    volumes: BTreeMap<(String, Role, String), String>,
    /// Roles of frameworks.
    roles: BTreeMap<FrameworkId, Vec<Role>>,
}

/// A task that is actually running.
#[derive(Debug, Clone, PartialEq)]
pub struct Running {
    /// The host on which it is running.
    pub host: String,
    /// Its allocated resources.
    pub resources: Resources,
    /// The fields of its description that only agents read, such as its mounts.
    pub opaque: types::Opaque,
}

impl Truth {
    /// Adds a host with its total resources.
    pub(crate) fn add_host(&mut self, host: &str, total: Resources) {
        self.totals.insert(host.to_owned(), total);
    }

    /// Records the roles of a framework.
    pub(crate) fn has_roles(&mut self, id: FrameworkId, roles: Vec<Role>) {
        self.roles.insert(id, roles);
    }

    /// Records an event on a host. Returns an error if it violates an invariant.
    pub(crate) fn happened(&mut self, host: &str, happening: Happening<'_>) -> Result<(), String> {
        match happening {
            Happening::Started(framework_id, task) => {
                let key = (framework_id.clone(), task.task_id.clone());
                if let Some(other) = self.running.get(&key) {
                    return Err(format!("task {} runs on both {} and {host}", key.1, other.host));
                }
                if let Some(end) = self.ended.get(&key) {
                    return Err(format!(
                        "task {} was started again after it had ended ({end:?})",
                        key.1
                    ));
                }
                self.started += 1;
                let (resources, opaque) = (task.resources.clone(), task.opaque.clone());
                let running = Running { host: host.to_owned(), resources, opaque };
                self.running.insert(key, running);
                self.check_roles(framework_id, task)?;
                self.check_room(host)
            }
            Happening::Ended(framework_id, task_id, code) => {
                let key = (framework_id.clone(), task_id.clone());
                // The tasks of a crashed host have been removed already.
                if self.running.get(&key).is_some_and(|running| running.host == host) {
                    self.running.remove(&key);
                    self.ended.insert(key, code.map_or(End::Ended, End::Exited));
                }
                Ok(())
            }
            Happening::Reported(framework_id, status) => {
                let key = (framework_id.clone(), status.task_id.clone());
                let running = self.running.remove(&key);
                if running.is_some() {
                    let end = match status.state {
                        TaskState::Finished => End::Exited(0),
                        TaskState::Failed => End::Exited(1),
                        _ => End::Ended,
                    };
                    self.ended.insert(key.clone(), end);
                    let result = (status.state, status.data.clone());
                    self.reported.insert(key, result);
                }
                Ok(())
            }
            Happening::Read(task, volume, found) => {
                let id = volume.persistence_id().unwrap_or_default();
                let role = volume.reservation_role().cloned().unwrap_or_default();
                let known = self.volumes.entry((host.to_owned(), role, id.to_owned())).or_default();
                let lost = *known != found;
                let text = format!("the volume {id} on {host} has {found:?}, not {known:?}");
                *known += &format!("{}\n", task.task_id);
                if lost { Err(text) } else { Ok(()) }
            }
        }
    }

    /// Checks that a task has no resources that are reserved for a role other than its own or one above it.
    fn check_roles(&self, framework_id: &FrameworkId, task: &TaskInfo) -> Result<(), String> {
        let Some(roles) = self.roles.get(framework_id) else {
            return Ok(());
        };
        let is_own = |resource: &Resource| {
            let mut roles = roles.iter();
            roles.any(|role| resource.is_allocatable_to(role))
        };
        match task.resources.iter().find(|it| !is_own(it)) {
            Some(other) => Err(format!("task {} of {roles:?} uses {other}", task.task_id)),
            None => Ok(()),
        }
    }

    /// Checks that the tasks of a host do not use more resources than it has.
    fn check_room(&self, host: &str) -> Result<(), String> {
        let here = self.running.values().filter(|running| running.host == host);
        let used: Resources = here.map(|running| &running.resources).sum();
        let mut volumes = BTreeSet::new();
        let all = self.running.values().filter(|running| running.host == host);
        for volume in all.flat_map(|running| running.resources.iter()) {
            let role = volume.reservation_role();
            if volume.is_persistent_volume() && !volumes.insert((role, volume.persistence_id())) {
                return Err(format!("two tasks on {host} use {volume}"));
            }
        }
        // Reservations and volumes only change to whom the resources of a host belong.
        let used = used.as_configured();
        match self.totals.get(host) {
            Some(total) if !total.contains(&used) => {
                Err(format!("{host} has {total}, but its tasks use {used}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Removes all tasks of a crashed host.
    pub(crate) fn crashed(&mut self, host: &str) {
        let here = self.running.extract_if(.., |_, running| running.host == host);
        let lost = here.map(|(key, _)| (key, End::Lost));
        self.ended.extend(lost);
    }

    /// Returns all running tasks of all frameworks.
    pub fn running(&self) -> &BTreeMap<Key, Running> {
        &self.running
    }

    /// Returns how a task ended, or `None` if it never ran or is still running.
    pub fn ended(&self, key: &Key) -> Option<End> {
        self.ended.get(key).copied()
    }

    /// Returns the final state and the result that the executor of a framework has reported. `None`: the task was a
    /// command, or has not ended by itself.
    pub(crate) fn reported(&self, key: &Key) -> Option<&(TaskState, Vec<u8>)> {
        self.reported.get(key)
    }

    /// Returns the number of tasks that were ever started.
    pub fn started(&self) -> u64 {
        self.started
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{AgentId, CommandInfo, Reservation};

    fn task(id: &str, cpus: f64) -> TaskInfo {
        let agent = AgentId::new("a").unwrap();
        let resources = Resources::new().cpus(cpus);
        TaskInfo::command(TaskId::new(id).unwrap(), agent, CommandInfo::shell("true"), resources)
    }

    #[test]
    fn resources_of_another_role_are_a_violation() {
        let framework = FrameworkId::new("f").unwrap();
        let mut truth = Truth::default();
        let role = |name: &str| Role::new(name).unwrap();
        truth.has_roles(framework.clone(), vec![role("db/eu")]);
        for (number, (reserved, is_own)) in
            [("db", true), ("db/eu", true), ("web", false)].into_iter().enumerate()
        {
            let reservation = Reservation::dynamic(role(reserved), None);
            let mut task = task(&number.to_string(), 1.0);
            task.resources = task.resources.push_reservation(&reservation).unwrap();
            let started = truth.happened("agent", Happening::Started(&framework, &task));
            assert_eq!(started.is_ok(), is_own, "{started:?}");
        }
    }

    #[test]
    fn duplicate_and_oversized_tasks_are_violations() {
        let framework = FrameworkId::new("f").unwrap();
        let mut truth = Truth::default();
        truth.add_host("agent-1", Resources::new().cpus(2.0));
        let (one, two) = (task("one", 1.5), task("two", 1.0));
        assert_eq!(truth.happened("agent-1", Happening::Started(&framework, &one)), Ok(()));
        assert!(truth.happened("agent-2", Happening::Started(&framework, &one)).is_err());
        assert!(truth.happened("agent-1", Happening::Started(&framework, &two)).is_err());
        let ended = Happening::Ended(&framework, &one.task_id, Some(3));
        assert_eq!(truth.happened("agent-1", ended), Ok(()));
        assert_eq!(truth.ended(&(framework.clone(), one.task_id.clone())), Some(End::Exited(3)));
        assert!(truth.happened("agent-1", Happening::Started(&framework, &one)).is_err());
        truth.crashed("agent-1");
        assert!(truth.running().is_empty());
    }
}
