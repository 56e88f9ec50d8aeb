//! The HTTP endpoints of the agent, which are those of Apache Mesos.
//!
//! Each endpoint is available with and without the name of the actor (`/slave(1)/state`,
//! `/agent/state`, `/state`), and may end in `.json`. The path alone selects the endpoint,
//! regardless of the method: see [`target::route`].

mod about;
mod agent_metrics;
mod amounts;
mod attaching;
mod containers;
mod executor;
mod files;
pub(crate) mod gate;
mod metrics;
mod nested;
mod operator;
mod state;
mod stream;
mod task_metrics;

use std::time::Duration;

use api::access::{ENDPOINTS, Object, Permission};
use api::agent::Agenting;
use api::authentication::Realm;
use api::authority::NotAllowed;
use libproc::http::{self, Method, header};
use libproc::http::{Answer, Body, HeaderMap, Request, Respond, Response, Routes, StatusCode};
use libproc::prelude::{Context, Process};
use mesos_api::target;
use serde_json::Value;

use crate::agent::Agent;
use crate::environment::PROCESS;

/// An endpoint and its handler.
struct Page {
    path: &'static str,
    /// Realm for authentication. `None`: always allowed.
    realm: Option<Realm>,
    serve: fn(&mut Agent, Request, &mut Context<Agent>) -> Answer,
}

/// Realm of endpoints that only read.
const TELLS: Option<Realm> = Some(Realm::AgentReadOnly);
/// Realm of endpoints that change something.
const ACTS: Option<Realm> = Some(Realm::AgentReadWrite);
/// Realm of the operator API.
const OPERATES: Option<Realm> = Some(Realm::AgentReadWrite);
/// Realm of the executor API.
const EXECUTES: Option<Realm> = Some(Realm::AgentExecutor);

const PAGES: &[Page] = &[
    Page::new("about", TELLS, about::about),
    Page::new("api/v1", OPERATES, operator::serve),
    Page::new("api/v1/executor", EXECUTES, executor::serve),
    Page::new("containerizer/debug", TELLS, containers::pending),
    Page::new("containers", TELLS, containers::containers),
    Page::new("files/browse", TELLS, files::browse),
    Page::new("files/debug", TELLS, files::debug),
    Page::new("files/download", TELLS, files::download),
    Page::new("files/find", TELLS, files::find),
    Page::new("files/read", TELLS, files::read),
    Page::new("flags", TELLS, about::flags),
    Page::new("health", None, about::health),
    Page::new(TOGGLE, ACTS, about::toggle),
    Page::new(METRICS, TELLS, metrics::serve),
    Page::new("monitor/metrics", TELLS, task_metrics::serve),
    Page::new("monitor/statistics", TELLS, containers::statistics),
    Page::new("state", TELLS, state::serve),
    Page::new("system/stats", TELLS, metrics::system_stats),
    Page::new("version", None, about::version),
];

/// Path of an endpoint that the agent provides instead of the node.
const METRICS: &str = "metrics/snapshot";
/// Endpoints without the name of an actor that the agent takes over from the node.
pub(crate) const LEFT: [&str; 3] = [METRICS, "system/stats", "system/stats.json"];
/// Path of the endpoint that changes the log level, which also accepts GET.
const TOGGLE: &str = "logging/toggle";

impl Page {
    const fn new(
        path: &'static str,
        realm: Option<Realm>,
        serve: fn(&mut Agent, Request, &mut Context<Agent>) -> Answer,
    ) -> Page {
        Page { path, realm, serve }
    }
}

impl Process for Agent {
    type Protocol = Agenting;

    fn routes(routes: &mut Routes<Self>) {
        self::routes(routes);
    }
}

fn routes(routes: &mut Routes<Agent>) {
    for page in PAGES {
        routes.any(page.path, serve);
    }
    routes.post(crate::access::MESSAGES, crate::access::serve);
    // Also matches the other names of the actor, and `.json`.
    routes.any("", serve);
}

fn serve(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let paths: Vec<&str> = PAGES.iter().map(|page| page.path).collect();
    let asked = request.uri().path();
    let path =
        [PROCESS, api::AGENT].iter().find_map(|process| target::route(asked, process, &paths));
    let page = PAGES.iter().find(|page| Some(page.path) == path);
    let realm = page.map_or(TELLS, |page| page.realm);
    if let Some(Err(refusal)) = realm.map(|realm| agent.admit_client(&request, realm)) {
        return refusal.into();
    }
    if agent.is_cross_site(&request, page) {
        let text = "A page of another site may neither read nor change this.";
        return ApiError::new(StatusCode::FORBIDDEN, text).into();
    }
    match page {
        Some(page) => match agent.check_endpoint(page.path, &request) {
            Ok(()) => (page.serve)(agent, request, ctx),
            Err(refused) => ApiError::from(refused).into(),
        },
        None => ApiError::new(StatusCode::NOT_FOUND, "404 Not Found.").into(),
    }
}

impl Agent {
    /// Returns the addresses of the master, whose pages may read from this agent.
    pub(crate) fn friends(&self) -> [String; 2] {
        let address = self.options.master.upid().address();
        [address.to_string(), format!("{}:{}", self.master_name, address.port())]
    }

