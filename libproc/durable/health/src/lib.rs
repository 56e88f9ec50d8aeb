//! The rule that decides the health of a program with entities, on every store. Performs no I/O.
//!
//! The master, the hosts and the commands collect the [`Facts`] that they can see, and all call [`judge`].

mod facts;
mod report;
mod rule;
mod store;

pub use facts::{Facts, HostFacts, Instances, Tasks};
pub use report::{Code, Finding, Health, Report};
pub use rule::judge;
pub use store::{Backlog, StoreReport, StoreState};
