//! Tokens that authenticate executors over HTTP. They are JSON Web Tokens with HMAC-SHA-256, as in
//! Apache Mesos, whose claims are the ids of framework, executor and container.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac_sha256::HMAC;
use rand::Rng as _;
use serde::{Deserialize, Serialize};

/// Variable with the token of an executor.
pub(crate) const VARIABLE: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";

/// The fixed header `{"alg":"HS256","typ":"JWT"}`.
const HEADER: &str = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9";

/// Maximum length of a token in bytes: enough for three ids.
const MAX_BYTES: usize = 4 << 10;

/// Keys with which an agent recognizes its executors. They outlive the agent, and do not depend on
/// the secret or certificates of the cluster.
#[derive(Clone)]
pub(crate) struct ExecutorKeys {
    /// Signs the tokens of HTTP executors.
    pub(crate) token: Vec<u8>,
    /// Key from which the credentials of all other executors are derived.
    pub(crate) delegation: Vec<u8>,
}

impl ExecutorKeys {
    /// Continues with the keys of the previous agent. Replaces those that are empty.
    pub(crate) fn restored(token: Vec<u8>, delegation: Vec<u8>) -> ExecutorKeys {
        let or_random = |key: Vec<u8>| match key.is_empty() {
            true => libproc::env::rng().random::<[u8; 32]>().to_vec(),
            false => key,
        };
        ExecutorKeys { token: or_random(token), delegation: or_random(delegation) }
    }
}

/// Identity of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// Id of its framework.
    pub(crate) fid: String,
    /// Id of the executor.
    pub(crate) eid: String,
    /// Id of its container.
    pub(crate) cid: String,
}

/// Key that creates and verifies tokens.
#[derive(Clone)]
pub(crate) struct TokenKey(HMAC);

impl TokenKey {
    pub(crate) fn new(key: &[u8]) -> TokenKey {
        TokenKey(HMAC::new(key))
    }

    /// Returns the token of an executor.
    pub(crate) fn token(&self, claims: &Claims) -> String {
        let claims = serde_json::to_vec(claims).expect("texts encode into memory");
        let signed = format!("{HEADER}.{}", URL_SAFE_NO_PAD.encode(claims));
        let mut mac = self.0.clone();
        mac.update(signed.as_bytes());
        let signature = URL_SAFE_NO_PAD.encode(mac.finalize());
        format!("{signed}.{signature}")
    }

    /// Verifies an `Authorization` header, and returns the identity of the executor. `None`: the
    /// token is invalid.
    pub(crate) fn claims(&self, authorization: &str) -> Option<Claims> {
        let (scheme, token) = authorization.trim().split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("bearer") || token.len() > MAX_BYTES {
            return None;
        }
        let (signed, signature) = token.trim().rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        let signature = signature.try_into().ok()?;
        let mut mac = self.0.clone();
        mac.update(signed.as_bytes());
        // Compares in constant time.
        if !mac.finalize_verify(&signature) {
            return None;
        }
        let (header, claims) = signed.split_once('.')?;
        if header != HEADER {
            return None;
        }
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims() -> Claims {
        Claims { fid: "f".into(), eid: "e".into(), cid: "c".into() }
    }

    #[test]
    fn token_is_valid_only_for_its_key() {
        let key = TokenKey::new(b"a key");
        let shown = format!("Bearer {}", key.token(&claims()));
        assert_eq!(key.claims(&shown), Some(claims()));
        assert_eq!(TokenKey::new(b"another").claims(&shown), None);
        for (i, _) in shown.char_indices().skip(7) {
            let mut forged = shown.clone();
            let other = if &shown[i..=i] == "A" { "B" } else { "A" };
            forged.replace_range(i..=i, other);
            // The last letter contains unused bits, which must be zero.
            assert_eq!(key.claims(&forged), None, "letter {i}");
        }
        for wrong in ["Bearer", "Bearer .", "Bearer ..", "Basic YTpi", ""] {
            assert_eq!(key.claims(wrong), None);
        }
    }

    #[test]
    fn token_is_a_standard_jwt() {
        // The encoding is that of RFC 7515, appendix A.1.
        let token = TokenKey::new(b"secret").token(&claims());
        let parts: Vec<&str> = token.split('.').collect();
        let header = URL_SAFE_NO_PAD.decode(parts[0]).unwrap();
        assert_eq!(header, br#"{"alg":"HS256","typ":"JWT"}"#);
        let body = URL_SAFE_NO_PAD.decode(parts[1]).unwrap();
        assert_eq!(body, br#"{"fid":"f","eid":"e","cid":"c"}"#);
        // Computed with the module `hmac` of Python.
        assert_eq!(parts[2], "u2wcZ15jNwLulSWzDH1VEGBTqIZjRw_PJ-9UmXe--QQ");
        assert_eq!(parts.len(), 3);
    }
}
