//! Decodes records, whose stored form spreads each item of work over four maps.

use std::collections::VecDeque;

use serde::Deserialize;
use serde_bytes::ByteBuf;
use small_code::SortedMap;

use super::{Owner, Record, Replied, decode};
use crate::forms::index::Entries;
use crate::forms::overflow::Summary;
use crate::forms::published::Published;
use crate::forms::timer_action::TimerAction;
use crate::forms::timer_mark::Awaited;
use crate::forms::timing::{Timer, Timing};
use crate::forms::work::StoredWork;

/// The stored fields of a [`Record`].
#[derive(Deserialize)]
#[cfg_attr(test, derive(Debug, Clone, Default, serde::Serialize))]
pub(super) struct StoredRecord {
    pub(super) owner: Option<Owner>,
    pub(super) epoch: u64,
    pub(super) before: u64,
    pub(super) events: Vec<ByteBuf>,
    #[serde(default)]
    pub(super) version: u32,
    #[serde(default)]
    pub(super) schema: ByteBuf,
    #[serde(default)]
    pub(super) archives: u32,
    #[serde(default)]
    pub(super) archived: u64,
    #[serde(rename = "reminders", default)]
    pub(super) timers: SortedMap<String, u64>,
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(super) replies: VecDeque<Replied>,
    #[serde(default)]
    pub(super) batches_until_ms: u64,
    /// The attempts of work, and the marks: earlier releases preserve the names without a timer.
    #[serde(rename = "panics", default, skip_serializing_if = "SortedMap::is_empty")]
    pub(super) failures: SortedMap<String, u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) raised_at: Option<u64>,
    #[serde(rename = "scheduled", default, skip_serializing_if = "SortedMap::is_empty")]
    pub(super) actions: SortedMap<String, TimerAction>,
    #[serde(default, skip_serializing_if = "SortedMap::is_empty")]
    pub(super) timings: SortedMap<String, Timing>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) json_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) published: Option<Published>,
    #[serde(default, skip_serializing_if = "Entries::is_empty")]
    pub(super) indexed: Entries,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) overflow: Option<Box<Summary>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) generation: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) awaited: Option<Awaited>,
    #[serde(default)]
    pub(super) format: u32,
}

/// A record that releases without archives, versions and timers must not use. They cannot decode it.
#[derive(Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(super) struct Later<R> {
    pub(super) later: R,
}

impl From<StoredRecord> for Record {
    fn from(mut stored: StoredRecord) -> Record {
        let mut work = SortedMap::new();
        for (name, due_ms) in stored.timers {
            let timer = Timer { due_ms, timing: stored.timings.remove(&name) };
            let (attempts, action) = (stored.failures.remove(&name), stored.actions.remove(&name));
            work.insert(name, StoredWork::from_parts(timer, attempts, action));
        }
        Record {
            work,
            marks: stored.failures,
            owner: stored.owner,
            epoch: stored.epoch,
            before: stored.before,
            events: stored.events,
            version: stored.version,
            schema: stored.schema,
            archives: stored.archives,
            archived: stored.archived,
            replies: stored.replies,
            batches_until_ms: stored.batches_until_ms,
            raised_at: stored.raised_at,
            json_at: stored.json_at,
            published: stored.published,
            indexed: stored.indexed,
            overflow: stored.overflow,
            generation: stored.generation,
            awaited: stored.awaited,
            format: stored.format,
        }
    }
}

impl Record {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Record, rmp_serde::decode::Error> {
        let later = |_| decode::<Later<StoredRecord>>(bytes).map(|record| record.later);
        decode(bytes).or_else(later).map(Record::from)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::forms::record::encode;
    use crate::forms::work::StepState;

    /// Returns records that releases have written, by release and variable.
    fn released() -> BTreeMap<&'static str, Vec<u8>> {
        let file = include_str!("../../../tests/released/records.json");
        let bytes = |hex: &str| {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
            (0..hex.len()).step_by(2).map(byte).collect()
        };
        let records: BTreeMap<&str, &str> = serde_json::from_str(file).unwrap();
        records.into_iter().map(|(name, hex)| (name, bytes(hex))).collect()
    }

    #[test]
    fn released_records_keep_their_bytes() {
        for (name, bytes) in released() {
            let record = Record::from_bytes(&bytes).unwrap();
            assert!(!record.work.is_empty() && record.to_bytes() == bytes, "{name}");
            for work in record.work.values() {
                assert_eq!(encode(&work.action()), encode(&work.action_ref()), "{name}");
                assert_eq!(work.size(), work.action().map_or(0, |action| action.size()), "{name}");
            }
        }
    }

    #[test]
    fn released_steps_have_their_states() {
        let state = |name: &str| {
            let record = Record::from_bytes(&released()[name]).unwrap();
            record.work.into_values().find_map(|work| match work {
                StoredWork::Step { state, .. } => Some(state),
                _ => None,
            })
        };
        assert!(matches!(state("0.1.6 entities/desk/delayed"), Some(StepState::Delayed { .. })));
        assert!(matches!(
            state("0.1.6 entities/desk/fails"),
            Some(StepState::Paused { attempts: 1.., .. })
        ));
        assert!(matches!(
            state("0.1.7 entities/desk/queued"),
            Some(StepState::Queued { attempts: 0, .. })
        ));
        assert!(matches!(
            state("0.1.7 entities/desk/worker"),
            Some(StepState::InWorker { attempts: 1.., .. })
        ));
    }
}
