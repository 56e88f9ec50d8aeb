//! What a client may see, and its rights for display.

use serde::{Deserialize, Serialize};
use types::small_code::{Collect, SortIndirect};
use types::{ExecutorInfo, FrameworkInfo, Resource, Resources, Role, Task};

use super::Requester;
use super::acting::{NOBODY, ROOT};
use crate::access::{Grant, Level, Mode, Object, Permission};
use crate::authority::users::ANY;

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

impl Rights {
    /// Returns the roles in which the client may run tasks, sorted, and without those that are below another one.
    pub fn roles(&self) -> Vec<Role> {
        if self.everything {
            return vec![Role::any()];
        }
        let runs = || self.grants.iter().filter(|it| it.level >= Level::Run);
        let is_top = |role: &Role| !runs().any(|it| it.role != *role && it.covers(Some(role)));
        let mut roles: Vec<Role> = runs().map(|it| it.role.clone()).filter(is_top).collect();
        roles.sort_indirect();
        roles.dedup();
        roles
    }

    /// Returns whether the client may run tasks as a user in a role.
    pub fn may_run_as(&self, role: &Role, user: &str) -> bool {
        let allows = |grant: &Grant| {
            grant.level >= Level::Run && grant.covers(Some(role)) && grant.includes_user(&[], user)
        };
        self.everything || self.grants.iter().any(allows)
    }
}

/// Returns the user that a framework belongs to. Tasks without a user run as the user of the agent, which is usually root.
pub fn owner_of(framework: &FrameworkInfo) -> &str {
    let user = framework.user.as_deref();
    user.filter(|user| !user.is_empty()).unwrap_or(ROOT)
}

impl Requester {
    /// Returns whether the caller may see everything.
    pub fn sees_all(&self) -> bool {
        let rules = self.grants.rules();
        let applies = self.is_subject_to(&rules);
        if !applies || self.is_free() {
            return true;
        }
        let sees = |it: &Requester| match it.known_as(&rules) {
            None => true,
            Some(names) => {
                let has_grants = || !self.grants.of(&names).is_empty();
                rules.shows_all(&names) || rules.acls.is_none() && has_grants()
            }
        };
        sees(self) && self.client.as_deref().is_none_or(sees)
    }

    /// Returns whether the caller may see an object.
    pub fn sees(&self, permission: Permission, object: &Object<'_>) -> bool {
        let rules = self.grants.rules();
        let is_limited = self.is_subject_to(&rules) && !self.is_free();
        !is_limited || self.decide(&rules, permission, object).is_ok()
    }

    /// Returns the names that are compared with those in the rules: names of the caller, and its groups. Empty: the caller
    /// is unnamed, or may do everything.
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
        let may = |permission| {
            let checked = self
                .check_permission(permission, &Object::default(), |it| it.check_operator_user());
            checked.is_ok()
        };
        let is_unrestricted =
            if applies { names.is_none() } else { self.is_free() || self.check_user(ROOT).is_ok() };
        let users = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect_set();
        let grants = match (&names, &self.origin) {
            _ if is_unrestricted => Vec::new(),
            (Some(names), _) => {
                let own = rules.grants_of(names).cloned();
                let mut own: Vec<Grant> = own.chain(self.grants.of(names)).collect();
                for grant in own.iter_mut().filter(|grant| grant.users.is_empty()) {
                    grant.users = users(&[names.first().copied().unwrap_or(NOBODY), NOBODY]);
                }
                own
            }
            // Without rules, users of this machine act as themselves.
            (None, _) => vec![Grant {
                who: self.name().unwrap_or(ANY).to_owned(),
                role: Role::any(),
                level: Level::Run,
                users: self.default_user().into_iter().collect_set(),
            }],
        };
        Rights {
            who: self.identity().name,
            everything: is_unrestricted,
            operator: is_unrestricted || may(Permission::Operate),
            grants,
        }
    }

    fn sees_in(&self, permission: Permission, role: &Role, user: Option<&str>) -> bool {
        self.sees(permission, &Object::of(role).run_by(user))
    }

    /// Returns whether the caller may see the tasks in its role that run as this user.
    pub fn sees_tasks_of(&self, user: Option<&str>) -> bool {
        let object = Object { role: self.role.as_ref(), user, ..Object::default() };
        self.sees(Permission::ViewTasks, &object)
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
        self.sees_in(permission, role, user.or(Some(owner_of(framework))))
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
