//! Uploads: files that the masters store, and that tasks name as `cluster://DIGEST/NAME`.
//!
//! A client sends an upload to the leading master, with [`SendUpload`](crate::master::SendUpload). Every master has a
//! process [`KEEPER`], which reports its files to the leader, copies the missing ones from other keepers, and serves
//! them. Readers get a [`Location`] from the leader, which checks their permission, and then [download](Download) from
//! any keeper.

mod download;

use std::fmt;

use libproc::{Pid, protocol};
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};
use types::{Role, UploadDigest};

pub use download::{Download, DownloadError};

/// Id of the process that keeps the uploads of a master.
pub const KEEPER: &str = "uploads";
/// Maximum size of an upload, in bytes.
pub const MAX_UPLOAD_BYTES: u64 = 4 << 30;
/// Maximum number of uploads in a cluster, and of digests in one message.
pub const MAX_UPLOADS: usize = 10_000;
/// Maximum length of the name of an upload, in bytes: that of a file name.
pub const MAX_NAME_BYTES: usize = 255;
/// Maximum size of a piece, in bytes. Bounds how long other messages wait behind one.
pub const PIECE_BYTES: usize = 1 << 20;

protocol! {
    /// Messages to the process [`KEEPER`] of a master.
    pub protocol Keeping {
        /// Returns up to [`PIECE_BYTES`] of an upload.
        message ReadPiece {
            digest: UploadDigest,
            ticket: Ticket,
            offset: u64,
            /// A lower limit in bytes. Masters of 0.1.8 ignore it.
            #[serde(default)]
            length: Option<usize>,
        } -> Result<Piece, NoPiece>;
        /// Reports that the content of an upload did not match its digest. The keeper checks its file.
        message CheckUpload { digest: UploadDigest, ticket: Ticket };
    }
}

crate::rights! {
    /// Rights for messages to the process [`KEEPER`]. Both also need a [`Ticket`].
    RIGHTS of Keeping { Serve: ReadPiece, CheckUpload; }
}

/// Returns the roles whose uploads a task of `role` may name, the nearest first: its own and those above. Tasks of a
/// scheduler in `*` have another role while they have volumes, and keep their uploads there.
pub fn usable_roles(role: &Role) -> impl Iterator<Item = Role> + use<> {
    let any = Some(Role::any()).filter(|any| any.for_volumes() == *role);
    std::iter::successors(Some(role.clone()), Role::parent).chain(any)
}

/// Returns the entry of [`SetUploads`](crate::master::SetUploads) that stands for the upload of one role. It has the
/// form of a digest, so that masters of 0.1.5 can read and store the list.
pub fn in_role(digest: UploadDigest, role: &Role) -> UploadDigest {
    Hasher::digest_of(format!("{digest} {role}").as_bytes())
}

/// Computes the digest of an upload.
#[derive(Clone)]
pub struct Hasher(digest::Context);

impl Hasher {
    /// Returns the digest of these bytes.
    pub fn digest_of(bytes: &[u8]) -> UploadDigest {
        let mut hasher = Hasher::default();
        hasher.update(bytes);
        hasher.digest()
    }

    /// Reads to the end. Returns the digest and the size in bytes.
    ///
    /// # Errors
    /// Fails if reading fails.
    pub fn read(from: &mut dyn std::io::Read) -> std::io::Result<(UploadDigest, u64)> {
        let (mut hasher, mut size) = (Hasher::default(), 0);
        let mut buffer = vec![0; 256 << 10];
        loop {
            match from.read(&mut buffer) {
                Ok(0) => return Ok((hasher.digest(), size)),
                Ok(length) => {
                    hasher.update(&buffer[..length]);
                    size += length as u64;
                }
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest of the bytes so far.
    pub fn digest(&self) -> UploadDigest {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(self.0.clone().finish().as_ref());
        UploadDigest::new(bytes)
    }
}

impl Default for Hasher {
    fn default() -> Hasher {
        Hasher(digest::Context::new(&digest::SHA256))
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hasher")
    }
}

/// Description of an upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadInfo {
    /// Tasks of this role, and of the roles below it, may name the upload.
    pub role: Role,
    /// SHA-256 of the content.
    pub digest: UploadDigest,
    /// Size in bytes.
    pub size: u64,
    /// Name of the file, for display.
    pub name: String,
}

impl UploadInfo {
    /// Describes an upload.
    pub fn new(role: Role, digest: UploadDigest, size: u64, name: String) -> UploadInfo {
        UploadInfo { role, digest, size, name }
    }
}

/// A part of an upload.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Piece(#[serde(with = "serde_bytes")] pub Vec<u8>);

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Piece({} bytes)", self.0.len())
    }
}

