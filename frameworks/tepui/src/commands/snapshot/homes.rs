//! Records of persistent volumes in a snapshot. A restore does not change the disks, so it keeps the present records,
//! which tell where the newest data of each instance is.

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use services::deployment::Definition;
use services::instance::Instance;
use services::path::PathId;
use services::scheduler::{Fate, Home, RESTORED};
use small_code::{SortedMap, SortedSet};
use state::{Entry, MemoryStorage, State, Variable};

use super::content::{decoded, is_of_scheduler, scheduler_value};

/// Prefix of the records of homes.
const SLOT: &str = "slot/";
/// Prefix of the records of homes that a scheduler has found on agents.
pub(super) const FOUND: &str = "found/";

/// A slot: the prefix of its scheduler's variables, its app, and its number.
type Slot<'a> = (&'a str, PathId, u32);

/// Returns the records whose names have a prefix, each with the prefix of its scheduler's variables.
fn records<'a, T: DeserializeOwned>(
    entries: &'a [Entry],
    prefix: &str,
) -> Vec<(&'a str, &'a Entry, T)> {
    let of_scheduler = is_of_scheduler(entries);
    let record = |entry: &'a Entry| {
        let value = scheduler_value(&entry.name, of_scheduler)?;
        let scheduler = entry.name.strip_suffix(value)?;
        value.strip_prefix(prefix)?;
        Some((scheduler, entry, decoded(entry)?))
    };
    entries.iter().filter_map(record).collect()
}

fn slot_of<'a>(scheduler: &'a str, home: &Home) -> Slot<'a> {
    (scheduler, home.app.clone(), home.slot)
}

/// Returns the homes that slots use.
fn used<'a, 'h>(homes: &'h [(&'a str, &Entry, Home)]) -> SortedMap<Slot<'a>, &'h Home> {
    let kept = homes.iter().filter(|(.., home)| home.fate == Fate::Kept);
    kept.map(|(of, _, home)| (slot_of(of, home), home)).collect::<SortedMap<_, _>>()
}

/// Returns whether a restored app may use a present home: it has the same user, and volumes with the same names.
fn fits(definition: &Definition, home: &Home) -> bool {
    let wanted = definition.app.data_volumes();
    let wanted = wanted.iter().map(|it| it.name.as_str()).collect::<SortedSet<_>>();
    let present = home.volumes.iter().map(|it| it.name.as_str()).collect::<SortedSet<_>>();
    definition.app.user == home.user && wanted == present
}

fn described(home: &Home) -> String {
    let ids: Vec<String> = home.volume_ids().collect();
    format!("{} on {}", ids.join(" and "), home.hostname)
}

