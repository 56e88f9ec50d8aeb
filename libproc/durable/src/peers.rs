//! How hosts that share a database find each other: by the addresses in their leases. They need neither DNS nor a list
//! of seeds.

mod credentials;
mod trust;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use entities::{Level, Store};
use libproc::Node;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, Result};
use trust::Trust;

pub use credentials::Credentials;

/// Interval at which a starting host looks for the others, and at which a running one does.
const STARTING: Duration = Duration::from_millis(100);
const RUNNING: Duration = Duration::from_secs(1);
/// Interval at which a host reports whom it cannot reach. Longer than the lease of a host that has ended lasts.
const REPORT: Duration = Duration::from_secs(10);

/// Finds the other hosts of a database.
struct Search {
    node: Node,
    store: Store,
    trust: Trust,
    /// `None`: the host is deployed, and has its key from the masters.
    credentials: Option<Credentials>,
}

impl Search {
    /// Greets the other hosts, and returns the addresses of those that are not members yet. `None`: they cannot find
    /// this host yet.
    async fn meet(&mut self) -> Result<Option<Vec<SocketAddr>>> {
        let Search { node, store, trust, credentials } = self;
        let Some(leases) = store.other_leases().await? else { return Ok(None) };
        let mut others: Vec<SocketAddr> = leases.iter().map(|lease| lease.address).collect();
        trust.observe(leases, Instant::now());
        if let Some(credentials) = credentials {
            let is_shared = store.level() < Level::Three && trust.has_earlier_host();
            credentials.apply(node.security(), is_shared, &trust.certificates())?;
        }
        let _ = node.meet(trust.to_greet()); // fails only while the node shuts down
        let members = node.members();
        // A lease with the own address is that of an earlier process, or of a host with a wrong address.
        others.retain(|other| {
            *other == node.address() || members.iter().all(|member| member.address != *other)
        });
        Ok(Some(others))
    }
}

/// Keeps a node in touch with the other hosts of its database.
pub struct Peers {
    store: Store,
    following: JoinHandle<()>,
}

impl Peers {
    /// Waits until the node has a lease, and knows another host of the program `name` or is the only one. From then on,
    /// updates `is_cut_off`. `credentials`: those with which the node was started, or `None` if it is deployed.
    ///
    /// # Errors
    /// If the store is blank.
    pub async fn join(
        name: &str,
        (node, store): (&Node, &Store),
        credentials: Option<Credentials>,
        is_cut_off: Arc<AtomicBool>,
    ) -> Result<Peers> {
        if let Some(credentials) = &credentials {
            store.set_certificate(credentials.certificate());
        }
        let mut search = Search {
            node: node.clone(),
            store: store.clone(),
            trust: Trust::default(),
            credentials,
        };
        join(name, &mut search).await?;
        Ok(Peers { store: store.clone(), following: tokio::spawn(follow(search, is_cut_off)) })
    }

    /// Called after the last request. Until then the host has a lease, even without entities, so that it can forward
    /// requests to hosts that have just started.
    pub(crate) async fn leave(self) {
        self.following.abort();
        let _ = self.following.await; // it was cancelled
        self.store.close().await;
    }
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
async fn join(name: &str, search: &mut Search) -> Result {
    let (node, store) = (search.node.clone(), search.store.clone());
    let mut report = Instant::now() + REPORT;
    loop {
        let why = match search.meet().await {
            Ok(Some(missing)) if missing.is_empty() || node.members().len() > 1 => break,
            Ok(Some(missing)) => unreachable(&missing),
            Ok(None) => "this host has no lease".to_owned(),
            Err(error) => format!("{error:?}"),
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
async fn follow(mut search: Search, is_cut_off: Arc<AtomicBool>) {
    let node = search.node.clone();
    let (mut report, mut contacts, mut since) =
        (Instant::now() + REPORT, Contacts::default(), Instant::now());
    loop {
        // Without the database, nothing is known about the others.
        let missing = timeout(REPORT, search.meet()).await.ok().and_then(|met| met.ok()?);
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
