//! Decides whether proxies and the pages of other origins may use the entities, the metrics and the page. Pure.

use axum_core::response::{IntoResponse as _, Response};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode, Version};

use crate::methods::failure::{Failure, Result};

/// Environment variables with the same effect as `--allow-proxy` and `--allow-origin`.
pub(crate) const PROXY_VARIABLE: &str = "TEPUI_ALLOW_PROXY";
pub(crate) const ORIGIN_VARIABLE: &str = "TEPUI_ALLOW_ORIGIN";
/// Time for which a browser may cache the response to a preflight request, in seconds.
const PREFLIGHT_SECONDS: u16 = 600;

/// The indirect clients that the operator has allowed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Exposure {
    pub(crate) allows_proxy: bool,
    /// Origins in the form in which browsers send them.
    pub(crate) origins: Vec<String>,
    /// False if only variables can change these settings: the program is deployed, or runs a `main` of its own.
    pub(crate) takes_options: bool,
}

impl Exposure {
    /// Returns the notice with which a program with routes and without a token starts.
    pub(crate) fn notice(&self, is_deployed: bool) -> String {
        let proxies = match self.allows_proxy {
            true => "This includes all clients of a proxy",
            false => "Proxies are refused, but not every proxy can be recognized",
        };
        format!(
            "note: entities{} are open to every client of the HTTP port. {proxies}. Before you publish the routes, {}",
            if is_deployed { " and /metrics" } else { ", /metrics and the page" },
            token_advice(is_deployed)
        )
    }

    /// Refuses a request that has passed a proxy, which was probably meant to publish only the routes.
    pub(super) fn check_proxy(&self, head: &Parts, is_deployed: bool) -> Result {
        let Some(sign) = sign_of_proxy(head).filter(|_| !self.allows_proxy) else { return Ok(()) };
        let setting = match self.takes_options {
            true => "--allow-proxy".to_owned(),
            false => format!("{PROXY_VARIABLE}=1"),
        };
        Err(Failure::forbidden(format!(
            "the request seems to come from a proxy ({sign}), and no token protects this path: {}, or start the \
             program with {setting} if the proxy restricts access",
            token_advice(is_deployed)
        )))
    }

    /// Refuses a request from a page of another origin, unless that origin is allowed.
    pub(super) fn check_origin(&self, headers: &HeaderMap) -> Result {
        if !libproc::http::is_foreign(headers) || self.allowed_origin(headers).is_some() {
            return Ok(());
        }
        let origin = headers.get(header::ORIGIN).and_then(|it| it.to_str().ok());
        Err(Failure::forbidden(format!(
            "a page of another site may not send messages: if it is yours, start the program with {}={}. A proxy \
             without TLS must also keep the header Host, with its port, for the program's own pages to be recognized",
            if self.takes_options { "--allow-origin" } else { ORIGIN_VARIABLE },
            origin.filter(|it| *it != "null").unwrap_or("ORIGIN")
        )))
    }

    fn allowed_origin<'a>(&self, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
        headers.get(header::ORIGIN).filter(|origin| self.origins.iter().any(|it| it == *origin))
    }

    /// Answers a CORS preflight request of an allowed origin. `None`: it is another request.
    pub(super) fn preflight(&self, head: &Parts) -> Option<Response> {
        if head.method != Method::OPTIONS {
            return None;
        }
        self.allowed_origin(&head.headers)?;
        let mut response = StatusCode::NO_CONTENT.into_response();
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST"));
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECONDS.into());
        // `*` would not include `Authorization`.
        for names in head.headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.append(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
        }
        Some(response)
    }

    /// Returns the CORS headers for the response to a request with these headers.
    pub(super) fn cors_headers(&self, headers: &HeaderMap) -> Vec<(HeaderName, HeaderValue)> {
        let mut cors = vec![(header::VARY, HeaderValue::from_static("origin"))];
        if let Some(origin) = self.allowed_origin(headers) {
            cors.push((header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()));
            cors.push((header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*")));
        }
        cors
    }
}

fn token_advice(is_deployed: bool) -> &'static str {
    match is_deployed {
        true => {
            "give the cluster a shared secret or TLS and deploy again, so that clients need a token"
        }
        false => "set TEPUI_TOKEN to require a token",
    }
}

/// Returns the part of a request that reveals a proxy.
fn sign_of_proxy(head: &Parts) -> Option<&str> {
    let is_added = |name: &&str| {
        matches!(*name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
    };
    // By default, nginx adds no header. Direct clients of HTTP/1.0, such as ab, omit the redundant `close`.
    let is_close = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"close");
    let is_like_nginx = head.version == Version::HTTP_10
        && head.headers.get_all(header::CONNECTION).iter().any(is_close);
    let added = head.headers.keys().map(HeaderName::as_str).find(is_added);
    added.or(is_like_nginx.then_some("HTTP/1.0 with Connection: close"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_recognized_and_direct_clients_are_not() {
        for (version, name, value, is_proxy) in [
            (Version::HTTP_10, "Connection", "Close", true),
            (Version::HTTP_11, "Forwarded", "for=10.0.0.1", true),
            (Version::HTTP_11, "Via", "1.1 Caddy", true),
            (Version::HTTP_11, "X-Real-IP", "10.0.0.1", true),
            (Version::HTTP_11, "X-Forwarded-Proto", "https", true),
            (Version::HTTP_10, "User-Agent", "ApacheBench/2.3", false),
            (Version::HTTP_10, "Connection", "Keep-Alive", false),
            (Version::HTTP_11, "Connection", "close", false),
        ] {
            let request = hyper::Request::builder().version(version).header(name, value);
            let (head, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(sign_of_proxy(&head).is_some(), is_proxy, "{name}: {value}");
        }
    }
}
