//! Reads an upload from the keepers that have it.

use std::collections::BTreeSet;
use std::time::Duration;

use libproc::Node;
use libproc::env::Instant;
use types::UploadDigest;

use super::{CheckUpload, Hasher, Location, NoPiece, Piece, ReadPiece};

/// Time limit for one piece. Then the next keeper is asked.
const ANSWER: Duration = Duration::from_secs(15);
/// Pause after all keepers were busy.
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum time for which the keepers may be busy.
const PATIENCE: Duration = Duration::from_secs(60);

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
                let request = ReadPiece { digest, ticket, offset };
                let reason = match self.node.ask_within(&keeper, request, ANSWER).await {
                    Ok(Ok(Piece(bytes))) if bytes.is_empty() => {
                        self.complain(self.source);
                        "its file is too short".to_owned()
                    }
                    Ok(Ok(Piece(bytes))) => {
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
