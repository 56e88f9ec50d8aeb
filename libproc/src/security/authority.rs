//! A small certificate authority, for clusters without one, for executors, and for tests.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use zeroize::Zeroizing;

use super::{Rank, SecurityError};
use crate::env;

/// Validity of the authority's certificate.
const AUTHORITY_LIFE: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);
/// Maximum difference between the clocks of a cluster. Certificates are valid from this long before
/// their creation.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);

/// URI in certificates that are valid at any address, for operators' laptops.
pub(super) const ROAMING: &str = "urn:tepui:roaming";
/// URI in certificates that a node issues for processes it starts.
pub(super) const DELEGATE: &str = "urn:tepui:delegate";

/// Encoding of an Ed25519 key in PKCS #8 (RFC 8410), without the 32 bytes of the key.
const ED25519: [u8; 16] = *b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Issues certificates. They are accepted by everyone who trusts [`Authority::certificate_pem`].
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate_pem: String,
}

/// The names in a certificate.
#[derive(Debug, Clone, Default)]
pub struct Names {
    /// Common name, for display.
    pub common_name: String,
    /// IP addresses that the owner may use.
    pub addresses: Vec<IpAddr>,
    /// Host names under which HTTPS clients may connect. Nodes ignore them.
    pub hosts: Vec<String>,
    /// Set if the owner may connect from any address, like an operator's laptop.
    pub roaming: bool,
}

/// A certificate and its private key.
#[derive(Clone)]
pub struct Issued {
    /// The certificate, in PEM format.
    pub certificate_pem: String,
    /// The private key, in PEM format. Must be kept secret.
    pub key_pem: String,
}

impl Authority {
    /// Creates an authority with a new key.
    ///
    /// # Errors
    /// If the system provides no random numbers.
    pub fn new(common_name: &str) -> Result<Authority, SecurityError> {
        let key = KeyPair::generate().map_err(SecurityError::certificate)?;
        Authority::with_key(common_name, key)
    }

    /// Creates an authority whose key is derived from `seed`, which must be random and secret. Authorities with the
    /// same name and seed accept each other's certificates, so nodes that share a secret can each issue their own.
    ///
    /// # Errors
    /// If the certificate cannot be signed.
    pub fn from_seed(common_name: &str, seed: &[u8; 32]) -> Result<Authority, SecurityError> {
        let der = Zeroizing::new([&ED25519[..], &seed[..]].concat());
        let key = KeyPair::try_from(der.as_slice()).map_err(SecurityError::certificate)?;
        Authority::with_key(common_name, key)
    }

    fn with_key(common_name: &str, key: KeyPair) -> Result<Authority, SecurityError> {
        let mut params = authority(common_name);
        good_until(&mut params, from_now(AUTHORITY_LIFE));
        let certificate = params.self_signed(&key).map_err(SecurityError::certificate)?;
        Ok(Authority { certificate_pem: certificate.pem(), issuer: Issuer::new(params, key) })
    }

    /// Restores an authority created by [`Authority::new`] with the same name.
    ///
    /// # Errors
    /// If the key is invalid.
    pub fn from_pem(
        common_name: &str,
        certificate_pem: &str,
        key_pem: &str,
    ) -> Result<Authority, SecurityError> {
        let key = KeyPair::from_pem(key_pem).map_err(SecurityError::certificate)?;
        Ok(Authority {
            certificate_pem: certificate_pem.to_owned(),
            issuer: Issuer::new(authority(common_name), key),
        })
    }

    /// Returns the authority's certificate in PEM format, with which others verify the issued ones.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Returns the authority's private key in PEM format. Anyone who has it can issue certificates.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Creates a key and issues a certificate for it, valid until the given time. See [`from_now`].
    ///
    /// # Errors
    /// If a name cannot be used in a certificate.
    pub fn issue(&self, names: &Names, until: SystemTime) -> Result<Issued, SecurityError> {
        self.certify(names, Rank::Member, until)
    }

    pub(super) fn certify(
        &self,
        names: &Names,
        rank: Rank,
        until: SystemTime,
    ) -> Result<Issued, SecurityError> {
        let key = KeyPair::generate().map_err(SecurityError::certificate)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = named(&names.common_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        good_until(&mut params, until);
        params.subject_alt_names = alternatives(names, rank)?;
        let signed = params.signed_by(&key, &self.issuer);
        Ok(Issued {
            certificate_pem: signed.map_err(SecurityError::certificate)?.pem(),
            key_pem: key.serialize_pem(),
        })
    }
}

/// Returns the time after `life`, for use with [`Authority::issue`].
pub fn from_now(life: Duration) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(env::unix_ms()) + life
}

fn authority(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = named(common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

fn alternatives(names: &Names, rank: Rank) -> Result<Vec<SanType>, SecurityError> {
    let mut alternatives: Vec<SanType> =
        names.addresses.iter().map(|ip| SanType::IpAddress(*ip)).collect();
    for host in &names.hosts {
        let host = host.as_str().try_into().map_err(SecurityError::certificate)?;
        alternatives.push(SanType::DnsName(host));
    }
    for (has, uri) in [(names.roaming, ROAMING), (rank == Rank::Delegate, DELEGATE)] {
        if has {
            let uri = uri.try_into().map_err(SecurityError::certificate)?;
            alternatives.push(SanType::URI(uri));
        }
    }
    Ok(alternatives)
}

/// Sets the validity. It starts a little in the past, for machines whose clocks are behind.
fn good_until(params: &mut CertificateParams, until: SystemTime) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_millis(env::unix_ms()).saturating_sub(CLOCK_SKEW);
    params.not_after = epoch + until.duration_since(UNIX_EPOCH).unwrap_or_default();
}
