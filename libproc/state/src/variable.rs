//! Variables with optimistic concurrency: fetch, change the value, and store it unless another
//! client stored the variable in the meantime.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use small_code::SortedMap;

use crate::encoded::Encoded;
use crate::entry::NAME_MAX;
use crate::{Change, Entry, Storage, StorageError, Version};

/// Maximum number of attempts to replace all variables, if other clients change them meanwhile.
const REPLACES_MAX: usize = 20;

/// An error of [`State`] or [`Transaction`].
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The value has another type than requested.
    #[error("the variable {name:?} has another type than requested")]
    Type {
        /// Name of the variable.
        name: String,
        /// Error from decoding the value.
        #[source]
        source: Arc<rmp_serde::decode::Error>,
    },
    /// The value could not be serialized.
    #[error("could not encode the variable {name:?}")]
    Encode {
        /// Name of the variable.
        name: String,
        /// Error from encoding the value.
        #[source]
        source: Arc<rmp_serde::encode::Error>,
    },
    /// The name is empty, too long, or contains a control character.
    #[error("invalid variable name: expected 1 to {NAME_MAX} bytes without control characters")]
    Name,
}

/// A local copy of a variable: as it was fetched, or with a value to be stored.
#[derive(Debug, Clone, PartialEq)]
pub struct Variable<T> {
    name: String,
    version: Option<Version>,
    value: Option<T>,
}

impl<T> Variable<T> {
    /// Returns a variable without a value. Storing it succeeds only if no variable with this name
    /// exists.
    pub fn absent(name: &str) -> Variable<T> {
        Variable { name: name.to_owned(), version: None, value: None }
    }

    /// Returns a variable without its value, as of a [version](Variable::version) that the caller has kept.
    /// For callers that do not keep all values in memory.
    pub fn at(name: &str, version: Version) -> Variable<T> {
        Variable { name: name.to_owned(), version: Some(version), value: None }
    }

    /// Returns the version. `None`: the variable does not exist.
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the value. `None` if the variable does not exist.
    pub fn value(&self) -> Option<&T> {
        self.value.as_ref()
    }

    /// Returns the value, consuming the variable.
    pub fn into_value(self) -> Option<T> {
        self.value
    }

    /// Drops the value but keeps the version, for a caller that keeps the value elsewhere and
    /// stores the variable later.
    #[must_use]
    pub fn without_value(self) -> Variable<T> {
        Variable { value: None, ..self }
    }

    /// Replaces the value. Takes effect for others once the variable is [stored](State::store).
    #[must_use = "what is not stored is lost"]
    pub fn mutate(self, value: T) -> Variable<T> {
        Variable { value: Some(value), ..self }
    }
}

impl From<Entry> for Variable<Encoded> {
    fn from(entry: Entry) -> Self {
        Variable {
            name: entry.name,
            version: Some(entry.version),
            value: Some(Encoded(entry.value)),
        }
    }
}

/// Access to the variables in a storage. Cheap to clone.
#[derive(Clone)]
pub struct State {
    storage: Arc<dyn Storage>,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("State")
    }
}

impl State {
    /// Creates a state on top of a storage.
    pub fn new(storage: impl Storage) -> State {
        State { storage: Arc::new(storage) }
    }

    /// Returns the storage, for example to wrap it in another one.
    #[must_use]
    pub fn shared_storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    pub(crate) fn storage(&self) -> &dyn Storage {
        &*self.storage
    }

    /// Fetches a variable. If it does not exist, it is returned without a value.
    ///
    /// # Errors
    /// When the storage fails, or the value has another type.
    pub async fn fetch<T: DeserializeOwned>(&self, name: &str) -> Result<Variable<T>, Error> {
        check(name)?;
        let Some(entry) = self.storage.get(name).await? else {
            return Ok(Variable::absent(name));
        };
        decode(entry)
    }

    /// Fetches all variables whose names start with `prefix`, sorted by name.
    ///
    /// This is not a snapshot: variables stored meanwhile may be returned with their old or their
    /// new value.
    ///
    /// # Errors
    /// When the storage fails, or a value has another type.
    pub async fn fetch_all<T: DeserializeOwned>(
        &self,
        prefix: &str,
    ) -> Result<Vec<Variable<T>>, Error> {
        let entries = self.storage.entries_of(prefix).await?;
        entries.into_iter().map(decode).collect()
    }

