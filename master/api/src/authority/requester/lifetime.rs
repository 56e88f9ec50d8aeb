//! Permissions that end while they are used: access tokens expire, and users leave groups.

use std::collections::BTreeSet;

use small_code::Collect;
use types::Role;

use super::{NotAllowed, Requester};
use crate::access::{EVERYONE, Grant, Level, Object, Permission, Rules};

impl Requester {
    /// Checks that the access token of the client is still valid. Sessions and event streams can outlive the token with
    /// which they were opened.
    ///
    /// # Errors
    /// Fails if the token has expired or was revoked.
    pub fn check_token(&self, now_ms: u64) -> Result<(), NotAllowed> {
        if let Some(lifetime) = self.lifetime {
            let who = self.names.first().map_or("", String::as_str);
            let rules = self.grants.rules();
            let checked = rules.tokens.check(who, lifetime, now_ms);
            checked.map_err(|ended| {
                NotAllowed(format!("the access token of {who} is not valid: {ended}"))
            })?;
        }
        let client = self.client.as_ref();
        client.map_or(Ok(()), |client| client.check_token(now_ms))
    }

    /// Returns the client with the later access token that it has sent in another request. `None`: that request has no
    /// later token of this client.
    pub fn renewed(&self, other: &Requester) -> Option<Requester> {
        let expires = |client: &Requester| client.lifetime.map(|lifetime| lifetime.expires);
        let is_same =
            self.has_token && other.has_token && self.names.first() == other.names.first();
        (is_same && expires(other) > expires(self)).then(|| Requester {
            lifetime: other.lifetime,
            groups: other.groups.clone(),
            ..self.clone()
        })
    }

    /// Like [`renewed`](Requester::renewed), also behind a proxy, and only if the present token ends at `expires`.
    pub fn renewed_from(&self, expires: u64, other: &Requester) -> Option<Requester> {
        if let Some((client, other)) = self.client.as_ref().zip(other.client.as_ref()) {
            let client = Some(Box::new(client.renewed_from(expires, other)?));
            return Some(Requester { client, ..self.clone() });
        }
        self.renewed(other).filter(|_| self.lifetime.is_some_and(|it| it.expires == expires))
    }

    /// Returns whether the client sees the same parts of the cluster as with earlier rules.
    pub fn sees_same(&self, before: &Rules) -> bool {
        let rules = self.grants.rules();
        // `None`: everything.
        let seen = |rules: &Rules| -> Option<BTreeSet<Role>> {
            let names = self.known_as(rules);
            let names = names.filter(|_| self.is_subject_to(rules))?;
            let roles = rules.grants_of(&names).map(|grant| grant.role.clone());
            (!rules.shows_all(&names)).then(|| roles.collect_set())
        };
        rules.acls.is_some() || seen(before) == seen(&rules)
    }

    /// Returns whether earlier rules allowed the client something that the present ones do not.
    pub fn has_lost_grants(&self, before: &Rules) -> bool {
        let rules = self.grants.rules();
        let Some(names) = self.known_as(&rules).filter(|_| self.is_subject_to(&rules)) else {
            return false;
        };
        let is_kept = |old: &Grant| {
            let mut users: Vec<&str> = old.users.iter().map(String::as_str).collect();
            if users.is_empty() {
                users.extend(names.first());
            }
            rules.grants_of(&names).any(|new| {
                let has_users = || users.iter().all(|user| new.includes_user(&names, user));
                new.level >= old.level
                    && new.covers(Some(&old.role))
                    && (old.level == Level::View || has_users())
            })
        };
        if self.is_subject_to(before) {
            !before.grants_of(&names).all(is_kept)
        } else {
            !rules.grants_of(&names).any(|grant| grant.level == Level::Admin)
        }
    }

    /// Checks that the client may still run frameworks in the roles in which earlier rules allowed it. Roles that the
    /// earlier rules did not allow are not checked: the framework may have subscribed before the rules were enforced.
    ///
    /// # Errors
    /// Fails if the client has lost one of the roles.
    pub fn check_roles_since(&self, before: &Rules, roles: &[Role]) -> Result<(), NotAllowed> {
        let rules = self.grants.rules();
        let names = self.known_as(&rules).unwrap_or_default();
        let permission = Permission::RegisterFrameworks;
        roles.iter().try_for_each(|role| {
            let object = Object::of(role);
            match before.check(&names, permission, &object) {
                Ok(_) => self.may(permission, &object),
                Err(_) => Ok(()),
            }
        })
    }

    /// Returns the client whose permissions are checked when it adds `grant`. If the grant also applies to the client
    /// itself, its groups are left out: otherwise, it could keep the permissions of a group after it has left the
    /// group.
    #[must_use]
    pub fn granting(&self, grant: &Grant) -> Requester {
        let alone = Requester { groups: Vec::new(), ..self.clone() };
        // A client can show to everyone what it sees.
        let is_for_all = grant.who == EVERYONE && grant.level > Level::View;
        if is_for_all || alone.known_names().contains(&grant.who) { alone } else { self.clone() }
    }
}
