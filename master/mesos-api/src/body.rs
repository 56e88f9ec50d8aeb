//! Encoding of request and response bodies, and the errors they may contain.

use bytes::Bytes;
use thiserror::Error;

use super::codec::Message;
use super::codec::bounds::{Fault, FaultKind, MAX_MESSAGE_BYTES};

/// Encoding of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Encoding {
    /// JSON.
    Json,
    /// Protobuf.
    Protobuf,
}

impl Encoding {
    /// All encodings, in the order of preference.
    pub const ALL: [Encoding; 2] = [Encoding::Json, Encoding::Protobuf];

    /// Returns the media type.
    pub const fn media_type(self) -> &'static str {
        match self {
            Encoding::Json => "application/json",
            Encoding::Protobuf => "application/x-protobuf",
        }
    }

    /// Returns the encoding for a media type. Ignores case and parameters such as `charset`.
    pub fn from_media_type(text: &str) -> Option<Self> {
        let name = text.split(';').next().unwrap_or_default().trim();
        Self::ALL.into_iter().find(|encoding| encoding.media_type().eq_ignore_ascii_case(name))
    }

    /// Encodes a message.
    pub fn encode<M: Message>(self, message: &M) -> Bytes {
        match self {
            Encoding::Json => message.to_json(),
            Encoding::Protobuf => message.to_protobuf(),
        }
    }

    /// Decodes a message.
    ///
    /// # Errors
    ///
    /// The invalid or missing field, or the exceeded size limit.
    pub fn decode<M: Message>(self, body: &[u8]) -> Result<M, BadCall> {
        if body.len() > MAX_MESSAGE_BYTES {
            let length = body.len();
            return Err(BadCall::new(
                413,
                "",
                format!(
                    "The body of {length} bytes is too large: at most {MAX_MESSAGE_BYTES} are allowed"
                ),
            ));
        }
        let read = match self {
            Encoding::Json => M::from_json(without_byte_order_mark(body)),
            Encoding::Protobuf => M::from_protobuf(body),
        };
        read.map_err(|fault| self.refuse(M::NAME, fault))
    }

    fn refuse(self, name: &str, fault: Fault) -> BadCall {
        let what = match (self, fault.kind) {
            (Encoding::Json, FaultKind::Syntax) => "Failed to parse body into JSON".to_owned(),
            (Encoding::Json, _) => format!("Failed to convert JSON into {name} protobuf"),
            (Encoding::Protobuf, _) => format!("Failed to parse body into {name} protobuf"),
        };
        BadCall::new(400, fault.field, format!("{what}: {}", fault.text))
    }
}

/// Returns a JSON body without the byte order mark that tools on Windows write before it.
pub fn without_byte_order_mark(body: &[u8]) -> &[u8] {
    body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)
}

/// An error response to a request.
///
/// The texts start like those of Apache Mesos.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct BadCall {
    /// HTTP status: 400, 406, 413, 415 or 501.
    pub status: u16,
    /// Path of the invalid field, such as `accept.operations[0].launch`. Empty if the error does
    /// not concern a single field.
    pub field: String,
    /// Description for users, including the field.
    pub text: String,
}

impl BadCall {
    pub(crate) fn new(status: u16, field: impl Into<String>, text: impl Into<String>) -> Self {
        Self { status, field: field.into(), text: text.into() }
    }

    /// Creates the error for a call whose content is invalid.
    pub(crate) fn invalid(api: &str, fault: Fault) -> Self {
        let status = if fault.kind == FaultKind::Unknown { 501 } else { 400 };
        Self::new(status, fault.field, format!("Failed to validate {api}: {}", fault.text))
    }
}

/// Creates the error for a missing type, or a missing body for the type.
pub(crate) fn absent(field: &'static str) -> Fault {
    let text = format!("Expecting '{field}' to be present");
    Fault { kind: FaultKind::Missing, field: field.to_owned(), text }
}

/// Creates the error for a message with the type `UNKNOWN`.
pub(crate) fn unknown_type() -> Fault {
    let text = "The type UNKNOWN cannot be used in a call".to_owned();
    Fault { kind: FaultKind::Unknown, field: "type".to_owned(), text }
}

/// Determines the encoding of a request from its `Content-Type`.
///
/// # Errors
///
/// Status 400 if the header is missing, 415 for other media types.
pub fn request_encoding(content_type: Option<&str>) -> Result<Encoding, BadCall> {
    let Some(content_type) = content_type else {
        return Err(BadCall::new(400, "", "Expecting 'Content-Type' to be present"));
    };
    Encoding::from_media_type(content_type).ok_or_else(|| {
        BadCall::new(
            415,
            "",
            "Expecting 'Content-Type' of application/json or application/x-protobuf",
        )
    })
}
