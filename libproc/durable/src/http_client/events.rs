//! Reads a subscription from server-sent events, and connects again after any interruption.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use bytes::{Buf as _, Bytes, BytesMut};
use entities::__private::Method;
use entities::{Entity, Position};
use futures_util::stream::{StreamExt as _, unfold};
use http_body_util::BodyExt as _;
use libproc::Wire;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::{
    ATTEMPT, HttpClient, Pauses, REPEATING, arguments, failure_in, failure_of, is_transient,
};
use crate::failure::{Failure, Result};
use crate::gateway::query::is_text;
use crate::reply::{is_unwrapped, method_of};
use crate::subscription::{Fields, Item, Items, Publishes, Update, undecodable};

/// Time without any data after which a connection counts as lost. Hosts send a comment every 15 seconds.
const SILENCE: Duration = Duration::from_secs(45);

struct Reader {
    client: HttpClient,
    entity: (&'static str, Arc<str>),
    method: Method,
    query: String,
    position: Option<Position>,
    body: Body,
    /// Received bytes that have not been read as a line, and how many of them are known to have no line break.
    buffer: BytesMut,
    searched: usize,
}

impl Reader {
    /// Connects for the first time within a time limit, or again without one.
    async fn connect(&mut self, until: Option<Instant>) -> Result {
        let mut pauses = Pauses::default();
        if until.is_none() {
            pauses.wait().await;
        }
        loop {
            let mut request =
                self.client.request((self.entity.0, &self.entity.1), self.method, &self.query);
            if let Some(position) = self.position {
                request = request.header("last-event-id", position.to_string());
            }
            let failure = match timeout(ATTEMPT, self.client.send(request, Bytes::new())).await {
                Ok(Ok(response)) if response.status() == 200 => {
                    (self.body, self.buffer, self.searched) =
                        (response.into_body(), BytesMut::new(), 0);
                    return Ok(());
                }
                Ok(Ok(response)) => failure_of(response).await,
                Ok(Err(failure)) => failure,
                Err(_) => Failure::unknown("the host does not answer"),
            };
            if !is_transient(&failure) || until.is_some_and(|until| Instant::now() >= until) {
                return Err(failure);
            }
            pauses.wait().await;
        }
    }

    /// `None`: the connection has ended.
    async fn line(&mut self) -> Option<BytesMut> {
        loop {
            if let Some(at) = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(std::mem::take(&mut self.searched) + at);
                self.buffer.advance(1);
                return Some(line);
            }
            self.searched = self.buffer.len();
            let frame = timeout(SILENCE, self.body.frame()).await.ok()??.ok()?;
            self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }

    /// Returns the JSON of the next update.
    async fn data(&mut self) -> Result<BytesMut> {
        let mut is_failure = false;
        loop {
            let Some(mut line) = self.line().await else {
                Box::pin(self.connect(None)).await?;
                is_failure = false;
                continue;
            };
            is_failure |= line == b"event: failure"[..];
            if !line.starts_with(b"data: ") {
                continue;
            }
            line.advance("data: ".len());
            if !is_failure {
                return Ok(line);
            }
            let status = serde_json::from_slice::<Value>(&line)
                .ok()
                .and_then(|body| body["status"].as_u64());
            let status = status.and_then(|it| it.try_into().ok()).unwrap_or(500);
            let body = line
                .strip_suffix(format!(r#","status":{status}}}"#).as_bytes())
                .map(|rest| [rest, b"}"].concat());
            return Err(failure_in(status, body.as_deref().unwrap_or(&line)));
        }
    }
}

fn fields<T: DeserializeOwned>(json: &[u8]) -> Result<Fields<T>> {
    serde_json::from_slice(json).map_err(|error| undecodable(&error))
}

/// Returns the arguments of a message as a query.
fn query_of<M: Wire>(message: &M) -> Result<String> {
    let invalid =
        |error| Failure::new(422, format!("an argument cannot be part of a URL: {error}"));
    let fields: BTreeMap<String, Value> =
        serde_json::from_slice(&arguments(message)?).map_err(invalid)?;
    let pair = |(name, value): (String, Value)| {
        let text = match value {
            Value::Null if is_text::<M>(&name) => return None,
            Value::String(text) if is_text::<M>(&name) => text,
            other => other.to_string(),
        };
        Some(
            [name, text]
                .map(|part| utf8_percent_encode(&part, NON_ALPHANUMERIC).to_string())
                .join("="),
        )
    };
    Ok(fields.into_iter().filter_map(pair).collect::<Vec<_>>().join("&"))
}

impl HttpClient {
    pub(crate) async fn subscribe<A: Entity + Publishes, M: Wire, S: Send + 'static>(
        self,
        key: Arc<str>,
        (message, position): (M, Option<Position>),
        snapshot: impl Fn(M::Result) -> Result<S> + Copy + Send + 'static,
    ) -> Result<Items<S, <A as Publishes>::Event>> {
        let (method, query, (body, buffer, searched)) =
            (method_of::<A>(M::NAME), query_of(&message)?, Default::default());
        let mut reader = Reader {
            client: self,
            entity: (A::KIND, key),
            method,
            query,
            position,
            body,
            buffer,
            searched,
        };
        reader.connect(Some(Instant::now() + REPEATING)).await?;
        let decode = move |json: BytesMut| match fields::<IgnoredAny>(&json)? {
            Fields { position: Some(position), is_resumed: Some(is_resumed), .. } => {
                // The value is the last field.
                let json = match json
                    .windows(8)
                    .position(|it| it == br#""value":"#)
                    .filter(|_| is_unwrapped(method))
                {
                    Some(at) => [&json[..at + 8], br#"{"Ok":"#, &json[at + 8..], b"}"].concat(),
                    None => json.to_vec(),
                };
                Ok(Update::Snapshot {
                    value: snapshot(fields(&json)?.value)?,
                    position,
                    is_resumed,
                })
            }
            Fields { position, .. } => {
                Ok(Update::Event { value: A::__unwrap(fields(&json)?.value), position })
            }
        };
        let items = unfold(Some(reader), move |reader| async move {
            let mut reader = reader?;
            let update = reader.data().await.and_then(decode);
            if let Ok(
                Update::Snapshot { position, .. } | Update::Event { position: Some(position), .. },
            ) = &update
            {
                reader.position = Some(*position);
            }
            let reader = update.is_ok().then_some(reader);
            Some((update.map(Item::Update), reader))
        });
        Ok(items.boxed())
    }
}
