//! Follows the tasks of a program without a cluster: their events, and what follows from their ends. Performs no I/O.
//!
//! An attempt starts only when its entity has stored its number, because nothing else remembers it after a crash.
//! Times are in milliseconds since 1970.

mod placing;

use std::time::Duration;

use small_code::SortedMap;

use super::abilities::Abilities;
use super::fleet::Fleet;
use super::placement::{Need, copies_per_node};
use crate::methods::tasks::exchange::{
    ADDED_BYTES_MAX, Added, EVENTS_MAX, Event, Orders, REVISION, Report, UNDELIVERED, VERSION,
};
use crate::methods::tasks::{Exit, Phase, Place, Started, Status, Verdict};

/// Pause after which a scheduler gets the offers again that it has declined.
const DECLINED: Duration = Duration::from_secs(5);
/// Pause before a stopping host repeats an event. Replaces [`UNDELIVERED`], which could outlast the host.
const UNDELIVERED_AT_STOP: Duration = Duration::from_millis(500);
/// Default pause before the first retry, and the limit of its doubling.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// Maximum number of lost attempts that are repeated, as on a cluster.
const LOSSES_MAX: u32 = 10;
/// The phases that override [`Phase::Ready`], the strongest first.
const PRECEDENCE: [Phase; 4] =
    [Phase::Unreachable, Phase::Draining, Phase::Unhealthy, Phase::Starting];

#[derive(Debug, Clone, PartialEq)]
enum State {
    /// It may start from this time.
    Waiting(u64),
    /// It has resources, and its entity has not confirmed that yet.
    Starting,
    Running,
    /// Its entity has stopped it, and waits for its exit.
    Stopped,
    /// It was forgotten, and is being stopped.
    Forgotten,
    Ended(Box<Exit>),
}

struct Known {
    added: Added,
    need: Need,
    state: State,
    /// The machine of each node. For a waiting task, those on which it keeps its room.
    hostnames: Vec<String>,
    /// The phase and the place of each copy that has reported them, by index.
    copies: SortedMap<usize, (Phase, Place)>,
    /// The end of the attempt, while a silent machine withholds it.
    withheld: Option<Box<Exit>>,
    /// The last status that its entity has confirmed.
    confirmed: Option<Status>,
    /// Time at which the last attempt got its machines.
    placed_ms: u64,
    failures: u32,
    losses: u32,
    /// The number of the last failed attempt on each machine.
    failed_on: SortedMap<String, u32>,
    /// Time before which its event is not repeated.
    silent_until_ms: u64,
}

/// Something that the runner must do with a task.
pub(super) enum Action {
    /// Has the place of each node, without ports.
    Start(Box<Added>, Vec<Place>),
    Stop(String),
    /// Lists an invalid task on the page.
    Show(Box<(Added, Exit)>),
}

/// The new phase of one copy of a watched task.
pub(super) struct Progress {
    pub(super) id: String,
    pub(super) attempt: u32,
    pub(super) index: usize,
    pub(super) phase: Phase,
    pub(super) place: Place,
}

pub(super) struct Queue {
    pub(super) fleet: Fleet,
    abilities: Abilities,
    tasks: SortedMap<String, Known>,
    /// The last value of [`Orders::stopped`].
    stopped: Vec<String>,
    has_scheduler: bool,
    /// True once no further task may be placed.
    is_closed: bool,
    /// Id of the first task that waits for room. `None`: no task does.
    blocked: Option<String>,
}

impl Known {
    fn is_placed(&self) -> bool {
        !matches!(self.state, State::Waiting(_) | State::Ended(_))
    }

    fn is_unlaunched(&self) -> bool {
        self.state == State::Waiting(0)
    }

    fn copy_count(&self) -> usize {
        self.hostnames.len() * copies_per_node(&self.added.task)
    }

    fn hostname(&self) -> String {
        self.hostnames.first().cloned().unwrap_or_default()
    }

    /// `None`: there is no new status for its entity.
    fn status(&self, fleet: &Fleet, now_ms: u64) -> Option<Status> {
        let (phase, places) = match self.state {
            _ if !self.added.is_watched || self.added.attempts == 0 => return None,
            State::Waiting(_) => (Phase::Waiting, Vec::new()),
            State::Running if self.copies.len() == self.copy_count() => {
                let (mut phases, places): (Vec<_>, _) = self.copies.values().cloned().unzip();
                phases.extend(self.hostnames.iter().filter_map(|it| fleet.phase(it, now_ms)));
                let strongest = PRECEDENCE.into_iter().find(|it| phases.contains(it));
                (strongest.unwrap_or(Phase::Ready), places)
            }
            _ => return None,
        };
        Some(Status::new(self.added.attempts, phase, places))
            .filter(|status| self.confirmed.as_ref() != Some(status))
    }

