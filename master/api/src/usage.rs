//! The resources that tasks have held, multiplied by their time.

use serde::{Deserialize, Serialize};
use types::{Resources, Role};

/// Number of days for which sums are kept.
pub const USAGE_DAYS: u64 = 400;
/// Length of a day in milliseconds. Sums are kept by day in UTC.
pub const DAY_MS: u64 = 86_400_000;

/// Resources that tasks have held, multiplied by the time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Used {
    /// Number of tasks that have started. Each attempt at a job is one.
    pub attempts: u64,
    /// CPUs times hours.
    pub cpu_hours: f64,
    /// GiB of memory times hours.
    pub mem_gib_hours: f64,
    /// GPUs times hours.
    pub gpu_hours: f64,
}

impl std::ops::AddAssign for Used {
    fn add_assign(&mut self, other: Used) {
        self.attempts += other.attempts;
        self.cpu_hours += other.cpu_hours;
        self.mem_gib_hours += other.mem_gib_hours;
        self.gpu_hours += other.gpu_hours;
    }
}

/// What the tasks of one user have held in one role.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The role of the tasks.
    pub role: Role,
    /// The user for whom they ran.
    pub user: String,
    /// The sums.
    pub used: Used,
}

impl Usage {
    /// Combines sums with their role and user.
    pub fn new(role: Role, user: String, used: Used) -> Usage {
        Usage { role, user, used }
    }
}

/// Divides a task among the days on which it ran, counted from 1970.
pub fn by_day(
    held: &Resources,
    started_ms: u64,
    ended_ms: u64,
) -> impl Iterator<Item = (u64, Used)> {
    let ended_ms = ended_ms.max(started_ms); // the clock may have been set back
    let (first, last) = (started_ms / DAY_MS, ended_ms / DAY_MS);
    (first.max(last.saturating_sub(USAGE_DAYS))..=last).map(move |day| {
        let time_ms = ended_ms.min((day + 1).saturating_mul(DAY_MS)) - started_ms.max(day * DAY_MS);
        let hours = time_ms as f64 / 3_600_000.0;
        let used = Used {
            attempts: (day == first).into(),
            cpu_hours: held.total_cpus().as_f64() * hours,
            mem_gib_hours: held.total_mem_mib().as_f64() / 1024.0 * hours,
            gpu_hours: held.total_gpus().as_f64() * hours,
        };
        (day, used)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_is_divided_among_its_days() {
        let held = Resources::new().cpus(2.0).mem_mib(512);
        let days = by_day(&held, 10 * DAY_MS - 3_600_000, 11 * DAY_MS + 1_800_000);
        let days = days.map(|(day, it)| (day, it.attempts, it.cpu_hours, it.mem_gib_hours));
        assert!(days.eq([(9, 1, 2.0, 0.5), (10, 0, 48.0, 12.0), (11, 0, 1.0, 0.25)]));
        let backwards: Vec<_> = by_day(&held, DAY_MS, 5).collect();
        assert_eq!((backwards.len(), backwards[0].1.cpu_hours), (1, 0.0));
    }
}
