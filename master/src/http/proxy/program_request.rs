//! Sends a request of the page of a program to the first of its tasks that answers.

use std::net::SocketAddr;
use std::time::Duration;

use api::programs::ProgramKey;
use bytes::Bytes;
use futures_util::future::select_ok;
use hyper::body::Incoming;
use libproc::__private::derive_security;
use libproc::http::{Body, Method, Request, StatusCode, header};
use tokio::time::{sleep, timeout};

use super::{Failure, PATIENCE, Upstream, passed_on, take_turn};
use crate::access::Permit;
use crate::http::api_error::{ApiError, ApiResult};
use crate::registry::ProgramRecord;

/// Time after which the next task is asked as well. A lost or frozen machine then delays the page only briefly.
const STAGGER: Duration = Duration::from_millis(400);
/// Maximum number of tasks that are asked.
const ASKED_MAX: usize = 8;
/// Time limit for the reply of an entity. Hosts give up after 31 s.
const CALL: Duration = Duration::from_secs(35);
/// Maximum size of the body of a request in bytes, as on the HTTP port of a host.
const BODY_MAX: usize = 1 << 20;

pub(super) struct ProgramRequest {
    name: String,
    key: ProgramKey,
    is_tls: bool,
    /// Nodes of the tasks, the preferred one first.
    tasks: Vec<SocketAddr>,
    /// Path and query at a task.
    target: String,
    /// `None`: the request only reads.
    body: Option<Bytes>,
}

impl ProgramRequest {
    pub(super) fn new(
        record: &ProgramRecord,
        is_tls: bool,
        tasks: Vec<SocketAddr>,
        endpoint: &str,
        request: &Request,
    ) -> Result<ProgramRequest, ApiError> {
        let (name, query) = (record.name.clone(), request.uri().query().unwrap_or_default());
        if tasks.is_empty() {
            let text = format!("No host of {name} is running here: see `tepui actors list`.\n");
            return Err(ApiError::new(StatusCode::BAD_GATEWAY, text));
        }
        if request.body().len() > BODY_MAX {
            let text = "The body is larger than 1 MiB: split the request into several calls.\n";
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let target = match endpoint {
            "processes" | "metrics/snapshot" => format!("/{endpoint}?{query}"),
            _ => format!("/inspector/{endpoint}?{query}"),
        };
        let body = (request.method() == Method::POST).then(|| request.body().clone());
        Ok(ProgramRequest { name, key: record.key.clone(), is_tls, tasks, target, body })
    }

    pub(super) async fn run(self, permit: Permit) -> ApiResult {
        let turn = take_turn()?;
        let failed = |text: String| ApiError::new(StatusCode::BAD_GATEWAY, text);
        // A request that changes something is sent only once, to a task that has just answered.
        let read = if self.body.is_some() { "/inspector/ping" } else { &self.target };
        let first = timeout(PATIENCE, self.first_answer(read)).await;
        let first = first.unwrap_or_else(|_| Err("it takes longer than 10 s".into()));
        let (task, mut response) =
            first.map_err(|why| failed(format!("No task of {} answers: {why}.\n", self.name)))?;
        if let Some(body) = &self.body {
            let reply = timeout(CALL, self.ask(task, &self.target, Some(body.clone()))).await;
            response = reply.ok().and_then(Result::ok).ok_or_else(|| {
                failed(format!(
                    "The task at {task} did not answer, and may have carried out the request.\n"
                ))
            })?;
        }
        Ok(passed_on(response, turn, permit))
    }

    async fn first_answer(
        &self,
        target: &str,
    ) -> Result<(SocketAddr, hyper::Response<Incoming>), Failure> {
        let ask = async |(task, place): (&SocketAddr, u32)| {
            sleep(STAGGER * place).await;
            let response = self.ask(*task, target, None).await?;
            // Errors of the inspector are JSON. All others are those of the node.
            let is_json = response
                .headers()
                .get(header::CONTENT_TYPE)
                .is_some_and(|it| it == "application/json");
            match response.status() {
                _ if is_json => Ok((*task, response)),
                StatusCode::NOT_FOUND => {
                    Err("its hosts are starting, or need `cargo update` and a new deployment to get a page".into())
                }
                status => Err(Failure::from(format!("the task at {task} has answered with {status}"))),
            }
        };
        let asked = self.tasks.iter().take(ASKED_MAX).zip(0..).map(|it| Box::pin(ask(it)));
        Ok(select_ok(asked).await?.0)
    }

    async fn ask(
        &self,
        task: SocketAddr,
        target: &str,
        body: Option<Bytes>,
    ) -> Result<hyper::Response<Incoming>, Failure> {
        let own_ip = self.is_tls.then(|| libproc::source_ip(task)).transpose()?;
        let upstream = Upstream::with(task, derive_security(self.key.as_ref(), own_ip)?);
        let method = if body.is_some() { Method::POST } else { Method::GET };
        let request = hyper::Request::builder().method(method).uri(target);
        upstream.ask(request.body(Body::Full(body.unwrap_or_default()))?).await
    }
}
