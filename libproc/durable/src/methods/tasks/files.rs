//! Reads the files that tasks have kept, piece by piece.

use std::sync::Arc;

use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::try_unfold;
use hyper::header::CONTENT_TYPE;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};

/// Maximum size of a piece, in bytes.
pub const PIECE_BYTES: usize = 1 << 20;
/// Path on the port of a host's node at which the launcher waits for a [`Wanted`] piece, or `null`. Its next POST has
/// that piece as its body, and the parameters of [`Wanted::query`].
pub const PATH: &str = "/inspector/task-files";
/// Path on that port at which the launcher gets the addresses of the files that entities hold, by POST.
pub const HELD_PATH: &str = "/inspector/kept-files";
/// Differs from the scheme of uploads, because a task extracts an uploaded archive, but never a kept one.
pub(super) const SCHEME: &str = "kept://";

/// A piece that a deployed host needs from its launcher.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    pub digest: String,
    pub offset: u64,
}

impl Wanted {
    /// Returns the query for the delivery of this piece. `status` is 200, 404 if the file is missing, or 503 if the
    /// body has the text of another error.
    pub fn query(&self, status: u16) -> String {
        format!("digest={}&offset={}&status={status}", self.digest, self.offset)
    }
}

/// Returns the piece at an offset of the file with an address. An empty piece is the end.
pub type Source = Arc<dyn Fn(String, u64) -> BoxFuture<'static, Result<Bytes>> + Send + Sync>;

fn hexadecimal(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}

/// Returns the address of a kept file.
pub fn address(sha256: &[u8], path: &str) -> String {
    format!("{SCHEME}{}/{}", hexadecimal(sha256), path.rsplit('/').next().unwrap_or_default())
}

/// Returns the URI from which agents fetch a kept file. `None`: this is not the address of one.
pub fn upload_uri(address: &str) -> Option<String> {
    Some(format!("cluster://{}", address.strip_prefix(SCHEME)?))
}

/// Returns the SHA-256 in an address, as 64 hexadecimal digits. `None`: the address is invalid.
pub fn digest(address: &str) -> Option<&str> {
    let (digest, _) = address.strip_prefix(SCHEME)?.split_once('/')?;
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    (digest.len() == 64 && digest.bytes().all(is_digit)).then_some(digest)
}

/// Returns the error for a file that does not exist.
pub fn missing(address: &str) -> Failure {
    Failure::not_found(format!(
        "the file {address} does not exist, or was released and has expired: run its task again"
    ))
}

/// A [kept file](crate::guide::tasks#results) that is being read. A route can return it as its response.
pub struct File {
    source: Source,
    address: String,
    /// Number and hash of the bytes that were fetched.
    offset: u64,
    hash: Context,
    /// The next piece. Reading ahead verifies the hash before the last piece is returned.
    next: Bytes,
}

impl Client {
    /// Opens a file by its address in [`Exit::files`](super::Exit::files).
    ///
    /// # Errors
    /// Status 400 if the address is invalid, 404 if the file has expired, and 503 if it cannot be read now.
    pub async fn read_file(&self, address: impl AsRef<str>) -> Result<File> {
        let text = "this process cannot read the files of tasks: read them in a route or a step of a program that is \
                    deployed with --tasks";
        let source = self.shared().files.get().ok_or_else(|| Failure::internal(text))?;
        File::open(source.clone(), address.as_ref().to_owned()).await
    }

    /// Sets where kept files are read from. Only the first call has an effect.
    #[doc(hidden)]
    pub fn set_file_source(&self, source: Source) {
        self.shared().files.get_or_init(|| source);
    }
}

impl File {
    async fn open(source: Source, address: String) -> Result<File> {
        if digest(&address).is_none() {
            return Err(Failure::bad_request(
                "the address of a file is invalid: use a value of `Exit::files`",
            ));
        }
        let mut file =
            File { source, address, offset: 0, hash: Context::new(&SHA256), next: Bytes::new() };
        file.next = file.fetch().await?;
        Ok(file)
    }

    async fn fetch(&mut self) -> Result<Bytes> {
        let piece = (self.source)(self.address.clone(), self.offset).await?;
        self.offset += piece.len() as u64;
        self.hash.update(&piece);
        if piece.is_empty()
            && digest(&self.address) != Some(&*hexadecimal(self.hash.clone().finish().as_ref()))
        {
            return Err(Failure::internal(format!(
                "the file {} is damaged: run its task again",
                self.address
            )));
        }
        Ok(piece)
    }

    /// Returns the next piece, of up to 1 MiB. `None`: the file is complete, and matches its checksum.
    ///
    /// # Errors
    /// Like [`Client::read_file`], or status 500 if the file is damaged. After status 503, you can call it again.
    pub async fn piece(&mut self) -> Result<Option<Bytes>> {
        if self.next.is_empty() {
            return Ok(None);
        }
        let next = self.fetch().await?;
        Ok(Some(std::mem::replace(&mut self.next, next)))
    }

    /// Reads the rest of the file into memory.
    ///
    /// # Errors
    /// Like [`piece`](File::piece).
    pub async fn bytes(mut self) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Some(piece) = self.piece().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }
}

impl IntoResponse for File {
    fn into_response(self) -> Response {
        let pieces = try_unfold(self, |mut file| async move {
            let piece = file.piece().await;
            piece.map(|piece| Some((piece?, file)))
        });
        ([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(pieces)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    /// Opens the file with this content, from a source that has `stored` in pieces of two bytes.
    async fn open(content: &str, stored: &'static str) -> Result<File> {
        let source: Source = Arc::new(move |_, offset| {
            let piece = Bytes::from_iter(stored.bytes().skip(offset as usize).take(2));
            Box::pin(async { Ok(piece) })
        });
        let sha256 = ring::digest::digest(&SHA256, content.as_bytes());
        File::open(source, address(sha256.as_ref(), "out/a")).await
    }

    #[tokio::test]
    async fn file_is_complete_or_fails() {
        for text in ["", "ab", "abcde"] {
            assert_eq!(open(text, text).await.unwrap().bytes().await.unwrap(), text.as_bytes());
        }
        assert!(open("abcde", "").await.is_err());
        for (stored, is_complete) in [("abcde", true), ("abcd", false), ("abXde", false)] {
            let body = open("abcde", stored).await.unwrap().into_response().into_body();
            assert_eq!(body.collect().await.is_ok(), is_complete, "{stored}");
        }
    }
}
