//! Endpoints from before the v1 API, which many tools for Apache Mesos use.
//!
//! Each one is available with and without the prefix `/master` and the suffix `.json`, for all methods. With
//! `?jsonp=` it returns a script that calls a function.

mod actions;
pub(super) mod agent;
mod flags;
mod flat;
mod framework;
mod machines;
pub(super) mod metrics;
mod roles;
mod state;
mod task;

use std::borrow::Cow;

use api::authentication::Realm;
use bytes::Bytes;
use libproc::http::{Request, Respond as _, Response, Routes, StatusCode};
use libproc::http::{header, is_embedded_elsewhere, names_function};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::api_error::{ApiError, ApiResult};
use super::page::Page;

use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Maximum length of an error about a body, in characters. It can quote the whole body.
const MAX_SHOWN: usize = 512;

/// Pages that replace those of the node with the same names.
pub(crate) const FRONT: &[&str] = &["metrics/snapshot"];

type Serve = fn(&MasterProcess, &Request, &Context<MasterProcess>) -> ApiResult;

macro_rules! pages {
    ($($path:literal => $page:path, for $realm:expr),* $(,)?) => {
        /// Adds the routes.
        pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
            actions::routes(routes);
            machines::routes(routes); $(
            for path in [$path, concat!($path, ".json")] {
                routes.any(path, |master, request, ctx| {
                    let page: Serve = $page;
                    let realm: Option<Realm> = $realm;
                    let admitted = realm.map_or(Ok(None), |r| master.admit_client(&request, r));
                    let answer = admitted.and_then(|_| page(master, &request, ctx));
                    answer.unwrap_or_else(Response::from)
                });
            }
        )* }
    };
}

pages! {
    "state" => state::state, for TELLS,
    "state-summary" => state::summary, for TELLS,
    "slaves" => state::slaves, for TELLS,
    "frameworks" => state::frameworks, for TELLS,
    "tasks" => state::tasks, for TELLS,
    "roles" => state::roles, for TELLS,
    "flags" => state::flags, for TELLS,
    "version" => state::version, for None,
    "metrics/snapshot" => state::metrics, for TELLS,
    "health" => health, for None,
    "redirect" => redirect, for None,
}

/// Realm of the pages that show the state of the cluster.
const TELLS: Option<Realm> = Some(Realm::MasterReadOnly);

fn health(_: &MasterProcess, _: &Request, _: &Context<MasterProcess>) -> ApiResult {
    Ok(Response::new(libproc::http::Body::Full(Bytes::new())))
}

/// Redirects to the leading master.
fn redirect(master: &MasterProcess, request: &Request, _: &Context<MasterProcess>) -> ApiResult {
    // A longer path would lead to this redirect again.
    let path = request.uri().path().trim_end_matches('/');
    if !path.trim_end_matches(".json").ends_with("/redirect") {
        return Err(not_found(request));
    }
    let port = master.info.address.rsplit(':').next().unwrap_or_default();
    let location = format!("//{}:{port}", master.info.hostname);
    let mut response = Response::new(libproc::http::Body::Full(Bytes::new()));
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    let location = header::HeaderValue::try_from(location)
        .map_err(|_| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "the hostname is invalid"))?;
    response.headers_mut().insert(header::LOCATION, location);
    Ok(response)
}

/// Returns the error for an unknown page. Messages of Apache Mesos's own protocol get an
/// explanation.
pub(super) fn not_found(request: &Request) -> ApiError {
    let letters = ["/mesos.internal.", "/mesos.scheduler."];
    let is_letter = |kind: &&str| request.uri().path().contains(*kind);
    let text = if letters.iter().any(is_letter) {
        "This master does not speak the messages between libprocess and Mesos: \
             frameworks come by the HTTP scheduler API, POST /api/v1/scheduler."
    } else {
        "404 Not Found."
    };
    ApiError::new(StatusCode::NOT_FOUND, text)
}

/// Answers with a long page as JSON, or as a script that calls a function.
pub(super) fn page<F>(
    master: &MasterProcess,
    request: &Request,
    write: impl FnOnce(Snapshot, Page) -> F + Send + 'static,
) -> ApiResult
where
    F: Future<Output = Page> + Send + 'static,
{
    let snapshot = master.snapshot_for(master.client(request));
    let function = function(request)?.map(Cow::into_owned);
    let content_type = match &function {
        Some(_) => "text/javascript",
        None => "application/json",
    };
    let write = |mut page: Page| async move {
        if let Some(function) = &function {
            page.raw(format!("{function}(").as_bytes());
        }
        let snapshot = page.visible(snapshot).await;
        let mut page = write(snapshot, page).await;
        if function.is_some() {
            page.end(')');
        }
        page
    };
    master.page_writer.answer(request, content_type, write)
}

/// Parses a JSON body. `what` names it in errors.
fn body<T: DeserializeOwned>(request: &Request, what: &str) -> Result<T, ApiError> {
    serde_json::from_slice(mesos_api::without_byte_order_mark(request.body())).map_err(|error| {
        let text = format!("Failed to parse {what}: {error}");
        ApiError::bad(text.chars().take(MAX_SHOWN).collect::<String>())
    })
}

/// Returns resources in the format of these pages.
pub(super) fn flat(resources: &types::Resources) -> impl Serialize + '_ {
    flat::Flat(resources)
}

/// Answers with JSON, or with a script that calls a function.
pub(super) fn json(request: &Request, value: &impl Serialize) -> ApiResult {
    let Some(function) = function(request)? else {
        return Ok(Response::json(value));
    };
    let failed = |error: serde_json::Error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    };
    let mut script = format!("{function}(").into_bytes();
    serde_json::to_writer(&mut script, value).map_err(failed)?;
    script.push(b')');
    Ok(Response::with(StatusCode::OK, "text/javascript", script))
}

/// Returns the function for a script, if the request names one.
fn function(request: &Request) -> Result<Option<Cow<'_, str>>, ApiError> {
    let Some(function) = argument(request, "jsonp") else {
        return Ok(None);
    };
    if is_embedded_elsewhere(request.headers(), &[]) {
        let text = "Pages of other sites cannot read this";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    if !names_function(&function) {
        let text = "Expecting 'jsonp' to be the name of a function";
        return Err(ApiError::bad(text));
    }
    Ok(Some(function))
}

/// Returns a parameter of the query.
fn argument<'r>(request: &'r Request, name: &str) -> Option<Cow<'r, str>> {
    parameter(request.uri().query()?, name)
}

/// Returns a number from the query. As in Apache Mesos, negative numbers mean no limit, and invalid
/// ones are ignored.
fn count(request: &Request, name: &str, default: usize) -> usize {
    let said = argument(request, name).and_then(|text| text.parse::<i64>().ok());
    said.map_or(default, |count| usize::try_from(count).unwrap_or(usize::MAX))
}
