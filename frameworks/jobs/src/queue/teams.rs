//! One queue for several teams: the role and the account of a job, and who may see and change it.

use api::access::Level;
use api::authority::Rights;
use api::role_rules::{BrokenRule, RoleRules};
use sdk::{Calls, NotAllowed};
use serde::{Deserialize, Serialize};
use types::Role;

use super::{Queue, Refused, Settings};
use crate::ids::JobId;
use crate::spec::Spec;

/// Limits on the jobs that a client may submit to a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Terms {
    /// The roles of the queue that the client may see, the default one first.
    pub roles: Vec<Role>,
    /// The user of its jobs in the role that it has asked about. `None`: it may name any.
    pub user: Option<String>,
    /// True if it may not submit urgent jobs in that role.
    #[serde(default)]
    pub refuses_urgent: bool,
    /// The role that it has asked about, or else its default one. `None`: it must choose one, or the queue has an
    /// earlier version.
    #[serde(default)]
    pub role: Option<Role>,
}

/// The client of a submission.
pub(super) struct Submitter {
    rights: Rights,
    /// Names and groups of the client.
    names: Vec<String>,
}

impl Submitter {
    pub(super) fn of(calls: &Calls) -> Submitter {
        Submitter { rights: calls.client_rights(), names: calls.client_names() }
    }

    /// Returns whether a list names the client. Those who manage a role need no entry.
    fn is_allowed(&self, list: &[String], role: &Role) -> bool {
        let is_named = |name: &String| name == "*" || self.names.contains(name);
        self.rights.has(Level::Manage, role) || list.iter().any(is_named)
    }

    /// Returns the user of the client's jobs in a role. `None`: it may name any.
    fn user(&self, role: &Role) -> Option<String> {
        (!self.rights.has(Level::Manage, role))
            .then(|| self.name().unwrap_or_else(|| "nobody".to_owned()))
    }

    /// Returns the authenticated name of the client, as a user of jobs.
    fn name(&self) -> Option<String> {
        self.rights.who.as_ref().map(|name| name.replace('/', "-"))
    }

    /// Returns the role of a job that names none: the default one, or else the only one that the grants of the client
    /// allow.
    fn default_role(&self, settings: &Settings) -> Result<Role, Refused> {
        if self.rights.has(Level::Run, &settings.role) {
            return Ok(settings.role.clone());
        }
        let role = self.rights.default_role(settings.roles.keys());
        Ok(role
            .map_err(|several| Refused::ChooseRole(several.0))?
            .unwrap_or_else(|| settings.role.clone()))
    }

    /// Checks that the client may submit urgent jobs in a role. A rule of the role replaces the list of the queue.
    pub(super) fn check_urgent(
        &self,
        role: &Role,
        rules: &RoleRules,
        settings: &Settings,
    ) -> Result<(), Refused> {
        match rules.allows_urgent(role, &self.rights, &self.names) {
            Some(false) => Err(BrokenRule::Urgent(role.clone()).into()),
            None if !self.is_allowed(&settings.urgent, role) => Err(Refused::Urgent(role.clone())),
            Some(true) | None => Ok(()),
        }
    }

    /// Decides the role and the user of a job, and checks that the client may use them.
    pub(super) fn settle(&self, spec: &mut Spec, settings: &Settings) -> Result<(), Refused> {
        let role = spec.role.clone().map_or_else(|| self.default_role(settings), Ok)?;
        let is_default = role == settings.role;
        // Clients learn nothing about the roles of other teams.
        let members = settings.roles.get(&role).filter(|_| self.rights.has(Level::View, &role));
        match members {
            None if !is_default => return Err(Refused::NoSuchRole(role)),
            Some(members) if !self.is_allowed(members, &role) => {
                return Err(Refused::NotMember(role));
            }
            Some(_) | None => {}
        }
        // Several people can share the credentials of the cluster or a node, so these do not name a user.
        let prefers_name = std::mem::take(&mut spec.has_default_user) && !self.rights.everything;
        if let Some(user) = self.user(&role).or_else(|| self.name().filter(|_| prefers_name)) {
            spec.user = user;
        }
        spec.role = (!is_default).then_some(role);
        Ok(())
    }
}

impl Queue {
    /// Returns what the present client may submit in a role. `None`: in the role that it gets by default.
    pub fn terms(&self, role: Option<Role>, calls: &Calls) -> Terms {
        let (client, settings) = (Submitter::of(calls), &self.settings);
        let chosen = role.or_else(|| client.default_role(settings).ok());
        let role = chosen.as_ref().unwrap_or(&settings.role);
        let all = std::iter::once(&settings.role).chain(settings.roles.keys());
        Terms {
            roles: all.filter(|role| calls.client_sees(Some(role))).cloned().collect(),
            user: client.user(role),
            refuses_urgent: client
                .check_urgent(role, &calls.role_rules(Some(role)), settings)
                .is_err(),
            role: chosen,
        }
    }

    /// Returns whether a job exists for the present client.
    pub(crate) fn is_seen(&self, id: JobId, calls: &Calls) -> bool {
        self.jobs.get(&id).is_some_and(|job| calls.client_sees(job.spec.role.as_ref()))
    }

    /// Checks that the present client may end or change a job.
    pub(crate) fn check_owner(&self, id: JobId, calls: &mut Calls) -> Result<(), NotAllowed> {
        self.act_in_role_of(id, calls);
        calls.check_owner(self.user_of(id))
    }

