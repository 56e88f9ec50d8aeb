//! The file of a snapshot, with the uploads that schedulers need.
//!
//! Without uploads, the file is a [`Snapshot`] of version 1, which all releases read. Version 2 wraps that, with
//! little-endian numbers:
//!
//! | bytes | content |
//! | --- | --- |
//! | 8, 4 | `TEPUISNP`, version |
//! | 8, … | length, and the snapshot of version 1 |
//! | 1, 32, 8, … | for each upload: 1, its SHA-256, its size, its content |
//! | 1 | 0 |
//!
//! Version 3 is a file of version 2 that a master has encrypted: see [`Description`].

mod encrypted;

use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom, Write};
use std::path::Path;

use api::uploads::{Hasher, UploadInfo};
use state::{Encoded, Entry, Snapshot, SnapshotError, Variable};
use types::{FrameworkId, UploadDigest};

use crate::secrets::{KeyFileError, Keys};

pub(crate) use encrypted::Encrypter;
pub use encrypted::{Description, Received};

/// Start of a file of version 2.
const HEADER: &[u8; 12] = b"TEPUISNP\x02\0\0\0";
/// The first bytes of all formats.
const MAGIC: &[u8] = b"TEPUISNP";
const UPLOAD: u8 = 1;
const END: u8 = 0;
/// Variable in which a scheduler stores the id of its framework.
const FRAMEWORK_ID: &str = "framework-id";

/// The reason why a file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The file is not a complete and intact snapshot.
    #[error(transparent)]
    Invalid(#[from] SnapshotError),
    /// The file is encrypted, and no key file is named.
    #[error("it is encrypted: name the key file of the masters with --secrets-key-file")]
    Encrypted,
    /// The key file cannot be used.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// The key file lacks the key.
    #[error(
        "it is encrypted under a key that --secrets-key-file does not contain: use the file that the masters had when it was saved"
    )]
    OtherKey,
}

/// Returns one upload for each digest that a scheduler needs.
///
/// # Errors
/// Fails if a record cannot be decoded.
pub fn needed_uploads(entries: &[Entry]) -> Result<Vec<UploadInfo>, state::Error> {
    let all = crate::uploads_in(entries)?.into_iter();
    let mut needed: Vec<UploadInfo> = all.filter_map(|(it, is)| is.then_some(it)).collect();
    needed.dedup_by_key(|upload| upload.digest);
    Ok(needed)
}

/// Returns the frameworks whose schedulers store their state among these entries of a cluster.
pub fn frameworks_with_state(entries: &[Entry]) -> Vec<FrameworkId> {
    let id = |entry: &Entry| {
        let (_, name) = entry.name.strip_prefix(crate::registry::KEPT)?.split_once('/')?;
        let variable: Variable<Encoded> = (name == FRAMEWORK_ID).then(|| entry.clone())?.into();
        variable.value()?.decode(&entry.name).ok()
    };
    entries.iter().filter_map(id).collect()
}

/// Writes the start of a file with uploads.
///
/// # Errors
/// Fails if it cannot be written.
pub fn write_start(to: &mut dyn Write, snapshot: &Snapshot) -> io::Result<()> {
    let encoded = snapshot.encode();
    to.write_all(HEADER)?;
    to.write_all(&(encoded.len() as u64).to_le_bytes())?;
    to.write_all(&encoded)
}

/// Writes the start of an upload. Its content has to follow.
///
/// # Errors
/// Fails if it cannot be written.
pub fn write_upload(to: &mut dyn Write, digest: UploadDigest, size: u64) -> io::Result<()> {
    to.write_all(&[UPLOAD])?;
    to.write_all(digest.as_bytes())?;
    to.write_all(&size.to_le_bytes())
}

/// Writes the end of a file with uploads.
///
/// # Errors
/// Fails if it cannot be written.
pub fn write_end(to: &mut dyn Write) -> io::Result<()> {
    to.write_all(&[END])
}

trait Source: Read + Seek {}

impl<T: Read + Seek> Source for T {}

/// The uploads in a file, whose digests were verified.
pub struct SavedUploads {
    source: Box<dyn Source>,
    /// Digest, offset and size of each.
    index: Vec<(UploadDigest, u64, u64)>,
}

impl std::fmt::Debug for SavedUploads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SavedUploads").field(&self.index).finish()
    }
}

impl SavedUploads {
    /// Returns the digests.
    pub fn digests(&self) -> Vec<UploadDigest> {
        self.index.iter().map(|(digest, ..)| *digest).collect()
    }

    /// Copies the content of an upload.
    ///
    /// # Errors
    /// Fails if the file lacks it, or it cannot be read or written.
    pub fn copy(&mut self, digest: UploadDigest, to: &mut dyn Write) -> io::Result<()> {
        let found = self.index.iter().find(|(saved, ..)| *saved == digest);
        let (_, offset, size) = *found.ok_or(io::ErrorKind::NotFound)?;
        self.source.seek(SeekFrom::Start(offset))?;
        io::copy(&mut self.source.by_ref().take(size), to).map(drop)
    }
}

