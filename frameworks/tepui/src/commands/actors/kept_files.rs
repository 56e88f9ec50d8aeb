//! Copies the files that a program's tasks have kept into a backup, and back.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use actors::durable::hosting::{Backup, Disk};
use actors::durable::tasks::files::digest;
use anyhow::Result;
use api::uploads::UploadRefusal;
use sdk::uploads::{Content, Uploads};
use tokio::sync::OnceCell;

use super::deployed::Cluster;
use super::way::WayFlags;
use crate::downloading::{download, locate};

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
        let Cluster { master, role, .. } = self.cluster().await?;
        match locate(master, role, digest).await.map_err(io_error)? {
            Ok(location) => download(master, location, to).await.map_err(io_error).map(|()| true),
            Err(UploadRefusal::Unknown { .. }) => Ok(false),
            Err(refusal) => Err(io::Error::other(refusal)),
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

/// Sends a file to the masters, in the role of programs.
pub(super) async fn upload(cluster: &Cluster, name: &str, file: &Path) -> io::Result<()> {
    let content = Content::of_file(file)?.named(name);
    let uploads = Uploads::new(&cluster.master.sdk());
    uploads.send(&cluster.role, &content).await.map_err(io::Error::other)
}
