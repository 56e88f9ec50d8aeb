//! The client of the job queue.

use std::cell::RefCell;
use std::ops::Deref;

use anyhow::{Result, ensure};
use client::{SchedulerClient, SchedulerOptions};
use jobs::ids::{JobId, Target};
use jobs::protocol::Show;
use jobs::queue::Queue;
use jobs::view::JobView;
use small_code::SortedMap;
use types::Role;

use crate::client::MasterFlag;
use crate::schedulers::{self, SchedulerFlag};

/// The address of the job queue.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct JobsFlag {
    /// Job queue to use: host:port, `masters`, or zk://host1:port1/path if that is its
    /// state [default: the one that belongs to the master]
    #[arg(long, value_name = "ADDRESS", env = "TEPUI_JOBS")]
    jobs: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

impl JobsFlag {
    /// Returns the scheduler that the environment names, or the one that belongs to the master.
    pub(super) fn of(master: &MasterFlag) -> JobsFlag {
        JobsFlag { jobs: std::env::var("TEPUI_JOBS").ok(), master: master.clone() }
    }

    /// Returns the options for the client. Among several queues, it chooses the one that serves `role`.
    pub(super) fn serving(&self, role: Option<&Role>) -> SchedulerOptions {
        let mut options = SchedulerOptions::from(self);
        options.cluster.role = role.map(Role::to_string).or(options.cluster.role.take());
        options
    }
}

/// The client of the job queue.
pub(super) struct Client {
    queue: SchedulerClient<Queue>,
    seen: SeenJobs,
}

impl Client {
    pub(super) async fn new(options: impl Into<SchedulerOptions>) -> client::Result<Client> {
        SchedulerClient::<Queue>::new(options).await.map(Client::from)
    }

    /// Returns a job without its first `skip` runs, and waits for a queue that restarts. Fails if another job has its
    /// number now.
    pub(super) async fn poll(&self, target: Target, skip: u32) -> Result<JobView> {
        let job = self.ask_patiently(Show { target, skip }).await?;
        self.seen.check(job.id, job.submitted_ms)?;
        Ok(job)
    }

    /// Records which job has a number now, for later [polls](Client::poll). They also report any error.
    pub(super) async fn remember(&self, target: Target) {
        if let Ok(job) = self.ask(Show { target, skip: u32::MAX }).await {
            let _ = self.seen.check(job.id, job.submitted_ms);
        }
    }
}

impl From<SchedulerClient<Queue>> for Client {
    fn from(queue: SchedulerClient<Queue>) -> Client {
        Client { queue, seen: SeenJobs::default() }
    }
}

impl Deref for Client {
    type Target = SchedulerClient<Queue>;

    fn deref(&self) -> &SchedulerClient<Queue> {
        &self.queue
    }
}

/// Times of submission, by job. After the restore of a snapshot, another job can have the same number.
#[derive(Debug, Default)]
struct SeenJobs(RefCell<SortedMap<JobId, u64>>);

impl SeenJobs {
    /// Checks that a job is the first one that was seen with its number.
    fn check(&self, id: JobId, submitted_ms: u64) -> Result<()> {
        let first_ms = *self.0.borrow_mut().entry(id).or_insert(submitted_ms);
        ensure!(
            first_ms == submitted_ms,
            "job {id} no longer exists, and another job has its number: the queue was restored from a snapshot, or has lost \
             its state. Submit the job again"
        );
        Ok(())
    }
}

impl From<&JobsFlag> for SchedulerOptions {
    fn from(flag: &JobsFlag) -> SchedulerOptions {
        schedulers::options(flag, "TEPUI_JOBS")
    }
}

impl SchedulerFlag for JobsFlag {
    fn address(&self) -> Option<&str> {
        self.jobs.as_deref()
    }

    fn master(&self) -> &MasterFlag {
        &self.master
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_job_with_the_same_number_is_rejected() {
        let seen = SeenJobs::default();
        for (id, submitted_ms) in [(2, 1_000), (3, 2_000), (2, 1_000)] {
            seen.check(JobId(id), submitted_ms).unwrap();
        }
        for _ in 0..2 {
            let error = seen.check(JobId(2), 2_000).unwrap_err();
            assert!(error.to_string().starts_with("job 2 no longer exists"), "{error}");
        }
    }
}
