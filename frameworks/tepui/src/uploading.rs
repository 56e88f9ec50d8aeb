//! Sends uploads for all commands, and explains why that has failed.

use std::fs;
use std::path::Path;

use anyhow::anyhow;
use sdk::uploads::{Content, MAX_UPLOAD_BYTES, UploadError, UploadRefusal, Uploads};
use types::Role;

/// Returns whether files and directories together are larger than an upload, without reading the files.
pub(crate) fn exceeds_upload<'a>(paths: impl IntoIterator<Item = &'a Path>) -> bool {
    let mut open: Vec<_> = paths.into_iter().map(|it| (it.to_owned(), fs::metadata(it))).collect();
    let mut size = 0_u64;
    while let Some((path, about)) = open.pop() {
        match about {
            Ok(about) if about.is_dir() => {
                let entries = fs::read_dir(path).into_iter().flatten().flatten();
                open.extend(entries.map(|entry| (entry.path(), entry.metadata())));
            }
            Ok(about) => size = size.saturating_add(about.len()),
            Err(_) => {} // packing reports it
        }
        if size > MAX_UPLOAD_BYTES {
            return true;
        }
    }
    false
}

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
