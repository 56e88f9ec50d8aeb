//! Storage entries: name, version and encoded value of a variable.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Maximum length of a variable name, in bytes. Fits a path component in ZooKeeper and a key in a
/// file.
pub const NAME_MAX: usize = 512;

/// Approximate size in bytes of a variable in a log, without its name and value.
const ENTRY_WEIGHT: u64 = 64;

/// Identifies one stored value of a variable. Every store creates a new version.
///
/// Versions are random: a counter would start again when a variable is expunged and created anew.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(Uuid);

impl Version {
    /// Length of a version in bytes.
    pub(crate) const LEN: usize = 16;

    /// Returns a new, unique version.
    pub fn fresh() -> Version {
        Version(Uuid::from_u128(libproc::env::random()))
    }

    /// Reverses [`to_bytes`](Version::to_bytes).
    #[must_use]
    pub fn from_bytes(bytes: [u8; 16]) -> Version {
        Version(Uuid::from_bytes(bytes))
    }

    /// Returns the form in which a storage keeps the version.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.into_bytes()
    }
}

impl std::fmt::Debug for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(&self.0, f)
    }
}

/// A value of a variable as a storage keeps it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Name of the variable.
    pub name: String,
    /// Version of the value.
    pub version: Version,
    /// Encoded value.
    pub value: Bytes,
}

impl Entry {
    /// Returns the number of bytes that this entry adds to the [weight](crate::LogStorage::weight) of a storage.
    #[must_use]
    pub fn weight(&self) -> u64 {
        (self.name.len() + self.value.len()) as u64 + ENTRY_WEIGHT
    }

    /// Encodes version and value, for storages that keep the name separately.
    pub(crate) fn to_record(&self) -> Vec<u8> {
        let mut record = Vec::with_capacity(Version::LEN + self.value.len());
        record.extend_from_slice(self.version.0.as_bytes());
        record.extend_from_slice(&self.value);
        record
    }

    /// Decodes a record written by [`to_record`](Entry::to_record). Returns `None` if it is too
    /// short.
    pub(crate) fn from_record(name: &str, record: &[u8]) -> Option<Entry> {
        let (version, value) = record.split_first_chunk()?;
        Some(Entry {
            name: name.to_owned(),
            version: Version::from_bytes(*version),
            value: Bytes::copy_from_slice(value),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips() {
        let entry = Entry {
            name: "a".to_owned(),
            version: Version::fresh(),
            value: Bytes::from_static(b"value"),
        };
        let read = Entry::from_record("a", &entry.to_record()).unwrap();
        assert_eq!(read, entry);
        assert_eq!(Entry::from_record("a", &[0; Version::LEN - 1]), None);
    }
}
