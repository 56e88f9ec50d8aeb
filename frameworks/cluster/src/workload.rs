//! A framework that puts load on the cluster: many short tasks of different kinds, repeated until
//! each item of work has been completed once.
//!
//! Its state survives a crash of its host, as if it were in a database: the next instance continues
//! with it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use sdk::prelude::*;

/// Default time that a task may be unreachable before it is replaced.
const PATIENCE: Duration = Duration::from_secs(45);
/// After this number of tries an item gets a command that succeeds.
const WILD_TRIES: u32 = 3;
/// Maximum number of tasks launched on one offer.
const LAUNCHES_MAX: u64 = 4;
/// Timer tokens from this value on kill a task. Lower ones check an unreachable item.
const KILL: u64 = 1 << 32;

/// The state of the framework. Cloning returns another handle to the same state.
#[derive(Clone)]
pub struct Workload(Arc<Mutex<WorkloadState>>);

struct WorkloadState {
    rng: StdRng,
    items: Vec<Item>,
    /// The item that each task belongs to.
    tasks: BTreeMap<TaskId, usize>,
    /// Tasks whose final state is unknown.
    open: BTreeSet<TaskId>,
    need: Resources,
    /// Maximum duration of a command, in seconds.
    longest: u64,
    patience: Duration,
    wild: bool,
    stop: bool,
}

#[derive(Debug, Default)]
struct Item {
    tries: u32,
    state: State,
    /// Tasks of this item that finished successfully.
    finished: BTreeSet<TaskId>,
}

#[derive(Debug, Default, PartialEq)]
enum State {
    #[default]
    Waiting,
    /// The task was launched, and is not known to be unreachable.
    Running(TaskId),
    OutOfSight(TaskId),
    Done,
}

impl Workload {
    /// Creates a workload with `items` items, determined by `seed`. Commands vary and take up to 20
    /// s, some are killed, and some offers are declined.
    pub fn new(items: usize, seed: u64) -> Workload {
        Workload(Arc::new(Mutex::new(WorkloadState {
            rng: StdRng::seed_from_u64(seed),
            items: std::iter::repeat_with(Item::default).take(items).collect(),
            tasks: BTreeMap::new(),
            open: BTreeSet::new(),
            need: Resources::new().cpus(0.5).mem_mib(64),
            longest: 20,
            patience: PATIENCE,
            wild: true,
            stop: false,
        })))
    }

    /// Creates a workload in which every command is `sleep seconds`, no task is killed, and every
    /// suitable offer is used.
    pub fn steady(items: usize, seconds: u64) -> Workload {
        let storm = Workload::new(items, 0);
        let mut work = storm.work();
        (work.wild, work.longest) = (false, seconds);
        drop(work);
        storm
    }

    /// Sets the resources of each task (default: 0.5 CPUs and 64 MiB).
    #[must_use]
    pub fn needing(self, need: Resources) -> Workload {
        self.work().need = need;
        self
    }

    /// Sets how long a task may be unreachable before it is replaced (default: 45 s).
    #[must_use]
    pub fn patient(self, patience: Duration) -> Workload {
        self.work().patience = patience;
        self
    }

    /// Stops the framework when all items are complete.
    #[must_use]
    pub fn then_stop(self) -> Workload {
        self.work().stop = true;
        self
    }

    /// Returns a function that creates a framework with this state each time its host starts.
    pub fn scheduler(&self) -> impl Fn() -> Workload + use<> {
        let storm = self.clone();
        move || storm.clone()
    }

    /// Returns whether all items are complete.
    pub fn is_done(&self) -> bool {
        self.work().is_done()
    }

    /// Returns the number of complete items.
    pub fn done(&self) -> usize {
        self.work().items.iter().filter(|item| item.state == State::Done).count()
    }

    /// Returns the number of tasks that completed an item again, after they had been unreachable
    /// and replaced.
    pub fn surplus(&self) -> usize {
        let work = self.work();
        work.items.iter().map(|item| item.finished.len().saturating_sub(1)).sum()
    }

    fn work(&self) -> MutexGuard<'_, WorkloadState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WorkloadState {
    fn is_done(&self) -> bool {
        self.items.iter().all(|item| item.state == State::Done)
    }

    fn has_waiting(&self) -> bool {
        self.items.iter().any(|item| item.state == State::Waiting)
    }

