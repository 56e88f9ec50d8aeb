//! Built-in pages of every node: processes, metrics and routes.

mod help;
pub(super) mod page;
mod processes;
mod query;

use std::collections::BTreeMap;
use std::time::Duration;

use http::request::Parts;
use tokio::time::Instant;

use super::{Method, Respond, Response, StatusCode, header};
use super::{is_embedded_elsewhere, names_function};
use crate::metrics::{TextFormat, gather, gather_all, openmetrics, snapshot};
use crate::node::{Daemon, Node};
use query::{ApiError, Query, refused};

pub(crate) use processes::{HandlerPage, MESSAGES_COUNTED, OnePage, ProcessPage, State};
pub(crate) use query::percent_decode;

/// Default time to wait for metrics that processes must provide.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum for this time.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// A page, or an error response.
type Page = Result<Response, ApiError>;

/// The built-in pages, as listed in `/help`.
const PAGES: [(&str, &str); 6] = [
    ("help", "All routes; /help/<process> for one process, ?format=json for programs"),
    ("metrics", "All metrics for Prometheus and other monitoring systems"),
    ("metrics/snapshot", "All metrics as flat JSON; ?prefix=, ?timeout=5secs, ?jsonp="),
    ("processes", "All processes; ?prefix=, ?limit=, ?sort=busy|mailbox|handled"),
    ("processes/<id>", "One process, with its queued messages by name"),
    ("__processes__", "The same as /processes"),
];

/// Returns true if the path is a built-in page.
pub(crate) fn is_page(path: &str) -> bool {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    match first {
        "processes" | "__processes__" | "help" => true,
        "metrics" => matches!(rest, "" | "snapshot"),
        _ => false,
    }
}

/// Returns true for the status pages of [`HttpAccess`](crate::security::HttpAccess): the built-in
/// ones, and the list of targets for monitoring systems, which a process may provide.
pub(crate) fn is_open_page(path: &str) -> bool {
    is_page(path) || path == "metrics/targets"
}

/// Answers a request for a built-in page. Returns `None` if `path` belongs to a process.
pub async fn answer(node: &Node, path: &str, request: &Parts) -> Option<Response> {
    if !is_page(path) {
        return None;
    }
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    if request.method != Method::GET && request.method != Method::HEAD {
        let text = "use GET here\n";
        return Some(Response::error(StatusCode::METHOD_NOT_ALLOWED, text));
    }
    let query = Query::of(request);
    let page = match (first, rest) {
        ("metrics", "") => metrics(node, &query, request).await,
        ("metrics", _) => numbers(node, &query, request).await,
        ("help", "") => help::all(node, &query, request).await,
        ("help", rest) => help::one(node, rest, &query, request).await,
        (_, "") => processes::all(node, &query).await,
        (_, id) => processes::one(node, &percent_decode(id)),
    };
    Some(page.unwrap_or_else(ApiError::into_response))
}

async fn metrics(node: &Node, query: &Query, request: &Parts) -> Page {
    let format = TextFormat::preferred(&request.headers);
    let deadline = Instant::now() + query.duration("timeout", TIMEOUT, TIMEOUT_MAX)?;
    let readings = gather_all(node, query.text("prefix"), deadline).await;
    let page = openmetrics::page(&readings, format);
    let mut response = Response::with(StatusCode::OK, format.content_type(), page);
    let vary = header::HeaderValue::from_static("accept");
    response.headers_mut().insert(header::VARY, vary);
    Ok(response)
}

async fn numbers(node: &Node, query: &Query, request: &Parts) -> Page {
    let timeout = query.duration("timeout", TIMEOUT, TIMEOUT_MAX)?;
    let function = query.get("jsonp");
    if function.is_some() && is_embedded_elsewhere(&request.headers, &[]) {
        let text = "a page of another site may not read this";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    if function.is_some_and(|function| !names_function(function)) {
        return Err(refused("`jsonp` must be the name of a function"));
    }
    let all = node.daemon().numbers(query.text("prefix"), timeout).await;
    let Some(function) = function else {
        return Ok(Response::json(&all));
    };
    let page = serde_json::to_string(&all).expect("the map can be converted to JSON");
    let script = format!("{function}({page})");
    Ok(Response::with(StatusCode::OK, "text/javascript", script))
}

impl Daemon<'_> {
    /// Returns the metrics of `/metrics/snapshot` whose names start with `prefix`, including
    /// [registered](Node::metrics) ones. Waits up to `timeout`, at most one minute, for metrics
    /// that processes must provide, and omits those that are late.
    pub fn numbers(
        &self,
        prefix: &str,
        timeout: Duration,
    ) -> impl Future<Output = BTreeMap<String, serde_json::Number>> + Send + use<> {
        let deadline = Instant::now() + timeout.min(TIMEOUT_MAX);
        let (node, prefix) = (self.0.clone(), prefix.to_owned());
        async move { snapshot::flat(&gather(&node, &prefix, deadline).await) }
    }
}

/// Returns true if the client prefers HTML.
fn wants_html(request: &Parts) -> bool {
    let accept = request.headers.get(header::ACCEPT);
    let accept = accept.and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/html"))
}
