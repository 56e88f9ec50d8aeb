//! Sends server-sent events without hyper, whose buffers would be most of the memory of an idle stream.

use std::convert::Infallible;
use std::io;

use axum_core::body::Body;
use axum_core::response::Response;
use bytes::{Buf as _, Bytes};
use futures_util::stream::pending;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper::header::{self, HeaderValue};
use hyper::{StatusCode, Version};
use tokio::io::AsyncWriteExt as _;

use super::socket::Socket;

/// Returns true if a response consists of events, which hyper would send in plain chunks.
pub(super) fn is_stream(response: &Response) -> bool {
    let headers = response.headers();
    let framing = [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::TRAILER];
    headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/event-stream"))
        && (response.status(), response.version()) == (StatusCode::OK, Version::HTTP_11)
        && response.body().size_hint().exact().is_none()
        && !framing.iter().any(|name| headers.contains_key(name))
}

/// Takes the body of a response, so that hyper sends only its head.
pub(super) fn take(response: &mut Response) -> Body {
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    std::mem::replace(
        response.body_mut(),
        Body::from_stream(pending::<Result<Bytes, Infallible>>()),
    )
}

/// Sends a body in chunks. After an error the last chunk is missing, so the client notices it.
pub(super) async fn send(mut body: Body, mut socket: Socket) -> io::Result<()> {
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        if !data.is_empty() {
            let size = Bytes::from(format!("{:X}\r\n", data.len()));
            socket.write_all_buf(&mut size.chain(data).chain(&b"\r\n"[..])).await?;
        }
    }
    socket.write_all(b"0\r\n\r\n").await
}
