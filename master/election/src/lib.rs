//! Election and detection: masters elect a leader, and agents, frameworks and operators find it.
//!
//! | part | purpose |
//! | --- | --- |
//! | [`Masters`] | the addresses of masters, as given by users: one address, a list, or `zk://…` |
//! | [`Detector`] | reports the current leader and its changes |
//! | [`Contest`] | elects a leader, and reports when it is no longer the leader |
//! | [`LeaseContest`] | election with a shared variable, for schedulers |
//! | [`Ensemble`] | election among a static list of masters, which have a common log |
//! | [`ImportedRegistry`] | imports the registry of a cluster with a single master into that log |
//! | [`Electing`] | the protocol for asking a master for the leader |
//! | [`survey()`] | asks all masters of an ensemble for their state |
//!
//! With ZooKeeper, the znodes are compatible with Apache Mesos: each master creates a znode named
//! `json.info_` with a sequence number, and the one with the lowest number is the leader. Tools for
//! Mesos can find our masters, and our programs can find those of Mesos.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

mod contest;
mod copied_log;
mod detect;
mod ensemble;
mod imported_registry;
mod kept;
mod lease;
mod log;
mod masters;
mod protocol;
mod redirection;
mod renewals;
mod survey;
mod zookeeper;

pub use api::ensemble::{MasterRole, MasterState};
pub use contest::{Candidacy, Contest, ElectionError, Resign, Standing};
pub use copied_log::CopiedLogError;
pub use detect::{Detector, Leader};
pub use ensemble::{BadEnsemble, Ensemble, OpenError, REGISTRY_LOG};
pub use imported_registry::ImportedRegistry;
pub use kept::{VARIABLES, kept_by_masters};
pub use lease::{LeaseContest, is_lease};
pub use log::{FIRST, LOST, LogContest};
pub use masters::{BadMasters, HostPort, Masters};
pub use protocol::{ELECTION, Electing, Leadership, RIGHTS, WhoLeads};
pub use redirection::{NO_LEADER, not_ready, redirection};
pub use renewals::with_renewals_in_memory;
pub use survey::{replica_status, survey, who_leads};
pub use zookeeper::{SESSION_TIMEOUT, ZooKeeperContest};

/// Previous name of [`ImportedRegistry`].
#[deprecated = "it is called ImportedRegistry"]
pub type Bequest = ImportedRegistry;

/// Former name of [`HostPort`].
#[deprecated(note = "renamed to `HostPort`")]
pub type Place = HostPort;
