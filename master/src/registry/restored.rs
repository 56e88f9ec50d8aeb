//! The history of a cluster whose registry is replaced by a snapshot.

use std::collections::BTreeMap;

use api::audit;
use state::{Entry, MemoryStorage, State, Variable};

use super::changes::ChangeRecord;
use super::record::{self, CHANGES, Record};

/// Returns a restored registry that also has the history of the `present` one, and its restoration as the last change. So
/// the cluster does not forget what has happened since the snapshot, nor what happened before all masters were lost.
///
/// # Errors
/// The change cannot be encoded.
pub async fn with_history(
    present: &[Entry],
    mut restored: Vec<Entry>,
    restoration: audit::Entry,
) -> Result<Vec<Entry>, state::Error> {
    let is_change = |entry: &&Entry| entry.name.starts_with(CHANGES);
    let present: BTreeMap<&str, &Entry> =
        present.iter().filter(is_change).map(|entry| (entry.name.as_str(), entry)).collect();
    restored.retain(|entry| !present.contains_key(entry.name.as_str()));
    restored.extend(present.into_values().cloned());
    let names = restored.iter().map(|entry| entry.name.as_str());
    let numbers = names.filter_map(|name| name.strip_prefix(CHANGES)?.parse::<u64>().ok());
    let number = numbers.max().unwrap_or(0).max(restoration.at_ms) + 1;
    let change = ChangeRecord { number, entry: restoration };
    let added = State::new(MemoryStorage::default());
    let variable = Variable::absent(&record::change_name(number));
    let stored = added.store(variable.mutate(Record::Change(change))).await;
    stored?;
    restored.extend(added.entries_at_once().await?);
    Ok(restored)
}

#[cfg(test)]
mod tests {
    use api::audit::{Action, Identity};

    use super::*;
    use crate::registry::{Registry, RegistryLimits};

    async fn entries(values: &[(&str, u64)]) -> Vec<Entry> {
        let state = State::new(MemoryStorage::default());
        for (on, number) in values {
            let record = Record::Change(ChangeRecord { number: *number, entry: entry(on) });
            let variable = Variable::absent(&record::change_name(*number));
            state.store(variable.mutate(record)).await.unwrap();
        }
        state.entries_at_once().await.unwrap()
    }

    fn entry(on: &str) -> audit::Entry {
        let action = Action::change("restore_snapshot", on);
        let entry = audit::Entry::new(Identity::default(), "snapshot", action, Ok(()));
        audit::Entry { at_ms: 5, ..entry }
    }

    #[tokio::test]
    async fn history_survives_a_restored_snapshot() {
        let present = entries(&[("a", 7), ("b", 8)]).await;
        let restored = entries(&[("a", 7), ("old", 3)]).await;
        for (present, expected) in
            [(present, ["old", "a", "b", "new"].as_slice()), (vec![], &["old", "a", "new"])]
        {
            let all = with_history(&present, restored.clone(), entry("new")).await;
            let records = all.unwrap().into_iter().map(|entry| {
                let name = entry.name.clone();
                let variable: Variable<state::Encoded> = entry.into();
                variable.value().unwrap().decode::<Record>(&name).unwrap()
            });
            let registry = Registry::restore(RegistryLimits::default(), records);
            let changes = registry.changes().after(0);
            let changes: Vec<&str> = changes.map(|(_, entry)| entry.on.as_str()).collect();
            assert_eq!(changes, expected);
        }
    }
}
