//! The uploads that a framework needs.

use std::sync::Arc;

use types::UploadDigest;

/// A list for [`Framework::uploads`](crate::Framework::uploads), which keeps its address until its content changes.
///
/// It is sufficient to update it every few seconds: the masters keep each upload for an hour after it was sent.
#[derive(Debug, Clone, Default)]
pub struct NeededUploads(Option<Arc<[UploadDigest]>>);

impl NeededUploads {
    /// Replaces the list by the uploads that these URIs name. Other URIs are ignored.
    pub fn set<'a>(&mut self, uris: impl IntoIterator<Item = &'a str>) {
        let mut digests: Vec<_> = uris.into_iter().filter_map(UploadDigest::in_uri).collect();
        digests.sort_unstable();
        digests.dedup();
        if self.0.as_deref() != Some(&digests[..]) {
            self.0 = Some(digests.into());
        }
    }

    /// Returns the list. `None`: it was never set, so the masters keep the list of the previous scheduler.
    pub fn list(&self) -> Option<Arc<[UploadDigest]>> {
        self.0.clone()
    }
}