    /// Checks that the ACLs of Apache Mesos allow a client to use an endpoint. Grants decide about what it contains.
    fn check_endpoint(&self, path: &str, request: &Request) -> Result<(), NotAllowed> {
        let path = format!("/{path}");
        if !ENDPOINTS.contains(&path.as_str()) {
            return Ok(());
        }
        let object = Object { path: Some(&path), ..Object::default() };
        let client = self.client(request);
        client.check_acl(Permission::GetEndpoints, &object)
    }

    /// Returns whether a web page of another site has caused the browser to load a script or to
    /// change something.
    fn is_cross_site(&self, request: &Request, page: Option<&Page>) -> bool {
        let friends = self.friends();
        let friends = friends.each_ref().map(String::as_str);
        let query = Query::of(request);
        let script = query.get("jsonp").is_some();
        let toggles = page.is_some_and(|page| page.path == TOGGLE) && query.get("level").is_some();
        (script && http::is_embedded_elsewhere(request.headers(), &friends))
            || (toggles && http::is_asked_elsewhere(request.headers(), &friends))
    }
}

/// An error response.
#[derive(Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    text: String,
    /// `WWW-Authenticate` header, if authentication is required.
    challenge: Option<String>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> ApiError {
        ApiError { status, text: text.into(), challenge: None }
    }

    /// The request is not authenticated, or its user has no access.
    fn challenge(realm: Realm) -> ApiError {
        ApiError {
            challenge: Some(realm.challenge()),
            ..ApiError::new(StatusCode::UNAUTHORIZED, "401 Unauthorized.")
        }
    }

    fn bad(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, text)
    }

    /// A system call failed.
    fn failed(error: &std::io::Error) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}

impl From<NotAllowed> for ApiError {
    fn from(error: NotAllowed) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, format!("{error}\n"))
    }
}

impl From<mesos_api::BadCall> for ApiError {
    fn from(bad: mesos_api::BadCall) -> ApiError {
        let status = StatusCode::from_u16(bad.status).unwrap_or(StatusCode::BAD_REQUEST);
        ApiError::new(status, bad.text)
    }
}

impl From<ApiError> for Response {
    fn from(refusal: ApiError) -> Response {
        let mut response = Response::error(refusal.status, refusal.text);
        let challenge = refusal.challenge.map(header::HeaderValue::try_from);
        if let Some(Ok(challenge)) = challenge {
            let headers = response.headers_mut();
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        }
        if refusal.status == StatusCode::METHOD_NOT_ALLOWED {
            let post = header::HeaderValue::from_static("POST");
            response.headers_mut().insert(header::ALLOW, post);
        }
        response
    }
}

impl From<ApiError> for Answer {
    fn from(refusal: ApiError) -> Answer {
        Response::from(refusal).into()
    }
}

/// The query string of a request.
#[derive(Debug, Clone)]
struct Query(String);

impl Query {
    fn of(request: &Request) -> Query {
        Query(request.uri().query().unwrap_or_default().to_owned())
    }

    /// Returns a parameter, unless it is empty.
    fn get(&self, name: &str) -> Option<String> {
        let value = target::parameter(&self.0, name)?.into_owned();
        (!value.is_empty()).then_some(value)
    }

    fn needed(&self, name: &str) -> Result<String, ApiError> {
        let missing = || ApiError::bad(format!("Expecting '{name}=value' in query.\n"));
        self.get(name).ok_or_else(missing)
    }

    fn number(&self, name: &str) -> Result<Option<i64>, ApiError> {
        let wrong = |error| ApiError::bad(format!("Failed to parse {name}: {error}.\n"));
        let number = self.get(name).map(|text| text.parse::<i64>());
        number.transpose().map_err(wrong)
    }

    fn duration(&self, name: &str) -> Result<Option<Duration>, ApiError> {
        let wrong = |error| ApiError::bad(format!("Failed to parse {name}: {error}.\n"));
        let duration = self.get(name).map(|text| types::parse_duration(&text));
        duration.transpose().map_err(wrong)
    }

    /// Returns JSON, wrapped in a function call if the query has `jsonp`.
    fn json(&self, value: &Value) -> Result<Response, ApiError> {
        let Some(function) = self.get("jsonp") else {
            return Ok(Response::json(value));
        };
        if !http::names_function(&function) {
            return Err(ApiError::bad("'jsonp' is not the name of a function.\n"));
        }
        let script = format!("{function}({value})");
        Ok(Response::with(StatusCode::OK, "text/javascript", script))
    }
}

/// Returns a JSON response.
fn page(request: &Request, value: &Value) -> Answer {
    let page = Query::of(request).json(value);
    page.unwrap_or_else(Response::from).into()
}

/// Refuses requests to the API that do not use POST.
fn only_post(method: &Method) -> Result<(), ApiError> {
    if method == Method::POST {
        return Ok(());
    }
    let text =
        format!("405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'.");
    Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, text))
}

/// Returns a header that is valid text.
fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// Returns a response without a body.
fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::Full(Default::default()));
    *response.status_mut() = status;
    response
}
