//! The uploads of a project: its built images, and copies of its files.

use anyhow::{Context as _, Result};
use api::uploads::format_size;
use client::ClusterClient;
use sdk::uploads::{Content, Uploads};
use small_code::SortedMap;
use types::{Role, UploadDigest};

use super::facts::Site;
use crate::uploading::{explained, send};

/// Size in bytes from which the transfer is announced.
const LARGE: u64 = 1 << 20;

/// Uploads that are sent once the scheduler has accepted the apps.
#[derive(Default)]
pub(super) struct Outgoing(SortedMap<UploadDigest, Content>);

/// Returns the error for a temporary file.
pub(super) fn temporary_failed() -> String {
    format!(
        "could not write to {} (TMPDIR selects another directory)",
        std::env::temp_dir().display()
    )
}

/// Returns the uploads that a role lacks.
pub(super) async fn missing(
    cluster: &ClusterClient,
    role: &Role,
    digests: &[UploadDigest],
) -> Result<Vec<UploadDigest>> {
    let missing = Uploads::new(&cluster.sdk()).missing(role, digests).await;
    missing.context("the project needs uploads for its images or files")
}

impl Outgoing {
    /// Adds an upload, and returns its digest.
    pub(super) fn add(&mut self, content: Content) -> UploadDigest {
        self.0.entry(content.digest()).or_insert(content).digest()
    }

    /// Checks the version of the master and the permission, which a dry run needs, too.
    pub(super) async fn check(&self, cluster: &ClusterClient, role: &Role) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { missing(cluster, role, &[]).await.map(drop) }
    }

    /// Sends the uploads that the role lacks.
    pub(super) async fn send(&self, site: Site<'_>, role: &Role) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let missing = missing(site.cluster, role, &Vec::from_iter(self.0.keys().copied())).await?;
        let missing = Vec::from_iter(missing.iter().filter_map(|digest| self.0.get(digest)));
        let size = missing.iter().map(|content| content.size()).sum();
        if size >= LARGE {
            site.here.note(&format!("sending {} to the cluster", format_size(size)));
        }
        let uploads = Uploads::new(&site.cluster.sdk());
        for content in missing {
            let sent = Box::pin(send(&uploads, role, content)).await.map_err(explained);
            sent.with_context(|| format!("could not send {}", content.name()))?;
        }
        Ok(())
    }
}
