//! Reads stored entities without taking them over, and checks that a new version of a program can run them.

mod arguments;
pub(crate) mod error;
pub(crate) mod progress;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures_util::future::{BoxFuture, FutureExt as _, try_join_all};
use parking_lot::Mutex;
use state::StorageError;
use values::Decoder;

use crate::admin::check::error::CheckError;
use crate::admin::check::progress::{CheckProgress, Deployments};
use crate::forms::key::{escape, unescape};
use crate::forms::lost_values::{Accepted, Finding, Judge, StoredTypes};
use crate::forms::order::Order;
use crate::forms::post::{self, Continuation, FAILED, StoredPost, WORK};
use crate::forms::record::{self, Names, RECORDS, Record};
use crate::forms::schema::Schema;
use crate::forms::stored_state::{Readable, StoredState};
use crate::forms::timer_action::{Task, TimerAction};
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind::{self, Messages};
use crate::instance::shell::Shell;
use crate::storage::builds::{PROGRESS, served_of, types_of};
use crate::storage::entity_store::EntityStore;
use arguments::{Checked, check_arguments};

/// Beginnings of the names of the variables that are checked, sorted.
const CHECKED: [&str; 3] = [RECORDS, FAILED, WORK];
/// Number of names that are listed at once, and of entities that are in memory at once.
const PAGE: usize = 256;
const READ_AT_ONCE: usize = 32;

