//! The stored form of indexes. They need a store of level 3. Performs no I/O.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `index/KIND/NAME/HASH/ORDER/KEY` | the entity has this entry. Its record lists it as `NAME/HASH/ORDER` |
//! | `indexes/KIND` | the [`Catalog`] |

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use small_code::SortedMap;

use crate::forms::stored_state::StoredState;

/// The entries of an entity, each as `NAME/HASH/ORDER`.
pub(crate) type Entries = BTreeSet<String>;

/// Returns the entries of a stored state, or the reason why this version cannot compute them.
pub(crate) type IndexEntries = fn(&StoredState) -> Result<Entries, String>;

/// Returns the beginning of the names of all entries of a kind.
pub(crate) fn prefix_of(kind: &str) -> String {
    format!("index/{kind}/")
}

pub(crate) fn variable_of((kind, key): (&str, &str), entry: &str) -> String {
    format!("{}{entry}/{key}", prefix_of(kind))
}

/// Returns the name of the index to which an entry belongs.
pub(crate) fn index_of(entry: &str) -> &str {
    entry.split_once('/').map_or(entry, |(name, _)| name)
}

/// The indexes of a kind that hosts maintain, and how complete they are.
///
/// Each host enters itself before it starts an entity of the kind, and removes the progress of the indexes that it
/// lacks. Progress is only made while all hosts have the index. So no entity changes behind the progress without its
/// entry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// Names of the indexes of each host, by the name of its lease.
    hosts: SortedMap<String, BTreeSet<String>>,
    /// Name of the record up to which all entities have their entries, by index. `None`: all entities have them.
    progress: SortedMap<String, Option<String>>,
}

impl Catalog {
    pub(crate) fn name_of(kind: &str) -> String {
        format!("indexes/{kind}")
    }

    /// Enters a host with these indexes, and removes the hosts that are not among `leases`.
    pub(crate) fn enter(&mut self, lease: &str, indexes: &[&str], leases: &[String]) {
        self.hosts.retain(|lease, _| leases.contains(lease));
        self.hosts.insert(lease.to_owned(), indexes.iter().map(|it| (*it).to_owned()).collect());
        self.progress.retain(|name, _| indexes.contains(&name.as_str()));
    }

    pub(crate) fn is_ready(&self, index: &str) -> bool {
        self.progress.get(index) == Some(&None)
    }

    /// Returns true if the host with this lease has exactly these indexes.
    pub(crate) fn agrees(&self, lease: &str, indexes: &[&str]) -> bool {
        self.hosts.get(lease).is_some_and(|own| {
            own.len() == indexes.len() && indexes.iter().all(|index| own.contains(*index))
        })
    }

    /// Returns the position from which these indexes must be filled. `None`: all are ready.
    pub(crate) fn position(&self, indexes: &[&str]) -> Option<&str> {
        let of = |index: &&str| self.progress.get(*index).map_or(Some(""), Option::as_deref);
        indexes.iter().filter_map(of).min()
    }

    /// Records that these indexes are filled up to a record. `None`: completely.
    pub(crate) fn advance(&mut self, indexes: &[&str], reached: Option<&str>) {
        for index in indexes {
            if !self.is_ready(index) {
                self.progress.insert((*index).to_owned(), reached.map(str::to_owned));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_without_an_index_makes_only_that_one_start_again() {
        let (mut catalog, both, leases) = (Catalog::default(), ["a", "b"], ["1".to_owned()]);
        catalog.enter("1", &both, &leases);
        assert!(catalog.agrees("1", &both) && !catalog.agrees("2", &both));
        catalog.advance(&both, Some("entities/x/5"));
        assert_eq!((catalog.position(&both), catalog.is_ready("a")), (Some("entities/x/5"), false));
        catalog.advance(&both, None);
        assert_eq!(catalog.position(&both), None);

        catalog.enter("2", &["a"], &leases);
        assert_eq!((catalog.is_ready("a"), catalog.position(&both)), (true, Some("")));
        assert!(!catalog.agrees("2", &both));
        catalog.advance(&both, Some("entities/x/1"));
        assert!(catalog.is_ready("a"));
    }
}
