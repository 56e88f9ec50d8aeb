//! Announces hosts whose leases have ended, several seconds before membership drops them. An announcement only changes
//! which host is asked first, so a wrong one does not affect safety.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::{Node, Upid};
use tokio::time::sleep;

use crate::node::background::spawn_background;

/// Duration of an announcement. Membership drops a lost node within this time.
const ANNOUNCED: Duration = Duration::from_secs(20);
/// Interval at which a waiting request checks for an announcement.
pub(crate) const POLL: Duration = Duration::from_millis(200);

/// Returns the name of the group that has members while this host is announced as lost.
fn group_of(host: SocketAddr) -> String {
    format!("entities.lost.{host}")
}

/// Announces a host as lost to all members, until the returned process exits or is terminated.
pub(crate) fn announce(node: &Node, host: SocketAddr) -> Upid {
    let process = spawn_background(node, Box::pin(async { sleep(ANNOUNCED).await }));
    let _ = node.join(&group_of(host), &process); // after an error, requests wait for membership
    process
}

pub(crate) fn is_lost(node: &Node, host: SocketAddr) -> bool {
    !node.group::<()>(&group_of(host)).is_empty()
}

/// Completes when a host is announced as lost, and after [`POLL`] at the earliest.
pub(crate) async fn announced(node: &Node, host: SocketAddr) {
    sleep(POLL).await;
    while !is_lost(node, host) {
        sleep(POLL).await;
    }
}
