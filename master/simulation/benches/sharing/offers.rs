//! Shares of frameworks that only wait for offers, beside each kind of requests and beside each other.

use std::io::{self, Write as _};
use std::time::Duration;

use anyhow::Result;
use simulation::{Frameworks, simulate_period};

use crate::workloads::{Beside, FEW_AGENTS, Generator, SERVICES, WAITING, WEIGHTS, Waiting, role};
use crate::{SHARE_POINTS, minutes, seeds};

pub(crate) const NAME: &str = "offers";
/// Minimum use of the cluster, in percent.
const USE_PERCENT: f64 = 85.0;
/// Maximum wait of an instance of a service, in minutes.
const SERVICE_MINUTES: f64 = 180.0;

/// Returns the use of the cluster, the framework's part of what it and its rival have used, and the longest wait of a
/// service.
fn measure(seed: u32, waiting: Waiting, beside: Beside) -> Result<[f64; 3]> {
    let workload = Generator::new(seed, true).offers(waiting, beside);
    let mut kinds = Frameworks::default();
    kinds.without_requests.insert(WAITING.to_owned());
    kinds.of_services.insert(SERVICES.to_owned());
    let outcome =
        simulate_period(&workload.records, Duration::from_secs_f64(workload.until), kinds)?;
    let [queue, framework, services] =
        [0, 1, 2].map(|it| outcome.roles.get(&role(it)).cloned().unwrap_or_default());
    let share = 100.0 * framework.share_percent / (framework.share_percent + queue.share_percent);
    let wait =
        if services.never_started > 0 { f64::INFINITY } else { minutes(services.longest_wait_ms) };
    Ok([outcome.used_percent, share, wait])
}

/// Prints a row for each kind of framework beside each kind of work. Returns whether all meet their targets.
pub(crate) fn report() -> Result<bool> {
    let mut are_met = true;
    for waiting in
        [Waiting::Small, Waiting::Large, Waiting::Endless, Waiting::Idle, Waiting::Pinned]
    {
        for beside in
            [Beside::Arrays, Beside::Large, Beside::Gangs, Beside::Services, Beside::Framework]
        {
            // The other workloads are made for a larger cluster.
            if waiting == Waiting::Pinned && !matches!(beside, Beside::Arrays | Beside::Framework) {
                continue;
            }
            let runs: Vec<_> =
                seeds()?.map(|it| measure(it, waiting, beside)).collect::<Result<_>>()?;
            let mean = |at: usize| runs.iter().map(|it| it[at]).sum::<f64>() / runs.len() as f64;
            let (used, share, wait) = (mean(0), mean(1), mean(2));
            let due = match waiting {
                Waiting::Idle => 0.0,
                Waiting::Pinned => 100.0 / f64::from(FEW_AGENTS),
                _ => 100.0 * f64::from(WEIGHTS[1]) / f64::from(WEIGHTS[0] + WEIGHTS[1]),
            };
            let is_met = used >= USE_PERCENT
                && (share - due).abs() <= SHARE_POINTS
                && wait <= SERVICE_MINUTES;
            are_met &= is_met;
            let name = format!("{waiting:?} beside {beside:?}").to_lowercase();
            let mut row = format!(
                "use {used:.1} % (at least {USE_PERCENT}), share {share:.1} % ({due} ± {SHARE_POINTS})"
            );
            if beside == Beside::Services {
                row +=
                    &format!(", longest wait of a service {wait:.0} (at most {SERVICE_MINUTES})");
            }
            writeln!(
                io::stdout(),
                "{NAME:14}{name:26}{row}{}",
                if is_met { "" } else { ": MISSED" }
            )?;
        }
    }
    Ok(are_met)
}
