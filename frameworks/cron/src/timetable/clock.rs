//! Times of jobs: starts runs that are due, and counts those as missed that are too late.

use std::time::Duration;

use jobs::ids::JobId;
use sdk::Calls;
use types::{Filters, Offer, TaskRequest};

use super::Timetable;
use crate::due::request_name;
use crate::ids::Name;
use crate::job::Cause;
use crate::spec::Missed;

/// Time before a run is due at which an offer is requested and kept. The run can then start without
/// waiting for the master.
const NEAR_MS: u64 = 250;
/// Maximum time between two checks of the system's clock, which may be set at any time.
const LOOK_MS: u64 = 1_000;
/// Maximum number of waiting runs of a job. Further times become runs when some of these have
/// ended.
const RUNS_MAX: usize = 1_000;
/// Time for which the rest of an offer is refused if more runs are due soon: other frameworks get
/// it first.
const OTHERS_FIRST: Duration = Duration::from_millis(5);
/// Reason why a late run is missed, although its job starts late runs.
const REPLACED: &str = "a later run took its place";
/// This bit marks the tokens of the timetable's own timers. Those of the queue are lower.
const OWN: u64 = 1 << 63;

/// The timer of the scheduler. Only the last one that was set counts.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    /// Token of the timer, and the time at which it fires, by the steady clock.
    token: u64,
    rings_ms: Option<u64>,
    /// How far the system's clock was ahead of the steady clock at the last check, in milliseconds.
    ahead_ms: i64,
    /// True if a run is due within [`NEAR_MS`].
    pub(super) is_near: bool,
}

impl Alarm {
    /// Returns whether a timer belongs to the timetable, and not to the queue.
    pub(super) fn is_own(token: u64) -> bool {
        token & OWN != 0
    }

    /// Returns whether this is the last timer that was set.
    pub(super) fn rang(&mut self, token: u64) -> bool {
        let counts = token == OWN | self.token;
        if counts {
            self.rings_ms = None;
        }
        counts
    }
}

impl Timetable {
    /// Handles everything that is due.
    pub(super) fn tick(&mut self, calls: &mut Calls) {
        let (now_ms, steady_ms) = (calls.now_ms(), calls.steady_ms());
        let ahead_ms = now_ms as i64 - steady_ms as i64;
        if ahead_ms.abs_diff(self.alarm.ahead_ms) >= LOOK_MS {
            self.alarm.ahead_ms = ahead_ms;
            self.clock_was_set(calls);
        }
        while self.due.first().is_some_and(|(at, _)| *at <= now_ms) {
            if let Some((_, name)) = self.due.pop_first() {
                self.is_due(&name, calls);
            }
        }
        while self.late.first().is_some_and(|(at, ..)| *at <= steady_ms) {
            if let Some((_, name, stamp)) = self.late.pop_first() {
                self.check_late(&name, stamp, calls);
            }
        }
        self.use_held(calls);
    }

    /// Sets the timer for the next event.
    pub(super) fn wind(&mut self, calls: &mut Calls) {
        let now_ms = calls.now_ms();
        let due_ms = self.due.first().map(|(at, _)| *at);
        let near_ms = due_ms.map(|at| at.saturating_sub(NEAR_MS));
        self.alarm.is_near = near_ms.is_some_and(|at| at <= now_ms);
        let next = match self.alarm.is_near {
            true => due_ms,
            false => near_ms,
        };
        let steady_ms = calls.steady_ms();
        let next = next.map(|at| at.saturating_sub(now_ms));
        let late = self.late.first();
        let late = late.map(|(at, ..)| at.saturating_sub(steady_ms));
        let wait_ms = next.into_iter().chain(late).min();
        let wait_ms = wait_ms.unwrap_or(LOOK_MS).min(LOOK_MS);
        let rings_ms = steady_ms + wait_ms;
        if self.alarm.rings_ms.is_none_or(|rings| rings > rings_ms) {
            self.alarm.token += 1;
            self.alarm.rings_ms = Some(rings_ms);
            calls.after(Duration::from_millis(wait_ms), OWN | self.alarm.token);
        }
    }

    /// Schedules the next time of a job.
    pub(super) fn expect(&mut self, name: &Name) {
        if let Some(at_ms) = self.jobs.get(name).and_then(|job| job.next_ms()) {
            self.due.insert((at_ms, name.clone()));
        }
    }

    /// Schedules the time from which on a waiting run is too late, if it can be.
    pub(super) fn watch(&mut self, name: &str, stamp: u64, calls: &Calls) {
        let Some(job) = self.jobs.get(name) else {
            return;
        };
        let id = job.runs.get(&stamp).copied();
        let id = id.filter(|id| job.spec.missed != Missed::All && self.may_expire(*id));
        if let Some(late_ms) = id.and_then(|id| self.late_ms(id)) {
            let left_ms = late_ms.saturating_sub(calls.now_ms());
            let at_ms = calls.steady_ms().saturating_add(left_ms);
            self.late.insert((at_ms, job.name.clone(), stamp));
        }
    }

