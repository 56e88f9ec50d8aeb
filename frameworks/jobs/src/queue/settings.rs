//! Settings of a queue that apply to the jobs that are submitted to it.

use std::collections::BTreeMap;
use std::time::Duration;

use api::role_rules::RoleRules;
use types::{MAX_TASK_DURATION, Role};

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

    /// Returns the time limit of a job that asks for `wanted`, in a role with these rules. Zero asks for the longest
    /// that the queue and the role allow. The caller checks the maximum of the role.
    pub(super) fn timeout(
        &self,
        wanted: Option<Duration>,
        rules: &RoleRules,
    ) -> Result<Option<Duration>, Refused> {
        let at_most =
            |time: Duration, most: Option<Duration>| time.min(most.unwrap_or(MAX_TASK_DURATION));
        let of_queue = self.default_timeout.map(|it| at_most(it, rules.max_limit()));
        let of_role = rules.default_limit().map(|it| at_most(it, self.max_timeout));
        // The master would give the default of the role to a task without a limit.
        let unlimited = of_role.map(|_| MAX_TASK_DURATION);
        let longest = [self.max_timeout, rules.max_limit(), unlimited].into_iter().flatten().min();
        let longest = longest.map(|it| it.min(MAX_TASK_DURATION));
        let timeout = wanted.or(of_queue).or(of_role).filter(|it| !it.is_zero()).or(longest);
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
        assert_eq!(settings.timeout(Some(Duration::ZERO), &RoleRules::default()), Ok(None));
        settings.max_timeout = Some(2 * HOUR);
        assert_eq!(
            settings.timeout(Some(Duration::ZERO), &RoleRules::default()),
            Ok(Some(2 * HOUR))
        );
    }

    #[test]
    fn limits_of_queue_and_role_both_apply() {
        // Default and maximum of the queue and of the role, the limit of the job, and the result, in hours.
        let (none, zero) = ([None, None], Some(0));
        for (queue, role, wanted, expected) in [
            (none, [Some(1), Some(5)], None, 1),
            (none, [Some(1), Some(5)], zero, 5),
            (none, [Some(1), None], zero, 87_600),
            ([Some(2), None], [Some(1), Some(5)], None, 2),
            ([Some(9), None], [None, Some(5)], None, 5),
            ([None, Some(3)], [Some(4), Some(5)], None, 3),
            ([Some(99_999), None], none, None, 87_600),
            ([None, Some(99_999)], none, None, 87_600),
            ([None, Some(9)], [None, Some(5)], zero, 5),
        ] {
            let hours = |count: Option<u32>| count.map(|count| count * HOUR);
            let (mut settings, mut rules) = (Settings::default(), RoleRules::default());
            [settings.default_timeout, settings.max_timeout] = queue.map(hours);
            [rules.default_timeout, rules.max_timeout] = role.map(hours);
            let timeout = settings.timeout(hours(wanted), &rules);
            assert_eq!(timeout, Ok(Some(expected * HOUR)), "{queue:?} {role:?} {wanted:?}");
        }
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
