//! The content of an upload.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use api::uploads::{Hasher, MAX_UPLOAD_BYTES, PIECE_BYTES, UploadRefusal};
use bytes::Bytes;
use types::UploadDigest;

/// A file or bytes to upload, with their digest.
#[derive(Clone)]
pub struct Content {
    name: String,
    digest: UploadDigest,
    size: u64,
    source: Source,
}

#[derive(Clone)]
enum Source {
    File(Arc<File>),
    Bytes(Bytes),
    Pieces(Arc<AssertUnwindSafe<ReadPiece>>),
}

type Reading = Pin<Box<dyn Future<Output = io::Result<Vec<u8>>> + Send>>;
type ReadPiece = Box<dyn Fn(u64, usize) -> Reading + Send + Sync>;

fn check_size(size: u64) -> io::Result<()> {
    if size > MAX_UPLOAD_BYTES {
        let refusal = UploadRefusal::TooLarge { size, max: MAX_UPLOAD_BYTES };
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, refusal));
    }
    Ok(())
}

impl Content {
    /// Opens a file, and blocks while it computes the digest. The file stays open, so replacing it does not change the
    /// upload.
    ///
    /// # Errors
    /// Fails if the path is not a regular file, cannot be read, or is larger than [`MAX_UPLOAD_BYTES`].
    pub fn of_file(path: &Path) -> io::Result<Content> {
        let metadata = std::fs::metadata(path)?; // opening a FIFO would block
        if !metadata.is_file() {
            let kind = io::ErrorKind::InvalidInput;
            return Err(io::Error::new(kind, "it is not a regular file"));
        }
        check_size(metadata.len())?;
        let mut file = File::open(path)?;
        let (digest, size) = Hasher::read(&mut file)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        Ok(Content { name: name.into_owned(), digest, size, source: Source::File(Arc::new(file)) })
    }

    /// Wraps bytes, and computes their digest.
    pub fn of_bytes(name: &str, bytes: impl Into<Bytes>) -> Content {
        let bytes = bytes.into();
        Content {
            name: name.to_owned(),
            digest: Hasher::digest_of(&bytes),
            size: bytes.len() as u64,
            source: Source::Bytes(bytes),
        }
    }

    /// Describes a file that is not on this machine. `read` gets an offset and a length, and returns these bytes. It is
    /// called now for the digest, and again during the upload.
    ///
    /// # Errors
    /// Fails if `read` fails or returns another length, or the size exceeds [`MAX_UPLOAD_BYTES`].
    pub async fn of_pieces<R>(
        name: &str,
        size: u64,
        read: impl Fn(u64, usize) -> R + Send + Sync + 'static,
    ) -> io::Result<Content>
    where
        R: Future<Output = io::Result<Vec<u8>>> + Send + 'static,
    {
        check_size(size)?;
        let read: ReadPiece = Box::new(move |offset, length| Box::pin(read(offset, length)));
        let (source, mut hasher) =
            (Source::Pieces(Arc::new(AssertUnwindSafe(read))), Hasher::default());
        let content = Content { name: name.to_owned(), digest: hasher.digest(), size, source };
        for offset in (0..size).step_by(PIECE_BYTES) {
            hasher.update(&content.piece(offset).await?);
        }
        Ok(Content { digest: hasher.digest(), ..content })
    }

    /// Sets the name of the file in sandboxes, and in `tepui uploads`.
    #[must_use]
    pub fn named(mut self, name: &str) -> Content {
        name.clone_into(&mut self.name);
        self
    }

    /// Returns the SHA-256 of the content.
    pub fn digest(&self) -> UploadDigest {
        self.digest
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the name of the file.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the URI with which tasks get the file: `cluster://DIGEST/NAME`.
    pub fn uri(&self) -> String {
        self.digest.uri(&self.name)
    }

    /// Returns the piece at an offset.
    pub(super) async fn piece(&self, offset: u64) -> io::Result<Vec<u8>> {
        let length = self.size.saturating_sub(offset).min(PIECE_BYTES as u64) as usize;
        match &self.source {
            _ if length == 0 => Ok(Vec::new()),
            Source::Bytes(bytes) => Ok(bytes[offset as usize..][..length].to_vec()),
            Source::Pieces(read) => match (read.0)(offset, length).await? {
                piece if piece.len() == length => Ok(piece),
                _ => Err(io::ErrorKind::UnexpectedEof.into()),
            },
            Source::File(file) => {
                let (file, mut piece) = (file.clone(), vec![0; length]);
                let read = move || file.read_exact_at(&mut piece, offset).map(|()| piece);
                tokio::task::spawn_blocking(read).await?
            }
        }
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Content({})", self.uri())
    }
}
