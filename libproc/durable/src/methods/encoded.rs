//! The format in which an [`HttpClient`](crate::HttpClient) sends and receives values: that of calls between nodes.
//! JSON would change some, such as NaN and `Some(None)`.
//!
//! A call has the content type [`MEDIA_TYPE`], and its response has the whole reply, also an `Err`. A subscription has
//! its arguments in the header [`ARGUMENTS`], and the value of each update is a text. Both are hexadecimal.
//! Its refusal has the type [`FAILURE_TYPE`], and like its last event contains the whole [`Failure`].

use std::time::SystemTime;

use libproc::Wire;

use crate::methods::failure::{Failure, Result};

pub(crate) const MEDIA_TYPE: &str = "application/x-tepui-value";
pub(crate) const FAILURE_TYPE: &str = "application/x-tepui-failure+json";
pub(crate) const ARGUMENTS: &str = "tepui-arguments";
/// Header that repeats the percent-encoded key of the path, which a proxy may decode or normalize.
pub(crate) const KEY: &str = "tepui-key";
/// Headers with which a client limits its wait for a promise, and with which a host ends that wait.
pub(crate) const PREFER: &str = "prefer";
pub(crate) const PREFERENCE_APPLIED: &str = "preference-applied";

/// How the values of a request and of its response are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Encoded,
}

/// Returns a new id for the query `request=ID`.
pub(crate) fn new_request_id(now: SystemTime) -> String {
    let now_ms = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    format!("{now_ms}-{:016x}", libproc::env::random())
}

/// Encodes the reply to a message.
pub(crate) fn reply<M: Wire>(reply: &M::Result) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let text = "the message was handled, but its reply cannot be encoded: see the log of the hosts";
    M::answer_to_wire(reply, &mut bytes).then_some(bytes).ok_or(Failure::internal(text))
}

/// Returns all fields of a failure as JSON.
pub(crate) fn failure(failure: &Failure) -> String {
    serde_json::json!(failure).to_string()
}

/// Returns bytes as a JSON string with hexadecimal digits.
pub(crate) fn to_text(bytes: &[u8]) -> Vec<u8> {
    let digits = |byte: &u8| [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
    b"\"".iter().copied().chain(bytes.iter().flat_map(digits)).chain(*b"\"").collect()
}

/// Reverses [`to_text`], with or without the quotes. `None`: the text is invalid.
pub(crate) fn from_text(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.trim_matches('"').as_bytes().as_chunks::<2>() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_has_two_digits_for_each_byte() {
        assert_eq!(to_text(&[0, 10, 255]), br#""000aff""#);
        assert_eq!(from_text(r#""000aff""#), Some(vec![0, 10, 255]));
        assert_eq!((from_text("0"), from_text("+1"), from_text("ü")), (None, None, None));
    }
}
