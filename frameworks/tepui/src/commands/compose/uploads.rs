//! The uploads of a project: its built images, and copies of its files.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use api::images::ImageFacts;
use api::uploads::format_size;
use sdk::uploads::{Content, Uploads};
use services::app::App;
use services::compose::{Converted, Project};
use services::view::AppView;
use types::{Role, UploadDigest};

use super::built::{self, Building};
use super::copies;
use crate::client::Client as Master;
use crate::commands::services::Client;
use crate::output;
use crate::uploading::{explained, send};

/// Size in bytes from which the transfer is announced.
const LARGE: u64 = 1 << 20;

/// Uploads that are sent once the scheduler has accepted the apps.
pub(super) struct Outgoing<'a> {
    pub(super) master: &'a Master,
    pub(super) role: Role,
    contents: BTreeMap<UploadDigest, Content>,
    /// Facts of the built images by their names. No registry can provide them.
    pub(super) images: BTreeMap<String, ImageFacts>,
}

/// Returns the error for a temporary file.
pub(super) fn temporary_failed() -> String {
    let directory = std::env::temp_dir();
    format!("could not write to {} (TMPDIR selects another directory)", directory.display())
}

impl<'a> Outgoing<'a> {
    /// Packs the files of a project, builds its images, and adds both to its apps. Nothing changes in the cluster.
    /// `client`: the scheduler, if one runs. `deployed`: the apps of the project there. `building`: also the services
    /// on the command line.
    ///
    /// # Errors
    /// Fails if a file cannot be read or differs from its volume, or a build fails.
    pub(super) async fn prepare(
        (master, role): (&'a Master, &Role),
        (project, converted): (&Project, &mut Converted),
        (client, deployed): (Option<&Client>, &[AppView]),
        building: (Building, &[String]),
    ) -> Result<Outgoing<'a>> {
        let (contents, images) = Default::default();
        let mut outgoing = Outgoing { master, role: role.clone(), contents, images };
        let deployed: Vec<&App> = deployed.iter().map(|view| &view.app).collect();
        Box::pin(copies::complete(converted, &deployed, &mut outgoing)).await?;
        let apps = (project, &mut converted.apps[..]);
        let images =
            Box::pin(built::complete(apps, (client, &deployed), building, &mut outgoing)).await?;
        outgoing.images = images;
        if !outgoing.contents.is_empty() {
            outgoing.missing(&[]).await?; // checks the version of the master and the permission, also in a dry run
        }
        Ok(outgoing)
    }

    /// Adds an upload, and returns its digest.
    pub(super) fn add(&mut self, content: Content) -> UploadDigest {
        let digest = content.digest();
        self.contents.entry(digest).or_insert(content);
        digest
    }

    /// Returns the uploads that the role lacks.
    ///
    /// # Errors
    /// Fails if the master refuses, or does not answer.
    pub(super) async fn missing(&self, digests: &[UploadDigest]) -> Result<Vec<UploadDigest>> {
        let uploads = Uploads::new(&self.master.sdk());
        let missing = uploads.missing(&self.role, digests).await;
        missing.context("the project needs uploads for its images or files")
    }

    /// Sends the uploads that the role lacks.
    ///
    /// # Errors
    /// Fails if the master refuses, or does not answer.
    pub(super) async fn send(&self) -> Result<()> {
        if self.contents.is_empty() {
            return Ok(());
        }
        let missing = self.missing(&Vec::from_iter(self.contents.keys().copied())).await?;
        let missing: Vec<&Content> =
            missing.iter().filter_map(|it| self.contents.get(it)).collect();
        let size = missing.iter().map(|content| content.size()).sum();
        if size >= LARGE {
            output::note(&format!("sending {} to the cluster", format_size(size)));
        }
        let uploads = Uploads::new(&self.master.sdk());
        for content in missing {
            let sent = Box::pin(send(&uploads, &self.role, content)).await.map_err(explained);
            sent.with_context(|| format!("could not send {}", content.name()))?;
        }
        Ok(())
    }
}
