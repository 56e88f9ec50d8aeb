//! The start page of a node, shown to browsers at `/` unless a process handles this path.
//!
//! A single file without external resources. It requests the other pages of the node with the
//! credentials that the user enters. Information from `about` of the front process is shown at the
//! top: `{"title", "state", "links": [{"text", "href"}], "tables": [{"title", "columns", "rows",
//! "empty"}]}`.

use http::request::Parts;

use super::super::{Method, Respond, Response, StatusCode, header};
use super::wants_html;
use crate::env;

const PAGE: &str = include_str!("page.html");

/// Returns true if a browser requests `/`.
pub(crate) fn is_wanted(request: &Parts) -> bool {
    request.method == Method::GET && request.uri.path() == "/" && wants_html(request)
}

/// Replaces an error response by the start page. Needs no credentials, because the page contains
/// the login form.
pub(crate) fn instead_of(answer: Response) -> Response {
    match answer.status() {
        StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED => page(),
        _ => answer,
    }
}

fn page() -> Response {
    // Only the page's own script and style may run, not code in displayed data.
    let nonce = format!("{:032x}", u128::from_ne_bytes(env::secure_random()));
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; img-src data:; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let text = PAGE.replace("NONCE", &nonce);
    let mut page = Response::with(StatusCode::OK, "text/html; charset=utf-8", text);
    let headers = page.headers_mut();
    if let Ok(policy) = header::HeaderValue::try_from(policy) {
        headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    for (name, value) in
        [(header::CACHE_CONTROL, "no-store"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")]
    {
        headers.insert(name, header::HeaderValue::from_static(value));
    }
    page
}
