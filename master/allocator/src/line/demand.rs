//! Estimates what a framework without requests needs, from its answers to offers. Pure.
//!
//! A framework that has launched tasks is assumed to have more of the same size, until it declines room for one. Then
//! it is either idle or needs more room. A *probe* finds out which: it books larger and larger parts of an agent, and
//! offers them. That keeps resources idle, so a probe is followed by a pause of several times its duration.
//!
//! The framework may also accept only [some agents](super::affinity). So probes *sweep* the cluster: each leaves out
//! the agents of those before it, until none remains.

use std::collections::{BTreeSet, VecDeque};

use super::Amounts;
use super::affinity::Affinity;
use crate::agents::AgentIndex;

/// Number of recent launches whose largest task is the size of a framework.
const SIZES: usize = 4;
/// Smallest step of a probe, as a fraction of an agent.
const STEP: f64 = 1.0 / 8.0;
/// Minimum pause after a probe, in milliseconds.
const PAUSE_MS: u64 = 5_000;
/// Maximum number of times that the pause doubles, after probes without a result.
const DOUBLINGS: u32 = 2;
/// First pause between probes that stop tasks, in milliseconds.
const SPARED_MS: u64 = 60_000;
/// Minimum time that a probe waits for the remaining agents of a sweep, in milliseconds.
const WAIT_MS: u64 = 60_000;
/// Number of agents above which probes follow each other sooner, because one agent is a small part of the cluster.
const FEW_AGENTS: u64 = 4;
/// Maximum number of tasks that a framework is assumed to have waiting.
const TASKS_MAX: u32 = 100_000;

/// Room that the line books for a framework.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Estimate {
    /// A number of tasks with these amounts each.
    Tasks(Amounts, u32),
    /// These amounts on one agent, to find out whether the framework uses them.
    Probe(Amounts),
}

/// The room that a probe may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Any agent, on which it may stop tasks.
    Preempting,
    /// Any agent.
    Any,
    /// The agents that the present sweep has not probed yet.
    Remaining,
}

/// Room that a framework has declined.
#[derive(Debug, Clone, Copy)]
pub(super) struct Refusal {
    pub(super) agent: AgentIndex,
    pub(super) offer: Amounts,
    /// The most that the framework could get of the agent.
    pub(super) whole: Amounts,
}

/// Demand of a framework in one role. Amounts only include cpus, memory and GPUs.
#[derive(Debug, Clone, Default)]
pub(crate) struct Demand {
    /// Size of the tasks in each recent launch, the newest last.
    sizes: VecDeque<Amounts>,
    /// Tasks of the answer that is being applied.
    launch: Launch,
    /// Number of tasks that were launched since the framework declined room for one.
    launched: u32,
    /// True if it has declined room for a task since its last launch.
    has_declined: bool,
    /// True if it has launched a task since it revived offers.
    has_launched: bool,
    /// Until when probes stop no tasks, in milliseconds, and the number of those since the last launch that may have
    /// stopped some.
    spares: (u64, u32),
    /// `None`: no probe has been answered since the last pause.
    probe: Option<Probe>,
    /// End and duration of the last probe, in milliseconds. `None`: there was none, or it has found a larger size.
    last_probe: Option<(u64, u64)>,
    /// Number of probes in a row that have found no larger size.
    fruitless: u32,
    /// Agents on which the framework has declined the largest possible room in the present sweep.
    probed: BTreeSet<AgentIndex>,
    /// True if a sweep has ended since it subscribed or revived offers.
    has_swept: bool,
    /// True if it has ever launched a task or declined a whole sweep.
    is_known: bool,
    pub(super) affinity: Affinity,
    /// When a task of the framework last ended or it last had none, in milliseconds. `None`: no task has ended yet.
    pub(super) ended_ms: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct Launch {
    tasks: u32,
    largest: Amounts,
    sum: Amounts,
    /// Amounts of the offer that the tasks have left.
    left: Amounts,
}

/// A search for the smallest part of an agent that the framework accepts.
#[derive(Debug, Clone, Copy, Default)]
struct Probe {
    /// Amounts of the agent that the fractions refer to.
    agent: Amounts,
    /// Largest fraction that was declined.
    declined: f64,
    /// The agent on which that was declined. `None`: nothing was.
    declined_on: Option<AgentIndex>,
    /// Smallest fraction that cannot be booked. `None`: all could so far.
    too_large: Option<f64>,
}

impl Probe {
    fn next(&self) -> f64 {
        let doubled = (2.0 * self.declined).max(STEP);
        match self.too_large {
            Some(too_large) => doubled.min(self.declined.midpoint(too_large)),
            None if self.declined < 1.0 => doubled.min(1.0),
            None => doubled,
        }
    }