    /// Checks that the present client may read the files of a job.
    pub(crate) fn check_reader(&self, id: JobId, calls: &mut Calls) -> Result<(), NotAllowed> {
        self.act_in_role_of(id, calls);
        calls.check_user(self.user_of(id))
    }

    fn act_in_role_of(&self, id: JobId, calls: &mut Calls) {
        calls.act_in(self.jobs.get(&id).and_then(|job| job.spec.role.as_ref()));
    }
}

#[cfg(test)]
mod tests {
    use api::access::Grant;
    use types::Priority;

    use super::*;
    use crate::spec::Command;

    fn role(name: &str) -> Role {
        name.parse().unwrap()
    }

    fn client(name: &str, grants: &[(&str, Level)]) -> Submitter {
        let grant = |(of, level): &(&str, Level)| Grant {
            who: name.to_owned(),
            role: role(of),
            level: *level,
            users: Default::default(),
        };
        let (who, grants) = (Some(name.to_owned()), grants.iter().map(grant).collect());
        let rights = Rights { who, everything: false, operator: false, grants };
        Submitter { rights, names: vec![name.to_owned()] }
    }

    /// Returns the role and the user that a job for the user `eve` gets.
    fn settled(
        client: &Submitter,
        wanted: Option<&str>,
        urgency: Priority,
    ) -> Result<String, Refused> {
        let roles =
            [(role("physics"), vec!["ann".to_owned()]), (role("bio"), vec!["*".to_owned()])];
        let settings =
            Settings { roles: roles.into(), urgent: vec!["bob".to_owned()], ..Settings::default() };
        let mut spec = Spec::new(Command::Shell("true".to_owned()));
        (spec.user, spec.role, spec.task.urgency) = ("eve".to_owned(), wanted.map(role), urgency);
        client.settle(&mut spec, &settings)?;
        if urgency == Priority::High {
            client.check_urgent(settings.role_of(&spec), &RoleRules::default(), &settings)?;
        }
        Ok(format!("{} {}", settings.role_of(&spec), spec.user))
    }

    #[test]
    fn role_is_open_to_its_members_and_managers() {
        let in_role = |client: &Submitter, role| settled(client, Some(role), Priority::Normal);
        let [ann, bob] = ["ann", "bob"].map(|name| client(name, &[("*", Level::Run)]));
        assert_eq!(in_role(&ann, "physics").unwrap(), "physics ann");
        assert_eq!(in_role(&bob, "physics"), Err(Refused::NotMember(role("physics"))));
        assert_eq!(in_role(&bob, "bio").unwrap(), "bio bob");
        assert_eq!(in_role(&bob, "chem"), Err(Refused::NoSuchRole(role("chem"))));
        let manager = client("max", &[("physics", Level::Manage)]);
        assert_eq!(in_role(&manager, "physics").unwrap(), "physics eve");
        assert_eq!(in_role(&manager, "bio"), Err(Refused::NoSuchRole(role("bio"))));
    }

    #[test]
    fn job_without_a_chosen_user_counts_for_the_authenticated_name() {
        let user = |client: &Submitter| {
            let mut spec = Spec::new(Command::Shell("true".to_owned()));
            (spec.user, spec.has_default_user) = ("eve".to_owned(), true);
            client.settle(&mut spec, &Settings::default()).unwrap();
            assert!(!spec.has_default_user, "the field would be stored");
            spec.user
        };
        let mut client = client("max", &[("*", Level::Manage)]);
        assert_eq!(user(&client), "max");
        client.rights.operator = true;
        assert_eq!(user(&client), "max");
        client.rights.everything = true;
        assert_eq!(user(&client), "eve");
    }

    #[test]
    fn default_role_follows_the_grants() {
        let default = |grants: &[_]| settled(&client("ann", grants), None, Priority::Normal);
        assert_eq!(default(&[("*", Level::Run)]).unwrap(), "* ann");
        assert_eq!(default(&[("bio", Level::Run), ("physics", Level::View)]).unwrap(), "bio ann");
        let both = Refused::ChooseRole(vec![role("bio"), role("physics")]);
        assert_eq!(default(&[("bio", Level::Run), ("physics", Level::Run)]), Err(both));
    }

    #[test]
    fn roles_below_that_of_the_grant_do_not_change_the_default() {
        let roles = ["data", "data/test", "data/test/a"].map(|name| (role(name), Vec::new()));
        let settings = Settings { roles: roles.into(), ..Settings::default() };
        for granted in ["data", "data/test"] {
            let dave = client("dave", &[(granted, Level::Run), ("unserved", Level::Run)]);
            assert_eq!(dave.default_role(&settings), Ok(role(granted)));
        }
    }

    #[test]
    fn rule_of_the_role_replaces_the_urgent_users_of_the_queue() {
        let settings = Settings { urgent: vec!["bob".to_owned()], ..Settings::default() };
        let mut rules = RoleRules::default();
        rules.allow_urgent = Some(vec!["ann".to_owned()]);
        let urgent = |name| {
            client(name, &[("bio", Level::Run)]).check_urgent(&role("bio"), &rules, &settings)
        };
        assert_eq!(urgent("ann"), Ok(()));
        assert_eq!(urgent("bob"), Err(BrokenRule::Urgent(role("bio")).into()));
    }

    #[test]
    fn urgent_jobs_need_a_right() {
        let urgent = |name, level| settled(&client(name, &[("bio", level)]), None, Priority::High);
        assert_eq!(urgent("ann", Level::Run), Err(Refused::Urgent(role("bio"))));
        assert!(urgent("bob", Level::Run).is_ok() && urgent("ann", Level::Manage).is_ok());
    }
}
