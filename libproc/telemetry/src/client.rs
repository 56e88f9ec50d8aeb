//! The HTTP client of the exporter. It blocks the exporter's own thread.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::TelemetryError;
use crate::settings::Settings;

/// Maximum size of a response, in bytes.
const RESPONSE_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Client {
    agent: Agent,
    /// The last request has failed.
    failing: AtomicBool,
}

impl Client {
    pub(crate) fn new(settings: &mut Settings) -> Client {
        #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
        let provider = rustls::crypto::ring::default_provider();
        let mut tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider.into());
        let endpoint = settings.endpoint.as_deref().unwrap_or_default();
        // Reading the authorities of the machine takes some milliseconds.
        if endpoint.starts_with("https:") {
            tls = tls.root_certs(authorities(settings));
        }
        let config = Agent::config_builder()
            .timeout_global(Some(settings.timeout))
            .http_status_as_error(false)
            .tls_config(tls.build());
        Client { agent: Agent::new_with_config(config.build()), failing: AtomicBool::new(false) }
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, ureq::Error> {
        let (head, body) = request.into_parts();
        let response = self.agent.run(Request::from_parts(head, &body[..]))?;
        let (head, mut body) = response.into_parts();
        let body = body.with_config().limit(RESPONSE_MAX).read_to_vec()?;
        Ok(Response::from_parts(head, body.into()))
    }
}

/// Returns the certificate authorities of the machine, and those in the file that is set.
fn authorities(settings: &mut Settings) -> RootCerts {
    let mut found = load_native_certs().certs;
    if let Some(file) = &settings.certificate {
        let own = load_certs_from_paths(Some(Path::new(file)), None);
        if own.certs.is_empty() {
            let why = own.errors.first().map(ToString::to_string);
            let why = why.unwrap_or_else(|| "the file contains no certificate".to_owned());
            let file = file.clone();
            let error = TelemetryError::Certificates { file, why };
            settings.ignored.push(error);
        }
        found.extend(own.certs);
    }
    let certificates = found.iter();
    let certificates = certificates.map(|found| Certificate::from_der(found).to_owned());
    RootCerts::from(certificates)
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let uri = request.uri().clone();
        let response = self.send(request);
        let error = match &response {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(response.status().to_string()),
            Err(error) => Some(error.to_string()),
        };
        // Logged once per outage.
        let failed = self.failing.swap(error.is_some(), Ordering::Relaxed);
        if let Some(error) = error.filter(|_| !failed) {
            tracing::warn!(%uri, %error, "could not export traces");
        }
        Ok(response?)
    }
}