    fn event(&self, fleet: &Fleet, now_ms: u64) -> Option<Event> {
        let (started, status, exit) = match &self.state {
            State::Starting => {
                (Some(Started::new(self.hostname(), self.added.attempts)), None, None)
            }
            State::Ended(exit) => (None, None, Some((**exit).clone())),
            _ => (None, Some(self.status(fleet, now_ms)?), None),
        };
        Some(Event { id: self.added.id.clone(), started, status, exit })
    }

    fn end_attempt(&mut self, exit: Exit, now_ms: u64) {
        let (task, exit) = (&self.added.task, Exit { hostname: self.hostname(), ..exit });
        let age = Duration::from_millis(now_ms.saturating_sub(self.placed_ms));
        if task.stable_after().is_some_and(|least| age >= least) {
            self.failures = 0;
        }
        self.state = match exit.verdict {
            _ if self.state == State::Stopped => {
                let Exit { verdict, reason, .. } = Exit::stopped();
                State::Ended(Box::new(Exit { verdict, reason, ..exit }))
            }
            Verdict::Lost if !task.at_most_once && self.losses < LOSSES_MAX => {
                self.losses += u32::from(task.stable_after().is_none());
                State::Waiting(1)
            }
            Verdict::Failed | Verdict::TimedOut if self.failures < task.retries => {
                let first = task.options.retry_wait.unwrap_or(RETRY);
                let pause = first.saturating_mul(1 << self.failures.min(31));
                self.failures += 1;
                self.failed_on
                    .extend(self.hostnames.iter().map(|it| (it.clone(), self.added.attempts)));
                State::Waiting(now_ms + pause.min(RETRY_MAX.max(first)).as_millis() as u64)
            }
            _ => State::Ended(Box::new(exit)),
        };
        if task.options.volumes.is_empty() && task.options.health.is_none() {
            self.hostnames.clear();
        }
        (self.copies, self.withheld, self.silent_until_ms) = Default::default();
    }
}

impl Queue {
    pub(super) fn new(fleet: Fleet, abilities: Abilities) -> Queue {
        let (tasks, stopped, has_scheduler, is_closed, blocked) = Default::default();
        Queue { fleet, abilities, tasks, stopped, has_scheduler, is_closed, blocked }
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
        self.tasks.values().any(|known| matches!(known.state, State::Starting | State::Ended(_)))
    }

    /// Forgets all tasks. The caller has ended their attempts.
    pub(super) fn clear(&mut self) {
        self.tasks.clear();
    }

    /// Applies the faults of the machines. Returns the ids of the attempts that have ended because of them.
    pub(super) fn follow_fleet(&mut self, now_ms: u64) -> Vec<String> {
        let mut ends = Vec::new();
        for (id, known) in self.tasks.iter_mut().filter(|(_, known)| known.is_placed()) {
            if known.hostnames.iter().any(|it| self.fleet.is_lost(it, now_ms)) {
                ends.push((id.clone(), Exit::lost()));
            } else if !known.hostnames.iter().any(|it| self.fleet.is_silent(it, now_ms)) {
                ends.extend(known.withheld.take().map(|exit| (id.clone(), *exit)));
            }
        }
        let ids = ends.iter().map(|(id, _)| id.clone()).collect();
        ends.into_iter().for_each(|(id, exit)| self.end(&id, exit, now_ms));
        ids
    }

    pub(super) fn report(&mut self, now_ms: u64) -> Report {
        let offers = self.place_or_offer(now_ms);
        let (waiting, begun): (Vec<_>, Vec<_>) =
            self.tasks.values().partition(|known| known.is_unlaunched());
        let (stopping, begun) = begun.into_iter().partition(|it| it.state == State::Forgotten);
        let [waiting, begun, stopping] = [waiting, begun, stopping]
            .map(|list| list.iter().map(|it| it.added.id.clone()).collect());
        let due = self.tasks.values().filter(|known| known.silent_until_ms <= now_ms);
        Report {
            version: VERSION,
            revision: REVISION,
            time_ms: now_ms,
            stopped: self.stopped.clone(),
            waiting,
            begun,
            stopping,
            events: due.filter_map(|it| it.event(&self.fleet, now_ms)).take(EVENTS_MAX).collect(),
            room_bytes: ADDED_BYTES_MAX,
            offers,
        }
    }

