//! Uploads: files that the masters store, so that tasks can start on machines that share no file.
//!
//! ```no_run
//! use sdk::prelude::*;
//! use sdk::uploads::{Content, Uploads};
//!
//! # async fn example(master: &sdk::MasterClient) -> Result<(), Box<dyn std::error::Error>> {
//! let program = Content::of_file("target/release/worker".as_ref())?;
//! Uploads::new(master).send(&Role::any(), &program).await?;
//! let uri = Uri { value: program.uri(), executable: true, ..Uri::default() }; // `./worker` in the sandbox
//! # Ok(()) }
//! ```
//!
//! An upload is for tasks of its role, and of the roles below it. The masters keep it while a task names it or a
//! framework [lists](crate::Framework::uploads) it, and otherwise for a week. After an hour, they can remove it to make
//! room.

mod content;
pub(crate) mod needing;

use std::io;
use std::pin::Pin;
use std::time::Duration;

use api::master::{FindUploads, GetMaster, GetUploads, Mastering, RemoveUpload, SendUpload};
use api::uploads::{MAX_NAME_BYTES, MAX_UPLOADS, PIECE_BYTES, Piece, Progress};
use libproc::env::Instant;
use libproc::{Accepts, AskError, Wire};
use types::{Role, UploadDigest};

use crate::MasterClient;

pub use api::uploads::{MAX_UPLOAD_BYTES, UploadInfo, UploadList, UploadRefusal, UploadSummary};
pub use content::Content;

/// Default time for which a request is repeated.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time limit for one attempt.
const ANSWER: Duration = Duration::from_secs(20);
/// Pause before a request is repeated.
const RETRY: Duration = Duration::from_millis(200);
/// Maximum number of times that an upload begins again, with a new leader.
const RESTARTS_MAX: usize = 8;

/// The reason why a request about uploads has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// The leading master has an earlier version.
    #[error("the master has an earlier version, which does not store uploads: upgrade all masters")]
    Unsupported,
    /// The master refuses the request.
    #[error(transparent)]
    Refused(UploadRefusal),
    /// No master has answered in time, or accepts the credentials.
    #[error("could not reach the leading master: {0}")]
    NoAnswer(AskError),
    /// The file with this name was modified after its digest was computed.
    #[error("{0} has changed while it was sent: try again")]
    Changed(String),
    /// The file with this name cannot be read.
    #[error("could not read {0}: {1}")]
    Read(String, io::Error),
}

/// Sends, lists and removes uploads. Requests are repeated while masters are elected or busy.
#[derive(Debug, Clone)]
pub struct Uploads {
    master: MasterClient,
    patience: Duration,
}

/// The future is boxed, so that it is compiled here, and not again in each program.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T, UploadError>> + Send + 'a>>;

impl Uploads {
    /// Creates a client.
    pub fn new(master: &MasterClient) -> Uploads {
        Uploads { master: master.clone(), patience: PATIENCE }
    }

    /// Sets for how long a request is repeated while no master answers it (default: 60 s).
    #[must_use]
    pub fn within(self, patience: Duration) -> Uploads {
        Uploads { patience, ..self }
    }

