//! The trait for frameworks that run the items of one queue.

use serde::Serialize;
use serde::de::DeserializeOwned;
use state::Error as StateError;
use types::{Offer, TaskRequest};

use super::{WorkEvent, WorkItem, WorkQueue};
use crate::calls::Calls;
use crate::framework::{ExecutorMessage, Framework, Subscribed, TaskUpdate};
use crate::keeping::Kept;
use crate::post_mortem::FailedTask;
use crate::task::Task;

/// A framework that runs the items of one [`WorkQueue`]. All workers implement [`Framework`].
///
/// New frameworks are entities of the crate `durable`, or implement [`Framework`] [themselves](crate::work).
///
/// ```
/// use sdk::prelude::*;
/// use sdk::work::{WorkItem, WorkQueue, Worker};
///
/// /// Runs commands, and ends after the last one.
/// struct Batch { commands: Vec<String>, queue: WorkQueue<()> }
///
/// impl Worker for Batch {
///     type Work = ();
///     fn queue(&self) -> &WorkQueue<()> { &self.queue }
///     fn queue_mut(&mut self) -> &mut WorkQueue<()> { &mut self.queue }
///
///     fn on_started(&mut self, _: Kept, calls: &mut Calls) -> Result<(), StateError> {
///         for command in &self.commands { self.queue.add(command, (), calls); }
///         Ok(())
///     }
///
///     fn task(&self, item: &WorkItem<()>, _: &Offer) -> Option<Task> {
///         Some(Task::command(&item.id, &Resources::new().cpus(1.0)))
///     }
///
///     fn on_idle(&mut self, calls: &mut Calls) { calls.stop() }
/// }
///
/// let make = || Batch { commands: vec!["sleep 5".into(), "sleep 9".into()], queue: WorkQueue::new("batch") };
/// let mut stage = sdk::testing::Stage::new(1, make).agent("agent-1", Resources::new().cpus(1.0));
/// stage.run(std::time::Duration::from_secs(60));
/// assert!(stage.has_stopped() && stage.tasks().len() == 2);
/// ```
pub trait Worker: Send + Unpin + 'static {
    /// What an item does. It is stored.
    type Work: Serialize + DeserializeOwned + Send + Unpin + 'static;

    /// Returns the queue.
    fn queue(&self) -> &WorkQueue<Self::Work>;

    /// Returns the queue, to change it.
    fn queue_mut(&mut self) -> &mut WorkQueue<Self::Work>;

    /// Describes the task of an item that waits. Its resources are taken from the offer, which has only those that
    /// earlier tasks have left. If they are not enough, the item waits for another offer. `None`: it does not run on
    /// this agent.
    fn task(&self, item: &WorkItem<Self::Work>, offer: &Offer) -> Option<Task>;

    /// The scheduler has started, and the items of the queue are restored. Add the first ones here: an item that exists
    /// stays as it is. `kept` has the other values that the framework has [stored](Calls::store).
    ///
    /// # Errors
    /// The values cannot be decoded. This ends the framework.
    fn on_started(&mut self, _kept: Kept, _calls: &mut Calls) -> Result<(), StateError> {
        Ok(())
    }

    /// An item has started, failed or ended.
    fn on_event(&mut self, _event: WorkEvent, _calls: &mut Calls) {}

    /// All items have ended, or there are none. This is called after each turn until one is added.
    fn on_idle(&mut self, _calls: &mut Calls) {}

    /// An executor has sent a message. Messages are delivered at most once.
    fn on_executor_message(&mut self, _message: ExecutorMessage, _calls: &mut Calls) {}

    /// Returns the tasks that wait, so that the master offers room for these only: see [`WorkQueue::requests`] and
    /// [`Framework::requests`]. `None`: it offers whole agents.
    fn requests(&self) -> Option<Vec<TaskRequest>> {
        None
    }
}

/// Passes events to the worker.
fn tell<W: Worker>(worker: &mut W, events: Vec<WorkEvent>, calls: &mut Calls) {
    for event in events {
        worker.on_event(event, calls);
    }
}

impl<W: Worker> Framework for W {
    fn on_restored(&mut self, mut kept: Kept, calls: &mut Calls) -> Result<(), StateError> {
        self.queue_mut().on_restored(&mut kept, calls)?;
        self.on_started(kept, calls)
    }

    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        self.queue_mut().on_subscribed(calls);
    }

    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        Worker::requests(self)
    }

    fn demand(&self) -> Option<u64> {
        Some(self.queue().demand())
    }

    fn waits(&self, _: &Calls) -> Vec<String> {
        self.queue().waits()
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            let offers = [offer];
            let plan = self.queue().plan(&offers, calls, None, |item, _, left| {
                let task = self.task(item, left.first()?)?;
                Some((0, task))
            });
            self.queue_mut().carry_out(&offers, plan, calls);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let events = self.queue_mut().on_update(&update, calls);
        tell(self, events, calls);
    }

    fn explains_failures(&self) -> bool {
        true
    }

    fn on_failed(&mut self, failed: FailedTask, calls: &mut Calls) {
        let events = self.queue_mut().on_failed(&failed, calls);
        tell(self, events, calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        let events = self.queue_mut().on_timer(token, calls);
        tell(self, events, calls);
    }

    fn on_message(&mut self, message: ExecutorMessage, calls: &mut Calls) {
        self.on_executor_message(message, calls);
    }

    fn after_turn(&mut self, calls: &mut Calls) {
        if self.queue().open() == 0 {
            self.on_idle(calls);
        }
    }
}
