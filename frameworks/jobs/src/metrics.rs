//! Metrics of the job queue on `/metrics`.

use std::collections::HashMap;

use libproc::metrics::Families;

use crate::job::Outcome;
use crate::queue::Queue;

/// Number of ended runs since the scheduler started, by outcome.
pub(crate) type EndedRuns = HashMap<Outcome, u64>;

/// Outcomes, and their names in labels.
const OUTCOMES: [(Outcome, &str); 6] = [
    (Outcome::Succeeded, "succeeded"),
    (Outcome::Failed, "failed"),
    (Outcome::TimedOut, "timed_out"),
    (Outcome::Killed, "killed"),
    (Outcome::Lost, "lost"),
    (Outcome::Skipped, "skipped"),
];

impl Queue {
    pub(crate) fn families(&self) -> Families {
        let mut families = Families::default();
        let (waiting, running) = self.counts();
        let blocked = self.open().saturating_sub(waiting + running);
        let runs = [("waiting", waiting), ("running", running), ("blocked", blocked)];
        let runs = runs.map(|(state, count)| (vec![("state", state.to_owned())], count as f64));
        let help = "Number of runs that wait for resources, that are launched, and that are \
                    blocked by other jobs, limits or a pause after a failure";
        families.gauges("tepui_job_runs", help, runs.into());
        let oldest = self.waiting_since_ms();
        let oldest = oldest.map(|submitted_ms| (Vec::new(), submitted_ms as f64 / 1e3));
        let help = "When the oldest run that waits for resources was submitted, in seconds since \
                    1970";
        let name = "tepui_job_oldest_waiting_timestamp_seconds";
        families.gauges(name, help, oldest.into_iter().collect());
        let ended = OUTCOMES.map(|(outcome, name)| {
            let count = self.ended_runs.get(&outcome).copied().unwrap_or(0);
            (vec![("outcome", name.to_owned())], count as f64)
        });
        let help = "Number of ended runs, by outcome";
        families.counters("tepui_job_runs_ended", help, ended.into());
        families
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sdk::testing::Stage;
    use types::Resources;

    use super::*;
    use crate::queue::Limits;
    use crate::spec::{Command, Spec};

    #[test]
    fn metrics_count_runs_by_state_and_outcome() {
        let resources = Resources::new().cpus(2.0).mem_mib(4_096);
        let stage = Stage::new(1, || Queue::new(Limits::default()));
        let mut stage = stage.agent("agent", resources);
        let jobs = ["true", "false", "sleep 9000", "sleep 9000", "sleep 9000"];
        let jobs = jobs.map(|line| Spec::new(Command::Shell(line.to_owned())));
        stage.visit(|queue, calls| queue.submit(jobs.into(), calls)).unwrap();
        stage.run(Duration::from_secs(60));
        let text = stage.framework().families().text();
        for line in [
            "tepui_job_runs{state=\"waiting\"} 1",
            "tepui_job_runs{state=\"running\"} 2",
            "tepui_job_runs{state=\"blocked\"} 0",
            "tepui_job_runs_ended_total{outcome=\"succeeded\"} 1",
            "tepui_job_runs_ended_total{outcome=\"failed\"} 1",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
        assert!(text.contains("\ntepui_job_oldest_waiting_timestamp_seconds "), "{text}");
    }
}
