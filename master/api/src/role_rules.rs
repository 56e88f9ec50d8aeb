//! Rules for the tasks of a role: time limits, the right to be urgent, and preemption.
//!
//! The master stores them and checks every launch. Schedulers that serve clients check them earlier, at the submission.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{MAX_TASK_DURATION, Priority, Role, format_duration};

use crate::access::{EVERYONE, Level, check_client};
use crate::authority::Rights;

/// Grace period that every maximum allows. Tasks in images have it by default.
const USUAL_GRACE: Duration = Duration::from_secs(10);

/// The rules that an operator has set for one role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RoleRules {
    /// Time limit of tasks that set none. Zero: the maximum. `None`: inherited.
    pub default_timeout: Option<Duration>,
    /// Maximum time limit. Zero: unlimited. `None`: inherited, together with `allow_services`.
    pub max_timeout: Option<Duration>,
    /// True if services and hosts of actors, which get no time limit, may run despite the maximum.
    pub allow_services: bool,
    /// Users and groups that may start urgent tasks, besides those who manage the role. `*` stands for all. `None`:
    /// inherited.
    pub allow_urgent: Option<Vec<String>>,
    /// True if preemptible tasks are stopped for all tasks that are not preemptible.
    pub scavenge: bool,
}

/// Label of the status of a task that the master has refused because of a rule. The message of the status names it.
pub const BROKEN_RULE_LABEL: &str = "tepui.broken_rule";

/// The rules of all roles that have some. A role inherits each rule from the closest role above it, and finally from
/// `*`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RulesByRole(BTreeMap<Role, RoleRules>);

/// The settings of a task that rules apply to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TaskTerms {
    /// `None`: the task sets none.
    pub time_limit: Option<Duration>,
    /// Time between the request to stop and the forced end. `None`: the default.
    pub grace_period: Option<Duration>,
    /// Priority among the tasks of its role.
    pub priority: Priority,
    /// True for an instance of a service, or a host of actors.
    pub is_service: bool,
}

/// Error: a task breaks a rule of its role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BrokenRule {
    /// The time limit is above the maximum.
    #[error(
        "the time limit of {} is above the maximum of the role {role}: set {} or less, or ask an operator \
         to raise it with `tepui admin rules`",
        format_duration(*.wanted), format_duration(*.most)
    )]
    TimeLimit {
        /// Role of the task.
        role: Role,
        /// Time limit of the task.
        wanted: Duration,
        /// The maximum.
        most: Duration,
    },
    /// The grace period, during which a task can run beyond its limit, is above the maximum.
    #[error(
        "the stop timeout of {} is above the maximum time limit of the role {role}: set {} or less",
        format_duration(*.wanted), format_duration(*.most)
    )]
    GracePeriod {
        /// Role of the task.
        role: Role,
        /// Grace period of the task.
        wanted: Duration,
        /// The maximum.
        most: Duration,
    },
    /// The task never ends, and the role has a maximum.
    #[error(
        "services and hosts of actors have no time limit, and the role {role} has a maximum of {}: use another \
         role, or ask an operator for --allow-services of `tepui admin rules`",
        format_duration(*.most)
    )]
    Service {
        /// Role of the task.
        role: Role,
        /// The maximum.
        most: Duration,
    },
    /// The client may not start urgent tasks.
    #[error(
        "you may not start urgent tasks in the role {0}: leave out --urgent, or ask an operator to add you to \
         --allow-urgent of `tepui admin rules`"
    )]
    Urgent(Role),
}

impl RoleRules {
    /// Returns the maximum time limit. `None`: unlimited.
    pub fn max_limit(&self) -> Option<Duration> {
        self.max_timeout.filter(|it| !it.is_zero())
    }

    /// Returns the time limit of tasks that set none. `None`: unlimited.
    pub fn default_limit(&self) -> Option<Duration> {
        let default = self.default_timeout.filter(|it| !it.is_zero());
        default.into_iter().chain(self.max_limit()).min()
    }

    /// Checks that the rules can be set for a role.
    ///
    /// # Errors
    /// Returns the problem and the next step.
    pub fn validate(&self, role: &Role) -> Result<(), String> {
        if self.default_timeout.max(self.max_timeout) > Some(MAX_TASK_DURATION) {
            return Err("a time limit can be at most ten years: set `none` instead".to_owned());
        }
        if self.max_limit().is_some_and(|most| self.default_timeout > Some(most)) {
            return Err("--default-timeout is above --max-timeout: lower it".to_owned());
        }
        if self.allow_services && self.max_limit().is_none() {
            return Err("--allow-services is an exception to a maximum: add --max-timeout".into());
        }
        if let Some(top) = role.ancestors().last().filter(|_| self.scavenge) {
            return Err(format!("only top-level roles can have --scavenge: set it for {top}"));
        }
        let mut names = self.allow_urgent.iter().flatten();
        names.try_for_each(|name| check_client(name)).map_err(|error| error.to_string())
    }

