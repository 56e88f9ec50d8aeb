//! Proxy for clients that can only reach the master, such as browsers: `/agents/ID/…` leads to the files, statistics
//! and sessions of agents, `/schedulers/ID/…` to the APIs of schedulers, and `/programs/…` to deployed programs.

mod program_request;
pub(super) mod programs;
mod session;
mod upstream;

use std::net::SocketAddr;
use std::time::Duration;

use api::agent::RenewSessions;
use api::authentication::Realm;
use api::authority::{AGENT, APPLIES_RULES, CHECKS_CLIENTS, Right};
use api::error_code::NOT_CONNECTED;
use api::work::{FORWARDED_PAGES, FORWARDED_PAGES_LABEL, SERVER_LABEL};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use libproc::Wire as _;
use libproc::http::{Answer, Body, MESSAGE, Method, Request, Response, StatusCode, header};
use libproc::prelude::{Context, Later};
use mesos_api::target::{parameter, parts};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;
use types::{AgentId, FrameworkId, Labels};

use super::api_error::{ApiError, ApiResult, only};
use super::gate::check_page;
use super::openapi::Endpoints;
use crate::access::{Permit, Purpose};
use crate::audit::Action;
use crate::cluster::Agent;
use crate::process::MasterProcess;

pub(super) use upstream::{Failure, Upstream};

/// Page of agents for sessions with their tasks.
const SESSION: &str = "session";
/// Pages of agents that can be read.
const OF_AGENTS: [&str; 11] = [
    "containers",
    "files/browse",
    "files/download",
    "files/find",
    "files/read",
    "metrics",
    "metrics/snapshot",
    "monitor/metrics",
    "monitor/statistics",
    "processes",
    "state",
];
/// Pages among these that the node of the agent serves, which does not know the rules for clients.
const OF_NODES: [&str; 2] = ["metrics", "processes"];
/// First components of the paths that schedulers serve.
const OF_SCHEDULERS: [&str; 9] =
    ["help", "job", "jobs", MESSAGES, "metrics", "processes", "status", "v1", "v2"];
/// The schedulers of tepui, to which only these paths are forwarded.
const BUILT_IN: [&str; 3] = ["cron", "jobs", "services"];
/// First component of the path for messages of clients that are not nodes.
const MESSAGES: &str = "messages";
/// Pages of the queue of jobs with files of tasks: `job/ID/file`, `dir` and `download`.
const FILES: [&str; 3] = ["file", "dir", "download"];
/// Limits the number of responses that are forwarded at the same time.
static TURNS: Semaphore = Semaphore::const_new(256);
/// Time limit for connecting, and for the start of the response.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same for a message to a scheduler, which may wait for a registry. Its client waits as long.
const MESSAGE_PATIENCE: Duration = Duration::from_secs(30);
/// Maximum number of parts that wait for a slow browser.
const PIECES_MAX: usize = 4;
/// Maximum length in bytes of a response that is passed on even if its client has lost its access meanwhile. The client
/// has to learn the outcome of a request that was permitted.
const SHORT_MAX: u64 = 1 << 20;

/// A request that the master passes on to an agent or a scheduler.
#[derive(Debug)]
struct ProxyRequest {
    upstream: Upstream,
    /// Kind of the receiver, for error messages.
    whom: &'static str,
    request: hyper::Request<Body>,
}

type ProxyResult = Result<ProxyRequest, ApiError>;

