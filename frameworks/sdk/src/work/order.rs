//! Order between items: the urgent ones first, and some only after the success of others.

#[cfg(test)]
mod tests;

use types::{Resources, TaskRequest};

use super::launch::TRIED_MAX;
use super::{Ended, WorkEvent, WorkItem, WorkQueue, WorkState};
use crate::attempt::Verdict;
use crate::calls::Calls;
use crate::requests::merge_requests;

/// Maximum length of an item's id in the name of a request, in characters.
const NAME_MAX: usize = 60;

/// The reason why an item cannot start after another one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DependencyError {
    /// The other item is not in the queue.
    #[error("the item {0:?} is not in the queue: add it before those that come after it")]
    Unknown(String),
    /// The other item has ended without success.
    #[error("the item {0:?} has ended without success: restart it first")]
    Failed(String),
}

impl<T> WorkQueue<T> {
    /// Sets the function that says how urgent an item is. The one with the highest number starts first, and the oldest
    /// of equal ones. By default, all are equal.
    ///
    /// Later items use room that is too small for an earlier one. Once only such items are in its way, up to three
    /// agents get no further ones, until it has started or they have run for 30 minutes, or longer if it has waited
    /// longer. For offers that answer [`requests`](WorkQueue::requests), the master keeps the agents.
    #[must_use]
    pub fn priority(mut self, priority: fn(&T) -> i32) -> WorkQueue<T> {
        self.priority = priority;
        self
    }

    /// Returns the items that have to succeed before this one: see [`add_after`](WorkQueue::add_after). Removed ones
    /// are missing.
    pub fn dependencies(&self, id: &str) -> impl Iterator<Item = &WorkItem<T>> {
        let item = self.get(id).into_iter();
        let others = item.flat_map(|item| &item.after);
        others.filter_map(|number| self.items.get(number))
    }

    /// Returns requests for the items that wait, the most urgent first, for
    /// [`Framework::requests`](crate::Framework::requests) or [`Worker::requests`](super::Worker::requests). `need`
    /// returns the resources for the task of an item. Not for tasks with an executor: the offers would have no room for
    /// it.
    pub fn requests(&self, need: impl Fn(&WorkItem<T>) -> Resources) -> Vec<TaskRequest> {
        let request = |item: &WorkItem<T>| {
            let name: String = item.id.chars().take(NAME_MAX).collect();
            TaskRequest::new(name, need(item), 1)
        };
        let ready = self.waiting.iter().take(TRIED_MAX);
        let ready = ready.filter_map(|(_, number)| self.items.get(number));
        let held = self.held().take(TRIED_MAX).map(|(item, other)| TaskRequest {
            waits_for: Some(format!("{} to succeed", other.id)),
            ..request(item)
        });
        merge_requests(ready.map(request).chain(held).collect())
    }

    /// Returns the items that wait for others, each with one that has not succeeded.
    pub(super) fn held(&self) -> impl Iterator<Item = (&WorkItem<T>, &WorkItem<T>)> {
        let items = (!self.followers.is_empty()).then(|| self.items.values());
        let waiting = items.into_iter().flatten().filter(|item| item.is_waiting());
        waiting.filter_map(|item| Some((item, self.items.get(&item.held_by?)?)))
    }

    /// Returns whether an item has succeeded, or was removed.
    pub(super) fn has_succeeded(&self, number: u64) -> bool {
        let Some(item) = self.items.get(&number) else {
            return true;
        };
        item.ended().is_some_and(Ended::is_success)
    }

    pub(super) fn has_ended(&self, number: u64) -> bool {
        let item = self.items.get(&number);
        item.is_some_and(|item| item.ended().is_some())
    }

    /// Adds an item to the tables. It does not wait for an offer yet.
    pub(super) fn insert_item(&mut self, number: u64, item: WorkItem<T>) {
        for other in &item.after {
            self.followers.entry(*other).or_default().push(number);
        }
        self.numbers.insert(item.id.clone(), number);
        self.items.insert(number, item);
    }

    /// Has an item wait for an offer, unless others have to succeed first.
    pub(super) fn enqueue(&mut self, number: u64, calls: &Calls) {
        let Some(item) = self.items.get(&number) else {
            return;
        };
        // The last one, because items usually end in the order in which they were added.
        let mut others = item.after.iter().rev();
        let held_by = others.find(|other| !self.has_succeeded(**other)).copied();
        let rank = item.rank(number);
        let is_new = held_by.is_none() && self.waiting.insert(rank);
        if let Some(item) = self.items.get_mut(&number) {
            item.held_by = held_by;
            if is_new {
                item.since_ms = calls.steady_ms();
            }
        }
    }

