//! The instances of all services, as the near side of a connection sees them: which one is tried first.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::RwLock;
use tokio::sync::watch;

use crate::Backend;

/// Maximum number of instances that a connection tries in one pass.
const ATTEMPTS: usize = 8;
/// Time for which an instance that has refused a connection is tried last, in milliseconds.
const REFUSED_MS: u64 = 500;
/// Time for which the instances of an unreachable machine are tried last, in milliseconds. Each attempt takes a second.
const UNREACHABLE_MS: u64 = 10_000;

/// An instance that connections can lead to.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) backend: Backend,
    /// Number of connections that this forwarder has to it.
    open: AtomicUsize,
    /// Time until which others are tried first.
    avoided_until_ms: AtomicU64,
    /// Time until which it counts as not ready.
    unready_until_ms: AtomicU64,
}

/// A connection to an instance. It counts until it is dropped.
#[derive(Debug)]
pub(crate) struct Chosen(Arc<Target>);

impl Target {
    fn new(backend: Backend) -> Arc<Target> {
        Arc::new(Target {
            backend,
            open: AtomicUsize::new(0),
            avoided_until_ms: AtomicU64::new(0),
            unready_until_ms: AtomicU64::new(0),
        })
    }

    /// Counts a connection to the instance.
    pub(crate) fn choose(self: &Arc<Target>) -> Chosen {
        self.open.fetch_add(1, Relaxed);
        Chosen(self.clone())
    }

    /// Lets connections try other instances first for a moment, because this one has refused one. `is_ready`: its
    /// program has refused it, and not its forwarder.
    pub(crate) fn avoid_after_refusal(&self, is_ready: bool, now_ms: u64) {
        self.avoided_until_ms.store(now_ms + REFUSED_MS, Relaxed);
        if !is_ready {
            self.unready_until_ms.store(now_ms + REFUSED_MS, Relaxed);
        }
    }
}

impl Drop for Chosen {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

/// The instances of all services.
#[derive(Debug)]
pub(crate) struct Targets {
    services: RwLock<HashMap<u16, Vec<Arc<Target>>>>,
    /// Number of the last change.
    changes: watch::Sender<u64>,
}

impl Default for Targets {
    fn default() -> Targets {
        Targets { services: RwLock::default(), changes: watch::Sender::new(0) }
    }
}

impl Targets {
    /// Replaces all instances. Those that remain keep their number of connections.
    pub(crate) fn set(&self, backends: Vec<Backend>) {
        let mut services = self.services.write();
        let known = services.drain().flat_map(|(_, targets)| targets);
        let mut known: HashMap<Backend, Arc<Target>> =
            known.map(|it| (it.backend.clone(), it)).collect();
        for backend in backends {
            let target = known.remove(&backend);
            let of_service = services.entry(backend.service).or_default();
            of_service.push(target.unwrap_or_else(|| Target::new(backend)));
        }
        drop(services);
        self.changed();
    }

    /// Adds and removes instances.
    pub(crate) fn change(&self, added: Vec<Backend>, removed: &[Backend]) {
        let mut services = self.services.write();
        for backend in removed {
            if let Some(targets) = services.get_mut(&backend.service) {
                targets.retain(|target| target.backend != *backend);
            }
        }
        for backend in added {
            let targets = services.entry(backend.service).or_default();
            if !targets.iter().any(|target| target.backend == backend) {
                targets.push(Target::new(backend));
            }
        }
        services.retain(|_, targets| !targets.is_empty());
        drop(services);
        self.changed();
    }

    fn changed(&self) {
        self.changes.send_modify(|number| *number += 1);
    }

    /// Returns a receiver that is notified of each change.
    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Returns the instances of a service that a new connection tries, in this order.
    pub(crate) fn candidates(&self, service: u16, now_ms: u64, random: u64) -> Vec<Arc<Target>> {
        let services = self.services.read();
        let targets = services.get(&service);
        targets.map_or_else(Vec::new, |targets| order(targets, now_ms, random))
    }

    /// Returns whether a service has instances, and each has been found not ready shortly before this time or since.
    pub(crate) fn are_all_unready(&self, service: u16, since_ms: u64) -> bool {
        let is_unready = |target: &Arc<Target>| target.unready_until_ms.load(Relaxed) > since_ms;
        self.services.read().get(&service).is_some_and(|targets| targets.iter().all(is_unready))
    }

    /// Returns the forwarders of all machines that have instances.
    pub(crate) fn forwarders(&self) -> BTreeSet<SocketAddr> {
        let mut forwarders = BTreeSet::new();
        for target in self.services.read().values().flatten() {
            forwarders.insert(target.backend.forwarder);
        }
        forwarders
    }

