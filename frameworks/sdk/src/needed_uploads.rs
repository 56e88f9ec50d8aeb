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

    /// Adds the uploads that these URIs name, so that users cannot remove them before the next [`set`](NeededUploads::set). No
    /// effect before the first one.
    pub fn add<'a>(&mut self, uris: impl IntoIterator<Item = &'a str>) {
        for digest in uris.into_iter().filter_map(UploadDigest::in_uri) {
            if let Some(list) = &mut self.0
                && let Err(place) = list.binary_search(&digest)
            {
                *list = [&list[..place], &[digest], &list[place..]].concat().into();
            }
        }
    }

    /// Returns the list. `None`: it was never set, so the masters keep the list of the previous scheduler.
    pub fn list(&self) -> Option<Arc<[UploadDigest]>> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_are_only_added_to_a_complete_list() {
        let digests = [1, 2, 3].map(|byte| UploadDigest::new([byte; 32]));
        let [first, second, third] = digests.map(|digest| digest.uri("file"));
        let mut needed = NeededUploads::default();
        needed.add([&*second]);
        assert_eq!(needed.list(), None);
        needed.set([&*third, &*first]);
        needed.add([&*second, &*first, "http://files/a"]);
        assert_eq!(needed.list().unwrap()[..], digests);
    }
}
