//! Copies uploads between a snapshot and the masters.

use std::fs::{self, File};
use std::io::{self, Seek as _, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use api::master::LocateUpload;
use api::uploads::{Download, DownloadError, Hasher, UploadInfo, UploadRefusal};
use master::snapshot_file::{SavedUploads, needed_uploads, write_upload};
use sdk::uploads::{Content, Uploads};
use state::Entry;

use crate::client::Client;
use crate::commands::master::UPLOADS;

/// Number of times that a busy master is asked for an upload, and the pause between them.
const ATTEMPTS: (usize, Duration) = (100, Duration::from_millis(200));

/// Where uploads are read.
pub(super) enum Origin<'a> {
    /// The masters of a running cluster.
    Cluster(Client),
    /// The work directory of a stopped master.
    WorkDir(&'a Path),
}

/// Appends an upload to a snapshot. The inner error says why it is not available, and then nothing was written.
pub(super) async fn save(
    upload: &UploadInfo,
    origin: &Origin<'_>,
    to: &mut dyn Write,
) -> Result<Result<(), String>> {
    let (digest, size) = (upload.digest, upload.size);
    match origin {
        Origin::WorkDir(directory) => {
            let path = directory.join(UPLOADS).join(digest.to_string());
            let opened = File::open(&path).and_then(|mut file| {
                if Hasher::read(&mut file)? != (digest, size) {
                    return Err(io::Error::other("it is damaged"));
                }
                file.rewind().map(|()| file)
            });
            let mut file = match opened {
                Ok(file) => file,
                Err(error) => return Ok(Err(format!("{}: {error}", path.display()))),
            };
            write_upload(to, digest, size)?;
            io::copy(&mut file, to)?;
        }
        Origin::Cluster(client) => {
            let (mut attempts, pause) = ATTEMPTS;
            let location = loop {
                let role = upload.role.clone();
                match client.ask(LocateUpload { role, digest }).await? {
                    Ok(location) => break location,
                    Err(UploadRefusal::Busy) if attempts > 0 => attempts -= 1,
                    Err(refusal) => return Ok(Err(refusal.to_string())),
                }
                tokio::time::sleep(pause).await;
            };
            write_upload(to, digest, size)?;
            let mut download = Download::new(&client.node, location);
            let failed = |error: DownloadError| anyhow!("{error}: try again, or add --no-uploads");
            while let Some(piece) = download.piece().await.map_err(failed)? {
                to.write_all(&piece)?;
            }
        }
    }
    Ok(Ok(()))
}

/// Sends the uploads of a snapshot to the masters. Their records come with the registry.
pub(super) async fn restore_into_cluster(
    saved: &mut SavedUploads,
    entries: &[Entry],
    client: &Client,
) -> Result<()> {
    let (uploads, digests) = (Uploads::new(&client.sdk()), saved.digests());
    for upload in needed_uploads(entries)? {
        if digests.contains(&upload.digest) {
            let mut bytes = Vec::new();
            saved.copy(upload.digest, &mut bytes)?;
            let content = Content::of_bytes(&upload.name, bytes);
            let sent = uploads.send(&upload.role, &content).await;
            sent.with_context(|| format!("could not restore the upload {}", upload.name))?;
        }
    }
    Ok(())
}

/// Writes the uploads of a snapshot into the work directory of a stopped master. The other masters copy them from
/// there.
pub(super) fn restore_into_work_dir(saved: &mut SavedUploads, work_dir: &Path) -> io::Result<()> {
    let directory = work_dir.join(UPLOADS);
    for digest in saved.digests() {
        os::directories::create_private(&directory)?;
        // The directory may belong to the user of the daemon, while root restores.
        let owner = fs::metadata(work_dir)?;
        let (uid, gid) = (Some(owner.uid()), Some(owner.gid()));
        std::os::unix::fs::lchown(&directory, uid, gid)?;
        let partial = directory.join("partial-restored");
        let _ = fs::remove_file(&partial); // left by an attempt that was interrupted
        let mut options = File::options();
        let mut file = options.write(true).create_new(true).mode(0o600).open(&partial)?;
        saved.copy(digest, &mut file)?;
        std::os::unix::fs::fchown(&file, uid, gid)?;
        file.sync_all()?;
        fs::rename(&partial, directory.join(digest.to_string()))?;
        File::open(&directory)?.sync_all()?;
    }
    Ok(())
}
