//! The TLS configuration of a connection, and the verification of the server.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::CertificateError::{
    BadEncoding, BadSignature, NotValidForName, NotValidForNameContext,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;
use x509_cert::der::Encode as _;

use super::{Refusal, Stage, certificates};
use crate::url::{Authorities, Login, Tls, Verification};

type Certificates = Vec<CertificateDer<'static>>;

/// Reads the files anew, so that they can change.
pub(super) fn connector(
    tls: &Tls,
    login: &Login,
    host: &str,
) -> Result<MakeRustlsConnect, Refusal> {
    #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
    let provider = Arc::new(crypto::ring::default_provider());
    let mut verifier = Verifier {
        verification: tls.verification,
        host: host.to_owned(),
        own: Vec::new(),
        trusts_system: !matches!(tls.authorities, Authorities::File(_)),
        revocations: None,
        algorithms: provider.signature_verification_algorithms,
    };
    if login.encryption != SslMode::Disable && tls.verification != Verification::Off {
        verifier.own = own_authorities(&tls.authorities)?;
        if let Some(first) = tls.revocations.first() {
            let all = [verifier.own.clone(), system_authorities()].concat();
            let built = WebPkiServerVerifier::builder_with_provider(
                Arc::new(roots(&all)),
                provider.clone(),
            )
            .with_crls(revocation_lists(&tls.revocations)?)
            .enforce_revocation_expiration()
            .build();
            let invalid =
                |error| Refusal::file(first, format!("{error}: expected a list of version 2"));
            verifier.revocations = Some(built.map_err(invalid)?);
        }
    }
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&tls.versions)
        .expect("ring supports these versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &login.certificate {
        Some(file) => {
            let identity = SingleCertAndKey::from(identity(file, tls, &provider)?);
            builder.with_client_cert_resolver(Arc::new(identity))
        }
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = tls.sends_name;
    if tls.is_direct {
        config.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    Ok(MakeRustlsConnect::new(config))
}

fn read_pem<T: PemObject>(file: &Path, what: &str) -> Result<Vec<T>, Refusal> {
    match T::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(all) if all.is_empty() => {
            Err(Refusal::file(file, format!("expected {what} in PEM format")))
        }
        read => read.map_err(|error| Refusal::file(file, error)),
    }
}

fn system_authorities() -> Certificates {
    rustls_native_certs::load_native_certs().certs
}

fn own_authorities(authorities: &Authorities) -> Result<Certificates, Refusal> {
    let read = |file: &Path| read_pem::<CertificateDer<'static>>(file, "certificates");
    match authorities {
        Authorities::System => Ok(Vec::new()),
        Authorities::File(file) => read(file),
        // 0.1.6 read `+` as a space.
        Authorities::SystemAndFile(file) => {
            read(Path::new(&file.to_string_lossy().replace('+', " "))).or_else(|_| read(file))
        }
    }
}

fn revocation_lists(
    paths: &[PathBuf],
) -> Result<Vec<CertificateRevocationListDer<'static>>, Refusal> {
    let mut lists = Vec::new();
    for path in paths {
        let mut files = vec![path.clone()];
        if let Ok(entries) = fs::read_dir(path) {
            files = entries.flatten().map(|entry| entry.path()).collect();
            files.retain(|file| {
                file.extension().is_some_and(|end| end.to_string_lossy().starts_with('r'))
            });
        }
        if files.is_empty() {
            return Err(Refusal::file(
                path,
                "it has no revocation list: run `openssl rehash` on it",
            ));
        }
        for file in files {
            lists.append(&mut read_pem(&file, "revocation lists")?);
        }
    }
    Ok(lists)
}

/// Reads the client's certificate and key. The certificate is not parsed, because rustls refuses version 1.
fn identity(
    certificate: &Path,
    tls: &Tls,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, Refusal> {
    let file =
        tls.key.as_ref().ok_or_else(|| Refusal::new(Stage::Login, "sslcert needs sslkey"))?;
    let bytes = fs::read(file).map_err(|error| Refusal::file(file, error))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok();
    let key = key.or_else(|| PrivateKeyDer::try_from(bytes).ok());
    let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok());
    let expected = "expected an unencrypted key for RSA, P-256, P-384 or Ed25519. sslpassword is not supported: \
                    decrypt the key with `openssl pkey`";
    let key = key.ok_or_else(|| Refusal::file(file, expected))?;
    Ok(CertifiedKey::new(read_pem(certificate, "certificates")?, key))
}

fn roots(authorities: &[CertificateDer<'_>]) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    roots
}

#[derive(Debug)]
struct Verifier {
    verification: Verification,
    /// The expected name. With `hostaddr`, it need not be valid in the DNS.
    host: String,
    /// The authorities of `sslrootcert`.
    own: Certificates,
    trusts_system: bool,
    /// `None`: no revocation list is configured.
    revocations: Option<Arc<WebPkiServerVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Verifies by the rules of the web. The authorities of `sslrootcert` may also issue by the older rules of libpq.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let algorithms = self.algorithms.all;
        let strictly = |roots: RootCertStore, checks_name: bool| -> Result<(), Error> {
            let leaf = ParsedCertificate::try_from(leaf)?;
            verify_server_cert_signed_by_trust_anchor(&leaf, &roots, chain, now, algorithms)?;
            match ServerName::try_from(self.host.as_str()) {
                _ if !checks_name => Ok(()),
                Ok(name) => verify_server_name(&leaf, &name),
                Err(_) => Err(NotValidForName.into()),
            }
        };
        let checks_name = self.verification == Verification::Full;
        let Err(error) = strictly(roots(&self.own), checks_name) else { return Ok(()) };
        if let Some(leaf) = certificates::parse(leaf)
            && certificates::is_trusted(&leaf, chain, &self.own, now, algorithms)
        {
            let presented = certificates::names(&leaf, &self.host);
            if !checks_name || presented.iter().any(|name| certificates::covers(name, &self.host)) {
                return Ok(());
            }
            let expected = ServerName::try_from(self.host.clone()).map_err(|_| NotValidForName)?;
            return Err(NotValidForNameContext { expected, presented }.into());
        }
        match self.trusts_system {
            true => strictly(roots(&[self.own.clone(), system_authorities()].concat()), true),
            false => Err(error),
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification != Verification::Off {
            self.verify(leaf, chain, now)?;
        }
        let revocations = self.revocations.as_ref();
        match revocations.map(|lists| lists.verify_server_cert(leaf, chain, name, ocsp, now)) {
            // Rustls checks the name after the revocations.
            None
            | Some(Err(Error::InvalidCertificate(
                NotValidForName | NotValidForNameContext { .. },
            ))) => Ok(ServerCertVerified::assertion()),
            Some(result) => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(leaf).is_ok() {
            return crypto::verify_tls12_signature(message, leaf, signed, &self.algorithms);
        }
        let leaf = certificates::parse(leaf).ok_or(BadEncoding)?;
        let schemes = self.algorithms.mapping.iter().filter(|entry| entry.0 == signed.scheme);
        let is_valid = schemes.flat_map(|entry| entry.1).any(|algorithm| {
            certificates::has_signed(&leaf, *algorithm, message, signed.signature())
        });
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(leaf).is_ok() {
            return crypto::verify_tls13_signature(message, leaf, signed, &self.algorithms);
        }
        let leaf = certificates::parse(leaf).ok_or(BadEncoding)?;
        let key =
            leaf.tbs_certificate().subject_public_key_info().to_der().map_err(|_| BadEncoding)?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
