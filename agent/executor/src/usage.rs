//! CPU time and peak memory of processes that have exited.

use containers::Usage;
use nix::libc::{rusage, timeval};
use nix::sys::resource::{UsageWho, getrusage};
use types::TaskUsage;

/// Converts what the kernel reports about a process and the descendants that it has waited for.
pub fn usage_of_process(usage: &rusage) -> TaskUsage {
    let ms = |time: timeval| time.tv_sec as u64 * 1_000 + time.tv_usec as u64 / 1_000;
    TaskUsage::new(ms(usage.ru_utime) + ms(usage.ru_stime), usage.ru_maxrss as u64 * 1_024)
}

/// Adds the usage of another process. The peak is that of the larger one.
pub fn usage_with_other(usage: TaskUsage, other: Option<TaskUsage>) -> TaskUsage {
    other.map_or(usage, |other| {
        TaskUsage::new(
            usage.cpu_ms.saturating_add(other.cpu_ms),
            usage.peak_memory_bytes.max(other.peak_memory_bytes),
        )
    })
}

/// Prefers the counters of a control group, which cover all processes of a task together. Old kernels record no peak.
pub fn usage_with_cgroup(mut usage: TaskUsage, cgroup: &Usage) -> TaskUsage {
    if let Some(cpu) = cgroup.cpu.filter(|cpu| cpu.total_us > 0) {
        usage.cpu_ms = cpu.total_us / 1_000;
    }
    if let Some(memory) = cgroup.memory.filter(|memory| memory.peak > 0) {
        usage.peak_memory_bytes = memory.peak;
    }
    usage
}

/// Returns the usage of all children that this process has waited for.
pub(crate) fn of_children() -> Option<TaskUsage> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).ok()?;
    Some(usage_of_process(usage.as_ref()))
}

#[cfg(test)]
mod tests {
    use containers::Memory;

    use super::*;

    #[test]
    fn control_group_replaces_only_what_it_has_counted() {
        let of_process = TaskUsage::new(70, 500);
        let with_peak = |peak| {
            let memory = Some(Memory { peak, ..Memory::default() });
            usage_with_cgroup(of_process, &Usage { memory, ..Usage::default() })
        };
        assert_eq!((with_peak(900), with_peak(0)), (TaskUsage::new(70, 900), of_process));
    }
}
