//! Moving the state of a framework to another place, and noticing that this was forgotten.

use std::time::Duration;

use api::master::{FrameworkState, FrameworkSummary, GetFrameworks, Mastering};
use election::{Detector, Masters, VARIABLES};
use libproc::{Node, Pid, Upid};
use state::remote::RemoteStorage;
use state::{Encoded, Entry, State, Transaction, Variable};
use types::{FrameworkId, FrameworkInfo};

use super::owner::is_same_scheduler;
use super::{FRAMEWORK_ID, KeptIn, LIFE, OF_AUTHOR};
use crate::server::LABEL;

/// Variable with the leading scheduler, if several share a state. Not moved: it describes an election
/// that is over.
const LEADER: &str = "leader";
/// Maximum size of a commit in bytes, unless a single value is larger. ZooKeeper accepts 1 MiB.
const BYTES_MAX: usize = 512 * 1024;
/// Maximum number of changes in a commit.
const CHANGES_MAX: usize = 4_096;
/// Maximum time for the master to answer whether it knows an earlier state.
const ANSWER: Duration = Duration::from_secs(3);

/// Time after which the master has noticed that a scheduler has stopped.
pub(super) const RESTART: Duration = Duration::from_secs(2);

/// Returns whether a framework has ever used this state.
///
/// # Errors
/// The state cannot be read.
pub async fn is_used(state: &State) -> Result<bool, state::Error> {
    Ok(state.names().await?.iter().any(|name| name == LIFE))
}

/// Stores `entries`, a copy of the state of a framework, in a place that no framework has used. Returns
/// false and changes nothing if one has.
///
/// # Errors
/// The place cannot be written. Repeating the call is safe.
pub async fn fill_state(place: &State, entries: Vec<Entry>) -> Result<bool, state::Error> {
    if is_used(place).await? {
        return Ok(false);
    }
    // An earlier attempt may have been interrupted.
    let left = place.fetch_all_encoded("").await?;
    let stale = |variable: &Variable<Encoded>| {
        let name = variable.name();
        name != LEADER
            && (name.starts_with(OF_AUTHOR) || entries.iter().any(|entry| entry.name == name))
    };
    commit_all(place, left.into_iter().filter(stale).map(Step::Expunge)).await?;
    let (life, rest): (Vec<Entry>, Vec<Entry>) = entries
        .into_iter()
        .filter(|entry| entry.name != LEADER)
        .partition(|entry| entry.name == LIFE);
    let store = |entry: Entry| {
        let name = entry.name.clone();
        let value = Variable::from(entry).into_value();
        Step::Store(name, value)
    };
    // The place counts as used once it has this variable, so that comes last.
    commit_all(place, rest.into_iter().map(store)).await?;
    if life.is_empty() {
        drop(place.store(Variable::absent(LIFE).mutate(1_u64)).await?)
    } else {
        commit_all(place, life.into_iter().map(store)).await?
    }
    Ok(true)
}

/// Removes the state of a framework. A scheduler that still uses it stops.
///
/// # Errors
/// The state cannot be changed.
pub async fn clear_state(place: &State) -> Result<(), state::Error> {
    let mut variables = place.fetch_all_encoded("").await?;
    variables.sort_by_key(|variable| variable.name() != LIFE);
    commit_all(place, variables.into_iter().map(Step::Expunge)).await
}

/// A change to a state.
enum Step {
    Store(String, Option<Encoded>),
    Expunge(Variable<Encoded>),
}

/// Makes changes in several commits.
async fn commit_all(state: &State, steps: impl Iterator<Item = Step>) -> Result<(), state::Error> {
    let mut transaction = Transaction::default();
    for step in steps {
        if transaction.bytes() >= BYTES_MAX || transaction.changes() >= CHANGES_MAX {
            commit(state, std::mem::take(&mut transaction)).await?;
        }
        match step {
            Step::Store(name, Some(value)) => {
                transaction.store_encoded(Variable::absent(&name).mutate(value))?;
            }
            Step::Store(_, None) => {}
            Step::Expunge(variable) => drop(transaction.expunge(variable)),
        }
    }
    commit(state, transaction).await
}

async fn commit(state: &State, transaction: Transaction) -> Result<(), state::Error> {
    if state.commit(transaction).await? {
        Ok(())
    } else {
        let error = std::io::Error::other("a scheduler is using the state: stop it");
        Err(state::StorageError::failed("move the state", error).into())
    }
}

