//! Variables with one owner at a time, whose commits can have any size.
//!
//! Some storages limit the size of a commit, such as ZooKeeper to 1 MB. The owner then stores the new values
//! aside, in parts, and a record that says that they are complete. From that moment the commit is made: the
//! owner applies the parts, or the next one does if it crashes. Nobody else reads the variables meanwhile.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use rand::Rng as _;
use serde::{Deserialize, Serialize};

use crate::{Change, Entry, Error, State, StorageError, Transaction, Variable};

/// Size of a commit that every storage accepts, in bytes.
const ACCEPTED: usize = 512 << 10;
/// Approximate size of a change in a request, in bytes, without its name and value.
const CHANGE_BYTES: usize = 128;
/// The variable with the [`Unfinished`] commit, and the prefix of those with its parts.
const UNFINISHED: &str = "unfinished";
/// The variable that identifies the client that replaces all variables.
const REPLACEMENTS: &str = "replacements";
/// Pause before a part is applied again after an error.
const AGAIN: Duration = Duration::from_millis(250);

/// A commit whose parts are all stored, and may not all be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Unfinished {
    /// Number of the owner that has stored it, or that has to complete it. Programs of earlier versions do
    /// not update it when they take over, so that outdated parts are not applied after them.
    owner: u64,
    id: u64,
    parts: u32,
}

/// New values by name. `None`: the variable is removed.
type Part = Vec<(String, Option<Bytes>)>;

impl State {
    /// Becomes the owner of all variables: increases the number in the variable `owner`, and completes a
    /// commit that the previous owner has left unfinished. From then on, the transactions of earlier owners
    /// fail if they [check](Transaction::check) that variable. Returns `None` if another client was faster.
    ///
    /// # Errors
    /// When the storage fails, or the variable is not a number.
    pub async fn take_over(&self, owner: &str) -> Result<Option<Variable<u64>>, Error> {
        let before = self.fetch::<u64>(owner).await?;
        let unfinished = self.fetch::<Unfinished>(UNFINISHED).await?;
        let last = before.value().copied();
        let number = last.map_or(1, |number| number.wrapping_add(1));
        let mut transaction = Transaction::default();
        let Some(owner) = transaction.store(before.mutate(number))? else {
            return Ok(None);
        };
        if let Some(left) = unfinished.value().copied()
            && Some(left.owner) == last
        {
            let left = Unfinished { owner: number, ..left };
            transaction.store(unfinished.mutate(left))?;
        }
        let is_owner = self.commit(transaction).await? && self.finish(&owner).await?;
        Ok(is_owner.then_some(owner))
    }

    /// Commits a transaction of any size. Only for the [owner](State::take_over) of all variables, whose
    /// transactions check the variable `owner`. Returns `false` if another client is the owner.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`] if a single value is larger than the storage accepts. After
    /// [`StorageError::Unknown`], the next owner knows whether the transaction is applied.
    pub async fn commit_owned(
        &self,
        owner: &Variable<u64>,
        transaction: Transaction,
    ) -> Result<bool, Error> {
        let bytes = transaction.bytes() + transaction.changes() * CHANGE_BYTES;
        let may_be_rejected = bytes > ACCEPTED && self.storage().limits_commits();
        let copy = may_be_rejected.then(|| transaction.changes.clone());
        let committed = self.commit(transaction).await;
        let limit = match &committed {
            Err(Error::Storage(StorageError::TooLarge { limit, .. })) => *limit,
            _ => return committed,
        };
        match copy.and_then(|changes| split(changes, limit / 2)) {
            Some(parts) => self.commit_in_parts(owner, parts).await,
            None => committed,
        }
    }

    /// Commits the replacement of all variables, which can have any size.
    pub(crate) async fn commit_replacement(&self, transaction: Transaction) -> Result<bool, Error> {
        let (mut changes, bytes) = (transaction.changes.clone(), transaction.bytes);
        let committed = self.commit(transaction).await;
        let Err(Error::Storage(StorageError::TooLarge { .. })) = committed else {
            return committed;
        };
        let Some(owner) = self.take_over(REPLACEMENTS).await? else {
            return Ok(false);
        };
        changes.retain(|change| change.name() != REPLACEMENTS);
        let bytes = bytes.max(ACCEPTED); // counts as large
        let mut transaction = Transaction { changes, bytes };
        transaction.check(&owner);
        let is_made = self.commit_owned(&owner, transaction).await?;
        // Other clients may have changed variables while the parts were applied.
        self.complete_replacement().await.map(|was_open| is_made || was_open)
    }

