//! Restores the state of a framework when it starts.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use state::{Encoded, State, Variable};
use types::FrameworkId;

use super::{FRAMEWORK_ID, LIFE, OF_AUTHOR};

/// Maximum number of attempts, if other instances start at the same time.
const TRIES: u32 = 10;
/// Pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(100);
/// Variable with the format of the whole state. Missing in format 1.
const FORMAT: &str = "format";
/// Latest format that this release reads.
const LATEST_FORMAT: u32 = 1;

/// The reason why a state cannot be restored.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The storage does not work, or contains other data.
    #[error("could not read the stored state")]
    State(#[from] state::Error),
    /// Other instances keep starting.
    #[error("other instances of the framework are starting at the same time")]
    Contended,
    /// A later release has stored the state, in this format.
    #[error(
        "the stored state has format {0}, and this release reads up to {LATEST_FORMAT}: start the later release that has \
         stored it"
    )]
    LaterFormat(u32),
}

/// Values that the framework has stored before a restart.
///
/// [`Framework::on_restored`](crate::Framework::on_restored) receives them. Empty at the first start.
#[derive(Debug, Default)]
pub struct Kept(BTreeMap<String, Encoded>);

impl Kept {
    /// Takes the value with this name. `None`: there is none.
    ///
    /// # Errors
    /// The value has another type.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, state::Error> {
        let value = self.0.remove(name);
        value.map(|value| value.decode(name)).transpose()
    }

    /// Takes all values whose names start with `prefix`, ordered by name.
    ///
    /// # Errors
    /// A value has another type.
    pub fn take_all<T: DeserializeOwned>(
        &mut self,
        prefix: &str,
    ) -> Result<Vec<(String, T)>, state::Error> {
        self.take_all_by(prefix, |name, value| value.decode(name))
    }

    pub(super) fn take_all_by<T>(
        &mut self,
        prefix: &str,
        decode: impl Fn(&str, &Encoded) -> Result<T, state::Error>,
    ) -> Result<Vec<(String, T)>, state::Error> {
        let mut rest = self.0.split_off(prefix);
        let mut taken = Vec::new();
        while let Some((name, value)) = rest.pop_first() {
            if !name.starts_with(prefix) {
                self.0.insert(name, value);
                break;
            }
            let value = decode(&name, &value)?;
            taken.push((name, value));
        }
        self.0.append(&mut rest);
        Ok(taken)
    }

    /// Returns whether no values are left.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<N: Into<String>> FromIterator<(N, Encoded)> for Kept {
    fn from_iter<I: IntoIterator<Item = (N, Encoded)>>(values: I) -> Kept {
        let values = values.into_iter();
        Kept(values.map(|(name, value)| (name.into(), value)).collect())
    }
}

/// Everything that was restored.
pub(crate) struct Restored {
    pub(crate) life: Variable<u64>,
    pub(crate) variables: Vec<Variable<Encoded>>,
    pub(crate) framework_id: Option<FrameworkId>,
    pub(crate) kept: Kept,
}

/// Starts a new instance, which prevents earlier ones from storing anything, and reads the state.
pub(crate) async fn restore(state: State) -> Result<Restored, RestoreError> {
    let life = begin(&state).await?;
    // Read after the variable has changed: earlier instances cannot store anything from here on.
    let mut variables = state.fetch_all_encoded("").await?;
    variables.retain(|variable| variable.name() != LIFE);
    let mut kept = BTreeMap::new();
    let mut framework_id = None;
    for variable in &variables {
        let Some(value) = variable.value() else {
            continue;
        };
        match variable.name().strip_prefix(OF_AUTHOR) {
            Some(name) => drop(kept.insert(name.to_owned(), value.clone())),
            None if variable.name() == FRAMEWORK_ID => {
                framework_id = Some(value.decode(FRAMEWORK_ID)?);
            }
            None => {}
        }
    }
    Ok(Restored {
        life,
        variables: variables.into_iter().map(Variable::without_value).collect(),
        framework_id,
        kept: Kept(kept),
    })
}

async fn begin(state: &State) -> Result<Variable<u64>, RestoreError> {
    for _ in 0..TRIES {
        // Checked first: an instance that cannot continue must not stop the running one.
        if let Some(format) = state.fetch::<u32>(FORMAT).await?.into_value()
            && format > LATEST_FORMAT
        {
            return Err(RestoreError::LaterFormat(format));
        }
        if let Some(life) = state.take_over(LIFE).await? {
            return Ok(life);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(RestoreError::Contended)
}

#[cfg(test)]
mod tests {
    use state::MemoryStorage;

    use super::*;

    #[test]
    fn records_are_read_by_name_and_prefix() {
        let value = |n: u32| Encoded::of("v", &n).unwrap();
        let names = ["job/1", "job/2", "joker", "a", "job"];
        let mut kept: Kept = names.into_iter().map(|name| (name, value(7))).collect();
        assert_eq!(kept.take::<u32>("nothing").unwrap(), None);
        assert_eq!(kept.take::<u32>("a").unwrap(), Some(7));
        let jobs = kept.take_all::<u32>("job/").unwrap();
        let jobs: Vec<_> = jobs.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(jobs, ["job/1", "job/2"]);
        assert!(kept.take::<String>("joker").is_err());
        assert_eq!(kept.take_all::<u32>("").unwrap().len(), 1);
        assert!(kept.is_empty());
    }

    #[tokio::test]
    async fn state_of_a_later_format_is_refused_and_left_unchanged() {
        let state = State::new(MemoryStorage::default());
        state.store(Variable::absent(FORMAT).mutate(2_u32)).await.unwrap();
        let refused = restore(state.clone()).await.err();
        assert!(matches!(refused, Some(RestoreError::LaterFormat(2))), "{refused:?}");
        assert_eq!(state.names().await.unwrap(), [FORMAT]);
    }

    #[tokio::test]
    async fn restarted_framework_finds_its_records_and_stops_its_predecessor() {
        let state = State::new(MemoryStorage::default());
        let first = restore(state.clone()).await.unwrap();
        assert!(first.kept.is_empty() && first.framework_id.is_none());
        let mut transaction = state::Transaction::default();
        transaction.check(&first.life);
        let id = Encoded::of(FRAMEWORK_ID, &FrameworkId::new("f").unwrap()).unwrap();
        let id = Variable::absent(FRAMEWORK_ID).mutate(id);
        transaction.store_encoded(id).unwrap();
        assert!(state.commit(transaction).await.unwrap());
        let second = restore(state.clone()).await.unwrap();
        assert_eq!(second.framework_id, FrameworkId::new("f").ok());
        let mut late = state::Transaction::default();
        late.check(&first.life);
        assert!(!state.commit(late).await.unwrap());
    }
}
