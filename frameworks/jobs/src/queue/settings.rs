//! Settings of a queue that apply to the jobs that are submitted to it.

use std::time::Duration;

use types::Role;

use super::Refused;
use crate::ids::QueueName;

/// Settings of a queue. Jobs keep what applied at their submission.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    /// Name that the ids of tasks begin with. `None`: they begin with `job`.
    pub name: Option<QueueName>,
    /// Role under which the usage is recorded.
    pub role: Role,
    /// Time limit of jobs that set none. `None`: `max_timeout`.
    pub default_timeout: Option<Duration>,
    /// Maximum time limit of a job. `None`: unlimited.
    pub max_timeout: Option<Duration>,
}

impl Settings {
    /// Returns the time limit of a job that asks for `wanted`.
    pub(super) fn timeout(&self, wanted: Option<Duration>) -> Result<Option<Duration>, Refused> {
        let timeout = wanted.or(self.default_timeout).or(self.max_timeout);
        match timeout.zip(self.max_timeout) {
            Some((wanted, most)) if wanted > most => Err(Refused::Timeout { wanted, most }),
            _ => Ok(timeout),
        }
    }
}