    /// Completes a [replacement](State::replace_with_entries) of all variables that was interrupted. Must be
    /// called before a program uses variables that others can replace. Returns whether there was one.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn complete_replacement(&self) -> Result<bool, Error> {
        let mut was_open = false;
        while self.fetch::<Unfinished>(UNFINISHED).await?.value().is_some() {
            was_open |= self.take_over(REPLACEMENTS).await?.is_some();
        }
        Ok(was_open)
    }

    async fn commit_in_parts(
        &self,
        owner: &Variable<u64>,
        parts: Vec<Vec<Change>>,
    ) -> Result<bool, Error> {
        let unfinished = Unfinished {
            owner: owner.value().copied().unwrap_or_default(),
            id: libproc::env::rng().random(),
            parts: parts.len() as u32,
        };
        for (number, part) in parts.iter().enumerate() {
            let name = part_name(unfinished.id, number);
            let part: Part = part.iter().map(target).collect();
            if !self.store_owned(owner, Variable::absent(&name).mutate(part)).await? {
                return Ok(false);
            }
        }
        let record = self.fetch::<Unfinished>(UNFINISHED).await?;
        if !self.store_owned(owner, record.mutate(unfinished)).await? {
            return Ok(false);
        }
        for part in parts {
            loop {
                let transaction = Transaction::of(part.clone(), owner);
                match self.commit(transaction).await {
                    Ok(true) => break,
                    Ok(false) => return Ok(false), // the next owner completes it
                    Err(Error::Storage(
                        StorageError::Failed { .. } | StorageError::Disk { .. },
                    )) => {
                        tokio::time::sleep(AGAIN).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        self.remove_parts(owner).await
    }

    /// Stores a variable if the client is still the owner.
    async fn store_owned<T: Serialize>(
        &self,
        owner: &Variable<u64>,
        variable: Variable<T>,
    ) -> Result<bool, Error> {
        let mut transaction = Transaction::default();
        transaction.check(owner);
        transaction.store(variable)?;
        self.commit(transaction).await
    }

    /// Completes the commit of the previous owner, if its parts are complete, and removes all parts.
    async fn finish(&self, owner: &Variable<u64>) -> Result<bool, Error> {
        let parts = self.fetch_all::<Part>(&format!("{UNFINISHED}/")).await?;
        let record = self.fetch::<Unfinished>(UNFINISHED).await?;
        let unfinished = record.value().filter(|left| Some(&left.owner) == owner.value());
        if let Some(unfinished) = unfinished {
            tracing::info!(parts = unfinished.parts, "completing a commit of the previous owner");
            let entries = self.storage().entries_of("").await?.into_iter();
            let mut entries: HashMap<String, Entry> =
                entries.map(|entry| (entry.name.clone(), entry)).collect();
            let prefix = format!("{UNFINISHED}/{:016x}/", unfinished.id);
            for part in parts.iter().filter(|part| part.name().starts_with(&prefix)) {
                let changes = part.value().into_iter().flatten();
                let changes = changes
                    .filter_map(|(name, value)| change(name, value.as_ref(), entries.remove(name)));
                if !self.commit(Transaction::of(changes.collect(), owner)).await? {
                    return Ok(false);
                }
            }
        }
        match parts.is_empty() && record.value().is_none() {
            true => Ok(true),
            false => self.remove_parts(owner).await,
        }
    }

    /// Removes the record of an unfinished commit, and then its parts.
    async fn remove_parts(&self, owner: &Variable<u64>) -> Result<bool, Error> {
        let record = self.fetch::<Unfinished>(UNFINISHED).await?;
        let mut removal = Transaction::default();
        removal.check(owner);
        if removal.expunge(record) && !self.commit(removal).await? {
            return Ok(false);
        }
        for part in self.fetch_all_encoded(&format!("{UNFINISHED}/")).await? {
            let mut removal = Transaction::default();
            removal.check(owner);
            removal.expunge(part);
            if !self.commit(removal).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Transaction {
    /// Creates a transaction of the owner.
    fn of(changes: Vec<Change>, owner: &Variable<u64>) -> Transaction {
        let mut transaction = Transaction { changes, ..Transaction::default() };
        transaction.check(owner);
        transaction
    }
}

fn part_name(id: u64, number: usize) -> String {
    format!("{UNFINISHED}/{id:016x}/{number:08}")
}

/// Returns the name and the new value of a variable.
fn target(change: &Change) -> (String, Option<Bytes>) {
    match change {
        Change::Set { entry, .. } => (entry.name.clone(), Some(entry.value.clone())),
        Change::Expunge { name, .. } | Change::Check { name, .. } => (name.clone(), None),
    }
}

/// Returns the change that gives a variable its new value. `None`: it has that value.
fn change(name: &str, value: Option<&Bytes>, before: Option<Entry>) -> Option<Change> {
    if before.as_ref().map(|entry| &entry.value) == value {
        return None;
    }
    let expected = before.map(|entry| entry.version);
    let name = name.to_owned();
    match (value, expected) {
        (Some(value), expected) => Some(Change::Set {
            entry: Entry { name, version: crate::Version::fresh(), value: value.clone() },
            expected,
        }),
        (None, Some(expected)) => Some(Change::Expunge { name, expected }),
        (None, None) => None,
    }
}

/// Divides changes into parts of up to this many bytes. Omits checks. `None`: a single change is larger.
fn split(changes: Vec<Change>, most: usize) -> Option<Vec<Vec<Change>>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for change in changes {
        let value = match &change {
            Change::Set { entry, .. } => entry.value.len(),
            Change::Expunge { .. } => 0,
            Change::Check { .. } => continue,
        };
        // ZooKeeper escapes most characters of a name.
        let size = value + 3 * change.name().len() + CHANGE_BYTES;
        if size > most {
            return None;
        }
        if bytes + size > most {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        parts.last_mut()?.push(change);
    }
    Some(parts)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, Ordering};

    use futures_util::future::{BoxFuture, FutureExt as _, ready};
    use proptest::prelude::*;

    use super::*;
    use crate::{MemoryStorage, Storage};

    const OWNER: &str = "owner";
    const LIMIT: usize = 4_000;

    /// A storage that limits the size of commits. To simulate a crash, all operations fail after a given number of
    /// commits.
    #[derive(Clone, Default)]
    struct Limited {
        inner: MemoryStorage,
        left: Arc<AtomicI64>,
    }

    impl Storage for Limited {
        fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
            self.inner.get(name)
        }

        fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
            self.inner.names()
        }

        fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
            let sizes = changes.iter().map(|change| match change {
                Change::Set { entry, .. } => entry.value.len() + CHANGE_BYTES,
                Change::Expunge { .. } | Change::Check { .. } => CHANGE_BYTES,
            });
            let (bytes, limit) = (sizes.sum::<usize>(), LIMIT);
            if bytes > limit {
                return ready(Err(StorageError::TooLarge { bytes, limit })).boxed();
            }
            if self.left.fetch_sub(1, Ordering::SeqCst) <= 0 {
                let error = Arc::new(std::io::Error::other("crashed"));
                return ready(Err(StorageError::Unknown(error))).boxed();
            }
            self.inner.commit(changes)
        }

        fn limits_commits(&self) -> bool {
            true
        }
    }

    async fn read(state: &State) -> BTreeMap<String, u32> {
        let all = state.fetch_all::<(u32, Vec<u8>)>("v").await.unwrap();
        let value = |variable: Variable<(u32, Vec<u8>)>| {
            let name = variable.name().to_owned();
            Some((name, variable.into_value()?.0))
        };
        all.into_iter().filter_map(value).collect()
    }

    /// Changes variables, and removes those without a number.
    async fn write(
        state: &State,
        owner: &Variable<u64>,
        changes: &[(u8, Option<u32>)],
    ) -> Result<bool, Error> {
        let mut transaction = Transaction::default();
        transaction.check(owner);
        let changes: BTreeMap<_, _> = changes.iter().copied().collect();
        for (name, value) in changes {
            let before = state.fetch::<(u32, Vec<u8>)>(&format!("v{name}")).await?;
            match value {
                Some(value) => drop(transaction.store(before.mutate((value, vec![7; 300])))?),
                None => drop(transaction.expunge(before)),
            }
        }
        // Commits that a storage accepts are not copied: this one counts as large.
        transaction.bytes += ACCEPTED;
        state.commit_owned(owner, transaction).await
    }

    fn applied(
        before: &BTreeMap<String, u32>,
        changes: &[(u8, Option<u32>)],
    ) -> BTreeMap<String, u32> {
        let mut after = before.clone();
        for (name, value) in changes {
            let name = format!("v{name}");
            match value {
                Some(value) => drop(after.insert(name, *value)),
                None => drop(after.remove(&name)),
            }
        }
        after
    }

    proptest! {
        /// A program crashes between any two commits, also while it completes the work of its predecessor.
        #[test]
        fn large_commits_are_applied_as_a_whole_or_not_at_all(
            rounds in proptest::collection::vec(
                (proptest::collection::vec((0..60_u8, proptest::option::of(0..9_u32)), 1..80), 1..30_i64),
                1..8,
            ),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            runtime.unwrap().block_on(async {
                let storage = Limited::default();
                let state = State::new(storage.clone());
                let mut expected = BTreeMap::new();
                for (changes, commits) in rounds {
                    storage.left.store(commits, Ordering::SeqCst);
                    let made = match state.take_over(OWNER).await {
                        Ok(owner) => write(&state, &owner.unwrap(), &changes).await,
                        Err(error) => Err(error),
                    };
                    storage.left.store(i64::MAX, Ordering::SeqCst);
                    let next = state.take_over(OWNER).await.unwrap();
                    prop_assert!(next.is_some());
                    let (found, after) = (read(&state).await, applied(&expected, &changes));
                    match made {
                        Ok(made) => prop_assert!(made && found == after),
                        Err(_) => prop_assert!(found == expected || found == after),
                    }
                    prop_assert!(state.names().await.unwrap().iter().all(|name| !name.starts_with(UNFINISHED)));
                    expected = found;
                }
                Ok(())
            })?;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn interrupted_replacement_is_completed_or_changes_nothing() {
        let entry = |name: u32, value: u8| Entry {
            name: format!("v{name:03}"),
            version: crate::Version::fresh(),
            value: vec![value; 300].into(),
        };
        let (old, new) = (0..30, 15..60);
        let mut outcomes = [0, 0];
        for commits in 0..70 {
            let storage = Limited::default();
            storage.left.store(i64::MAX, Ordering::SeqCst);
            let state = State::new(storage.clone());
            for number in old.clone() {
                let entries = [entry(number, 1)];
                let mut all = state.entries_at_once().await.unwrap();
                all.extend(entries);
                state.replace_with_entries(all).await.unwrap();
            }
            storage.left.store(commits, Ordering::SeqCst);
            let entries = new.clone().map(|number| entry(number, 2)).collect();
            let replaced = state.replace_with_entries(entries).await;
            storage.left.store(i64::MAX, Ordering::SeqCst);
            state.complete_replacement().await.unwrap();
            let all = state.entries_at_once().await.unwrap();
            let values = all.iter().filter(|entry| entry.name.starts_with('v'));
            let values: Vec<u8> = values.map(|entry| entry.value[0]).collect();
            let is_new = values == vec![2; new.len()];
            assert!(is_new || values == vec![1; old.len()], "{commits}: {values:?}");
            assert!(is_new || replaced.is_err());
            outcomes[usize::from(is_new)] += 1;
        }
        assert!(outcomes.iter().all(|count| *count > 3), "{outcomes:?}");
    }

    #[tokio::test]
    async fn former_owner_cannot_commit_and_outdated_parts_are_dropped() {
        let storage = Limited::default();
        storage.left.store(i64::MAX, Ordering::SeqCst);
        let state = State::new(storage.clone());
        let first = state.take_over(OWNER).await.unwrap().unwrap();
        let all: Vec<_> = (0..50).map(|name| (name, Some(1))).collect();
        assert!(write(&state, &first, &all).await.unwrap());
        // Crashes after the first part is applied.
        let parts = 50_usize.div_ceil(LIMIT / 2 / (300 + CHANGE_BYTES)) as i64;
        storage.left.store(parts + 2, Ordering::SeqCst);
        let more: Vec<_> = (0..50).map(|name| (name, Some(2))).collect();
        assert!(write(&state, &first, &more).await.is_err());
        storage.left.store(i64::MAX, Ordering::SeqCst);
        assert!(state.names().await.unwrap().iter().any(|name| name == UNFINISHED));
        // A program of an earlier version takes over, and changes a variable.
        let number = state.fetch::<u64>(OWNER).await.unwrap();
        let next = number.value().unwrap() + 1;
        state.store(number.mutate(next)).await.unwrap().unwrap();
        let last = state.fetch::<(u32, Vec<u8>)>("v49").await.unwrap();
        state.store(last.mutate((3, Vec::new()))).await.unwrap().unwrap();
        assert!(!write(&state, &first, &all).await.unwrap());
        state.take_over(OWNER).await.unwrap().unwrap();
        assert_eq!(read(&state).await["v49"], 3);
        assert!(state.names().await.unwrap().iter().all(|name| !name.starts_with(UNFINISHED)));
    }
}
