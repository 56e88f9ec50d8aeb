//! What containers need for the devices that are assigned to their tasks.

use devices::{Claim, DeviceName};
use small_code::SortedSet;
use types::{ExecutorKind, FrameworkCapability, FrameworkId, TaskId};

use crate::agent::Agent;
use crate::agent_state::Executor;
use crate::containerizer::ContainerDevices;

/// Kind of NVIDIA's GPUs.
const NVIDIA: &str = "nvidia.com/gpu";
/// Variable with the GPUs of a task, for tools of NVIDIA.
const NVIDIA_VISIBLE: &str = "NVIDIA_VISIBLE_DEVICES";
/// Variables that restrict CUDA programs to the GPUs of their task, where the kernel does not.
const CUDA_VISIBLE: &str = "CUDA_VISIBLE_DEVICES";
const CUDA_ORDER: (&str, &str) = ("CUDA_DEVICE_ORDER", "PCI_BUS_ID");

impl Agent {
    /// Returns what the container of an executor needs for the devices of its first tasks.
    ///
    /// # Errors
    /// A device no longer exists.
    pub(super) fn devices_of_container(
        &self,
        framework_id: &FrameworkId,
        executor: &Executor,
    ) -> Result<ContainerDevices, String> {
        let own = executor.devices.iter().map(|assigned| &assigned.claim);
        let own: Vec<&Claim> = own.collect();
        if executor.info.kind == ExecutorKind::Default {
            // Each task has a container with its own device files.
            return self.describe(&executor.devices_of(None).collect::<Vec<_>>(), &own);
        }
        let mut devices = self.describe(&own, &own)?;
        let framework = self.state.framework(framework_id);
        let uses_gpus = framework.is_some_and(|it| it.info.has(FrameworkCapability::GpuResources));
        if executor.info.kind == ExecutorKind::Custom && (uses_gpus || !own.is_empty()) {
            // Later tasks of this executor may have other devices. Files cannot be added then, but
            // permissions can.
            let all = self.options.devices.offered.iter();
            let all = all.map(|offered| &offered.device).collect::<SortedSet<_>>();
            let edits = self.options.devices.registry.edits(all);
            let edits = edits.map_err(|error| error.to_string())?.resolve()?;
            devices.edits.nodes = edits.nodes;
            devices.edits.mounts = edits.mounts;
        }
        Ok(devices)
    }

    /// Returns what the container of a task in a group needs for its devices and those of the
    /// executor.
    ///
    /// # Errors
    /// A device no longer exists.
    pub(super) fn devices_of_member(
        &self,
        executor: &Executor,
        task: &TaskId,
    ) -> Result<ContainerDevices, String> {
        let own = executor.devices_of(Some(task));
        let own: Vec<&Claim> = own.chain(executor.devices_of(None)).collect();
        let all = executor.devices.iter().map(|assigned| &assigned.claim);
        self.describe(&own, &all.collect::<Vec<_>>())
    }

    /// Permits a running container to open the devices of its current tasks, and no others.
    pub(super) fn adjust_devices(&self, executor: &Executor) -> Result<(), String> {
        if !self.state.has_devices() {
            return Ok(());
        }
        let all = executor.devices.iter().map(|assigned| &assigned.claim);
        let devices = self.describe(&[], &all.collect::<Vec<_>>())?;
        let container_id = executor.container_id.as_str();
        let containerizer = &self.options.containerizer;
        containerizer.allow_devices(container_id, &devices.allowed)
    }

    /// Describes devices that are visible in a container, and devices that it may open.
    fn describe(&self, visible: &[&Claim], allowed: &[&Claim]) -> Result<ContainerDevices, String> {
        let edits = |claims: &[&Claim]| {
            let names = claims.iter().map(|claim| &claim.device).collect::<SortedSet<_>>();
            let edits = self.options.devices.registry.edits(names);
            edits.map_err(|error| error.to_string())?.resolve()
        };
        let mut devices =
            ContainerDevices { edits: edits(visible)?, allowed: edits(allowed)?.rules() };
        let gpus = visible.iter().map(|claim| &claim.device);
        let gpus = gpus
            .filter(|device| device.kind() == NVIDIA)
            .map(DeviceName::name)
            .collect::<SortedSet<_>>();
        if !gpus.is_empty() {
            let gpus = gpus.into_iter().collect::<Vec<_>>().join(",");
            let environment = &mut devices.edits.environment;
            if !self.options.containerizer.abilities().devices {
                environment.insert(CUDA_VISIBLE.to_owned(), gpus.clone());
                environment.insert(CUDA_ORDER.0.to_owned(), CUDA_ORDER.1.to_owned());
            }
            environment.insert(NVIDIA_VISIBLE.to_owned(), gpus);
        }
        Ok(devices)
    }
}
