//! The uploads that a framework needs.

use std::collections::HashSet;
use std::sync::Arc;

use api::uploads::{MAX_UPLOADS, in_role, usable_roles};
use types::{Role, UploadDigest};

/// A list for [`Framework::uploads`](crate::Framework::uploads), which keeps its address until its content changes.
///
/// It is sufficient to update it every few seconds: the masters keep each upload for an hour after it was sent.
#[derive(Debug, Clone, Default)]
pub struct NeededUploads(Option<Arc<[UploadDigest]>>);

impl NeededUploads {
    /// Replaces the list by the uploads that these URIs name. Other URIs are ignored.
    pub fn set<'a>(&mut self, uris: impl IntoIterator<Item = &'a str>) {
        self.replace(uris.into_iter().filter_map(UploadDigest::in_uri).collect());
    }

    /// Like [`set`](NeededUploads::set), for a framework with several roles. Each URI has the role of the task that
    /// will fetch it, so that other roles can remove their uploads with the same content. `None`: any role of the
    /// framework.
    pub fn set_by_role<'a>(&mut self, uris: impl IntoIterator<Item = (&'a str, Option<&'a Role>)>) {
        let named =
            uris.into_iter().filter_map(|(uri, role)| Some((UploadDigest::in_uri(uri)?, role)));
        let named: HashSet<(UploadDigest, Option<&Role>)> = named.collect();
        let mut entries: HashSet<UploadDigest> = named.iter().map(|it| it.0).collect();
        let digests = entries.iter().copied().collect();
        for (digest, role) in named.iter().filter(|it| !named.contains(&(it.0, None))) {
            let roles = role.iter().flat_map(|role| usable_roles(role));
            entries.extend(roles.map(|role| in_role(*digest, &role)));
        }
        // The digests alone keep at least the same uploads.
        self.replace(if entries.len() > MAX_UPLOADS { digests } else { Vec::from_iter(entries) });
    }

    fn replace(&mut self, mut digests: Vec<UploadDigest>) {
        digests.sort_unstable();
        digests.dedup();
        if self.0.as_deref() != Some(&digests[..]) {
            self.0 = Some(digests.into());
        }
    }

    /// Adds the uploads that these URIs name, so that users cannot remove them before the next
    /// [`set`](NeededUploads::set). No effect before the first one.
    pub fn add<'a>(&mut self, uris: impl IntoIterator<Item = &'a str>) {
        self.insert(uris.into_iter().filter_map(UploadDigest::in_uri));
    }

    /// Like [`add`](NeededUploads::add), for a list of [`set_by_role`](NeededUploads::set_by_role).
    pub fn add_for_role<'a>(&mut self, uris: impl IntoIterator<Item = &'a str>, role: &Role) {
        for digest in uris.into_iter().filter_map(UploadDigest::in_uri) {
            let has_room = self.0.as_ref().is_some_and(|list| list.len() < MAX_UPLOADS / 2);
            let roles = usable_roles(role).filter(|_| has_room);
            self.insert(roles.map(|role| in_role(digest, &role)).chain([digest]));
        }
    }

    fn insert(&mut self, digests: impl Iterator<Item = UploadDigest>) {
        for digest in digests {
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

    #[test]
    fn roles_are_only_named_if_all_users_of_an_upload_have_one() {
        let [first, second] = [1, 2].map(|byte| UploadDigest::new([byte; 32]));
        let [shop, web] = ["shop", "shop/web"].map(|role| Role::new(role).unwrap());
        let [one, other] = [first, second].map(|digest| digest.uri("file"));
        let mut needed = NeededUploads::default();
        needed.set_by_role([(&*one, Some(&web)), (&*other, Some(&web)), (&*other, None)]);
        let mut expected = [first, second, in_role(first, &web), in_role(first, &shop)];
        expected.sort_unstable();
        assert_eq!(needed.list().unwrap()[..], expected);
    }
}
