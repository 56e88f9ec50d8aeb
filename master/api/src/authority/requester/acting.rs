//! Permissions to act as users of the operating system. They decide in clusters that do not apply the rules for
//! clients.

use libproc::security::LocalUser;
use types::Role;

use super::{NotAllowed, Origin, Requester};
use crate::access::{NOBODY, Object, Permission};
use crate::authority::users::{ANY, SECRET};

/// User that may act as every other one.
pub(super) const ROOT: &str = "root";

impl Requester {
    /// [`check`](Requester::check) for clusters without rules.
    ///
    /// # Errors
    /// When the caller is not permitted.
    pub fn check_user(&self, user: &str) -> Result<(), NotAllowed> {
        if self.may_act_as(user) {
            self.client.as_ref().map_or(Ok(()), |it| it.check_user(user))
        } else {
            Err(self.refusal(format!("act as {user}"), user))
        }
    }

    pub(super) fn check_owning_user(&self, user: &str) -> Result<(), NotAllowed> {
        if !self.is_nameless() {
            return self.check_user(user);
        }
        let client = self.client.as_ref();
        client.map_or(Ok(()), |client| client.check_owning_user(user))
    }

    /// [`check_operator`](Requester::check_operator) for clusters without rules.
    ///
    /// # Errors
    /// When the caller is not permitted.
    pub fn check_operator_user(&self) -> Result<(), NotAllowed> {
        if self.is_free() {
            return Ok(());
        }
        let allowed = self.check_owning_user(&own_user()).or_else(|_| self.check_owning_user(ROOT));
        allowed.map_err(|_| self.refusal("operate the cluster".to_owned(), &own_user()))
    }

    fn may_act_as(&self, user: &str) -> bool {
        let names = self.names.iter().map(String::as_str);
        match &self.origin {
            Origin::Own => true,
            Origin::Local(login) => {
                login == user || self.grants.allow(names.chain([login.as_str()]), user)
            }
            Origin::Gone | Origin::Unidentified => false,
            // Without grants, remote callers are not restricted.
            Origin::Elsewhere if self.grants.is_empty() => true,
            Origin::Elsewhere => {
                (self.is_nameless() && !is_root(user))
                    || self.names.iter().any(|name| name == user)
                    || self.default_without_client().as_deref() == Some(user)
                    || self.grants.allow(names, user)
            }
        }
    }

    /// Returns true for callers from other machines that only present the secret, or nothing.
    fn is_nameless(&self) -> bool {
        self.origin == Origin::Elsewhere && self.names.iter().all(|name| name == SECRET)
    }

    fn refusal(&self, what: String, user: &str) -> NotAllowed {
        let caller = self.client.as_deref().filter(|_| self.origin == Origin::Own);
        let name = caller.unwrap_or(self).name();
        let (who, name) = (name.unwrap_or("an unnamed caller"), name.unwrap_or(ANY));
        NotAllowed(format!(
            "{who} may not {what}: to allow it, start the cluster with --allow-users='{name}={user}'"
        ))
    }

    /// Returns the local user of the caller, which is the default user for its commands. `None` for
    /// root, the user running this program, and remote callers.
    pub fn login(&self) -> Option<&str> {
        match &self.origin {
            Origin::Local(login) => Some(login),
            Origin::Own => self.client.as_ref()?.login(),
            Origin::Gone | Origin::Elsewhere | Origin::Unidentified => None,
        }
    }

    /// Returns the user for commands that do not specify one. `None`: the user running this
    /// program. For a remote caller, it is the local user with the name in its certificate or
    /// credentials, or else `nobody`. A client with grants gets root only if they allow no other user.
    pub fn default_user(&self) -> Option<String> {
        let (rules, usual) = (self.grants.rules(), self.default_without_rules());
        if !self.is_subject_to(&rules) {
            return usual;
        }
        let any = Role::any();
        let role = self.role.as_ref().unwrap_or(&any);
        let names = self.client.as_deref().unwrap_or(self).known_as(&rules);
        let granted = rules.users(names.as_deref().unwrap_or_default(), role);
        let own = names.as_ref().filter(|_| rules.acls.is_none()).map(|names| {
            let name = names.first().copied();
            let name = name.filter(|name| LocalUser::named(name).is_some());
            name.into_iter().chain([NOBODY])
        });
        let is_allowed = |user: &&str| {
            let object = Object::of(role).run_by(Some(user));
            self.by_rules(&rules, Permission::RunTasks, &object).is_ok()
        };
        let known = granted.iter().chain(&usual).map(String::as_str);
        let chosen = own.and_then(|own| {
            let mut users = known.chain(own).filter(|user| !is_root(user));
            users.find(is_allowed).map(str::to_owned)
        });
        chosen.or(granted.into_iter().next()).or(usual)
    }

    fn default_without_rules(&self) -> Option<String> {
        let client = self.client.as_ref().and_then(|it| it.default_user());
        let client = client.filter(|user| self.may_act_as(user));
        client.or_else(|| self.default_without_client())
    }

    fn default_without_client(&self) -> Option<String> {
        let is_user = |name: &&String| *name != SECRET && LocalUser::named(name).is_some();
        match &self.origin {
            Origin::Own | Origin::Gone | Origin::Unidentified => None,
            Origin::Local(login) => Some(login.clone()),
            Origin::Elsewhere => {
                let named = self.names.iter().find(is_user).cloned();
                Some(named.unwrap_or_else(|| NOBODY.to_owned()))
            }
        }
    }

    /// Returns the name of the caller. `None`: it has none.
    pub fn name(&self) -> Option<&str> {
        let first = self.names.first().map(String::as_str);
        first.filter(|_| self.has_principal).or(self.login()).or(first)
    }
}

/// Returns the name of the user running this program.
pub(super) fn own_user() -> String {
    LocalUser::own().name().unwrap_or_else(|| ROOT.to_owned())
}

/// Returns true if a user is root. The user is given by name or number, optionally followed by a
/// group. Several names can belong to root.
fn is_root(user: &str) -> bool {
    let name = user.split(':').next().unwrap_or(user);
    name == ROOT || name.parse() == Ok(0_u32) || LocalUser::named(name) == Some(LocalUser::Known(0))
}
