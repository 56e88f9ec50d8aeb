//! Reservations and volumes: the part of the agent's resources that frameworks and operators have changed.

use mesos_api::convert::TaskMount;
use types::{
    ContainerId, Conversion, FrameworkId, Holding, Operation, Resource, Resources, Scalar,
};
use types::{Role, VolumeFiles, VolumeLabel};

use super::{AgentState, RejectReason};
use crate::checkpoints::Key;
use crate::volumes::is_mounted_by;

/// Label of the reservations for an instance of a service with data. It has one container at a time.
const SLOT_LABEL: &str = "tepui.slot";

/// Reason why the files of a volume could not be removed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotRemoved(pub(crate) String);

/// Reason why reservations or volumes cannot be changed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum NotConverted {
    #[error(transparent)]
    Invalid(#[from] types::ResourceError),
    #[error("the operation {0} does not change resources")]
    Launch(&'static str),
    #[error("the agent has only {free} free, not {needed}")]
    NotFree { needed: Resources, free: Resources },
    #[error("the last container with the volume '{0}' has not ended yet")]
    VolumeInUse(String),
    #[error("the volume has the name {0}, so only `tepui volumes {0} --destroy` deletes it")]
    HasName(String),
    /// The new size of a volume is less than that of its files.
    #[error(
        "the files of the volume '{id}' have {used_mib} MiB: delete some, or choose a larger size"
    )]
    TooSmall { id: String, used_mib: u64 },
    #[error("could not remove the files of a volume: {0}")]
    Files(#[from] NotRemoved),
}

impl AgentState {
    /// Returns all resources of the agent.
    pub(crate) fn total(&self) -> &Resources {
        &self.total
    }

    /// Returns the reservations and volumes.
    pub(crate) fn holdings(&self) -> &[Holding] {
        &self.holdings
    }

    /// Sets the reservations and volumes of an earlier agent. The total resources have to include them.
    pub(crate) fn restore_holdings(&mut self, holdings: &[Holding]) {
        self.holdings = Holding::update(holdings, &self.total, None, None);
    }

    /// Checks whether an operation is possible, and returns what it changes.
    ///
    /// # Errors
    /// The operation is invalid, or tasks use the resources.
    pub(crate) fn check_conversion(
        &self,
        operation: &Operation,
    ) -> Result<Conversion, NotConverted> {
        let conversion = operation.conversion()?;
        let conversion = conversion.ok_or(NotConverted::Launch(operation.name()))?;
        let free = &self.total - &self.used;
        if !free.contains(&conversion.consumed) {
            let needed = conversion.consumed;
            return Err(NotConverted::NotFree { needed, free });
        }
        if let Some(id) = self.volume_in_use(&conversion.consumed, None) {
            return Err(NotConverted::VolumeInUse(id));
        }
        if let Operation::Destroy { volumes } = operation
            && let Some(name) = self.mounted_volume(volumes)
        {
            return Err(NotConverted::VolumeInUse(name));
        }
        if let Operation::Resize { volume, size } = operation {
            self.check_size(volume, *size)?;
        }
        Ok(conversion)
    }

    /// Checks that the files of a volume fit into its new size. Their own size is known from the last measurement.
    fn check_size(&self, volume: &Resource, size: Scalar) -> Result<(), NotConverted> {
        let holding = self.holdings.iter().find(|it| it.is_volume(volume));
        let Some(VolumeFiles::Present(Some(bytes))) = holding.map(|it| it.files) else {
            return Ok(());
        };
        let used_mib = bytes.div_ceil(1 << 20);
        match Scalar::from_units(used_mib) > size {
            true => Err(NotConverted::TooSmall {
                id: volume.persistence_id().unwrap_or_default().to_owned(),
                used_mib,
            }),
            false => Ok(()),
        }
    }