pub(super) fn endpoints(api: &mut Endpoints<'_>) {
    const AGENT_ID: &str = "Id of the agent, or its address as `ip:port`";
    const UNKNOWN: &str = "The receiver is not connected, or the master does not forward this path";
    const SILENT: &str = "The receiver does not answer";
    api.any("/agents", serve_agent, "Forwards /agents/ID/PAGE to an agent");
    let pages = OF_AGENTS.join("`, `");
    api.describe(
        "get",
        "/agents/{agent}/{page}",
        "Returns a page of an agent. The query is passed on",
    )
    .needs("agent", AGENT_ID)
    .needs("page", &format!("One of `{pages}`"))
    .returns("*/*")
    .error(404, UNKNOWN)
    .error(502, SILENT);
    api.describe(
        "post",
        "/agents/{agent}/messages/{name}",
        "Sends a message to an agent, and returns its reply",
    )
    .needs("agent", AGENT_ID)
    .needs("name", "Name of the message, such as `GetAgent`")
    .takes_bytes()
    .returns(MESSAGE)
    .error(404, UNKNOWN)
    .error(502, SILENT);
    api.describe(
        "get",
        "/agents/{agent}/session",
        "A session of `tepui exec` or `attach`, with the subprotocol `tepui.session`",
    )
    .needs("agent", AGENT_ID)
    .web_socket()
    .error(404, UNKNOWN);
    api.any(
        "/schedulers",
        |master, request, ctx| {
            serve(master.proxy_to_scheduler(&request, ctx), master, &request, ctx)
        },
        "Forwards /schedulers/ID/PATH to a scheduler",
    );
    api.any(
        "/masters",
        |master, request, ctx| serve(master.proxy_to_master(&request, ctx), master, &request, ctx),
        "Forwards /masters/ADDRESS/metrics to another master",
    );
    api.describe("get", "/masters/{master}/metrics", "Returns the metrics of another master")
        .needs("master", "Its address, as `ip:port`")
        .returns("*/*")
        .error(404, "No master of the cluster has this address")
        .error(502, SILENT);
    let paths = OF_SCHEDULERS.join("`, `");
    for method in ["get", "post", "put", "patch", "delete"] {
        let operation = api.describe(
            method,
            "/schedulers/{framework}/{path}",
            "Forwards a request to the API of a scheduler",
        );
        operation
            .needs("framework", "Id of the framework")
            .needs(
                "path",
                &format!(
                    "A page of your own scheduler, or a path that begins with one of `{paths}`"
                ),
            )
            .returns("*/*")
            .error(404, UNKNOWN)
            .error(502, SILENT);
        if !["get", "delete"].contains(&method) {
            operation.takes_json();
        }
    }
}

fn serve_agent(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Ok((agent, page)) = below(&request, "/agents/")
        && page == SESSION
    {
        let opened = master.open_session(&request, &agent, ctx);
        return opened.unwrap_or_else(Response::from).into();
    }
    let proxied = master.proxy_to_agent(&request, ctx);
    if proxied.is_ok()
        && request.uri().path().trim_end_matches('/').ends_with(RenewSessions::NAME)
        && let Ok(RenewSessions { expires }) = RenewSessions::from_wire(request.body())
    {
        let client = master.client(&request);
        master.connections.renew_sessions(expires, &client);
    }
    serve(proxied, master, &request, ctx)
}

fn serve(
    proxied: ProxyResult,
    master: &mut MasterProcess,
    request: &Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    let proxied = match proxied {
        Ok(proxied) => proxied,
        Err(error) => return Response::from(error).into(),
    };
    let (answer, later) = Later::new();
    let permit = master.connections.open(master.client(request), Purpose::Response);
    ctx.defer(proxied.run(permit), |_, done, _| {
        answer.send(done.unwrap_or_else(Response::from));
    });
    later.into()
}

/// Splits a path below `root` into the id of the receiver and the [rest](with_slashes).
fn below(request: &Request, root: &str) -> Result<(String, String), ApiError> {
    let path = request.uri().path();
    let named = path.split_once(root).and_then(|(_, rest)| {
        let (id, rest) = rest.split_once('/').unwrap_or((rest, ""));
        Some((parts(id)?.first()?.to_string(), with_slashes(rest)))
    });
    named.ok_or_else(|| super::v0::not_found(request))
}

/// Returns the rest of a path without outer slashes. Generated clients encode all of it as one component, which is
/// undone here. Any other path stays as it is, because names of apps can contain encoded slashes.
fn with_slashes(rest: &str) -> String {
    let rest = rest.trim_matches('/');
    if rest.contains('/') {
        return rest.to_owned();
    }
    let decoded = rest.replace("%2F", "/").replace("%2f", "/").replace("%25", "%");
    decoded.trim_matches('/').to_owned()
}