/// State of an upload that a client sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Progress {
    /// The master expects the piece at this offset.
    Next(u64),
    /// The masters are copying the upload. The client repeats the request with an empty piece.
    Copying,
    /// A majority of the masters has flushed the upload, and the registry has its record.
    Stored,
}

/// The reason why a master does not carry out a request about uploads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum UploadRefusal {
    /// The request can succeed later: other transfers are running, or the master has just taken over.
    #[error("the master is busy with other uploads, or has just been elected: try again")]
    Busy,
    /// The client lacks a permission.
    #[error("{0}")]
    NotAllowed(String),
    /// The request contradicts itself, or exceeds a limit of messages.
    #[error("the request is invalid: {0}")]
    Invalid(String),
    /// The file is larger than [`MAX_UPLOAD_BYTES`].
    #[error(
        "the file has {}, and an upload can have at most {}: put it into an image, or on a web server",
        format_size(*.size), format_size(*.max)
    )]
    TooLarge {
        /// Size of the file, in bytes.
        size: u64,
        /// Maximum size, in bytes.
        max: u64,
    },
    /// The uploads that cannot be deleted leave too little room.
    #[error(
        "no room for {} more: the masters keep at most {MAX_UPLOADS} uploads with {} in total{}. Remove some with `tepui uploads \
         remove`, or start the masters with --work-dir and a larger --uploads-size",
        format_size(*.size), format_size(*.room), largest_users(.largest)
    )]
    Full {
        /// Size of the file, in bytes.
        size: u64,
        /// Maximum size of all uploads, in bytes.
        room: u64,
        /// Roles with the largest uploads, and their sizes in bytes, as far as the client may see them.
        largest: Vec<(Role, u64)>,
    },
    /// Too few masters can store the upload.
    #[error(
        "an upload must be stored on {needed} masters, which is possible on only {able}: {}",
        .problem.as_deref().unwrap_or("start the other masters, or upgrade them")
    )]
    NoMajority {
        /// Number of masters that can store it.
        able: usize,
        /// Number of masters that are a majority.
        needed: usize,
        /// What a master has reported. `None`: masters are missing.
        problem: Option<String>,
    },
    /// The leading master cannot write the file.
    #[error("the master could not store the upload: {0}")]
    Disk(String),
    /// The bytes that were sent have another digest.
    #[error("the content does not match its digest")]
    Mismatch,
    /// The role has no such upload.
    #[error(
        "the role {role} has no upload {digest:.12}: it was sent in another role or cluster, or has expired. Send the file again"
    )]
    Unknown {
        /// Role of the task, or of the request.
        role: Role,
        /// Digest of the upload.
        digest: UploadDigest,
    },
    /// The upload has a record, but no running master has its file.
    #[error(
        "no running master has the upload {0:.12}: start the other masters, or send the file again"
    )]
    Lost(UploadDigest),
    /// The upload cannot be removed, because these frameworks need it.
    #[error("the upload is needed by {}: remove what uses it first", .0.join(", "))]
    Needed(Vec<String>),
}

/// Formats a size in bytes for people, rounded to one decimal: `190.7MB`. A KB has 1,024 bytes, as in options.
pub fn format_size(bytes: u64) -> String {
    let units = [("GB", 1_u64 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => {
            let number = format!("{:.1}", bytes as f64 / unit as f64);
            format!("{}{name}", number.trim_end_matches(".0"))
        }
        None => format!("{bytes}B"),
    }
}

fn largest_users(largest: &[(Role, u64)]) -> String {
    let user = |(role, size): &(Role, u64)| format!(", the role {role} has {}", format_size(*size));
    largest.iter().map(user).collect()
}

/// The uploads of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadList {
    /// Uploads that the client may see, sorted by digest and role.
    pub uploads: Vec<UploadSummary>,
    /// Maximum size of all uploads, in bytes.
    pub room: u64,
    /// Number of masters that should have each upload.
    pub masters: usize,
    /// Reasons why masters could not copy uploads.
    pub problems: Vec<String>,
}

/// An upload, for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadSummary {
    /// The upload.
    pub upload: UploadInfo,
    /// Name of the client that has sent it.
    pub by: String,
    /// When it was last sent, requested or needed, in milliseconds since 1970.
    pub used_ms: u64,
    /// Number of running masters that have its file.
    pub copies: usize,
    /// Names of the frameworks that list it, or whose tasks name it.
    pub needed_by: Vec<String>,
}