    /// Returns the id of a volume that another container than `own` may still use.
    fn volume_in_use(&self, resources: &Resources, own: Option<&ContainerId>) -> Option<String> {
        let mut wanted = self
            .holdings
            .iter()
            .filter(|holding| holding.volume().is_some() && holding.is_used_by(resources));
        let used = wanted.find(|volume| {
            let mut others = self.executors().filter(|it| own != Some(&it.container_id));
            others.any(|executor| executor.may_use(volume))
        });
        used?.volume()?.persistence_id().map(str::to_owned)
    }

    /// Returns the name of a volume in these resources that a container still mounts.
    fn mounted_volume(&self, volumes: &Resources) -> Option<String> {
        let mut named =
            self.holdings.iter().filter(|it| it.label.is_some() && it.is_used_by(volumes));
        let mounted = named.find(|volume| self.executors().any(|it| it.mounts(volume)))?;
        Some(mounted.label.as_ref()?.name.clone())
    }

    /// Returns the name of a slot in these resources that another container than `own` may still use. Its named volumes
    /// can have several containers, but two servers of one instance would damage their data.
    fn slot_in_use(&self, resources: &Resources, own: Option<&ContainerId>) -> Option<String> {
        let slot =
            resources.iter().find_map(|it| it.reservations.last()?.labels.get(SLOT_LABEL))?;
        let mut reserved = self.holdings.iter().filter(|it| it.is_used_by(resources));
        let is_used = reserved.any(|holding| {
            let mut others = self.executors().filter(|it| own != Some(&it.container_id));
            others.any(|executor| executor.may_use(holding))
        });
        is_used.then(|| slot.to_owned())
    }

    /// Counts a start for the volumes of these mounts, and returns them.
    pub(crate) fn count_start(&mut self, mounts: &[TaskMount], now_ms: u64) -> Vec<&Holding> {
        let mut started = Vec::new();
        for holding in &mut self.holdings {
            let is_mounted = mounts.iter().any(|mount| is_mounted_by(holding, mount));
            let Some(label) = holding.label.as_mut().filter(|_| is_mounted) else {
                continue;
            };
            label.starts += 1;
            holding.used_ms = Some(now_ms);
            if !matches!(holding.files, VolumeFiles::Present(_)) {
                holding.files = VolumeFiles::Present(None);
            }
            self.changed.insert(Key::Agent);
            started.push(&*holding);
        }
        started
    }

    /// Checks that no other container than `own` may use the volumes or the slot in these resources.
    pub(super) fn check_volumes(
        &self,
        resources: &Resources,
        own: Option<&ContainerId>,
    ) -> Result<(), RejectReason> {
        let used = self.volume_in_use(resources, own).or_else(|| self.slot_in_use(resources, own));
        used.map_or(Ok(()), |id| Err(RejectReason::VolumeInUse(id)))
    }

    /// Records that the volumes in these resources have a directory.
    pub(crate) fn volumes_made(&mut self, resources: &Resources) {
        for holding in &mut self.holdings {
            if holding.files == VolumeFiles::Unused
                && holding.volume().is_some()
                && holding.is_used_by(resources)
            {
                holding.files = VolumeFiles::Present(None);
                holding.label.iter_mut().for_each(|label| label.starts += 1);
                self.changed.insert(Key::Agent);
            }
        }
    }

    /// Sets the label of a volume, unless it has a later revision. Returns the volume if its label has changed.
    pub(crate) fn label_volume(
        &mut self,
        role: &Role,
        id: &str,
        mut label: VolumeLabel,
    ) -> Option<&Holding> {
        let holding = self.holdings.iter_mut().find(|it| it.has_id(role, id))?;
        match &holding.label {
            Some(own) if own.revision >= label.revision => return None,
            Some(own) => label.starts = own.starts,
            // The master notices an empty volume in place of one with data by its lower number.
            None if holding.files == VolumeFiles::Unused => label.starts = 0,
            None => label.starts = label.starts.max(1),
        }
        holding.label = Some(label);
        self.changed.insert(Key::Agent);
        Some(holding)
    }

