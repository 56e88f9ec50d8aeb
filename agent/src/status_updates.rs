//! Delivery of status updates to the master: in order, one at a time, resent until acknowledged.
//!
//! Each task has its own stream. The first unacknowledged update is sent, and resent with growing
//! pauses; the next one follows after its acknowledgement. Nothing is sent while no master is
//! connected. The rules are those of Apache Mesos (`src/slave/task_status_update_manager.cpp`).

use std::collections::VecDeque;

use api::agent::TaskOf;
use small_code::{SortedMap, SortedSet};
use types::{FrameworkId, TaskState, TaskStatus, UpdateId};

use crate::checkpoints::{Key, StreamRecord, encode};

/// First pause before an update is resent. Doubles each time.
pub(crate) const RETRY_MIN_MS: u64 = 10_000;
/// Maximum pause before an update is resent.
pub(crate) const RETRY_MAX_MS: u64 = 10 * 60_000;
/// Maximum number of pending updates of a task. Further ones are refused, and the executor resends
/// them.
pub(crate) const PENDING_MAX: usize = 1_000;
/// Number of update ids that are remembered for each task, to recognize duplicates.
const SEEN_MAX: usize = 2 * PENDING_MAX;

/// Streams of all tasks.
#[derive(Debug, Default)]
pub(crate) struct StatusUpdates {
    streams: SortedMap<TaskOf, Stream>,
    /// Times at which updates are resent.
    due: SortedSet<(u64, TaskOf)>,
    sending: bool,
    /// Keys of streams that have changed since the last write.
    changed: SortedSet<Key>,
}

#[derive(Debug, Default)]
struct Stream {
    pending: VecDeque<TaskStatus>,
    seen: VecDeque<UpdateId>,
    /// Pause after the last transmission of the first pending update.
    pause_ms: u64,
    due_ms: Option<u64>,
    /// True if a terminal update was accepted, so that no other can follow.
    ended: bool,
}

/// Result of accepting an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Taken {
    /// Accepted. The update will be delivered.
    Fresh,
    /// The same update was accepted before.
    Duplicate,
    /// Dropped, because the task has already ended.
    AfterEnd,
    /// Rejected, because too many updates are pending. The executor will resend it.
    Full,
}

/// An update to be sent to the master.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Forward {
    pub(crate) framework_id: FrameworkId,
    pub(crate) status: TaskStatus,
    pub(crate) latest: TaskState,
}

/// Result of an expected acknowledgement.
#[derive(Debug, PartialEq)]
pub(crate) struct Acknowledged {
    /// True if this was the last update of the task.
    pub(crate) ended: bool,
    /// Next update to send.
    pub(crate) next: Option<Forward>,
}

impl StatusUpdates {
    /// Adds an update, which must have an id. Returns the update to be sent at once, if there is
    /// one.
    pub(crate) fn update(
        &mut self,
        of: &TaskOf,
        status: TaskStatus,
        now_ms: u64,
    ) -> (Taken, Option<Forward>) {
        let stream = self.streams.entry(of.clone()).or_default();
        let update_id = status.update_id.expect("the caller gives every update an id");
        if stream.seen.contains(&update_id) {
            return (Taken::Duplicate, None);
        }
        if stream.ended {
            return (Taken::AfterEnd, None);
        }
        // Terminal updates are always accepted, so that no end of a task is lost.
        if stream.pending.len() >= PENDING_MAX && !status.state.is_terminal() {
            return (Taken::Full, None);
        }
        if stream.seen.len() >= SEEN_MAX {
            stream.seen.pop_front();
        }
        self.changed.insert(Key::Stream(of.clone()));
        stream.seen.push_back(update_id);
        stream.ended = status.state.is_terminal();
        stream.pending.push_back(status);
        let first = stream.pending.len() == 1;
        (Taken::Fresh, first.then(|| self.send(of, RETRY_MIN_MS, now_ms)).flatten())
    }

    /// Restores streams from their records. Nothing is sent until a master is connected.
    pub(crate) fn restored(records: Vec<StreamRecord>) -> StatusUpdates {
        let streams = records.into_iter().map(|record| {
            let stream = Stream {
                pending: record.pending.into(),
                seen: record.seen.into(),
                pause_ms: 0,
                due_ms: None,
                ended: record.ended,
            };
            (record.of, stream)
        });
        StatusUpdates { streams: streams.collect::<SortedMap<_, _>>(), ..StatusUpdates::default() }
    }

    /// Returns the keys of changed streams, and resets them.
    pub(crate) fn take_changed(&mut self) -> SortedSet<Key> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the record of a task's stream. `None`: nothing is pending.
    pub(crate) fn record_of(&self, of: &TaskOf) -> Option<Vec<u8>> {
        let stream = self.streams.get(of)?;
        Some(encode(&StreamRecord {
            of: of.clone(),
            pending: stream.pending.iter().cloned().collect(),
            seen: stream.seen.iter().copied().collect(),
            ended: stream.ended,
        }))
    }

    /// Returns whether an update was accepted before, so that it only has to be acknowledged again.
    pub(crate) fn is_known(&self, of: &TaskOf, update_id: UpdateId) -> bool {
        self.streams.get(of).is_some_and(|stream| stream.seen.contains(&update_id))
    }

    /// Returns whether a task has pending updates.
    pub(crate) fn has(&self, of: &TaskOf) -> bool {
        self.streams.contains_key(of)
    }

