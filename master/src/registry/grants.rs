//! Stores grants. The first ones are part of the record `access`, which earlier versions read. Each further one is a
//! record of its own, so that a change does not write all grants again.

use api::access::Grant;
use sha2::{Digest as _, Sha256};
use small_code::SortedMap;
use types::Role;

use super::{AccessRecord, Edit, MAX_RECORD_BYTES, Record, Registry, RegistryError, fits, record};

/// Prefix of the names of grants that are records of their own.
pub(crate) const GRANTS: &str = "grants/";

/// Number of grants up to which new ones are added to the record `access`.
const TOGETHER_MAX: usize = 100;

/// The grants that are records of their own.
#[derive(Debug, Default)]
pub(super) struct SeparateGrants {
    all: SortedMap<(String, Role), Grant>,
    /// Size of all grants as JSON. It has the same limit as a single record, because agents receive all grants in one
    /// message.
    bytes: usize,
}

impl SeparateGrants {
    pub(super) fn insert(&mut self, grant: Grant) {
        self.bytes += size(&grant);
        let replaced = self.all.insert((grant.who.clone(), grant.role.clone()), grant);
        self.bytes -= replaced.as_ref().map_or(0, size);
    }
}

impl Registry {
    /// Returns all grants, in no particular order.
    pub(crate) fn grants(&self) -> impl Iterator<Item = &Grant> {
        let together = self.access.iter().flat_map(|record| &record.grants);
        together.chain(self.grants.all.values())
    }

    pub(super) fn set_access(
        &mut self,
        access: AccessRecord,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        fits(&access)?;
        edits.push(record::access(&access));
        self.access = Some(access);
        Ok(())
    }

    /// Adds a grant, in place of an earlier one for the same client and role.
    pub(super) fn grant(
        &mut self,
        grant: Grant,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let separate = self.grants.all.get(&(grant.who.clone(), grant.role.clone()));
        let together = self.access.as_ref().map_or(&[][..], |record| &record.grants);
        let has_room = together.len() < TOGETHER_MAX && separate.is_none();
        if has_room || together.iter().any(|it| it.key() == grant.key()) {
            let mut access = self.access.clone().unwrap_or_default();
            access.change_rules(|rules| rules.grant(grant));
            return self.set_access(access, edits);
        }
        let bytes = self.grants.bytes - separate.map_or(0, size) + size(&grant);
        if bytes > MAX_RECORD_BYTES {
            return Err(RegistryError::TooLong(bytes));
        }
        edits.push(Edit { name: name(&grant), record: Some(Record::Grant(grant.clone())) });
        self.grants.insert(grant);
        Ok(())
    }

    /// Removes the grants of a client for a role, or all.
    pub(super) fn revoke(&mut self, who: &str, role: Option<&Role>, edits: &mut Vec<Edit>) {
        let is_meant = |it: &Grant| it.who == who && role.is_none_or(|role| *role == it.role);
        if let Some(access) = self.access.as_mut().filter(|it| it.grants.iter().any(is_meant)) {
            access.grants.retain(|grant| !is_meant(grant));
            edits.push(record::access(access));
        }
        for (_, grant) in self.grants.all.extract_if(.., |_, grant| is_meant(grant)) {
            self.grants.bytes -= size(&grant);
            edits.push(Edit { name: name(&grant), record: None });
        }
    }
}

fn size(grant: &Grant) -> usize {
    serde_json::to_vec(grant).map_or(0, |json| json.len())
}

/// Returns the name of a record. It is a hash, because storages limit the length of names.
fn name(grant: &Grant) -> String {
    let hash = Sha256::digest(format!("{} {}", grant.role, grant.who));
    let digits: Vec<String> = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{GRANTS}{}", digits.concat())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use api::access::Level;

    use super::*;
    use crate::registry::{Operation, RegistryLimits};

    #[test]
    fn change_writes_a_limited_number_of_grants_and_all_are_restored() {
        let (mut registry, mut stored) = (Registry::default(), BTreeMap::new());
        let grant = |number: usize, level| {
            let who = format!("user{number}");
            Operation::Grant(Grant { who, role: Role::any(), level, users: [].into() })
        };
        let revoke = |number: usize| Operation::Revoke { who: format!("user{number}"), role: None };
        let added = (0..300).map(|number| grant(number, Level::View));
        // The revocation makes room in the first record, which must not duplicate a separate grant.
        let changed = [revoke(0), revoke(299), grant(1, Level::Run), grant(200, Level::Run)];
        for operation in added.chain(changed) {
            let [Edit { name, record }] = registry.apply(operation).unwrap().try_into().unwrap();
            assert!(!matches!(&record, Some(Record::Access(it)) if it.grants.len() > TOGETHER_MAX));
            stored.insert(name, record);
        }
        let restored = Registry::restore(RegistryLimits::default(), stored.into_values().flatten());
        assert!(restored.grants().eq(registry.grants()));
        assert_eq!(
            (restored.grants().count(), restored.grants.bytes),
            (298, registry.grants.bytes)
        );
        assert_eq!(restored.grants().filter(|it| it.level == Level::Run).count(), 2);
    }
}
