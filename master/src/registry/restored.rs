//! Replacement of a registry by a snapshot: the records that are lost, and those that are kept.

use std::collections::BTreeSet;

use api::audit;
use small_code::{Collect as _, SortedMap, SortedSet};
use state::{Encoded, Entry, MemoryStorage, State, Variable};
use types::FrameworkId;

use super::changes::ChangeRecord;
use super::record::{self, ACCESS, AccessRecord, CHANGES, Presence, Record};
use super::uploads::CatalogRecord;
use super::{EPOCH, KEPT};

/// Decodes a record. `None`: this release does not know its kind.
fn decoded(entry: &Entry) -> Option<Record> {
    let variable: Variable<Encoded> = entry.clone().into();
    variable.value()?.decode(&entry.name).ok()
}

fn record_in(entries: &[Entry], name: &str) -> Option<Record> {
    decoded(entries.iter().find(|entry| entry.name == name)?)
}

/// Returns the kinds of settings in the `present` registry that a snapshot would replace, without the states of
/// schedulers. Every record is a setting, unless masters, agents and schedulers are known to store it again by
/// themselves.
pub fn replaced_settings(present: &[Entry], restored: &[Entry]) -> BTreeSet<&'static str> {
    let own = present.iter().filter(|entry| entry.name != EPOCH && !entry.name.starts_with(KEPT));
    let records =
        own.map(|entry| (entry.name.as_str(), decoded(entry))).collect::<SortedMap<_, _>>();
    let restored = restored.iter().map(|entry| entry.name.as_str()).collect::<SortedSet<_>>();
    let is_connected = |name: String| match records.get(name.as_str()) {
        Some(Some(Record::Agent(agent))) => agent.presence == Presence::Admitted,
        Some(Some(Record::Framework(it))) => it.away_since_ms.is_none() && it.ended_ms.is_none(),
        _ => false,
    };
    let kind = |(name, record): (&&str, &Option<Record>)| {
        let Some(record) = record else {
            return Some("records of a later release");
        };
        let is_missing = !restored.contains(name);
        match record {
            Record::Framework(_)
            | Record::Change(_)
            | Record::Uploads(CatalogRecord::Needs(..) | CatalogRecord::Fence(_)) => None,
            Record::Agent(agent) => (agent.is_gone() || agent.deactivation.is_some())
                .then_some("agents that are deactivated or marked gone"),
            Record::Service(it) => {
                let returns = is_connected(format!("frameworks/{}", it.service.framework_id));
                (is_missing && !returns).then_some("published ports")
            }
            Record::Volume(it) => {
                let returns = is_connected(format!("agents/{}", it.agent_id));
                (is_missing && !returns).then_some("named volumes")
            }
            // An interrupted restore has already sent those of the snapshot.
            Record::Uploads(CatalogRecord::Upload(_)) => is_missing.then_some("uploads"),
            Record::Access(access) if *access == AccessRecord::of_new_cluster() => None,
            Record::Access(_) | Record::Grant(_) => Some("grants or access tokens"),
            Record::Weights(_) => Some("weights"),
            Record::Quotas(_) => Some("quotas"),
            Record::RoleRules(_) => Some("rules of roles"),
            Record::Usage(_) => is_missing.then_some("the usage of roles"),
            Record::Machines(_) => Some("a maintenance schedule"),
            Record::Secret(_) => Some("secrets"),
            Record::Program(_) => Some("deployed programs"),
        }
    };
    records.iter().filter_map(kind).collect_set()
}

/// Returns a restored registry in which the tokens stay invalid that the `present` one has revoked.
///
/// # Errors
/// The record cannot be encoded.
pub async fn with_revoked_tokens(
    present: &[Entry],
    restored: Vec<Entry>,
) -> Result<Vec<Entry>, state::Error> {
    let access = |entries| match record_in(entries, ACCESS) {
        Some(Record::Access(access)) => Some(access),
        _ => None,
    };
    let Some(now) = access(present).filter(|now| !now.revoked.is_empty()) else {
        return Ok(restored);
    };
    let mut merged = access(&restored).unwrap_or_default();
    for (who, time) in now.revoked {
        let before = merged.revoked.entry(who).or_default();
        *before = time.max(*before);
    }
    merged.issued = merged.issued.max(now.issued);
    with_records(restored, vec![(ACCESS.to_owned(), Record::Access(merged))]).await
}

/// Returns a restored registry in which these frameworks of the `present` one have ended, unless the snapshot has them.
/// A scheduler that is still running then cannot subscribe with such an id.
///
/// # Errors
/// A record cannot be encoded.
pub async fn with_ended_frameworks(
    present: &[Entry],
    restored: Vec<Entry>,
    frameworks: &[FrameworkId],
    now_ms: u64,
) -> Result<Vec<Entry>, state::Error> {
    let ended = frameworks.iter().filter_map(|id| {
        let name = format!("frameworks/{id}");
        let (Some(Record::Framework(mut framework)), None) =
            (record_in(present, &name), record_in(&restored, &name))
        else {
            return None;
        };
        framework.ended_ms.get_or_insert(now_ms);
        Some((name, Record::Framework(framework)))
    });
    let ended = ended.collect();
    with_records(restored, ended).await
}

