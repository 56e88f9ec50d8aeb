//! Credentials that all holders of one key derive by themselves, such as the tasks of a deployed program and the
//! master.
//!
//! The derivation must not change: nodes of all releases have to arrive at the same credentials.

use std::net::IpAddr;
use std::time::Duration;

use hmac_sha256::HMAC;

use super::{Authorities, Authority, Identity, Keys, Names, Security, SecurityError, from_now};

/// Validity of certificates. Longer than any program runs.
const LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Derives an independent secret for each purpose.
pub fn derive_secret(key: &[u8], purpose: &str) -> [u8; 32] {
    HMAC::mac(purpose, key)
}

/// Returns the settings of a node or client that has `key`. `tls_at`: its IP address. `None`: a shared secret, without
/// TLS.
///
/// # Errors
/// If the certificate cannot be signed.
pub fn derive_security(key: &[u8], tls_at: Option<IpAddr>) -> Result<Security, SecurityError> {
    let Some(ip) = tls_at else {
        return Ok(Security::secret(Keys::from_bytes(&[derive_secret(key, "nodes")])?));
    };
    let authority = Authority::from_seed("a deployed program", &derive_secret(key, "tls"))?;
    let common_name = "a host of actors".to_owned();
    let names = Names { common_name, addresses: vec![ip], ..Names::default() };
    let issued = authority.issue(&names, from_now(LIFE))?;
    Security::tls(
        Identity::from_pem(issued.certificate_pem.as_bytes(), issued.key_pem.as_bytes())?,
        Authorities::from_pem(authority.certificate_pem().as_bytes())?,
    )
}
