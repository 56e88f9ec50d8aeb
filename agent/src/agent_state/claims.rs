//! Assignment of devices to tasks and executors.

use devices::{Book, Claim, Offered};
use serde::{Deserialize, Serialize};
use small_code::SortedSet;
use types::{FrameworkId, ResourceName, Resources, TaskId, TaskInfo};

use super::{AgentState, Executor, RejectReason};
use crate::checkpoints::Key;

/// A device that is assigned to a task or an executor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Assigned {
    /// Task. `None`: the executor itself.
    pub(crate) task: Option<TaskId>,
    pub(crate) claim: Claim,
}

impl Executor {
    /// Returns the devices of a task or, with `None`, of the executor itself.
    pub(crate) fn devices_of(&self, task: Option<&TaskId>) -> impl Iterator<Item = &Claim> {
        let assigned = self.devices.iter();
        let own = assigned.filter(move |one| one.task.as_ref() == task);
        own.map(|one| &one.claim)
    }

    /// Ends the assignment of devices to a task.
    pub(super) fn release_devices(&mut self, task: &TaskId) -> Vec<Assigned> {
        let is_its = |one: &mut Assigned| one.task.as_ref() == Some(task);
        self.devices.extract_if(.., is_its).collect()
    }
}

impl AgentState {
    /// Sets the devices that the agent offers. Running tasks keep theirs.
    pub(crate) fn offer_devices(&mut self, offered: &[Offered]) {
        let mut book = Book::new(offered);
        let living = self.containers.values();
        let assigned = living.flat_map(|container| &container.executor.devices);
        assigned.for_each(|one| book.restore(&one.claim));
        self.devices = book;
    }

    /// Returns whether the agent offers devices.
    pub(crate) fn has_devices(&self) -> bool {
        !self.devices.is_empty()
    }

    /// Returns whether a task that can outlive the agent has devices.
    pub(crate) fn has_lasting_devices(&self) -> bool {
        let mut containers = self.containers.values();
        containers.any(|container| {
            !container.executor.devices.is_empty() && self.is_checkpointed(&container.framework_id)
        })
    }

    /// Returns whether a container that outlives the agent needs the forwarder as its name server.
    pub(crate) fn has_lasting_resolvers(&self) -> bool {
        self.containers.values().any(|container| {
            let network = container.executor.network.as_ref();
            network.is_some_and(|it| it.resolver.is_some())
                && self.is_checkpointed(&container.framework_id)
        })
    }

    /// Assigns devices to tasks, and to their executor if it is new.
    ///
    /// # Errors
    /// Too few devices are free. None is assigned.
    pub(super) fn assign_devices(
        &mut self,
        executor: Option<&Resources>,
        tasks: &[TaskInfo],
    ) -> Result<Vec<Assigned>, RejectReason> {
        let names = self.devices.resources().into_iter();
        let names = names.filter_map(|name| ResourceName::new(name).ok()).collect::<SortedSet<_>>();
        let executor = executor.map(|resources| (None, resources));
        let tasks = tasks.iter().map(|task| (Some(&task.task_id), &task.resources));
        let mut all: Vec<Assigned> = Vec::new();
        for (task, resources) in executor.into_iter().chain(tasks) {
            for name in &names {
                let amount = resources.scalar(name);
                let taken = if amount.is_whole() {
                    let taken = self.devices.take(&name.to_string(), amount.units());
                    taken.ok_or_else(|| RejectReason::NoDevice(name.clone()))
                } else {
                    let text = format!("{name} are devices: request a whole number, not {amount}");
                    Err(RejectReason::Invalid(text))
                };
                match taken {
                    Ok(claims) => all.extend(
                        claims.into_iter().map(|claim| Assigned { task: task.cloned(), claim }),
                    ),
                    Err(reason) => {
                        self.free_devices(&all);
                        return Err(reason);
                    }
                }
            }
        }
        Ok(all)
    }

    /// Makes devices of a framework available to other tasks.
    pub(super) fn release_to_others(&mut self, framework_id: &FrameworkId, released: &[Assigned]) {
        self.free_devices(released);
        if !released.is_empty() && self.is_checkpointed(framework_id) {
            self.changed.insert(Key::Agent); // the format may have changed
        }
    }

    /// Makes devices available to other tasks.
    pub(super) fn free_devices(&mut self, released: &[Assigned]) {
        released.iter().for_each(|one| self.devices.give_back(&one.claim));
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, ContainerId, FrameworkInfo, Role, Scalar};
    use types::{Resource, Source, TaskState, TaskStatus};

