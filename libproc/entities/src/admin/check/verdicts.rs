//! Decides whether a version can run one stored entity or post. Performs no I/O.

use parking_lot::Mutex;
use small_code::SortedMap;
use state::{Entry, StorageError};

use super::arguments::{Checked, differences};
use super::error::CheckError;
use super::kinds::{Kind, Kinds};
use crate::forms::index::{Catalog, index_of};
use crate::forms::key::unescape;
use crate::forms::lost_values::{Finding, Judge, PUBLISHES};
use crate::forms::overflow::{self, OVERFLOW};
use crate::forms::pending::{PENDING, Pending};
use crate::forms::post::{self, StoredPost, WORK};
use crate::forms::published::{EVENTS, StoredEvent};
use crate::forms::record::{Record, decode};
use crate::forms::schema::Schema;
use crate::forms::stored_state::{Readable, StoredState};
use crate::forms::work::{StoredWork, WorkKind};

/// The result of reading an entity. `None`: it has not stored anything.
pub(super) type ReadEntity = Result<Option<(Record, StoredState)>, StorageError>;

/// The earlier hosts of a kind, during a check.
pub(super) struct History {
    /// True if types with the same names have served. `None`: releases before 0.1.6 have not recorded their types.
    pub(super) has_served: Option<bool>,
    pub(super) judge: Mutex<Judge>,
    pub(super) catalog: Catalog,
}

