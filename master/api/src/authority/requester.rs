//! The client of a request with its permissions.

mod acting;
mod checks;
mod decision;
mod forwarding;
mod lifetime;
mod seeing;

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use libproc::http::{ClientIp, Extensions};
use libproc::security::{Caller, LocalUser, Shown};
use libproc::{Context, Process};
use types::Role;

use super::users::{Grants, SECRET};
use crate::access::{Mode, Permission, Refusal, Rules, TokenLifetime};
use crate::audit::{Identity, proof};
use crate::authentication::{Principal, Token};

pub use decision::UserRule;
pub use seeing::{HIDDEN, Rights, SeveralRoles, owner_of};
pub use seeing::{without_arguments, without_cron_arguments};

/// An identified caller, with the grants, ACLs and `--allow-users` that apply to it. There is one for each request,
/// and [`authorize`](Requester::authorize) decides what it may do. The default may do nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Requester {
    origin: Origin,
    /// Names from the certificate or credentials of the caller.
    names: Vec<String>,
    grants: Arc<Grants>,
    /// The client, if the caller is a proxy. Both need the permission.
    client: Option<Box<Requester>>,
    /// Identity for the audit log, without the name of a local user.
    identity: Identity,
    /// User that runs the caller, if it is on this machine.
    user: Option<LocalUser>,
    /// True if a password or an access token proves the first name. That name takes precedence over the local user.
    has_principal: bool,
    /// True if an access token proves the first name. The rules of the cluster always apply to such clients.
    has_token: bool,
    /// Validity period of the token. `None`: there is no token.
    lifetime: Option<TokenLifetime>,
    /// Groups of the client.
    groups: Vec<String>,
    /// True for nodes of the cluster: they could pretend to be a master.
    is_node: bool,
    /// Role of what the request is about. `None`: the whole cluster.
    role: Option<Role>,
    /// Principal in the registration of a framework. `None`: the caller is not a framework.
    framework: Option<Option<String>>,
    objection: Objection,
}

/// Why the rules would refuse what was allowed, while they are only observed.
#[derive(Debug, Clone, Default)]
struct Objection(Arc<Mutex<Option<String>>>);

impl PartialEq for Objection {
    /// Requesters with the same permissions are equal.
    fn eq(&self, _: &Objection) -> bool {
        true
    }
}

impl Eq for Objection {}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Origin {
    #[default]
    Unidentified,
    /// This program, root, or the user running this program.
    Own,
    /// Another local user.
    Local(String),
    /// A local user that could not be determined, because the connection was already closed.
    Gone,
    Elsewhere,
}

/// Error: the client lacks a permission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotAllowed(String);

impl fmt::Display for NotAllowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotAllowed {}

impl NotAllowed {
    /// Names the refused action with other [words](Permission::words) than those of its permission.
    #[must_use]
    pub fn worded(self, permission: Permission, words: &str) -> NotAllowed {
        NotAllowed(self.0.replacen(permission.words(), words, 1))
    }
}

impl From<Refusal> for NotAllowed {
    fn from(refusal: Refusal) -> NotAllowed {
        NotAllowed(refusal.to_string())
    }
}

impl Requester {
    /// Returns the requester for what this program does by itself. It may do everything.
    pub fn own() -> Requester {
        Requester { origin: Origin::Own, ..Requester::default() }
    }

    /// Returns the sender of the current message, or the HTTP client that it was passed with.
    pub fn of_message<A: Process>(ctx: &Context<A>, grants: &Arc<Grants>) -> Requester {
        ctx.client().cloned().unwrap_or_else(|| {
            let ip = ctx.sender().map(|sender| sender.address().ip());
            Requester::new(ctx.caller(), None, grants).at(ip)
        })
    }

    /// Returns the client of an HTTP request, from what the node and its guard have added to the request.
    pub fn of_request(extensions: &Extensions, grants: &Arc<Grants>) -> Requester {
        let ip = extensions.get().map(|ClientIp(ip)| *ip);
        Requester::new(extensions.get(), extensions.get(), grants)
            .with_token(extensions.get())
            .at(ip)
    }

