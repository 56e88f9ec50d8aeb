//! The client of the job queue.

use client::{SchedulerClient, SchedulerOptions};
use jobs::queue::Queue;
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
pub(super) type Client = SchedulerClient<Queue>;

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
