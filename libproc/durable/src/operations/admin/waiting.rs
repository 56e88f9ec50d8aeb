//! Selects waiting work, and retries or drops it.

use std::collections::BTreeSet;

use entities::{Kinds, Store, Waiting, Work};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

use super::{Answer, EntityName};
use crate::operations::member::hex;

/// Length of the id of a row in bytes.
const ID_BYTES: usize = 6;

/// A part of the waiting work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Scope {
    /// The work of this entity that has failed or is late. `None`: that of all entities.
    Work(Option<EntityName>),
    /// Like `Work`, but only failed posts.
    FailedPosts(Option<EntityName>),
    /// The pending timers and steps that need a method.
    Timers { kind: String, method: String },
}

/// The first `most` rows of a scope.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Selection {
    pub scope: Scope,
    pub most: usize,
    /// Selects only the row with this id among them. `None`: all.
    pub row: Option<String>,
}

/// An operator's decision about waiting work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Decision {
    Retry,
    Drop,
}

/// The result of a decision for one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Resolved {
    Done,
    /// The work has ended or changed since it was listed.
    Changed,
    /// Hosts keep attempting the work.
    NeedsNoRetry,
}

/// One item of [`Waiting`] work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Row {
    pub entity: EntityName,
    /// See [`Waiting::id`].
    pub stored_as: String,
    pub work: Work,
    pub name: String,
    pub from: Option<String>,
    pub age_ms: Option<u64>,
    pub attempts: u32,
    pub error: Option<String>,
    pub can_retry: bool,
    pub is_problem: bool,
    /// See [`Waiting::is_cancelled`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cancelled: bool,
}

/// The rows of a selection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rows {
    pub rows: Vec<Row>,
    /// Number of further rows. Only exact for [`Scope::Timers`]; otherwise a lower bound.
    pub more: usize,
}

impl Row {
    /// Returns an id that is short enough to type, and the same in each listing.
    pub fn id(&self) -> String {
        Row::id_of(&self.entity, &self.stored_as)
    }

    pub(crate) fn id_of(EntityName { kind, key }: &EntityName, stored_as: &str) -> String {
        let unique = format!("{kind}/{}/{key}{stored_as}", key.len());
        hex(&digest(&SHA256, unique.as_bytes()).as_ref()[..ID_BYTES])
    }

    fn of(work: &Waiting) -> Row {
        Row {
            entity: EntityName { kind: work.kind.clone(), key: work.key.clone() },
            stored_as: work.id().to_owned(),
            work: work.what,
            name: work.name.clone(),
            from: work.from.clone(),
            age_ms: work.age.map(|age| age.as_millis() as u64),
            attempts: work.attempts,
            error: work.error.clone(),
            can_retry: work.can_retry(),
            is_problem: work.is_problem(),
            is_cancelled: work.is_cancelled,
        }
    }
}

fn id_of(work: &Waiting) -> String {
    Row::of(work).id()
}

impl Selection {
    /// Selects the first `most` rows of a scope.
    pub fn new(scope: Scope, most: usize) -> Selection {
        Selection { scope, most, row: None }
    }

    /// Returns true if a decision about this selection applies to one of its rows. Work that is only late is not
    /// dropped with all the rest, because it may merely wait for a host.
    pub(super) fn covers(&self, row: &Row, decision: Decision) -> bool {
        match decision {
            Decision::Retry => row.can_retry,
            Decision::Drop => {
                row.error.is_some() || self.row.is_some() || self.scope != Scope::Work(None)
            }
        }
    }

    /// Reads at least one row more than `most`, if there is one. Timers that `kinds` cannot run count as failed.
    async fn read(&self, store: &Store, kinds: Option<&Kinds>) -> Answer<Vec<Waiting>> {
        let most = self.most.saturating_add(1);
        let mut rows = match &self.scope {
            Scope::Work(None) => store.waiting(most).await?,
            Scope::Work(Some(entity)) => store.waiting_for(&entity.kind, &entity.key, most).await?,
            Scope::FailedPosts(receiver) => {
                let receiver = receiver.as_ref().map(|it| (it.kind.as_str(), it.key.as_str()));
                store.waiting_failed_posts(receiver, most).await?
            }
            Scope::Timers { kind, method } => store.timers_for(kind, method).await?,
        };
        if let (Scope::Work(None), Some(kinds)) = (&self.scope, kinds) {
            let unreadable = store.unreadable_timers(kinds).await?;
            let ids: BTreeSet<String> = unreadable.iter().map(id_of).collect();
            rows.retain(|work| !ids.contains(&id_of(work)));
            rows.extend(unreadable);
        }
        rows.retain(|work| self.row.as_ref().is_none_or(|id| *id == id_of(work)));
        Ok(rows)
    }

    pub(super) async fn list(&self, store: &Store, kinds: Option<&Kinds>) -> Answer<Rows> {
        let all = self.read(store, kinds).await?;
        let rows = all.iter().take(self.most).map(Row::of).collect();
        Ok(Rows { rows, more: all.len().saturating_sub(self.most) })
    }

    /// Resolves the rows one after the other, so that retried posts keep their order.
    pub(super) async fn resolve(
        &self,
        store: &Store,
        kinds: Option<&Kinds>,
        ids: &[String],
        decision: Decision,
    ) -> Answer<Vec<Resolved>> {
        let current = self.read(store, kinds).await?.into_iter();
        let mut current: SortedMap<_, _> = current.map(|work| (id_of(&work), work)).collect();
        let mut results = Vec::new();
        for id in ids {
            results.push(match (current.remove(id).as_ref(), decision) {
                (Some(work), Decision::Retry) if !work.can_retry() => Resolved::NeedsNoRetry,
                (Some(work), Decision::Retry) if store.retry(work).await? => Resolved::Done,
                (Some(work), Decision::Drop) if store.discard(work).await? => Resolved::Done,
                _ => Resolved::Changed,
            });
        }
        Ok(results)
    }
}