impl MasterProcess {
    /// Prepares requests of a client to another node.
    pub(super) fn upstream(
        &self,
        request: &Request,
        to: SocketAddr,
        ctx: &Context<Self>,
    ) -> Result<Upstream, ApiError> {
        Upstream::of((request, &self.client(request)), to, ctx.node().security())
    }

    /// Checks a request to an agent, which checks the permissions of the client.
    fn proxy_to_agent(&self, request: &Request, ctx: &Context<Self>) -> ProxyResult {
        let (id, page) = below(request, "/agents/")?;
        let message = page.strip_prefix(MESSAGES).map(|name| name.trim_matches('/'));
        let right = AGENT.iter().find(|(name, _)| Some(*name) == message);
        self.admit_client(
            request,
            match right {
                Some((_, Right::Write)) => Realm::MasterReadWrite,
                _ => Realm::MasterReadOnly,
            },
        )?;
        let is_message = matches!(right, Some((_, Right::Read | Right::Write)));
        let method = if is_message { Method::POST } else { Method::GET };
        only(request, &[method])?;
        if !is_message && !OF_AGENTS.contains(&&*page) {
            let text = format!(
                "The master forwards only GET requests for {} to agents.\n",
                OF_AGENTS.join(", ")
            );
            return Err(ApiError::new(StatusCode::NOT_FOUND, text));
        }
        let agent = self.connected_agent(&id)?;
        if OF_NODES.contains(&&*page) {
            check_page(&self.client(request), &format!("/{page}"))?;
        }
        let query = request.uri().query().unwrap_or_default();
        if parameter(query, "jsonp").is_some() {
            let text = "Requests to agents do not support 'jsonp'.\n";
            return Err(ApiError::bad(text));
        }
        let target = if OF_NODES.contains(&&*page) {
            format!("/{page}?{query}")
        } else {
            format!("/{}/{page}?{query}", api::AGENT)
        };
        Ok(ProxyRequest {
            upstream: self.upstream(request, agent.pid.upid().address(), ctx)?,
            whom: "agent",
            request: upstream_request(request, &target)?,
        })
    }

    /// Checks a request for the metrics of another master, which knows no access tokens while it does not lead.
    fn proxy_to_master(&self, request: &Request, ctx: &Context<Self>) -> ProxyResult {
        self.admit_client(request, Realm::MasterReadOnly)?;
        only(request, &[Method::GET])?;
        check_page(&self.client(request), "/metrics")?;
        let (name, page) = below(request, "/masters/")?;
        let address = name.parse().ok().filter(|it| self.options.masters.contains_key(it));
        let address = address.filter(|_| page == "metrics");
        let address = address.ok_or_else(|| super::v0::not_found(request))?;
        Ok(ProxyRequest {
            upstream: self.upstream(request, address, ctx)?,
            whom: "master",
            request: upstream_request(request, "/metrics")?,
        })
    }