    use super::*;
    use crate::checkpoints::{Records, Snapshot};

    const GPUS: [&str; 2] = ["nvidia.com/gpu=0", "nvidia.com/gpu=1"];

    fn offered() -> Vec<Offered> {
        let gpus = GPUS.iter().map(|name| Offered {
            resource: "gpus".to_owned(),
            device: name.parse().unwrap(),
            times: 1,
        });
        gpus.collect()
    }

    fn agent() -> AgentState {
        let mut agent = AgentState::new(Resources::new().cpus(4.0).gpus(2));
        agent.offer_devices(&offered());
        agent
    }

    fn run(agent: &mut AgentState, id: &str, gpus: u64) -> Result<Vec<String>, RejectReason> {
        let resources = Resources::new().cpus(1.0).gpus(gpus);
        run_with(agent, id, resources)
    }

    fn run_with(
        agent: &mut AgentState,
        id: &str,
        resources: Resources,
    ) -> Result<Vec<String>, RejectReason> {
        let framework_id = FrameworkId::new("F").unwrap();
        let (task_id, agent_id) = (TaskId::new(id).unwrap(), AgentId::new("S").unwrap());
        let command = CommandInfo::shell("true");
        let task = TaskInfo::command(task_id.clone(), agent_id, command, resources);
        let container_id = ContainerId::new(id).unwrap();
        let framework = FrameworkInfo { checkpoint: true, ..FrameworkInfo::new("f") };
        agent.admit(&framework, &framework_id, &task, Role::any(), &container_id)?;
        let executor = agent.executor_in(&container_id).unwrap();
        let own = executor.devices_of(Some(&task_id));
        Ok(own.map(|claim| claim.device.name().to_owned()).collect())
    }

    fn end(agent: &mut AgentState, id: &str) {
        let (framework_id, task_id) = (FrameworkId::new("F").unwrap(), TaskId::new(id).unwrap());
        let status = TaskStatus::new(task_id.clone(), TaskState::Finished, Source::Executor, 1);
        let of = api::agent::TaskOf::new(&framework_id, &task_id);
        assert!(agent.record(&of, &status));
    }

    #[test]
    fn devices_return_with_the_resources_of_their_task() {
        let mut agent = agent();
        assert_eq!(run(&mut agent, "a", 1).unwrap(), ["0"]);
        assert_eq!(run(&mut agent, "none", 0).unwrap(), [""; 0]);
        assert_eq!(run(&mut agent, "b", 1).unwrap(), ["1"]);
        end(&mut agent, "a");
        assert_eq!(run(&mut agent, "c", 1).unwrap(), ["0"]);
        // The container ends before the update of its task.
        agent.ended(&ContainerId::new("b").unwrap()).unwrap();
        end(&mut agent, "b");
        assert_eq!(run(&mut agent, "d", 1).unwrap(), ["1"]);
    }

    #[test]
    fn restarted_agent_knows_the_devices_of_its_tasks() {
        let mut former = agent();
        run(&mut former, "a", 1).unwrap();
        run(&mut former, "b", 1).unwrap();
        end(&mut former, "a");
        let mut records = Records::new();
        crate::agent_state::tests::write_down(&mut former, &mut records);
        let Snapshot { frameworks, executors, tasks, .. } = Snapshot::of(&records);
        let total = former.total.clone();
        let mut agent = AgentState::restored(total, frameworks, executors, tasks);
        agent.offer_devices(&offered());
        assert_eq!(run(&mut agent, "c", 1).unwrap(), ["0"]);
    }

    #[test]
    fn parts_of_shared_devices_are_rejected() {
        let mut agent = AgentState::new("cpus:4;share:2".parse().unwrap());
        agent.offer_devices(&[Offered {
            resource: "share".to_owned(),
            device: GPUS[0].parse().unwrap(),
            times: 2,
        }]);
        let name = ResourceName::new("share").unwrap();
        let share = |amount| {
            let mut resources = Resources::new().cpus(1.0);
            resources.insert(Resource::scalar(name.clone(), amount)).unwrap();
            resources
        };
        let half = run_with(&mut agent, "half", share(Scalar::from_thousandths(500)));
        let text = "share are devices: request a whole number, not 0.5";
        assert_eq!(half, Err(RejectReason::Invalid(text.to_owned())));
        let both = run_with(&mut agent, "both", share(Scalar::from_units(2)));
        assert_eq!(both.unwrap(), ["0", "0"]);
    }
}
