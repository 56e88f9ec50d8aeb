//! Snapshots: files with all variables of a storage at one moment.
//!
//! Later versions must read the files of earlier ones. Version 1, with little-endian numbers:
//!
//! | bytes | content |
//! | --- | --- |
//! | 8 | `TEPUISNP` |
//! | 4 | version |
//! | 4 | length of the description |
//! | … | description: [`SnapshotInfo`] as a MessagePack map |
//! | 8 | number of variables |
//! | 2, …, 16, 8, … | for each variable: length of the name, name, version, length of the value, value |
//! | 32 | SHA-256 of everything before |
//!
//! The numbers 2 and 3 are taken: `tepui snapshot` uses them for a file of version 1 together with uploads. Version 4
//! is version 1, followed by *attachments* in a format that its writer chooses.

mod stream;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::Entry;

pub use stream::{SnapshotReader, SnapshotWriter};

const MAGIC: &[u8; 8] = b"TEPUISNP";
const VERSION: u32 = 1;
const WITH_ATTACHMENTS: u32 = 4;
/// Access for the owner only: variables contain the definitions of tasks, including secrets.
const MODE: u32 = 0o600;

/// Description of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotInfo {
    /// Time at which the snapshot was taken, in milliseconds since 1970.
    pub taken_ms: u64,
    /// Name of the cluster. Empty: it has none.
    pub cluster: String,
    /// Storage from which the variables were read, for humans.
    pub source: String,
    /// Version of the program that took the snapshot.
    pub program: String,
}

/// All variables of a storage at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// Description.
    pub info: SnapshotInfo,
    /// The variables, sorted by name.
    pub entries: Vec<Entry>,
}

/// The reason why a file cannot be used as a snapshot.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The file is not a snapshot.
    #[error("it is not a snapshot of tepui")]
    Foreign,
    /// A later version of the program has written the file.
    #[error(
        "it has format version {0}, which this program does not support: use the program that wrote it, or a later one"
    )]
    Version(u32),
    /// The end of the file is missing.
    #[error("it is truncated: use another copy")]
    Truncated,
    /// The content does not match its checksum.
    #[error("it is damaged, its checksum does not match: use another copy")]
    Damaged,
    /// The file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Snapshot {
    /// Returns the content of the file.
    pub fn encode(&self) -> Vec<u8> {
        let encode = || {
            let mut writer =
                SnapshotWriter::new(Vec::new(), &self.info, self.entries.len() as u64)?;
            self.entries.iter().try_for_each(|entry| writer.add(entry))?;
            writer.finish()
        };
        encode().expect("plain data can be written to memory")
    }

    /// Decodes the content of a file.
    ///
    /// # Errors
    /// When it is not a snapshot, or not complete and intact.
    pub fn decode(bytes: &[u8]) -> Result<Snapshot, SnapshotError> {
        SnapshotReader::new(bytes)?.into_snapshot()
    }

    /// Writes the file durably. It gets its name only when it is complete. Replaces an existing file.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut beside = path.file_name().unwrap_or_default().to_owned();
        beside.push(format!(".{}.part", std::process::id()));
        let beside = path.with_file_name(beside);
        let written = (|| {
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(MODE);
            let mut file = options.open(&beside)?;
            file.write_all(&self.encode())?;
            file.sync_all()?;
            fs::rename(&beside, path)?;
            let directory = path.parent().filter(|path| !path.as_os_str().is_empty());
            File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
        })();
        written.inspect_err(|_: &io::Error| drop(fs::remove_file(&beside)))
    }

    /// Reads a file.
    ///
    /// # Errors
    /// When it cannot be read, or is not a complete and intact snapshot.
    pub fn read(path: &Path) -> Result<Snapshot, SnapshotError> {
        SnapshotReader::open(path)?.into_snapshot()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn example() -> Snapshot {
        let entry = |name: &str, number: u8| {
            let record = [&[number; 16][..], b"value"].concat();
            Entry::from_record(name, &record).unwrap()
        };
        Snapshot {
            info: SnapshotInfo {
                taken_ms: 1,
                cluster: "c".to_owned(),
                source: "s".to_owned(),
                program: "1.0".to_owned(),
            },
            entries: vec![entry("a", 1), entry("b", 2)],
        }
    }

    /// Files written by released versions. Never change this text: add another one for a new version.
    const VERSION_1: &str = concat!(
        "5445505549534e50010000002a00000084a874616b656e5f6d7301a7636c7573746572a163a6736f",
        "75726365a173a770726f6772616da3312e3002000000000000000100610101010101010101010101",
        "0101010101050000000000000076616c756501006202020202020202020202020202020202050000",
        "000000000076616c7565dbf1bd1c09a4fee45c552a54dbb5927c7ddfa30591977b707c639752b05a",
        "0341",
    );

    #[test]
    fn file_of_version_1_is_read() {
        let bytes: Vec<u8> = (0..VERSION_1.len() / 2)
            .map(|at| u8::from_str_radix(&VERSION_1[2 * at..2 * at + 2], 16).unwrap())
            .collect();
        assert_eq!(Snapshot::decode(&bytes).unwrap(), example());
        assert_eq!(example().encode(), bytes);
    }

    #[test]
    fn incomplete_and_damaged_files_are_rejected_with_the_reason() {
        let bytes = example().encode();
        for length in 1..bytes.len() {
            let error = Snapshot::decode(&bytes[..length]).unwrap_err();
            assert!(matches!(error, SnapshotError::Truncated), "{length}: {error}");
        }
        for at in 16..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(Snapshot::decode(&damaged).is_err(), "{at}");
        }
        let mut later = bytes.clone();
        later[8] = 9;
        let error = Snapshot::decode(&later).unwrap_err().to_string();
        assert!(error.contains("version 9"), "{error}");
        for foreign in [&b""[..], b"text", &[0; 100]] {
            let error = Snapshot::decode(foreign).unwrap_err();
            assert!(matches!(error, SnapshotError::Foreign), "{error}");
        }
        assert!(Snapshot::decode(&[&bytes[..], b"more"].concat()).is_err());
    }

    #[test]
    fn written_file_is_private_and_complete() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("snapshot");
        example().write(&path).unwrap();
        assert_eq!(Snapshot::read(&path).unwrap(), example());
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(fs::read_dir(place.path()).unwrap().count(), 1);
    }
}
