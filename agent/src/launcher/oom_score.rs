//! Makes the kernel kill tasks before daemons when the machine runs out of memory.
//!
//! The kernel kills the process with the highest sum of its memory, in thousandths of the machine's, and its
//! `oom_score_adj`. With an adjustment of 1000 minus the requested share, that is the task which exceeds its
//! request most.

use std::fs;

/// Highest adjustment that the kernel accepts.
const HIGHEST: u64 = 1000;
/// Lowest adjustment of a task. Keeps tasks ahead of the other programs of the machine, which have 0.
const LOWEST: u64 = 100;

/// Sets the adjustment of this process, which its children inherit. If root sets it, they cannot lower it.
pub(super) fn set(requested_mib: u64) {
    let total_mib = nix::sys::sysinfo::sysinfo().map_or(0, |machine| machine.ram_total() >> 20);
    // Fails only if the agent has a higher adjustment, and may not lower it.
    let _ = fs::write("/proc/self/oom_score_adj", adjustment(requested_mib, total_mib).to_string());
}

fn adjustment(requested_mib: u64, total_mib: u64) -> u64 {
    let share = requested_mib.saturating_mul(HIGHEST).checked_div(total_mib).unwrap_or(0);
    HIGHEST.saturating_sub(share).max(LOWEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_task_beyond_its_request_dies_before_a_large_one_within_it() {
        let score = |used_mib: u64, requested_mib| used_mib / 8 + adjustment(requested_mib, 8000);
        assert!(score(200, 32) > score(4000, 4000));
        assert!(score(4000, 4000) > score(1000, 4000));
        assert_eq!(adjustment(0, 8000), HIGHEST);
        assert_eq!(adjustment(u64::MAX, 8000), LOWEST);
        assert_eq!(adjustment(32, 0), HIGHEST);
    }
}
