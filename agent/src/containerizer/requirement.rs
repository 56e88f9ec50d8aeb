//! Decides how much of a Linux container tasks require, for agents that isolate only on request.

use super::{ContainerRequest, Demand};

/// What tasks require of their container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requirement {
    /// Nothing. The tasks run as with [`Posix`](super::Posix).
    Nothing,
    /// Control groups, for the limits that the tasks set.
    Limits,
    /// All configured isolators.
    #[default]
    Isolation,
}

impl Requirement {
    /// Returns the requirement of tasks with these requests and resources.
    pub fn of<'a>(
        requests: impl IntoIterator<Item = &'a ContainerRequest>,
        demand: &Demand,
    ) -> Requirement {
        let asked = requests.into_iter().map(of_request).max();
        let limits = match demand.is_limited() {
            true => Requirement::Limits,
            false => Requirement::Nothing,
        };
        asked.map_or(limits, |asked| asked.max(limits))
    }
}

/// Returns the requirement of a single request. Limits of processes, and requests to share what belongs to the machine,
/// require nothing.
fn of_request(request: &ContainerRequest) -> Requirement {
    let isolated = request.image.is_some()
        || !request.volumes.is_empty()
        || !request.named_volumes.is_empty()
        || !request.secrets.files.is_empty()
        || request.hostname.is_some()
        || request.effective_capabilities.is_some()
        || request.bounding_capabilities.is_some()
        || request.shm_bytes.is_some()
        || request.shares_memory == Some(false);
    match (isolated, request.has_own_cgroup) {
        (true, _) => Requirement::Isolation,
        (false, true) => Requirement::Limits,
        (false, false) => Requirement::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use types::{ResourceLimits, ResourceName, Resources, Scalar};

    use super::*;
    use crate::containerizer::ImageRequest;

    fn of(requests: &[ContainerRequest], limits: &ResourceLimits) -> Requirement {
        let resources = Resources::new().mem_mib(64);
        let demand = Demand::of(&Resources::new(), [(&resources, limits)]);
        Requirement::of(requests, &demand)
    }

    #[test]
    fn only_tasks_that_request_a_feature_are_isolated() {
        let none = ResourceLimits::new();
        let plain = || ContainerRequest { shares_processes: true, ..ContainerRequest::default() };
        assert_eq!(of(&[], &none), Requirement::Nothing);
        assert_eq!(of(&[plain()], &none), Requirement::Nothing);
        let (mut image, mut secret, mut memory) = (plain(), plain(), plain());
        image.image = Some(ImageRequest::default());
        let file = ("/run/key".to_owned(), "key".to_owned());
        secret.secrets.files.extend([file]);
        memory.shm_bytes = Some(64);
        for isolated in [image, secret, memory] {
            assert_eq!(of(&[plain(), isolated], &none), Requirement::Isolation);
        }
    }

    #[test]
    fn explicit_limits_require_control_groups() {
        let limits = ResourceLimits::new().with(ResourceName::MEM, Scalar::from_units(100));
        assert_eq!(of(&[], &limits), Requirement::Limits);
        let own = ContainerRequest { has_own_cgroup: true, ..ContainerRequest::default() };
        assert_eq!(of(&[own], &ResourceLimits::new()), Requirement::Limits);
    }
}
