//! Executors of frameworks in simulations.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use api::agent::Agenting;
use executor::{Executor, ExecutorProcess, Identity, Observed, environment};
use libproc::{Node, Pid, SpawnError, Upid};
use types::{FrameworkId, TaskId};

use super::{Happening, SimulatedLauncher, Watch};
use crate::launcher::{LaunchError, Program};

/// Executors of frameworks that a simulation can run, by their ids.
#[derive(Clone, Default)]
pub struct OwnExecutors(BTreeMap<String, Arc<Spawn>>);

/// Starts an executor as a process of a node.
type Spawn = dyn Fn(&Node, &str, Setting, Tasks) -> Result<Upid, SpawnError> + Send + Sync;

/// What an agent tells an executor in its environment.
struct Setting {
    identity: Identity,
    agent: Pid<Agenting>,
    grace: Duration,
}

impl OwnExecutors {
    /// Adds an executor with the id that the framework gives it. `make` is called for each start.
    pub fn add<E: Executor>(
        &mut self,
        id: impl Into<String>,
        make: impl Fn() -> E + Send + Sync + 'static,
    ) {
        let spawn = move |node: &Node, name: &str, setting: Setting, mut tasks: Tasks| {
            let Setting { identity, agent, grace } = setting;
            let process = ExecutorProcess::new(make(), identity, agent, grace)
                .simulated(move |observed| tasks.observed(observed));
            let pid = node.try_spawn(name, process)?;
            Ok(pid.upid().clone())
        };
        self.0.insert(id.into(), Arc::new(spawn));
    }

    /// Returns the executor with this id. The SDK adds a suffix to the ids of changed executors.
    fn get(&self, id: &str) -> Option<&Arc<Spawn>> {
        self.0.get(id).or_else(|| self.0.get(without_version(id)?))
    }
}

impl fmt::Debug for OwnExecutors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Removes the version from an id such as `speller-1f4a09c2`. `None`: the id has none.
fn without_version(id: &str) -> Option<&str> {
    let (name, version) = id.rsplit_once('-')?;
    let is_version = version.len() == 8 && version.bytes().all(|b| b.is_ascii_hexdigit());
    is_version.then_some(name)
}

impl Setting {
    fn read(variables: &BTreeMap<String, String>) -> Option<Setting> {
        let grace = read(variables, environment::SHUTDOWN_GRACE_MS)?;
        Some(Setting {
            identity: Identity {
                framework_id: read(variables, environment::FRAMEWORK_ID)?,
                executor_id: read(variables, environment::EXECUTOR_ID)?,
                container_id: read(variables, environment::CONTAINER_ID)?,
            },
            agent: read(variables, environment::AGENT)?,
            grace: Duration::from_millis(grace),
        })
    }
}

fn read<T: FromStr>(variables: &BTreeMap<String, String>, name: &str) -> Option<T> {
    variables.get(name)?.parse().ok()
}

impl SimulatedLauncher {
    /// Starts the executor of a framework.
    pub(super) fn start_own(
        &self,
        container_id: String,
        variables: &BTreeMap<String, String>,
        program: &Program,
    ) -> Result<u32, LaunchError> {
        let refused = |why: String| {
            let program = &program.value;
            LaunchError::Refused(format!("a simulation cannot run {program}: {why}"))
        };
        let Some(setting) = Setting::read(variables) else {
            return Err(refused("it is not an executor".to_owned()));
        };
        let id = &setting.identity.executor_id;
        let Some(spawn) = self.executors.get(id.as_str()) else {
            return Err(refused(format!("add the executor {id} to its shape")));
        };
        let tasks = Tasks {
            framework_id: setting.identity.framework_id.clone(),
            watch: self.watch.clone(),
            running: BTreeSet::new(),
        };
        let spawned = spawn(&self.node, &container_id, setting, tasks);
        let upid = spawned.map_err(|error| refused(error.to_string()))?;
        Ok(self.started(container_id, upid))
    }
}

/// The running tasks of an executor. They end when this is dropped.
struct Tasks {
    framework_id: FrameworkId,
    watch: Watch,
    running: BTreeSet<TaskId>,
}

impl Tasks {
    fn observed(&mut self, observed: Observed<'_>) {
        match observed {
            Observed::Launched(task) => {
                self.running.insert(task.task_id.clone());
                (self.watch)(Happening::Started(&self.framework_id, task));
            }
            Observed::Ended(status) => {
                self.running.remove(&status.task_id);
                (self.watch)(Happening::Reported(&self.framework_id, status));
            }
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        for task_id in &self.running {
            (self.watch)(Happening::Ended(&self.framework_id, task_id, None));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_of_a_changed_executor_is_ignored() {
        assert_eq!(without_version("speller-1f4a09c2"), Some("speller"));
        assert_eq!(without_version("speller-big"), None);
        assert_eq!(without_version("speller"), None);
    }
}
