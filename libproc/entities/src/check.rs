//! Reads stored entities without taking them over, and checks that a new version of a program can run them.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use libproc::text::Chain;
use serde::{Deserialize, Serialize};
use state::{StorageError, Version};

use crate::entity::Entity;
use crate::key::{escape, unescape};
use crate::mail;
use crate::opening::{self, EntityStore, Readable, StoredState};
use crate::record::{Names, Record, decode, encode, set};
use crate::shell::Shell;
use crate::store::Store;

/// Maximum number of entities of each kind that are read. Up to half of them are chosen among those with a snapshot,
/// since only these contain the fields of the state.
const SAMPLE: usize = 100;
/// Maximum number of keys among which they are chosen.
const LISTED: usize = 10_000;

/// The reason why this program cannot read stored entities.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The state or an event of an entity does not fit the types of this program.
    #[error("{kind}/{key} cannot be read: {error}: {}", advice(error))]
    Undecodable {
        /// Kind of the entity.
        kind: String,
        /// Key of the entity.
        key: String,
        /// Text of the decoder's error.
        error: String,
    },
    /// The store has entities of a kind that this program lacks.
    #[error(
        "{kind}/{key} is stored, but this program does not host the kind `{kind}`: add it again, or delete its entities first"
    )]
    MissingKind {
        /// The missing kind.
        kind: String,
        /// Key of one of its entities.
        key: String,
    },
    /// A higher [`Entity::VERSION`] has stored an entity.
    #[error(
        "{kind}/{key} was stored by VERSION {stored} of its type, and this program has {own}: use a program with VERSION {stored} or higher"
    )]
    LowerVersion {
        /// Kind of the entity.
        kind: String,
        /// Key of the entity.
        key: String,
        /// Version that has stored it.
        stored: u32,
        /// Version in this program.
        own: u32,
    },
    /// The store cannot be read at the moment.
    #[error("{}", Chain(.0))]
    Storage(StorageError),
}

impl From<StorageError> for CheckError {
    fn from(error: StorageError) -> CheckError {
        CheckError::Storage(error)
    }
}

/// Returns the next step after an error of serde, which reports its kinds only as text.
fn advice(error: &str) -> &'static str {
    if error.contains("missing field") {
        "add #[serde(default)]"
    } else if error.contains("unknown variant") {
        "keep the variant, or add #[serde(alias)] to its successor"
    } else if error.contains("unknown field") {
        "keep the field, or remove #[serde(deny_unknown_fields)]"
    } else {
        "the types of the state and the events must still accept what earlier versions have stored"
    }
}