impl Kind {
    /// Returns a stored value that this version would lose or alter without permission.
    fn refused_change(
        &self,
        record: &Record,
        past: &StoredState,
        History { has_served, judge, .. }: &History,
    ) -> Option<Finding> {
        let (own, stored) = (&self.readable.schemas, Schema::from_bytes(&record.schema));
        let is_rollback = has_served.unwrap_or_else(|| stored.covers(&own.events));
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

pub(super) fn check_version(
    (kind, key): (&str, &str),
    stored: u32,
    own: u32,
) -> Result<(), CheckError> {
    if stored <= own {
        return Ok(());
    }
    let (kind, key) = (kind.to_owned(), unescape(key));
    Err(CheckError::LowerVersion { kind, key, stored, own })
}

/// Passes the stored state of an entity to `replay`. `None`: it has not stored anything.
pub(super) fn read_as<T>(
    read: ReadEntity,
    (kind, key): (&str, &str),
    readable: &Readable,
    replay: impl FnOnce(&Record, &StoredState) -> Result<T, String>,
) -> Result<Option<T>, CheckError> {
    let undecodable =
        |error| CheckError::Undecodable { kind: kind.to_owned(), key: unescape(key), error };
    let (record, past) = match read {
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

fn report_unreadable(kind: &str, key: &str, error: &str) {
    tracing::error!(
        kind,
        key,
        error,
        "an entity cannot be read, so its calls fail: change its type, or use `tepui actors export` and `delete`, or \
         the options --export and --delete of the program"
    );
}

/// The version that is being checked.
pub(super) struct Candidate<'a> {
    pub(super) kinds: &'a Kinds,
    /// One history for each of the kinds.
    pub(super) histories: SortedMap<&'static str, History>,
}

impl Candidate<'_> {
    fn checked<'a>(&'a self, variable: &'a str) -> Option<Checked<'a>> {
        let history = self.histories.get(post::entity_of(variable).0)?;
        Some(Checked { variable, judge: &history.judge })
    }

    /// Checks a published event, or work outside a record. The record of its entity was checked before.
    fn check_part(&self, own: &Kind, entry: &Entry) -> Result<(), CheckError> {
        let (checked, (kind, key)) = (self.checked(&entry.name), post::entity_of(&entry.name));
        let (kind, key, damaged) = (kind.to_owned(), unescape(key), |_| "it is damaged".to_owned());
        if !entry.name.starts_with(EVENTS) {
            let action = match entry.name.starts_with(OVERFLOW) {
                true => overflow::read(entry).map(|(_, work)| work.action()),
                false => decode::<Pending>(&entry.value)
                    .map(|work| Some(work.action))
                    .map_err(|_| StorageError::Damaged(entry.name.clone())),
            };
            // No version can read a damaged variable, so it is not a reason to refuse this one.
            let action =
                action.inspect_err(|error| report_unreadable(&kind, &key, &error.to_string()));
            let Ok(Some(action)) = action else { return Ok(()) };
            let checked = self.kinds.check_timer(own, &action, checked);
            return checked.map_err(|error| CheckError::UnreadableScheduled { kind, key, error });
        }
        let Some(decoder) = own.published else { return Ok(()) };
        let event = decode::<StoredEvent>(&entry.value).map_err(damaged);
        let read = event.and_then(|(_, event)| {
            differences(PUBLISHES, &event, decoder, checked).map_err(|error| error.to_string())
        });
        let mut findings = match read {
            Ok(differences) => differences.into_iter().map(Finding::in_published_event),
            Err(error) => return Err(CheckError::UnreadableEvent { kind, key, error }),
        };
        let judge = &self.histories[kind.as_str()].judge;
        match findings.find(|finding| !judge.lock().accepts(finding)) {
            Some(finding) => {
                Err(CheckError::ChangedEvent { kind, key, change: finding.to_string() })
            }
            None => Ok(()),
        }
    }

    /// Checks that this version computes the stored entries of an entity in the indexes that it has.
    pub(super) fn check_indexes(
        &self,
        name: &str,
        record: &Record,
        past: &StoredState,
    ) -> Result<(), CheckError> {
        let (kind, key) = post::entity_of(name);
        let Some((own, history)) = self.kinds.0.get(kind).zip(self.histories.get(kind)) else {
            return Ok(());
        };
        let Some(entries) =
            own.index_entries.filter(|_| record.length() > 0 && (own.replay)(past).is_ok())
        else {
            return Ok(());
        };
        let changed =
            |error| CheckError::ChangedIndex { kind: kind.to_owned(), key: unescape(key), error };
        let entries = entries(past).map_err(changed)?;
        let is_missing = |entry: &&String| history.catalog.is_ready(index_of(entry));
        let is_outdated = |entry: &&String| own.readable.indexes.contains(&index_of(entry));
        let missing = entries.difference(&record.indexed).find(is_missing);
        match missing.or_else(|| record.indexed.difference(&entries).find(is_outdated)) {
            Some(entry) => Err(changed(format!(
                "its entry in the index `{}` would change: give that index a new name, which is then filled",
                index_of(entry)
            ))),
            None => Ok(()),
        }
    }

    /// Checks a post, the mark of an unfinished entity, a published event, or work outside a record.
    pub(super) fn check_work(&self, entry: &Entry) -> Result<(), CheckError> {
        let (name, entity) = (&entry.name, post::entity_of(&entry.name));
        if name.starts_with(EVENTS) || name.starts_with(OVERFLOW) || name.starts_with(PENDING) {
            return self.kinds.0.get(entity.0).map_or(Ok(()), |own| self.check_part(own, entry));
        }
        let (kind, key) = (entity.0.to_owned(), unescape(entity.1));
        let checked = match self.kinds.0.get(entity.0) {
            None if name.starts_with(WORK) => return Err(CheckError::MissingKind { kind, key }),
            None => Err(format!("this program does not host the kind `{kind}`")),
            Some(_) if !post::is_post(name) => Ok(()),
            Some(own) => match StoredPost::of(entry) {
                Some(stored) => self.kinds.check_post(own, &stored, self.checked(name)),
                None => Err(post::LATER_FORMAT.to_owned()),
            },
        };
        checked.map_err(|error| CheckError::UnreadablePost { kind, key, error })
    }

    /// Checks the entity whose record has this name.
    pub(super) fn check_entity(&self, name: &str, read: ReadEntity) -> Result<(), CheckError> {
        let (kinds, entity, checked) = (self.kinds, post::entity_of(name), self.checked(name));
        let (kind, key) = (entity.0.to_owned(), unescape(entity.1));
        let Some(own) = kinds.0.get(entity.0) else {
            return match read {
                Ok(None) => Ok(()),
                Ok(Some(_)) | Err(StorageError::Damaged(_)) => {
                    Err(CheckError::MissingKind { kind, key })
                }
                Err(error) => Err(error.into()),
            };
        };
        let history = &self.histories[entity.0];
        let mut is_tolerated = true; // no version can read damaged variables
        let replay = |record: &Record, past: &StoredState| {
            let replayed = (own.replay)(past);
            is_tolerated = replayed.as_ref().is_err_and(|error| {
                history.judge.lock().tolerates_unreadable(name, !error.is_other_type())
            });
            replayed.map_err(|error| error.to_string())?;
            let mut actions = record.work.values().filter_map(StoredWork::action);
            let unreadable = actions.find_map(|it| kinds.check_timer(own, &it, checked).err());
            let reminder = record.work.iter().find(|(_, work)| work.kind() == WorkKind::Reminder);
            let unhandled =
                reminder.filter(|_| !own.handles_reminders).map(|(name, _)| name.clone());
            Ok((own.refused_change(record, past, history), unreadable, unhandled))
        };
        let problems = match read_as(read, entity, &own.readable, replay) {
            Err(CheckError::Undecodable { error, .. }) if is_tolerated => {
                report_unreadable(&kind, &key, &error);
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
}
