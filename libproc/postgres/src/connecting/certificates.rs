//! Verifies certificates that libpq accepts and rustls does not: those of X.509 version 1, those marked as an
//! authority, and those that name their host only in the subject. PostgreSQL's manual creates all three.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::oid::db::{rfc4519::CN, rfc5280::ID_KP_SERVER_AUTH};
use x509_cert::der::oid::{AssociatedOid as _, ObjectIdentifier};
use x509_cert::der::{Decode as _, Encode as _, EncodeValue as _};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};
use x509_cert::spki::AlgorithmIdentifierOwned;

/// The default profile changes the form of some dates when it encodes a certificate, which would break its signature.
type Certificate = CertificateInner<Raw>;

/// Maximum number of intermediate authorities. Bounds the signatures that a server can make the client verify.
const CHAIN_MAX: u8 = 6;
/// The extension `nsCertType`, with which older authorities restrict a certificate to clients, and its bit for servers.
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SERVER: u8 = 0x40;

pub(super) fn parse(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::from_der(certificate).ok()
}

/// Returns true if `leaf` is among the `authorities`, or one of them has issued it, possibly through `chain`.
pub(super) fn is_trusted(
    leaf: &Certificate,
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
    now: UnixTime,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let authorities: Vec<Certificate> = authorities.iter().filter_map(parse).collect();
    let chain: Vec<Certificate> = chain.iter().take(CHAIN_MAX.into()).filter_map(parse).collect();
    let mut last = leaf;
    for depth in 0..=CHAIN_MAX {
        if authorities.contains(last) {
            break;
        }
        let issuer = authorities.iter().chain(&chain).find(|issuer| {
            // Version 1 cannot mark an authority, so it must be a root that the user has named.
            let content = issuer.tbs_certificate();
            let is_old_root = content.version() == Version::V1
                && content.issuer() == content.subject()
                && authorities.contains(issuer);
            (is_old_root || may_issue(issuer, depth))
                && is_usable(issuer, now)
                && has_issued(issuer, last, algorithms)
        });
        let Some(issuer) = issuer else { return false };
        last = issuer;
    }
    authorities.contains(last) && is_usable(leaf, now) && may_serve(leaf)
}

/// Returns true if the key of a certificate may be used by a TLS server.
fn may_serve(certificate: &Certificate) -> bool {
    let content = certificate.tbs_certificate();
    let has_type = content.extensions().into_iter().flatten().all(|extension| {
        extension.extn_id != NETSCAPE_TYPE
            || matches!(extension.extn_value.as_bytes(), [_, _, _, bits] if bits & NETSCAPE_SERVER != 0)
    });
    has_type
        && content.get_extension::<KeyUsage>().is_ok_and(|usage| {
            usage.is_none_or(|(_, usage)| {
                usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
            })
        })
}

/// Returns true if a certificate is valid now and for servers, and has no restriction that this module cannot check.
fn is_usable(certificate: &Certificate, now: UnixTime) -> bool {
    let content = certificate.tbs_certificate();
    let [from, until] = [content.validity().not_before, content.validity().not_after]
        .map(|time| time.to_unix_duration().as_secs());
    let known = [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
    let is_understood = content.extensions().into_iter().flatten().all(|extension| {
        extension.extn_id != NameConstraints::OID
            && (!extension.critical || known.contains(&extension.extn_id))
    });
    let is_for_servers = content
        .get_extension::<ExtendedKeyUsage>()
        .is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.0.contains(&ID_KP_SERVER_AUTH)));
    (from..=until).contains(&now.as_secs()) && is_understood && is_for_servers
}

/// Returns true if a certificate is an authority that may have `depth` authorities below it.
fn may_issue(certificate: &Certificate, depth: u8) -> bool {
    let content = certificate.tbs_certificate();
    let (Ok(Some((_, constraints))), Ok(usage)) =
        (content.get_extension::<BasicConstraints>(), content.get_extension::<KeyUsage>())
    else {
        return false;
    };
    constraints.ca
        && constraints.path_len_constraint.is_none_or(|max| depth <= max)
        && usage.is_none_or(|(_, usage)| usage.key_cert_sign())
}

fn has_issued(
    issuer: &Certificate,
    issued: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let content = issued.tbs_certificate();
    let (Ok(message), Some(signature)) = (content.to_der(), issued.signature().as_bytes()) else {
        return false;
    };
    content.issuer() == issuer.tbs_certificate().subject()
        && algorithms.iter().any(|algorithm| {
            is_encoded_as(content.signature(), algorithm.signature_alg_id().as_ref())
                && has_signed(issuer, *algorithm, &message, signature)
        })
}

/// Returns true if the key of `signer` has made the signature.
pub(super) fn has_signed(
    signer: &Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.tbs_certificate().subject_public_key_info();
    is_encoded_as(&key.algorithm, algorithm.public_key_alg_id().as_ref())
        && algorithm
            .verify_signature(key.subject_public_key.raw_bytes(), message, signature)
            .is_ok()
}

fn is_encoded_as(identifier: &AlgorithmIdentifierOwned, expected: &[u8]) -> bool {
    let mut encoded = Vec::<u8>::new();
    identifier.encode_value(&mut encoded).is_ok() && encoded == expected
}

/// Returns the names to compare with `host`. The subject counts only without an alternative name of the host's kind.
pub(super) fn names(certificate: &Certificate, host: &str) -> Vec<String> {
    let content = certificate.tbs_certificate();
    let Ok(alternatives) = content.get_extension::<SubjectAltName>() else { return Vec::new() };
    let (mut domains, mut ips) = (Vec::new(), Vec::new());
    for name in alternatives.map(|(_, names)| names.0).unwrap_or_default() {
        match name {
            GeneralName::DnsName(name) => domains.push(name.to_string()),
            GeneralName::IpAddress(ip) => {
                let v4 = <[u8; 4]>::try_from(ip.as_bytes()).map(IpAddr::from);
                let ip = v4.or(<[u8; 16]>::try_from(ip.as_bytes()).map(IpAddr::from));
                ips.push(ip.map(|ip| ip.to_string()).unwrap_or_default());
            }
            _ => {}
        }
    }
    let same_kind = if host.parse::<IpAddr>().is_ok() { &mut ips } else { &mut domains };
    if same_kind.is_empty() {
        let common = content.subject().iter().find(|part| part.oid == CN);
        same_kind
            .extend(common.map(|name| String::from_utf8_lossy(name.value.value()).into_owned()));
    }
    [domains, ips].concat()
}

/// Returns true if a name in a certificate is valid for `host`. A leading `*` stands for one label.
pub(super) fn covers(name: &str, host: &str) -> bool {
    match (host.parse::<IpAddr>(), name.strip_prefix("*."), host.split_once('.')) {
        (Ok(ip), ..) => name.parse::<IpAddr>() == Ok(ip),
        (_, Some(domain), Some((_, rest))) => {
            !domain.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_covers_one_label_of_a_name() {
        assert!(covers("*.example", "DB.Example") && covers("::1", "0::1"));
        for (name, host) in
            [("*.example", "a.db.example"), ("*.example", "example"), ("*.0.0.1", "127.0.0.1")]
        {
            assert!(!covers(name, host), "{name} {host}");
        }
    }
}