    /// Returns whether the item waited for an offer. It no longer does.
    pub(super) fn dequeue(&mut self, number: u64) -> bool {
        let rank = self.items.get(&number).map(|item| item.rank(number));
        rank.is_some_and(|rank| self.waiting.remove(&rank))
    }

    /// Forgets the order of a removed item.
    pub(super) fn forget_order(&mut self, number: u64, after: &[u64], calls: &Calls) {
        for other in after {
            if let Some(followers) = self.followers.get_mut(other) {
                followers.retain(|follower| *follower != number);
            }
        }
        for follower in self.followers.remove(&number).unwrap_or_default() {
            if self.is_held_by(follower, number) {
                self.enqueue(follower, calls);
            }
        }
    }

    fn is_held_by(&self, number: u64, other: u64) -> bool {
        let item = self.items.get(&number).filter(|item| item.is_waiting());
        item.is_some_and(|item| item.held_by == Some(other))
    }

    /// Holds back the items that come after one that has to succeed again.
    pub(super) fn hold_followers(&mut self, number: u64) {
        for follower in self.followers.get(&number).cloned().unwrap_or_default() {
            if self.dequeue(follower)
                && let Some(item) = self.items.get_mut(&follower)
            {
                item.held_by = Some(number);
            }
        }
    }

    /// Returns the items that have ended only because this one had no success, and that no other failure holds back.
    pub(super) fn cancelled_by(&self, number: u64) -> Vec<u64> {
        let has_failed = |other: &u64| self.has_ended(*other) && !self.has_succeeded(*other);
        let is_cancelled = |follower: &u64| {
            self.items.get(follower).is_some_and(|item| {
                item.ended().is_some_and(is_because_of_other) && !item.after.iter().any(has_failed)
            })
        };
        let followers = self.followers.get(&number).into_iter().flatten();
        followers.copied().filter(is_cancelled).collect()
    }

    /// Ends an item. Those that come after it can start now, or end too.
    pub(super) fn end(&mut self, number: u64, result: Ended, calls: &mut Calls) -> Vec<WorkEvent> {
        let (mut events, mut next) = (Vec::new(), vec![(number, result)]);
        while let Some((number, result)) = next.pop() {
            let has_succeeded = result.is_success();
            let Some(id) = self.end_one(number, &result, calls) else {
                continue;
            };
            for follower in self.followers.get(&number).cloned().unwrap_or_default() {
                if has_succeeded {
                    if self.is_held_by(follower, number) {
                        self.enqueue(follower, calls);
                    }
                } else if self.items.get(&follower).is_some_and(WorkItem::is_idle) {
                    next.push((follower, because_of(&id, calls)));
                }
            }
            events.push(WorkEvent::Ended { id, result });
        }
        events
    }

    /// Stores the end of an item, and returns its id. `None`: it has ended before.
    fn end_one(&mut self, number: u64, result: &Ended, calls: &mut Calls) -> Option<String> {
        self.dequeue(number);
        let keeps_results = self.keeps_results;
        let item = self.items.get_mut(&number)?;
        if item.ended().is_some() {
            return None;
        }
        let data = if keeps_results { result.data.clone() } else { Vec::new() };
        let kept = Ended {
            verdict: result.verdict,
            code: result.code,
            reason: result.reason.clone(),
            at_ms: result.at_ms,
            data,
            agent_id: result.agent_id.clone(),
            hostname: result.hostname.clone(),
        };
        item.progress.state = WorkState::Ended(Box::new(kept));
        let id = item.id.clone();
        self.open -= 1;
        self.store(number, calls);
        Some(id)
    }
}

/// The end of an item that comes after one without success.
fn because_of(other: &str, calls: &Calls) -> Ended {
    let reason = format!("{other} has not succeeded");
    Ended::new(Verdict::Failed, Some(reason), calls.now_ms())
}

/// Returns whether an end is one of [`because_of`]: a failure without a task.
fn is_because_of_other(ended: &Ended) -> bool {
    ended.verdict == Verdict::Failed && ended.agent_id.is_none() && ended.code.is_none()
}
