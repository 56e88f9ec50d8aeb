//! Credentials of the cluster for connections that do not belong to a node.

use super::{Scheme, Security};

impl Security {
    /// Returns true if members authenticate with a shared secret.
    pub fn has_secret(&self) -> bool {
        matches!(self.scheme(), Scheme::Secret(_))
    }

    /// Proves that this program knows the shared secret, with a proof for each of its keys. A proof is only valid for
    /// this purpose and these parts, one of which should be a random number of the other side. Returns none without a
    /// secret.
    pub fn sign(&self, purpose: &str, parts: &[&[u8]]) -> Vec<[u8; 32]> {
        match self.scheme() {
            Scheme::Secret(secret) => {
                let keys = secret.keys.keys.iter();
                keys.map(|key| key.sign(purpose, parts)).collect()
            }
            Scheme::None | Scheme::Tls(_) => Vec::new(),
        }
    }

    /// Returns whether one of the proofs was created by [`sign`](Security::sign) with a secret that this program knows.
    pub fn verify(&self, purpose: &str, parts: &[&[u8]], proofs: &[[u8; 32]]) -> bool {
        let Scheme::Secret(secret) = self.scheme() else {
            return false;
        };
        let mut keys = secret.keys.keys.iter();
        keys.any(|key| {
            let mut proofs = proofs.iter();
            proofs.any(|proof| key.has_signed(purpose, parts, proof))
        })
    }

    /// Returns the current TLS settings for a server that requires a certificate of the cluster, or `None` without TLS.
    #[cfg(feature = "tls")]
    pub fn tls_server(&self) -> Option<std::sync::Arc<rustls::ServerConfig>> {
        match self.scheme() {
            Scheme::Tls(tls) => Some(tls.member_server()),
            Scheme::None | Scheme::Secret(_) => None,
        }
    }
}
