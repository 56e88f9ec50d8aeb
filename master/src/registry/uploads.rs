//! Records of uploads, and of the frameworks that need them. Earlier versions ignore and keep these records.

use api::uploads::{Hasher, UploadInfo, in_role, usable_roles};
use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use types::{FrameworkId, Role, UploadDigest};

use super::{Edit, Record};

/// Prefix of the names of all records about uploads.
pub(super) const UPLOADS: &str = "uploads/";

/// Identifies an upload. Roles that have sent the same content share its file, and nothing else.
pub(crate) type UploadKey = (UploadDigest, Role);

/// An upload that a majority of the masters has stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UploadRecord {
    pub(crate) upload: UploadInfo,
    /// Name of the client that has sent it.
    pub(crate) by: String,
    /// When it was last sent, requested or needed, in milliseconds since 1970.
    pub(crate) used_ms: u64,
}

impl UploadRecord {
    pub(crate) fn key(&self) -> UploadKey {
        (self.upload.digest, self.upload.role.clone())
    }
}

/// A record about uploads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CatalogRecord {
    Upload(UploadRecord),
    /// Uploads that a framework needs.
    Needs(FrameworkId, SortedSet<UploadDigest>),
    /// Time of the last [`CatalogChange::Fence`], in milliseconds since 1970.
    Fence(u64),
}

/// A change of the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CatalogChange {
    /// Adds or replaces uploads.
    Put(Vec<UploadRecord>),
    /// Removes uploads.
    Remove(Vec<UploadKey>),
    /// Sets the uploads that a framework needs.
    Need(FrameworkId, SortedSet<UploadDigest>),
    /// Changes nothing. It is only stored if this master still leads, and all earlier changes are stored.
    Fence(u64),
}

/// The uploads of the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Catalog {
    uploads: SortedMap<UploadKey, UploadRecord>,
    needs: SortedMap<FrameworkId, SortedSet<UploadDigest>>,
}

impl Catalog {
    /// Adds a stored record.
    pub(super) fn restore(&mut self, record: CatalogRecord) {
        match record {
            CatalogRecord::Upload(record) => drop(self.uploads.insert(record.key(), record)),
            CatalogRecord::Needs(id, digests) => drop(self.needs.insert(id, digests)),
            CatalogRecord::Fence(_) => {}
        }
    }

    /// Returns the uploads, sorted by digest and role.
    pub(crate) fn uploads(&self) -> impl ExactSizeIterator<Item = &UploadRecord> {
        self.uploads.values()
    }

    /// Returns the upload of exactly this role.
    pub(crate) fn get(&self, digest: UploadDigest, role: &Role) -> Option<&UploadRecord> {
        self.uploads.get(&(digest, role.clone()))
    }

    /// Returns the upload that a task of a role gets: that of its own role, or of the nearest role above.
    pub(crate) fn for_task(&self, digest: UploadDigest, role: &Role) -> Option<&UploadRecord> {
        usable_roles(role).find_map(|role| self.uploads.get(&(digest, role)))
    }

    /// Returns the uploads that the list of a framework with these roles stands for.
    pub(crate) fn listed_by(&self, id: &FrameworkId, roles: &[Role]) -> Vec<&UploadRecord> {
        let Some(list) = self.needs.get(id) else { return Vec::new() };
        let listed: Vec<_> = self.uploads().filter(|it| list.contains(&it.upload.digest)).collect();
        let mut found = Vec::new();
        for same in listed.chunk_by(|one, other| one.upload.digest == other.upload.digest) {
            let (digest, before) = (same[0].upload.digest, found.len());
            found.extend(same.iter().filter(|it| list.contains(&in_role(digest, &it.upload.role))));
            if found.len() == before {
                found.extend(roles.iter().filter_map(|role| self.for_task(digest, role)));
            }
        }
        found
    }

    /// Returns the uploads that each framework needs.
    pub(crate) fn needs(&self) -> &SortedMap<FrameworkId, SortedSet<UploadDigest>> {
        &self.needs
    }

    /// Applies a change, and adds the records to store.
    pub(crate) fn apply(&mut self, change: CatalogChange, edits: &mut Vec<Edit>) {
        let mut edit = |name: String, record: Option<CatalogRecord>| {
            edits.push(Edit {
                name: format!("{UPLOADS}{name}"),
                record: record.map(Record::Uploads),
            });
        };
        match change {
            CatalogChange::Put(records) => {
                for record in records {
                    let key = record.key();
                    edit(name_of(&key), Some(CatalogRecord::Upload(record.clone())));
                    self.uploads.insert(key, record);
                }
            }
            CatalogChange::Remove(keys) => {
                for key in keys {
                    if self.uploads.remove(&key).is_some() {
                        edit(name_of(&key), None);
                    }
                }
            }
            CatalogChange::Need(id, digests) if digests.is_empty() => {
                if self.needs.remove(&id).is_some() {
                    edit(format!("needs/{id}"), None);
                }
            }
            CatalogChange::Need(id, digests) => {
                if self.needs.get(&id) != Some(&digests) {
                    let record = CatalogRecord::Needs(id.clone(), digests.clone());
                    edit(format!("needs/{id}"), Some(record));
                    self.needs.insert(id, digests);
                }
            }
            CatalogChange::Fence(at_ms) => {
                edit("fence".to_owned(), Some(CatalogRecord::Fence(at_ms)));
            }
        }
    }
}

/// Returns the name of an upload's record. It is a hash, because a role can be too long for a name.
fn name_of((digest, role): &UploadKey) -> String {
    let hash = Hasher::digest_of(format!("{digest}{role}").as_bytes());
    format!("files/{hash}")
}

/// Returns the uploads in the entries of a registry, each with whether a framework needs it. For snapshots.
///
/// # Errors
/// A record cannot be decoded.
pub fn uploads_in(entries: &[state::Entry]) -> Result<Vec<(UploadInfo, bool)>, state::Error> {
    let mut catalog = Catalog::default();
    for entry in entries.iter().filter(|it| it.name.starts_with(UPLOADS)) {
        let variable: state::Variable<state::Encoded> = entry.clone().into();
        let record = variable.value().map(|it| it.decode(&entry.name));
        if let Some(Record::Uploads(record)) = record.transpose()? {
            catalog.restore(record);
        }
    }
    let needed = catalog.needs.values().flatten().collect::<SortedSet<_>>();
    let all = catalog.uploads().map(|record| &record.upload);
    let all = all.map(|upload| (upload.clone(), needed.contains(&upload.digest)));
    Ok(all.collect())
}
