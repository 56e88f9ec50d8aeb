//! Checks that other nodes will accept the certificate of this one.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use libproc::env::unix_ms;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::report::Level;

/// Warns this long before a certificate expires.
const SOON: Duration = Duration::from_secs(14 * 24 * 60 * 60);

/// Returns the problems of a certificate chain that a node at `ip` uses. `None`: its address is not
/// known.
///
/// # Errors
/// Fails if the certificate or the authorities are not in PEM format.
pub(super) fn problems(
    chain: &[u8],
    authorities: &[u8],
    ip: Option<IpAddr>,
) -> Result<Vec<(Level, String)>> {
    let read = |pem| -> Result<Vec<CertificateDer<'static>>> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        all.ok().filter(|all| !all.is_empty()).context("there is no certificate in PEM format")
    };
    let (chain, authorities) = (read(chain)?, read(authorities)?);
    let anchors = authorities.iter().filter_map(|der| webpki::anchor_from_trusted_cert(der).ok());
    let anchors: Vec<_> = anchors.collect();
    let (own, others) = chain.split_first().context("there is no certificate")?;
    let own = webpki::EndEntityCert::try_from(own)?;
    let verify = |usage, at: Duration| {
        let at = UnixTime::since_unix_epoch(at);
        let algorithms = webpki::ALL_VERIFICATION_ALGS;
        let found = own.verify_for_usage(algorithms, &anchors, others, at, usage, None, None);
        found.err()
    };
    let now = Duration::from_millis(unix_ms());
    let mut problems = Vec::new();
    let uses = [webpki::KeyUsage::server_auth(), webpki::KeyUsage::client_auth()];
    if let Some(error) = uses.into_iter().find_map(|usage| verify(usage, now)) {
        let text = match error {
            webpki::Error::CertExpired { .. } => "has expired: issue a new one with `tepui certs`",
            webpki::Error::CertNotValidYet { .. } => "is not valid yet: check the clock",
            webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => {
                "was not issued by an authority in --tls-ca: other nodes reject it"
            }
            _ => "cannot be used for connections in both directions: issue a new one",
        };
        problems.push((Level::Error, text.to_owned()));
    } else if verify(webpki::KeyUsage::server_auth(), now + SOON).is_some() {
        let days = SOON.as_secs() / (24 * 60 * 60);
        let text = format!("expires in less than {days} days: replace the file in time");
        problems.push((Level::Warning, text));
    }
    if let Some(ip) = ip.filter(|ip| !ip.is_unspecified()) {
        let name = ServerName::IpAddress(ip.into());
        if own.verify_is_valid_for_subject_name(&name).is_err() {
            let text = format!(
                "does not contain the address {ip} of this node: issue it with `tepui certs --hosts`"
            );
            problems.push((Level::Error, text));
        }
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use libproc::security::{Authority, Names, from_now};

    use super::*;

    #[test]
    fn unusable_certificates_are_explained() {
        let authority = Authority::new("cluster").unwrap();
        let stranger = Authority::new("cluster").unwrap();
        let names = Names { addresses: vec![[10, 0, 0, 1].into()], ..Names::default() };
        let day = Duration::from_secs(24 * 60 * 60);
        let issued = |days| authority.issue(&names, from_now(days * day)).unwrap();
        let found = |days, authority: &Authority, ip: [u8; 4]| {
            let chain = issued(days).certificate_pem;
            let ca = authority.certificate_pem();
            let found = problems(chain.as_bytes(), ca.as_bytes(), Some(ip.into())).unwrap();
            found.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("; ")
        };
        assert_eq!(found(100, &authority, [10, 0, 0, 1]), "");
        assert!(found(3, &authority, [10, 0, 0, 1]).contains("14 days"));
        assert!(found(100, &stranger, [10, 0, 0, 1]).contains("--tls-ca"));
        assert!(found(100, &authority, [10, 0, 0, 2]).contains("10.0.0.2"));
    }
}
