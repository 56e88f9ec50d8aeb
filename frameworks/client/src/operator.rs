//! The client of the master's operator API, `POST /api/v1` with JSON, and of its pages.

use std::time::Duration;

use api::master::GetMaster;
use hyper::body::Bytes;
use hyper::http::request::Builder;
use hyper::{Request, StatusCode, header};
use sdk::HttpMaster;
use sdk::http::HttpError;
use serde_json::{Value, json};

use crate::cluster::ClusterClient;
use crate::error::{ErrorKind, Result};

/// Maximum time for an answer. The master stores changes before it answers.
const PATIENCE: Duration = Duration::from_secs(20);

/// The client of the operator API.
#[derive(Debug)]
pub struct Operator {
    client: ClusterClient,
    master: HttpMaster,
}

impl Operator {
    /// Prepares requests to the leading master.
    ///
    /// # Errors
    /// Fails if a secret is set, and the server is not a master of its cluster.
    pub async fn new(client: &ClusterClient) -> Result<Operator> {
        Ok(Operator { master: client.http_master().await?, client: client.clone() })
    }

    /// Sends a request without arguments, such as `GET_QUOTA`, and returns its result.
    ///
    /// # Errors
    /// Fails if the master does not answer, or refuses.
    pub async fn ask(&self, kind: &str) -> Result<Value> {
        let mut answer = parse(&self.post(&json!({"type": kind})).await?)?;
        let result = answer.get_mut(kind.to_lowercase());
        Ok(result.map(Value::take).unwrap_or_default())
    }

    /// Sends a request that changes something.
    ///
    /// # Errors
    /// Fails if the master does not answer, or refuses.
    pub async fn call(&self, kind: &str, arguments: Value) -> Result<()> {
        let call = json!({"type": kind, kind.to_lowercase(): arguments});
        self.post(&call).await.map(drop)
    }

    /// Returns the JSON of a page, such as `/version`.
    ///
    /// # Errors
    /// Fails if the master does not answer, or has no such page.
    pub async fn page(&self, path: &str) -> Result<Value> {
        parse(&Box::pin(self.send(Request::get(path), Bytes::new())).await?)
    }

    async fn post(&self, call: &Value) -> Result<Bytes> {
        let request = Request::post("/api/v1").header(header::CONTENT_TYPE, "application/json");
        Box::pin(self.send(request, call.to_string().into())).await
    }

    async fn send(&self, request: Builder, body: Bytes) -> Result<Bytes> {
        let request = request.header(header::ACCEPT, "application/json").body(body);
        let request = request.map_err(|why| ErrorKind::Invalid.caused("invalid path", &why))?;
        let (kind, error) = match self.master.send(request, PATIENCE).await {
            Ok(body) => return Ok(body),
            Err(HttpError::Status { status, text, .. }) => {
                let kind = match status {
                    StatusCode::UNAUTHORIZED => ErrorKind::Unauthenticated,
                    StatusCode::FORBIDDEN => ErrorKind::Forbidden,
                    StatusCode::NOT_FOUND => ErrorKind::NotFound,
                    _ => ErrorKind::Failed,
                };
                let text = format!("the master refused the request ({status}): {text}");
                return Err(kind.error(text));
            }
            Err(error @ (HttpError::NoLeader | HttpError::LeaderUnreachable(_))) => {
                (ErrorKind::NoLeader, error)
            }
            Err(HttpError::Unreachable) => {
                self.client.ask(GetMaster {}).await?; // its error has the cause and the advice
                (ErrorKind::Unreachable, HttpError::Unreachable)
            }
            Err(error @ (HttpError::Timeout | HttpError::Lost)) => {
                return Err(self.client.explain(&error.into()));
            }
            Err(error) => (ErrorKind::Unreachable, error),
        };
        let failed = format!("the request to {} has failed", self.client.who());
        Err(kind.caused(&failed, &error))
    }
}

fn parse(answer: &[u8]) -> Result<Value> {
    let parsed = serde_json::from_slice(answer);
    parsed.map_err(|error| ErrorKind::Failed.caused("the reply is not JSON", &error))
}
