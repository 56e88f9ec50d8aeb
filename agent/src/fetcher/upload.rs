//! Downloads an upload from the masters into a sandbox, under its [temporary name](super::kept_name).
//!
//! The owner of a sandbox can change it at any time. So the agent creates a new file that belongs to itself, and uses
//! only its descriptor from then on.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use api::uploads::{Download, DownloadError};
use rustix::fs::{AtFlags, Mode, OFlags};
use types::UploadDigest;

use super::cache_dir::enter;
use super::kept_name;

/// An upload that a task names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WantedUpload {
    pub(crate) digest: UploadDigest,
    /// Number of its temporary name.
    pub(crate) number: u64,
    pub(crate) executable: bool,
}

/// The reason why an upload is not in the sandbox.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UploadError {
    /// Another attempt can succeed.
    #[error(transparent)]
    Download(#[from] DownloadError),
    #[error("could not write the upload into the sandbox: {0}")]
    Write(#[from] io::Error),
}

/// Downloads an upload. Returns its file, which is closed for writing, and its size in bytes. Other users can read it
/// only after its digest was checked.
pub(crate) async fn fetch(
    mut download: Download,
    upload: WantedUpload,
    sandbox: PathBuf,
) -> Result<(File, u64), UploadError> {
    let mut file = blocking(move || {
        let (sandbox, name) = (enter(&sandbox)?, kept_name(upload.number));
        let _ = rustix::fs::unlinkat(&sandbox, &name, AtFlags::empty()); // of an earlier attempt
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(File::from(rustix::fs::openat(&sandbox, &name, flags, Mode::RUSR)?))
    })
    .await?;
    let mut size = 0;
    while let Some(piece) = download.piece().await? {
        size += piece.len() as u64;
        file = blocking(move || file.write_all(&piece).map(|()| file)).await?;
    }
    let mode = if upload.executable { 0o555 } else { 0o444 };
    let file = blocking(move || {
        file.set_permissions(Permissions::from_mode(mode))?;
        // A program cannot be executed while its file is open for writing.
        File::open(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file)))
    });
    Ok((file.await?, size))
}

async fn blocking(work: impl FnOnce() -> io::Result<File> + Send + 'static) -> io::Result<File> {
    tokio::task::spawn_blocking(work).await?
}
