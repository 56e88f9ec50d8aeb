//! Variables of frameworks, which the masters store next to their registry.

use std::time::Duration;

use libproc::{Node, Pid, Upid};
use state::State;
use state::remote::RemoteStorage;

use crate::Detector;

/// Id of the leader's process that holds the variables. It only exists if the master has persistent
/// storage for its registry.
pub const VARIABLES: &str = "variables";
/// How long requests are retried while the masters elect another leader.
const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the variables of the framework `name`, held by the master that `detector` finds.
#[must_use]
pub fn kept_by_masters(node: &Node, detector: Detector, name: &str) -> State {
    let searching = detector.clone();
    let find = move || {
        let address = detector.leader()?.pid.upid().address();
        Some(Pid::assume(Upid::new(VARIABLES, address).ok()?))
    };
    let (missed, prefix) = (move || searching.miss(), format!("{name}/"));
    State::new(RemoteStorage::reporting_misses(node, find, missed, &prefix, PATIENCE))
}
