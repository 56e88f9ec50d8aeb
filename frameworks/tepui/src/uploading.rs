//! Sends uploads for all commands, and explains why that has failed.

use anyhow::anyhow;
use sdk::uploads::{Content, UploadError, UploadRefusal, Uploads};
use types::Role;

/// Sends an upload. Repeats that once if no master has the file afterwards: the deletion of a removed upload with the same
/// content can take effect after the transfer.
///
/// # Errors
/// Fails if the master refuses the upload or does not answer, or the file cannot be read.
pub(crate) async fn send(
    uploads: &Uploads,
    role: &Role,
    content: &Content,
) -> Result<(), UploadError> {
    match uploads.send(role, content).await {
        Err(UploadError::Refused(UploadRefusal::NoMajority { able: 0, .. })) => {
            uploads.send(role, content).await
        }
        sent => sent,
    }
}

/// Adds to a lack of room the cause that `tepui uploads` does not show.
pub(crate) fn explained(error: UploadError) -> anyhow::Error {
    match error {
        UploadError::Refused(UploadRefusal::Full { .. }) => anyhow!(
            "{error}.\nAn interrupted upload keeps its room for a minute: if `tepui uploads` shows enough room, try again then"
        ),
        error => error.into(),
    }
}
