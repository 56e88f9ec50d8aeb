//! The client of the services scheduler.

use client::{SchedulerClient, SchedulerOptions};
use services::scheduler::ServiceScheduler;

use crate::client::MasterFlag;
use crate::schedulers::{self, RoleFlag, SchedulerFlag};

/// The address of the services scheduler.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::commands) struct ServicesFlag {
    /// Services scheduler to use: host:port, `masters`, or zk://host1:port1/path if that is its
    /// state [default: the one that belongs to the master]
    #[arg(long, value_name = "ADDRESS", env = "TEPUI_SERVICES")]
    services: Option<String>,
    #[command(flatten)]
    role: RoleFlag,
    #[command(flatten)]
    master: MasterFlag,
}

impl ServicesFlag {
    /// Returns the scheduler that the environment names, or the one that belongs to the master.
    pub(in crate::commands) fn of(master: &MasterFlag) -> ServicesFlag {
        ServicesFlag {
            services: std::env::var("TEPUI_SERVICES").ok(),
            role: RoleFlag::default(),
            master: master.clone(),
        }
    }
}

/// The client of the services scheduler.
pub(in crate::commands) type Client = SchedulerClient<ServiceScheduler>;

impl From<&ServicesFlag> for SchedulerOptions {
    fn from(flag: &ServicesFlag) -> SchedulerOptions {
        schedulers::options(flag, "TEPUI_SERVICES")
    }
}

impl SchedulerFlag for ServicesFlag {
    fn address(&self) -> Option<&str> {
        self.services.as_deref()
    }

    fn master(&self) -> &MasterFlag {
        &self.master
    }

    fn role(&self) -> Option<&types::Role> {
        self.role.role.as_ref()
    }
}
