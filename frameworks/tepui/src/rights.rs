//! The name and the grants of this client as the master tells them, and the defaults that follow from them.

use anyhow::Result;
use api::authority::Rights;
use types::Role;

use crate::client::Client;
use crate::exit;

/// Variable with the role for tasks and secrets.
pub(crate) const ROLE: &str = "TEPUI_ROLE";

/// What this client may do. `None`: unknown, because the master has an earlier version, or ACLs in place of grants.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClientRights(Option<Rights>);

impl ClientRights {
    /// Asks the master.
    ///
    /// # Errors
    /// Fails if the master does not answer.
    pub(crate) async fn of(client: &Client) -> Result<ClientRights> {
        let access = client.access().await?;
        Ok(ClientRights(access.client.filter(|_| !access.has_acls)))
    }

    /// Returns the role that the user has chosen, or else the only one in which the client may run tasks. Without any,
    /// it is `*`, and the master explains what the client lacks.
    ///
    /// # Errors
    /// Fails if the user has to choose between several roles.
    pub(crate) fn role(&self, chosen: Option<&Role>) -> Result<Role> {
        let (None, Some(rights)) = (chosen, &self.0) else {
            return Ok(chosen.cloned().unwrap_or_else(Role::any));
        };
        let choose =
            |why| exit::error(exit::USAGE, format!("{why}: choose one with --role or {ROLE}"));
        Ok(rights.default_role(&rights.roles()).map_err(choose)?.unwrap_or_else(Role::any))
    }

    /// Returns whether the client may run tasks in a role.
    pub(crate) fn works_in(&self, role: &Role) -> bool {
        self.0.as_ref().is_none_or(|it| it.everything || it.has(api::access::Level::Run, role))
    }

    /// Returns whether a grant in a role lets the client run tasks as root, and as no other user.
    pub(crate) fn is_only_root(&self, role: &Role) -> bool {
        let Some(rights) = &self.0 else { return false };
        let named = rights.grants.iter().flat_map(|grant| &grant.users);
        let mut others = named.filter(|user| *user != "root");
        rights.may_run_as(role, "root") && !others.any(|user| rights.may_run_as(role, user))
    }
}

#[cfg(test)]
mod tests {
    use api::access::{Grant, Level};

    use super::*;

    fn rights(grants: &[(&str, &[&str])]) -> ClientRights {
        let grant = |(role, users): &(&str, &[&str])| Grant {
            who: "ci".to_owned(),
            role: role.parse().unwrap(),
            level: Level::Run,
            users: users.iter().map(|user| (*user).to_owned()).collect(),
        };
        ClientRights(Some(Rights {
            who: Some("ci".to_owned()),
            everything: false,
            operator: false,
            grants: grants.iter().map(grant).collect(),
        }))
    }

    #[test]
    fn only_role_is_the_default() {
        let shop: Role = "shop".parse().unwrap();
        assert_eq!(rights(&[("shop", &[])]).role(None).unwrap(), shop);
        assert!(rights(&[]).role(None).unwrap().is_any());
        assert!(ClientRights(None).role(None).unwrap().is_any());
        let both = rights(&[("shop", &[]), ("ads", &[])]);
        assert_eq!(both.role(Some(&shop)).unwrap(), shop);
        let error = both.role(None).unwrap_err().to_string();
        assert!(error.ends_with("ads, shop: choose one with --role or TEPUI_ROLE"), "{error}");
    }

    #[test]
    fn root_depends_on_the_grants_in_the_role() {
        let rights = rights(&[("a", &["root"]), ("b", &["root", "www"]), ("c", &["www"])]);
        let is_only_root = ["a", "b", "c"].map(|role| rights.is_only_root(&role.parse().unwrap()));
        assert_eq!(is_only_root, [true, false, false]);
    }
}
