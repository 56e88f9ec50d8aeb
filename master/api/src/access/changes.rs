//! Differences between two lists of grants, so that a change does not send all grants to each agent.

use serde::{Deserialize, Serialize};
use types::Role;

use super::{Grant, Rules};

/// The grants that were added, replaced or removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GrantChanges {
    /// Grants that no longer exist in this form.
    pub removed: Vec<Grant>,
    /// Grants that are new or have changed.
    pub added: Vec<Grant>,
}

impl Grant {
    /// Returns the client and the role, by which grants are identified and sorted.
    pub fn key(&self) -> (&str, &Role) {
        (&self.who, &self.role)
    }
}

impl GrantChanges {
    /// Compares two sorted lists.
    pub fn between(mut before: &[Grant], mut after: &[Grant]) -> GrantChanges {
        let mut changes = GrantChanges::default();
        while let ([old, older @ ..], [new, newer @ ..]) = (before, after) {
            if old == new {
                (before, after) = (older, newer);
            } else if old.key() <= new.key() {
                changes.removed.push(old.clone());
                before = older;
            } else {
                changes.added.push(new.clone());
                after = newer;
            }
        }
        changes.removed.extend_from_slice(before);
        changes.added.extend_from_slice(after);
        changes
    }
}

impl Rules {
    /// Replaces the rules. With `changes`, the present grants are changed, and those of `rules` are ignored.
    pub fn update(&mut self, rules: Rules, changes: Option<GrantChanges>) {
        let before = std::mem::replace(self, rules);
        let Some(GrantChanges { removed, added }) = changes else { return };
        self.grants = before.grants;
        for grant in removed {
            self.revoke(&grant.who, Some(&grant.role));
        }
        added.into_iter().for_each(|grant| self.grant(grant));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Level;

    /// Returns all lists in which each of three clients has no grant, `view` or `run`.
    fn lists() -> impl Iterator<Item = Vec<Grant>> + Clone {
        (0..27).map(|number: usize| {
            let grant = |(who, digit): (&str, usize)| {
                let level = [None, Some(Level::View), Some(Level::Run)][number / digit % 3]?;
                Some(Grant { who: who.to_owned(), role: Role::any(), level, users: [].into() })
            };
            [("a", 1), ("b", 3), ("c", 9)].into_iter().filter_map(grant).collect()
        })
    }

    #[test]
    fn changes_contain_only_the_difference_and_restore_the_list() {
        for before in lists() {
            for after in lists() {
                let changes = GrantChanges::between(&before, &after);
                assert!(changes.added.iter().all(|grant| !before.contains(grant)));
                assert!(changes.removed.iter().all(|grant| !after.contains(grant)));
                let mut rules = Rules { grants: before.clone(), ..Rules::default() };
                rules.update(Rules::default(), Some(changes));
                assert_eq!(rules.grants, after);
            }
        }
    }
}
