//! Copies the files that a program's tasks have kept into a backup, and back.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use actors::durable::hosting::{Backup, Disk};
use actors::durable::tasks::files::digest;
use anyhow::Result;
use api::master::ReadUpload;
use api::uploads::{Hasher, Piece, UploadRefusal};
use sdk::uploads::{Content, Uploads};
use tokio::sync::OnceCell;
use types::UploadDigest;

use super::deployed::Cluster;
use super::way::WayFlags;

/// Number of times that a busy master is asked for a piece, and the pause between them.
const ATTEMPTS: (usize, Duration) = (100, Duration::from_millis(200));

/// The kept files of a program: beside the file of its store, or else uploads of its cluster.
pub(super) struct KeptFiles<'a> {
    flags: &'a WayFlags,
    /// `None`: the store is not a file.
    disk: Option<Disk>,
    /// Connected for the first file, because a program with a database need not have a cluster.
    cluster: OnceCell<Cluster>,
}

fn io_error(error: anyhow::Error) -> io::Error {
    io::Error::other(format!("{error:#}"))
}

impl KeptFiles<'_> {
    pub(super) fn of(flags: &WayFlags) -> Result<KeptFiles<'_>> {
        let disk = flags.store.place()?.and_then(|place| Disk::beside(&place));
        Ok(KeptFiles { flags, disk, cluster: OnceCell::new() })
    }

    async fn cluster(&self) -> io::Result<&Cluster> {
        let connected = self.cluster.get_or_try_init(|| Cluster::connect(&self.flags.services));
        connected.await.map_err(|error| io_error(error.context("kept files need a cluster")))
    }

    /// Copies a file. Returns false if it does not exist.
    pub(super) async fn copy(&self, address: &str, to: &mut dyn Write) -> io::Result<bool> {
        if let Some(disk) = &self.disk {
            return disk.copy(address, to);
        }
        let Some(Ok(digest)) = digest(address).map(str::parse) else { return Ok(false) };
        let cluster = self.cluster().await?;
        let (mut offset, mut hasher) = (0, Hasher::default());
        loop {
            match read(cluster, digest, offset).await? {
                Ok(Piece(bytes)) if bytes.is_empty() => break,
                Ok(Piece(bytes)) => {
                    to.write_all(&bytes)?;
                    hasher.update(&bytes);
                    offset += bytes.len() as u64;
                }
                Err(UploadRefusal::Unknown { .. }) if offset == 0 => return Ok(false),
                Err(refusal) => return Err(io::Error::other(refusal)),
            }
        }
        match hasher.digest() == digest {
            true => Ok(true),
            false => {
                Err(io::Error::other(format!("{address} is damaged on a master: try again later")))
            }
        }
    }

    /// Stores the files of a backup.
    pub(super) async fn restore(&self, backup: &Backup) -> Result<()> {
        let store = async |name: &str, copy: &Path| match &self.disk {
            Some(disk) => disk.store(&mut File::open(copy)?, name).map(drop),
            None => upload(self.cluster().await?, name, copy).await,
        };
        backup.restore_files(store).await.map_err(anyhow::Error::msg)
    }
}

/// Reads a piece of an upload in the role of programs. Waits for a busy master.
async fn read(
    cluster: &Cluster,
    digest: UploadDigest,
    offset: u64,
) -> io::Result<Result<Piece, UploadRefusal>> {
    let (mut attempts, pause) = ATTEMPTS;
    loop {
        let request = ReadUpload { role: cluster.role.clone(), digest, offset };
        match cluster.master.ask(request).await.map_err(io::Error::other)? {
            Err(UploadRefusal::Busy) if attempts > 0 => attempts -= 1,
            answer => return Ok(answer),
        }
        tokio::time::sleep(pause).await;
    }
}

/// Sends a file to the masters, in the role of programs.
pub(super) async fn upload(cluster: &Cluster, name: &str, file: &Path) -> io::Result<()> {
    let content = Content::of_file(file)?.named(name);
    let uploads = Uploads::new(&cluster.master.sdk());
    uploads.send(&cluster.role, &content).await.map_err(io::Error::other)
}
