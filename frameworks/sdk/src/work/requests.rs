//! Changes that the framework makes to its items.

use std::time::Duration;

use serde::Serialize;

use super::item::{Kill, Progress};
use super::{DependencyError, Ended, Policy, WorkEvent, WorkItem, WorkQueue, WorkState, ids};
use crate::attempt::Verdict;
use crate::calls::Calls;

/// The stored part of an item that seldom changes.
#[derive(Serialize)]
struct Record<'a, T> {
    id: &'a str,
    work: &'a T,
    policy: Option<Policy>,
    #[serde(skip_serializing_if = "<[u64]>::is_empty")]
    after: &'a [u64],
}

impl<T: Serialize> WorkQueue<T> {
    /// Adds an item. Returns false if there is one with this id already, which stays as it is.
    pub fn add(&mut self, id: impl Into<String>, work: T, calls: &mut Calls) -> bool {
        self.insert(id.into(), work, None, Vec::new(), calls)
    }

    /// [`add`](WorkQueue::add) for an item that starts when these others have succeeded: see
    /// [`dependencies`](WorkQueue::dependencies). If one of them ends without success, this one does too.
    ///
    /// # Errors
    /// One of the others is not in the queue, or has ended without success.
    pub fn add_after(
        &mut self,
        id: impl Into<String>,
        work: T,
        others: impl IntoIterator<Item: AsRef<str>>,
        calls: &mut Calls,
    ) -> Result<bool, DependencyError> {
        let id = id.into();
        if self.numbers.contains_key(&id) {
            return Ok(false);
        }
        let mut after = Vec::new();
        for other in others {
            let other = other.as_ref();
            let number = self.numbers.get(other).copied();
            let number = number.ok_or_else(|| DependencyError::Unknown(other.to_owned()))?;
            if self.has_ended(number) && !self.has_succeeded(number) {
                return Err(DependencyError::Failed(other.to_owned()));
            }
            after.push(number);
        }
        Ok(self.insert(id, work, None, after, calls))
    }

    /// [`add`](WorkQueue::add) with a policy for this item.
    pub fn add_with(
        &mut self,
        id: impl Into<String>,
        work: T,
        policy: Policy,
        calls: &mut Calls,
    ) -> bool {
        self.insert(id.into(), work, Some(policy), Vec::new(), calls)
    }

    /// Adds an item under a new id, which is a number, and returns the id.
    pub fn push(&mut self, work: T, calls: &mut Calls) -> String {
        while self.numbers.contains_key(&(self.last + 1).to_string()) {
            self.last += 1;
        }
        let id = (self.last + 1).to_string();
        self.insert(id.clone(), work, None, Vec::new(), calls);
        id
    }

    fn insert(
        &mut self,
        id: String,
        work: T,
        policy: Option<Policy>,
        after: Vec<u64>,
        calls: &mut Calls,
    ) -> bool {
        if self.numbers.contains_key(&id) {
            return false;
        }
        self.last += 1;
        let number = self.last;
        let item = WorkItem {
            priority: (self.priority)(&work),
            id,
            work,
            policy,
            after,
            held_by: None,
            since_ms: 0,
            progress: Progress::default(),
        };
        self.insert_item(number, item);
        self.open += 1;
        self.store_record(number, calls);
        self.enqueue(number, calls);
        true
    }

    /// Changes what an item does, from its next attempt on. Returns false if there is no such item.
    pub fn change(&mut self, id: &str, change: impl FnOnce(&mut T), calls: &mut Calls) -> bool {
        let Some(number) = self.numbers.get(id).copied() else {
            return false;
        };
        let waited = self.dequeue(number);
        if let Some(item) = self.items.get_mut(&number) {
            change(&mut item.work);
            item.priority = (self.priority)(&item.work);
            if waited {
                self.waiting.insert(item.rank(number));
            }
        }
        self.store_record(number, calls);
        true
    }

