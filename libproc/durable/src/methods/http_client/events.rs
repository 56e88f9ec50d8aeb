//! Reads a subscription from server-sent events, and connects again after any interruption.

use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use bytes::{Buf as _, Bytes, BytesMut};
use entities::__private::Method;
use entities::{Entity, Position};
use futures_util::stream::{StreamExt as _, unfold};
use http_body_util::BodyExt as _;
use libproc::Wire;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use super::{
    ATTEMPT, CHECK_URL, HttpClient, Pauses, REPEATING, arguments, failure_of, has_type,
    is_transient, whole_failure,
};
use crate::methods::encoded::{ARGUMENTS, from_text, to_text};
use crate::methods::failure::{Failure, Result};
use crate::methods::reply::method_of;
use crate::methods::subscription::sse::EVENT_STREAM;
use crate::methods::subscription::{Item, Items, Publishes, Update, undecodable};

/// Time without any data after which a connection counts as lost. Hosts send a comment every 15 seconds.
const SILENCE: Duration = Duration::from_secs(45);
/// Maximum size of the encoded arguments, in bytes. They are sent in a header.
const ARGUMENTS_MAX: usize = 16 << 10;
/// Size of a header that proxies accept by default, in bytes. nginx allows 8 KiB for the whole line.
const USUAL_HEADER_MAX: usize = 8000;

struct Reader {
    client: HttpClient,
    entity: (&'static str, Arc<str>),
    method: Method,
    arguments: Vec<u8>,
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
            let mut request = self
                .client
                .request((self.entity.0, &self.entity.1), self.method, "")?
                .header(ARGUMENTS, &self.arguments[..]);
            if let Some(position) = self.position {
                request = request.header("last-event-id", position.to_string());
            }
            let failure = match timeout(ATTEMPT, self.client.send(request, Bytes::new())).await {
                Ok(Ok(response))
                    if response.status() == 200 && has_type(&response, EVENT_STREAM) =>
                {
                    (self.body, self.buffer, self.searched) =
                        (response.into_body(), BytesMut::new(), 0);
                    return Ok(());
                }
                Ok(Ok(response)) => {
                    let advice = self.advice(response.status().as_u16());
                    failure_of(response, &advice).await
                }
                Ok(Err(failure)) => failure,
                Err(_) => Failure::unknown("the host does not answer"),
            };
            if !is_transient(&failure) || until.is_some_and(|until| Instant::now() >= until) {
                return Err(failure);
            }
            pauses.wait().await;
        }
    }

    /// Returns the advice for a status that another server than a host has sent.
    fn advice(&self, status: u16) -> String {
        match (status, self.arguments.len()) {
            (400 | 431, bytes @ USUAL_HEADER_MAX..) => format!(
                "the arguments need a header of {bytes} bytes, so raise the limit of the proxy, or send them in a call"
            ),
            _ => CHECK_URL.to_owned(),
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
            return if is_failure { Err(whole_failure(&line)) } else { Ok(line) };
        }
    }
}

/// The JSON of an [`Update`] with an [encoded](crate::methods::encoded) value.
#[derive(Deserialize)]
struct Fields<'a> {
    value: &'a str,
    position: Option<Position>,
    /// `None`: the update is an event.
    is_resumed: Option<bool>,
}

fn header_with(arguments: &[u8]) -> Result<Vec<u8>> {
    let text = "the arguments of a subscription over HTTP exceed 16 KiB: send large ones in a call";
    (arguments.len() <= ARGUMENTS_MAX).then(|| to_text(arguments)).ok_or(Failure::new(413, text))
}

impl HttpClient {
    pub(crate) async fn subscribe<A: Entity + Publishes, M: Wire, S: Send + 'static>(
        self,
        key: Arc<str>,
        (message, position): (M, Option<Position>),
        snapshot: impl Fn(M::Result) -> Result<S> + Copy + Send + 'static,
    ) -> Result<Items<S, <A as Publishes>::Event>> {
        let (method, arguments, (body, buffer, searched)) =
            (method_of::<A>(M::NAME), header_with(&arguments(&message)?)?, Default::default());
        let mut reader = Reader {
            client: self,
            entity: (A::KIND, key),
            method,
            arguments,
            position,
            body,
            buffer,
            searched,
        };
        reader.connect(Some(Instant::now() + REPEATING)).await?;
        let decode = move |json: BytesMut| {
            let Fields { value, position, is_resumed } =
                serde_json::from_slice(&json).map_err(|error| undecodable(&error))?;
            let value = from_text(value).unwrap_or_default();
            Ok(match position.zip(is_resumed) {
                Some((position, is_resumed)) => {
                    let reply = M::answer_from_wire(&value).map_err(|error| undecodable(&error))?;
                    Update::Snapshot { value: snapshot(reply)?, position, is_resumed }
                }
                None => {
                    let event = values::decode(&value).map_err(|error| undecodable(&error))?;
                    Update::Event { value: A::__unwrap(event), position }
                }
            })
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
