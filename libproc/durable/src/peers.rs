//! How hosts that share a database find each other: by the addresses in their leases. They need neither DNS nor a list
//! of seeds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use entities::{StorageError, Store};
use libproc::Node;
use libproc::text::Chain;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};

/// Interval at which a starting host looks for the others, and at which a running one does.
const STARTING: Duration = Duration::from_millis(100);
const RUNNING: Duration = Duration::from_secs(2);
/// Interval at which a host reports whom it cannot reach. Longer than the lease of a host that has ended lasts.
const REPORT: Duration = Duration::from_secs(10);

/// Greets the other hosts, and returns the addresses of those that are not members yet. `None`: they cannot find this
/// host yet.
async fn meet(
    node: &Node,
    store: &Store,
) -> std::result::Result<Option<Vec<SocketAddr>>, StorageError> {
    let Some(mut others) = store.other_hosts().await? else { return Ok(None) };
    let members = node.members();
    // A lease with the own address is that of an earlier process, or of a host on another machine with a wrong address.
    others.retain(|other| {
        *other == node.address() || members.iter().all(|member| member.address != *other)
    });
    let _ = node.meet(others.clone()); // fails only while the node shuts down
    Ok(Some(others))
}

fn unreachable(others: &[SocketAddr]) -> String {
    let others: Vec<String> = others.iter().map(SocketAddr::to_string).collect();
    format!(
        "cannot reach the hosts at {}, which use the same database: check LIBPROCESS_IP and the firewall of each host, and that \
         either all or none of them are deployed on a cluster",
        others.join(", ")
    )
}

/// Waits until this host has a lease, and knows another host or is the only one.
pub(crate) async fn join(name: &str, node: &Node, store: &Store) -> Result {
    let mut report = Instant::now() + REPORT;
    loop {
        let why = match meet(node, store).await {
            Ok(Some(missing)) if missing.is_empty() || node.members().len() > 1 => break,
            Ok(Some(missing)) => unreachable(&missing),
            Ok(None) => "this host has no lease".to_owned(),
            Err(error) => Chain(&error).to_string(),
        };
        if report <= Instant::now() {
            tracing::warn!("{name} is not ready: {why}");
            report += REPORT;
        }
        sleep(STARTING).await;
    }
    match store.is_blank().await? {
        true => Err(Error::new(format!(
            "a backup of {name} is being restored, or that was cut off: wait for `tepui actors restore`, or repeat it"
        ))),
        false => Ok(()),
    }
}

/// Decides whether this host is cut off from the others, although it still reaches the database and so keeps its
/// entities.
#[derive(Default)]
struct Contacts(BTreeSet<SocketAddr>);

impl Contacts {
    /// `members`: the other hosts that this one reaches. `missing`: those that have a lease and are not reached.
    ///
    /// Of two hosts, neither can tell which one is at fault. Hosts that were never reached may just be misconfigured.
    fn is_cut_off(&mut self, members: &[SocketAddr], missing: &[SocketAddr]) -> bool {
        self.0.retain(|host| missing.contains(host));
        let lost = self.0.len();
        self.0.extend(members);
        members.is_empty() && lost >= 2
    }
}

/// Keeps greeting hosts that are not members, so that groups which have started apart merge, and updates `is_cut_off`.
/// Never completes.
pub(crate) async fn follow(node: &Node, store: &Store, is_cut_off: &AtomicBool) {
    let (mut report, mut contacts, mut since) =
        (Instant::now() + REPORT, Contacts::default(), Instant::now());
    loop {
        // Without the database, nothing is known about the others.
        let missing = timeout(REPORT, meet(node, store)).await.ok().and_then(|met| met.ok()?);
        let members = node.members().into_iter().map(|member| member.address);
        let members: Vec<SocketAddr> = members.filter(|member| *member != node.address()).collect();
        // Hosts that have ended are missing, too, until their leases expire.
        if !missing.as_ref().is_some_and(|missing| contacts.is_cut_off(&members, missing)) {
            since = Instant::now();
        }
        is_cut_off.store(since.elapsed() >= REPORT, Ordering::Relaxed);
        match missing.filter(|missing| !missing.is_empty()) {
            Some(missing) if report <= Instant::now() => {
                tracing::warn!("{}", unreachable(&missing));
                report = Instant::now() + 6 * REPORT;
            }
            Some(_) => {}
            None => report = Instant::now() + REPORT,
        }
        sleep(RUNNING).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_cut_off_when_it_has_lost_all_others_and_at_least_two() {
        let hosts = |ports: &[u16]| {
            Vec::from_iter(ports.iter().map(|port| SocketAddr::from(([10, 0, 0, 1], *port))))
        };
        let mut contacts = Contacts::default();
        for (members, missing, is_cut_off) in [
            (&[][..], &[1, 2][..], false),
            (&[1, 2, 3], &[], false),
            (&[3], &[1, 2], false),
            (&[], &[1, 2, 3], true),
            (&[], &[1, 2], true),
            (&[], &[1, 4], false),
        ] {
            assert_eq!(
                contacts.is_cut_off(&hosts(members), &hosts(missing)),
                is_cut_off,
                "{members:?} {missing:?}"
            );
        }
    }
}