    /// Creates the requester for the other end of a connection. `principal`: additional identity
    /// presented in the request.
    pub fn new(
        caller: Option<&Caller>,
        principal: Option<&Principal>,
        grants: &Arc<Grants>,
    ) -> Requester {
        let origin = match caller.map(Caller::local_user) {
            None => Origin::Own,
            Some(user) if user.is_own() => Origin::Own,
            Some(LocalUser::Gone) => Origin::Gone,
            Some(LocalUser::Unknown) => Origin::Elsewhere,
            Some(user @ LocalUser::Known(uid)) => {
                Origin::Local(user.name().unwrap_or_else(|| uid.to_string()))
            }
        };
        let shown = caller.and_then(|caller| match caller.shown() {
            Shown::Certificate(name) => Some(name.to_string()),
            Shown::Secret => Some(SECRET.to_owned()),
            Shown::Nothing | Shown::Delegated(_) => None,
        });
        Requester {
            identity: identity_of(caller, principal),
            user: caller.map(Caller::local_user),
            origin,
            names: {
                let principal = principal.map(|principal| principal.0.clone());
                principal.into_iter().chain(shown).collect()
            },
            grants: grants.clone(),
            has_principal: principal.is_some(),
            is_node: caller.is_none_or(|caller| match caller.shown() {
                Shown::Secret => true,
                Shown::Certificate(_) => !caller.is_roaming(),
                Shown::Nothing | Shown::Delegated(_) => false,
            }),
            ..Requester::default()
        }
    }

    /// Adds the access token that has proved the name of the client. `None`: the client has not sent a token.
    #[must_use]
    pub fn with_token(self, token: Option<&Token>) -> Requester {
        let Some(token) = token else {
            return self;
        };
        let proof = proof::TOKEN.into();
        Requester {
            has_token: true,
            lifetime: Some(token.lifetime),
            groups: token.groups.clone(),
            identity: Identity { proof, ..self.identity },
            ..self
        }
    }

    /// Replaces the rules of the cluster, for all clients with these permissions.
    pub fn set_rules(&self, rules: &Arc<Rules>) {
        if !Arc::ptr_eq(rules, &self.grants.rules()) {
            self.grants.set_rules(rules.clone());
        }
    }

    /// Returns the requester for something in a role.
    #[must_use]
    pub fn in_role(self, role: Option<Role>) -> Requester {
        Requester { role, ..self }
    }

    /// Returns the role that was set with [`in_role`](Requester::in_role).
    pub fn role(&self) -> Option<&Role> {
        self.role.as_ref()
    }

    /// Returns the requester for a framework that names this principal. The ACLs of Apache Mesos distinguish frameworks
    /// by it, whoever runs them.
    #[must_use]
    pub fn as_framework(self, principal: Option<String>) -> Requester {
        let framework = Some(principal);
        Requester { framework, ..self }
    }

    /// Adds the IP address of the caller, for the audit log.
    #[must_use]
    pub fn at(mut self, ip: Option<IpAddr>) -> Requester {
        self.identity.ip = ip.map(|ip| ip.to_canonical());
        self
    }

    /// Returns the requester for a request that a master sends with the header [`IDENTITY`](crate::audit::IDENTITY). It
    /// only affects the audit log, which also names the caller, unless that is root or the user running this program.
    #[must_use]
    pub fn identified_by(mut self, header: &str) -> Requester {
        let decoded = STANDARD.decode(header.trim()).ok();
        let identity = decoded.and_then(|json| serde_json::from_slice::<Identity>(&json).ok());
        if let Some(identity) = identity {
            let via = (self.origin != Origin::Own).then(|| self.identity().to_string());
            self.identity = Identity { via, ..identity };
            self.user = None;
        }
        self
    }

    /// Returns the identity of the client for the audit log.
    pub fn identity(&self) -> Identity {
        let identity = self.identity.clone();
        let user = || self.user.and_then(LocalUser::name);
        Identity { name: identity.name.or_else(user), ..identity }
    }

    /// Returns the header [`IDENTITY`](crate::audit::IDENTITY) for a request that is forwarded for this caller.
    pub fn identity_header(&self) -> String {
        STANDARD.encode(serde_json::to_vec(&self.identity()).unwrap_or_default())
    }

