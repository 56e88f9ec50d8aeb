//! Sends a subscription as server-sent events, which a browser reads with `EventSource`.

use std::convert::Infallible;
use std::task::Poll;
use std::time::Duration;

use axum_core::body::Body;
use axum_core::extract::FromRequestParts;
use axum_core::response::{IntoResponse, Response};
use bytes::Bytes;
use entities::Position;
use futures_util::StreamExt as _;
use futures_util::stream::poll_fn;
use hyper::http::request::Parts;
use hyper::{HeaderMap, header};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::{Item, Items, Subscription, Update, undecodable};
use crate::methods::encoded::{self, to_text};
use crate::methods::failure::{Failure, Result};

pub(crate) const EVENT_STREAM: &str = "text/event-stream";
/// Makes a browser reconnect after a second.
const RETRY: &str = "retry: 1000\n\n";
/// Interval of the comments that keep proxies from closing a stream, and that reveal a dead client.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Size in bytes from which no further update is added to a chunk.
const CHUNK_BYTES: usize = 16 << 10;
/// The last id of a stream whose entity was deleted.
const DELETED: &str = "deleted";

/// Name of the query parameter that replaces the header `Last-Event-ID`.
pub(crate) const POSITION: &str = "last_event_id";

/// Marks the response to a subscription, also a transient failure.
#[derive(Clone, Copy)]
pub(crate) struct IsSubscription;

/// Extracts the position from which a browser continues a subscription: the header `Last-Event-ID`. `None`: it begins.
///
/// Without the header, the query parameter `last_event_id` counts, because a new `EventSource` cannot send headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastEventId(pub Option<Position>);

impl LastEventId {
    pub(crate) fn of(headers: &HeaderMap) -> Result<LastEventId> {
        let text = headers.get("last-event-id").map(|value| value.to_str().unwrap_or("?"));
        LastEventId::parse("Last-Event-ID", text)
    }

    /// Falls back to the position in a query. A browser that reconnects repeats its URL, so the header is newer.
    pub(crate) fn or_in(self, query: &str) -> Result<LastEventId> {
        match (self.0, query.split('&').find_map(position_in)) {
            (None, Some(text)) => {
                LastEventId::parse(POSITION, Some(&percent_decode_str(text).decode_utf8_lossy()))
            }
            _ => Ok(self),
        }
    }

    fn parse(name: &str, text: Option<&str>) -> Result<LastEventId> {
        match text {
            None | Some("") => Ok(LastEventId(None)),
            Some(DELETED) => Err(Failure::deleted()),
            Some(text) => match text.parse() {
                Ok(position) => Ok(LastEventId(Some(position))),
                Err(error) => Err(Failure::bad_request(format!("{name} has an {error}"))),
            },
        }
    }
}

fn position_in(pair: &str) -> Option<&str> {
    pair.strip_prefix(POSITION)?.strip_prefix('=')
}

pub(crate) fn without_position(query: &str) -> String {
    Vec::from_iter(query.split('&').filter(|pair| position_in(pair).is_none())).join("&")
}

impl<S: Sync> FromRequestParts<S> for LastEventId {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<LastEventId> {
        LastEventId::of(&parts.headers)?.or_in(parts.uri.query().unwrap_or_default())
    }
}

/// A value as JSON.
pub type Json = Result<Vec<u8>, values::Error>;

/// Converts an encoded event.
pub fn event_json<E: Serialize + DeserializeOwned>(event: &[u8]) -> Json {
    values::write_json(&values::decode::<E>(event)?)
}

