//! The variables that limit the concurrent attempts of a step. They need a store of level 3.
//!
//! | variable | meaning |
//! | --- | --- |
//! | `queued/KIND/STEP/TIME/KEY/ID-…` | the step with the idempotency key `ID` may wait for a permit or a worker |
//! | `permits/KIND/STEP/SLOT` | an attempt may be running. The value is the name of its host's lease |

use state::Version;

pub(crate) const QUEUED: &str = "queued/";
pub(crate) const PERMITS: &str = "permits/";

/// Returns the beginning of the names of a step below [`QUEUED`] or [`PERMITS`].
pub(crate) fn prefix_of(root: &str, kind: &str, step: &str) -> String {
    format!("{root}{kind}/{step}/")
}

/// Returns a new, unique name in a queue.
pub(crate) fn entry_name(queue: &str, time_ms: u64, key: &str, idempotency_key: &str) -> String {
    format!("{queue}{time_ms:020}/{key}/{idempotency_key}-{:?}", Version::fresh())
}

/// Returns the escaped key of the entity and the idempotency key in the name of an entry.
pub(crate) fn step_of(entry: &str) -> (&str, &str) {
    let mut parts = entry.split('/').skip(4);
    let (key, id) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    (key, id.split_once('-').map_or(id, |(id, _)| id))
}

/// Returns when an entry was added, in milliseconds since 1970.
pub(crate) fn time_ms_of(entry: &str) -> u64 {
    entry.split('/').nth(3).and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

/// Returns what stands for a kind in the reports about new entries of a step that needs workers.
pub(crate) fn topic(kind: &str, step: &str) -> String {
    format!("tepui:steps:{kind}:{step}")
}

pub(crate) fn permit_name(permits: &str, slot: u32) -> String {
    format!("{permits}{slot:04}")
}
