//! Reads an upload from the keepers that have it.

use std::collections::BTreeSet;
use std::time::Duration;

use libproc::Node;
use libproc::env::Instant;
use types::UploadDigest;

use super::{CheckUpload, Hasher, Location, NoPiece, PIECE_BYTES, Piece, ReadPiece};

/// Time limit for one piece. Then the next keeper is asked.
const ANSWER: Duration = Duration::from_secs(15);
/// Pause after all keepers were busy.
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum time for which the keepers may be busy.
const PATIENCE: Duration = Duration::from_secs(60);
/// Size of the first and smallest piece, in bytes.
const PIECE_MIN: usize = 32 << 10;
/// Time that a piece may take on the link. Heartbeats wait behind it in the same connection.
const TRANSFER: Duration = Duration::from_millis(100);

/// Chooses the size of pieces by the speed of the link.
struct Pace {
    bytes: usize,
    /// The shortest time of a piece, which is mostly latency.
    fastest: Duration,
}

impl Pace {
    fn new() -> Pace {
        Pace { bytes: PIECE_MIN, fastest: Duration::MAX }
    }

    fn adapt(&mut self, took: Duration) {
        self.fastest = self.fastest.min(took);
        let transfer = took - self.fastest;
        if transfer < TRANSFER / 2 {
            self.bytes = PIECE_BYTES.min(self.bytes * 2);
        } else if transfer > TRANSFER {
            self.bytes = PIECE_MIN.max(self.bytes / 2);
        }
    }
}

/// A running download. If a keeper fails, it continues with the next one.
pub struct Download {
    node: Node,
    location: Location,
    /// Index of the source that is asked first.
    source: usize,
    /// Indices of the sources that have sent pieces.
    used: BTreeSet<usize>,
    offset: u64,
    hasher: Hasher,
    pace: Pace,
}

/// The reason why a download has failed. With a new [`Location`], it can succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DownloadError {
    /// No keeper has sent the next piece. The text is the reason of the last one.
    #[error("no master sends the upload {0:.12}: {1}")]
    Unavailable(UploadDigest, String),
    /// The content does not match the digest. The keepers were told to check their files.
    #[error("the upload {0:.12} is damaged on a master")]
    Damaged(UploadDigest),
}

impl Download {
    /// Prepares a download, whose requests are sent through `node`.
    pub fn new(node: &Node, location: Location) -> Download {
        Download {
            node: node.clone(),
            location,
            source: 0,
            used: BTreeSet::new(),
            offset: 0,
            hasher: Hasher::default(),
            pace: Pace::new(),
        }
    }

    /// Returns the next piece. `None`: the upload is complete, and matches its digest. Pieces must not be used before
    /// that.
    ///
    /// # Errors
    /// Fails if no keeper sends the piece, or the content is wrong.
    pub async fn piece(&mut self) -> Result<Option<Vec<u8>>, DownloadError> {
        let digest = self.location.digest;
        if self.offset >= self.location.size {
            if self.hasher.digest() == digest {
                return Ok(None);
            }
            self.used.iter().for_each(|source| self.complain(*source));
            return Err(DownloadError::Damaged(digest));
        }
        let began = Instant::now();
        let mut why = "none has it".to_owned();
        loop {
            let mut is_busy = false;
            for _ in 0..self.location.sources.len() {
                let (keeper, ticket) = self.location.sources[self.source].clone();
                let offset = self.offset;
                let request = ReadPiece { digest, ticket, offset, length: Some(self.pace.bytes) };
                let asked = Instant::now();
                let reason = match self.node.ask_within(&keeper, request, ANSWER).await {
                    Ok(Ok(Piece(bytes))) if bytes.is_empty() => {
                        self.complain(self.source);
                        "its file is too short".to_owned()
                    }
                    Ok(Ok(Piece(bytes))) => {
                        self.pace.adapt(asked.elapsed());
                        self.used.insert(self.source);
                        self.offset += bytes.len() as u64;
                        self.hasher.update(&bytes);
                        return Ok(Some(bytes));
                    }
                    Ok(Err(refused)) => {
                        is_busy |= refused == NoPiece::Busy;
                        refused.to_string()
                    }
                    Err(error) => error.to_string(),
                };
                why = format!("{}: {reason}", keeper.upid().address());
                self.source = (self.source + 1) % self.location.sources.len();
            }
            if !is_busy || began.elapsed() >= PATIENCE {
                return Err(DownloadError::Unavailable(digest, why));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn complain(&self, source: usize) {
        let (keeper, ticket) = self.location.sources[source].clone();
        let digest = self.location.digest;
        self.node.tell(&keeper, CheckUpload { digest, ticket });
    }
}

impl std::fmt::Debug for Download {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Download({} at {})", self.location.digest, self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_large_unless_they_would_hold_up_the_link() {
        for (mbit, latency_ms) in [(4.0, 0), (10.0, 0), (10.0, 200), (1_000.0, 0), (1_000.0, 200)] {
            let mut pace = Pace::new();
            for _ in 0..20 {
                let transfer = Duration::from_secs_f64(pace.bytes as f64 * 8.0 / (mbit * 1e6));
                assert!(transfer < 3 * TRANSFER, "{mbit} Mbit/s");
                pace.adapt(transfer + Duration::from_millis(latency_ms));
            }
            assert_eq!(pace.bytes == PIECE_BYTES, mbit > 100.0);
        }
    }
}
