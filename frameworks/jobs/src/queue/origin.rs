//! Where the jobs of a queue come from: from clients, or from a scheduler that uses the queue to run
//! its own work.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use sdk::{Author, Calls, Task};
use types::{Offer, Resources, TaskId};

use super::{job_name, run_name};
use crate::ids::{JobId, QueueName, RunId, Target};
use crate::job::{Job, JobRecord, Over, Run};
use crate::spec::Spec;

/// Where a job comes from. It decides the ids of the tasks and how the job is stored.
pub trait Origin: fmt::Debug + Clone + Send + Unpin + 'static {
    /// Returns the id of the task of an attempt.
    fn task_id(&self, run: RunId, attempt: u32) -> TaskId;

    /// Returns the name of the [request](sdk::Framework::requests) for the runs of a job, which users search for.
    fn request(&self, job: JobId) -> String {
        format!("job {job}")
    }

    /// Returns the name under which the runs of this job are counted together with those of others. `None`: the job is
    /// in no group.
    fn group(&self) -> Option<String> {
        None
    }

    /// Returns whether constraints such as `hostname:UNIQUE` compare all runs of the [group](Origin::group), instead of
    /// those of the job.
    fn compares_group(&self) -> bool {
        false
    }

    /// For a job that is repeated without limit, returns the age at which an attempt resets the pause between retries.
    /// `None`: the failures and losses of the job are limited.
    fn stable_after(&self) -> Option<Duration> {
        None
    }

    /// Adds settings that a specification cannot have to the task of an attempt. `used`: its resources.
    fn complete(&self, task: Task, _used: &Resources) -> Task {
        task
    }

    /// Returns the name of a run in explanations. `None`: the id of its task.
    fn title(&self, _run: RunId, _spec: &Spec) -> Option<String> {
        None
    }

    /// Returns the variables of an attempt that are not in the specification of the job.
    fn variables(&self, launch: &Launch<'_>) -> Vec<(&'static str, String)>;

    /// Stores a run that has changed.
    fn store(&self, id: RunId, run: &Run, calls: &mut Calls);

    /// Stores in one record that the waiting runs of a job have ended in this way, and that the launched ones are being
    /// killed. Returns false if this store has no such record, so that each run must be stored by itself.
    fn store_rest(&self, _job: &Job<Self>, _over: &Arc<Over>, _calls: &mut Calls) -> bool {
        false
    }

    /// Deletes a job from the state store, with its first `runs` runs. [`expunge_run`](Origin::expunge_run) deletes the
    /// others of a large job later.
    fn expunge(&self, id: JobId, runs: u32, calls: &mut Calls);

    /// Deletes a run of a deleted job, if runs have records of their own.
    fn expunge_run(_id: RunId, _calls: &mut Calls) {}
}

/// An attempt that is being launched.
#[derive(Debug)]
pub struct Launch<'a> {
    /// The run.
    pub run: RunId,
    /// The specification of its job.
    pub spec: &'a Spec,
    /// Number of the attempt, from 0.
    pub attempt: u32,
    /// The id of its task.
    pub task_id: &'a TaskId,
    /// The offer that it uses.
    pub offer: &'a Offer,
}

/// The origin of jobs that clients have submitted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Submitted {
    /// Name that the queue had at the submission. `None`: it had none.
    pub(super) queue: Option<QueueName>,
    /// The client that has submitted the job. `None`: it needed no grant.
    pub(super) author: Option<Arc<Author>>,
}

impl Job {
    /// Stores the job, without its runs. `rest`: see [`JobRecord`].
    pub(super) fn store_record(&self, rest: Option<Arc<Over>>, calls: &mut Calls) {
        let record = JobRecord {
            spec: self.spec.clone(),
            submitted_ms: self.submitted_ms,
            queue: self.origin.queue.clone(),
            author: self.origin.author.clone(),
            is_held_by_operator: self.is_held_by_operator && rest.is_none(),
            rest,
        };
        calls.store_in_format(job_name(self.id), record.format(), &record);
    }
}

impl Origin for Submitted {
    fn task_id(&self, run: RunId, attempt: u32) -> TaskId {
        run.task_id(self.queue.as_ref(), attempt)
    }

    fn title(&self, run: RunId, spec: &Spec) -> Option<String> {
        Some(format!("job {}", Target { job: run.job, index: spec.index(run.place) }))
    }

    fn variables(&self, launch: &Launch<'_>) -> Vec<(&'static str, String)> {
        let index = launch.spec.index(launch.run.place);
        let index = index.map(|index| ("TEPUI_JOB_INDEX", index.to_string()));
        let always = [
            ("TEPUI_JOB_ID", launch.run.job.to_string()),
            ("TEPUI_JOB_ATTEMPT", launch.attempt.to_string()),
            ("TEPUI_JOB_CPUS", launch.spec.task.need.total_cpus().to_string()),
        ];
        always.into_iter().chain(index).collect()
    }

    fn store(&self, id: RunId, run: &Run, calls: &mut Calls) {
        calls.store(run_name(id), run);
    }

    fn store_rest(&self, job: &Job, over: &Arc<Over>, calls: &mut Calls) -> bool {
        job.store_record(Some(over.clone()), calls);
        true
    }

    fn expunge(&self, id: JobId, runs: u32, calls: &mut Calls) {
        for place in 0..runs {
            Submitted::expunge_run(RunId { job: id, place }, calls);
        }
        calls.expunge(job_name(id));
    }

    fn expunge_run(id: RunId, calls: &mut Calls) {
        calls.expunge(run_name(id));
    }
}