/// The reason why a framework must not start with an empty state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForgottenState {
    /// Another place has the state of this framework.
    #[error(
        "the state in {place} is empty, but {earlier} has the state of an earlier `{name}`. To continue with \
         it:\n  tepui snapshot move {earlier} {place}\nTo start without it, move it away first:\n  tepui \
         snapshot move {earlier} /tmp/{name}.state"
    )]
    Elsewhere {
        /// Name of the framework.
        name: String,
        /// The configured place.
        place: String,
        /// The place with the state.
        earlier: String,
    },
    /// Tasks of an earlier framework with this name are running.
    #[error(
        "the state in {place} is empty, but tasks of an earlier `{name}` are running ({tasks}). To continue \
         with them, start with the earlier --state, move it here with `tepui snapshot move`, or restore a \
         snapshot. To end them:\n  tepui teardown {id}"
    )]
    RunningTasks {
        /// Name of the framework.
        name: String,
        /// The configured place.
        place: String,
        /// Id of the earlier framework.
        id: String,
        /// Number of its running tasks.
        tasks: u64,
    },
}

/// Returns why a framework must not start with the state in `place`, if no framework has used that state
/// yet, and an earlier one was forgotten. `master`: master to ask for frameworks. `earlier`: places that
/// other settings may have named.
pub(crate) async fn forgotten(
    node: &Node,
    master: Option<&str>,
    info: &FrameworkInfo,
    place: &KeptIn,
    state: &State,
    earlier: &[KeptIn],
) -> Result<Option<ForgottenState>, state::Error> {
    if is_used(state).await? {
        return Ok(None);
    }
    let mut frameworks = Vec::new();
    if let Some(master) = master {
        frameworks = registered(node, master).await;
        let runs = |other: &FrameworkSummary| {
            other.state == FrameworkState::Active && other.info.name == info.name
        };
        if frameworks.iter().any(runs) {
            // It may be this scheduler before its restart.
            tokio::time::sleep(RESTART).await;
            frameworks = registered(node, master).await;
        }
    }
    for other in earlier.iter().filter(|other| *other != place) {
        let has_state = has_state(node, other, info, &frameworks);
        let answer = tokio::time::timeout(ANSWER, has_state).await;
        if answer.ok().flatten() == Some(true) {
            return Ok(Some(ForgottenState::Elsewhere {
                name: info.name.clone(),
                place: place.to_string(),
                earlier: other.to_string(),
            }));
        }
    }
    let abandoned = abandoned(info, &frameworks);
    let running = abandoned.and_then(|earlier| {
        Some(ForgottenState::RunningTasks {
            name: info.name.clone(),
            place: place.to_string(),
            id: earlier.info.id.as_ref()?.to_string(),
            tasks: earlier.tasks,
        })
    });
    Ok(running)
}

/// Returns whether a place has values of this framework. `None`: it cannot be read, or has none.
async fn has_state(
    node: &Node,
    place: &KeptIn,
    info: &FrameworkInfo,
    frameworks: &[FrameworkSummary],
) -> Option<bool> {
    let state = match place {
        KeptIn::Memory => return None,
        KeptIn::File(path) if !path.is_file() => return None,
        KeptIn::File(_) | KeptIn::ZooKeeper(_) => place.open().ok()?,
        KeptIn::Masters { masters, name } => {
            let masters: Masters = masters.as_deref()?.parse().ok()?;
            let mut detector = Detector::of(&masters, node).await.ok()?;
            let leader = detector.found().await.pid;
            let variables = Upid::new(VARIABLES, leader.upid().address()).ok()?;
            let find = move || Some(Pid::assume(variables.clone()));
            let prefix = format!("{}/", name.as_deref()?);
            // Not repeated: a master may not store anything.
            State::new(RemoteStorage::new(node, find, &prefix, Duration::ZERO))
        }
    };
    let names = state.names().await.ok()?;
    let id = state.fetch::<FrameworkId>(FRAMEWORK_ID).await.ok()?;
    // A file that can be opened is not in use by another scheduler.
    let is_shared = !matches!(place, KeptIn::File(_));
    let is_of_other = id.value().is_some_and(|id| is_shared && is_of_other(id, info, frameworks));
    Some(!is_of_other && names.iter().any(|name| name.starts_with(OF_AUTHOR)))
}

/// Returns the frameworks that a master knows. Empty if it does not answer.
pub(super) async fn registered(node: &Node, master: &str) -> Vec<FrameworkSummary> {
    let asked = async {
        let masters: Masters = master.parse().ok()?;
        let mut detector = Detector::of(&masters, node).await.ok()?;
        let master: Pid<Mastering> = detector.found().await.pid;
        node.ask(&master, GetFrameworks {}).await.ok()
    };
    let frameworks = tokio::time::timeout(ANSWER, asked).await;
    frameworks.ok().flatten().unwrap_or_default()
}

