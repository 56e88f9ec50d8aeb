//! Statistics of runs, as in Chronos: states, durations and dependencies.

use std::fmt::Write as _;

use serde_json::{Value, json};
use small_code::SortIndirect;

use crate::job::{Outcome, Past};
use crate::schedule::timestamp;
use crate::view::{JobState, JobView, RunView};

/// Names of the statistics, with the share of runs that take no longer. NaN: the mean.
const PERCENTILES: [(&str, f64); 6] = [
    ("75thPercentile", 0.75),
    ("95thPercentile", 0.95),
    ("98thPercentile", 0.98),
    ("99thPercentile", 0.99),
    ("median", 0.5),
    ("mean", f64::NAN),
];

/// Returns the result of the last run: `success`, `failure` or `fresh`.
pub(super) fn last(job: &JobView) -> &'static str {
    match (job.progress.last_success_ms, job.progress.last_error_ms) {
        (None, None) => "fresh",
        (success, error) if success > error => "success",
        (_, _) => "failure",
    }
}

/// Returns the state of a job: `idle`, `queued` or `2 running`.
pub(super) fn state(job: &JobView) -> String {
    let running = job.runs.iter().filter(|run| run.is_launched).count();
    match job.state {
        JobState::Idle | JobState::Disabled => "idle".to_owned(),
        JobState::Queued => "queued".to_owned(),
        JobState::Running => format!("{running} running"),
    }
}

/// Formats the dependencies of jobs, one in each line.
pub(super) fn csv(jobs: &[JobView]) -> String {
    let mut text = String::new();
    for job in jobs {
        let _ = writeln!(text, "node,{},{},{}", job.spec.name, last(job), state(job));
    }
    for job in jobs {
        for parent in job.spec.parents() {
            let _ = writeln!(text, "link,{parent},{}", job.spec.name);
        }
    }
    text
}

/// Formats the dependencies of jobs for Graphviz.
pub(super) fn dot(jobs: &[JobView]) -> String {
    let mut text = "digraph G {\n".to_owned();
    for job in jobs {
        let _ = writeln!(text, "  {:?};", job.spec.name);
        for parent in job.spec.parents() {
            let _ = writeln!(text, "  {parent:?} -> {:?};", job.spec.name);
        }
    }
    text + "}\n"
}

/// Formats the runs of a job, with statistics of the durations of successful ones.
pub(super) fn of_job(job: &JobView) -> Value {
    let name = &job.spec.name;
    let times = sorted_times(job);
    let mut histogram = json!({"count": times.len()});
    for (statistic, share) in PERCENTILES {
        histogram[statistic] = percentile(&times, share).unwrap_or(0.0).into();
    }
    let open = job.runs.iter().filter(|run| run.is_launched);
    let open = open.map(|run| open_task(name, run));
    let past = job.past.iter().filter(|past| past.task_id.is_some());
    let history: Vec<Value> = open.chain(past.map(|past| past_task(name, past))).collect();
    json!({"histogram": histogram, "taskStatHistory": history})
}

/// Formats a statistic of each job, in seconds, the longest first. `None`: unknown statistic.
pub(super) fn of_all(jobs: &[JobView], statistic: &str) -> Option<Value> {
    let (_, share) = PERCENTILES.into_iter().find(|(name, _)| *name == statistic)?;
    let time =
        |job: &JobView| Some((job.spec.name.clone(), percentile(&sorted_times(job), share)?));
    let mut times: Vec<(String, f64)> = jobs.iter().filter_map(time).collect();
    times.sort_indirect_by(|(_, a), (_, b)| b.total_cmp(a));
    let times = times.into_iter();
    let times = times.map(|(name, ms)| json!({"jobNameLabel": name, "time": ms / 1_000.0}));
    Some(times.collect())
}

/// Returns the times from when runs were due to when they succeeded, in milliseconds, sorted.
fn sorted_times(job: &JobView) -> Vec<u64> {
    let succeeded = job.past.iter().filter(|past| past.outcome == Outcome::Succeeded);
    let mut times: Vec<u64> =
        succeeded.map(|past| past.ended_ms.saturating_sub(past.due_ms)).collect();
    times.sort_indirect();
    times
}

fn percentile(sorted: &[u64], share: f64) -> Option<f64> {
    let last = sorted.len().checked_sub(1)?;
    if share.is_nan() {
        return Some(sorted.iter().sum::<u64>() as f64 / sorted.len() as f64);
    }
    #[expect(clippy::cast_sign_loss, reason = "a share of a length is none below zero")]
    let at = (share * last as f64).round() as usize;
    sorted.get(at).map(|time| *time as f64)
}

fn open_task(name: &str, run: &RunView) -> Value {
    json!({
        "taskId": run.task_id, "jobName": name, "slaveId": run.agent_id,
        "startTime": run.started_ms.map_or_else(|| "N/A".to_owned(), timestamp),
        "endTime": "N/A", "status": "RUNNING",
    })
}

fn past_task(name: &str, past: &Past) -> Value {
    let status = match past.outcome {
        Outcome::Succeeded => "FINISHED",
        Outcome::Failed | Outcome::TimedOut => "FAILED",
        Outcome::Killed => "KILLED",
        Outcome::Lost | Outcome::Missed => "LOST",
    };
    let mut task = json!({
        "taskId": past.task_id, "jobName": name, "slaveId": past.agent_id,
        "startTime": past.started_ms.map_or_else(|| "N/A".to_owned(), timestamp),
        "endTime": timestamp(past.ended_ms), "status": status,
    });
    if let Some(started_ms) = past.started_ms {
        let took = past.ended_ms.saturating_sub(started_ms) / 1_000;
        task["duration"] = format!("{took}s").into();
    }
    task
}
