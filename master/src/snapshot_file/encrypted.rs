//! Snapshots that are encrypted under the key for secrets, so that their holder learns nothing about the cluster.

use std::io::{self, Read};

use rand::Rng as _;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use state::SnapshotError;
use types::FrameworkId;

use super::{FileError, array};
use crate::registry::Encrypted;
use crate::secrets::Keys;

/// Start of a file of version 3.
const HEADER: &[u8; 12] = b"TEPUISNP\x03\0\0\0";
/// End of such a file, after a length of 0.
const TRAILER: &[u8; 16] = b"\0\0\0\0TEPUISNP END";

/// The part of an encrypted snapshot that can be read without the key.
///
/// The file has these parts, with little-endian numbers:
///
/// | bytes | content |
/// | --- | --- |
/// | 8, 4 | `TEPUISNP`, version 3 |
/// | 4, … | length, and the description as JSON |
/// | 4, … | for each piece: length, nonce, and the piece encrypted with AES-256-GCM |
/// | 4, 12 | 0, `TEPUISNP END` |
///
/// Each piece also authenticates the description and its own number. Together they are a file of version 2, which shows
/// whether its end is missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Description {
    /// Time at which the snapshot was taken, in milliseconds since 1970.
    pub taken_ms: u64,
    /// Frameworks whose schedulers have their state in the snapshot.
    pub with_state: Vec<FrameworkId>,
    /// Uploads that are missing, each with the reason.
    pub lost: Vec<String>,
    /// Id of the key.
    key: String,
    /// A random number, so that pieces of different files cannot be mixed.
    id: u64,
}

/// Writes the parts of an encrypted snapshot.
pub(crate) struct Encrypter {
    keys: Keys,
    description: Vec<u8>,
    /// Number of pieces so far.
    pieces: u64,
}

impl Encrypter {
    pub(crate) fn new(
        keys: Keys,
        taken_ms: u64,
        with_state: Vec<FrameworkId>,
        lost: Vec<String>,
    ) -> Encrypter {
        let (key, id) = (keys.current().to_owned(), libproc::env::rng().random());
        let description = Description { taken_ms, with_state, lost, key, id };
        let description = serde_json::to_vec(&description).unwrap_or_default();
        Encrypter { keys, description, pieces: 0 }
    }

    pub(crate) fn start(&self) -> Vec<u8> {
        [&HEADER[..], &with_length(&self.description)].concat()
    }

    /// Encrypts the next piece. `None`: the system provides no random numbers.
    pub(crate) fn piece(&mut self, piece: &[u8]) -> Option<Vec<u8>> {
        let encrypted = self.keys.seal(&context(&self.description, self.pieces), piece)?;
        self.pieces += 1;
        Some(with_length(&encrypted.data))
    }

    pub(crate) fn end(&self) -> Vec<u8> {
        TRAILER.to_vec()
    }
}

/// Follows the download of an encrypted snapshot, without the key.
#[derive(Debug, Default)]
pub struct Received {
    description: Option<Description>,
    /// All bytes until the description is complete, and then the last ones.
    kept: Vec<u8>,
}

impl Received {
    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.kept.extend_from_slice(bytes);
        if self.description.is_none() {
            let json = self.kept.strip_prefix(HEADER).and_then(|mut rest| part(&mut rest).ok());
            self.description = json.and_then(|json| serde_json::from_slice(&json).ok());
        }
        if self.description.is_some() {
            self.kept.drain(..self.kept.len().saturating_sub(TRAILER.len()));
        }
    }

    /// Returns the description. `None`: the file is not complete.
    pub fn finish(self) -> Option<Description> {
        self.description.filter(|_| self.kept == TRAILER)
    }
}

/// Reads the start of a file, and returns whether it is encrypted.
pub(super) fn is_encrypted(source: &mut dyn Read) -> io::Result<bool> {
    let mut header = Vec::new();
    source.take(HEADER.len() as u64).read_to_end(&mut header)?;
    Ok(header == HEADER)
}

/// Decrypts the rest of a file after [`is_encrypted`].
pub(super) fn decrypt(source: &mut dyn Read, keys: &Keys) -> Result<Vec<u8>, FileError> {
    let json = part(source)?;
    let Description { key, .. } =
        serde_json::from_slice(&json).map_err(|_| SnapshotError::Damaged)?;
    let mut piece = Encrypted { key, data: Vec::new() };
    if !keys.has_key_of(&piece) {
        return Err(FileError::OtherKey);
    }
    let mut content = Vec::new();
    for number in 0.. {
        piece.data = part(source)?;
        if piece.data.is_empty() {
            break;
        }
        content.extend(keys.open(&context(&json, number), &piece).ok_or(SnapshotError::Damaged)?);
    }
    let is_end = array::<12>(source)? == TRAILER[4..];
    if !is_end || source.read(&mut [0]).map_err(SnapshotError::Io)? > 0 {
        return Err(SnapshotError::Damaged.into());
    }
    Ok(content)
}

/// Returns what a piece authenticates besides its content. The header distinguishes it from the names of secrets.
fn context(description: &[u8], number: u64) -> Vec<u8> {
    [&HEADER[..], &Sha256::digest(description), &number.to_le_bytes()].concat()
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat()
}

/// Reads a length, and as many bytes.
fn part(source: &mut dyn Read) -> Result<Vec<u8>, SnapshotError> {
    let (length, mut bytes) = (u32::from_le_bytes(array(source)?), Vec::new());
    source.take(length.into()).read_to_end(&mut bytes)?;
    if bytes.len() == length as usize { Ok(bytes) } else { Err(SnapshotError::Truncated) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(digit: &str) -> Keys {
        Keys::parse(&digit.repeat(64), "keys".as_ref()).unwrap()
    }

    fn parts() -> [Vec<u8>; 4] {
        let mut to = Encrypter::new(keys("1"), 5, Vec::new(), vec!["tool".to_owned()]);
        [to.start(), to.piece(b"hunter").unwrap(), to.piece(b"2").unwrap(), to.end()]
    }

    fn opened(mut file: &[u8], keys: &Keys) -> Option<Vec<u8>> {
        is_encrypted(&mut file).unwrap().then(|| decrypt(&mut file, keys).ok())?
    }

    #[test]
    fn file_opens_only_unchanged_and_with_its_key() {
        let (own, [start, first, second, end]) = (keys("1"), parts());
        let file = [&start[..], &first, &second, &end].concat();
        assert_eq!(opened(&file, &own).unwrap(), b"hunter2");
        assert!(!file.windows(6).any(|bytes| bytes == b"hunter"));
        assert!(matches!(
            decrypt(&mut &file[HEADER.len()..], &keys("2")),
            Err(FileError::OtherKey)
        ));
        for at in 0..file.len() {
            assert_eq!(opened(&file[..at], &own), None, "cut at {at}");
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert_eq!(opened(&changed, &own), None, "changed at {at}");
        }
        assert_eq!(opened(&[&start[..], &second, &first, &end].concat(), &own), None);
        assert_eq!(opened(&[&start[..], &first, &parts()[2], &end].concat(), &own), None);
    }

    #[test]
    fn download_is_complete_only_with_its_last_byte() {
        let file = parts().concat();
        for length in 0..=file.len() {
            let mut received = Received::default();
            file[..length].chunks(7).for_each(|bytes| received.push(bytes));
            let lost = received.finish().map(|description| description.lost);
            assert_eq!(lost, (length == file.len()).then(|| vec!["tool".to_owned()]));
        }
    }
}
