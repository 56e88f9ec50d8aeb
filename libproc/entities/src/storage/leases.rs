//! The list of all leases, which every host watches. So the wait for an expired lease begins when
//! its node is lost, and not when somebody asks for one of its entities.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use libproc::__private::after_value;
use libproc::{Node, Upid};
use small_code::{SortedMap, SortedSet};
use state::{Entry, StorageError, Version};
use tokio::sync::watch::Sender;
use tokio::time::{Instant, sleep};

use crate::forms::record::{decode, encode, set};
use crate::node::joining::{join_all, try_join_all};
use crate::routing::{lost, rendezvous};
use crate::storage::entity_store::EntityStore;
use crate::storage::lease::{Lease, LeaseContent, RENEWALS, is_over, live, pings, probe};

/// Name of the variable with the list.
pub(crate) const LIST: &str = "leases/list";
/// Maximum number of hosts that watch the same lease. More would only add load to the store.
const WATCHERS_MAX: usize = 4;
/// Maximum attempts to change the list while other hosts change it too.
const ATTEMPTS: usize = 10;
/// Interval at which a host checks whether it has got a lease.
const FIRST_LEASE: Duration = Duration::from_millis(20);
/// Pause between the pings to the owner of a quiet lease.
const PING: Duration = Duration::from_millis(300);

/// Lease ids, with the address of the node that holds each.
type List = SortedMap<String, SocketAddr>;

/// Adds the lease of this node to the list, and watches the others. Never returns.
pub(crate) async fn watch(
    entity_store: &EntityStore,
    own: &Sender<Option<Arc<Lease>>>,
    address: SocketAddr,
    length: Duration,
) {
    let mut watcher = Watcher::default();
    loop {
        let lease = own.borrow().clone();
        if let Err(error) = check(entity_store, lease.as_deref(), address, &mut watcher).await {
            tracing::debug!(%error, "cannot check the leases of other nodes, retrying");
        }
        // Other hosts may find this one by its entry, so its first lease is added at once.
        let until = Instant::now() + length / RENEWALS;
        while lease.is_none() && own.borrow().is_none() && Instant::now() < until {
            sleep(FIRST_LEASE).await;
        }
        if lease.is_some() {
            match entity_store.quiet_node() {
                Some(node) => watcher.ping(node, until).await,
                None => sleep(length / RENEWALS).await,
            }
        }
    }
}

/// The state of a host between its checks of the list.
#[derive(Default)]
struct Watcher {
    leases: List,
    /// The leases whose owners have not answered the last ping.
    silent: Vec<String>,
    /// The hosts that were announced as [`lost`], each with the process of its announcement.
    announced: Vec<(SocketAddr, Upid)>,
}

impl Watcher {
    /// Pings the owners of the watched leases until this time, or until one is silent.
    async fn ping(&mut self, node: &Node, until: Instant) {
        while self.silent.is_empty() && Instant::now() < until {
            sleep(PING).await;
            let mut pings = Vec::new();
            for (lease, address) in &self.leases {
                pings.push(pings::is_renewing(node, lease, *address));
            }
            let answers = join_all(pings).await;
            let silent = self.leases.keys().zip(answers).filter(|(_, answer)| !answer);
            self.silent = silent.map(|(lease, _)| lease.clone()).collect();
        }
    }

    /// Marks a host as lost when all its leases have ended, and removes the mark when it has a new lease.
    fn announce(&mut self, node: &Node, list: &List, ended: &[String]) {
        let has_lease =
            |host: SocketAddr| list.iter().any(|(id, at)| *at == host && !ended.contains(id));
        let is_outdated = |host| has_lease(host) || !lost::is_lost(node, host);
        for (_, process) in self.announced.extract_if(.., |(host, _)| is_outdated(*host)) {
            node.terminate(&process);
        }
        for host in ended.iter().filter_map(|lease| self.leases.remove(lease)) {
            if !has_lease(host) && host != node.address() {
                self.announced.push((host, lost::announce(node, host)));
            }
        }
    }
}

async fn check(
    entity_store: &EntityStore,
    own: Option<&Lease>,
    address: SocketAddr,
    watcher: &mut Watcher,
) -> Result<(), StorageError> {
    for lease in std::mem::take(&mut watcher.silent) {
        probe(&*entity_store.storage, None, &lease).await?;
    }
    let (mut list, _) = read(entity_store).await?;
    let (leases, mut ended) = (watched(&list, own, address), Vec::new());
    watcher.leases = leases.iter().map(|lease| (lease.clone(), list[lease])).collect();
    for lease in leases {
        if is_over(entity_store, &lease).await? {
            ended.push(lease);
        }
    }
    if let Some(node) = entity_store.quiet_node() {
        watcher.announce(node, &list, &ended);
    }
    for _ in 0..ATTEMPTS {
        let is_listed = own.is_none_or(|own| list.contains_key(&own.id));
        if is_listed && !ended.iter().any(|lease| list.contains_key(lease)) {
            break;
        }
        let revision;
        (list, revision) = read(entity_store).await?;
        list.retain(|lease, _| !ended.contains(lease));
        list.extend(own.map(|own| (own.id.clone(), address)));
        if write(entity_store, &list, revision).await? {
            break;
        }
    }
    Ok(())
}