    /// Creates a run for the first time of a job that has come. Times that are too late count as missed.
    fn is_due(&mut self, name: &Name, calls: &mut Calls) {
        let now_ms = calls.now_ms();
        let Some(job) = self.jobs.get(name) else {
            return; // it has been removed
        };
        let Some(Ok(schedule)) = &job.schedule else {
            return; // it runs after others now
        };
        if job.next_ms().is_none_or(|at| at > now_ms) {
            return self.expect(name); // its schedule has changed
        }
        let schedule = schedule.clone();
        let begin = job.progress.next;
        let epsilon_ms = job.spec.epsilon.as_millis() as u64;
        let in_time = || schedule.first_since(begin, now_ms.saturating_sub(epsilon_ms));
        let from = match job.spec.missed {
            Missed::All => begin,
            Missed::Skip => in_time(),
            Missed::Last => {
                let end = schedule.first_since(begin, now_ms + 1);
                in_time().min(schedule.last(begin, end))
            }
        };
        if from > begin {
            self.passed_over(name, from, schedule.count(begin, from), calls);
        }
        if let Some(due_ms) = schedule.at(from).filter(|at| *at <= now_ms) {
            let job = self.jobs.get_mut(name);
            let Some(job) = job.filter(|job| job.runs.len() < RUNS_MAX) else {
                // Continue when some runs have ended.
                self.due.insert((now_ms + LOOK_MS, name.clone()));
                return;
            };
            job.progress.next = schedule.after(from);
            self.replace_late(name, now_ms, calls);
            self.begin(name, due_ms, Cause::Schedule, None, calls);
        }
        self.expect(name); // times of several jobs become runs in their order
    }

    /// Skips late runs except the last one, if the job is configured so.
    fn replace_late(&mut self, name: &str, now_ms: u64, calls: &mut Calls) {
        let Some(job) = self.jobs.get(name) else {
            return;
        };
        if job.spec.missed != Missed::Last {
            return;
        }
        let is_late =
            |id: &JobId| self.may_expire(*id) && self.late_ms(*id).is_some_and(|at| at <= now_ms);
        let late: Vec<JobId> = job.runs.values().copied().filter(is_late).collect();
        for id in late {
            self.miss(id, Some(REPLACED.to_owned()), calls);
        }
    }

    /// Counts a waiting run as missed if it is too late.
    fn check_late(&mut self, name: &str, stamp: u64, calls: &mut Calls) {
        let Some(job) = self.jobs.get(name) else {
            return;
        };
        let Some(id) = job.runs.get(&stamp).copied() else {
            return;
        };
        if !self.may_expire(id) || self.late_ms(id).is_none_or(|at| at > calls.now_ms()) {
            return;
        }
        let has_later = job.runs.iter().any(|(other, id)| *other > stamp && self.may_expire(*id));
        let why = match job.spec.missed {
            Missed::Skip => self.why_late(id),
            Missed::Last if has_later => Some(REPLACED.to_owned()),
            Missed::Last | Missed::All => return,
        };
        self.miss(id, why, calls);
    }

    /// Returns the time from which on a waiting run is too late, in milliseconds since 1970.
    fn late_ms(&self, id: JobId) -> Option<u64> {
        let due = &self.queue.job(id)?.origin;
        let epsilon_ms = self.jobs.get(&due.name)?.spec.epsilon.as_millis() as u64;
        Some(due.due_ms.saturating_add(epsilon_ms + 1))
    }

    /// Recalculates all times after the system's clock was set.
    fn clock_was_set(&mut self, calls: &Calls) {
        self.late.clear();
        let names: Vec<Name> = self.jobs.keys().cloned().collect();
        for name in names {
            self.expect(&name);
            let stamps = self.jobs.get(&name).map(|job| job.runs.keys());
            let stamps: Vec<u64> = stamps.into_iter().flatten().copied().collect();
            for stamp in stamps {
                self.watch(&name, stamp, calls);
            }
        }
    }
}

/// Offers that are kept for a run that is due within moments.
impl Timetable {
    /// Uses an offer, keeps it, or declines it.
    pub(super) fn offered(&mut self, offer: Offer, calls: &mut Calls) {
        let launched = self.queue.fill(&offer, calls);
        if !launched.tasks.is_empty() {
            let more = self.alarm.is_near || self.queue.counts().0 > 0;
            let filters = if more { Filters::refuse(OTHERS_FIRST) } else { Filters::default() };
            calls.accept_with_filters(&offer, launched.tasks, filters);
        } else if self.alarm.is_near && self.held.is_none() && self.suits_next(&offer) {
            self.held = Some(offer);
        } else {
            calls.decline(&offer);
        }
    }

    /// Uses the kept offer, or declines it if no run is due soon.
    pub(super) fn use_held(&mut self, calls: &mut Calls) {
        let waits = self.queue.counts().0 > 0;
        let is_near = self.alarm.is_near;
        if let Some(offer) = self.held.take_if(|_| waits || !is_near) {
            self.offered(offer, calls);
        }
    }

    /// Returns the request for a run that is due within moments, unless an offer is kept for it.
    pub(super) fn near_request(&self) -> Option<TaskRequest> {
        let (_, name) = self.due.first().filter(|_| self.alarm.is_near && self.held.is_none())?;
        let work = self.jobs.get(name)?.work(None);
        Some(work.task.request(request_name(name), 1))
    }

    /// Returns whether the next due run fits an offer.
    fn suits_next(&self, offer: &Offer) -> bool {
        let next = self.due.first().and_then(|(_, name)| self.jobs.get(name));
        next.is_some_and(|job| self.queue.would_fit(&job.work(None), offer))
    }
}
