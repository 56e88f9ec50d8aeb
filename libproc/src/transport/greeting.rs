//! Greetings that two nodes exchange before frames: each is a length and a MessagePack map.
//!
//! Nonces and proofs are lists instead of arrays: serde generates code for each byte of an array,
//! which would add 2 % to the size of this crate.

use std::io;
use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::body;
use crate::net::Stream;
use crate::security::{Denied, denial};

/// Protocol version. Raised when older nodes can no longer read frames or greetings.
pub(super) const VERSION: u16 = 2;
/// Maximum size of a greeting, in bytes.
const GREETING_MAX: usize = 1024;
/// Maximum bytes read and discarded from a rejected client before closing.
const DISCARDED_MAX: usize = 64 << 10;

/// First greeting, sent by the dialer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) version: u16,
    /// Address at which the dialer can be reached.
    pub(super) address: SocketAddr,
    /// Random number drawn at each start of the node. A restarted node at the same address counts
    /// as a new node.
    pub(super) incarnation: u64,
    /// Address that the dialer has dialed.
    pub(super) to: SocketAddr,
    /// Nonce for the answerer's proof. `None` without a shared secret.
    #[serde(default)]
    pub(super) nonce: Option<Vec<u8>>,
    /// Label of the dialer's keys, if the answerer has delegated them.
    #[serde(default)]
    pub(super) label: Option<String>,
    /// Set if the dialer may already be connected under another address of the answerer. The
    /// answerer then keeps the existing connection.
    #[serde(default)]
    pub(super) knocks: bool,
    /// True if the dialer supports the frames `Pause` and `Resume`.
    #[serde(default)]
    pub(super) pauses: bool,
    /// True if the dialer supports the frame `Many`.
    #[serde(default)]
    pub(super) many: bool,
    /// True if the dialer never discards an answer for lack of room.
    #[serde(default)]
    pub(super) keeps_replies: bool,
    /// True if the dialer accepts calls, and the frame `Piece`.
    #[serde(default)]
    pub(super) calls: bool,
}

/// The fields of [`Hello`] that are the same in all versions.
#[derive(Debug, Deserialize)]
pub(super) struct HelloVersion {
    pub(super) version: u16,
}

/// Reply to a [`Hello`] if the nodes share a secret.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Challenge {
    /// Nonce for the dialer's proof.
    pub(super) nonce: Vec<u8>,
    /// Label of the answerer's keys, if the dialer has delegated them.
    #[serde(default)]
    pub(super) label: Option<String>,
}

/// The dialer's reply to a [`Challenge`]: one proof for each of its keys.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Proofs {
    pub(super) proofs: Vec<Vec<u8>>,
}

/// Last greeting, sent by the answerer, with its proof if the nodes share a secret.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Sealed {
    /// An encoded [`Welcome`].
    #[serde(with = "serde_bytes")]
    pub(super) welcome: Vec<u8>,
    #[serde(default)]
    pub(super) proof: Option<Vec<u8>>,
}

/// The answerer's description of itself.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) incarnation: u64,
    /// True if the answerer accepts this connection.
    pub(super) accepted: bool,
    /// The answerer's own address, which may differ from the dialed one. `None` from older nodes.
    #[serde(default)]
    pub(super) address: Option<SocketAddr>,
    /// True if the answerer already has a connection to the dialer and keeps it.
    #[serde(default)]
    pub(super) connected: bool,
    /// True if the answerer supports the frames `Pause` and `Resume`.
    #[serde(default)]
    pub(super) pauses: bool,
    /// True if the answerer supports the frame `Many`.
    #[serde(default)]
    pub(super) many: bool,
    /// True if the answerer never discards an answer for lack of room.
    #[serde(default)]
    pub(super) keeps_replies: bool,
    /// True if the answerer accepts calls, and the frame `Piece`.
    #[serde(default)]
    pub(super) calls: bool,
}

/// The optional parts of the protocol that a peer has announced: see [`Hello`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Features {
    pub(super) pauses: bool,
    pub(super) many: bool,
    pub(super) keeps_replies: bool,
    pub(super) calls: bool,
}

/// Why a handshake failed.
#[derive(Debug)]
pub(super) enum Failure {
    Network(io::Error),
    Denied(Denied),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match denial(&error) {
            Some(denied) => Failure::Denied(denied),
            None => Failure::Network(error),
        }
    }
}

impl From<Denied> for Failure {
    fn from(denied: Denied) -> Failure {
        Failure::Denied(denied)
    }
}

/// A connection during the handshake.
pub(super) struct GreetingStream {
    pub(super) stream: Stream,
    /// Bytes received after the last greeting.
    pub(super) unread: BytesMut,
}

impl GreetingStream {
    pub(super) fn new(stream: Stream) -> GreetingStream {
        GreetingStream { stream, unread: BytesMut::with_capacity(GREETING_MAX) }
    }

    /// Sends an [encoded](encode) greeting, preceded by `opening`, in one write. Returns the
    /// greeting.
    pub(super) async fn send(&mut self, opening: &[u8], body: Vec<u8>) -> io::Result<Vec<u8>> {
        let length = (body.len() as u32).to_le_bytes();
        self.stream.write_all(&[opening, &length, &body].concat()).await?;
        self.stream.flush().await?;
        Ok(body)
    }

    /// Receives the next greeting, still encoded.
    pub(super) async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some((length, rest)) = self.unread.split_first_chunk::<4>() {
                let length = u32::from_le_bytes(*length) as usize;
                if length > GREETING_MAX {
                    return Err(invalid("the greeting is too long"));
                }
                if rest.len() >= length {
                    self.unread.advance(4);
                    return Ok(self.unread.split_to(length).freeze());
                }
            }
            if self.stream.read_buf(&mut self.unread).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Sends the reason for the rejection and closes the connection.
    pub(super) async fn deny(mut self, denied: Denied) {
        let answer: Result<(), Denied> = Err(denied);
        if let Ok(answer) = encode(&answer)
            && self.send(&[], answer).await.is_ok()
        {
            close_gracefully(self.stream).await;
        }
    }
}

/// Closes a connection so that the last message arrives. Closing a socket with unread input would
/// reset the connection and discard what was sent.
pub(super) async fn close_gracefully(mut stream: Stream) {
    if stream.shutdown().await.is_ok() {
        let mut rest = [0; 4096];
        let mut left = DISCARDED_MAX;
        // Errors do not matter: the connection ends either way.
        while left > 0
            && let Ok(count @ 1..) = stream.read(&mut rest).await
        {
            left = left.saturating_sub(count);
        }
    }
}

pub(super) fn encode<T: Serialize>(greeting: &T) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    match body::encode(greeting, &mut body) {
        true => Ok(body),
        false => Err(invalid("the greeting cannot be encoded")),
    }
}

pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    crate::decode(body).map_err(|_| invalid("the greeting could not be decoded"))
}

/// Decodes an answer that may be a rejection.
pub(super) fn decode_answer<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    let answer: Result<T, Denied> = decode(body)?;
    Ok(answer?)
}

fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
