//! The line: one rule for all requests.
//!
//! **In fair order, each request takes the earliest room that delays no booking. Room that is free now is offered. Room
//! that becomes free later is booked.**
//!
//! A [`Walk`] applies the rule, and changes nothing but its own [`Changes`]. A round carries out its steps.
//! Explanations, plans and remedies come from the same rounds, on a [copy](trial) of the allocator.

mod affinity;
mod amounts;
mod bookings;
mod check;
mod demand;
mod implied;
mod kept;
mod lasting;
mod ledger;
mod order;
mod outlook;
mod remedies;
mod rest;
mod room;
mod search;
mod seats;
mod task_list;
mod tasks;
mod trial;
mod victims;
mod walk;

use std::collections::BTreeSet;

use types::Role;

use crate::agents::AgentIndex;

pub(crate) use amounts::{Amounts, is_plain};
pub(crate) use bookings::{BUDGET_MS, Booking};
pub(crate) use demand::{Demand, ProbeClock};
pub(crate) use implied::{Decliners, Implied};
pub use kept::KeptRoom;
pub(crate) use kept::KeptRooms;
pub use outlook::{AgentCheck, Forecast, Outlook, Plan, QuotaCheck};
pub use remedies::{Effect, Remedy};
pub(crate) use rest::Stage;
use room::Claimant;
pub use room::Obstacle;
pub(crate) use task_list::TaskList;
pub(crate) use tasks::Task;
pub use tasks::TaskEntry;
pub use victims::Stop;
use walk::Terms;
pub(crate) use walk::{Changes, Memo, Offer, Walk};

/// Time of an event that is not expected at any known time.
pub(crate) const UNKNOWN: u64 = u64::MAX;

/// State that lasts from one round to the next.
#[derive(Debug, Clone, Default)]
pub(crate) struct Line {
    /// Bookings, the oldest first.
    pub(crate) bookings: Vec<Booking>,
    /// Stops that the caller has not taken yet.
    pub(crate) stops: Vec<Stop>,
    /// True if requests have changed since the last round.
    pub(crate) is_due: bool,
    /// When a round is needed even if nothing changes, in milliseconds. `None`: never.
    pub(crate) wake_ms: Option<u64>,
    /// Number of tasks and offers that can be stopped.
    pub(crate) stoppable: usize,
    /// First-level roles whose preemptible tasks are stopped for all tasks that are not preemptible. `*` stands for all
    /// roles.
    pub(crate) scavengers: Vec<Role>,
    /// Amounts of the tasks and offers that are not part of a gang.
    pub(crate) alone: Amounts,
    /// Serial number of the last new request.
    pub(crate) serial: u64,
    /// Number of agents that searches may still read, and when that is renewed, in milliseconds.
    pub(crate) budget: (usize, u64),
    /// True if frameworks without requests were in the line in the last round.
    pub(crate) has_implied: bool,
    pub(crate) probes: ProbeClock,
    /// Agents whose rest was kept from frameworks without requests, and when they are considered again, in
    /// milliseconds.
    pub(crate) withheld: (BTreeSet<AgentIndex>, u64),
    /// When the past shares were updated, in milliseconds.
    pub(crate) remembered_ms: u64,
}

/// Returns the first-level role above a role.
pub fn top_of(role: &Role) -> Role {
    match role.as_str().split_once('/') {
        Some((top, _)) => Role::new(top).unwrap_or_default(),
        None => role.clone(),
    }
}