    /// Tries the instances of a machine last for some time, because its forwarder does not answer.
    pub(crate) fn unreachable(&self, forwarder: SocketAddr, now_ms: u64) {
        for target in self.services.read().values().flatten() {
            if target.backend.forwarder == forwarder {
                let until_ms = now_ms + UNREACHABLE_MS;
                target.avoided_until_ms.store(until_ms, Relaxed);
                target.unready_until_ms.store(until_ms, Relaxed);
            }
        }
    }
}

/// Returns the order in which instances are tried: the one with fewer connections of two random ones, then others.
/// Those that have just failed come last.
fn order(targets: &[Arc<Target>], now_ms: u64, random: u64) -> Vec<Arc<Target>> {
    let count = targets.len();
    if count == 0 {
        return Vec::new();
    }
    let [one, other] = [random, random >> 32].map(|number| number as u32 as usize % count);
    let from = |start: usize| (start..start + count).map(move |at| &targets[at % count]);
    let is_good = |target: &&Arc<Target>| target.avoided_until_ms.load(Relaxed) <= now_ms;
    let first = [one, other]
        .into_iter()
        .filter_map(|start| from(start).find(is_good))
        .min_by_key(|target| target.open.load(Relaxed));
    let is_other = |target: &&Arc<Target>| first.is_none_or(|first| !Arc::ptr_eq(first, target));
    let others = from(one).filter(is_good).filter(is_other);
    let avoided = from(one).filter(|target| !is_good(target));
    let all = first.into_iter().chain(others).chain(avoided);
    all.take(ATTEMPTS).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backend(service: u16, instance: &str, machine: u8) -> Backend {
        Backend {
            service,
            instance: instance.into(),
            forwarder: SocketAddr::from(([10, 0, 0, machine], 5052)),
        }
    }

    fn names(targets: &[Arc<Target>]) -> Vec<&str> {
        let names = targets.iter().map(|target| &*target.backend.instance);
        names.collect()
    }

    #[test]
    fn instance_with_fewer_connections_of_two_is_tried_first() {
        let targets = Targets::default();
        targets.set(vec![backend(1, "a", 1), backend(1, "b", 2), backend(1, "c", 3)]);
        // Both random numbers select an instance: here `a` and `b`.
        let random = 1 << 32;
        let first = targets.candidates(1, 0, random);
        assert_eq!(names(&first), ["a", "b", "c"]);
        let open = first[0].choose();
        assert_eq!(names(&targets.candidates(1, 0, random)), ["b", "a", "c"]);
        drop(open);
        assert_eq!(names(&targets.candidates(1, 0, random)), ["a", "b", "c"]);
        assert!(targets.candidates(2, 0, random).is_empty());
    }

    #[test]
    fn failed_instances_are_tried_last_for_some_time() {
        let targets = Targets::default();
        targets.set(vec![backend(1, "a", 1), backend(1, "b", 2), backend(1, "c", 2)]);
        let all = targets.candidates(1, 0, 0);
        all[0].avoid_after_refusal(true, 0);
        assert_eq!(names(&targets.candidates(1, 0, 0)), ["b", "c", "a"]);
        targets.unreachable(all[1].backend.forwarder, 0);
        assert_eq!(names(&targets.candidates(1, REFUSED_MS, 0))[0], "a");
        let later = targets.candidates(1, UNREACHABLE_MS, 1);
        assert_eq!(names(&later)[0], "b");
    }

    #[test]
    fn service_is_unready_only_while_all_instances_are() {
        let targets = Targets::default();
        targets.set(vec![backend(1, "a", 1), backend(1, "b", 2)]);
        let all = targets.candidates(1, 0, 0);
        all[0].avoid_after_refusal(false, 0);
        all[1].avoid_after_refusal(true, 0); // a client has tried a closed port
        assert!(!targets.are_all_unready(1, 0));
        targets.unreachable(all[1].backend.forwarder, 0);
        assert!(targets.are_all_unready(1, REFUSED_MS - 1));
        assert!(!targets.are_all_unready(1, REFUSED_MS) && !targets.are_all_unready(2, 0));
    }

    #[test]
    fn remaining_instances_keep_their_connections_when_others_change() {
        let targets = Targets::default();
        targets.set(vec![backend(1, "a", 1), backend(1, "b", 2)]);
        let open = targets.candidates(1, 0, 0)[0].choose();
        targets.set(vec![backend(1, "a", 1), backend(1, "c", 2)]);
        targets.change(vec![backend(1, "d", 3), backend(1, "d", 3)], &[backend(1, "c", 2)]);
        let random = 1 << 32;
        assert_eq!(names(&targets.candidates(1, 0, random)), ["d", "a"]);
        drop(open);
        assert_eq!(names(&targets.candidates(1, 0, random)), ["a", "d"]);
        targets.change(Vec::new(), &[backend(1, "a", 1), backend(1, "d", 3)]);
        assert!(targets.candidates(1, 0, 0).is_empty());
    }
}
