//! Sends a report or the piece of a file to a host of a program, on the port of its node.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use api::programs::ProgramKey;
use bytes::Bytes;
use durable::tasks::exchange::{Orders, PATH, POLL};
use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, StatusCode, header};
use libproc::__private::derive_security;
use libproc::http::{Body, client};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

/// Maximum size of an answer in bytes: the added tasks, and the ids of all known ones.
const ANSWER_MAX: usize = 6 << 20;
/// Time limit for opening a connection, and for an answer after the time that its host may wait.
const CONNECT: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_secs(10);
/// Maximum length of a host's error in the log, in bytes.
const ERROR_MAX: usize = 300;

/// The answer of a host that has not carried out a request.
#[derive(Debug)]
pub(crate) struct Refusal(pub(crate) StatusCode, pub(crate) String);

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "status {}: {:?}", self.0, self.1)
    }
}

/// Returns the orders of a host, and their size in bytes.
pub(crate) async fn ask(
    host: SocketAddr,
    key: (&ProgramKey, bool),
    report: Bytes,
) -> Result<(Orders, usize)> {
    post(host, key, PATH, report).await
}

/// Returns the answer of a host, and its size in bytes. `target` is a path with its query.
pub(crate) async fn post<T: DeserializeOwned>(
    host: SocketAddr,
    (key, is_tls): (&ProgramKey, bool),
    target: &str,
    body: Bytes,
) -> Result<(T, usize)> {
    let security =
        derive_security(key.as_ref(), is_tls.then(|| libproc::source_ip(host)).transpose()?)?;
    let mut request = Request::post(target);
    if let Some(authorization) = security.http_authorization() {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let request = request.body(Body::Full(body))?;
    let answer = async move {
        let (head, body) = client::send(host, &security, request, CONNECT).await?.into_parts();
        let json = Limited::new(body, ANSWER_MAX)
            .collect()
            .await
            .map_err(|error| anyhow!(error))?
            .to_bytes();
        let text = || String::from_utf8_lossy(&json[..json.len().min(ERROR_MAX)]).into_owned();
        ensure!(head.status.is_success(), Refusal(head.status, text()));
        Ok((
            serde_json::from_slice(&json)
                .map_err(|error| anyhow!("invalid JSON at byte {}", error.column()))?,
            json.len(),
        ))
    };
    timeout(CONNECT + POLL + ANSWER, answer).await?
}