    /// Records what is known of the files of volumes. Returns whether that has changed.
    pub(crate) fn volumes_examined(&mut self, found: &[(Resource, VolumeFiles)]) -> bool {
        let mut has_changed = false;
        for holding in &mut self.holdings {
            let found = found.iter().find(|(volume, _)| holding.is_volume(volume));
            // A task may have made the directory in the meantime.
            if let Some((_, files)) = found.filter(|(_, files)| *files != VolumeFiles::Unused) {
                has_changed |= holding.files != *files;
                holding.files = *files;
            }
        }
        has_changed
    }

    /// Changes reservations or volumes.
    ///
    /// # Errors
    /// The operation is invalid, or tasks use the resources. The state is unchanged.
    pub(crate) fn convert(
        &mut self,
        operation: &Operation,
        framework_id: Option<&FrameworkId>,
        now_ms: u64,
    ) -> Result<(), NotConverted> {
        let conversion = self.check_conversion(operation)?;
        self.total -= &conversion.consumed;
        self.total += &conversion.converted;
        self.holdings = Holding::update(&self.holdings, &self.total, framework_id, Some(now_ms));
        self.changed.insert(Key::Agent);
        Ok(())
    }

    /// Records the time at which a task with these resources has started or ended. Returns whether it uses reservations
    /// or volumes.
    pub(crate) fn note_use(&mut self, resources: &Resources, now_ms: u64) -> bool {
        let holdings = self.holdings.iter_mut();
        let mut is_used = false;
        for holding in holdings.filter(|it| it.is_used_by(resources)) {
            holding.used_ms = Some(now_ms);
            self.changed.insert(Key::Agent);
            is_used = true;
        }
        is_used
    }
}

#[cfg(test)]
mod tests {
    use types::{Reservation, Role};

    use super::*;

    fn reserved(text: &str) -> Resources {
        let plain: Resources = text.parse().unwrap();
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        plain.push_reservation(&reservation).unwrap()
    }

    #[test]
    fn used_resources_cannot_be_converted() {
        let mut state = AgentState::new("cpus:4".parse().unwrap());
        let reserve = |cpus: &str| Operation::Reserve { resources: reserved(cpus) };
        assert_eq!(state.convert(&reserve("cpus:1"), None, 5), Ok(()));
        assert_eq!(*state.total(), "cpus:3".parse::<Resources>().unwrap() + reserved("cpus:1"));
        assert!(state.take_changed().contains(&Key::Agent));
        state.used = reserved("cpus:1") + "cpus:2".parse::<Resources>().unwrap();
        let refused = state.convert(&reserve("cpus:2"), None, 6).unwrap_err();
        assert_eq!(refused.to_string(), "the agent has only cpus:1 free, not cpus:2");
        let resources = reserved("cpus:1");
        let release = state.convert(&Operation::Unreserve { resources }, None, 6);
        assert!(release.is_err(), "a task uses them");
        assert!(state.note_use(&reserved("cpus:0.5"), 7));
        assert!(!state.note_use(&"cpus:1".parse().unwrap(), 8));
        let holding = &state.holdings()[0];
        assert_eq!((holding.since_ms, holding.used_ms), (Some(5), Some(7)));
    }

    #[test]
    fn volume_keeps_room_for_its_files() {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        let volume = Resource::persistent_volume("data", 10, "data", reservation).unwrap();
        let total = reserved("disk:5") + Resources::try_from(vec![volume.clone()]).unwrap();
        let mut state = AgentState::new(total.clone());
        state.restore_holdings(&Holding::all(&total));
        let files = VolumeFiles::Present(Some(7 << 20));
        assert!(state.volumes_examined(&[(volume.clone(), files)]));
        let resize =
            |mib| Operation::Resize { volume: volume.clone(), size: Scalar::from_units(mib) };
        let small = state.convert(&resize(6), None, 1).unwrap_err().to_string();
        assert!(small.starts_with("the files of the volume 'data' have 7 MiB"), "{small}");
        assert_eq!(state.convert(&resize(15), None, 1), Ok(()));
        let holding = state.holdings().iter().find(|it| it.volume().is_some());
        assert_eq!(holding.unwrap().files, files, "it is the same volume");
    }
}
