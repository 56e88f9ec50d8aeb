//! Reads keys and certificates from files.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use zeroize::Zeroizing;

use super::SecurityError;
use crate::text::unmarked;

/// Maximum size of a certificate file, in bytes. Sufficient for all public authorities.
#[cfg(feature = "tls")]
pub(super) const CERTIFICATES_MAX: u64 = 1 << 20;
/// Permission bits for users other than the owner.
const OTHERS: u32 = 0o077;

/// Reads a secret from a file. Logs a warning if other users can read it.
pub(super) fn read_secret(path: &Path, max: u64) -> Result<Zeroizing<Vec<u8>>, SecurityError> {
    let (bytes, mode) = read_with_mode(path, max).map_err(|source| error(path, source))?;
    let bytes = unmarked(bytes);
    if mode & OTHERS != 0 {
        let mode = format!("{:o}", mode & 0o777);
        tracing::warn!(
            path = %path.display(), mode,
            "other users can read this secret: run chmod 600 on it"
        );
    }
    Ok(Zeroizing::new(bytes))
}

/// Reads a public file.
#[cfg(feature = "tls")]
pub(super) fn read(path: &Path, max: u64) -> Result<Vec<u8>, SecurityError> {
    let (bytes, _) = read_with_mode(path, max).map_err(|source| error(path, source))?;
    Ok(unmarked(bytes))
}

fn read_with_mode(path: &Path, max: u64) -> io::Result<(Vec<u8>, u32)> {
    let mut file = File::open(path)?;
    let metadata = file.metadata()?;
    let mut bytes = Vec::with_capacity(metadata.len().min(max) as usize + 1);
    (&mut file).take(max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it is larger than {max} bytes"),
        ));
    }
    Ok((bytes, metadata.mode()))
}

fn error(path: &Path, source: io::Error) -> SecurityError {
    SecurityError::Read { path: path.to_owned(), source }
}