    /// Returns whether a client with these rights, names and groups may start urgent tasks in a role. `None`: no rule
    /// decides.
    pub fn allows_urgent(&self, role: &Role, rights: &Rights, names: &[String]) -> Option<bool> {
        let mut allowed = self.allow_urgent.as_ref()?.iter();
        Some(
            rights.has(Level::Manage, role)
                || allowed.any(|it| it == EVERYONE || names.contains(it)),
        )
    }

    /// Checks a task of a role, and returns the time limit that it gets. `client` returns the rights, names and groups
    /// of the client that starts it.
    ///
    /// # Errors
    /// The task breaks a rule.
    pub fn check(
        &self,
        role: &Role,
        task: TaskTerms,
        client: &dyn Fn() -> (Rights, Vec<String>),
    ) -> Result<Option<Duration>, BrokenRule> {
        if task.priority == Priority::High && self.allow_urgent.is_some() {
            let (rights, names) = client();
            if self.allows_urgent(role, &rights, &names) == Some(false) {
                return Err(BrokenRule::Urgent(role.clone()));
            }
        }
        if task.is_service && task.time_limit.is_none() {
            let most = self.max_limit().filter(|_| !self.allow_services);
            return most
                .map_or(Ok(None), |most| Err(BrokenRule::Service { role: role.clone(), most }));
        }
        if let Some(most) = self.max_limit() {
            if let Some(wanted) = task.time_limit.filter(|it| *it > most) {
                return Err(BrokenRule::TimeLimit { role: role.clone(), wanted, most });
            }
            if let Some(wanted) = task.grace_period.filter(|it| *it > most.max(USUAL_GRACE)) {
                return Err(BrokenRule::GracePeriod { role: role.clone(), wanted, most });
            }
        }
        Ok(task.time_limit.or(self.default_limit()))
    }
}

impl fmt::Display for RoleRules {
    /// Writes the options of `tepui admin rules` that set these rules.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |it: Duration| if it.is_zero() { "none".into() } else { format_duration(it) };
        let options = [
            self.default_timeout.map(|it| format!("--default-timeout={}", time(it))),
            self.max_timeout.map(|it| format!("--max-timeout={}", time(it))),
            self.allow_services.then(|| "--allow-services".to_owned()),
            self.allow_urgent.as_ref().map(|it| format!("--allow-urgent='{}'", it.join(","))),
            self.scavenge.then(|| "--scavenge".to_owned()),
        ];
        f.write_str(&options.into_iter().flatten().collect::<Vec<_>>().join(" "))
    }
}

impl RulesByRole {
    /// Returns whether no role has rules.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the roles for which rules were set, without inherited rules.
    pub fn iter(&self) -> impl Iterator<Item = (&Role, &RoleRules)> {
        self.0.iter()
    }

    /// Replaces the rules of a role. The default removes them.
    pub fn set(&mut self, role: Role, rules: RoleRules) {
        if rules == RoleRules::default() {
            self.0.remove(&role);
        } else {
            self.0.insert(role, rules);
        }
    }

    /// Keeps only the rules of the selected roles.
    pub fn retain(&mut self, is_kept: &dyn Fn(&Role) -> bool) {
        self.0.retain(|role, _| is_kept(role));
    }

    /// Returns whether rules apply to a role. The master counts the usage of such roles.
    pub fn apply_to(&self, role: &Role) -> bool {
        self.0.keys().any(|it| it.is_any() || role.is_within(it))
    }

