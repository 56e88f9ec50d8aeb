//! Reads stored entities without taking them over, and checks that a new version of a program can run them.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use libproc::text::Chain;
use libproc::{Accepts, MessageTable as _, MessageVisitor, Wire};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::{StorageError, Version};

use crate::entity::Entity;
use crate::key::{escape, unescape};
use crate::lost_values::{Recode, lost_field, recode, unknown_fields};
use crate::mail::{self, Continuation, FAILED, Posted, WORK};
use crate::opening::{self, EntityStore, Readable, StoredState};
use crate::record::{Names, RECORDS, Record, decode, encode, set};
use crate::reminding::Order;
use crate::scheduled::{Scheduled, Task};
use crate::schema::Schema;
use crate::shell::Shell;
use crate::store::Store;

/// Beginnings of the names of the variables that are checked, sorted.
const CHECKED: [&str; 3] = [RECORDS, FAILED, WORK];
/// Number of names that are listed at once, and of entities that are in memory at once.
const PAGE: usize = 256;
const READ_AT_ONCE: usize = 32;
/// Name of the variable with the [`CheckProgress`] of the latest deployments.
pub(crate) const PROGRESS: &str = "store/checks";
/// Maximum number of deployments in this variable, and of types of one kind that are remembered as having served.
const REMEMBERED_MAX: usize = 32;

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
    /// The state or an event of an entity has a value that the types of this program ignore.
    #[error(
        "{kind}/{key} has a value in {field:?}, which this version would lose: keep the field, add #[serde(rename = {field:?})] to its successor (an alias would prevent a rollback), or raise VERSION"
    )]
    #[non_exhaustive]
    LostValue {
        /// Kind of the entity.
        kind: String,
        /// Key of the entity.
        key: String,
        /// Name of the field.
        field: String,
    },
    /// A posted message that waits or has failed does not fit the protocol of its receiver.
    #[error(
        "a post to {kind}/{key} cannot be read: {error}: keep the message as it is until its posts are handled or dropped"
    )]
    #[non_exhaustive]
    UnreadablePost {
        /// Kind of the receiver.
        kind: String,
        /// Key of the receiver.
        key: String,
        /// Name of the message, and its problem.
        error: String,
    },
    /// A delayed post or a step of an entity does not fit this program.
    #[error(
        "{kind}/{key} has a delayed post or a step that cannot be read: {error}: keep its method as it is until all of them have run, or drop them: run this version with --drop, or use `tepui actors show NAME --timers KIND/METHOD --drop`"
    )]
    #[non_exhaustive]
    UnreadableScheduled {
        /// Kind of the entity.
        kind: String,
        /// Key of the entity.
        key: String,
        /// Name of the message or the step, and its problem.
        error: String,
    },
    /// An entity has a reminder, and its type has no method for it.
    #[error(
        "{kind}/{key} has the reminder `{name}`: keep `fn reminded` in the block of `#[entity]` until all reminders have run"
    )]
    #[non_exhaustive]
    UnhandledReminder {
        /// Kind of the entity.
        kind: String,
        /// Key of the entity.
        key: String,
        /// Name of the reminder.
        name: String,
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
        "keep the variant, or keep its stored name with #[serde(rename)] (an alias would prevent a rollback)"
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
    state: Recode,
    event: Recode,
    messages: Messages,
    /// True if it stores its whole state, so that it can only keep unknown fields at the top of it.
    has_methods: bool,
    handles_reminders: bool,
    stored_arguments: fn(&str, Option<&str>) -> Option<Recode>,
}

