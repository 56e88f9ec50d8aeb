//! Encodes requests and answers as one line of JSON. The bytes of a backup follow that line.

use bytes::Bytes;

use super::{AdminError, Answer, Reply, Request};

/// Encodes a request for a host.
pub fn encode_request(request: &Request) -> String {
    serde_json::to_string(request).expect("requests have no maps")
}

pub(crate) fn decode_request(bytes: &[u8]) -> Answer<Request> {
    serde_json::from_slice(bytes).map_err(|_| AdminError::Unsupported)
}

pub(crate) fn encode_answer(answer: &Answer) -> Vec<u8> {
    let mut encoded = serde_json::to_vec(answer).expect("the keys of all maps are strings");
    encoded.push(b'\n');
    if let Ok(Reply::Backup { bytes, .. }) = answer {
        encoded.extend_from_slice(bytes);
    }
    encoded
}

/// Decodes the complete answer of a host.
pub fn decode_answer(encoded: &Bytes) -> Answer {
    let end = encoded.iter().position(|byte| *byte == b'\n').ok_or(AdminError::Unsupported)?;
    match serde_json::from_slice::<Answer>(&encoded[..end]).map_err(|_| AdminError::Unsupported)? {
        Ok(Reply::Backup { id, files, .. }) => {
            Ok(Reply::Backup { id, files, bytes: encoded.slice(end + 1..) })
        }
        answer => answer,
    }
}
