//! Problems of persistent volumes, for operators.

use api::master::AgentProblem;
use small_code::SortedSet;
use types::{Holding, Resource, Resources, VolumeFiles};

use super::Volumes;

/// Share of its size from which a volume counts as full, in percent.
const FULL_PERCENT: u64 = 95;

impl Volumes {
    /// Returns a problem for each disk that is missing, and for each volume that is missing, full, or could not be
    /// deleted. `total`: all resources of the agent.
    pub(crate) fn problems(&self, total: &Resources, holdings: &[Holding]) -> Vec<AgentProblem> {
        let mut problems = Vec::new();
        let mut add = |code: &str, text| {
            problems.push(AgentProblem { code: code.to_owned(), text, blocks_tasks: false });
        };
        let disks = total.iter().filter_map(|it| self.missing_disk(it));
        for root in disks.collect::<SortedSet<_>>() {
            let root = root.display();
            let text = format!(
                "the disk of {root} is missing, so no task can use volumes there. Mount it, or remove it from --resources of \
                 the agent"
            );
            add("disk-missing", text);
        }
        for (directory, error) in self.undeleted() {
            let path = directory.display();
            let text =
                format!("could not delete the files of a volume: {error}. Remove {path} as root");
            add("volume-not-deleted", text);
        }
        // The master reports those with a name.
        let unnamed: Vec<Holding> =
            holdings.iter().filter(|it| it.label.is_none()).cloned().collect();
        for text in self.missing(&unnamed) {
            add("volume-missing", text);
        }
        let limited = holdings.iter().filter(|it| it.label.as_ref().is_none_or(|it| it.is_limited));
        for text in limited.filter_map(|it| full(it.volume()?, &it.files)) {
            add("volume-full", text);
        }
        problems
    }

    /// Returns the description of the problem for each volume whose files are missing.
    pub(crate) fn missing(&self, holdings: &[Holding]) -> impl Iterator<Item = String> {
        let missing = holdings.iter().filter(|it| it.files == VolumeFiles::Missing);
        let missing = missing.filter_map(Holding::volume);
        let missing = missing.filter(|volume| self.missing_disk(volume).is_none());
        missing.map(|volume| {
            let id = volume.persistence_id().unwrap_or_default();
            let role = volume.reservation_role().map_or("*", |role| role.as_str());
            let directory = self.directory(volume).unwrap_or_default();
            format!(
                "the files of the volume {id} of the role {role} are missing, so no task can use it. Mount or restore {}, or \
                 destroy the volume: `tepui volumes {id} --destroy`",
                directory.display()
            )
        })
    }
}

/// Returns the description of the problem if a volume is full. If the file system has no quotas, files can exceed the
/// size.
fn full(volume: &Resource, files: &VolumeFiles) -> Option<String> {
    let VolumeFiles::Present(Some(bytes)) = files else {
        return None;
    };
    let (used_mib, size_mib) = (bytes >> 20, volume.value.as_scalar()?.units());
    let id = volume.persistence_id()?;
    let is_full = size_mib > 0 && used_mib * 100 >= size_mib * FULL_PERCENT;
    is_full.then(|| {
        format!(
            "the volume {id} is full: it has {size_mib} MiB, and its files take {used_mib} MiB. Delete some, or make it larger: \
             in the definition of its service, or with `tepui volumes {id} --size=SIZE` while no task uses it"
        )
    })
}

#[cfg(test)]
mod tests {
    use types::{Reservation, Role};

    use super::*;

    #[test]
    fn full_volumes_are_reported() {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        let volume = Resource::persistent_volume("data", 100, "data", reservation).unwrap();
        let of_size = |mib: u64| full(&volume, &VolumeFiles::Present(Some(mib << 20)));
        assert_eq!(of_size(94), None);
        assert!(of_size(95).unwrap().contains("its files take 95 MiB"));
        assert!(of_size(205).is_some());
        assert_eq!(full(&volume, &VolumeFiles::Present(None)), None);
        assert_eq!(full(&volume, &VolumeFiles::Missing), None);
    }
}
