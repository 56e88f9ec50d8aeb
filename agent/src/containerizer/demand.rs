//! Resources that a container needs for its executor and tasks.

use types::{Resource, ResourceLimits, ResourceName, Resources, Scalar};

/// Guaranteed resources of a container, and their limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// Guaranteed processors.
    pub cpus: Scalar,
    /// Maximum number of processors. `None`: unlimited.
    pub cpus_max: Option<Scalar>,
    /// True if a task has an explicit processor limit.
    pub cpus_limited: bool,
    /// Guaranteed memory in MiB.
    pub mem_mib: Scalar,
    /// Maximum memory in MiB. `None`: unlimited.
    pub mem_mib_max: Option<Scalar>,
    /// True if a task has an explicit memory limit.
    pub mem_limited: bool,
    /// Sum of the explicit processor limits. `None`: a task has none, or an infinite one.
    pub cpus_limit: Option<Scalar>,
    /// Sum of the explicit memory limits in MiB. `None`: a task has none, or an infinite one.
    pub mem_mib_limit: Option<Scalar>,
    /// Disk space in MiB.
    pub disk_mib: Scalar,
}

impl Demand {
    /// Returns the total for an executor with these resources, and tasks with these resources and
    /// limits.
    pub fn of<'a>(
        executor: &Resources,
        tasks: impl IntoIterator<Item = (&'a Resources, &'a ResourceLimits)>,
    ) -> Demand {
        let (cpus, mem_mib) = (executor.total_cpus(), executor.total_mem_mib());
        let mut demand = Demand {
            cpus,
            cpus_max: Some(cpus),
            cpus_limited: false,
            mem_mib,
            mem_mib_max: Some(mem_mib),
            mem_limited: false,
            cpus_limit: Some(cpus),
            mem_mib_limit: Some(mem_mib),
            disk_mib: sandbox_mib(executor),
        };
        for (resources, limits) in tasks {
            let (cpus, mem_mib) = (resources.total_cpus(), resources.total_mem_mib());
            let most = |name, asked| match limits.get(&name) {
                Some(Scalar::MAX) => None,
                limit => Some(limit.unwrap_or(asked)),
            };
            demand.cpus += cpus;
            demand.cpus_max = add(demand.cpus_max, most(ResourceName::CPUS, cpus));
            let explicit = |name| limits.get(&name).filter(|limit| *limit != Scalar::MAX);
            demand.cpus_limited |= limits.get(&ResourceName::CPUS).is_some();
            demand.mem_limited |= limits.get(&ResourceName::MEM).is_some();
            demand.cpus_limit = add(demand.cpus_limit, explicit(ResourceName::CPUS));
            demand.mem_mib_limit = add(demand.mem_mib_limit, explicit(ResourceName::MEM));
            demand.mem_mib += mem_mib;
            demand.mem_mib_max = add(demand.mem_mib_max, most(ResourceName::MEM, mem_mib));
            demand.disk_mib += sandbox_mib(resources);
        }
        // Without tasks, these would be the resources of the executor, which are no limits.
        demand.cpus_limit = demand.cpus_limit.filter(|_| demand.cpus_limited);
        demand.mem_mib_limit = demand.mem_mib_limit.filter(|_| demand.mem_limited);
        demand
    }

    /// Returns whether a task has an explicit limit.
    pub fn is_limited(&self) -> bool {
        self.cpus_limited || self.mem_limited
    }
}

/// Returns the disk space of the sandbox. Persistent volumes are outside of it.
fn sandbox_mib(resources: &Resources) -> Scalar {
    let plain = |resource: &Resource| !resource.is_persistent_volume();
    resources.filter(plain).total_disk_mib()
}

/// Adds two limits. `None`: one of them is unlimited.
fn add(one: Option<Scalar>, other: Option<Scalar>) -> Option<Scalar> {
    Some(one? + other?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_add_up_and_one_unlimited_task_lifts_them() {
        let executor = Resources::new().cpus(0.1).mem_mib(32);
        let task = Resources::new().cpus(1.0).mem_mib(100).disk_mib(7);
        let (plain, name) = (ResourceLimits::new(), ResourceName::MEM);
        let limited = ResourceLimits::new().with(name.clone(), Scalar::from_units(300));
        let demand = Demand::of(&executor, [(&task, &plain), (&task, &limited)]);
        let expected = Demand {
            cpus: Scalar::from_thousandths(2100),
            cpus_max: Some(Scalar::from_thousandths(2100)),
            cpus_limited: false,
            mem_mib: Scalar::from_units(232),
            mem_mib_max: Some(Scalar::from_units(432)),
            mem_limited: true,
            cpus_limit: None,
            mem_mib_limit: None,
            disk_mib: Scalar::from_units(14),
        };
        assert_eq!(demand, expected);
        let demand = Demand::of(&executor, [(&task, &limited), (&task, &limited)]);
        assert_eq!(demand.mem_mib_limit, Some(Scalar::from_units(632)));
        let endless = ResourceLimits::new().with(name, Scalar::MAX);
        let demand = Demand::of(&executor, [(&task, &plain), (&task, &endless)]);
        assert_eq!((demand.mem_mib_max, demand.mem_mib), (None, expected.mem_mib));
    }
}
