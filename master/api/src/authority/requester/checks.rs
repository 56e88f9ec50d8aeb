//! Short forms of [`Requester::authorize`]. A user `None` is the one that runs this program.

#![expect(clippy::missing_errors_doc, reason = "all fail like `authorize`")]

use types::Role;

use super::acting::own_user;
use super::decision::Basis;
use super::{NotAllowed, Origin, Requester, UserRule};
use crate::access::{Object, Permission};

impl Requester {
    /// Checks a permission that only grants and ACLs restrict.
    pub fn may(&self, permission: Permission, object: &Object<'_>) -> Result<(), NotAllowed> {
        self.authorize(permission, object, UserRule::Anyone)
    }

    /// Checks that the caller may start and enter tasks as `user`, and use their files.
    pub fn check(&self, user: Option<&str>) -> Result<(), NotAllowed> {
        self.check_for(Permission::RunTasks, user)
    }

    /// [`check`](Requester::check) for something in a role.
    pub fn check_in(&self, role: Option<&Role>, user: Option<&str>) -> Result<(), NotAllowed> {
        self.check_acting(Permission::RunTasks, role, user)
    }

    /// [`check`](Requester::check) for an action that has an ACL of its own in Apache Mesos.
    pub fn check_for(&self, permission: Permission, user: Option<&str>) -> Result<(), NotAllowed> {
        self.check_acting(permission, self.role.as_ref(), user)
    }

    fn check_acting(
        &self,
        permission: Permission,
        role: Option<&Role>,
        user: Option<&str>,
    ) -> Result<(), NotAllowed> {
        if self.is_free() {
            return Ok(()); // without looking up the name of the user
        }
        let user = &*user.map_or_else(own_user, str::to_owned);
        let object = Object { role, user: Some(user), ..Object::default() };
        self.authorize(permission, &object, UserRule::ActsAs(user))
    }

    /// Checks that the caller may end or change something that runs as `user`.
    pub fn check_owner(&self, user: Option<&str>) -> Result<(), NotAllowed> {
        if self.is_free() {
            return Ok(());
        }
        let user = &*user.map_or_else(own_user, str::to_owned);
        self.authorize(
            Permission::ChangeWork,
            &self.work_of(Some(user)),
            UserRule::Owns(Some(user)),
        )
    }

    /// Checks that the caller may change this node or the cluster.
    pub fn check_operator(&self) -> Result<(), NotAllowed> {
        self.authorize(Permission::Operate, &Object::default(), UserRule::Operator)
    }

    /// Checks an action that only the ACLs of Apache Mesos can forbid.
    pub fn check_acl(&self, permission: Permission, object: &Object<'_>) -> Result<(), NotAllowed> {
        if self.grants.rules().acls.is_none() && self.origin != Origin::Unidentified {
            return Ok(());
        }
        self.may(permission, object)
    }

    /// Checks a permission. `before` takes the place of a [`UserRule`].
    #[deprecated = "use `authorize`"]
    pub fn check_permission(
        &self,
        permission: Permission,
        object: &Object<'_>,
        before: impl FnOnce(&Requester) -> Result<(), NotAllowed>,
    ) -> Result<(), NotAllowed> {
        if let Basis::Users | Basis::Observed | Basis::Acls = self.basis(&self.grants.rules()) {
            before(self)?;
        }
        self.may(permission, object)
    }

    /// Returns the object for something that runs as a user in the role of the request.
    pub(super) fn work_of<'a>(&'a self, user: Option<&'a str>) -> Object<'a> {
        Object { role: self.role.as_ref(), user, ..Object::default() }
    }
}