    fn is_over(&self) -> bool {
        self.too_large.is_some_and(|it| it - self.declined < 1.5 * STEP)
    }
}

/// Measures for how long probes keep agents booked. All frameworks share it, because one drained agent is offered to
/// all of them.
#[derive(Debug, Clone, Default)]
pub(crate) struct ProbeClock {
    /// Booked time of the present probe, in milliseconds.
    running_ms: u64,
    /// Time of the last round, if a probe had a booking after it.
    since_ms: Option<u64>,
    /// End and duration of the last probe that had a booking, in milliseconds.
    last: (u64, u64),
}

impl ProbeClock {
    /// Records whether a probe has a booking after a round.
    pub(crate) fn note_round(&mut self, is_booked: bool, now_ms: u64) {
        self.running_ms += self.since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
        self.since_ms = is_booked.then_some(now_ms);
    }

    /// Returns whether a probe may book. However many frameworks are idle, an agent of a small cluster is booked for at
    /// most half of the time.
    pub(super) fn allows(&self, agents: usize, now_ms: u64) -> bool {
        let pause_ms = self.last.1 * FEW_AGENTS / FEW_AGENTS.max(agents as u64);
        now_ms >= self.last.0.saturating_add(pause_ms)
    }

    /// Returns for how long a probe waits for the remaining agents of a sweep, in milliseconds. Their tasks may run for
    /// much longer than those of the others.
    pub(super) fn longest_wait_ms(&self) -> u64 {
        WAIT_MS.max(2 * self.last.1)
    }

    /// Ends a probe. Returns its duration, or that of the last one if it had no booking.
    fn stop(&mut self, now_ms: u64) -> u64 {
        if self.running_ms > 0 {
            self.last = (now_ms, std::mem::take(&mut self.running_ms));
        }
        self.last.1
    }
}

impl Demand {
    /// Returns the amounts of one task. `None`: the framework has launched nothing yet.
    pub(crate) fn size(&self) -> Option<Amounts> {
        self.sizes.iter().copied().reduce(|one, other| one.most(&other))
    }

    /// Returns what to book. `default`: the size of a framework that has launched nothing. `None`: nothing, during a
    /// pause.
    pub(super) fn estimate(&self, default: Amounts, now_ms: u64) -> Option<Estimate> {
        let size = self.size().unwrap_or(default);
        if !self.has_declined {
            return Some(Estimate::Tasks(size, 1 + self.launched));
        }
        let larger = self.probe.map_or(size, |it| size.most(&it.agent.part(it.next())));
        (!self.is_paused(now_ms)).then_some(Estimate::Probe(larger))
    }

    /// Returns whether a probe may stop tasks: the framework has neither launched a task nor declined a whole probe
    /// since it subscribed or revived offers. Some revive them without having tasks, so each such probe in vain doubles
    /// a pause.
    fn may_probe_stop(&self, now_ms: u64) -> bool {
        self.fruitless == 0 && !self.has_launched && now_ms >= self.spares.0
    }

    /// Returns the room that a probe may take. Probes that stop tasks do not sweep, or an idle framework would destroy
    /// work on every agent.
    pub(super) fn reach(&self, now_ms: u64) -> Reach {
        if self.may_probe_stop(now_ms) {
            Reach::Preempting
        } else if self.probed.is_empty() {
            Reach::Any
        } else {
            Reach::Remaining
        }
    }

    /// Returns whether a probe may book an agent.
    pub(super) fn may_probe(&self, agent: AgentIndex, now_ms: u64) -> bool {
        self.may_probe_stop(now_ms) || !self.probed.contains(&agent)
    }

    /// Returns whether the first sweep of a new framework is under way. It happens once, so it does not wait for the
    /// shared clock.
    pub(super) fn is_in_first_sweep(&self) -> bool {
        !self.is_known && !self.probed.is_empty()
    }

    fn is_paused(&self, now_ms: u64) -> bool {
        self.last_probe.is_some_and(|(ended_ms, took_ms)| {
            // A framework that has asked for offers probably has tasks, so its next sweep has short pauses.
            let took_ms = if self.has_launched || self.has_swept { took_ms } else { 0 };
            now_ms < ended_ms + PAUSE_MS.max(took_ms << self.fruitless.min(DOUBLINGS))
        })
    }