    /// Checks a request to a scheduler. One of an earlier version takes the client for the user of the
    /// master. So a client that changes something must be allowed to act as the user of the scheduler.
    fn proxy_to_scheduler(&self, request: &Request, ctx: &Context<Self>) -> ProxyResult {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        self.admit_client(
            request,
            if reads { Realm::MasterReadOnly } else { Realm::MasterReadWrite },
        )?;
        let (id, page) = below(request, "/schedulers/")?;
        let id = FrameworkId::new(id).map_err(|error| ApiError::bad(format!("{error}\n")))?;
        let framework = self.cluster.framework(&id);
        let client = self.client(request);
        let framework = framework.filter(|it| it.is_active() && self.shows(&client, &it.id));
        let framework = framework.ok_or_else(|| {
            let text = "No framework of this id is connected.\n";
            ApiError::new(StatusCode::NOT_FOUND, text).with_code(NOT_CONNECTED)
        })?;
        // Schedulers that use HTTP have a process on this node. Their own address is unknown.
        let node = framework.pid.as_ref().map(|pid| pid.upid().address());
        let node = node.filter(|_| framework.stream_id.is_none()).ok_or_else(|| {
            let text =
                "The scheduler uses the HTTP API, so its address is unknown. Open its own page.\n";
            ApiError::new(StatusCode::NOT_FOUND, text)
        })?;
        let path = path_at_scheduler(&page, &framework.info.labels)?;
        let has = |label| framework.info.labels.get(label).is_some();
        let checks_clients = has(CHECKS_CLIENTS);
        if checks_clients && !has(APPLIES_RULES) && client.is_ruled() {
            let text = "The scheduler has an earlier version, which does not know the rules for clients.\n";
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        if !checks_clients && (!reads || shows_files(&page)) {
            self.change(request, Action::UseScheduler(framework.id.clone()))?.done();
        }
        let query = request.uri().query();
        let query = query.map_or_else(String::new, |query| format!("?{query}"));
        Ok(ProxyRequest {
            upstream: self.upstream(request, node, ctx)?,
            whom: "scheduler",
            request: upstream_request(request, &format!("{path}{query}"))?,
        })
    }

    /// Returns a connected agent by its id, or by its address.
    pub(super) fn connected_agent(&self, name: &str) -> Result<&Agent, ApiError> {
        if let Ok(address) = name.parse::<SocketAddr>() {
            let mut agents = self.cluster.agents().filter(|agent| agent.connected);
            let found = agents.find(|agent| agent.pid.upid().address() == address);
            return found.ok_or_else(unknown_agent);
        }
        let id = AgentId::new(name).map_err(|error| ApiError::bad(format!("{error}\n")))?;
        if let Some(agent) = self.cluster.connected_agent(&id) {
            return Ok(agent);
        }
        let missing = self.cluster.has_agent(&id) || self.recovered.contains_key(&id);
        Err(if missing {
            let text = "The agent does not answer. Try again when it has reconnected.\n";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
        } else {
            unknown_agent()
        })
    }
}

fn unknown_agent() -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, "Unknown agent.\n").with_code(NOT_CONNECTED)
}

/// Returns the path at which a scheduler with these labels serves a page.
fn path_at_scheduler(page: &str, labels: &Labels) -> Result<String, ApiError> {
    if OF_SCHEDULERS.contains(&page.split('/').next().unwrap_or_default()) {
        return Ok(format!("/{page}"));
    }
    let is_built_in = labels.get(SERVER_LABEL).is_some_and(|id| BUILT_IN.contains(&id));
    if labels.get(FORWARDED_PAGES_LABEL).is_some() && !is_built_in {
        return Ok(format!("{FORWARDED_PAGES}/{page}"));
    }
    let paths = OF_SCHEDULERS.join(", ");
    let text = format!("The master forwards only requests below {paths} to this scheduler.\n");
    Err(ApiError::new(StatusCode::NOT_FOUND, text))
}

/// Returns whether a page of a scheduler contains files of a task.
fn shows_files(page: &str) -> bool {
    page.starts_with("job/") && FILES.contains(&page.rsplit('/').next().unwrap_or_default())
}

/// Creates the request for the other node.
fn upstream_request(request: &Request, target: &str) -> Result<hyper::Request<Body>, ApiError> {
    let mut proxied = hyper::Request::new(Body::Full(request.body().clone()));
    proxied.method_mut().clone_from(request.method());
    *proxied.uri_mut() = target.parse().map_err(|_| ApiError::bad("The path is invalid.\n"))?;
    for name in [header::CONTENT_TYPE, header::ACCEPT] {
        if let Some(value) = request.headers().get(&name) {
            proxied.headers_mut().insert(name, value.clone());
        }
    }
    Ok(proxied)
}

