//! Sends the responses that may never end. Events are sent without hyper, whose buffers would be most of the memory of
//! an idle stream.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum_core::body::Body;
use axum_core::response::Response;
use bytes::{Buf as _, Bytes};
use futures_util::future::BoxFuture;
use futures_util::stream::pending;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Frame};
use hyper::header::{self, HeaderValue};
use hyper::{StatusCode, Version};
use tokio::io::AsyncWriteExt as _;

use super::socket::{LongLived, Socket};
use crate::methods::memory::{Pool, Use};

/// Content types of events.
const TYPES: [&str; 3] = ["text/event-stream", "application/x-ndjson", "application/jsonl"];

/// Returns true if a response consists of events, which hyper would send in plain chunks.
pub(super) fn is_stream(response: &Response) -> bool {
    let headers = response.headers();
    let framing = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::TRAILER];
    let found = headers.get(header::CONTENT_TYPE);
    found.is_some_and(|found| TYPES.iter().any(|it| found.as_bytes().starts_with(it.as_bytes())))
        && (response.status(), response.version()) == (StatusCode::OK, Version::HTTP_11)
        && response.body().size_hint().exact().is_none()
        && !framing.iter().any(|name| headers.contains_key(name))
}

/// Keeps nginx from collecting events, unless the route has decided otherwise.
pub(super) fn forbid_buffering(response: &mut Response) {
    response.headers_mut().entry("x-accel-buffering").or_insert(HeaderValue::from_static("no"));
}

/// A body that is polled only while there is memory for output. A route creates a piece when its body is polled.
pub(super) struct Paced {
    body: Body,
    pool: Arc<Pool>,
    /// `None`: the body does not wait for memory.
    room: Option<BoxFuture<'static, ()>>,
    _counted: LongLived,
}

impl Paced {
    pub(super) fn new(body: Body, pool: Arc<Pool>, counted: LongLived) -> Paced {
        Paced { body, pool, room: None, _counted: counted }
    }
}

impl hyper::body::Body for Paced {
    type Data = Bytes;
    type Error = axum_core::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.room.is_none() && !self.pool.fits(Use::Output, 0) {
            let pool = self.pool.clone();
            self.room = Some(Box::pin(async move { drop(pool.reserve(Use::Output, || 0).await) }));
        }
        if let Some(room) = &mut self.room {
            ready!(room.as_mut().poll(cx));
            self.room = None;
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Err(error)) = &frame {
            tracing::warn!(%error, "the body of a route's response has failed, so the response is cut off");
        }
        Poll::Ready(frame)
    }
}

/// The body of a response whose head hyper sends.
pub(super) struct Events {
    body: Body,
    /// False for HTTP/1.0, where the end of the connection ends the body.
    is_chunked: bool,
}

impl Events {
    /// Takes the body of the response to a request of this version.
    pub(super) fn take(response: &mut Response, version: Version) -> Events {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        let silent = Body::from_stream(pending::<Result<Bytes, Infallible>>());
        let body = std::mem::replace(response.body_mut(), silent);
        Events { body, is_chunked: version == Version::HTTP_11 }
    }

    /// Sends the body. After an error the last chunk is missing, so the client notices it.
    pub(super) async fn send(mut self, mut socket: Socket) -> io::Result<()> {
        loop {
            let data = match self.body.frame().await {
                Some(frame) => frame.map_err(io::Error::other)?.into_data().unwrap_or_default(),
                None if self.is_chunked => break,
                None => return Ok(()),
            };
            let (size, end) = match self.is_chunked && !data.is_empty() {
                true => (format!("{:X}\r\n", data.len()), "\r\n"),
                false => (String::new(), ""),
            };
            socket.write_all_buf(&mut size.as_bytes().chain(data).chain(end.as_bytes())).await?;
        }
        socket.write_all(b"0\r\n\r\n").await
    }
}
