//! Names of uploads: files that the masters store for tasks.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{CommandInfo, Uri};

/// Start of the URI of an upload.
const SCHEME: &str = "cluster://";

/// SHA-256 of an upload, which identifies it. Written as 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct UploadDigest([u8; 32]);

/// Error: a text is not the digest of an upload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid digest of an upload: expected 64 lower-case hexadecimal digits")]
#[non_exhaustive]
pub struct InvalidUploadDigest;

impl UploadDigest {
    /// Wraps a SHA-256.
    pub const fn new(bytes: [u8; 32]) -> UploadDigest {
        UploadDigest(bytes)
    }

    /// Returns the SHA-256.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the URI with which a task gets the upload under this name: `cluster://DIGEST/NAME`.
    pub fn uri(&self, name: &str) -> String {
        format!("{SCHEME}{self}/{name}")
    }

    /// Returns the digest in the URI of an upload. `None`: the URI is of another kind, or invalid.
    pub fn in_uri(uri: &str) -> Option<UploadDigest> {
        UploadDigest::split(uri).map(|(digest, _)| digest)
    }

    /// Returns the digest and the name in the URI of an upload. `None`: the URI is of another kind, or invalid.
    pub fn split(uri: &str) -> Option<(UploadDigest, &str)> {
        let (digest, name) = uri.strip_prefix(SCHEME)?.split_once('/')?;
        Some((digest.parse().ok()?, name))
    }
}

impl Uri {
    /// Returns whether the URI begins with `cluster://`, even if the rest is invalid.
    pub fn is_upload(&self) -> bool {
        self.value.starts_with(SCHEME)
    }
}

impl CommandInfo {
    /// Returns the uploads that the command names.
    pub fn uploads(&self) -> impl Iterator<Item = UploadDigest> {
        let uris = self.uris.iter();
        uris.filter_map(|uri| UploadDigest::in_uri(&uri.value))
    }
}

impl FromStr for UploadDigest {
    type Err = InvalidUploadDigest;

    fn from_str(text: &str) -> Result<UploadDigest, InvalidUploadDigest> {
        let value = |digit: u8| match digit {
            b'0'..=b'9' => Ok(digit - b'0'),
            b'a'..=b'f' => Ok(digit - b'a' + 10),
            _ => Err(InvalidUploadDigest),
        };
        let mut bytes = [0; 32];
        if text.len() != 2 * bytes.len() {
            return Err(InvalidUploadDigest);
        }
        for (byte, pair) in bytes.iter_mut().zip(text.as_bytes().chunks(2)) {
            *byte = (value(pair[0])? << 4) | value(pair[1])?;
        }
        Ok(UploadDigest(bytes))
    }
}

impl TryFrom<String> for UploadDigest {
    type Error = InvalidUploadDigest;

    fn try_from(text: String) -> Result<UploadDigest, InvalidUploadDigest> {
        text.parse()
    }
}

impl From<UploadDigest> for String {
    fn from(digest: UploadDigest) -> String {
        let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
        let pairs = digest.0.map(|byte| [digit(byte >> 4), digit(byte & 15)]);
        pairs.as_flattened().iter().collect()
    }
}

impl fmt::Display for UploadDigest {
    /// Supports a precision: `{digest:.12}` writes the first 12 digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&String::from(*self))
    }
}

impl fmt::Debug for UploadDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uri_has_exactly_one_spelling() {
        let digest = UploadDigest::new([0xa7; 32]);
        let uri = digest.uri("my tool#1");
        assert_eq!(uri, format!("cluster://{}/my tool#1", "a7".repeat(32)));
        assert_eq!(UploadDigest::split(&uri), Some((digest, "my tool#1")));
        assert_eq!(format!("{digest:.5}"), "a7a7a");
        for other in [
            format!("cluster://{digest}"),
            format!("cluster://{digest}0/a"),
            format!("cluster://{}/a", "A7".repeat(32)),
            format!("cluster://{}/a", "é".repeat(32)),
            format!("http://{digest}/a"),
        ] {
            assert_eq!(UploadDigest::in_uri(&other), None, "{other}");
        }
    }
}