/// The kinds of entities of a program, for [`Store::check`].
#[derive(Clone, Default)]
pub struct Kinds(BTreeMap<&'static str, Kind>);

#[derive(Clone)]
struct Kind {
    readable: Readable,
    replay: fn(&StoredState) -> Result<(), String>,
}

impl Kinds {
    /// Returns an empty list.
    #[must_use]
    pub fn new() -> Kinds {
        Kinds::default()
    }

    /// Adds the kind `A`.
    pub fn add<A: Entity>(&mut self) {
        let kind =
            Kind { readable: Readable::of::<A>(), replay: |past| replay::<A>(past).map(drop) };
        self.0.insert(A::KIND, kind);
    }
}

fn replay<A: Entity>(past: &StoredState) -> Result<A, String> {
    match catch_unwind(AssertUnwindSafe(|| Shell::<A>::replay(past))) {
        Ok(state) => state.map_err(|error| error.to_string()),
        Err(_) => Err("`apply` has panicked".to_owned()),
    }
}

/// The highest version of a kind that has stored an entity. A sample could miss the few entities that have it.
#[derive(Serialize, Deserialize)]
struct Highest {
    version: u32,
    key: String,
}

impl EntityStore {
    async fn highest(
        &self,
        kind: &str,
    ) -> Result<(String, Option<(Highest, Version)>), StorageError> {
        let name = format!("versions/{kind}");
        let Some(entry) = self.storage.get(&name).await? else {
            return Ok((name, None));
        };
        let highest = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((name, Some((highest, entry.version))))
    }

    /// Records that this version of a kind has stored an entity. If that fails, the next call tries again.
    pub(crate) async fn note_version(&self, kind: &'static str, version: u32, key: &str) {
        if !self.noted.lock().insert(kind) {
            return;
        }
        let noted = async {
            let (name, found) = self.highest(kind).await?;
            let (highest, was) = found.unzip();
            if highest.is_some_and(|highest| highest.version >= version) {
                return Ok(true);
            }
            let highest = encode(&Highest { version, key: key.to_owned() });
            self.storage.commit(vec![set(&name, Version::fresh(), highest, was)]).await
        };
        if !matches!(noted.await, Ok(true)) {
            self.noted.lock().remove(kind);
        }
    }

    async fn record(&self, kind: &str, key: &str) -> Result<Record, StorageError> {
        opening::read(self.storage.get(&Names::record(kind, key)).await?)
    }

    /// Returns the rest of up to `most` names with this prefix, evenly spread.
    async fn spread(&self, prefix: &str, most: usize) -> Result<Vec<String>, StorageError> {
        let names = self.storage.names_after(prefix, "", LISTED).await?;
        let chosen = names.iter().step_by(names.len().div_ceil(most).max(1));
        Ok(chosen.map(|name| name[prefix.len()..].to_owned()).collect())
    }

    /// Returns the keys of the entities of a kind that are checked.
    async fn sample(&self, kind: &str) -> Result<BTreeSet<String>, StorageError> {
        let names = Names::new(kind, "");
        let mut keys = self.spread(&names.snapshot, SAMPLE / 2).await?;
        keys.extend(self.spread(&names.record, SAMPLE - keys.len()).await?);
        Ok(keys.into_iter().collect())
    }

    /// Returns the key of an entity of this kind that has stored something, or for which mail waits.
    async fn any_stored(&self, kind: &str) -> Result<Option<String>, StorageError> {
        for key in self.sample(kind).await? {
            if !self.record(kind, &key).await?.is_blank() {
                return Ok(Some(key));
            }
        }
        let work = self.storage.names_after(&mail::work_of(kind), "", 1).await?;
        Ok(work.first().map(|name| mail::key_of(name).to_owned()))
    }

    /// Reads an entity, and passes its stored state to `replay`. `None`: it has not stored anything.
    async fn read_as<T>(
        &self,
        (kind, key): (&str, &str),
        readable: &Readable,
        replay: fn(&StoredState) -> Result<T, String>,
    ) -> Result<Option<T>, CheckError> {
        let undecodable =
            |error| CheckError::Undecodable { kind: kind.to_owned(), key: unescape(key), error };
        let read =
            async { Ok((self.record(kind, key).await?, self.read(&Names::new(kind, key)).await?)) };
        let (record, past) = match read.await {
            Ok((record, Some(past))) => (record, past),
            Ok((_, None)) => return Ok(None),
            Err(error @ StorageError::Damaged(_)) => return Err(undecodable(error.to_string())),
            Err(error) => return Err(CheckError::Storage(error)),
        };
        check_version((kind, key), record.version, readable.version)?;
        let state = replay(&past).map_err(undecodable)?;
        match readable.refuses(&record) {
            Some(why) => Err(undecodable(why)),
            None => Ok(Some(state)),
        }
    }
}

fn check_version((kind, key): (&str, &str), stored: u32, own: u32) -> Result<(), CheckError> {
    if stored <= own {
        return Ok(());
    }
    let (kind, key) = (kind.to_owned(), unescape(key));
    Err(CheckError::LowerVersion { kind, key, stored, own })
}

/// # Stored states
/// Read entities without starting them, or taking them from their hosts.
impl Store {
    /// Returns the state of an entity after all its stored events. `None`: it has not stored anything.
    ///
    /// # Errors
    /// [`CheckError`] if the store cannot be read, or the state does not fit `A`.
    pub async fn read<A: Entity>(&self, key: &str) -> Result<Option<A>, CheckError> {
        let (key, readable) = (escape(key), Readable::of::<A>());
        self.entity_store().read_as((A::KIND, &key), &readable, replay::<A>).await
    }

    /// Checks that a program with these kinds can run the stored entities. Reads up to 100 of each kind. Call this
    /// before hosting them, so that a version that does not fit takes none.
    ///
    /// # Errors
    /// [`CheckError`] with the first problem. After [`CheckError::Storage`], call this again.
    pub async fn check(&self, kinds: &Kinds) -> Result<(), CheckError> {
        let store = self.entity_store();
        for name in self.kinds().await? {
            let Some(kind) = kinds.0.get(&*name) else {
                match store.any_stored(&name).await? {
                    Some(key) => {
                        return Err(CheckError::MissingKind { kind: name, key: unescape(&key) });
                    }
                    None => continue,
                }
            };
            if let (_, Some((highest, _))) = store.highest(&name).await? {
                check_version((&name, &highest.key), highest.version, kind.readable.version)?;
            }
            for key in store.sample(&name).await? {
                store.read_as((&name, &key), &kind.readable, kind.replay).await?;
            }
        }
        Ok(())
    }
}
