//! Error responses to HTTP requests.

use api::authority::NotAllowed;
use libproc::http::header::ALLOW;
use libproc::http::{Method, Respond as _, Response, StatusCode};
use serde_json::{Map, Value};

use super::Gone;

/// An error response. [`Served::refused`](super::Served::refused) decides about its format.
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    /// HTTP status.
    pub status: StatusCode,
    /// Message for users.
    pub message: String,
    /// Details for programs.
    pub details: Map<String, Value>,
}

impl Refusal {
    /// Creates an error with a status.
    pub fn new(status: StatusCode, message: impl ToString) -> Refusal {
        Refusal { status, message: message.to_string(), details: Map::new() }
    }

    /// 400: the request is invalid.
    pub fn bad(message: impl ToString) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, message)
    }

    /// 404: the object does not exist.
    pub fn not_found(message: impl ToString) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, message)
    }

    /// 405: the path only supports these methods. The response names them in the header `Allow`.
    pub fn not_allowed(methods: &[Method]) -> Refusal {
        let names: Vec<&str> = methods.iter().map(Method::as_str).collect();
        let message = format!("this path only supports {}", names.join(", "));
        Refusal::new(StatusCode::METHOD_NOT_ALLOWED, message).with(ALLOW.as_str(), names.into())
    }

    /// Returns the response with this JSON body.
    pub(super) fn response(&self, body: &Value) -> Response {
        let mut response = Response::with(self.status, "application/json", body.to_string());
        if let Some(Value::Array(methods)) = self.details.get(ALLOW.as_str()) {
            let names: Vec<&str> = methods.iter().filter_map(Value::as_str).collect();
            if let Ok(value) = names.join(", ").parse() {
                response.headers_mut().insert(ALLOW, value);
            }
        }
        response
    }

    /// Adds a detail.
    #[must_use]
    pub fn with(mut self, name: &str, value: Value) -> Refusal {
        self.details.insert(name.to_owned(), value);
        self
    }
}

/// 403: the client may not act for the owner of the object.
impl From<NotAllowed> for Refusal {
    fn from(error: NotAllowed) -> Refusal {
        Refusal::new(StatusCode::FORBIDDEN, error)
    }
}

impl From<Gone> for Refusal {
    fn from(gone: Gone) -> Refusal {
        let status = if gone.is_hidden() {
            StatusCode::NOT_FOUND
        } else if gone.is_forbidden {
            StatusCode::FORBIDDEN
        } else if gone.is_disk() {
            StatusCode::INSUFFICIENT_STORAGE
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        Refusal::new(status, gone)
    }
}