    fn command(&mut self, tries: u32) -> String {
        let longest = self.longest;
        if !self.wild {
            return format!("sleep {longest}");
        }
        let seconds = self.rng.random_range(0..=longest);
        match self.rng.random_range(0..10) {
            0 if tries < WILD_TRIES => format!("sleep {}; crash", seconds / 4),
            1 if tries < WILD_TRIES => "false".to_owned(),
            2 if tries < WILD_TRIES => format!("sleep {}; exit 3", seconds / 4),
            3 => "true".to_owned(),
            _ => format!("sleep {seconds}"),
        }
    }

    /// Launches waiting items on an offer, as many as fit. Some offers are declined at random.
    fn use_offer(&mut self, offer: &Offer, calls: &mut Calls) {
        if self.wild && self.rng.random_bool(0.1) {
            let refuse = Duration::from_secs(self.rng.random_range(0..10));
            return calls.decline_for(offer, refuse);
        }
        let mut room = offer.resources.count(&self.need).min(LAUNCHES_MAX as u32);
        let mut tasks = Vec::new();
        for index in 0..self.items.len() {
            if room == 0 {
                break;
            }
            if self.items[index].state != State::Waiting {
                continue;
            }
            room -= 1;
            self.items[index].tries += 1;
            let tries = self.items[index].tries;
            let line = self.command(tries);
            let task_id = TaskId::new(format!("item-{index}-try-{tries}")).expect("a short text");
            self.items[index].state = State::Running(task_id.clone());
            self.tasks.insert(task_id.clone(), index);
            self.open.insert(task_id.clone());
            tasks.push(Task::command(line, &self.need).id(task_id));
            if self.wild && tries < WILD_TRIES && self.rng.random_bool(0.1) {
                let after = Duration::from_millis(self.rng.random_range(0..10_000));
                calls.after(after, KILL + index as u64);
            }
        }
        calls.accept(offer, tasks);
    }

    fn updated(&mut self, update: &TaskUpdate, calls: &mut Calls) {
        let task = &update.task_id;
        if update.state.is_terminal() {
            self.open.remove(task);
        }
        let Some(index) = self.tasks.get(task).copied() else {
            return; // launched by an instance that crashed before recording it
        };
        let item = &mut self.items[index];
        let ours = matches!(&item.state, State::Running(id) | State::OutOfSight(id) if id == task);
        match update.state {
            TaskState::Finished => {
                item.finished.insert(task.clone());
                if let State::Running(other) | State::OutOfSight(other) = &item.state
                    && other != task
                {
                    calls.kill(other); // it was replaced by this task
                }
                item.state = State::Done;
            }
            state if state.is_terminal() && ours => {
                item.state = State::Waiting;
                calls.revive();
            }
            TaskState::Unreachable | TaskState::Unknown if ours => {
                item.state = State::OutOfSight(task.clone());
                calls.after(self.patience, index as u64);
            }
            state if ours && !state.is_terminal() => item.state = State::Running(task.clone()),
            // A replaced task is reachable again.
            state if !state.is_terminal() => calls.kill(task),
            _ => {}
        }
        self.rest_or_stop(calls);
    }

    fn rest_or_stop(&self, calls: &mut Calls) {
        if self.is_done() && self.stop {
            calls.stop();
        } else if !self.has_waiting() {
            calls.suppress();
        }
    }
}

impl Framework for Workload {
    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        let mut work = self.work();
        for index in 0..work.items.len() {
            if matches!(work.items[index].state, State::OutOfSight(_)) {
                calls.after(work.patience, index as u64); // the timers of the previous instance are lost
            }
        }
        if !work.open.is_empty() {
            calls.reconcile(work.open.iter().cloned()); // includes replaced tasks
        }
        if work.has_waiting() {
            calls.revive();
        }
        let work = &mut *work;
        work.rest_or_stop(calls);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let mut work = self.work();
        for offer in offers {
            work.use_offer(&offer, calls);
        }
        work.rest_or_stop(calls);
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        self.work().updated(&update, calls);
    }

    fn on_timer(&mut self, token: u64, calls: &mut Calls) {
        let mut work = self.work();
        let index = (token % KILL) as usize;
        let item = &mut work.items[index];
        match &item.state {
            State::Running(task) if token >= KILL => calls.kill(task),
            State::OutOfSight(task) if token < KILL => {
                calls.kill(task);
                item.state = State::Waiting;
                calls.revive();
            }
            State::Waiting | State::Running(_) | State::OutOfSight(_) | State::Done => {}
        }
    }
}
