//! The allocator of the master: dominant resource fairness over roles. Pure.
//!
//! The allocator tracks the free resources of agents and the allocated resources of frameworks.
//! Events report changes and mark agents as candidates. A round offers the free resources of each
//! candidate to the role with the lowest dominant share, and within it to the framework with the
//! lowest share. Quotas guarantee resources to a role, which are allocated first, and limit others.
//!
//! Frameworks can [request](Allocator::set_requests) resources for certain tasks. They are offered room for these tasks
//! only, and nothing if none waits. All others are offered everything that is free on an agent. Both kinds wait in one
//! line, which also books room that becomes free later, and decides which tasks are [stopped](Allocator::take_stops).
//! The same code [explains](Allocator::outlooks) why tasks wait.
//!
//! Every second grant considers only frameworks that use their offers. Idle frameworks have the
//! lowest shares, and would get everything otherwise.
//!
//! The allocator has no clock, mailbox or I/O. Time is an argument in milliseconds, and the same calls
//! with the same seed return the same rounds on any machine.
//!
//! ```
//! use allocator::{AgentEntry, Allocator, FrameworkEntry, Options};
//! use types::{AgentId, FrameworkId, Resources, Role};
//!
//! let mut allocator = Allocator::new(Options::default());
//! let sleepers = FrameworkId::new("sleepers")?;
//! allocator.add_framework(FrameworkEntry::new(sleepers.clone(), [Role::any()]));
//! let resources = Resources::new().cpus(4.0).mem_mib(1024);
//! allocator.add_agent(AgentEntry::new(AgentId::new("agent-1")?, resources.clone()));
//!
//! let round = allocator.allocate(0);
//! assert_eq!(round.len(), 1);
//! assert_eq!((&round[0].framework, &round[0].resources), (&sleepers, &resources));
//! assert_eq!(allocator.allocate(0), []);
//! # Ok::<(), types::InvalidId>(())
//! ```
//!
//! Each event is also a [`Command`], which can be logged, and replayed with [`Allocator::apply`].

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod agent_events;
mod agents;
mod allocation_events;
mod command;
mod constraints;
mod converting;
mod filters;
mod framework_events;
mod frameworks;
mod line;
mod metrics;
mod neighbors;
mod offered;
mod options;
mod quotas;
mod ranking;
mod requests;
mod roles;
mod round;
mod schedule;
mod share;
mod slab;

use std::collections::BTreeSet;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use types::{Quota, Role};

pub use agents::{AgentEntry, Locality};
pub use command::{Command, Event};
pub use constraints::whole_match;
pub use constraints::{Constraint, Constraints, InvalidConstraints, Predicate, Selector, Traits};
pub use frameworks::FrameworkEntry;
pub use line::{AgentCheck, Effect, Forecast, Obstacle, Outlook, Plan, QuotaCheck, Remedy};
pub use line::{KeptRoom, Stop, TaskEntry, top_of};
pub use metrics::Counters;
pub use options::Options;
pub use requests::RequestEntry;
pub use round::Allocation;
pub use schedule::Maintenance;
pub use share::{InvalidWeight, Weight};

use agents::{AgentIndex, Agents};
use filters::OfferFilters;
use frameworks::Frameworks;
use line::{KeptRooms, Line};
use neighbors::NamedTasks;
use quotas::Quotas;
use roles::Roles;
use share::Totals;

/// Assigns free resources to frameworks.
///
/// A clone shares the agents with the original until one of the two changes them. So it is cheap to explain
/// requests on another thread while rounds continue.
#[derive(Debug, Clone)]
pub struct Allocator {
    options: Options,
    random: StdRng,
    agents: Agents,
    frameworks: Frameworks,
    roles: Roles,
    filters: OfferFilters,
    /// Agents that are skipped for a request, by the time at which that ends.
    skips: BTreeSet<(u64, AgentIndex)>,
    line: Line,
    kept: KeptRooms,
    /// Tasks that constraints of requests name.
    named_tasks: NamedTasks,
    totals: Totals,
    quotas: Quotas,
    paused: bool,
    /// True if rounds check their invariants.
    is_checked: bool,
    /// Time of the last round or command.
    now_ms: u64,
    /// Frameworks that are likely to use offers in this round, by their number. `None`: all are, or none is.
    likely: Option<Vec<bool>>,
    /// True if the next grant goes to a framework that is likely to use it.
    likely_next: bool,
    counters: Counters,
}

