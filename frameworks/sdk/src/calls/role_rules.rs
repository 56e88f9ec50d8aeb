//! The [rules for the tasks of roles](api::role_rules), for frameworks that check submissions of clients.

use std::time::Duration;

use api::role_rules::{BrokenRule, RoleRules, RulesByRole, TaskTerms};
use types::Role;

use super::Calls;
use crate::TaskSpec;

impl Calls {
    /// Returns the rules of a role at the last [update](crate::server::FrameworkHandle::update_role_rules). `None`: the
    /// first role of the framework.
    pub fn role_rules(&self, role: Option<&Role>) -> RoleRules {
        self.role_rules.of(&self.role_or_first(role))
    }

    /// Replaces the rules of all roles. Tests can call this in place of a master.
    pub fn set_role_rules(&mut self, rules: RulesByRole) {
        self.role_rules = rules;
    }

    /// Checks that the present client may start a task in a role, and returns the time limit that it gets. `None`: the
    /// first role of the framework. Call this before the other checks of a request.
    ///
    /// # Errors
    /// The task breaks a rule.
    pub fn check_role_rules(
        &self,
        role: Option<&Role>,
        task: &TaskSpec,
    ) -> Result<Option<Duration>, BrokenRule> {
        let role = self.role_or_first(role);
        let client = || (self.client_rights(), self.client_names());
        self.role_rules.of(&role).check(&role, task.terms(), &client)
    }

    fn role_or_first(&self, role: Option<&Role>) -> Role {
        role.or(self.role.as_ref()).cloned().unwrap_or_default()
    }
}

impl TaskSpec {
    /// Returns the settings that the rules of a role apply to.
    pub fn terms(&self) -> TaskTerms {
        let mut terms = TaskTerms::default();
        (terms.time_limit, terms.grace_period) = (self.timeout, self.options.stop_timeout);
        terms.priority = self.urgency;
        terms
    }
}
