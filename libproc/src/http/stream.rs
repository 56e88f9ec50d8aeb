//! Streaming requests, which are passed to their route before the body is complete.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use ::http::request::Parts;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;

use super::{Request, header};

/// Media type of streaming bodies: length-prefixed records.
const RECORDS: &str = "application/recordio";

/// The body of a streaming request. Data is read only on demand.
#[derive(Debug)]
pub struct BodyStream(Incoming);

/// Holds the body until the route takes it.
#[derive(Clone)]
struct Left(Arc<Mutex<Option<Incoming>>>);

/// The client disconnected before the end of the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokeOff;

impl fmt::Display for BrokeOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the connection closed before the end of the body")
    }
}

impl std::error::Error for BrokeOff {}

impl BodyStream {
    /// Takes the body of a request with `Content-Type: application/recordio`. Returns `None` for
    /// other requests, which are read completely, and for a second call.
    pub fn take(request: &Request) -> Option<BodyStream> {
        let Left(left) = request.extensions().get()?;
        let body = left.lock().unwrap_or_else(PoisonError::into_inner).take();
        body.map(BodyStream)
    }

    /// Returns the next bytes, or `None` at the end.
    ///
    /// # Errors
    /// If the client disconnected before the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BrokeOff> {
        while let Some(frame) = self.0.frame().await {
            if let Ok(data) = frame.map_err(|_| BrokeOff)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}

/// Returns true for a streaming request.
pub(super) fn is_stream(parts: &Parts) -> bool {
    let content_type = parts.headers.get(header::CONTENT_TYPE);
    let content_type = content_type.and_then(|value| value.to_str().ok());
    let bare = content_type.and_then(|value| value.split(';').next());
    bare.is_some_and(|bare| bare.trim().eq_ignore_ascii_case(RECORDS))
}

/// Stores the body for the route.
pub(super) fn leave(parts: &mut Parts, body: Incoming) {
    parts.extensions.insert(Left(Arc::new(Mutex::new(Some(body)))));
}
