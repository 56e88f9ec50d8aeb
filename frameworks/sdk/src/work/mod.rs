//! Work items: tasks with retries that survive restarts of the framework. Pure.
//!
//! A [`WorkQueue`] runs each item as a task until it succeeds or its [`Policy`] gives up. It stores every change before
//! anything follows from it, and takes running tasks back after a restart.
//!
//! Write a new framework as an entity of the crate `durable`, whose tasks need no such queue. This module is for those
//! that need the trait [`Framework`](crate::Framework), like the [complete scheduler](crate::guide::complete).
//!
//! # Passing events to a queue
//! Each of these methods of the framework calls the queue's method of the same name: `on_restored`, `on_subscribed`,
//! `demand`, `on_offers`, `on_update` and `on_timer`. [`WorkQueue::waits`] and [`WorkQueue::on_failed`] are optional,
//! and explain waiting and failed items.
//!
//! # The earlier trait `Worker`
//! Existing frameworks with one queue may implement [`Worker`], which passes these events on:
//!
//! ```
//! use sdk::prelude::*;
//! use sdk::work::{WorkEvent, WorkItem, WorkQueue, Worker};
//!
//! struct Builds { queue: WorkQueue<String> }
//!
//! impl Worker for Builds {
//!     type Work = String;
//!     fn queue(&self) -> &WorkQueue<String> { &self.queue }
//!     fn queue_mut(&mut self) -> &mut WorkQueue<String> { &mut self.queue }
//!     fn task(&self, item: &WorkItem<String>, _: &Offer) -> Option<Task> {
//!         Some(Task::command(&item.work, &Resources::new().cpus(1.0)))
//!     }
//!     fn on_event(&mut self, event: WorkEvent, _: &mut Calls) { println!("{event}") }
//! }
//!
//! let mut stage = sdk::testing::Stage::new(1, || Builds { queue: WorkQueue::new("builds") })
//!     .agent("agent-1", Resources::new().cpus(2.0));
//! stage.visit(|builds, calls| builds.queue.add("any text: ü/1", "sleep 5".to_owned(), calls));
//! assert!(stage.until(std::time::Duration::from_secs(60), |builds| builds.queue.open() == 0));
//! ```
//!
//! # Restarts and failovers
//! The id of a task consists of the queue, the item and the attempt, and is stored before the launch. So after a crash
//! the queue asks for exactly the tasks that may run. Tasks of items that were removed, or of attempts that were given
//! up, are killed when they appear.
//!
//! # Several queues
//! A framework can have several queues with different names, and other tasks beside them. All queues get the same
//! offers, and use what the others have left. [`Calls::left_of`](crate::Calls::left_of) returns the rest.

mod event;
mod ids;
mod item;
mod keeping_room;
mod launch;
mod order;
mod requests;
mod rollout;
mod running;
#[cfg(test)]
mod tests;
mod timers;
mod waits;
mod worker;

use std::cmp::Reverse;
use std::collections::HashMap;

use small_code::{SortedMap, SortedSet};
use types::TaskId;

use keeping_room::{KeptAgents, Occupants};
use waits::Unplaced;

pub use event::WorkEvent;
pub use item::{Ended, Launch, Policy, WorkItem, WorkState};
pub use order::DependencyError;
pub use timers::Timers;
pub use worker::Worker;

/// Rank of an item in the queue: the most urgent first, then the oldest.
type Rank = (Reverse<i32>, u64);

/// The first possible rank.
const FIRST: Rank = (Reverse(i32::MAX), 0);

/// A set of work items with their tasks. `T` says what an item does, and is stored.
#[derive(Debug)]
pub struct WorkQueue<T> {
    name: String,
    policy: Policy,
    /// Items by number, the oldest first.
    items: SortedMap<u64, WorkItem<T>>,
    numbers: HashMap<String, u64>,
    /// Last number that was assigned. Numbers are not used again, so that task ids are unique.
    last: u64,
    /// Items that wait for an offer.
    waiting: SortedSet<Rank>,
    /// Items that come after others, by the number of the other one.
    followers: HashMap<u64, Vec<u64>>,
    priority: fn(&T) -> i32,
    /// True if the results of executors are stored with their items.
    keeps_results: bool,
    /// Number of items that have not ended.
    open: u64,
    /// First item to try on the next offer, if the last one had too many.
    from: Rank,
    unplaced: Unplaced,
    occupants: Occupants,
    kept: KeptAgents,
    timers: Timers<u64>,
}

impl<T> WorkQueue<T> {
    /// Creates an empty queue. Its name is part of task ids and of the names of stored values: never change it.
    pub fn new(name: impl Into<String>) -> WorkQueue<T> {
        let name = name.into();
        WorkQueue {
            timers: Timers::new(ids::token(&name)),
            name,
            policy: Policy::default(),
            items: SortedMap::new(),
            numbers: HashMap::new(),
            last: 0,
            waiting: SortedSet::new(),
            followers: HashMap::new(),
            priority: |_| 0,
            keeps_results: false,
            open: 0,
            from: FIRST,
            unplaced: Unplaced::default(),
            occupants: Occupants::default(),
            kept: KeptAgents::new(),
        }
    }

    /// Sets the policy for items without one of their own.
    #[must_use]
    pub fn policy(mut self, policy: Policy) -> WorkQueue<T> {
        self.policy = policy;
        self
    }

    /// Stores what executors return with their items, in [`Ended::data`]. By default, only [`WorkEvent::Ended`] has it.
    #[must_use]
    pub fn keep_results(mut self) -> WorkQueue<T> {
        self.keeps_results = true;
        self
    }

    /// Returns an item.
    pub fn get(&self, id: &str) -> Option<&WorkItem<T>> {
        self.items.get(self.numbers.get(id)?)
    }

    /// Returns all items, the oldest first.
    pub fn items(&self) -> impl Iterator<Item = &WorkItem<T>> {
        self.items.values()
    }

    /// Returns the number of items that have not ended.
    pub fn open(&self) -> u64 {
        self.open
    }

    /// Returns the id of an item's current task. `None`: it has none.
    pub fn task_id(&self, id: &str) -> Option<TaskId> {
        let number = *self.numbers.get(id)?;
        let item = self.items.get(&number)?;
        item.launch().map(|_| self.task_of(number, item))
    }

    /// Returns the item that a task belongs to, also if its attempt has ended.
    pub fn of_task(&self, task_id: &TaskId) -> Option<&WorkItem<T>> {
        let (number, _) = ids::parse(&self.name, task_id)?;
        self.items.get(&number)
    }

    fn task_of(&self, number: u64, item: &WorkItem<T>) -> TaskId {
        ids::task_id(&self.name, number, item.progress.attempt, &item.id)
    }
}
