//! The client of the master's operator API, `POST /api/v1` with JSON.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use anyhow::{Context as _, Result, anyhow};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::http::request::Builder;
use hyper::{Request, StatusCode};
use libproc::Security;
use serde_json::{Value, json};

use crate::client::{Client, OTHER_MASTER};
use crate::connecting::connect;

/// Maximum time for an answer. The master stores changes before it answers.
const PATIENCE: Duration = Duration::from_secs(20);
/// Maximum size of an answer, in bytes.
const ANSWER_MAX: usize = 16 << 20;

/// An answer of the master with the status of an error.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) why: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Refusal { status, why } = self;
        write!(f, "the master refused the request ({status}): {why}")
    }
}

impl std::error::Error for Refusal {}

/// The client of the operator API.
pub(crate) struct Operator {
    address: SocketAddr,
    security: Security,
    /// Value of the `Authorization` header.
    authorization: Option<String>,
}

impl Operator {
    /// Connects to the leading master.
    ///
    /// # Errors
    /// Fails if a secret is set, and the server is not a master of its cluster.
    pub(crate) async fn new(client: &Client, security: Security) -> Result<Operator> {
        Ok(Operator {
            authorization: client.authorization(&security).await?,
            address: client.leader().upid().address(),
            security,
        })
    }

    /// Sends a request without arguments, such as `GET_QUOTA`, and returns its result.
    ///
    /// # Errors
    /// Fails if the master does not answer, or refuses.
    pub(crate) async fn ask(&self, kind: &str) -> Result<Value> {
        let answer = self.post(&json!({"type": kind})).await?;
        let mut answer: Value = serde_json::from_slice(&answer).context("the reply is not JSON")?;
        Ok(answer[kind.to_lowercase()].take())
    }

    /// Sends a request that changes something.
    ///
    /// # Errors
    /// Fails if the master does not answer, or refuses.
    pub(crate) async fn call(&self, kind: &str, arguments: Value) -> Result<()> {
        let call = json!({"type": kind, kind.to_lowercase(): arguments});
        self.post(&call).await.map(drop)
    }

    /// Returns the JSON of a page, such as `/version`.
    ///
    /// # Errors
    /// Fails if the master does not answer, or has no such page.
    pub(crate) async fn page(&self, path: &str) -> Result<Value> {
        let asked = tokio::time::timeout(PATIENCE, self.send(Request::get(path), Bytes::new()));
        let answer = asked.await.map_err(|_| self.too_late())??;
        serde_json::from_slice(&answer).context("the reply is not JSON")
    }

    fn too_late(&self) -> anyhow::Error {
        anyhow!("the master at {} did not reply in time", self.address)
    }

    async fn post(&self, call: &Value) -> Result<Bytes> {
        let request = Request::post("/api/v1").header("content-type", "application/json");
        let body = Bytes::from(call.to_string());
        let posted = tokio::time::timeout(PATIENCE, self.send(request, body)).await;
        posted.map_err(|_| self.too_late())?
    }

    async fn send(&self, request: Builder, body: Bytes) -> Result<Bytes> {
        let failed = || format!("could not send a request to the master at {}", self.address);
        let connection = connect(self.address, &self.security).await;
        let mut connection =
            connection.map_err(|error| match error.downcast_ref::<io::Error>() {
                Some(refused) if refused.kind() == io::ErrorKind::ConnectionRefused => {
                    let address = self.address;
                    anyhow!("no master is running at {address}: {OTHER_MASTER}")
                }
                _ => error.context(failed()),
            })?;
        let mut request = request
            .header("host", self.address.to_string())
            .header("accept", "application/json");
        if let Some(authorization) = &self.authorization {
            request = request.header("authorization", authorization);
        }
        let request = request.body(Full::new(body))?;
        let response = connection
            .send_request(request)
            .await
            .with_context(failed)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_MAX)
            .collect()
            .await;
        let body = body
            .map_err(|error| anyhow!(error).context(failed()))?
            .to_bytes();
        if !status.is_success() {
            let why = String::from_utf8_lossy(&body).trim().to_owned();
            return Err(Refusal { status, why }.into());
        }
        Ok(body)
    }
}
