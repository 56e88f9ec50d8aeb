//! The container in which this executor runs its tasks.
//!
//! Set once, by the process that started the executor.

use std::sync::OnceLock;

use containers::{Cgroup, Limits, ProcessPlacement};
use mesos_api::convert::container_of_task;
use types::{ResourceName, Scalar, TaskInfo};

static TASKS: OnceLock<ProcessPlacement> = OnceLock::new();

/// Sets the container for tasks. Later calls have no effect.
pub(crate) fn set(place: ProcessPlacement) {
    let _ = TASKS.set(place);
}

/// Returns the container for tasks; by default, that of the executor.
pub(crate) fn of_tasks() -> &'static ProcessPlacement {
    TASKS.get().unwrap_or(&ProcessPlacement::Here)
}

/// Bytes in a MiB.
const MIB: u64 = 1 << 20;

/// Returns the control group for a single task of a group, below that of the container. `None`: the
/// task has no limits of its own and shares those of the container.
pub(crate) fn own_cgroup(container: &Cgroup, number: u64, task: &TaskInfo) -> Option<Cgroup> {
    let linux = container_of_task(&task.opaque).and_then(|info| info.linux_info);
    let shares = linux.is_none_or(|linux| linux.share_cgroups);
    let alone = !task.limits.is_empty() || !shares;
    alone.then(|| container.child(&format!("task-{number}"), limits(&container.limits, task)))
}

/// Returns the limits of a task. `container` are those of its container.
fn limits(container: &Limits, task: &TaskInfo) -> Limits {
    let most = |name: &ResourceName, asked| match task.limits.get(name) {
        Some(Scalar::MAX) => None,
        limit => Some(limit.unwrap_or(asked)),
    };
    let bytes = |mib: Scalar| mib.thousandths().saturating_mul(MIB) / 1000;
    let (cpus, mem) = (task.resources.total_cpus(), task.resources.total_mem_mib());
    let explicit = |name| task.limits.get(name).is_some();
    // Without a limit of its own, a task may use idle processors if its container may.
    let held_back = container.cpus_max.is_some() && !container.only_explicit;
    let held_back = held_back || explicit(&ResourceName::CPUS);
    let memory_limited = !container.only_explicit || explicit(&ResourceName::MEM);
    Limits {
        cpus: cpus.thousandths(),
        cpus_max: most(&ResourceName::CPUS, cpus).filter(|_| held_back).map(Scalar::thousandths),
        memory: bytes(mem),
        memory_max: most(&ResourceName::MEM, mem).filter(|_| memory_limited).map(bytes),
        count_swap: container.count_swap,
        ..Limits::default()
    }
}
