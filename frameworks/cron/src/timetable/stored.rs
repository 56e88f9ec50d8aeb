//! The stored state of a timetable. Jobs have the [format](TaskSpec::format) of their task. The rest is the same in all
//! releases.

use std::collections::VecDeque;
use std::sync::Arc;

use sdk::{Calls, Kept, TaskSpec};
use small_code::{SortIndirect as _, SortedMap};

use super::Timetable;
use crate::due::Record;
use crate::ids::Name;
use crate::job::{Job, Past};
use crate::spec::Spec;

/// Names of the variables that store a job, its counters and its ended runs. Its other runs are
/// stored as [`run_name`](crate::due::run_name) says.
pub(super) fn job_name(name: &str) -> String {
    format!("job/{name}")
}

pub(super) fn progress_name(name: &str) -> String {
    format!("progress/{name}")
}

pub(super) fn past_name(name: &str, stamp: u64) -> String {
    format!("past/{name}/{stamp:020}")
}

impl Timetable {
    pub(super) fn store_progress(&self, name: &str, calls: &mut Calls) {
        if let Some(job) = self.jobs.get(name) {
            calls.store(progress_name(name), &job.progress);
        }
    }

    pub(super) fn restore(
        &mut self,
        mut kept: Kept,
        calls: &mut Calls,
    ) -> Result<(), state::Error> {
        self.floor = kept.take("floor")?.unwrap_or(0);
        let mut progress = kept.take_all("progress/")?.into_iter().collect::<SortedMap<_, _>>();
        for (_, spec) in kept.take_all_up_to::<Arc<Spec>, { TaskSpec::FORMAT }>("job/")? {
            let progress = progress.remove(&progress_name(&spec.name));
            let job = Job::new(spec, progress.unwrap_or_default(), calls.now_ms());
            self.jobs.insert(job.name.clone(), job);
        }
        let mut runs = Vec::new();
        for (variable, run) in kept.take_all::<Record>("run/")? {
            if let Some((job, stamp)) = of_job(&variable, &mut self.jobs) {
                let (need, arguments) = (&job.spec.task.need, &job.spec.arguments);
                runs.push(run.restore(job.name.clone(), stamp, need, arguments));
            }
        }
        // The queue launches its jobs in the order in which they were submitted.
        runs.sort_indirect_by_key(|(due, _)| due.due_ms);
        for (due, run) in runs {
            self.submit(due, run, calls);
        }
        for (variable, past) in kept.take_all::<Past>("past/")? {
            if let Some((job, stamp)) = of_job(&variable, &mut self.jobs) {
                job.past.push_back((stamp, past));
            }
        }
        for mut job in std::mem::take(&mut self.jobs).into_values() {
            // Records are sorted by stamp, but ended runs are kept in the order of their ends.
            let past: &mut VecDeque<_> = &mut job.past;
            past.make_contiguous().sort_indirect_by_key(|(_, past)| past.ended_ms);
            self.insert(job, calls);
        }
        Ok(())
    }
}