/// Adds or replaces records.
async fn with_records(
    mut entries: Vec<Entry>,
    records: Vec<(String, Record)>,
) -> Result<Vec<Entry>, state::Error> {
    let added = State::new(MemoryStorage::default());
    for (name, record) in records {
        entries.retain(|entry| entry.name != name);
        added.store(Variable::absent(&name).mutate(record)).await?;
    }
    entries.extend(added.entries_at_once().await?);
    Ok(entries)
}

/// Returns a restored registry that also has the history of the `present` one, and its restoration as the last change.
/// So the cluster does not forget what has happened since the snapshot, nor what happened before all masters were lost.
///
/// # Errors
/// The change cannot be encoded.
pub async fn with_history(
    present: &[Entry],
    mut restored: Vec<Entry>,
    restoration: audit::Entry,
) -> Result<Vec<Entry>, state::Error> {
    let is_change = |entry: &&Entry| entry.name.starts_with(CHANGES);
    let present = present
        .iter()
        .filter(is_change)
        .map(|entry| (entry.name.as_str(), entry))
        .collect::<SortedMap<_, _>>();
    restored.retain(|entry| !present.contains_key(entry.name.as_str()));
    restored.extend(present.into_values().cloned());
    let names = restored.iter().map(|entry| entry.name.as_str());
    let numbers = names.filter_map(|name| name.strip_prefix(CHANGES)?.parse::<u64>().ok());
    let number = numbers.max().unwrap_or(0).max(restoration.at_ms) + 1;
    let change = ChangeRecord { number, entry: restoration };
    with_records(restored, vec![(record::change_name(number), Record::Change(change))]).await
}

#[cfg(test)]
mod tests {
    use api::audit::{Action, Identity};
    use types::FrameworkInfo;

    use super::*;
    use crate::registry::{FrameworkRecord, Registry, RegistryLimits};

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

    async fn registry(records: Vec<(&str, Record)>) -> Vec<Entry> {
        let records = records.into_iter().map(|(name, record)| (name.to_owned(), record));
        with_records(Vec::new(), records.collect()).await.unwrap()
    }

    fn framework(id: &str) -> Record {
        let info = FrameworkInfo { id: Some(id.parse().unwrap()), ..FrameworkInfo::new("cron") };
        Record::Framework(FrameworkRecord { info, away_since_ms: None, ended_ms: None })
    }

    fn revoked(clients: &[(&str, u64)]) -> Record {
        let revoked = clients.iter().map(|(who, time)| ((*who).to_owned(), *time)).collect();
        Record::Access(AccessRecord { revoked, ..AccessRecord::of_new_cluster() })
    }

    #[tokio::test]
    async fn only_records_of_a_new_cluster_are_not_settings() {
        let new = registry(vec![(ACCESS, revoked(&[])), ("frameworks/f", framework("f"))]).await;
        assert_eq!(replaced_settings(&new, &[]), [].into());
        let mut used = registry(vec![(ACCESS, revoked(&[("ops", 1)]))]).await;
        assert_eq!(replaced_settings(&used, &new), ["grants or access tokens"].into());
        used[0].value = vec![0].into();
        assert_eq!(replaced_settings(&used, &new), ["records of a later release"].into());
    }

    #[tokio::test]
    async fn revoked_tokens_stay_invalid() {
        let present = registry(vec![(ACCESS, revoked(&[("ci", 2), ("ops", 9)]))]).await;
        let restored = registry(vec![(ACCESS, revoked(&[("ci", 5), ("old", 1)]))]).await;
        let after = with_revoked_tokens(&present, restored).await.unwrap();
        let expected = revoked(&[("ci", 5), ("old", 1), ("ops", 9)]);
        assert_eq!((after.len(), record_in(&after, ACCESS)), (1, Some(expected)));
    }

    #[tokio::test]
    async fn framework_of_the_snapshot_is_not_ended() {
        let (old, new) = (("frameworks/a", framework("a")), ("frameworks/b", framework("b")));
        let (restored, present) =
            (registry(vec![old.clone()]).await, registry(vec![old, new]).await);
        let ids: [FrameworkId; 2] = ["a", "b"].map(|id| id.parse().unwrap());
        let after = with_ended_frameworks(&present, restored, &ids, 7).await.unwrap();
        let after = Registry::restore(RegistryLimits::default(), after.iter().filter_map(decoded));
        let ends: Vec<_> = after.frameworks().map(|(_, it)| it.ended_ms).collect();
        assert_eq!(ends, [None, Some(7)]);
    }
}