/// Returns the text of an update. `is_resumed`: `None` for an event.
fn frame(value: Json, position: Option<Position>, is_resumed: Option<bool>) -> Result<Bytes> {
    let mut value = value.map_err(|error| undecodable(&error))?;
    // A raw JSON value can have line breaks between its tokens, which would end the field.
    value.retain(|byte| !matches!(byte, b'\n' | b'\r'));
    let (id, position) = match position {
        Some(position) => (format!("id: {position}\n"), format!("\"{position}\"")),
        None => (String::new(), "null".to_owned()),
    };
    let head = match is_resumed {
        Some(is_resumed) => format!(
            r#"{id}data: {{"type":"snapshot","is_resumed":{is_resumed},"position":{position},"value":"#
        ),
        None => format!(r#"{id}data: {{"type":"event","position":{position},"value":"#),
    };
    Ok([head.as_bytes(), &value, b"}\n\n"].concat().into())
}

/// Returns the last text of a stream that has failed. `EventSource` reconnects after it, and then gets the status.
fn last_frame(failure: &Failure, is_json: bool) -> Bytes {
    let id =
        if *failure == Failure::deleted() { format!("id: {DELETED}\n") } else { String::new() };
    let body = match is_json {
        true => failure.body(&format!(r#","status":{}"#, failure.status())),
        false => encoded::failure(failure),
    };
    format!("{id}event: failure\ndata: {body}\n\n").into()
}

/// Returns a response with all items. `snapshot` and `to_json` convert their values. Without `to_json`, events stay
/// [encoded](crate::methods::encoded).
pub(crate) fn response<S: Send + 'static, E: Serialize + Send + 'static>(
    items: Items<S, E>,
    snapshot: fn(S) -> Json,
    to_json: Option<fn(&[u8]) -> Json>,
) -> Response {
    let render = move |item| match item {
        Item::Update(Update::Snapshot { value, position, is_resumed }) => {
            frame(snapshot(value), Some(position), Some(is_resumed))
        }
        Item::Update(Update::Event { value, position }) => {
            frame(values::write_json(&value), position, None)
        }
        Item::Encoded(event) => match (to_json, event.rendered.get()) {
            (None, _) => frame(Ok(to_text(&event.value)), event.position, None),
            (Some(_), Some(rendered)) => Ok(rendered.clone()),
            (Some(to_json), None) => frame(to_json(&event.value), event.position, None)
                .inspect(|it| drop(event.rendered.set(it.clone()))),
        },
    };
    let mut keep_alive = interval_at(Instant::now() + KEEP_ALIVE, KEEP_ALIVE);
    keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut items, mut first) = (Some(items), Some(Bytes::from_static(RETRY.as_bytes())));
    let chunks = poll_fn(move |cx| {
        let (mut frames, mut bytes) = (Vec::from_iter(first.take()), 0);
        while bytes < CHUNK_BYTES
            && let Some(Poll::Ready(item)) = items.as_mut().map(|items| items.poll_next_unpin(cx))
        {
            let frame = item.map(|item| item.and_then(render));
            if !matches!(frame, Some(Ok(_))) {
                items = None;
            }
            frames.extend(frame.map(|frame| {
                frame.unwrap_or_else(|failure| last_frame(&failure, to_json.is_some()))
            }));
            bytes += frames.last().map_or(0, Bytes::len);
        }
        Poll::Ready(Some(Ok::<_, Infallible>(match frames.len() {
            0 if items.is_none() => return Poll::Ready(None),
            0 if keep_alive.poll_tick(cx).is_ready() => Bytes::from_static(b":\n\n"),
            0 => return Poll::Pending,
            1 => frames.swap_remove(0),
            _ => frames.concat().into(),
        })))
    });
    with_body(Body::from_stream(chunks))
}

fn with_body(body: Body) -> Response {
    let headers = [(header::CONTENT_TYPE, EVENT_STREAM), (header::CACHE_CONTROL, "no-cache")];
    let mut response = (headers, body).into_response();
    response.extensions_mut().insert(IsSubscription);
    response
}

/// Returns true if a request comes from `EventSource`, which gives up after any status but 200.
pub(crate) fn is_from_event_source(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|accepted| accepted == EVENT_STREAM)
}

/// Returns the response that makes `EventSource` connect again, after one to five seconds.
pub(crate) fn retry_later() -> Response {
    let pause_ms = 1000 + libproc::env::random() % 4000;
    with_body(Body::from(format!(
        ": the subscription is unavailable at the moment\nretry: {pause_ms}\n\n"
    )))
}

impl<S: Serialize + Send + 'static, E: Serialize + DeserializeOwned + Send + 'static> IntoResponse
    for Subscription<S, E>
{
    fn into_response(self) -> Response {
        response(self.0, |value| values::write_json(&value), Some(event_json::<E>))
    }
}
