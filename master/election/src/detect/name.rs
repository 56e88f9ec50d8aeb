//! Follows a single master whose name can have several addresses, or get another one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::Leader;
use crate::masters::HostPort;

/// Interval at which the name is looked up.
const LOOK: Duration = Duration::from_secs(10);
/// Pause after a client could not reach the master.
const MISSED: Duration = Duration::from_secs(1);

/// Looks up the name until all receivers are dropped. At first, `found` contains the first address.
pub(super) async fn follow(
    master: HostPort,
    missed: Arc<Notify>,
    found: watch::Sender<Option<Leader>>,
) {
    loop {
        let is_missed = tokio::select! {
            biased;
            () = found.closed() => return,
            () = missed.notified() => {
                tokio::time::sleep(MISSED).await;
                true
            }
            () = tokio::time::sleep(LOOK) => false,
        };
        // While the name cannot be resolved, the last address remains.
        let addresses = master.look_up_all().await.unwrap_or_default();
        let known = found.borrow().as_ref().map(|leader| leader.pid.upid().address());
        let next = next(&addresses, known, is_missed);
        if let Some(leader) = next.and_then(Leader::at) {
            tracing::info!(master = %master, leader = %leader.pid, "the master has a new address");
            found.send_replace(Some(leader));
        }
    }
}

/// Returns the address to use in place of `known`. `None`: it remains. `is_missed`: the master did not answer there.
fn next(
    addresses: &[SocketAddr],
    known: Option<SocketAddr>,
    is_missed: bool,
) -> Option<SocketAddr> {
    let index = addresses.iter().position(|address| Some(*address) == known);
    let next = match index {
        None => 0,
        Some(index) if is_missed => (index + 1) % addresses.len(),
        Some(_) => return None,
    };
    let next = addresses.get(next).copied();
    next.filter(|next| Some(*next) != known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_address_is_replaced_by_the_next_one_of_the_name() {
        let [a, b, other] = [1, 2, 3].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        for (addresses, known, is_missed, expected) in [
            (&[a, b][..], a, false, None),
            (&[a, b], a, true, Some(b)),
            (&[a, b], b, true, Some(a)),
            (&[a], a, true, None),
            (&[a, b], other, false, Some(a)),
            (&[], a, true, None),
        ] {
            let found = next(addresses, Some(known), is_missed);
            assert_eq!(found, expected, "{addresses:?}, {known}, {is_missed}");
        }
    }
}
