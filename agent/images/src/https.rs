//! HTTPS clients, which trust the certificate authorities of the machine and optionally others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls_native_certs::{load_certs_from_paths, load_native_certs};
use ureq::Agent;
use ureq::config::RedirectAuthHeaders;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsConfigBuilder};

/// Connection timeout.
const CONNECT: Duration = Duration::from_secs(30);
/// Maximum time until the response starts.
const ANSWER: Duration = Duration::from_secs(60);
/// Maximum time to find out whether a server uses TLS.
const PROBE: Duration = Duration::from_secs(5);

/// The file with certificate authorities cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("could not read authorities from {}: {why}", file.display())]
pub struct NoAuthorities {
    file: PathBuf,
    why: String,
}

/// Creates a client that trusts the authorities of the machine and those in `ca_file` (PEM). HTTP
/// errors are returned as ordinary responses.
///
/// # Errors
/// The file contains no certificates.
pub fn client(ca_file: Option<&Path>) -> Result<Agent, NoAuthorities> {
    Ok(with(TlsConfig::builder().root_certs(authorities(ca_file)?)))
}

/// Creates a client that accepts any certificate, for registries on this machine.
pub(crate) fn local_client() -> Agent {
    with(TlsConfig::builder().disable_verification(true))
}

/// Returns whether a server on this machine uses TLS.
pub(crate) fn is_secure(client: &Agent, url: &str) -> bool {
    let request = client.get(url).config().timeout_global(Some(PROBE));
    request.build().call().is_ok()
}

fn with(tls: TlsConfigBuilder) -> Agent {
    #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
    let provider = rustls::crypto::ring::default_provider();
    let config = Agent::config_builder()
        .timeout_connect(Some(CONNECT))
        .timeout_recv_response(Some(ANSWER))
        .http_status_as_error(false)
        // Some registries redirect to another path of their own.
        .redirect_auth_headers(RedirectAuthHeaders::SameHost)
        .tls_config(tls.unversioned_rustls_crypto_provider(provider.into()).build());
    Agent::new_with_config(config.build())
}

fn authorities(ca_file: Option<&Path>) -> Result<RootCerts, NoAuthorities> {
    let mut found = load_native_certs().certs;
    if let Some(file) = ca_file {
        let own = load_certs_from_paths(Some(file), None);
        if own.certs.is_empty() {
            let why = own.errors.first().map(ToString::to_string);
            let why = why.unwrap_or_else(|| "the file contains no certificate".to_owned());
            let file = file.to_owned();
            return Err(NoAuthorities { file, why });
        }
        found.extend(own.certs);
    }
    // Without any authorities, the machine has no list: use the built-in one.
    if found.is_empty() {
        return Ok(RootCerts::WebPki);
    }
    let certificates = found.iter();
    let certificates = certificates.map(|found| Certificate::from_der(found).to_owned());
    Ok(RootCerts::from(certificates))
}
