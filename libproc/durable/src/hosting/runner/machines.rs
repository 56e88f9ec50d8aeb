//! Decides when the tasks of a program without a cluster start, and what follows from their ends. Performs no I/O.
//!
//! An attempt starts only when its entity has stored its number, because nothing else remembers it after a crash.

use std::collections::BTreeMap;
use std::time::Duration;

use entities::__private::pause_ms;

use crate::methods::tasks::exchange::{
    ADDED_BYTES_MAX, Added, EVENTS_MAX, Event, Orders, Report, UNDELIVERED, VERSION,
};
use crate::methods::tasks::{Exit, Offer, Offers, Placed, Started, Verdict, Waiting};

/// Maximum number of attempts at a time. Each process needs three threads and a guard.
const RUNNING_MAX: usize = 256;
/// Pause after which a scheduler gets the offers again that it has declined.
const DECLINED: Duration = Duration::from_secs(5);
/// Pause before a stopping host repeats an event. Replaces [`UNDELIVERED`], which could outlast the host.
const UNDELIVERED_AT_STOP: Duration = Duration::from_millis(500);
/// Memory, disk and GPUs of each machine. They are not limited.
const PLENTY: u32 = u32::MAX;

#[derive(Debug, Clone, PartialEq)]
enum State {
    /// It may start from this time, in milliseconds since 1970.
    Waiting(u64),
    /// It has resources on this machine, and its entity has not confirmed that yet.
    Starting(String),
    Running(String),
    /// It was forgotten, and is being stopped on this machine.
    Stopping(String),
    Ended(Box<Exit>),
}

struct Known {
    added: Added,
    state: State,
    failures: u32,
    /// Time before which its event is not repeated, in milliseconds since 1970.
    silent_until_ms: u64,
}

/// Something that the runner must do with an attempt.
pub(super) enum Action {
    Start(Box<Added>),
    Stop(String),
}

pub(super) struct Machines {
    /// CPUs by hostname.
    cpus: BTreeMap<String, f64>,
    /// True if this is a real machine. It has no images, files or secrets, and runs a task that is too large alone.
    is_real: bool,
    tasks: BTreeMap<String, Known>,
    has_scheduler: bool,
    /// True once no further task may be placed.
    is_closed: bool,
}

impl Known {
    fn hostname(&self) -> Option<&str> {
        match &self.state {
            State::Starting(hostname) | State::Running(hostname) | State::Stopping(hostname) => {
                Some(hostname)
            }
            State::Waiting(_) | State::Ended(_) => None,
        }
    }

    fn is_unlaunched(&self) -> bool {
        self.state == State::Waiting(0)
    }

    fn event(&self, now_ms: u64) -> Option<Event> {
        let (started, exit) = match &self.state {
            _ if now_ms < self.silent_until_ms => return None,
            State::Starting(hostname) => {
                (Some(Started::new(hostname.clone(), self.added.attempts)), None)
            }
            State::Ended(exit) => (None, Some((**exit).clone())),
            State::Waiting(_) | State::Running(_) | State::Stopping(_) => return None,
        };
        Some(Event { id: self.added.id.clone(), started, status: None, exit })
    }
}