    /// Sends an upload, unless the role has it. On success, a majority of the masters has stored it.
    ///
    /// # Errors
    /// Fails if the master refuses the upload or does not answer, or the file cannot be read.
    pub fn send<'a>(&'a self, role: &'a Role, content: &'a Content) -> Boxed<'a, ()> {
        self.send_all(role, std::slice::from_ref(content))
    }

    /// Asks once which uploads the role lacks, and sends these.
    ///
    /// # Errors
    /// As for [`send`](Uploads::send).
    pub fn send_all<'a>(&'a self, role: &'a Role, contents: &'a [Content]) -> Boxed<'a, ()> {
        Box::pin(async move {
            let digests: Vec<UploadDigest> = contents.iter().map(Content::digest).collect();
            let mut missing = self.missing(role, &digests).await?;
            for content in contents {
                if missing.contains(&content.digest()) {
                    self.transfer(role, content).await?;
                    missing.retain(|digest| *digest != content.digest());
                }
            }
            Ok(())
        })
    }

    /// Returns the uploads that a role has to send. The others are kept for at least an hour. Without digests, this
    /// only checks the version of the master and the permission.
    ///
    /// # Errors
    /// Fails if the master refuses the request, or does not answer.
    pub fn missing<'a>(
        &'a self,
        role: &'a Role,
        digests: &'a [UploadDigest],
    ) -> Boxed<'a, Vec<UploadDigest>> {
        Box::pin(async move {
            let (mut missing, mut rest) = (Vec::new(), digests);
            loop {
                let (part, later) = rest.split_at(rest.len().min(MAX_UPLOADS));
                let find = || FindUploads { role: role.clone(), digests: part.to_vec() };
                missing.extend(self.ask(find).await?);
                rest = later;
                if rest.is_empty() {
                    return Ok(missing);
                }
            }
        })
    }

    /// Returns the uploads that the client may see.
    ///
    /// # Errors
    /// Fails if the master does not answer.
    pub fn list(&self) -> Boxed<'_, UploadList> {
        Box::pin(self.ask(|| GetUploads {}))
    }

    /// Removes an upload of a role.
    ///
    /// # Errors
    /// Fails if the upload is unknown or needed, or the master does not answer.
    pub fn remove<'a>(&'a self, role: &'a Role, digest: UploadDigest) -> Boxed<'a, ()> {
        Box::pin(self.ask(move || RemoveUpload { role: role.clone(), digest }))
    }

    async fn transfer(&self, role: &Role, content: &Content) -> Result<(), UploadError> {
        let (name, size) = (content.name(), content.size());
        let shown = name.chars().map(|c| if c.is_control() { '?' } else { c });
        let mut shown: String = shown.collect();
        while shown.len() > MAX_NAME_BYTES {
            shown.pop();
        }
        let upload = UploadInfo::new(role.clone(), content.digest(), size, shown);
        // A large file begins with an empty piece, which the master can refuse.
        let (mut offset, mut sends) = (0, size <= PIECE_BYTES as u64);
        let mut restarts = 0;
        while restarts <= RESTARTS_MAX {
            let piece = content.piece(if sends { offset } else { size }).await;
            let piece = piece.map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => UploadError::Changed(name.to_owned()),
                _ => UploadError::Read(name.to_owned(), error),
            })?;
            let send =
                || SendUpload { upload: upload.clone(), offset, piece: Piece(piece.clone()) };
            match self.ask(send).await {
                Ok(Progress::Stored) => return Ok(()),
                Ok(Progress::Next(next)) => {
                    restarts += usize::from(sends && next <= offset);
                    (offset, sends) = (next.min(size), true);
                }
                Ok(_) => (offset, sends) = (size, true),
                Err(UploadError::Refused(UploadRefusal::Mismatch)) => {
                    return Err(UploadError::Changed(name.to_owned()));
                }
                Err(error) => return Err(error),
            }
        }
        Err(UploadError::Refused(UploadRefusal::Busy))
    }

    /// Returns whether a master leads that does not know uploads. A standby does not accept any request.
    async fn is_earlier_master(&self, within: Duration) -> bool {
        self.master.ask(GetMaster {}, within).await.is_ok()
            && self.master.ask(GetUploads {}, within).await == Err(AskError::NotAccepted)
    }

    /// Repeats a request until a master carries it out or refuses it.
    async fn ask<T, M>(&self, message: impl Fn() -> M) -> Result<T, UploadError>
    where
        M: Wire<Result = Result<T, UploadRefusal>>,
        Mastering: Accepts<M>,
    {
        let began = Instant::now();
        loop {
            let within = ANSWER.min(self.patience.max(RETRY));
            let answer = self.master.ask(message(), within).await;
            let error = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(busy @ UploadRefusal::Busy)) => UploadError::Refused(busy),
                Ok(Err(refusal)) => return Err(UploadError::Refused(refusal)),
                Err(AskError::NotAccepted) if self.is_earlier_master(within).await => {
                    return Err(UploadError::Unsupported);
                }
                Err(error @ (AskError::Denied(_) | AskError::Undecodable | AskError::TooLarge)) => {
                    return Err(UploadError::NoAnswer(error));
                }
                Err(error) => UploadError::NoAnswer(error),
            };
            if began.elapsed() >= self.patience {
                return Err(error);
            }
            tokio::time::sleep(RETRY).await;
        }
    }
}
