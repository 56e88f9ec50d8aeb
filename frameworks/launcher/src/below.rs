//! A part of another state, so that backups and `tepui snapshot move` include it.

use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use state::{Change, Entry, State, Storage, StorageError};

type Outcome<T> = BoxFuture<'static, Result<T, StorageError>>;

struct Below {
    storage: Arc<dyn Storage>,
    prefix: String,
}

/// Returns the variables of `state` whose names begin with `prefix`, without it.
pub(crate) fn below(state: &State, prefix: String) -> State {
    State::new(Below { storage: state.shared_storage(), prefix })
}

impl Below {
    fn outer(&self, name: &str) -> String {
        [&self.prefix, name].concat()
    }
}

impl Storage for Below {
    fn get(&self, name: &str) -> Outcome<Option<Entry>> {
        let inner = name.to_owned();
        self.storage
            .get(&self.outer(name))
            .map_ok(|found| Some(Entry { name: inner, ..found? }))
            .boxed()
    }

    fn names(&self) -> Outcome<Vec<String>> {
        self.names_after("", "", usize::MAX)
    }

    fn names_after(&self, prefix: &str, after: &str, most: usize) -> Outcome<Vec<String>> {
        let (names, length) = (
            self.storage.names_after(&self.outer(prefix), &self.outer(after), most),
            self.prefix.len(),
        );
        names
            .map_ok(move |names| names.iter().map(|name| name[length..].to_owned()).collect())
            .boxed()
    }

    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        let inner =
            |entry: Entry| Entry { name: entry.name[self.prefix.len()..].to_owned(), ..entry };
        let entries = self.storage.entries_of(&self.outer(prefix));
        entries.map_ok(move |entries| entries.into_iter().map(inner).collect()).boxed()
    }

    fn commit(&self, mut changes: Vec<Change>) -> Outcome<bool> {
        for change in &mut changes {
            let (Change::Set { entry: Entry { name, .. }, .. }
            | Change::Expunge { name, .. }
            | Change::Check { name, .. }) = change;
            name.insert_str(0, &self.prefix);
        }
        self.storage.commit(changes)
    }

    fn limits_commits(&self) -> bool {
        self.storage.limits_commits()
    }

    fn check_room(&self, bytes: usize) -> Outcome<()> {
        self.storage.check_room(bytes)
    }

    fn trouble(&self) -> Option<StorageError> {
        self.storage.trouble()
    }
}

#[cfg(test)]
mod tests {
    use state::{MemoryStorage, Variable};

    use super::*;

    #[tokio::test]
    async fn parts_see_and_clear_only_their_own_variables() {
        let whole = State::new(MemoryStorage::default());
        let [one, other] = ["p/a/", "p/ab/"].map(|prefix| below(&whole, prefix.to_owned()));
        for (value, state) in [&whole, &one, &other].into_iter().enumerate() {
            state.store(Variable::absent("life").mutate(value)).await.unwrap().unwrap();
        }
        assert_eq!(one.names().await.unwrap(), ["life"]);
        assert_eq!(one.fetch::<usize>("life").await.unwrap().into_value(), Some(1));
        sdk::clear_state(&one).await.unwrap();
        assert_eq!(whole.names().await.unwrap(), ["life", "p/ab/life"]);
    }
}