    /// Records a task that is launched from an offer, of which `left` remains.
    pub(super) fn add_task(&mut self, task: Amounts, left: Amounts) {
        let launch = &mut self.launch;
        (launch.tasks, launch.largest) = (launch.tasks + 1, launch.largest.most(&task));
        launch.sum += task;
        launch.left = left;
    }

    /// Records that the framework has used an offer, and has returned `rest` of it.
    pub(super) fn note_used(&mut self, rest: Amounts, clock: &mut ProbeClock, now_ms: u64) {
        let Launch { tasks, largest, sum, mut left } = std::mem::take(&mut self.launch);
        // Tasks that were only launched on a larger offer may have to start together.
        let mut size = if self.probe.is_some() { sum } else { largest };
        left -= rest; // taken by a new executor
        size += left;
        let is_larger = self.size().is_none_or(|before| !before.contains(&size));
        if self.probe.is_some() || self.has_declined && !self.is_paused(now_ms) {
            self.end_probe(clock, now_ms);
            if is_larger {
                (self.last_probe, self.fruitless) = (None, 0);
            }
        }
        if tasks > 0 && size != Amounts::default() {
            self.sizes.push_back(size);
            self.sizes.drain(..self.sizes.len().saturating_sub(SIZES));
        }
        self.probed.clear();
        (self.has_launched, self.is_known, self.spares) = (true, true, (0, 0));
        (self.launched, self.has_declined) = (TASKS_MAX.min(self.launched + tasks), false);
    }

    /// Records that the framework has declined an offer. One without room for a task reveals nothing. `task_ms`: the
    /// time within which its tasks end.
    pub(super) fn note_declined(
        &mut self,
        Refusal { agent, offer, whole }: Refusal,
        default: Amounts,
        task_ms: u64,
        now_ms: u64,
    ) {
        if !offer.contains(&self.size().unwrap_or(default)) {
            return;
        }
        self.launched = 0;
        if !self.has_declined && self.affinity.note_declined(agent, task_ms, now_ms) {
            return;
        }
        self.has_declined = true;
        if !self.is_paused(now_ms) && self.may_probe(agent, now_ms) {
            let probe = self.probe.get_or_insert(Probe { agent: whole, ..Probe::default() });
            let fraction = offer.scarcest_of(&probe.agent);
            if fraction >= probe.declined {
                (probe.declined, probe.declined_on) = (fraction, Some(agent));
            }
            // Ended tasks may have made more room than seemed possible.
            probe.too_large.take_if(|it| *it <= probe.declined);
        }
        if offer.contains(&whole) {
            self.probed.insert(agent);
        }
    }

    /// Begins to probe if the agents that the framework has used do not show whether it has further tasks.
    /// `is_hopeless`: no room can be booked for its tasks.
    pub(super) fn review_trial(&mut self, is_hopeless: bool, now_ms: u64) {
        self.has_declined |= self.affinity.end_trial(is_hopeless, now_ms);
    }

    /// Records that the amounts of the present probe cannot be booked.
    pub(super) fn note_too_large(&mut self) {
        if self.probe.is_none() && !self.probed.is_empty() {
            (self.has_swept, self.is_known) = (true, true);
            return self.probed.clear();
        }
        let nothing = Probe { too_large: Some(0.0), ..Probe::default() };
        let smaller = |it: Probe| Probe { too_large: Some(it.next()), ..it };
        self.probe = Some(self.probe.map_or(nothing, smaller));
    }

    /// Begins a pause if the probe has nothing left to try.
    pub(super) fn settle(&mut self, clock: &mut ProbeClock, now_ms: u64) {
        if self.probe.is_some_and(|it| it.is_over()) {
            self.end_probe(clock, now_ms);
        }
    }

    fn end_probe(&mut self, clock: &mut ProbeClock, now_ms: u64) {
        if self.may_probe_stop(now_ms) {
            self.spares = (now_ms + (SPARED_MS << self.spares.1.min(8)), self.spares.1 + 1);
        }
        if let Some(agent) = self.probe.and_then(|it| it.declined_on) {
            self.probed.insert(agent);
        }
        (self.probe, self.last_probe) = (None, Some((now_ms, clock.stop(now_ms))));
        self.fruitless = self.fruitless.saturating_add(1);
    }