    /// Returns the requester for a request that the master of this node sends. `user`: the local
    /// user that runs the master, which may act as anyone, as it can start any task.
    #[must_use]
    pub fn trusting(self, caller: Option<&Caller>, user: Option<LocalUser>) -> Requester {
        let known = user.filter(|user| matches!(user, LocalUser::Known(_)));
        if known.is_none() || caller.map(Caller::local_user) != known {
            return self;
        }
        Requester { origin: Origin::Own, ..self }
    }

    /// Returns true if no check can fail: the caller is root, or the user running this program.
    pub fn is_free(&self) -> bool {
        if self.origin != Origin::Own || self.client.is_some() || self.has_token {
            return false;
        }
        let rules = || self.grants.rules();
        let is_named = self.has_principal && rules().mode != Mode::Off;
        let has_acls = self.framework.is_some() && rules().acls.is_some();
        !is_named && !has_acls
    }

    /// Returns whether the caller has the secret or a certificate of a node, with which it could act as a master.
    pub fn is_node(&self) -> bool {
        self.is_node && !self.has_principal && self.client.is_none()
    }

    /// Returns whether the ACLs of Apache Mesos are applied.
    pub fn has_acls(&self) -> bool {
        let rules = self.grants.rules();
        rules.mode == Mode::Enforce && rules.acls.is_some()
    }

    /// Returns whether the client has proved its name with a token, here or to the proxy.
    pub fn has_token(&self) -> bool {
        let client = self.client.as_deref();
        self.has_token || client.is_some_and(Requester::has_token)
    }

    /// Returns whether the rules limit the caller. They always apply to clients with a token.
    fn is_subject_to(&self, rules: &Rules) -> bool {
        rules.mode == Mode::Enforce || self.has_token()
    }

    /// Returns whether the rules limit what the client may do.
    pub fn is_ruled(&self) -> bool {
        let rules = self.grants.rules();
        self.is_subject_to(&rules) && self.known_as(&rules).is_some()
    }

    /// Returns whether the permissions of a framework can change while it is subscribed.
    pub fn can_change(&self) -> bool {
        self.has_token() || self.grants.rules().mode != Mode::Off
    }

    /// Returns whether the name in the request counts more than the user that runs the caller.
    fn is_named(&self) -> bool {
        self.has_token || self.has_principal && self.grants.rules().mode == Mode::Enforce
    }

    /// Returns the names by which the rules know the caller. `None`: it may do everything.
    fn known_as(&self, rules: &Rules) -> Option<Vec<&str>> {
        if let (Some(principal), true) = (&self.framework, rules.acls.is_some()) {
            return Some(principal.as_deref().into_iter().collect());
        }
        let shown = self.names.iter().chain(&self.groups);
        let shown = shown.filter(|name| *name != SECRET).map(String::as_str);
        match &self.origin {
            _ if self.has_principal => Some(shown.collect()),
            Origin::Own => None,
            Origin::Local(login) => Some([login.as_str()].into_iter().chain(shown).collect()),
            Origin::Elsewhere if self.is_node => None,
            Origin::Elsewhere => Some(shown.collect()),
            Origin::Gone | Origin::Unidentified => Some(Vec::new()),
        }
    }
}

/// Returns the identity of a caller: the name from its credentials or certificate. That of a local user is looked up
/// when it is needed.
fn identity_of(caller: Option<&Caller>, principal: Option<&Principal>) -> Identity {
    let shown = caller.map(Caller::shown);
    let is_local = caller.is_some_and(|caller| caller.local_user() != LocalUser::Unknown);
    let (name, proof) = match (principal, shown) {
        (Some(principal), _) => (Some(principal.0.clone()), proof::PASSWORD),
        (None, None) => (None, proof::PROGRAM),
        (None, Some(Shown::Certificate(name))) => (Some(name.to_string()), proof::CERTIFICATE),
        (None, Some(_)) if is_local => (None, proof::LOCAL_USER),
        (None, Some(Shown::Secret | Shown::Delegated(_))) => (None, proof::SECRET),
        (None, Some(Shown::Nothing)) => (None, proof::NONE),
    };
    Identity { name, proof: proof.into(), ip: None, via: None }
}

#[cfg(test)]
mod tests;