/// Reads and verifies a snapshot. An encrypted one needs `key_file`, and is decrypted into memory.
///
/// # Errors
/// Fails if the file is not a complete and intact snapshot, or cannot be decrypted.
pub fn read(file: &Path, key_file: Option<&Path>) -> Result<(Snapshot, SavedUploads), FileError> {
    let mut source = open(file).map_err(SnapshotError::Io)?;
    if encrypted::is_encrypted(&mut source).map_err(SnapshotError::Io)? {
        let keys = Keys::read(key_file.ok_or(FileError::Encrypted)?)?;
        source = Box::new(Cursor::new(encrypted::decrypt(&mut source, &keys)?));
    } else {
        source.rewind().map_err(SnapshotError::Io)?;
    }
    Ok(decode(source)?)
}

/// Opens a file. A pipe is read into memory, because nothing is restored before all of it is verified.
fn open(path: &Path) -> io::Result<Box<dyn Source>> {
    if path == Path::new("-") {
        return in_memory(io::stdin());
    }
    let file = File::open(path)?;
    if file.metadata()?.is_file() { Ok(Box::new(file)) } else { in_memory(file) }
}

fn in_memory(mut pipe: impl Read) -> io::Result<Box<dyn Source>> {
    let mut bytes = Vec::new();
    pipe.by_ref().take(HEADER.len() as u64).read_to_end(&mut bytes)?;
    read_rest(&mut pipe, &mut bytes)?;
    Ok(Box::new(Cursor::new(bytes)))
}

/// Appends the rest of a file to its first `bytes`, unless these show that it is not a snapshot. It could be endless.
fn read_rest(source: &mut dyn Read, bytes: &mut Vec<u8>) -> io::Result<()> {
    if bytes.starts_with(MAGIC) {
        source.read_to_end(bytes)?;
    }
    Ok(())
}

fn decode(mut source: Box<dyn Source>) -> Result<(Snapshot, SavedUploads), SnapshotError> {
    let (mut bytes, mut index) = (Vec::new(), Vec::new());
    let header = HEADER.len() as u64;
    source.by_ref().take(header).read_to_end(&mut bytes)?;
    if bytes != HEADER {
        read_rest(&mut source, &mut bytes)?;
        return Ok((Snapshot::decode(&bytes)?, SavedUploads { source, index }));
    }
    let length = u64::from_le_bytes(array(&mut source)?);
    bytes.clear();
    source.by_ref().take(length).read_to_end(&mut bytes)?;
    if (bytes.len() as u64) < length {
        return Err(SnapshotError::Truncated);
    }
    let snapshot = Snapshot::decode(&bytes)?;
    loop {
        match array::<1>(&mut source)? {
            [UPLOAD] => {}
            [END] if source.read(&mut [0])? == 0 => break,
            _ => return Err(SnapshotError::Damaged),
        }
        let digest = UploadDigest::new(array(&mut source)?);
        let size = u64::from_le_bytes(array(&mut source)?);
        index.push((digest, source.stream_position()?, size));
        match Hasher::read(&mut source.by_ref().take(size))? {
            (_, read) if read < size => return Err(SnapshotError::Truncated),
            (found, _) if found != digest => return Err(SnapshotError::Damaged),
            _ => {}
        }
    }
    Ok((snapshot, SavedUploads { source, index }))
}

fn array<const N: usize>(source: &mut dyn Read) -> Result<[u8; N], SnapshotError> {
    let mut bytes = [0; N];
    match source.read_exact(&mut bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(SnapshotError::Truncated),
        read => Ok(read.map(|()| bytes)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_data_is_refused_by_its_first_bytes() {
        let mut zeros = io::repeat(0).take(1 << 20);
        assert!(decode(in_memory(&mut zeros).unwrap()).is_err());
        assert_eq!(zeros.limit(), (1 << 20) - HEADER.len() as u64);
    }

    #[test]
    fn file_with_uploads_is_rejected_if_any_byte_is_missing_or_changed() {
        let snapshot = Snapshot { info: state::SnapshotInfo::default(), entries: Vec::new() };
        let (digest, mut bytes) = (Hasher::digest_of(b"tool"), Vec::new());
        write_start(&mut bytes, &snapshot).unwrap();
        write_upload(&mut bytes, digest, 4).unwrap();
        bytes.extend(b"tool");
        write_end(&mut bytes).unwrap();
        let decoded = |bytes: &[u8]| decode(Box::new(Cursor::new(bytes.to_vec())));
        let ((read, mut uploads), mut content) = (decoded(&bytes).unwrap(), Vec::new());
        uploads.copy(digest, &mut content).unwrap();
        assert_eq!((read, &content[..]), (snapshot.clone(), &b"tool"[..]));
        for at in 0..bytes.len() {
            assert!(decoded(&bytes[..at]).is_err(), "cut at {at}");
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(decoded(&changed).is_err(), "changed at {at}");
        }
        assert_eq!(decoded(&snapshot.encode()).unwrap().1.digests(), []);
        let earlier = Snapshot::decode(&bytes);
        assert!(matches!(earlier, Err(SnapshotError::Version(2))));
    }
}
