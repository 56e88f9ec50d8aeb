//! Describes hosts as tasks for agents.

use std::env;
use std::net::IpAddr;
use std::time::Duration;

use libproc::{SecurityError, Upid};
use sdk::Task;
use serde::{Deserialize, Serialize};
use types::Resources;

use crate::fleet::HostNumber;
use crate::member::{Protection, Settings};
use crate::output::terminal;
use crate::scheduler::task_of;
use crate::sending::Source;
use crate::trust::{HostCredentials, Trust};

/// Environment variable with the [`HostConfig`] of a host, or the [`Settings`] of a deployed one. Only set on hosts.
pub(crate) const VARIABLE: &str = Settings::VARIABLE;
/// Stack size of the threads of a host, in bytes: that of a main thread on Linux.
pub(crate) const STACK: usize = 8 << 20;

/// Instructions of the program for a host.
#[derive(Serialize, Deserialize)]
pub(crate) struct HostConfig {
    pub(crate) number: HostNumber,
    pub(crate) overseer: Upid,
    pub(crate) ip: IpAddr,
    pub(crate) workers: usize,
    pub(crate) silence: Duration,
    pub(crate) pass: HostCredentials,
    /// True if the agent has verified the executable, so that the host need not hash it.
    #[serde(default)]
    pub(crate) is_sent: bool,
    /// If set, the host joins the deployment of the program, with its key in place of `pass`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deployment: Option<Protection>,
}

/// Creates the tasks of hosts.
pub(crate) struct Launcher {
    pub(crate) source: Source,
    pub(crate) silence: Duration,
    pub(crate) trust: Trust,
}

impl Launcher {
    /// Returns the task of a host on the machine with this IP address.
    ///
    /// # Errors
    /// Fails if the host's certificate cannot be created.
    pub(crate) fn task(
        &self,
        number: HostNumber,
        need: &Resources,
        ip: IpAddr,
        overseer: &Upid,
    ) -> Result<Task, SecurityError> {
        let config = HostConfig {
            number,
            overseer: overseer.clone(),
            ip,
            workers: need.total_cpus().as_f64().ceil().max(1.0) as usize,
            silence: self.silence,
            pass: self.trust.credentials(ip)?,
            is_sent: self.source.is_sent(),
            deployment: self.trust.deployment(),
        };
        let config = serde_json::to_string(&config).expect("config can be serialized");
        let task = self.trust.grant(Task::new(need).id(task_of(number)));
        let task = task.keep_room_for(api::kept_room::ANY_REQUEST);
        let name = format!("host {number}");
        let mut task = task.env("RUST_MIN_STACK", STACK.to_string());
        for variable in ["RUST_LOG", "RUST_BACKTRACE"] {
            // The tasks of a simulation must not depend on the environment.
            if let Some(value) = env::var(variable).ok().filter(|_| terminal::is_open()) {
                task = task.env(variable, value);
            }
        }
        Ok(self.source.apply(task).name(name).env(VARIABLE, config))
    }
}