impl Allocator {
    /// Creates an allocator without agents and frameworks.
    pub fn new(options: Options) -> Self {
        Self {
            random: StdRng::seed_from_u64(options.seed),
            agents: Agents::default(),
            frameworks: Frameworks::default(),
            roles: Roles::new(),
            filters: OfferFilters::default(),
            skips: BTreeSet::new(),
            line: Line::default(),
            kept: KeptRooms::default(),
            named_tasks: NamedTasks::default(),
            totals: Totals::new(options.excluded_from_shares.clone()),
            quotas: Quotas::default(),
            paused: false,
            is_checked: cfg!(debug_assertions),
            now_ms: 0,
            likely: None,
            likely_next: true,
            counters: Counters::default(),
            options,
        }
    }

    /// Returns whether a round could allocate anything: an agent or a request has changed since the last
    /// round, and the allocator is not paused.
    pub fn has_candidates(&self) -> bool {
        !self.paused && (self.agents.has_candidates() || self.line.is_due && self.agents.len() > 0)
    }

    /// Returns when the next offer filter, booking or kept room ends, or tasks can be stopped, in milliseconds. Run a
    /// round then.
    pub fn next_expiry_ms(&self) -> Option<u64> {
        let skipped = self.skips.first().map(|(until_ms, _)| *until_ms);
        let kept = self.kept.next_expiry_ms().filter(|_| !self.paused);
        [self.filters.next_expiry_ms(), skipped, kept, self.line.wake_ms]
            .into_iter()
            .flatten()
            .min()
    }

    /// Sets the weights of roles among their siblings, from the next round on.
    pub fn update_weights(&mut self, weights: impl IntoIterator<Item = (Role, Weight)>) {
        for (role, weight) in weights {
            self.roles.set_weight(&role, weight);
        }
    }

    /// Sets the quotas of first-level roles, which include all roles below them. All agents become
    /// candidates. A role above its new limit keeps what it has.
    pub fn set_quotas(&mut self, quotas: impl IntoIterator<Item = (Role, Quota)>) {
        let mut has_other_roles = false;
        for (role, quota) in quotas {
            has_other_roles |= self.quotas.set(&role, quota);
        }
        self.review_bookings();
        if has_other_roles {
            self.agents.note_changes(!self.quotas.is_empty());
        }
        self.agents.add_all_candidates();
    }

    /// Sets the first-level roles whose preemptible tasks are stopped for all tasks that are not preemptible. `*`
    /// stands for all roles. Other roles only stop them above their guarantee.
    pub fn set_scavengers(&mut self, roles: Vec<Role>) {
        self.line.scavengers = roles;
        self.review_bookings();
        self.line.is_due = true;
    }

    /// Stops allocating, for example while agents are still reregistering with a new master.
    pub fn pause(&mut self) {
        self.paused = true;
    }

    /// Allocates again.
    pub fn resume(&mut self) {
        self.paused = false;
    }

    /// Makes each round check that no offer takes booked room or quota without the right to, that nothing is offered
    /// twice, and that each booking can be kept. A round panics if a check fails. Debug builds always check.
    #[must_use]
    pub fn with_checked_rounds(self) -> Self {
        Self { is_checked: true, ..self }
    }

    /// Checks that free and allocated resources add up to the total of each agent. For tests: it checks
    /// all agents.
    ///
    /// # Panics
    ///
    /// Panics if they do not.
    pub fn assert_consistent(&self) {
        for (_, agent) in self.agents.iter() {
            assert!(agent.is_consistent(), "agent {} is not consistent", agent.id);
        }
    }

    fn shuffle(&mut self, agents: &mut [AgentIndex]) {
        agents.shuffle(&mut self.random);
    }
}