    /// Like [`fetch_all`](State::fetch_all), but returns the values encoded, whatever their types.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn fetch_all_encoded(&self, prefix: &str) -> Result<Vec<Variable<Encoded>>, Error> {
        let entries = self.storage.entries_of(prefix).await?;
        Ok(entries.into_iter().map(Variable::from).collect())
    }

    /// Stores a variable and returns it with its new version. Returns `None` if another client
    /// stored or expunged the variable since it was fetched, or if it has no value.
    ///
    /// # Errors
    /// When the storage fails. After [`StorageError::Unknown`], the variable may or may not be
    /// stored.
    pub async fn store<T: Serialize>(
        &self,
        variable: Variable<T>,
    ) -> Result<Option<Variable<T>>, Error> {
        let mut transaction = Transaction::default();
        let Some(stored) = transaction.store(variable)? else {
            return Ok(None);
        };
        Ok(self.commit(transaction).await?.then_some(stored))
    }

    /// Removes a variable. Returns `false` if it does not exist, or if another client stored or
    /// expunged it since it was fetched.
    ///
    /// # Errors
    /// When the storage fails. After [`StorageError::Unknown`], the variable may or may not be
    /// removed.
    pub async fn expunge<T>(&self, variable: Variable<T>) -> Result<bool, Error> {
        let mut transaction = Transaction::default();
        if !transaction.expunge(variable) {
            return Ok(false);
        }
        self.commit(transaction).await
    }

    /// Checks that about this many bytes can be stored. Always succeeds for storages that do not
    /// support this.
    ///
    /// # Errors
    /// [`StorageError::Disk`] when the disk is full or rejects writes.
    pub async fn check_room(&self, bytes: usize) -> Result<(), StorageError> {
        match self.storage.trouble() {
            Some(trouble) => Err(trouble),
            None => self.storage.check_room(bytes).await,
        }
    }

    /// Returns the error because of which a commit is currently waiting, if any.
    pub fn trouble(&self) -> Option<StorageError> {
        self.storage.trouble()
    }

    /// Returns the names of all variables, sorted.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn names(&self) -> Result<Vec<String>, Error> {
        Ok(self.storage.names().await?)
    }

    /// Returns all entries as of one moment, sorted by name.
    ///
    /// # Errors
    /// When the storage fails.
    pub async fn entries_at_once(&self) -> Result<Vec<Entry>, Error> {
        Ok(self.storage.entries().await?)
    }

    /// Stores entries of a [`Snapshot`](crate::Snapshot) in an empty state, atomically. They get new
    /// versions. Returns `false` and changes nothing if this state has variables already.
    ///
    /// # Errors
    /// When the storage fails. After [`StorageError::Unknown`], the entries may or may not be stored.
    pub async fn begin_with_entries(
        &self,
        entries: impl IntoIterator<Item = Entry>,
    ) -> Result<bool, Error> {
        if !self.names().await?.is_empty() {
            return Ok(false);
        }
        let mut transaction = Transaction::default();
        for entry in entries {
            let variable = Variable::absent(&entry.name).mutate(Encoded(entry.value));
            transaction.store_encoded(variable)?;
        }
        self.commit(transaction).await
    }

    /// Replaces all variables by the entries of a [`Snapshot`](crate::Snapshot), atomically. They get
    /// new versions.
    ///
    /// # Errors
    /// When the storage fails, or other clients keep changing variables. After
    /// [`StorageError::Unknown`], the variables may or may not be replaced.
    pub async fn replace_with_entries(&self, entries: Vec<Entry>) -> Result<(), Error> {
        let values = entries.into_iter();
        let values = values.map(|entry| (entry.name, Encoded(entry.value)));
        let values: SortedMap<String, Encoded> = values.collect();
        for _ in 0..REPLACES_MAX {
            let mut before: SortedMap<String, Version> = SortedMap::new();
            for entry in self.entries_at_once().await? {
                before.insert(entry.name, entry.version);
            }
            let mut transaction = Transaction::default();
            for (name, value) in &values {
                let variable = Variable {
                    version: before.remove(name),
                    name: name.clone(),
                    value: Some(value.clone()),
                };
                transaction.store_encoded(variable)?;
            }
            for (name, version) in before {
                transaction.changes.push(Change::Expunge { name, expected: version });
            }
            if self.commit_replacement(transaction).await? {
                return Ok(());
            }
        }
        let error = std::io::Error::other("other clients change them all the time");
        Err(StorageError::failed("replace all variables", error).into())
    }

    /// Copies all variables of `other` into this state, atomically. Returns `false` and changes
    /// nothing if this state has variables already.
    ///
    /// # Errors
    /// When a storage fails. After [`StorageError::Unknown`], the variables may or may not be
    /// copied.
    pub async fn begin_with(&self, other: &State) -> Result<bool, Error> {
        let entries = other.entries_at_once().await?;
        self.begin_with_entries(entries).await
    }

    /// Commits a transaction: applies all of its changes, or none. Returns `false` if one of its
    /// variables was stored or expunged since it was fetched.
    ///
    /// # Errors
    /// When the storage fails. After [`StorageError::Unknown`], the transaction may or may not be
    /// applied.
    pub async fn commit(&self, transaction: Transaction) -> Result<bool, Error> {
        let mut names: Vec<_> = transaction.changes.iter().map(Change::name).collect();
        names.sort_unstable();
        assert!(
            names.windows(2).all(|pair| pair[0] != pair[1]),
            "a transaction must not change a variable twice"
        );
        if transaction.changes.is_empty() {
            return Ok(true);
        }
        Ok(self.storage.commit(transaction.changes).await?)
    }
}