impl Machines {
    pub(super) fn new(cpus: BTreeMap<String, f64>, is_real: bool) -> Machines {
        Machines { cpus, is_real, tasks: BTreeMap::new(), has_scheduler: false, is_closed: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Stops placing tasks, and repeats undelivered events sooner. A task that is already placed still starts, because
    /// its entity may have counted the attempt.
    pub(super) fn close(&mut self) {
        if !std::mem::replace(&mut self.is_closed, true) {
            self.tasks.values_mut().for_each(|known| known.silent_until_ms = 0);
        }
    }

    /// Returns true if the start or the result of a task has not reached its entity yet.
    pub(super) fn has_events(&self) -> bool {
        self.tasks.values().any(|known| matches!(known.state, State::Starting(_) | State::Ended(_)))
    }

    /// Forgets all tasks. The caller has ended their attempts.
    pub(super) fn clear(&mut self) {
        self.tasks.clear();
    }

    /// Replaces the machines. Returns the ids of the attempts that are lost with theirs.
    pub(super) fn set_cpus(
        &mut self,
        change: impl FnOnce(&mut BTreeMap<String, f64>),
    ) -> Vec<String> {
        change(&mut self.cpus);
        let is_lost =
            |known: &&Known| known.hostname().is_some_and(|it| !self.cpus.contains_key(it));
        let lost =
            Vec::from_iter(self.tasks.values().filter(is_lost).map(|known| known.added.id.clone()));
        lost.iter().for_each(|id| self.ended(id, Exit::lost(), 0));
        lost
    }

    fn cpus_of(&self, known: &Known) -> f64 {
        let most = self.cpus.values().next().filter(|_| self.is_real);
        known.added.task.cpus.min(most.copied().unwrap_or(f64::MAX))
    }

    fn offers(&self, now_ms: u64) -> Offers {
        let running = Vec::from_iter(
            self.tasks.values().filter_map(|known| Some((known, known.hostname()?))),
        );
        let offer = |(number, (hostname, cpus)): (u64, (&String, &f64))| {
            let used: f64 = running
                .iter()
                .filter(|(_, it)| it == hostname)
                .map(|(it, _)| self.cpus_of(it))
                .sum();
            let (mem_mib, disk_mib, gpus) = (PLENTY.into(), PLENTY.into(), PLENTY);
            Offer {
                number,
                hostname: hostname.clone(),
                cpus: cpus - used,
                mem_mib,
                disk_mib,
                gpus,
                ..Offer::default()
            }
        };
        let offers =
            Vec::from_iter((0..).zip(&self.cpus).map(offer).filter(|offer| offer.cpus > 0.0));
        let may_start = |known: &&Known| {
            let is_replaced = |(other, _): &(&Known, _)| other.added.names() == known.added.names();
            matches!(known.state, State::Waiting(from_ms) if from_ms <= now_ms)
                && (known.added.name.is_none() || !running.iter().any(is_replaced))
        };
        let waiting = self.tasks.values().filter(may_start).map(|known| {
            let Added { id, task, .. } = &known.added;
            let allowed = offers.iter().map(|offer| offer.number).collect();
            let mut waiting = Waiting::new(id, known.added.names(), task, now_ms, allowed);
            waiting.cpus = self.cpus_of(known);
            waiting
        });
        let waiting = waiting.collect();
        let placed =
            running.iter().map(|(known, hostname)| Placed::new(known.added.names(), hostname));
        Offers::new(offers, waiting, placed.collect())
    }

    fn accept(&mut self, accepted: Vec<(String, u64)>) {
        let room =
            RUNNING_MAX.saturating_sub(self.tasks.values().filter_map(Known::hostname).count());
        for (id, number) in accepted.into_iter().take(room) {
            if let Some((known, hostname)) =
                self.tasks.get_mut(&id).zip(self.cpus.keys().nth(number as usize))
                && matches!(known.state, State::Waiting(_))
            {
                known.added.attempts += 1;
                (known.state, known.silent_until_ms) = (State::Starting(hostname.clone()), 0);
            }
        }
    }

    /// Places tasks in their order. One that waits for room holds back the later ones, so that it cannot starve.
    fn place(&mut self, mut offers: Offers) {
        for task in offers.waiting() {
            match offers.fitting(&task).next() {
                Some(offer) => _ = offers.accept(&offer, &task),
                None if self.cpus.values().any(|cpus| task.cpus <= *cpus) => break,
                None => {}
            }
        }
        self.accept(offers.into_accepted());
    }

    pub(super) fn report(&mut self, now_ms: u64) -> Report {
        let mut offers = Some(self.offers(now_ms))
            .filter(|it| !self.is_closed && !it.all().is_empty() && !it.waiting().is_empty());
        if let Some(offers) = offers.take_if(|_| !self.has_scheduler) {
            self.place(offers);
        }
        let (waiting, begun): (Vec<_>, Vec<_>) =
            self.tasks.values().partition(|known| known.is_unlaunched());
        let (stopping, begun) =
            begun.into_iter().partition(|known| matches!(known.state, State::Stopping(_)));
        let [waiting, begun, stopping] = [waiting, begun, stopping]
            .map(|list| list.iter().map(|it| it.added.id.clone()).collect());
        let events =
            self.tasks.values().filter_map(|known| known.event(now_ms)).take(EVENTS_MAX).collect();
        Report {
            version: VERSION,
            waiting,
            begun,
            stopping,
            events,
            room_bytes: ADDED_BYTES_MAX,
            offers,
            ..Report::default()
        }
    }

    fn first_state(&self, Added { task, attempts, .. }: &Added) -> State {
        let needs_cluster =
            task.image.is_some() || !task.files.is_empty() || !task.secrets.is_empty();
        let text = "images, files and secrets need a cluster: start one with `tepui up`, and deploy with --tasks";
        match () {
            () if self.is_real && needs_cluster => {
                State::Ended(Box::new(Exit::new(Verdict::Invalid, text)))
            }
            () if task.at_most_once && *attempts > 0 => State::Ended(Box::new(Exit::lost())),
            () => State::Waiting(0),
        }
    }

    /// Applies the answer to a report that had these events.
    pub(super) fn apply(&mut self, events: &[Event], orders: Orders, now_ms: u64) -> Vec<Action> {
        let mut actions = Vec::new();
        for id in orders.forgotten {
            match self.tasks.get_mut(&id) {
                Some(known) if matches!(known.state, State::Running(_)) => {
                    known.state = State::Stopping(known.hostname().unwrap_or_default().to_owned());
                    actions.push(Action::Stop(id));
                }
                Some(_) | None => drop(self.tasks.remove(&id)),
            }
        }
        let pause = if self.is_closed { UNDELIVERED_AT_STOP } else { UNDELIVERED };
        for Event { id, .. } in events {
            let Some(known) = self.tasks.get_mut(id) else { continue };
            match &known.state {
                State::Starting(hostname) if orders.confirmed.contains(id) => {
                    known.state = State::Running(hostname.clone());
                    actions.push(Action::Start(Box::new(known.added.clone())));
                }
                _ => known.silent_until_ms = now_ms + pause.as_millis() as u64,
            }
        }
        for id in orders.withdrawn {
            if self.tasks.get(&id).is_some_and(Known::is_unlaunched) {
                self.tasks.remove(&id);
            }
        }
        for added in orders.added {
            let known =
                Known { state: self.first_state(&added), added, failures: 0, silent_until_ms: 0 };
            self.tasks.entry(known.added.id.clone()).or_insert(known);
        }
        self.has_scheduler = orders.has_scheduler;
        self.accept(orders.accepted);
        actions
    }

    /// Handles the end of an attempt.
    pub(super) fn ended(&mut self, id: &str, exit: Exit, now_ms: u64) {
        let Some(known) = self.tasks.get_mut(id) else { return };
        let (task, hostname) = (&known.added.task, known.hostname().unwrap_or_default().to_owned());
        known.state = match exit.verdict {
            _ if matches!(known.state, State::Stopping(_)) => return drop(self.tasks.remove(id)),
            Verdict::Lost if !task.at_most_once => State::Waiting(1),
            Verdict::Failed | Verdict::TimedOut if known.failures < task.retries => {
                known.failures += 1;
                State::Waiting(now_ms + pause_ms(known.failures))
            }
            _ => State::Ended(Box::new(Exit { hostname, ..exit })),
        };
    }

    /// Returns the time until a retry, a repeated event or new offers are due. `None`: none of them is.
    pub(super) fn next_work(&self, now_ms: u64) -> Option<Duration> {
        let due_ms = |known: &Known| match known.state {
            State::Waiting(from_ms) if from_ms > now_ms => Some(from_ms),
            State::Waiting(_) => self.has_scheduler.then_some(now_ms + DECLINED.as_millis() as u64),
            State::Starting(_) | State::Ended(_) => Some(known.silent_until_ms),
            State::Running(_) | State::Stopping(_) => None,
        };
        Some(Duration::from_millis(
            self.tasks.values().filter_map(due_ms).min()?.saturating_sub(now_ms),
        ))
    }
}
