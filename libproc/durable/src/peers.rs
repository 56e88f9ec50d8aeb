//! How hosts that share a database find each other: by the addresses in their leases. They need neither DNS nor a list of seeds.

use std::net::SocketAddr;
use std::time::Duration;

use entities::{StorageError, Store};
use libproc::Node;
use libproc::text::Chain;
use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};

/// Interval at which a starting host looks for the others, and at which a running one does.
const STARTING: Duration = Duration::from_millis(100);
const RUNNING: Duration = Duration::from_secs(2);
/// Interval at which a host reports whom it cannot reach. Longer than the lease of a host that has ended lasts.
const REPORT: Duration = Duration::from_secs(10);

/// Greets the other hosts, and returns the addresses of those that are not members yet. `None`: they cannot find this host yet.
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

/// Keeps greeting hosts that are not members, so that groups which have started apart merge. Never completes.
pub(crate) async fn follow(node: &Node, store: &Store) {
    let mut report = Instant::now() + REPORT;
    loop {
        sleep(RUNNING).await;
        match meet(node, store).await {
            Ok(Some(missing)) if !missing.is_empty() && report <= Instant::now() => {
                tracing::warn!("{}", unreachable(&missing));
                report = Instant::now() + 6 * REPORT;
            }
            Ok(Some(missing)) if !missing.is_empty() => {}
            Ok(_) | Err(_) => report = Instant::now() + REPORT,
        }
    }
}
