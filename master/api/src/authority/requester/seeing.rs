//! What a client may see, and its rights for display.

use serde::{Deserialize, Serialize};
use small_code::Collect;
use types::{ExecutorInfo, FrameworkInfo, Resource, Resources, Role, Task};

use super::acting::{ROOT, own_user};
use super::decision::Basis;
use super::{Origin, Requester};
use crate::access::{EVERYONE, Grant, Level, Mode, NOBODY, Object, Permission};
use crate::authority::users::ANY;

/// Replaces a command line that a client [may not see](Requester::sees_commands). It is a syntax error for a shell, so
/// no working command equals it.
pub const HIDDEN: &str = "<hidden>";

/// Returns the name of a task or a job for a client that may not see its command. `None`: the name is shown whole.
///
/// Frameworks often use the beginning of the command as the name, as all did up to 0.1.8. So the name ends before its
/// first argument, and before the value of a variable.
pub fn without_arguments(name: &str) -> Option<String> {
    let end = name.find(|c: char| c.is_whitespace() || c == '=')?;
    Some(format!("{}…", &name[..end]))
}

/// Returns the id of a task of Chronos, or of `cron` up to 0.1.8, without its arguments. `None`: it has none.
pub fn without_cron_arguments(id: &str) -> Option<&str> {
    let arguments = id.strip_prefix("ct:")?.splitn(4, ':').nth(3).filter(|it| !it.is_empty())?;
    id.strip_suffix(arguments)
}

/// What a client may do, as the master tells it. Commands derive their defaults from it, and the console its buttons.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rights {
    /// Name of the client. `None`: unknown.
    pub who: Option<String>,
    /// Whether it may do everything.
    pub everything: bool,
    /// Whether it may operate the cluster.
    pub operator: bool,
    /// What it may do in roles.
    pub grants: Vec<Grant>,
}

/// Error: a client has to choose one of these roles.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("you have grants in the roles {}", .0.iter().map(Role::as_str).collect::<Vec<_>>().join(", "))]
#[non_exhaustive]
pub struct SeveralRoles(pub Vec<Role>);

impl Rights {
    /// Returns the roles in which the client may run tasks, sorted, and without those that are below another one.
    pub fn roles(&self) -> Vec<Role> {
        if self.everything {
            return vec![Role::any()];
        }
        self.highest(self.grants.iter().map(|grant| &grant.role).collect())
    }

    /// Returns the role for work that names none: the only one of `offered` in which the client may run tasks, not
    /// counting those below it. Pass [`roles`](Rights::roles) if all roles are possible. `None`: there is no such role.
    ///
    /// # Errors
    /// There are several.
    pub fn default_role<'a>(
        &self,
        offered: impl IntoIterator<Item = &'a Role>,
    ) -> Result<Option<Role>, SeveralRoles> {
        match self.highest(offered.into_iter().collect()) {
            several if several.len() > 1 => Err(SeveralRoles(several)),
            mut only => Ok(only.pop()),
        }
    }

    fn highest(&self, mut roles: Vec<&Role>) -> Vec<Role> {
        let runs = || self.grants.iter().filter(|grant| grant.level >= Level::Run);
        roles.retain(|role| self.everything || runs().any(|grant| grant.covers(Some(role))));
        let is_above =
            |other: &Role, role: &Role| other != role && (other.is_any() || role.is_within(other));
        let highest = roles.iter().filter(|role| !roles.iter().any(|other| is_above(other, role)));
        highest.copied().cloned().collect_set().into_iter().collect()
    }

    /// Returns whether the client has at least this level in a role.
    pub fn has(&self, level: Level, role: &Role) -> bool {
        let is_enough = |grant: &Grant| grant.level >= level && grant.covers(Some(role));
        self.operator || self.grants.iter().any(is_enough)
    }

    /// Returns whether the client may run tasks as a user in a role.
    pub fn may_run_as(&self, role: &Role, user: &str) -> bool {
        let allows = |grant: &Grant| {
            grant.level >= Level::Run && grant.covers(Some(role)) && grant.includes_user(&[], user)
        };
        self.everything || self.grants.iter().any(allows)
    }
}

/// Returns the user that a framework belongs to. Tasks without a user run as the user of the agent, which is usually
/// root.
pub fn owner_of(framework: &FrameworkInfo) -> &str {
    let user = framework.user.as_deref();
    user.filter(|user| !user.is_empty()).unwrap_or(ROOT)
}

impl Requester {
    /// Returns whether the caller may see the work of all roles, apart from [its commands](Self::sees_commands).
    pub fn sees_all(&self) -> bool {
        let rules = self.grants.rules();
        let sees = |it: &Requester| match it.known_as(&rules) {
            None => true,
            Some(names) => {
                let has_grants = || !self.grants.of(&names).is_empty();
                rules.shows_all(&names) || rules.acls.is_none() && has_grants()
            }
        };
        match self.basis(&rules) {
            Basis::Grants | Basis::Acls => sees(self) && self.client.as_deref().is_none_or(sees),
            basis => basis != Basis::Nothing,
        }
    }

    /// Returns whether the caller may see an object.
    pub fn sees(&self, permission: Permission, object: &Object<'_>) -> bool {
        let rules = self.grants.rules();
        match self.basis(&rules) {
            Basis::Grants | Basis::Acls => self.by_rules(&rules, permission, object).is_ok(),
            basis => basis != Basis::Nothing,
        }
    }