    /// Returns the rules that apply to a role, including inherited ones.
    pub fn of(&self, role: &Role) -> RoleRules {
        let mut all = RoleRules::default();
        if self.is_empty() {
            return all;
        }
        let roles = [role.clone()].into_iter().chain(role.ancestors()).chain([Role::any()]);
        for rules in roles.filter_map(|role| self.0.get(&role)) {
            all.default_timeout = all.default_timeout.or(rules.default_timeout);
            if all.max_timeout.is_none() {
                (all.max_timeout, all.allow_services) = (rules.max_timeout, rules.allow_services);
            }
            all.allow_urgent = all.allow_urgent.or_else(|| rules.allow_urgent.clone());
            all.scavenge |= rules.scavenge;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Grant;

    fn role(name: &str) -> Role {
        name.parse().unwrap()
    }

    fn hours(count: u64) -> Option<Duration> {
        Some(Duration::from_secs(count * 3_600))
    }

    fn times(default_timeout: Option<Duration>, max_timeout: Option<Duration>) -> RoleRules {
        RoleRules { default_timeout, max_timeout, ..RoleRules::default() }
    }

    /// Checks a task of ann, who is in the group `lab` and has a grant of this level in bio.
    fn check(rules: &RoleRules, task: TaskTerms, level: Level) -> Result<Option<Duration>, String> {
        let grant = Grant { who: "ann".into(), role: role("bio"), level, users: [].into() };
        let rights = Rights { who: None, everything: false, operator: false, grants: vec![grant] };
        let client = || (rights.clone(), vec!["ann".to_owned(), "group:lab".to_owned()]);
        rules.check(&role("bio/x"), task, &client).map_err(|error| error.to_string())
    }

    #[test]
    fn each_rule_is_inherited_from_the_closest_role() {
        let mut all = RulesByRole::default();
        all.set(Role::any(), RoleRules { allow_services: true, ..times(hours(2), hours(9)) });
        all.set(role("bio"), times(None, hours(1)));
        all.set(role("bio/long"), times(None, hours(0)));
        all.set(role("web"), times(hours(0), hours(0)));
        for (name, expected) in [
            ("physics/a", (hours(2), hours(9), true)),
            ("biology", (hours(2), hours(9), true)),
            ("bio/a/b", (hours(1), hours(1), false)),
            ("bio/long/a", (hours(2), None, false)),
            ("web", (None, None, false)),
        ] {
            let it = all.of(&role(name));
            assert_eq!((it.default_limit(), it.max_limit(), it.allow_services), expected, "{name}");
        }
        all.set(Role::any(), RoleRules::default());
        assert!(all.apply_to(&role("bio/a")) && !all.apply_to(&role("biology")));
    }

    #[test]
    fn task_gets_the_default_and_stays_within_the_maximum() {
        let limit = |rules: &RoleRules, time_limit, grace_period| {
            check(rules, TaskTerms { time_limit, grace_period, ..TaskTerms::default() }, Level::Run)
        };
        let rules = times(hours(1), hours(2));
        assert_eq!(limit(&RoleRules::default(), None, hours(9)), Ok(None));
        assert_eq!(limit(&rules, None, None), Ok(hours(1)));
        assert_eq!(limit(&times(None, hours(2)), None, None), Ok(hours(2)));
        assert_eq!(limit(&rules, hours(2), hours(2)), Ok(hours(2)));
        assert!(limit(&rules, hours(3), None).unwrap_err().contains("set 2hrs or less"));
        assert!(limit(&rules, None, hours(3)).unwrap_err().starts_with("the stop timeout"));
        let second = Some(Duration::from_secs(1));
        assert_eq!(limit(&times(None, second), None, Some(USUAL_GRACE)), Ok(second));
    }

    #[test]
    fn service_is_refused_or_unlimited() {
        let service = TaskTerms { is_service: true, ..TaskTerms::default() };
        let limit = |rules: RoleRules| check(&rules, service, Level::Run);
        assert_eq!(limit(times(hours(1), None)), Ok(None));
        assert!(limit(times(None, hours(2))).unwrap_err().contains("--allow-services"));
        assert_eq!(limit(RoleRules { allow_services: true, ..times(None, hours(2)) }), Ok(None));
    }

    #[test]
    fn urgent_tasks_need_an_entry_or_a_manager() {
        let urgent = TaskTerms { priority: Priority::High, ..TaskTerms::default() };
        let is_allowed = |name: Option<&str>, level| {
            let allow_urgent = name.map(|name| vec![name.to_owned()]);
            check(&RoleRules { allow_urgent, ..RoleRules::default() }, urgent, level).is_ok()
        };
        for name in [None, Some("*"), Some("ann"), Some("group:lab")] {
            assert!(is_allowed(name, Level::Run), "{name:?}");
        }
        assert!(!is_allowed(Some("bob"), Level::Run) && is_allowed(Some("bob"), Level::Manage));
    }

    #[test]
    fn contradictory_rules_are_invalid() {
        let scavenge = RoleRules { scavenge: true, ..RoleRules::default() };
        assert_eq!(scavenge.validate(&role("bio")), Ok(()));
        for (rules, problem) in [
            (times(hours(2), hours(1)), "above --max-timeout"),
            (times(None, hours(100_000)), "ten years"),
            (RoleRules { allow_services: true, ..times(None, hours(0)) }, "add --max-timeout"),
            (scavenge, "set it for bio"),
        ] {
            let error = rules.validate(&role("bio/a/b")).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}
