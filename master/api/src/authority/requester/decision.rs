//! The one function that decides whether a caller may do something: [`Requester::authorize`].

use std::sync::PoisonError;

use super::acting::own_user;
use super::{NotAllowed, Origin, Requester};
use crate::access::{Mode, Object, Permission, Refusal, Rules};

/// What a request requires of the caller's user and `--allow-users`, unless grants decide alone. A user `None` is
/// the one that runs this program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum UserRule<'a> {
    /// Nothing.
    Anyone,
    /// The caller may act as this user.
    ActsAs(&'a str),
    /// Like `ActsAs`, and the ACL `run_tasks` allows the user.
    RunsAs(Option<&'a str>),
    /// The caller may act as this user, or is on another machine and has no name.
    Owns(Option<&'a str>),
    /// `Owns` for one of two users.
    OwnsEither(&'a str, &'a str),
    /// `Owns` for root, or for the user that runs this program.
    Operator,
}

/// What decides about the requests of a caller. It changes with the rules, also for open connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    /// The caller was never identified, and may do nothing.
    Nothing,
    /// The caller may do everything.
    Everything,
    /// The [`UserRule`].
    Users,
    /// The [`UserRule`]. The audit log notes what the rules would refuse.
    Observed,
    /// The grants, to which `--allow-users` adds.
    Grants,
    /// The [`UserRule`] and the ACLs, which only take permissions away.
    Acls,
}

impl Requester {
    /// Checks that the caller may carry out a request. Grants and ACLs judge `permission` and `object`.
    ///
    /// # Errors
    /// The caller is not permitted.
    pub fn authorize(
        &self,
        permission: Permission,
        object: &Object<'_>,
        users: UserRule<'_>,
    ) -> Result<(), NotAllowed> {
        let rules = self.grants.rules();
        match self.basis(&rules) {
            Basis::Nothing => Err(NotAllowed("the caller was not identified".to_owned())),
            Basis::Everything => Ok(()),
            Basis::Users => self.by_users(users),
            Basis::Observed => {
                let earlier = self.objection();
                self.by_users(users)?;
                let refusal = self.by_rules(&rules, permission, object).err();
                *self.objection.0.lock().unwrap_or_else(PoisonError::into_inner) =
                    refusal.map(|refusal| refusal.to_string()).or(earlier);
                Ok(())
            }
            Basis::Grants => Ok(self.by_rules(&rules, permission, object)?),
            Basis::Acls => {
                self.by_users(users)?;
                if let UserRule::RunsAs(user) = users {
                    let user = user.map_or_else(own_user, str::to_owned);
                    self.by_rules(&rules, Permission::RunTasks, &self.work_of(Some(&user)))?;
                }
                Ok(self.by_rules(&rules, permission, object)?)
            }
        }
    }

    pub(super) fn basis(&self, rules: &Rules) -> Basis {
        match (self.is_subject_to(rules), &rules.acls) {
            _ if self.origin == Origin::Unidentified => Basis::Nothing,
            _ if self.is_free() => Basis::Everything,
            (true, None) => Basis::Grants,
            (true, Some(_)) => Basis::Acls,
            (false, _) if rules.mode == Mode::Observe => Basis::Observed,
            (false, _) => Basis::Users,
        }
    }

    fn by_users(&self, rule: UserRule<'_>) -> Result<(), NotAllowed> {
        let named = |user: Option<&str>| user.map_or_else(own_user, str::to_owned);
        match rule {
            UserRule::Anyone => Ok(()),
            UserRule::ActsAs(user) => self.check_user(user),
            UserRule::RunsAs(user) => self.check_user(&named(user)),
            UserRule::Owns(user) => self.check_owning_user(&named(user)),
            UserRule::OwnsEither(user, other) => {
                self.check_owning_user(other).or_else(|_| self.check_owning_user(user))
            }
            UserRule::Operator => self.check_operator_user(),
        }
    }

    /// Applies grants or ACLs to the caller, and to its client if it is a proxy.
    pub(super) fn by_rules(
        &self,
        rules: &Rules,
        permission: Permission,
        object: &Object<'_>,
    ) -> Result<(), Refusal> {
        if let Some(names) = self.known_as(rules) {
            self.grants.decide(rules, &names, permission, object)?;
        }
        self.client.as_ref().map_or(Ok(()), |client| client.by_rules(rules, permission, object))
    }

    /// Returns why the rules would refuse an action that was allowed since the last call. `None`: they would
    /// allow it, or the mode is not [`Mode::Observe`].
    pub fn objection(&self) -> Option<String> {
        self.objection.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

#[cfg(test)]
mod tests;