/// The lease of another host.
#[derive(Debug, Clone)]
pub struct OtherLease {
    /// Name of its variable.
    pub id: String,
    /// Changes with each renewal, except on replicas.
    pub version: Version,
    /// Address of the host's node.
    pub address: SocketAddr,
    /// `None`: the host has published none.
    pub certificate: Option<String>,
    /// `None`: the host has published no note.
    pub note: Option<String>,
}

impl OtherLease {
    pub(crate) fn of(entry: Entry) -> Result<OtherLease, StorageError> {
        let LeaseContent { address, certificate, note, .. } = LeaseContent::of(&entry)?;
        Ok(OtherLease { id: entry.name, version: entry.version, address, certificate, note })
    }
}

/// Returns the leases of other hosts that have not expired. `None`: the list does not have `own` yet.
pub(crate) async fn others(
    entity_store: &EntityStore,
    own: &Lease,
) -> Result<Option<Vec<OtherLease>>, StorageError> {
    let (mut list, _) = read(entity_store).await?;
    if list.remove(&own.id).is_none() {
        return Ok(None);
    }
    let read = list.keys().map(|id| live(entity_store, id));
    let leases = try_join_all(read).await?.into_iter().flatten();
    leases.map(OtherLease::of).collect::<Result<_, _>>().map(Some)
}

/// Returns the addresses of the hosts that renew their leases within this time.
pub(crate) async fn renewing(
    entity_store: &EntityStore,
    within: Duration,
) -> Result<Vec<SocketAddr>, StorageError> {
    let (list, _) = read(entity_store).await?;
    let renewed = list.into_iter().map(async |(lease, address)| {
        let (storage, node) = (&*entity_store.storage, entity_store.pinging_node.as_ref());
        let Some(before) = probe(storage, node, &lease).await? else { return Ok(None) };
        let is_quiet = LeaseContent::of(&before).is_ok_and(|content| content.is_quiet());
        sleep(within).await;
        let after = storage.get(&lease).await?;
        Ok::<_, StorageError>(
            after.filter(|after| is_quiet || after.version != before.version).map(|_| address),
        )
    });
    let addresses: SortedSet<_> = try_join_all(renewed).await?.into_iter().flatten().collect();
    Ok(addresses.into_iter().collect())
}

/// The version and the [stamp] of a list that was read.
#[derive(Clone, Copy, Default)]
struct Revision {
    /// `None`: the variable does not exist.
    version: Option<Version>,
    /// `None`: the list has none.
    stamp: Option<u64>,
}

async fn read(entity_store: &EntityStore) -> Result<(List, Revision), StorageError> {
    let Some(entry) = entity_store.storage.get(LIST).await? else {
        return Ok((List::new(), Revision::default()));
    };
    let list = decode(&entry.value).map_err(|_| StorageError::Damaged(LIST.to_owned()))?;
    Ok((
        list,
        Revision { version: Some(entry.version), stamp: decode(after_value(&entry.value)).ok() },
    ))
}

/// Returns false if the list has changed since it was read.
async fn write(
    entity_store: &EntityStore,
    list: &List,
    revision: Revision,
) -> Result<bool, StorageError> {
    let mut value = encode(list);
    value.extend(revision.stamp.iter().flat_map(encode));
    entity_store.storage.commit(vec![set(LIST, Version::fresh(), value, revision.version)]).await
}

/// Returns a random number that changes whenever a host of a release up to 0.1.6 starts. It follows the list in its
/// variable, so such a host drops it when it adds its lease.
pub(crate) async fn stamp(entity_store: &EntityStore) -> Result<u64, StorageError> {
    loop {
        let (list, revision) = read(entity_store).await?;
        if let Some(stamp) = revision.stamp {
            return Ok(stamp);
        }
        let stamp = Some(libproc::env::random() as u64);
        write(entity_store, &list, Revision { stamp, ..revision }).await?;
    }
}

/// Returns the leases that the host at `address` watches.
fn watched(list: &List, own: Option<&Lease>, address: SocketAddr) -> Vec<String> {
    let is_own = |lease: &String| own.is_some_and(|own| own.id == *lease);
    let hosts: SortedSet<_> = list.values().copied().chain([address]).collect();
    let watches = |lease: &&String| {
        let order = rendezvous::order(lease, hosts.iter().copied());
        !is_own(lease) && order.iter().take(WATCHERS_MAX).any(|host| *host == address)
    };
    list.keys().filter(watches).cloned().collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn each_lease_is_watched_by_several_other_hosts() {
        let host = |number: u8| SocketAddr::from(([10, 0, 0, number], 5050));
        let list: List =
            (1..=20).map(|number| (format!("leases/{number}"), host(number))).collect();
        let mut watchers = BTreeMap::<String, usize>::new();
        for number in 1..=20 {
            let own = Lease::for_tests(&format!("leases/{number}"));
            for lease in watched(&list, Some(&own), host(number)) {
                assert_ne!(lease, own.id);
                *watchers.entry(lease).or_default() += 1;
            }
        }
        assert_eq!(watchers.len(), 20);
        assert!(watchers.values().all(|count| *count >= WATCHERS_MAX - 1));
    }
}
