//! Clients whose work starts long after their request, when their grants may have been revoked.

use api::access::{Mode, Object, Permission};
use api::authority::{Grants, NotAllowed};
use libproc::security::LocalUser;
use serde::{Deserialize, Serialize};
use types::Role;

use super::Calls;
use crate::server::GRANTS;

/// A client that needs grants, in a form that can be stored with its work.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Author {
    /// Names of the client, and the groups that it had at its request.
    names: Vec<String>,
    /// True if it has sent an access token. Such clients need grants even if the cluster does not enforce them.
    has_token: bool,
}

impl Calls {
    /// Returns the present client, for [`check_author`](Calls::check_author). `None`: it needs no grants.
    pub fn author(&self) -> Option<Author> {
        let client = self.requester.originator();
        let (names, has_token) = (client.known_names(), client.has_token());
        client.is_ruled().then_some(Author { names, has_token })
    }

    /// Checks that the present rules allow an earlier client to run tasks in a role as a user. `None` means the user
    /// who runs the framework. [`Framework::on_access_changed`](crate::Framework::on_access_changed) is called when the
    /// result can change.
    ///
    /// # Errors
    /// The client has lost the permission.
    pub fn check_author(
        &self,
        author: &Author,
        role: &Role,
        user: Option<&str>,
    ) -> Result<(), NotAllowed> {
        if self.rules.mode != Mode::Enforce && !author.has_token {
            return Ok(());
        }
        // The server of the framework reports an invalid value.
        let grants: Grants = std::env::var(GRANTS).unwrap_or_default().parse().unwrap_or_default();
        let names: Vec<&str> = author.names.iter().map(String::as_str).collect();
        let user = user.map(str::to_owned).or_else(|| LocalUser::own().name());
        let object = Object::of(role).run_by(user.as_deref());
        grants.decide(&self.rules, &names, Permission::RunTasks, &object)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use api::access::{Grant, Level, Rules};

    use super::*;

    #[test]
    fn author_needs_its_role_level_and_user() {
        let bio: Role = "bio".parse().unwrap();
        let is_allowed = |mode, has_token, (who, role, level, user): (&str, &str, Level, &str)| {
            let (who, role) = (who.to_owned(), role.parse().unwrap());
            let grants = vec![Grant { who, role, level, users: [user.to_owned()].into() }];
            let mut calls = Calls::default();
            calls.update_rules(Rules { mode, grants, ..Rules::default() }, None);
            let names = ["ann", "group:lab"].map(str::to_owned).into();
            calls.check_author(&Author { names, has_token }, &bio, Some("lab")).is_ok()
        };
        for who in ["ann", "group:lab", "*"] {
            assert!(is_allowed(Mode::Enforce, false, (who, "bio", Level::Run, "lab")), "{who}");
        }
        for grant in [
            ("bob", "bio", Level::Run, "lab"),
            ("ann", "physics", Level::Run, "lab"),
            ("ann", "bio", Level::View, "lab"),
            ("ann", "bio", Level::Run, "other"),
        ] {
            assert!(!is_allowed(Mode::Enforce, false, grant), "{grant:?}");
            assert!(!is_allowed(Mode::Off, true, grant), "{grant:?}");
            assert!(is_allowed(Mode::Off, false, grant), "{grant:?}");
        }
    }
}