impl ProxyRequest {
    async fn run(self, permit: Permit) -> ApiResult {
        let turn = take_turn()?;
        let (to, whom) = (self.upstream.to, self.whom);
        let failed = |why: String| {
            let text = format!("The {whom} at {to} does not answer: {why}.\n");
            ApiError::new(StatusCode::BAD_GATEWAY, text)
        };
        let is_message = self.request.uri().path().split('/').take(3).any(|it| it == MESSAGES);
        let limit = if is_message && whom == "scheduler" { MESSAGE_PATIENCE } else { PATIENCE };
        let asked = timeout(limit, self.upstream.ask(self.request)).await;
        let asked =
            asked.map_err(|_| failed(format!("it takes longer than {} s", limit.as_secs())))?;
        let response = asked.map_err(|error| failed(error.to_string()))?;
        if response.status() == StatusCode::UNAUTHORIZED {
            // The client is authenticated at the master, so asking it for other credentials would
            // not help.
            let text = format!("The {whom} requires other credentials than the master.\n");
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
        Ok(passed_on(response, turn, permit))
    }
}

fn take_turn() -> Result<SemaphorePermit<'static>, ApiError> {
    let text = "The master forwards too many requests; try again.\n";
    TURNS.try_acquire().map_err(|_| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

/// Returns the response of another node for the client.
fn passed_on(
    response: hyper::Response<Incoming>,
    turn: SemaphorePermit<'static>,
    permit: Permit,
) -> Response {
    let (head, body) = response.into_parts();
    let length = body.size_hint().exact();
    let is_short = length.is_some_and(|length| length <= SHORT_MAX);
    let body = pass(body, turn);
    let mut response = Response::new(if is_short { body } else { permit.limit(body) });
    *response.status_mut() = head.status;
    let headers = response.headers_mut();
    if let Some(length) = length.filter(|_| !is_short) {
        // With the length, clients notice if the response is cut off.
        headers.insert(header::CONTENT_LENGTH, length.into());
    }
    for name in [header::CONTENT_TYPE, header::CONTENT_DISPOSITION] {
        if let Some(value) = head.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    // Output of tasks must not be interpreted as a page.
    for (name, value) in [
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox"),
    ] {
        headers.insert(name, header::HeaderValue::from_static(value));
    }
    response
}

/// Forwards a body until one side disconnects.
fn pass(mut body: Incoming, turn: SemaphorePermit<'static>) -> Body {
    let (pieces, passed) = mpsc::channel(PIECES_MAX);
    tokio::spawn(async move {
        let _turn = turn;
        loop {
            let frame = tokio::select! {
                frame = body.frame() => frame,
                () = pieces.closed() => return,
            };
            let Some(Ok(frame)) = frame else { return };
            if let Ok(piece) = frame.into_data() {
                drop(pieces.send(piece).await); // the next turn notices a disconnected client
            }
        }
    });
    Body::Stream(passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_pages_reach_only_the_api_of_a_custom_scheduler() {
        let earlier = |id: &str| Labels::new().with(SERVER_LABEL, id);
        let current = |id: &str| earlier(id).with(FORWARDED_PAGES_LABEL, "yes");
        for (page, labels, expected) in [
            ("", current("farm"), Some("/tepui-forwarded/")),
            ("system/stats", current("farm"), Some("/tepui-forwarded/system/stats")),
            ("jobs/1", earlier("farm"), Some("/jobs/1")),
            ("left", earlier("farm"), None),
            ("left", current("cron"), None),
        ] {
            assert_eq!(path_at_scheduler(page, &labels).ok().as_deref(), expected, "{page}");
        }
    }

    #[test]
    fn only_paths_that_are_encoded_as_a_whole_are_decoded() {
        for (rest, expected) in [
            ("state/", "state"),
            ("metrics%2Fsnapshot", "metrics/snapshot"),
            ("%2fv2%2fapps", "v2/apps"),
            ("v2/apps/shop%2Fweb", "v2/apps/shop%2Fweb"),
            ("v2%2Fapps%2Fshop%252Fweb", "v2/apps/shop%2Fweb"),
            ("v2%2Fapps%3Fa%20b", "v2/apps%3Fa%20b"),
        ] {
            assert_eq!(with_slashes(rest), expected);
        }
    }
}