    /// Returns whether the caller may see the command lines and variables of work that runs in a role as a user. They
    /// often contain passwords, so this requires the permission to change the work. A user `None` is the one that runs
    /// this program.
    pub fn sees_commands(&self, role: Option<&Role>, user: Option<&str>) -> bool {
        let rules = self.grants.rules();
        let user = || user.map_or_else(own_user, str::to_owned);
        match self.basis(&rules) {
            Basis::Nothing => false,
            Basis::Everything => true,
            Basis::Users | Basis::Observed | Basis::Acls => self.check_owning_user(&user()).is_ok(),
            Basis::Grants => {
                let user = user();
                let work = Object { role, user: Some(&user), ..Object::default() };
                self.by_rules(&rules, Permission::ChangeWork, &work).is_ok()
            }
        }
    }

    /// Returns whether the caller may see the command lines and variables of all work.
    pub fn sees_all_commands(&self) -> bool {
        self.sees_commands(None, Some(EVERYONE))
    }

    /// Returns the names that are compared with those in the rules: names of the caller, and its groups. Empty: the
    /// caller is unnamed, or may do everything.
    pub fn known_names(&self) -> Vec<String> {
        let rules = self.grants.rules();
        let names = self.known_as(&rules).unwrap_or_default();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns the rights of the caller, for display.
    pub fn rights(&self) -> Rights {
        let rules = self.grants.rules();
        let applies = rules.mode == Mode::Enforce && rules.acls.is_none() || self.has_token();
        let names = self.known_as(&rules).filter(|_| applies);
        let is_unrestricted =
            if applies { names.is_none() } else { self.is_free() || self.check_user(ROOT).is_ok() };
        let users = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect_set();
        let grants = match &names {
            _ if is_unrestricted || self.origin == Origin::Unidentified => Vec::new(),
            Some(names) => {
                let own = rules.grants_of(names).cloned();
                let mut own: Vec<Grant> = own.chain(self.grants.of(names)).collect();
                for grant in own.iter_mut().filter(|grant| grant.users.is_empty()) {
                    grant.users = users(&[names.first().copied().unwrap_or(NOBODY), NOBODY]);
                }
                own
            }
            // Without rules, users of this machine act as themselves.
            None => vec![Grant {
                who: self.name().unwrap_or(ANY).to_owned(),
                role: Role::any(),
                level: Level::Run,
                users: self.default_user().into_iter().collect_set(),
            }],
        };
        Rights {
            who: self.identity().name,
            everything: is_unrestricted,
            operator: is_unrestricted || self.check_operator().is_ok(),
            grants,
        }
    }

    fn sees_in(&self, permission: Permission, role: &Role, user: Option<&str>) -> bool {
        self.sees(permission, &Object::of(role).run_by(user))
    }

    /// Returns whether the caller may see the tasks in its role that run as this user.
    pub fn sees_tasks_of(&self, user: Option<&str>) -> bool {
        self.sees(Permission::ViewTasks, &self.work_of(user))
    }

    /// Returns a framework with the roles that the caller may see. `None`: it may see none.
    pub fn visible_framework(&self, info: &FrameworkInfo) -> Option<FrameworkInfo> {
        let mut seen = info.clone();
        seen.roles.retain(|role| self.sees_framework_in(info, role));
        (!seen.roles.is_empty()).then_some(seen)
    }

    /// Returns whether the caller may see what a framework does in one of its roles.
    pub fn sees_framework_in(&self, info: &FrameworkInfo, role: &Role) -> bool {
        self.sees_in(Permission::ViewFrameworks, role, Some(owner_of(info)))
    }

    /// Returns whether the caller may see a task.
    pub fn sees_task(&self, framework: &FrameworkInfo, task: &Task) -> bool {
        let user = task.user.as_deref().unwrap_or(owner_of(framework));
        self.sees_in(Permission::ViewTasks, &task.role, Some(user))
            && self.sees_id(task.task_id.as_str(), &task.role, user)
    }

    /// Returns false if the id of a task or an executor has arguments that the caller may not see.
    fn sees_id(&self, id: &str, role: &Role, user: &str) -> bool {
        without_cron_arguments(id).is_none() || self.sees_commands(Some(role), Some(user))
    }

    /// Returns whether the caller may see an executor with this role, or its container. `permission`: that to view
    /// executors, or that to view containers.
    pub fn sees_executor(
        &self,
        permission: Permission,
        framework: &FrameworkInfo,
        (info, role): (&ExecutorInfo, &Role),
    ) -> bool {
        let command = info.command.as_ref();
        let user = command.and_then(|command| command.user.as_deref());
        let user = user.unwrap_or(owner_of(framework));
        self.sees_in(permission, role, Some(user))
            && self.sees_id(info.executor_id.as_str(), role, user)
    }

    /// Returns resources without the reservations and volumes that the caller may not see. `None`: it sees all.
    pub fn without_hidden(&self, resources: &Resources) -> Option<Resources> {
        let is_hidden = |resource: &&Resource| {
            let role = resource.reservation_role();
            role.is_some_and(|role| !self.sees_in(Permission::ViewRoles, role, None))
        };
        let hidden: Vec<Resource> = resources.iter().filter(is_hidden).cloned().collect();
        let hidden = Resources::try_from(hidden).ok().filter(|it| !it.is_empty())?;
        Some(resources - &hidden + &hidden.as_configured().without_reservations())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_ids_end_before_their_arguments() {
        let names = ["PW=zebra psql", "mysql -pzebra", "echo\tzebra", "web.1"];
        let expected = [Some("PW…"), Some("mysql…"), Some("echo…"), None];
        assert_eq!(names.map(without_arguments), expected.map(|it| it.map(str::to_owned)));
        let ids = ["ct:1:0:backup:--key a:b", "ct:1:0:backup:", "job-1:2:3:4:5"];
        assert_eq!(ids.map(without_cron_arguments), [Some("ct:1:0:backup:"), None, None]);
    }
}