/// Returns whether the framework with this id has another name or role, or a scheduler that is running.
fn is_of_other(id: &FrameworkId, info: &FrameworkInfo, frameworks: &[FrameworkSummary]) -> bool {
    let mut frameworks = frameworks.iter();
    let known = frameworks.find(|known| known.info.id.as_ref() == Some(id));
    known.is_some_and(|known| {
        known.state == FrameworkState::Active || !is_same_scheduler(&known.info, info)
    })
}

/// Returns a framework of the same kind with tasks and without a scheduler.
fn abandoned<'a>(
    info: &FrameworkInfo,
    frameworks: &'a [FrameworkSummary],
) -> Option<&'a FrameworkSummary> {
    frameworks.iter().find(|other| {
        let is_gone =
            matches!(other.state, FrameworkState::Disconnected | FrameworkState::Recovered);
        is_gone
            && other.tasks > 0
            && is_same_scheduler(&other.info, info)
            && other.info.labels.get(LABEL) == info.labels.get(LABEL)
    })
}

#[cfg(test)]
mod tests {
    use state::MemoryStorage;
    use types::Resources;

    use super::*;

    async fn with(names: &[&str]) -> State {
        let state = State::new(MemoryStorage::default());
        for name in names {
            let value = Variable::absent(name).mutate((*name).to_owned());
            assert!(state.store(value).await.unwrap().is_some());
        }
        state
    }

    #[tokio::test]
    async fn moved_state_is_complete_and_replaces_nothing() {
        let old = with(&["framework-id", "kept/a", "kept/b"]).await;
        old.store(Variable::absent(LIFE).mutate(7_u64)).await.unwrap();
        let entries = old.entries_at_once().await.unwrap();
        // An election has written `leader`, and an earlier attempt was interrupted.
        let new = with(&["kept/b", "kept/c", "leader"]).await;
        assert!(fill_state(&new, entries.clone()).await.unwrap());
        let names = ["framework-id", "kept/a", "kept/b", "leader", "life"];
        assert_eq!(new.names().await.unwrap(), names);
        assert_eq!(new.fetch::<u64>(LIFE).await.unwrap().into_value(), Some(7));
        assert!(!fill_state(&new, entries).await.unwrap());
        clear_state(&old).await.unwrap();
        assert!(old.names().await.unwrap().is_empty());
    }

    #[test]
    fn empty_state_is_refused_while_an_earlier_file_exists() {
        libproc::run_alone(async {
            let folder = tempfile::tempdir().unwrap();
            let file = |name: &str| KeptIn::File(folder.path().join(name));
            let (old, new) = (file("old"), file("new"));
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            let info = FrameworkInfo::new("services");
            let state = new.open().unwrap();
            let earlier = [old.clone(), new.clone()];
            let check = || forgotten(&node, None, &info, &new, &state, &earlier);
            assert_eq!(check().await.unwrap(), None);
            let kept = old.open().unwrap();
            kept.store(Variable::absent("kept/app").mutate(1_u8)).await.unwrap();
            drop(kept);
            let error = check().await.unwrap().unwrap().to_string();
            let command = format!("tepui snapshot move {old} {new}");
            assert!(error.contains(&command), "{error}");
            state.store(Variable::absent(LIFE).mutate(1_u64)).await.unwrap();
            assert_eq!(check().await.unwrap(), None);
            node.shutdown().await;
            Ok(())
        })
        .unwrap();
    }

    #[test]
    fn running_scheduler_does_not_count_as_forgotten() {
        let info = |name: &str| FrameworkInfo {
            id: FrameworkId::new("f").ok(),
            ..FrameworkInfo::new(name)
        };
        let summary = |name: &str, state| FrameworkSummary {
            info: info(name),
            pid: None,
            state,
            used: Resources::new(),
            offered: Resources::new(),
            tasks: 2,
            registered_ms: 0,
        };
        let (own, id) = (FrameworkInfo::new("web"), FrameworkId::new("f").unwrap());
        for (name, state, of_other) in [
            ("web", FrameworkState::Disconnected, false),
            ("web", FrameworkState::Active, true),
            ("shop", FrameworkState::Disconnected, true),
        ] {
            let known = [summary(name, state)];
            assert_eq!(is_of_other(&id, &own, &known), of_other, "{name} {state:?}");
            assert_eq!(abandoned(&own, &known).is_none(), of_other, "{name} {state:?}");
        }
    }
}