/// The kinds of entities of a program, for [`Store::check`].
#[derive(Clone, Default)]
pub struct Kinds(BTreeMap<&'static str, Kind>);

#[derive(Clone)]
struct Kind {
    readable: Readable,
    replay: fn(&StoredState) -> Result<(), values::Error>,
    types: StoredTypes,
    messages: Messages,
    /// True if it stores its whole state, so that it can only keep unknown fields at the top of it.
    has_methods: bool,
    handles_reminders: bool,
    stored_arguments: fn(&str, Option<&str>) -> Option<Decoder<'static>>,
}

/// The earlier hosts of a kind, during a check.
struct History {
    /// Hashes of their [types](types_of).
    served: Vec<u64>,
    judge: Mutex<Judge>,
}

impl Kind {
    /// Returns a stored value that this version would lose or alter without permission.
    fn refused_change(
        &self,
        record: &Record,
        past: &StoredState,
        History { served, judge }: &History,
    ) -> Option<Finding> {
        let (own, stored) = (&self.readable.schemas, Schema::from_bytes(&record.schema));
        // Earlier releases have not recorded their types.
        let is_rollback = served.contains(&types_of(&self.readable))
            || (served.is_empty() && stored.covers(&own.events));
        // A version that lacks stored names writes no snapshot, so their values remain.
        let keeps_all = is_rollback && !own.snapshot.covers(&stored);
        let keeps_all = keeps_all && self.readable.version <= record.version;
        let is_kept = |finding: &Finding| {
            keeps_all
                && finding.lost_field().is_some()
                && (!self.has_methods || finding.can_be_preserved())
        };
        self.types
            .findings(record, past)
            .into_iter()
            .find(|finding| !is_kept(finding) && !judge.lock().accepts(finding))
    }
}

impl Kinds {
    /// Returns an empty list.
    #[must_use]
    pub fn new() -> Kinds {
        Kinds::default()
    }

    /// Fails if this version cannot pass a reply and the stored arguments to their receiver.
    fn check_continuation(
        &self,
        then: Option<&Continuation>,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        let Some(Continuation { kind, message, body, field, .. }) = then else { return Ok(()) };
        match self.0.get(kind).and_then(|own| (own.stored_arguments)(message, Some(field))) {
            Some(decoder) => check_arguments(message, body, decoder, checked),
            None => Err(format!(
                "its reply is for `#[reply] {field}` in `{message}` of {kind}, which this version lacks"
            )),
        }
    }

    /// Fails if this version cannot run a timer or a step of an entity of the kind `own`.
    fn check_timer(
        &self,
        own: &Kind,
        action: &TimerAction,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        let TimerAction { task, message, body, then } = action;
        match task {
            Task::Step { .. } => match (own.stored_arguments)(message, None) {
                Some(decoder) => check_arguments(message, body, decoder, checked)?,
                None => return Err(format!("this version has no step `{message}`")),
            },
            Task::Post { kind, .. } => match self.0.get(kind) {
                Some(receiver) => {
                    check_arguments(message, body, receiver.messages.decoder(message)?, checked)?
                }
                None => return Err(format!("this program does not host the kind `{kind}`")),
            },
        }
        self.check_continuation(then.as_ref(), checked)
    }

    /// Fails if this version cannot handle a post to an entity of the kind `own`.
    fn check_post(
        &self,
        own: &Kind,
        StoredPost { post, .. }: &StoredPost,
        checked: Option<Checked<'_>>,
    ) -> Result<(), String> {
        if Order::of(post).is_none() {
            check_arguments(
                &post.message,
                &post.body,
                own.messages.decoder(&post.message)?,
                checked,
            )?;
        }
        self.check_continuation(post.then.as_ref(), checked)
    }

    /// Returns why this version cannot run a timer or a step of an entity of this kind. `None`: it can, or it lacks the
    /// whole kind.
    pub(super) fn unreadable_timer(&self, kind: &str, timer: &TimerAction) -> Option<String> {
        self.check_timer(self.0.get(kind)?, timer, None).err()
    }

    /// Adds the kind `A`.
    pub fn add<A: Entity>(&mut self) {
        let kind = Kind {
            readable: kind::readable::<A>(),
            replay: |past| replay::<A>(past).map(drop),
            types: kind::stored_types::<A>(),
            messages: Messages::of::<A>(),
            has_methods: A::METHODS.is_some(),
            handles_reminders: A::HANDLES_REMINDERS,
            stored_arguments: A::stored_arguments,
        };
        self.0.insert(A::KIND, kind);
    }
}

fn replay<A: Entity>(past: &StoredState) -> Result<A, values::Error> {
    let replayed = catch_unwind(AssertUnwindSafe(|| Shell::<A>::replay(past)));
    replayed.unwrap_or_else(|_| Err(values::Error::other_type(&"`apply` has panicked")))
}

impl EntityStore {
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

    /// Checks the entity or the post in a variable.
    async fn check_variable(
        &self,
        name: &str,
        kinds: &Kinds,
        histories: &BTreeMap<&str, History>,
    ) -> Result<(), CheckError> {
        let entity = post::entity_of(name);
        let (kind, key) = (entity.0.to_owned(), unescape(entity.1));
        let own = kinds.0.get(entity.0);
        let checked = histories
            .get(entity.0)
            .map(|history| Checked { variable: name, judge: &history.judge });
        if post::is_post(name) {
            let Some(entry) = self.storage.get(name).await? else { return Ok(()) };
            let checked = match (StoredPost::of(&entry), own) {
                (Some(stored), Some(own)) => kinds.check_post(own, &stored, checked),
                (None, Some(_)) => Err(post::LATER_FORMAT.to_owned()),
                (_, None) if name.starts_with(WORK) => {
                    return Err(CheckError::MissingKind { kind, key });
                }
                (_, None) => Err(format!("this program does not host the kind `{kind}`")),
            };
            return checked.map_err(|error| CheckError::UnreadablePost { kind, key, error });
        }
        let Some(own) = own else {
            let is_blank = name.starts_with(RECORDS)
                && record::read(self.storage.get(name).await?)?.is_blank();
            return if is_blank { Ok(()) } else { Err(CheckError::MissingKind { kind, key }) };
        };
        if !name.starts_with(RECORDS) {
            return Ok(());
        }
        let (history, mut is_tolerated) = (&histories[entity.0], true); // no version can read damaged variables
        let replay = |record: &Record, past: &StoredState| {
            let replayed = (own.replay)(past);
            is_tolerated = replayed.as_ref().is_err_and(|error| {
                history.judge.lock().tolerates_unreadable(name, !error.is_other_type())
            });
            replayed.map_err(|error| error.to_string())?;
            let mut actions = record.actions.values();
            let unreadable = actions.find_map(|it| kinds.check_timer(own, it, checked).err());
            let mut reminders = record.timers.keys().filter(|_| !own.handles_reminders);
            let unhandled = reminders.find(|name| !record.actions.contains_key(*name)).cloned();
            Ok((own.refused_change(record, past, history), unreadable, unhandled))
        };
        let problems = match self.read_as(entity, &own.readable, replay).await {
            Err(CheckError::Undecodable { error, .. }) if is_tolerated => {
                tracing::error!(
                    kind,
                    key,
                    error,
                    "an entity cannot be read, so its calls fail: change its type, or use `tepui actors export` and \
                     `delete`, or the options --export and --delete of the program"
                );
                return Ok(());
            }
            read => read?.unwrap_or_default(),
        };
        match problems {
            (Some(finding), _, _) => Err(match finding.lost_field() {
                Some(field) => CheckError::LostValue { kind, key, field: field.to_owned() },
                None => CheckError::ChangedValue { kind, key, change: finding.to_string() },
            }),
            (_, Some(error), _) => Err(CheckError::UnreadableScheduled { kind, key, error }),
            (_, _, Some(name)) => Err(CheckError::UnhandledReminder { kind, key, name }),
            (None, None, None) => Ok(()),
        }
    }

    /// Checks everything, or the rest of what this deployment has to check.
    async fn check(&self, kinds: &Kinds, deployment: Option<&str>) -> Result<(), CheckError> {
        let (mut progress, mut histories) = (CheckProgress::default(), BTreeMap::new());
        self.share(deployment, &mut progress).await?;
        for (name, kind) in &kinds.0 {
            if !progress.is_complete
                && let (_, Some((highest, _))) = self.highest(name).await?
            {
                check_version((name, &highest.key), highest.version, kind.readable.version)?;
            }
            let served = self.list::<u64>(&served_of(name)).await?.0;
            let earlier = self.stored_changes(name).await?.map(|(accepted, _)| accepted);
            // Releases before 0.1.6 have not recorded their types.
            let has_served =
                (!served.is_empty()).then(|| served.contains(&types_of(&kind.readable)));
            let judge = Judge::new(kind.readable.version, earlier, has_served).into();
            histories.insert(*name, History { served, judge });
        }
        for prefix in CHECKED {
            while !progress.is_complete {
                let mut names = self.storage.names_after(prefix, &progress.after, PAGE).await?;
                names.retain(|name| !crate::forms::level::is_marker(name));
                let Some(last) = names.last() else { break };
                for names in names.chunks(READ_AT_ONCE) {
                    let checks = names.iter().map(|it| self.check_variable(it, kinds, &histories));
                    try_join_all(checks).await?;
                }
                for (kind, history) in &histories {
                    let added = &history.judge.lock().added;
                    if *added != Accepted::default() {
                        progress.added.entry((*kind).to_owned()).or_default().merge(added);
                    }
                }
                progress.read += names.len() as u64;
                progress.after.clone_from(last);
                self.share(deployment, &mut progress).await?;
            }
        }
        progress.is_complete = true;
        self.share(deployment, &mut progress).await?;
        for (kind, history) in histories {
            let (mut accepted, added) = (
                history.judge.into_inner().earlier,
                progress.added.remove(kind).unwrap_or_default(),
            );
            if let fields @ [_, ..] = &added.places()[..] {
                tracing::warn!(kind, ?fields, "this version drops or converts stored values");
            }
            accepted.merge(&added);
            accepted.version = kinds.0[kind].readable.version;
            self.accepted.lock().insert(kind, accepted.into());
        }
        Ok(())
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
        let (key, readable) = (escape(key), kind::readable::<A>());
        let replay =
            |_: &Record, past: &StoredState| replay::<A>(past).map_err(|error| error.to_string());
        self.entity_store().read_as((A::KIND, &key), &readable, replay).await
    }

    /// Checks that a program with these kinds can run all stored entities and posts, and changes none of their values.
    /// Call this before hosting them, so that a version that does not fit takes none.
    ///
    /// The first build with a raised [`Entity::VERSION`] may drop or convert the values of lower ones, and later builds
    /// only the same values. A field that was added after these types have served may be ignored: it remains stored.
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

    /// Waits until the store has recorded that these kinds serve it, which their hosts do in the background. The next
    /// version depends on this record, however briefly this one runs.
    #[doc(hidden)]
    pub async fn note_served(&self, kinds: &Kinds) {
        for (name, kind) in &kinds.0 {
            // An attempt fails if a host writes one of the three variables first. With a full store, all fail.
            for _ in 0..4 {
                if !matches!(self.entity_store().note_served(name, &kind.readable).await, Ok(false))
                {
                    break;
                }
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