/// Returns the entries to restore, and a line for each instance that keeps other volumes than the snapshot names.
///
/// If the present state cannot tell which volumes a slot uses, only those that it used in the snapshot are restored. A
/// user may have reattached abandoned ones since, so the scheduler has to find these and ask.
///
/// # Errors
/// A record cannot be encoded.
pub(super) async fn keep_present(
    present: &[Entry],
    restored: &[Entry],
) -> Result<(Vec<Entry>, String)> {
    let schedulers = restored.iter().filter_map(|it| it.name.strip_suffix("life"));
    let schedulers = schedulers.map(|it| format!("{it}kept/")).collect::<SortedSet<_>>();
    let of_present = |prefix| {
        let mut homes = records::<Home>(present, prefix);
        homes.retain(|(of, ..)| schedulers.contains(*of));
        homes
    };
    let (now, then) = (of_present(SLOT), records::<Home>(restored, SLOT));
    let (used_now, used_then) = (used(&now), used(&then));
    let apps = records::<Definition>(restored, "app/");
    let is_current = |slot: &Slot<'_>| {
        let Some(home) = used_now.get(slot) else {
            return !used_then.contains_key(slot);
        };
        let app = apps.iter().find(|it| it.0 == slot.0 && it.2.app.id == slot.1);
        let is_of_other = used_then.iter().any(|(it, then)| it != slot && then.is_copy_of(home));
        !is_of_other && app.is_none_or(|(.., app)| fits(app, home))
    };
    let slots = now.iter().map(|(of, _, home)| slot_of(of, home));
    let current = slots.filter(|slot| is_current(slot)).collect::<SortedSet<_>>();

    let mut entries = restored.iter().map(|it| (&*it.name, it)).collect::<SortedMap<_, _>>();
    let changed = State::new(MemoryStorage::default());
    let failed = "could not change the records of volumes";
    let mut outdated = SortedSet::new();
    for (of, entry, home) in &then {
        entries.remove(&*entry.name);
        if !current.contains(&slot_of(of, home)) && home.fate != Fate::Abandoned {
            outdated.insert(format!("{of}{RESTORED}"));
            // A task may have run since. Without this, the scheduler could replace the volumes and delete them.
            let home = Home { has_data: true, ..home.clone() };
            let stored = changed.store(Variable::absent(&entry.name).mutate(home));
            stored.await.context(failed)?;
        }
    }
    for name in outdated {
        entries.remove(&*name);
        let stored = changed.store(Variable::absent(&name).mutate(true));
        stored.await.context(failed)?;
    }
    let found = of_present(FOUND);
    let kept = now.iter().filter(|(of, _, home)| current.contains(&slot_of(of, home)));
    entries.extend(kept.chain(&found).map(|(_, it, _)| (&*it.name, *it)));

    let (mut notes, mut moved) = (String::new(), SortedSet::new());
    for (slot, now) in used_now.iter().filter(|(slot, _)| current.contains(*slot)) {
        let is_other = |then: &&&Home| !then.is_copy_of(now) || then.agent_id != now.agent_id;
        if let Some(then) = used_then.get(slot).filter(is_other) {
            notes.push_str(&format!(
                "{} keeps its newer data in {}, and does not return to {}. `tepui services reattach` changes that.\n",
                now.name(),
                described(now),
                described(then)
            ));
            moved.insert(slot.clone());
        }
    }
    // A restored instance must not block its slot while the former machine is away.
    for (of, entry, mut instance) in records::<Instance>(restored, "instance/") {
        let slot = instance.slot.take();
        if slot.is_some_and(|slot| moved.contains(&(of, instance.app.clone(), slot))) {
            entries.remove(&*entry.name);
            let stored = changed.store(Variable::absent(&entry.name).mutate(instance));
            stored.await.context(failed)?;
        }
    }
    let mut entries: Vec<Entry> = entries.into_values().cloned().collect();
    entries.extend(changed.entries_at_once().await?);
    Ok((entries, notes))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::*;

    fn home(mark: &str, fate: &str, user: &str) -> (String, Value) {
        let name = match fate {
            "kept" => "slot/db/1".to_owned(),
            _ => format!("slot/db/1-{mark}"),
        };
        let home = json!({
            "app": "/db", "slot": 1, "mark": mark, "agent_id": mark, "hostname": mark, "user": user, "fate": fate,
            "volumes": [{"name": "data", "path": "data", "size_mib": 1}], "has_data": false,
        });
        (name, home)
    }

    async fn entries(prefix: &str, homes: &[(String, Value)]) -> Vec<Entry> {
        let state = State::new(MemoryStorage::default());
        let life = Variable::absent(&format!("{prefix}life")).mutate(1_u8);
        state.store(life).await.unwrap();
        let volumes = json!([{"containerPath": "data", "persistent": {"size": 1}}]);
        let app = json!({"id": "/db", "cmd": "x", "user": "ann", "container": {"type": "MESOS", "volumes": volumes}});
        let version = services::version::Version(1);
        let definition = Definition {
            app: services::app::read_app(app, &PathId::root()).unwrap().into(),
            version,
            config: version,
            scaled: version,
        };
        let app = Variable::absent(&format!("{prefix}kept/app/db")).mutate(definition);
        state.store(app).await.unwrap();
        for (name, home) in homes {
            let home: Home = serde_json::from_value(home.clone()).unwrap();
            let variable = Variable::absent(&format!("{prefix}kept/{name}"));
            state.store(variable.mutate(home)).await.unwrap();
        }
        state.entries_at_once().await.unwrap()
    }

    #[tokio::test]
    async fn restore_never_returns_to_older_volumes() {
        let of_ann = |mark, fate| home(mark, fate, "ann");
        let swapped = || vec![of_ann("a", "kept"), of_ann("b", "abandoned")];
        let newer = || vec![of_ann("a", "abandoned"), of_ann("b", "kept")];
        for prefix in ["", "kept/services/"] {
            for (then, now, expected, lines) in [
                (vec![of_ann("a", "kept")], newer(), "a Abandoned, b Kept", 1),
                (swapped(), newer(), "a Abandoned, b Kept", 1),
                (swapped(), swapped(), "a Kept, b Abandoned", 0),
                (vec![], vec![of_ann("b", "kept")], "b Kept", 0),
                // The scheduler finds the others on their agents, and asks.
                (swapped(), vec![], "a Kept with data", 0),
                (swapped(), vec![home("c", "kept", "bob")], "a Kept with data", 0),
            ] {
                let (then, now) = (entries(prefix, &then).await, entries(prefix, &now).await);
                let (after, notes) = keep_present(&now, &then).await.unwrap();
                let homes = records::<Home>(&after, SLOT).into_iter().map(|(.., it)| {
                    let data = if it.has_data { " with data" } else { "" };
                    format!("{} {:?}{data}", it.mark, it.fate)
                });
                let homes = Vec::from_iter(homes.collect::<BTreeSet<_>>()).join(", ");
                assert_eq!((&*homes, notes.lines().count()), (expected, lines));
                assert_eq!(records::<Definition>(&after, "app/").len(), 1);
            }
        }
    }
}