/// The messages of a kind, by name.
#[derive(Clone)]
pub(crate) struct Messages(Vec<(&'static str, Recode)>);

impl<P> MessageVisitor<P> for Messages {
    fn visit<M: Wire + Clone>(&mut self)
    where
        P: Accepts<M>,
    {
        self.0.push((M::NAME, |body| {
            let mut written = Vec::new();
            M::from_wire(body).map_err(|error| error.to_string())?.to_wire(&mut written);
            Ok(written)
        }));
    }
}

impl Messages {
    pub(crate) fn of<A: Entity>() -> Messages {
        let mut messages = Messages(Vec::new());
        A::Protocol::visit_messages(&mut messages);
        messages
    }

    /// Returns the decoder of a message, or the reason why this body cannot be decoded.
    pub(crate) fn decode(&self, name: &str, body: &[u8]) -> Result<Recode, String> {
        let found = self.0.iter().find(|(own, _)| *own == name);
        let (_, recode) = found.ok_or_else(|| format!("this version has no message `{name}`"))?;
        check_decoding(name, body, *recode).map(|()| *recode)
    }

    /// Fails if a letter cannot be decoded completely.
    fn check(&self, posted: &Posted) -> Result<(), String> {
        let (name, body) = (&posted.letter.message, &posted.letter.body);
        if Order::of(&posted.letter).is_some() {
            return Ok(());
        }
        self.check_body(name, body)
    }

    fn check_body(&self, name: &str, body: &[u8]) -> Result<(), String> {
        check_arguments(name, body, self.decode(name, body)?)
    }
}

fn check_decoding(name: &str, body: &[u8], recode: Recode) -> Result<(), String> {
    recode(body).map(drop).map_err(|error| format!("`{name}` does not fit this version: {error}"))
}

/// Fails if the stored arguments of a message or a step cannot be decoded completely.
fn check_arguments(name: &str, body: &[u8], recode: Recode) -> Result<(), String> {
    check_decoding(name, body, recode)?;
    match lost_field(body, recode) {
        Some(field) => Err(format!("`{name}` has a value in {field:?}, which would be lost")),
        None => Ok(()),
    }
}

impl Kind {
    /// Returns the name of a field whose stored value this version would lose. `served` are the types that hosts of
    /// this kind have had.
    fn lost_field(&self, record: &Record, past: &StoredState, served: &[u64]) -> Option<String> {
        let (own, stored) = (&self.readable.schemas, Schema::from_bytes(&record.schema));
        // Earlier releases have not recorded their types.
        let is_rollback = served.contains(&types_of(&self.readable))
            || (served.is_empty() && stored.covers(&own.events));
        // A version that lacks stored names writes no snapshot, so their values remain.
        let keeps_all = is_rollback && !own.snapshot.covers(&stored);
        if keeps_all && self.has_methods && self.readable.version <= record.version {
            return unknown_fields(past, self.state, self.event).err();
        }
        if keeps_all || self.readable.version > record.version {
            return None;
        }
        // The values of lower versions were given up when the version was raised.
        let raised_at = record.raised_at.unwrap_or(if record.version > 0 { u64::MAX } else { 0 });
        let snapshot = past.snapshot.as_ref().filter(|_| record.before > raised_at);
        let events = (record.before..).zip(&past.events).filter(|(number, _)| *number >= raised_at);
        let mut in_events = events.filter_map(|(_, event)| lost_field(event, self.event));
        snapshot.and_then(|state| lost_field(state, self.state)).or_else(|| in_events.next())
    }
}

/// Returns a hash of a version, and of the names in its state and events. Must not change: it is part of the stored
/// data.
fn types_of(readable: &Readable) -> u64 {
    libproc::__private::fnv1a_seeded(
        readable.version.into(),
        readable.schemas.snapshot.to_bytes().iter().copied(),
    )
}

/// Progress of the check of one deployment. Returned by [`Store::check_progress`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckProgress {
    /// Number of entities and posts that were read.
    pub read: u64,
    /// True if everything was read, and fits the program.
    pub is_complete: bool,
    /// Name of the last variable that was read.
    after: String,
}

/// The content of [`PROGRESS`], by deployment. The latest one is last.
type Deployments = Vec<(String, CheckProgress)>;

impl Kinds {
    /// Returns an empty list.
    #[must_use]
    pub fn new() -> Kinds {
        Kinds::default()
    }

    /// Fails if this version cannot pass a reply and the stored arguments to their receiver.
    fn check_continuation(&self, then: Option<&Continuation>) -> Result<(), String> {
        let Some(Continuation { kind, message, body, field, .. }) = then else { return Ok(()) };
        match self.0.get(kind).and_then(|own| (own.stored_arguments)(message, Some(field))) {
            Some(recode) => check_arguments(message, body, recode),
            None => Err(format!(
                "its reply is for `#[reply] {field}` in `{message}` of {kind}, which this version lacks"
            )),
        }
    }

    /// Fails if this version cannot run a delayed post or a step of an entity of the kind `own`.
    fn check_scheduled(&self, own: &Kind, scheduled: &Scheduled) -> Result<(), String> {
        let Scheduled { task, message, body, then } = scheduled;
        match task {
            Task::Step { .. } => match (own.stored_arguments)(message, None) {
                Some(recode) => check_arguments(message, body, recode)?,
                None => return Err(format!("this version has no step `{message}`")),
            },
            Task::Post { kind, .. } => match self.0.get(kind) {
                Some(receiver) => receiver.messages.check_body(message, body)?,
                None => return Err(format!("this program does not host the kind `{kind}`")),
            },
        }
        self.check_continuation(then.as_ref())
    }

    /// Returns why this version cannot run a timer or a step of an entity of this kind. `None`: it can, or it lacks the
    /// whole kind.
    pub(crate) fn unreadable_timer(&self, kind: &str, timer: &Scheduled) -> Option<String> {
        self.check_scheduled(self.0.get(kind)?, timer).err()
    }

    /// Adds the kind `A`.
    pub fn add<A: Entity>(&mut self) {
        let kind = Kind {
            readable: Readable::of::<A>(),
            replay: |past| replay::<A>(past).map(drop),
            state: recode::<A>,
            event: recode::<A::Event>,
            messages: Messages::of::<A>(),
            has_methods: A::METHODS.is_some(),
            handles_reminders: A::HANDLES_REMINDERS,
            stored_arguments: A::stored_arguments,
        };
        self.0.insert(A::KIND, kind);
    }
}

fn replay<A: Entity>(past: &StoredState) -> Result<A, String> {
    match catch_unwind(AssertUnwindSafe(|| Shell::<A>::replay(past))) {
        Ok(state) => state.map_err(|error| error.to_string()),
        Err(_) => Err("`apply` has panicked".to_owned()),
    }
}

/// The highest version of a kind that has stored an entity. Earlier releases check only a sample, and need this.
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

    /// Reads a list and its version. Empty if the variable does not exist.
    async fn list<T: DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<(Vec<T>, Option<Version>), StorageError> {
        let Some(entry) = self.storage.get(name).await? else {
            return Ok((Vec::new(), None));
        };
        let list = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((list, Some(entry.version)))
    }

    /// Stores the end of a list. Returns false if the variable has changed since it was read.
    async fn set_list<T: Serialize>(
        &self,
        name: &str,
        list: &[T],
        was: Option<Version>,
    ) -> Result<bool, StorageError> {
        let list = encode(&&list[list.len().saturating_sub(REMEMBERED_MAX)..]);
        self.storage.commit(vec![set(name, Version::fresh(), list, was)]).await
    }

    /// Records that a host of this kind has these types. Returns false if it must be called again.
    pub(crate) async fn note_served(
        &self,
        kind: &str,
        readable: &Readable,
    ) -> Result<bool, StorageError> {
        // Without a recorded level, this variable would show that 0.1.6 has served the store.
        if self.settle_level().await.is_err() {
            return Ok(false);
        }
        let (name, own) = (served_of(kind), types_of(readable));
        let (mut served, was) = self.list::<u64>(&name).await?;
        if served.contains(&own) {
            return Ok(true);
        }
        served.push(own);
        self.set_list(&name, &served, was).await
    }

    /// Reads an entity, and passes its stored state to `replay`. `None`: it has not stored anything.
    async fn read_as<T>(
        &self,
        (kind, key): (&str, &str),
        readable: &Readable,
        replay: impl FnOnce(&Record, &StoredState) -> Result<T, String>,
    ) -> Result<Option<T>, CheckError> {
        let undecodable =
            |error| CheckError::Undecodable { kind: kind.to_owned(), key: unescape(key), error };
        let (record, past) = match self.read_with_record(&Names::new(kind, key)).await {
            Ok(Some(read)) => read,
            Ok(None) => return Ok(None),
            Err(error @ StorageError::Damaged(_)) => return Err(undecodable(error.to_string())),
            Err(error) => return Err(CheckError::Storage(error)),
        };
        check_version((kind, key), record.version, readable.version)?;
        let state = replay(&record, &past).map_err(undecodable)?;
        match readable.refuses(&record) {
            Some(why) => Err(undecodable(why)),
            None => Ok(Some(state)),
        }
    }

    /// Checks the entity or the letter in a variable. `served` has the types of the earlier hosts of each kind.
    async fn check_variable(
        &self,
        name: &str,
        kinds: &Kinds,
        served: &BTreeMap<&str, Vec<u64>>,
    ) -> Result<(), CheckError> {
        let entity = mail::entity_of(name);
        let (kind, key) = (entity.0.to_owned(), unescape(entity.1));
        let own = kinds.0.get(entity.0);
        if mail::is_letter(name) {
            let Some(entry) = self.storage.get(name).await? else { return Ok(()) };
            let checked = match (Posted::of(&entry), own) {
                (Some(posted), Some(own)) => own
                    .messages
                    .check(&posted)
                    .and_then(|()| kinds.check_continuation(posted.letter.then.as_ref())),
                (None, Some(_)) => Err(mail::LATER_FORMAT.to_owned()),
                (_, None) if name.starts_with(WORK) => {
                    return Err(CheckError::MissingKind { kind, key });
                }
                (_, None) => Err(format!("this program does not host the kind `{kind}`")),
            };
            return checked.map_err(|error| CheckError::UnreadablePost { kind, key, error });
        }
        let Some(own) = own else {
            let is_blank = name.starts_with(RECORDS)
                && opening::read(self.storage.get(name).await?)?.is_blank();
            return if is_blank { Ok(()) } else { Err(CheckError::MissingKind { kind, key }) };
        };
        if !name.starts_with(RECORDS) {
            return Ok(());
        }
        let replay = |record: &Record, past: &StoredState| {
            (own.replay)(past)?;
            let mut scheduled = record.scheduled.values();
            let unreadable = scheduled.find_map(|it| kinds.check_scheduled(own, it).err());
            let mut reminders = record.reminders.keys().filter(|_| !own.handles_reminders);
            let unhandled = reminders.find(|name| !record.scheduled.contains_key(*name)).cloned();
            Ok((own.lost_field(record, past, &served[entity.0]), unreadable, unhandled))
        };
        match self.read_as(entity, &own.readable, replay).await?.unwrap_or_default() {
            (Some(field), _, _) => Err(CheckError::LostValue { kind, key, field }),
            (_, Some(error), _) => Err(CheckError::UnreadableScheduled { kind, key, error }),
            (_, _, Some(name)) => Err(CheckError::UnhandledReminder { kind, key, name }),
            (None, None, None) => Ok(()),
        }
    }

    /// Checks everything, or the rest of what this deployment has to check.
    async fn check(&self, kinds: &Kinds, deployment: Option<&str>) -> Result<(), CheckError> {
        let (mut progress, mut served) = (CheckProgress::default(), BTreeMap::new());
        self.share(deployment, &mut progress).await?;
        for (name, kind) in kinds.0.iter().filter(|_| !progress.is_complete) {
            if let (_, Some((highest, _))) = self.highest(name).await? {
                check_version((name, &highest.key), highest.version, kind.readable.version)?;
            }
            served.insert(*name, self.list::<u64>(&served_of(name)).await?.0);
        }
        for prefix in CHECKED {
            while !progress.is_complete {
                let mut names = self.storage.names_after(prefix, &progress.after, PAGE).await?;
                names.retain(|name| !crate::level::is_marker(name));
                let Some(last) = names.last() else { break };
                for names in names.chunks(READ_AT_ONCE) {
                    let checks = names.iter().map(|it| self.check_variable(it, kinds, &served));
                    try_join_all(checks).await?;
                }
                progress.read += names.len() as u64;
                progress.after.clone_from(last);
                self.share(deployment, &mut progress).await?;
            }
        }
        progress.is_complete = true;
        Ok(self.share(deployment, &mut progress).await?)
    }

    /// Stores the progress of a deployment, or takes over that of another host which is ahead.
    async fn share(
        &self,
        deployment: Option<&str>,
        own: &mut CheckProgress,
    ) -> Result<(), StorageError> {
        let Some(deployment) = deployment else { return Ok(()) };
        loop {
            let (mut all, was): (Deployments, _) = self.list(PROGRESS).await?;
            if let Some(position) = all.iter().position(|(name, _)| name == deployment) {
                let (_, stored) = all.remove(position);
                if (stored.is_complete, &stored.after) >= (own.is_complete, &own.after) {
                    *own = stored;
                    return Ok(());
                }
            }
            all.push((deployment.to_owned(), own.clone()));
            match self.set_list(PROGRESS, &all, was).await {
                // Hosts must start with a full store, too. Each of them then reads everything.
                Ok(true) | Err(StorageError::Full) => return Ok(()),
                Ok(false) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Returns the name of the variable with the types that hosts of a kind have had.
fn served_of(kind: &str) -> String {
    format!("served/{kind}")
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
        let replay = |_: &Record, past: &StoredState| replay::<A>(past);
        self.entity_store().read_as((A::KIND, &key), &readable, replay).await
    }

    /// Checks that a program with these kinds can run all stored entities and posts, and ignores none of their values.
    /// Call this before hosting them, so that a version that does not fit takes none.
    ///
    /// A value may be ignored if [`Entity::VERSION`] was raised since it was stored. So may a field that was added
    /// after these types have served: it remains stored.
    ///
    /// # Errors
    /// [`CheckError`] with the first problem. After [`CheckError::Storage`], call this again.
    pub async fn check(&self, kinds: &Kinds) -> Result<(), CheckError> {
        self.checking(kinds, None).await
    }

    /// Like [`check`](Store::check), for one of the hosts of a deployment, which all have the same program. The
    /// progress is stored, so the call continues where another one has stopped, and returns at once after one has
    /// succeeded. Each deployment needs a new name, also if it returns to an earlier version.
    ///
    /// # Errors
    /// Like [`check`](Store::check).
    pub async fn check_once(&self, kinds: &Kinds, deployment: &str) -> Result<(), CheckError> {
        self.checking(kinds, Some(deployment)).await
    }

    /// Like [`check_once`](Store::check_once), for hosts that only know a digest of their executable. A build is
    /// checked again if another one was checked after it.
    ///
    /// # Errors
    /// Like [`check`](Store::check).
    pub async fn check_build(&self, kinds: &Kinds, digest: &str) -> Result<(), CheckError> {
        let (all, _): (Deployments, _) = self.entity_store().list(PROGRESS).await?;
        let last = all.last().map_or("", |(name, _)| name);
        match last.strip_prefix(digest).is_some_and(|rest| rest.starts_with(' ')) {
            true => self.check_once(kinds, last).await,
            false => {
                self.check_once(
                    kinds,
                    &format!("{digest} {:016x}", libproc::__private::fnv1a(last)),
                )
                .await
            }
        }
    }

    fn checking<'a>(
        &'a self,
        kinds: &'a Kinds,
        deployment: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), CheckError>> {
        self.entity_store().check(kinds, deployment).boxed()
    }

    /// Returns the progress of [`check_once`](Store::check_once) for a deployment. `None`: it has not begun.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn check_progress(
        &self,
        deployment: &str,
    ) -> Result<Option<CheckProgress>, StorageError> {
        let (all, _): (Deployments, _) = self.entity_store().list(PROGRESS).await?;
        Ok(all.into_iter().find(|(name, _)| name == deployment).map(|(_, progress)| progress))
    }
}