/// Returns the job of a variable `KIND/NAME/STAMP`, and the stamp.
fn of_job<'a>(variable: &str, jobs: &'a mut SortedMap<Name, Job>) -> Option<(&'a mut Job, u64)> {
    let mut parts = variable.split('/').skip(1);
    let (name, stamp) = (parts.next()?, parts.next()?);
    Some((jobs.get_mut(name)?, stamp.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use sdk::testing::{offer, subscribed, update};
    use sdk::{Call, Framework as _};
    use serde::Deserialize;
    use serde_json::{Value, json};
    use state::Encoded;
    use types::{Resources, TaskId, TaskState};

    use super::*;
    use crate::timetable::Limits;

    /// Returns the state of a scheduler of the releases `e93f79c` and `f127e64` that was killed while
    /// its job had three runs: a launched one, one that waits for its retry, and one that waits for
    /// the first.
    fn released() -> Kept {
        let scalar = |name: &str, value: u64| {
            json!({"disk": null, "name": name, "provider": null, "reservations": [], "revocable": false,
                   "shared": false, "value": {"Scalar": value}})
        };
        let wait = json!({"nanos": 0, "secs": 60});
        let spec = json!({
            "about": {"data_processing": false, "description": "", "owner": "", "owner_name": ""},
            "arguments": ["-v"], "at_most_once": false, "command": "sync", "concurrent": false,
            "constraints": [], "disabled": false, "env": {}, "epsilon": {"nanos": 0, "secs": 600},
            "files": [], "high_priority": false, "missed": "all", "name": "sync",
            "need": [scalar("cpus", 100), scalar("mem", 128_000)],
            "retries": {"first": wait, "longest": wait, "most": 2}, "run_as": null, "shell": false,
            "soft_error": false, "timeout": null,
            "when": {"schedule": {"repeating": "R/2096-01-01T00:00:00Z/P1D", "zone": null}},
        });
        let progress = json!({
            "disabled": false, "due_ms": 3_000, "errors": 0, "errors_in_row": 0, "last_error_ms": null,
            "last_success_ms": null, "missed": 0, "next": 0, "parents": {}, "stamp": 3_000, "successes": 0,
        });
        let run = |due_ms: u64, attempt: u32, state: Value| {
            json!({"due_ms": due_ms, "cause": "schedule", "arguments": null, "attempt": attempt,
                   "failures": attempt, "losses": 0, "state": state})
        };
        let active = json!({"Active": {"agent_id": "agent-1", "host": "alpha", "launched_ms": 1_005,
                                       "started_ms": null, "killing": false}});
        let variables = [
            ("job/sync", spec),
            ("progress/sync", progress),
            ("run/sync/00000000000000001000", run(1_000, 0, active)),
            ("run/sync/00000000000000002000", run(2_000, 1, json!({"Retrying": 50_000}))),
            ("run/sync/00000000000000003000", run(3_000, 0, json!("Waiting"))),
        ];
        let encoded = |(name, value)| (name, Encoded::of(name, &value).unwrap());
        variables.map(encoded).into_iter().collect()
    }

    fn launched(calls: &mut Calls) -> Vec<TaskId> {
        let calls = calls.take();
        let tasks = calls.iter().flat_map(Call::tasks);
        tasks.map(|task| task.task_id.clone()).collect()
    }

    #[test]
    fn runs_of_earlier_releases_continue() {
        let (mut timetable, mut calls) =
            (Timetable::new(Limits::default()), Calls::default().at(10_000));
        timetable.on_restored(released(), &mut calls).unwrap();
        timetable.on_subscribed(subscribed(), &mut calls);
        let id = |text: &str| TaskId::new(text).unwrap();
        let first = id("ct:1000:0:sync:-v");
        let asked = |call: &Call| match call {
            Call::ReconcileOn { tasks } => tasks.iter().map(|(id, _)| id.clone()).collect(),
            _ => Vec::new(),
        };
        let asked: Vec<TaskId> = calls.take().iter().flat_map(asked).collect();
        assert_eq!(asked, std::slice::from_ref(&first));
        let view = timetable.show("sync").unwrap();
        let waits: Vec<_> = view.runs.iter().map(|run| run.waits.as_deref()).collect();
        let retry = Some("failed, and waits for its retry");
        let before = Some("waits for the previous run to end");
        assert_eq!(waits, [None, retry, before]);

        let room = || vec![offer("agent-1", Resources::new().cpus(4.0).mem_mib(4_096))];
        timetable.on_offers(room(), &mut calls);
        assert_eq!(launched(&mut calls), [], "the first run has not ended");
        timetable.on_update(update(&first, TaskState::Finished), &mut calls);
        timetable.on_offers(room(), &mut calls);
        assert_eq!(launched(&mut calls), [id("ct:3000:0:sync:-v")]);
        let job = timetable.job("sync").unwrap();
        assert_eq!((job.progress.successes, job.past.len(), job.runs.len()), (1, 1, 2));
    }

    #[test]
    fn earlier_releases_can_read_runs() {
        /// A run, as the releases until `f127e64` read it.
        #[derive(Debug, Deserialize, PartialEq)]
        struct Run {
            due_ms: u64,
            cause: crate::job::Cause,
            arguments: Option<String>,
            attempt: u32,
            failures: u32,
            losses: u32,
            state: State,
        }
        #[derive(Debug, Deserialize, PartialEq)]
        enum State {
            Waiting,
            Retrying(u64),
            Active(Active),
        }
        #[derive(Debug, Deserialize, PartialEq)]
        struct Active {
            agent_id: String,
            host: String,
            launched_ms: u64,
            started_ms: Option<u64>,
            killing: bool,
        }
        let mut kept = released();
        let old = kept.take_all::<Run>("run/").unwrap();
        for (name, record) in released().take_all::<Record>("run/").unwrap() {
            let (due, run) = record.restore("sync".into(), 0, &Resources::new(), &[]);
            let mut calls = Calls::default();
            due.store(&run, &mut calls);
            let [Call::Store { value, .. }] = &calls.take()[..] else {
                panic!("the run is stored");
            };
            let old = old.iter().find(|(old, _)| *old == name).unwrap();
            assert_eq!(value.decode::<Run>(&name).unwrap(), old.1);
        }
    }
}