/// Changes to several variables that are applied atomically by [`State::commit`].
#[derive(Debug, Default)]
pub struct Transaction {
    pub(crate) changes: Vec<Change>,
    pub(crate) bytes: usize,
}

impl Transaction {
    /// Adds the store of a variable. Returns the variable as it will be after the commit, or `None`
    /// if it has no value.
    ///
    /// # Errors
    /// When the value cannot be serialized, or the name is invalid.
    pub fn store<T: Serialize>(
        &mut self,
        variable: Variable<T>,
    ) -> Result<Option<Variable<T>>, Error> {
        check(&variable.name)?;
        let Some(value) = &variable.value else {
            return Ok(None);
        };
        let encoded = Encoded::of(&variable.name, value)?;
        let version = self.set(variable.name.clone(), variable.version, encoded);
        Ok(Some(Variable { version: Some(version), ..variable }))
    }

    /// Like [`store`](Transaction::store), for a value that is already encoded.
    ///
    /// # Errors
    /// When the name is invalid.
    pub fn store_encoded(
        &mut self,
        variable: Variable<Encoded>,
    ) -> Result<Option<Variable<Encoded>>, Error> {
        check(&variable.name)?;
        let Some(encoded) = variable.value.clone() else {
            return Ok(None);
        };
        let version = self.set(variable.name.clone(), variable.version, encoded);
        Ok(Some(Variable { version: Some(version), ..variable }))
    }

    fn set(&mut self, name: String, expected: Option<Version>, encoded: Encoded) -> Version {
        self.bytes += encoded.bytes() + name.len();
        let (version, value) = (Version::fresh(), encoded.0);
        let entry = Entry { name, version, value };
        self.changes.push(Change::Set { entry, expected });
        version
    }

    /// Adds the removal of a variable. Returns `false` if the variable does not exist.
    pub fn expunge<T>(&mut self, variable: Variable<T>) -> bool {
        let Some(expected) = variable.version else {
            return false;
        };
        let name = variable.name;
        self.changes.push(Change::Expunge { name, expected });
        true
    }

    /// Makes the commit depend on a variable: it fails if the variable was changed since it was
    /// fetched.
    pub fn check<T>(&mut self, variable: &Variable<T>) {
        let (name, expected) = (variable.name.clone(), variable.version);
        self.changes.push(Change::Check { name, expected });
    }

    /// Returns the approximate size of the values to be stored, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of changes and checks.
    pub fn changes(&self) -> usize {
        self.changes.len()
    }
}

fn check(name: &str) -> Result<(), Error> {
    let fits = (1..=NAME_MAX).contains(&name.len());
    match fits && !name.chars().any(char::is_control) {
        true => Ok(()),
        false => Err(Error::Name),
    }
}

fn decode<T: DeserializeOwned>(entry: Entry) -> Result<Variable<T>, Error> {
    let value = Encoded(entry.value).decode(&entry.name)?;
    Ok(Variable { name: entry.name, version: Some(entry.version), value: Some(value) })
}
