//! Facts about a store and the work that waits in it.

use serde::{Deserialize, Serialize};

use crate::Code;

/// The answer of a replica to `GET /`. Earlier releases send and read only the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreReport {
    /// Condition of the store.
    #[serde(flatten)]
    pub state: StoreState,
    /// `None`: the replica has not counted the waiting work in time, or has an earlier version.
    #[serde(default)]
    pub backlog: Option<Backlog>,
    /// Estimated size of the idempotency keys with their replies, in bytes. `None`: they were not counted.
    #[serde(default)]
    pub reply_bytes: Option<u64>,
}

impl StoreReport {
    /// Creates a report.
    pub fn new(state: StoreState, backlog: Option<Backlog>) -> StoreReport {
        StoreReport { state, backlog, reply_bytes: None }
    }

    /// Sets [`reply_bytes`](StoreReport::reply_bytes).
    #[must_use]
    pub fn with_reply_bytes(self, reply_bytes: Option<u64>) -> StoreReport {
        StoreReport { reply_bytes, ..self }
    }

    /// Like [`StoreState::usage`], with the share of idempotency keys.
    pub fn usage(&self) -> Option<String> {
        let keys = self.reply_bytes.filter(|bytes| *bytes > 0);
        let keys = keys.map(|bytes| format!(" and {} of idempotency keys", size(bytes)));
        Some(format!("{}{}", self.state.usage()?, keys.unwrap_or_default()))
    }

    /// Returns the sizes and the remedy if idempotency keys are a quarter of the data, and twice as many would not fit.
    ///
    /// Stored keys cannot be removed early, so this applies long before the store is nearly full. At a steady rate,
    /// the remaining room lasts as long as the keys took to reach this size.
    pub fn excess_of_keys(&self) -> Option<String> {
        let StoreState::Serving { bytes, limit, .. } = self.state else { return None };
        let (keys, limit) = self.reply_bytes.zip(limit)?;
        let free = limit.saturating_sub(bytes);
        (keys >= free && keys >= bytes / 4).then(|| {
            format!(
                "they take {} of {} with their replies, and {} are free. Shorten their lifetime with \
                 `const NAMED_REPLIES: Duration` in the entity (default: a day), or `REPLIES` for calls from Rust \
                 without a key (2 minutes, or 10 with `entity!`). Stored keys keep their lifetime: for room now, run \
                 `tepui actors deploy` with a larger --store-size",
                size(keys),
                size(limit),
                size(free)
            )
        })
    }
}

/// The posts, reminders and starts of entities that have failed, or are overdue by a minute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Backlog {
    /// Number of items that have failed.
    pub failed: u32,
    /// Number of other items that are overdue. The posts between two entities count as one.
    pub overdue: u32,
    /// Age of the oldest item in milliseconds. `None`: no item has a known age.
    pub oldest_ms: Option<u64>,
    /// True if counting has stopped at its limit.
    pub has_more: bool,
}

impl Backlog {
    /// Returns the code and the text of the problem of a program. `None`: it has none.
    pub(crate) fn trouble(&self, name: &str) -> Option<(Code, String)> {
        let (code, counts) = match (self.failed, self.overdue) {
            (0, 0) => return None,
            (0, overdue) => (Code::WorkOverdue, format!("{overdue} overdue")),
            (failed, 0) => (Code::WorkFailed, format!("{failed} failed")),
            (failed, overdue) => {
                (Code::WorkFailed, format!("{failed} failed and {overdue} overdue"))
            }
        };
        let at_least = if self.has_more { "at least " } else { "" };
        let oldest = self.oldest_ms.map(|ms| format!(", for up to {}", age(ms)));
        let text = format!(
            "posts, timers or starts of entities wait in {name}: {at_least}{counts}{}. `tepui actors show {name} \
             --waiting` lists them",
            oldest.unwrap_or_default()
        );
        Some((code, text))
    }
}

/// The state of a store, as its replicas or hosts report it over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "condition", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StoreState {
    /// The store works. Sizes are in bytes.
    Serving {
        /// Size of the data.
        bytes: u64,
        /// `None`: no limit.
        limit: Option<u64>,
        /// Size of the posts that wait or have failed.
        mail_bytes: u64,
        /// True if the data or the posts are near their limit.
        is_nearly_full: bool,
    },
    /// No replica has data.
    Blank,
    /// More than half of the replicas have lost their data.
    MajorityLost,
    /// No leader answers.
    #[serde(other)]
    Unavailable,
}

impl StoreState {
    /// Describes how full the store is. `None`: it does not serve.
    pub fn usage(&self) -> Option<String> {
        let StoreState::Serving { bytes, limit, mail_bytes, .. } = *self else {
            return None;
        };
        let of_limit = limit
            .filter(|limit| *limit > 0)
            .map(|limit| format!(" of {} ({} %)", size(limit), bytes.saturating_mul(100) / limit));
        Some(format!(
            "{}{}, with {} of posts",
            size(bytes),
            of_limit.unwrap_or_default(),
            size(mail_bytes)
        ))
    }

    /// Says what is wrong with the store of a program, and what to do. `None`: nothing is.
    pub fn trouble(&self, name: &str, group: &str) -> Option<String> {
        Some(match self {
            StoreState::Serving { is_nearly_full: false, .. } => return None,
            StoreState::Serving { .. } => format!(
                "the store of {name} is nearly full: {}. Posts may take a quarter. Delete entities, resolve the failed \
                 posts in `tepui actors show {name}`, or run `tepui actors deploy` with a larger --store-size",
                self.usage()?
            ),
            StoreState::Blank => format!(
                "the store of {name} has lost its data: run `tepui actors restore {name} FILE` with a backup, or \
                 `tepui actors restore {name} --empty`"
            ),
            StoreState::MajorityLost => format!(
                "more than half of the replicas of {name} have lost their data. `tepui actors restore {name} \
                 --from-remaining` continues with the others, which may lack the last confirmed events"
            ),
            StoreState::Unavailable => format!(
                "the store of {name} does not answer: its replicas have no leader. More than half of them must run \
                 with their data, or all for `tepui actors restore`. If they do, their machines are overloaded or \
                 cannot reach each other. `tepui services show {group}/store` says what they wait for"
            ),
        })
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
    }
}

fn age(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..60 => format!("{seconds}s"),
        seconds @ 60..3_600 => format!("{}m", seconds / 60),
        seconds @ 3_600..86_400 => format!("{}h", seconds / 3_600),
        seconds => format!("{}d", seconds / 86_400),
    }
}
