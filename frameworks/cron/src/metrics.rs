//! Metrics of cron jobs on `/metrics`.

use libproc::metrics::Families;
use small_code::SortIndirect;

use crate::job::{Job, Outcome};
use crate::timetable::Timetable;

/// Maximum number of jobs that are shown individually.
const SHOWN: usize = 1_000;

impl Timetable {
    pub(crate) fn families(&self) -> Families {
        let mut families = Families::default();
        let mut jobs: Vec<&Job> = self.jobs_after("").collect();
        let disabled = jobs.iter().filter(|job| job.progress.disabled).count();
        let states = [("enabled", jobs.len() - disabled), ("disabled", disabled)];
        let states = states.map(|(state, count)| (vec![("state", state.to_owned())], count as f64));
        families.gauges("tepui_cron_jobs", "Number of jobs, by state", states.into());
        let active: usize = jobs.iter().map(|job| self.active(job)).sum();
        let runs = [("waiting", self.open() - active), ("running", active)];
        let runs = runs.map(|(state, count)| (vec![("state", state.to_owned())], count as f64));
        let help = "Number of runs that wait or are launched";
        families.gauges("tepui_cron_runs", help, runs.into());
        // Jobs without a successful last run come first, so that they are shown in any case.
        jobs.sort_indirect_by_key(|job| {
            matches!(last_outcome(job), None | Some(Outcome::Succeeded))
        });
        jobs.truncate(SHOWN);
        let each = |value: &dyn Fn(&Job) -> Option<f64>| {
            let members = jobs.iter().filter_map(|job| {
                let name = job.name.to_string();
                Some((vec![("name", name)], value(job)?))
            });
            members.collect::<Vec<_>>()
        };
        let seconds = |ms: Option<u64>| ms.map(|ms| ms as f64 / 1e3);
        let help = "When the last successful run of a job ended, in seconds since 1970";
        let last = each(&|job| seconds(job.progress.last_success_ms));
        families.gauges("tepui_cron_last_success_timestamp_seconds", help, last);
        let help = "When the last failed run of a job ended, in seconds since 1970";
        let last = each(&|job| seconds(job.progress.last_error_ms));
        families.gauges("tepui_cron_last_failure_timestamp_seconds", help, last);
        let help = "Next time in the schedule of a job, in seconds since 1970";
        let next = each(&|job| seconds(job.next_ms()));
        families.gauges("tepui_cron_next_run_timestamp_seconds", help, next);
        let help = "Number of failed runs of a job since its last success";
        let failures = each(&|job| Some(job.progress.errors_in_row as f64));
        families.gauges("tepui_cron_consecutive_failures", help, failures);
        let help = "Number of runs of a job that could not start in time";
        let missed = each(&|job| Some(job.progress.missed as f64));
        families.counters("tepui_cron_runs_missed", help, missed);
        let last = jobs.iter().filter_map(|job| {
            let outcome = last_outcome(job)?.word().replace(' ', "_");
            let labels = vec![("name", job.name.to_string()), ("outcome", outcome)];
            Some((labels, 1.0))
        });
        let help = "1 for the outcome of the last ended run of a job";
        families.gauges("tepui_cron_last_run", help, last.collect());
        families
    }
}

fn last_outcome(job: &Job) -> Option<Outcome> {
    Some(job.past.back()?.1.outcome)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sdk::retry::Retries;
    use sdk::testing::Stage;
    use types::Resources;

    use super::*;
    use crate::spec::{Spec, When};
    use crate::timetable::{Existing, Limits};

    #[test]
    fn metrics_show_last_run_of_each_job() {
        let resources = Resources::new().cpus(4.0).mem_mib(4_096);
        let stage = Stage::new(1, || Timetable::new(Limits::default()));
        let mut stage = stage.agent("agent", resources);
        for (name, command) in [("backup", "false"), ("report", "true")] {
            let when = When::Schedule { repeating: "R//PT10M".to_owned(), zone: None };
            let job = Spec { retries: Retries::default(), ..Spec::new(name, when, command) };
            let added = stage.visit(|table, calls| table.add(job, Existing::Stays, calls));
            added.unwrap();
        }
        stage.run(Duration::from_secs(900));
        let text = stage.framework().families().text();
        for line in [
            "tepui_cron_jobs{state=\"enabled\"} 2",
            "tepui_cron_last_run{name=\"backup\",outcome=\"failed\"} 1",
            "tepui_cron_last_run{name=\"report\",outcome=\"succeeded\"} 1",
            "tepui_cron_consecutive_failures{name=\"backup\"} 2",
            "tepui_cron_consecutive_failures{name=\"report\"} 0",
            "tepui_cron_runs_missed_total{name=\"backup\"} 0",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
        for name in ["last_success", "next_run"] {
            let metric = format!("tepui_cron_{name}_timestamp_seconds{{name=\"report\"}} ");
            assert!(text.contains(&metric), "{metric}\n{text}");
        }
    }
}
