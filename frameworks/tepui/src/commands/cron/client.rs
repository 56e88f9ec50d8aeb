//! The client of the cron scheduler.

use client::{SchedulerClient, SchedulerOptions};
use cron::timetable::Timetable;

use crate::client::MasterFlag;
use crate::schedulers::{self, SchedulerFlag};

/// The address of the cron scheduler.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct CronFlag {
    /// Cron scheduler to use: host:port, `masters`, or zk://host1:port1/path if that is its
    /// state [default: the one that belongs to the master]
    #[arg(long, value_name = "ADDRESS", env = "TEPUI_CRON")]
    cron: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

impl CronFlag {
    /// Returns the scheduler that the environment names, or the one that belongs to the master.
    pub(super) fn of(master: &MasterFlag) -> CronFlag {
        CronFlag { cron: std::env::var("TEPUI_CRON").ok(), master: master.clone() }
    }
}

/// The client of the cron scheduler.
pub(super) type Client = SchedulerClient<Timetable>;

impl From<&CronFlag> for SchedulerOptions {
    fn from(flag: &CronFlag) -> SchedulerOptions {
        schedulers::options(flag, "TEPUI_CRON")
    }
}

impl SchedulerFlag for CronFlag {
    fn address(&self) -> Option<&str> {
        self.cron.as_deref()
    }

    fn master(&self) -> &MasterFlag {
        &self.master
    }
}
