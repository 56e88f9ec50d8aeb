//! Credentials that a node creates for a process it starts. They are valid only for communication
//! with this node.
//!
//! An executor runs as the user of its tasks, who can read its memory. Therefore it does not
//! receive the secret or certificate of the cluster, but a key that only the agent can derive. This
//! key does not depend on the settings of the cluster: secrets and certificates can be replaced
//! while executors run.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::certificates::{Delegator, Tls};
use super::secret::{Key, Keys};
use super::{LABEL_MAX, Scheme, Secret, Security, SecurityError};

/// Credentials for a process that communicates with the node that started it. Pass them to
/// [`Security::delegated`].
///
/// They are secret, but useless for connections to other nodes.
///
/// [`Security::delegated`]: super::Security::delegated
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delegation(Kind);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    None,
    Secret {
        label: String,
        #[serde(with = "serde_bytes")]
        key: Vec<u8>,
    },
    /// With a certificate for HTTP clients.
    Tls {
        certificate_pem: String,
        key_pem: String,
        authorities: Vec<serde_bytes::ByteBuf>,
        #[serde(default)]
        label: String,
        /// Empty if a node of an earlier version has issued the credentials. The certificate is
        /// then used for messages too.
        #[serde(default, with = "serde_bytes")]
        key: Vec<u8>,
    },
}

impl Delegation {
    /// Creates empty credentials, for a node that accepts anyone.
    #[must_use]
    pub fn none() -> Delegation {
        Delegation(Kind::None)
    }

    #[cfg(feature = "tls")]
    pub(super) fn of_certificate(
        issued: super::Issued,
        authorities: Vec<Vec<u8>>,
        label: &str,
        key: Vec<u8>,
    ) -> Delegation {
        Delegation(Kind::Tls {
            certificate_pem: issued.certificate_pem,
            key_pem: issued.key_pem,
            authorities: authorities.into_iter().map(Into::into).collect(),
            label: label.to_owned(),
            key,
        })
    }

    /// Encodes the credentials. Pass them on only through a private channel.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("plain data can be encoded")
    }

    /// Decodes the output of [`to_bytes`](Delegation::to_bytes).
    ///
    /// # Errors
    /// If the bytes are not valid credentials.
    pub fn from_bytes(bytes: &[u8]) -> Result<Delegation, SecurityError> {
        crate::decode(bytes).map_err(|_| SecurityError::Credentials)
    }

    pub(super) fn into_scheme(self) -> Result<Scheme, SecurityError> {
        match self.0 {
            Kind::None => Ok(Scheme::None),
            Kind::Secret { label, .. } | Kind::Tls { label, .. } if label.len() > LABEL_MAX => {
                Err(SecurityError::Credentials)
            }
            Kind::Tls { certificate_pem, key_pem, authorities, key, .. } if key.is_empty() => {
                let ders = authorities.into_iter().map(|der| der.into_vec()).collect();
                let tls = Tls::of_delegate(&certificate_pem, &key_pem, ders)?;
                Ok(Scheme::Tls(Arc::new(tls)))
            }
            Kind::Secret { label, key } | Kind::Tls { label, key, .. } => {
                Ok(Scheme::Secret(Arc::new(Secret {
                    keys: Keys::from_bytes(&[key])?,
                    label: Some(Arc::from(label)),
                })))
            }
        }
    }
}

/// Issues the credentials of a node, and derives their keys again when they are presented.
#[derive(Default)]
pub(crate) struct Delegations {
    issuer: Mutex<Option<Issuer>>,
    /// Keys of credentials from earlier versions and addresses, by label.
    earlier: Mutex<HashMap<String, Vec<Key>>>,
}

struct Issuer {
    /// Delegated keys are derived from it.
    key: Key,
    /// Issues certificates for HTTP clients. `None` without TLS.
    delegator: Option<Delegator>,
}

impl Delegations {
    /// Sets the key from which credentials are derived. `security` are the settings of the node.
    pub(crate) fn set_key(&self, key: &[u8], security: &Security) -> Result<(), SecurityError> {
        *self.issuer.lock() = Some(Issuer::new(Key::new(key)?, security)?);
        Ok(())
    }

    /// Creates credentials for communication with the node at `address`, to which this belongs.
    pub(crate) fn delegate(
        &self,
        security: &Security,
        address: SocketAddr,
        label: &str,
    ) -> Result<Delegation, SecurityError> {
        if label.len() > LABEL_MAX {
            return Err(SecurityError::Credentials);
        }
        let scheme = security.scheme();
        if matches!(&scheme, Scheme::Secret(secret) if secret.label.is_some()) {
            return Err(SecurityError::Delegated);
        }
        let mut issuer = self.issuer.lock();
        if issuer.is_none() {
            *issuer = Some(Issuer::new(Key::random(), security)?);
        }
        let Some(Issuer { key, delegator }) = &*issuer else {
            return Err(SecurityError::Credentials);
        };
        let key = key.delegated(address, label).bytes().to_vec();
        match (&scheme, delegator) {
            (Scheme::Tls(tls), Some(delegator)) => delegator.delegate(tls, address, label, key),
            _ => Ok(Delegation(Kind::Secret { label: label.to_owned(), key })),
        }
    }

    /// Returns the keys of credentials with this label. Empty: nothing has been delegated.
    pub(crate) fn keys_of(&self, address: SocketAddr, label: &str) -> Vec<Key> {
        let own = self.issuer.lock();
        let own = own.iter().map(|issuer| issuer.key.delegated(address, label));
        let earlier = self.earlier.lock();
        let earlier = earlier.get(label).into_iter().flatten();
        own.chain(earlier.cloned()).collect()
    }

    /// Accepts only these keys for credentials with this label, and those derived from the own key.
    pub(crate) fn accept(
        &self,
        label: &str,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), SecurityError> {
        let keys = keys.iter().map(|key| Key::new(key.as_ref()));
        let keys: Vec<Key> = keys.collect::<Result<_, _>>()?;
        let mut earlier = self.earlier.lock();
        match keys.is_empty() {
            true => drop(earlier.remove(label)),
            false => drop(earlier.insert(label.to_owned(), keys)),
        }
        Ok(())
    }
}

impl Issuer {
    fn new(key: Key, security: &Security) -> Result<Issuer, SecurityError> {
        let delegator = match security.is_tls() {
            true => Some(Delegator::new(&key)?),
            false => None,
        };
        if let Some(delegator) = &delegator {
            security.trust(delegator)?;
        }
        Ok(Issuer { key, delegator })
    }
}

impl fmt::Debug for Delegation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0 {
            Kind::None => "Delegation::None",
            Kind::Secret { .. } => "Delegation::Secret",
            Kind::Tls { .. } => "Delegation::Tls",
        })
    }
}