    fn store_record(&self, number: u64, calls: &mut Calls) {
        if let Some(item) = self.items.get(&number) {
            let record =
                Record { id: &item.id, work: &item.work, policy: item.policy, after: &item.after };
            calls.store(ids::variable_of(&self.name, "item", number), &record);
        }
    }
}

impl<T> WorkQueue<T> {
    /// Kills an item. If its task has been launched, the item ends when the agent has reported the end of the task.
    /// Otherwise it ends at once.
    pub fn kill(&mut self, id: &str, calls: &mut Calls) -> Vec<WorkEvent> {
        self.kill_within(id, None, calls)
    }

    /// [`kill`](WorkQueue::kill) with the time between SIGTERM and SIGKILL.
    pub fn kill_with_grace(
        &mut self,
        id: &str,
        grace: Duration,
        calls: &mut Calls,
    ) -> Vec<WorkEvent> {
        self.kill_within(id, Some(grace), calls)
    }

    fn kill_within(
        &mut self,
        id: &str,
        grace: Option<Duration>,
        calls: &mut Calls,
    ) -> Vec<WorkEvent> {
        let number = self.numbers.get(id).copied();
        let item = number.and_then(|number| self.items.get_mut(&number));
        let Some((number, item)) = number.zip(item) else {
            return Vec::new();
        };
        match &mut item.progress.state {
            WorkState::Ended(_) => Vec::new(),
            WorkState::Launched(launch) => {
                launch.kill = Some(Kill { grace });
                self.store(number, calls);
                self.send_kill(number, calls);
                Vec::new()
            }
            WorkState::Waiting | WorkState::Retrying(_) => {
                let reason = Some("killed before it started".to_owned());
                let ended = Ended::new(Verdict::Killed, reason, calls.now_ms());
                self.end(number, ended, calls)
            }
        }
    }

    /// Starts an item again that has ended, for example because its result was lost. Failures before that no longer
    /// count. Its [dependencies](WorkQueue::dependencies) start again too if they have failed. Items that come after it
    /// wait again, also those that have ended with it, unless they have been launched, were killed, or also come after
    /// another item that has failed. Returns false if it has not ended, or does not exist.
    pub fn restart(&mut self, id: &str, calls: &mut Calls) -> bool {
        let number = self.numbers.get(id).copied();
        let mut next: Vec<u64> = number.into_iter().collect();
        let mut restarted = Vec::new();
        while let Some(number) = next.pop() {
            let item = self.items.get_mut(&number);
            let Some(item) = item.filter(|item| item.ended().is_some()) else {
                continue;
            };
            item.progress = Progress { attempt: item.progress.attempt + 1, ..Progress::default() };
            let dependencies = item.after.clone().into_iter();
            next.extend(dependencies.filter(|other| !self.has_succeeded(*other)));
            next.extend(self.cancelled_by(number));
            self.hold_followers(number);
            self.open += 1;
            self.store(number, calls);
            restarted.push(number);
        }
        for number in &restarted {
            self.enqueue(*number, calls);
        }
        !restarted.is_empty()
    }

    /// Removes an item, and returns what it did. Its task is killed if it has not ended. Other items no longer wait for
    /// it.
    pub fn remove(&mut self, id: &str, calls: &mut Calls) -> Option<T> {
        let number = self.numbers.remove(id)?;
        self.send_kill(number, calls);
        self.dequeue(number);
        self.vacate(number);
        let item = self.items.remove(&number)?;
        self.forget_order(number, &item.after, calls);
        self.open -= u64::from(item.ended().is_none());
        if number == self.last {
            calls.store(ids::variable(&self.name, "last"), &self.last);
        }
        calls.expunge(ids::variable_of(&self.name, "item", number));
        if item.progress != Progress::default() {
            calls.expunge(ids::variable_of(&self.name, "progress", number));
        }
        Some(item.work)
    }
}