    /// Records that the framework has revived offers, and so has new tasks. Some do that every few seconds, so a probe
    /// continues.
    pub(crate) fn revive(&mut self) {
        (self.has_declined, self.fruitless, self.has_launched) = (self.probe.is_some(), 0, false);
        self.has_swept = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agents::{Agent, AgentEntry};
    use crate::slab::Slab;

    fn cpus(cpus: f64) -> Amounts {
        Amounts::of(&types::Resources::new().cpus(cpus))
    }

    /// Declines a part of the only agent, which has 8 cpus.
    fn decline(demand: &mut Demand, offer: Amounts, now_ms: u64) {
        let entry = AgentEntry::new("a".parse().unwrap(), types::Resources::new());
        let agent = Slab::default().insert(Agent::new(&entry));
        demand.note_declined(Refusal { agent, offer, whole: cpus(8.0) }, cpus(1.0), 0, now_ms);
    }

    fn launch(demand: &mut Demand, offer: f64, tasks: &[f64], rest: f64) {
        let mut left = offer;
        for task in tasks {
            left -= task;
            demand.add_task(cpus(*task), cpus(left));
        }
        demand.note_used(cpus(rest), &mut ProbeClock::default(), 0);
    }

    /// Declines all probes that fit into `bookable` cpus, each after a second. Returns their cpus, and when the pause
    /// has begun.
    fn decline_all(demand: &mut Demand, bookable: f64, mut now_ms: u64) -> (Vec<Amounts>, u64) {
        let (mut clock, mut offered) = (ProbeClock::default(), Vec::new());
        while let Some(Estimate::Tasks(need, _) | Estimate::Probe(need)) =
            demand.estimate(cpus(1.0), now_ms)
        {
            if cpus(bookable).contains(&need) && demand.reach(now_ms) != Reach::Remaining {
                clock.note_round(true, now_ms);
                now_ms += 1_000;
                clock.note_round(false, now_ms);
                decline(demand, need, now_ms);
                offered.push(need);
            } else {
                demand.note_too_large();
            }
            demand.settle(&mut clock, now_ms);
        }
        (offered, now_ms)
    }

    #[test]
    fn size_is_that_of_the_largest_recent_task_with_its_executor() {
        let mut demand = Demand::default();
        launch(&mut demand, 8.0, &[1.0, 2.0], 4.5);
        assert_eq!(demand.estimate(cpus(1.0), 0), Some(Estimate::Tasks(cpus(2.5), 3)));
        (0..SIZES).for_each(|_| launch(&mut demand, 1.0, &[0.5], 0.5));
        assert_eq!(demand.size(), Some(cpus(0.5)));
    }

    #[test]
    fn declined_offer_without_room_for_a_task_changes_nothing() {
        let mut demand = Demand::default();
        launch(&mut demand, 4.0, &[4.0], 0.0);
        decline(&mut demand, cpus(3.0), 0);
        assert_eq!(demand.estimate(cpus(1.0), 0), Some(Estimate::Tasks(cpus(4.0), 2)));
    }

    #[test]
    fn probe_grows_to_the_largest_room_that_can_be_booked() {
        for (bookable, sizes) in [(8.0, &[1, 2, 4, 8][..]), (7.5, &[1, 2, 4, 6, 7]), (0.5, &[])] {
            let mut demand = Demand { has_declined: true, ..Demand::default() };
            let sizes: Vec<_> = sizes.iter().map(|it| cpus(f64::from(*it))).collect();
            assert_eq!(decline_all(&mut demand, bookable, 0).0, sizes);
        }
    }

    #[test]
    fn pause_grows_to_four_times_the_duration_of_a_probe() {
        let (mut demand, mut now_ms) = (Demand { has_swept: true, ..Demand::default() }, 0);
        for pause_ms in [8_000, 16_000, 16_000] {
            now_ms = decline_all(&mut demand, 8.0, now_ms).1 + pause_ms;
            assert_eq!(demand.estimate(cpus(1.0), now_ms - 1), None);
            assert_eq!(demand.estimate(cpus(1.0), now_ms), Some(Estimate::Probe(cpus(1.0))));
        }
    }

    #[test]
    fn tasks_that_needed_a_larger_offer_count_together() {
        let mut demand = Demand::default();
        decline(&mut demand, cpus(2.0), 0);
        launch(&mut demand, 4.0, &[1.0, 1.0, 1.0], 1.0);
        assert_eq!(demand.size(), Some(cpus(3.0)));
    }
}
