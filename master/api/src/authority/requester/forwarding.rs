//! Requests that a proxy forwards for a client.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use libproc::http::HeaderMap;
use serde::{Deserialize, Serialize};

use super::{Origin, Requester};
use crate::access::TokenLifetime;
use crate::audit::IDENTITY;
use crate::authority::CLIENT;

/// Content of the header [`CLIENT`].
#[derive(Debug, Default, Serialize, Deserialize)]
struct Forwarded {
    /// Local user of the proxy's machine. `None`: the client is on another machine.
    user: Option<String>,
    /// Names from the certificate or credentials of the client.
    names: Vec<String>,
    /// Whether the first name is that of a principal.
    principal: bool,
    /// Whether a token proves it.
    token: bool,
    /// Validity period of the token.
    lifetime: Option<TokenLifetime>,
    /// Groups of the client.
    groups: Vec<String>,
    /// Whether the client is a node.
    node: bool,
}

impl Requester {
    /// Applies the headers [`IDENTITY`] and [`CLIENT`] of a request that a proxy may have forwarded.
    #[must_use]
    pub fn behind_proxy(self, headers: &HeaderMap) -> Requester {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let requester = self.identified_by(text(IDENTITY).unwrap_or_default());
        match text(CLIENT) {
            Some(client) => requester.on_behalf_of(client),
            None => requester,
        }
    }

    /// Returns the requester for a request that a proxy sends with the header [`CLIENT`]. The
    /// header can only take away permissions, so any caller may send it.
    #[must_use]
    pub fn on_behalf_of(self, header: &str) -> Requester {
        let decoded = STANDARD.decode(header.trim()).ok();
        let forwarded = decoded.and_then(|json| serde_json::from_slice(&json).ok());
        let client = match forwarded {
            Some(forwarded) => self.represented(forwarded),
            None => Requester { origin: Origin::Gone, ..Requester::default() },
        };
        Requester { client: Some(Box::new(client)), ..self }
    }

    /// Returns the client for which the caller acts, if the caller is a proxy that may do everything, such as a master.
    /// Otherwise returns the caller: it must not gain the name or the rights of a client by naming it.
    pub fn originator(&self) -> &Requester {
        let is_trusted = self.known_as(&self.grants.rules()).is_none();
        self.client.as_deref().filter(|_| is_trusted).unwrap_or(self)
    }

    fn represented(&self, forwarded: Forwarded) -> Requester {
        let Forwarded { user, names, principal, token, lifetime, groups, node } = forwarded;
        Requester {
            origin: user.map_or(Origin::Elsewhere, Origin::Local),
            names,
            grants: self.grants.clone(),
            has_principal: principal,
            has_token: token,
            lifetime,
            groups,
            is_node: node,
            ..Requester::default()
        }
    }

    /// Returns the header [`CLIENT`] for a request that is forwarded for this caller. `None`: the
    /// caller may act as anyone.
    pub fn forwarded(&self) -> Option<String> {
        let user = match &self.origin {
            Origin::Own if !self.is_named() => return None,
            Origin::Own | Origin::Elsewhere => None,
            Origin::Local(login) => Some(login.clone()),
            Origin::Gone | Origin::Unidentified => Some(String::new()), // no user has this name
        };
        let forwarded = Forwarded {
            user,
            names: self.names.clone(),
            principal: self.has_principal,
            token: self.has_token,
            lifetime: self.lifetime,
            groups: self.groups.clone(),
            node: self.is_node,
        };
        let json = serde_json::to_vec(&forwarded).unwrap_or_default();
        Some(STANDARD.encode(json))
    }
}
