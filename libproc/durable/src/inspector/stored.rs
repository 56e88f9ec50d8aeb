//! The endpoints that read the store: numbers of entities, keys, and waiting work. They need no types of entities.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use entities::{Condition, StorageError, Store, Waiting, Work};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{Outcome, Question, outcome};
use crate::failure::Failure;

/// Number of keys in one answer.
const KEYS: usize = 50;
/// Number of rows of waiting work in one answer, and the number among which the row of a decision is looked for.
const ROWS: usize = 200;
const ROWS_OF_ENTITY: usize = 10_000;
/// Minimum pause between two counts. It is also at least [`PAUSE_FACTOR`] times the duration of a count, which reads
/// all keys.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 20;
/// Time for which a request waits for a new count, before it gets the previous one.
const COUNTING: Duration = Duration::from_millis(200);

pub(crate) struct Stored {
    store: Store,
    /// The last count, and the earliest time for the next one. `None`: the first one has not ended.
    census: RefCell<Option<(Outcome, Instant)>>,
    is_counting: Cell<bool>,
}

impl Stored {
    pub(crate) fn new(store: Store) -> Rc<Stored> {
        Rc::new(Stored { store, census: RefCell::default(), is_counting: Cell::default() })
    }

    pub(crate) async fn answer(self: &Rc<Self>, question: &Question) -> Outcome {
        match (question.method.as_str(), question.path.as_str()) {
            ("GET", "ping") => outcome(&Value::Null),
            ("GET", "store/census") => self.census().await,
            ("GET", "store/keys") => self.keys(question).await,
            ("GET", "store/waiting") => self.waiting(question).await,
            ("POST", "store/retry") => {
                resolved(self.store.retry(&self.find(question).await?).await)
            }
            ("POST", "store/drop") => {
                resolved(self.store.discard(&self.find(question).await?).await)
            }
            _ => Err(question.unknown()),
        }
    }

    /// Returns the size of the store and the number of entities of each kind, or `null` until they have been counted.
    async fn census(self: &Rc<Self>) -> Outcome {
        let is_due = self.census.borrow().as_ref().is_none_or(|(_, next)| *next <= Instant::now());
        if is_due && !self.is_counting.replace(true) {
            let stored = Rc::clone(self);
            let counting = tokio::task::spawn_local(async move {
                let began = Instant::now();
                let census = count(&stored.store).await;
                // A store that does not answer takes long without any work.
                let work = if census.is_ok() { began.elapsed() } else { Duration::ZERO };
                let next = Instant::now() + PAUSE.max(work * PAUSE_FACTOR);
                stored.census.replace(Some((census, next)));
                stored.is_counting.set(false);
            });
            let _ = timeout(COUNTING, counting).await; // the count continues
        }
        let census = self.census.borrow();
        census.as_ref().map_or_else(|| outcome(&Value::Null), |(census, _)| census.clone())
    }

    async fn keys(&self, question: &Question) -> Outcome {
        let text = |name| question.optional(name).unwrap_or_default();
        let (kind, prefix, after) = (question.required("kind")?, text("prefix"), text("after"));
        let keys = self.store.keys_with_prefix(&kind, &prefix, &after, KEYS + 1).await;
        let mut keys = keys.map_err(Failure::unavailable)?;
        let has_more = keys.len() > KEYS;
        keys.truncate(KEYS);
        outcome(&json!({"keys": keys, "has_more": has_more}))
    }

    async fn waiting(&self, question: &Question) -> Outcome {
        let rows = match question.optional("kind") {
            Some(kind) => self.store.waiting_for(&kind, &question.required("key")?, ROWS + 1).await,
            None => self.store.waiting(ROWS + 1).await,
        };
        let rows = rows.map_err(Failure::unavailable)?;
        let listed: Vec<Value> = rows.iter().take(ROWS).map(row).collect();
        outcome(&json!({"rows": listed, "has_more": rows.len() > ROWS}))
    }

    /// Reads the row that a decision is about.
    async fn find(&self, question: &Question) -> Result<Waiting, Failure> {
        let (kind, key) = (question.required("kind")?, question.required("key")?);
        let id = question.required("id")?;
        let rows = self.store.waiting_for(&kind, &key, ROWS_OF_ENTITY).await;
        let mut rows = rows.map_err(Failure::unavailable)?.into_iter();
        rows.find(|row| row.id() == id).ok_or_else(changed)
    }
}

async fn count(store: &Store) -> Outcome {
    let Condition::Serving(usage) = store.condition().await else {
        return Err(Failure::unavailable("the store does not serve"));
    };
    let mut kinds = serde_json::Map::new();
    for kind in store.kinds().await.map_err(Failure::unavailable)? {
        let count = store.count(&kind).await.map_err(Failure::unavailable)?;
        kinds.insert(kind, count.into());
    }
    outcome(&json!({"kinds": kinds, "usage": usage}))
}

fn row(work: &Waiting) -> Value {
    let is_paused = matches!(work.what, Work::FailedPost | Work::Timer | Work::Step);
    json!({
        "id": work.id(), "kind": work.kind, "key": work.key, "what": work.what.to_string(), "name": work.name,
        "from": work.from, "age_ms": work.age.map(|age| age.as_millis() as u64), "attempts": work.attempts,
        "error": work.error, "can_retry": is_paused && work.error.is_some(),
    })
}

fn changed() -> Failure {
    Failure::conflict("this work has ended or changed since it was listed: look at the list again")
}

fn resolved(is_done: Result<bool, StorageError>) -> Outcome {
    let unknown = |error| Failure::new(504, format!("{error}: the list shows whether it was done"));
    match is_done.map_err(unknown)? {
        true => outcome(&Value::Null),
        false => Err(changed()),
    }
}
