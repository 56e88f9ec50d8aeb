//! The connections of an [`HttpClient`], with or without TLS.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum_core::body::Body;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Uri};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use libproc::text::Chain;

use super::{HttpClient, Transport};
use crate::methods::failure::{Failure, Result};

/// Timeout for opening a connection.
const CONNECT: Duration = Duration::from_secs(5);
/// Interval of the probes that reveal a lost host while a call waits for a promise, and their number.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const PROBES: u32 = 3;

fn transport(url: &str) -> Result<Transport> {
    let invalid = || {
        Failure::bad_request(format!(
            "invalid URL {url:?}: expected one such as http://127.0.0.1:8000"
        ))
    };
    let uri: Uri = url.parse().map_err(|_| invalid())?;
    let has_extras =
        uri.query().is_some() || uri.authority().is_some_and(|it| it.as_str().contains('@'));
    #[expect(deprecated, reason = "ring compiles much faster than AWS-LC")]
    let provider = rustls::crypto::ring::default_provider();
    let builder = match uri.scheme_str().filter(|_| !has_extras) {
        Some("http") => HttpsConnectorBuilder::new()
            .with_provider_and_webpki_roots(provider)
            .map_err(|it| Failure::internal(it.to_string()))?,
        Some("https") => HttpsConnectorBuilder::new().with_provider_and_native_roots(provider)?,
        _ => return Err(invalid()),
    };
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT));
    tcp.set_keepalive(Some(KEEP_ALIVE));
    tcp.set_keepalive_interval(Some(KEEP_ALIVE));
    tcp.set_keepalive_retries(Some(PROBES));
    let client = Client::builder(TokioExecutor::new())
        .build(builder.https_or_http().enable_http1().wrap_connector(tcp));
    let base = url.trim_end_matches('/').to_owned();
    Ok(Arc::new(move |request: Request<Bytes>| {
        let (client, base) = (client.clone(), base.clone());
        Box::pin(async move {
            let mut request = request.map(Full::new);
            let uri = format!("{base}{}", request.uri()).parse();
            *request.uri_mut() = uri.map_err(|error| {
                Failure::bad_request(format!("the URL cannot be sent: {error}"))
            })?;
            match client.request(request).await {
                Ok(response) => Ok(response.map(Body::new)),
                Err(error) if error.is_connect() => Err(Failure::unavailable(format_args!(
                    "cannot connect to {base}: {}",
                    Chain(&error)
                ))),
                Err(error) => Err(Failure::unknown(format_args!(
                    "the connection to {base} has failed: {}",
                    Chain(&error)
                ))),
            }
        })
    }))
}

impl HttpClient {
    /// Creates a client for the program at a URL such as `https://shop.example`. Needs the feature `http-client`.
    ///
    /// TLS trusts the certificate authorities of the system. With an invalid URL, each call fails with status 400.
    /// The client connects directly, and does not read `HTTP_PROXY` or `HTTPS_PROXY`.
    #[must_use]
    pub fn new(url: impl AsRef<str>) -> HttpClient {
        let failing = |failure: Failure| -> Transport {
            Arc::new(move |_| Box::pin(std::future::ready(Err(failure.clone()))))
        };
        HttpClient::with(transport(url.as_ref()).unwrap_or_else(failing), SystemTime::now)
    }
}
