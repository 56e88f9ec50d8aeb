//! Sends uploads and secrets, and explains why that has failed.

use std::fs;
use std::io::Write;
use std::path::Path;

use anyhow::{Error, anyhow};
use api::master::{GetPublicKey, SetSecret};
use api::secrets::Sealed;
use archives::{Packer, Shown};
use client::ClusterClient;
use sdk::uploads::{Content, MAX_UPLOAD_BYTES, UploadError, UploadRefusal, Uploads};
use types::Role;

/// Returns whether files and directories together are larger than an upload, without reading the files.
pub fn exceeds_upload<'a>(paths: impl IntoIterator<Item = &'a Path>) -> bool {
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

/// Sends an upload. Repeats that once if no master has the file afterwards: the deletion of a removed upload with the
/// same content can take effect after the transfer.
pub async fn send(uploads: &Uploads, role: &Role, content: &Content) -> Result<(), UploadError> {
    match uploads.send(role, content).await {
        Err(UploadError::Refused(UploadRefusal::NoMajority { able: 0, .. })) => {
            uploads.send(role, content).await
        }
        sent => sent,
    }
}

/// Adds to a lack of room the cause that `tepui uploads` does not show.
pub fn explained(error: UploadError) -> Error {
    match error {
        UploadError::Refused(UploadRefusal::Full { .. }) => anyhow!(
            "{error}.\nAn interrupted upload keeps its room for a minute: if `tepui uploads` shows enough room, try \
             again then"
        ),
        error => error.into(),
    }
}

/// Returns remarks about the files that an archive lacks.
pub fn remarks(packer: &Packer<impl Write>) -> Vec<String> {
    let skipped = packer
        .skipped
        .iter()
        .map(|path| format!("tepui: skipped '{}': it is not a file", Shown(path)));
    let leading_out = packer.leading_out.split_first().map(|(first, others)| {
        let others = if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
        let first = Shown(first);
        format!("tepui: '{first}'{others} leads out of the directory: the task gets the link, but not its target")
    });
    skipped.chain(leading_out).collect()
}

/// Encrypts a secret for the master, and stores it.
pub async fn store_secret(cluster: &ClusterClient, name: &str, value: &[u8]) -> anyhow::Result<()> {
    let public_key = cluster.ask(GetPublicKey {}).await?.map_err(Error::msg)?;
    let value = Sealed::new(&public_key.0, value)?;
    cluster.ask(SetSecret { name: name.to_owned(), value, public_key }).await?.map_err(Error::msg)
}