impl UploadSummary {
    /// Describes an upload that no master has, and no framework needs.
    pub fn new(upload: UploadInfo, by: String, used_ms: u64) -> UploadSummary {
        UploadSummary { upload, by, used_ms, copies: 0, needed_by: Vec::new() }
    }
}

/// Secret of a keeper, from which the leader derives [tickets](Ticket).
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeeperKey(#[serde(with = "serde_bytes")] Vec<u8>);

/// Permission to read one upload from one keeper, until that restarts.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Ticket(#[serde(with = "serde_bytes")] Vec<u8>);

impl KeeperKey {
    /// Wraps random bytes.
    pub fn new(random: [u8; 32]) -> KeeperKey {
        KeeperKey(random.to_vec())
    }

    /// Returns the ticket for an upload.
    pub fn ticket(&self, digest: UploadDigest) -> Ticket {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        Ticket(hmac::sign(&key, digest.as_bytes()).as_ref().to_vec())
    }

    /// Returns whether a ticket is valid for an upload.
    pub fn accepts(&self, ticket: &Ticket, digest: UploadDigest) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        hmac::verify(&key, digest.as_bytes(), &ticket.0).is_ok()
    }
}

impl fmt::Debug for KeeperKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeeperKey")
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ticket")
    }
}

/// Where an upload can be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Location {
    /// Digest of the upload.
    pub digest: UploadDigest,
    /// Its size in bytes.
    pub size: u64,
    /// Keepers that have it, in the order in which to try them.
    pub sources: Vec<(Pid<Keeping>, Ticket)>,
}

impl Location {
    /// Describes where an upload can be read.
    pub fn new(digest: UploadDigest, size: u64, sources: Vec<(Pid<Keeping>, Ticket)>) -> Location {
        Location { digest, size, sources }
    }
}

/// The reason why a keeper does not return a piece.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum NoPiece {
    /// Too many pieces are being read.
    #[error("it is busy")]
    Busy,
    /// The ticket is invalid, for example because the keeper has restarted.
    #[error("it does not accept the ticket")]
    Ticket,
    /// The file is missing, or cannot be read.
    #[error("it could not read the file: {0}")]
    Read(String),
}

/// The files of a keeper. A keeper has one open report at a time, and deletes the files that the answer names before it
/// sends the next one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeeperReport {
    /// Address of the keeper.
    pub keeper: Pid<Keeping>,
    /// Its secret.
    pub key: KeeperKey,
    /// Uploads that are complete and flushed.
    pub held: Vec<UploadDigest>,
    /// Uploads that it is copying. If there are none, the leader delays its answer until there is work.
    pub copying: Vec<UploadDigest>,
    /// Uploads that it could not copy, with the reasons. It tries them again after some seconds.
    pub failed: Vec<(UploadDigest, String)>,
}

impl KeeperReport {
    /// Creates the report of a keeper that copies nothing.
    pub fn new(keeper: Pid<Keeping>, key: KeeperKey, held: Vec<UploadDigest>) -> KeeperReport {
        KeeperReport { keeper, key, held, copying: Vec::new(), failed: Vec::new() }
    }
}

/// Work for a keeper.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeeperOrders {
    /// Uploads to copy, the most urgent first.
    pub copy: Vec<Location>,
    /// Files to delete.
    pub delete: Vec<UploadDigest>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_sha_256() {
        let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Hasher::digest_of(b"abc").to_string(), abc);
        let read = Hasher::read(&mut &b"abc"[..]).unwrap();
        assert_eq!(read, (abc.parse().unwrap(), 3));
    }

    #[test]
    fn sizes_are_rounded() {
        let sizes = [0, 1_023, 10 << 10, 200_000_000, 4 << 30].map(format_size);
        assert_eq!(sizes, ["0B", "1023B", "10KB", "190.7MB", "4GB"]);
    }

    #[test]
    fn ticket_is_for_one_upload_of_one_keeper() {
        let [key, other_key] = [1, 2].map(|byte| KeeperKey::new([byte; 32]));
        let [digest, other] = [b"a", b"b"].map(|bytes| Hasher::digest_of(bytes));
        let ticket = key.ticket(digest);
        assert!(key.accepts(&ticket, digest));
        assert!(!key.accepts(&ticket, other) && !other_key.accepts(&ticket, digest));
        assert!(!key.accepts(&Ticket::default(), digest));
    }
}
