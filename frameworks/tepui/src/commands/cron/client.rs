//! The client of the cron scheduler.

use client::{SchedulerClient, SchedulerOptions};
use cron::timetable::Timetable;

use crate::client::MasterFlag;
use crate::schedulers::{self, RoleFlag, SchedulerFlag};

/// The address of the cron scheduler.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct CronFlag {
    /// Cron scheduler to use: host:port, `masters`, or zk://host1:port1/path if that is its
    /// state [default: the one that belongs to the master]
    #[arg(long, value_name = "ADDRESS", env = "TEPUI_CRON")]
    cron: Option<String>,
    #[command(flatten)]
    role: RoleFlag,
    #[command(flatten)]
    master: MasterFlag,
}

impl CronFlag {
    /// Returns the scheduler that the environment names, or the one that belongs to the master.
    pub(super) fn of(master: &MasterFlag) -> CronFlag {
        CronFlag {
            cron: std::env::var("TEPUI_CRON").ok(),
            role: RoleFlag::default(),
            master: master.clone(),
        }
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

    fn role(&self) -> Option<&types::Role> {
        self.role.role.as_ref()
    }
}
