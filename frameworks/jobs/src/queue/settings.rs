//! Settings of a queue that apply to the jobs that are submitted to it.

use std::collections::BTreeMap;
use std::time::Duration;

use types::Role;

use super::Refused;
use crate::ids::QueueName;
use crate::spec::Spec;

/// Settings of a queue. Jobs keep what applied at their submission.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    /// Name that the ids of tasks begin with. `None`: they begin with `job`.
    pub name: Option<QueueName>,
    /// Role of jobs that name none, and the first role of the framework.
    pub role: Role,
    /// The other roles of the framework, each with the users and groups that may submit jobs in it. `*` stands for all.
    pub roles: BTreeMap<Role, Vec<String>>,
    /// Users and groups that may submit urgent jobs, besides those who manage the role. `*` stands for all.
    pub urgent: Vec<String>,
    /// Value of `TEPUI_MASTER` in runs. `None`: the address of the leading master.
    pub masters: Option<String>,
    /// Time limit of jobs that set none. `None`: `max_timeout`.
    pub default_timeout: Option<Duration>,
    /// Maximum time limit of a job. `None`: unlimited.
    pub max_timeout: Option<Duration>,
}

impl Settings {
    /// Returns the role that a job uses.
    pub(crate) fn role_of<'a>(&'a self, spec: &'a Spec) -> &'a Role {
        spec.role.as_ref().unwrap_or(&self.role)
    }

    /// Returns whether the queue has the role of a job. It may have been restarted without it.
    pub(super) fn serves(&self, spec: &Spec) -> bool {
        spec.role.as_ref().is_none_or(|role| *role == self.role || self.roles.contains_key(role))
    }

    /// Returns whether a job may use resources that are offered to a role.
    pub(super) fn may_use(&self, spec: &Spec, offered: &Role) -> bool {
        spec.role.as_ref().map_or(!self.roles.contains_key(offered), |role| role == offered)
    }

    /// Returns the time limit of a job that asks for `wanted`. Zero asks for the longest that the queue allows.
    pub(super) fn timeout(&self, wanted: Option<Duration>) -> Result<Option<Duration>, Refused> {
        let timeout =
            wanted.or(self.default_timeout).filter(|it| !it.is_zero()).or(self.max_timeout);
        match timeout.zip(self.max_timeout) {
            Some((wanted, most)) if wanted > most => Err(Refused::Timeout { wanted, most }),
            _ => Ok(timeout),
        }
    }

    /// Checks the grace period of a job, during which it can run beyond its time limit.
    pub(super) fn check_stop_timeout(&self, wanted: Option<Duration>) -> Result<(), Refused> {
        match wanted.zip(self.max_timeout) {
            Some((wanted, most)) if wanted > most => Err(Refused::StopTimeout { wanted, most }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn zero_is_the_longest_time_limit() {
        let mut settings = Settings { default_timeout: Some(HOUR), ..Settings::default() };
        assert_eq!(settings.timeout(Some(Duration::ZERO)), Ok(None));
        settings.max_timeout = Some(2 * HOUR);
        assert_eq!(settings.timeout(Some(Duration::ZERO)), Ok(Some(2 * HOUR)));
    }

    #[test]
    fn maximum_time_limit_bounds_the_grace_period() {
        let (wanted, most) = (2 * HOUR, HOUR);
        assert_eq!(Settings::default().check_stop_timeout(Some(wanted)), Ok(()));
        let settings = Settings { max_timeout: Some(most), ..Settings::default() };
        assert_eq!(settings.check_stop_timeout(Some(most)), Ok(()));
        let refused = Refused::StopTimeout { wanted, most };
        assert_eq!(settings.check_stop_timeout(Some(wanted)), Err(refused));
    }
}