    /// Adds a task. It inherits the room of the task that it replaces.
    fn add(&mut self, added: Added, actions: &mut Vec<Action>) {
        let (state, rules) = match self.abilities.admit(&added.task, &self.fleet) {
            Err(reason) => {
                let exit = Exit::new(Verdict::Invalid, reason);
                actions.push(Action::Show(Box::new((added.clone(), exit.clone()))));
                (State::Ended(Box::new(exit)), Vec::new())
            }
            Ok(rules) if added.task.at_most_once && added.attempts > 0 => {
                (State::Ended(Box::new(Exit::lost())), rules)
            }
            Ok(rules) => (State::Waiting(0), rules),
        };
        let cpus_max = match self.abilities {
            Abilities::Processes { cpus, .. } => cpus,
            Abilities::Fakes => f64::MAX,
        };
        let has_room = |it: &&Known| !it.hostnames.is_empty() && it.added.names() == added.names();
        let replaced = added.name.as_ref().and_then(|_| self.tasks.values().find(has_room));
        let known = Known {
            need: Need::new(&added, rules, cpus_max),
            hostnames: replaced.map(|it| it.hostnames.clone()).unwrap_or_default(),
            added,
            state,
            copies: SortedMap::new(),
            withheld: None,
            confirmed: None,
            placed_ms: 0,
            failures: 0,
            losses: 0,
            failed_on: SortedMap::new(),
            silent_until_ms: 0,
        };
        self.tasks.entry(known.added.id.clone()).or_insert(known);
    }

    /// Ends a task on request. `ending` is [`State::Stopped`] or [`State::Forgotten`].
    fn stop(&mut self, id: &str, ending: State) -> Option<Action> {
        let known = self.tasks.get_mut(id)?;
        match known.state {
            State::Running | State::Stopped | State::Forgotten => {
                known.state = ending;
                return Some(Action::Stop(id.to_owned()));
            }
            State::Ended(_) if ending == State::Stopped => {}
            State::Waiting(_) | State::Starting | State::Ended(_) => drop(self.tasks.remove(id)),
        }
        None
    }

    /// Applies the answer to a report that had these events.
    pub(super) fn apply(&mut self, events: &[Event], orders: Orders, now_ms: u64) -> Vec<Action> {
        let mut actions =
            Vec::from_iter(orders.invalid.into_iter().map(Box::new).map(Action::Show));
        orders.added.into_iter().for_each(|added| self.add(added, &mut actions));
        actions.extend(orders.forgotten.iter().filter_map(|id| self.stop(id, State::Forgotten)));
        actions.extend(orders.stopped.iter().filter_map(|id| self.stop(id, State::Stopped)));
        let pause = if self.is_closed { UNDELIVERED_AT_STOP } else { UNDELIVERED };
        for Event { id, status, .. } in events {
            let Some(known) = self.tasks.get_mut(id) else { continue };
            let is_confirmed = orders.confirmed.contains(id);
            known.confirmed = status.clone().filter(|_| is_confirmed);
            if is_confirmed && known.state == State::Starting {
                known.state = State::Running;
                let place = |it: &String| Place::new(it.clone(), self.fleet.addresses[it], vec![]);
                let places = known.hostnames.iter().map(place).collect();
                actions.push(Action::Start(Box::new(known.added.clone()), places));
            } else if known.confirmed.is_none() {
                known.silent_until_ms = now_ms + pause.as_millis() as u64;
            }
        }
        for id in orders.withdrawn {
            if self.tasks.get(&id).is_some_and(Known::is_unlaunched) {
                self.tasks.remove(&id);
            }
        }
        (self.stopped, self.has_scheduler) = (orders.stopped, orders.has_scheduler);
        self.accept(orders.accepted, now_ms);
        actions
    }

    pub(super) fn progressed(&mut self, Progress { id, attempt, index, phase, place }: Progress) {
        if let Some(known) = self.tasks.get_mut(&id)
            && (&known.state, known.added.attempts) == (&State::Running, attempt)
        {
            known.copies.insert(index, (phase, place));
        }
    }

    /// Handles the end of an attempt.
    pub(super) fn ended(&mut self, id: &str, exit: Exit, now_ms: u64) {
        match self.tasks.get_mut(id) {
            Some(known) if known.hostnames.iter().any(|it| self.fleet.is_silent(it, now_ms)) => {
                known.withheld = Some(Box::new(exit));
            }
            _ => self.end(id, exit, now_ms),
        }
    }

    fn end(&mut self, id: &str, exit: Exit, now_ms: u64) {
        match self.tasks.get_mut(id) {
            Some(known) if known.state != State::Forgotten => known.end_attempt(exit, now_ms),
            _ => drop(self.tasks.remove(id)),
        }
    }

    /// Returns the time until a retry, an event, new offers or a fault are due. `None`: none of them is.
    pub(super) fn next_work(&self, now_ms: u64) -> Option<Duration> {
        let due_ms = |known: &Known| match known.state {
            State::Waiting(from_ms) if from_ms > now_ms => Some(from_ms),
            State::Waiting(_) => self.has_scheduler.then_some(now_ms + DECLINED.as_millis() as u64),
            State::Starting | State::Ended(_) => Some(known.silent_until_ms),
            State::Running => known.status(&self.fleet, now_ms).map(|_| known.silent_until_ms),
            State::Stopped | State::Forgotten => None,
        };
        let times = self.tasks.values().filter_map(due_ms).chain(self.fleet.next_change_ms(now_ms));
        Some(Duration::from_millis(times.min()?.saturating_sub(now_ms)))
    }
}