    /// Handles an acknowledgement of the framework. `None`: it is not for the update that was sent.
    pub(crate) fn acknowledge(
        &mut self,
        of: &TaskOf,
        update_id: UpdateId,
        now_ms: u64,
    ) -> Option<Acknowledged> {
        let stream = self.streams.get_mut(of)?;
        if stream.pending.front()?.update_id != Some(update_id) {
            return None;
        }
        let status = stream.pending.pop_front()?;
        self.changed.insert(Key::Stream(of.clone()));
        if let Some(due_ms) = stream.due_ms.take() {
            self.due.remove(&(due_ms, of.clone()));
        }
        if status.state.is_terminal() {
            self.streams.remove(of);
            return Some(Acknowledged { ended: true, next: None });
        }
        let next = self.send(of, RETRY_MIN_MS, now_ms);
        Some(Acknowledged { ended: false, next })
    }

    /// Returns the first unacknowledged update of a task.
    pub(crate) fn front(&self, of: &TaskOf) -> Option<&TaskStatus> {
        self.streams.get(of)?.pending.front()
    }

    /// Returns all tasks with unacknowledged updates.
    pub(crate) fn unacknowledged(&self) -> impl Iterator<Item = &TaskOf> {
        let waiting = self.streams.iter();
        let waiting = waiting.filter(|(_, stream)| !stream.pending.is_empty());
        waiting.map(|(of, _)| of)
    }

    /// Stops sending, because no master is connected.
    pub(crate) fn pause(&mut self) {
        self.sending = false;
        self.due.clear();
        for stream in self.streams.values_mut() {
            stream.due_ms = None;
        }
    }

    /// Starts sending again, and returns the first pending update of each task.
    pub(crate) fn resume(&mut self, now_ms: u64) -> Vec<Forward> {
        self.pause(); // resets the times for the previous master
        self.sending = true;
        let waiting = self.streams.iter().filter(|(_, stream)| !stream.pending.is_empty());
        let waiting: Vec<_> = waiting.map(|(of, _)| of.clone()).collect();
        waiting.iter().filter_map(|of| self.send(of, RETRY_MIN_MS, now_ms)).collect()
    }

    /// Returns the first pending update of each task of a framework that has reconnected.
    pub(crate) fn tell_again(&mut self, framework_id: &FrameworkId, now_ms: u64) -> Vec<Forward> {
        let waiting = self
            .streams
            .iter_mut()
            .filter(|(of, stream)| of.framework_id == *framework_id && !stream.pending.is_empty());
        let waiting = waiting.map(|(of, stream)| (of.clone(), stream.due_ms.take()));
        let waiting: Vec<_> = waiting.collect();
        let mut forwards = Vec::new();
        for (of, due_ms) in waiting {
            if let Some(due_ms) = due_ms {
                self.due.remove(&(due_ms, of.clone()));
            }
            forwards.extend(self.send(&of, RETRY_MIN_MS, now_ms));
        }
        forwards
    }

    /// Returns when the next update has to be resent.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        self.due.first().map(|(due_ms, _)| *due_ms)
    }

    /// Returns the updates that have to be resent now.
    pub(crate) fn due(&mut self, now_ms: u64) -> Vec<Forward> {
        let mut forwards = Vec::new();
        while self.next_due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            let Some((_, of)) = self.due.pop_first() else {
                break;
            };
            let pause_ms = self.streams.get(&of).map_or(0, |stream| stream.pause_ms);
            forwards.extend(self.send(&of, pause_ms.saturating_mul(2).min(RETRY_MAX_MS), now_ms));
        }
        forwards
    }

    /// Returns the final updates that still wait for the acknowledgement of an earlier one, if a
    /// master is connected.
    pub(crate) fn unsent_ends(&self) -> Vec<Forward> {
        let streams = self
            .streams
            .iter()
            .filter(|(_, stream)| self.sending && stream.ended && stream.pending.len() > 1);
        let ends = streams.filter_map(|(of, stream)| {
            let status = stream.pending.back()?.clone();
            Some(Forward { framework_id: of.framework_id.clone(), latest: status.state, status })
        });
        ends.collect()
    }

    /// Drops all updates of a framework that has ended.
    pub(crate) fn forget_framework(&mut self, framework_id: &FrameworkId) {
        let streams = std::mem::take(&mut self.streams);
        let (gone, rest): (SortedMap<_, _>, SortedMap<_, _>) =
            streams.into_iter().partition(|(of, _)| of.framework_id == *framework_id);
        self.streams = rest;
        self.changed.extend(gone.into_keys().map(Key::Stream));
        self.due.retain(|(_, of)| of.framework_id != *framework_id);
    }

    fn send(&mut self, of: &TaskOf, pause_ms: u64, now_ms: u64) -> Option<Forward> {
        if !self.sending {
            return None;
        }
        let stream = self.streams.get_mut(of)?;
        let status = stream.pending.front()?.clone();
        let latest = stream.pending.back()?.state;
        let due_ms = now_ms.saturating_add(pause_ms);
        (stream.pause_ms, stream.due_ms) = (pause_ms, Some(due_ms));
        self.due.insert((due_ms, of.clone()));
        Some(Forward { framework_id: of.framework_id.clone(), status, latest })
    }
}

#[cfg(test)]
mod tests;
