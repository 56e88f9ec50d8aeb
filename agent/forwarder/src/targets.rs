//! The instances of all services, as the near side of a connection sees them: which one is tried first.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::{Mutex, RwLock};
use small_code::SortedSet;
use tokio::sync::{Notify, watch};

use crate::Backend;
use crate::load::{Connections, Load, PERIOD_MS};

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
    connections: Mutex<Connections>,
    /// True once the routes no longer contain it.
    is_removed: AtomicBool,
    /// True once a task checks its machine. Only for hosts on other machines.
    pub(crate) is_monitored: AtomicBool,
    /// True while its machine does not answer these checks.
    pub(crate) is_lost: AtomicBool,
    /// Notified after each check while it is lost.
    pub(crate) losses: Notify,
    /// Time until which others are tried first.
    avoided_until_ms: AtomicU64,
    /// Time until which it counts as not ready.
    unready_until_ms: AtomicU64,
}

/// A connection to an instance. It counts until it is dropped.
#[derive(Debug)]
pub(crate) struct Chosen {
    pub(crate) target: Arc<Target>,
    /// Period in which the client has last sent data.
    period: AtomicU64,
}

impl Target {
    fn new(backend: Backend) -> Arc<Target> {
        Arc::new(Target {
            backend,
            connections: Mutex::default(),
            is_removed: AtomicBool::new(false),
            is_monitored: AtomicBool::new(false),
            is_lost: AtomicBool::new(false),
            losses: Notify::new(),
            avoided_until_ms: AtomicU64::new(0),
            unready_until_ms: AtomicU64::new(0),
        })
    }

    /// Counts a connection to the instance.
    pub(crate) fn choose(self: &Arc<Target>, now_ms: u64) -> Chosen {
        let period = now_ms / PERIOD_MS;
        self.connections.lock().add(period);
        Chosen { target: self.clone(), period: period.into() }
    }

    pub(crate) fn load(&self, now_ms: u64) -> Load {
        self.connections.lock().load(now_ms / PERIOD_MS)
    }

    /// Returns whether further requests should go to another instance.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_removed.load(Relaxed) || self.is_lost.load(Relaxed)
    }

    fn is_avoided(&self, now_ms: u64) -> bool {
        self.avoided_until_ms.load(Relaxed) > now_ms
    }

    /// Returns whether its machine was found unreachable after this time.
    pub(crate) fn was_unreachable_after(&self, time_ms: u64) -> bool {
        self.is_avoided(time_ms + UNREACHABLE_MS)
    }

    /// Lets connections try other instances first for some time, because its machine does not answer.
    pub(crate) fn avoid_as_unreachable(&self, now_ms: u64) {
        self.avoided_until_ms.store(now_ms + UNREACHABLE_MS, Relaxed);
        self.unready_until_ms.store(now_ms + UNREACHABLE_MS, Relaxed);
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

impl Chosen {
    /// Records that the client has sent data.
    pub(crate) fn touch(&self, now_ms: u64) {
        let period = now_ms / PERIOD_MS;
        if self.period.load(Relaxed) != period {
            let mut connections = self.target.connections.lock();
            connections.remove(self.period.swap(period, Relaxed));
            connections.add(period);
        }
    }
}

impl Drop for Chosen {
    fn drop(&mut self) {
        self.target.connections.lock().remove(self.period.load(Relaxed));
    }
}

/// The instances of all services.
#[derive(Debug)]
pub(crate) struct Targets {
    services: RwLock<HashMap<u16, Vec<Arc<Target>>>>,
    /// Hosts on this machine, by id. `None`: the routes do not contain it.
    hosts: RwLock<HashMap<Arc<str>, Option<Arc<Target>>>>,
    /// Number of the last change.
    changes: watch::Sender<u64>,
}

impl Default for Targets {
    fn default() -> Targets {
        Targets {
            services: RwLock::default(),
            hosts: RwLock::default(),
            changes: watch::Sender::new(0),
        }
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
        known.values().for_each(|target| target.is_removed.store(true, Relaxed));
        drop(services);
        self.changed();
    }

    /// Adds and removes instances.
    pub(crate) fn change(&self, added: Vec<Backend>, removed: &[Backend]) {
        let mut services = self.services.write();
        for backend in removed {
            if let Some(targets) = services.get_mut(&backend.service) {
                for target in targets.extract_if(.., |target| target.backend == *backend) {
                    target.is_removed.store(true, Relaxed);
                }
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

    /// Replaces the ids of the hosts on this machine.
    pub(crate) fn set_hosts(&self, ids: Vec<Arc<str>>) {
        *self.hosts.write() = ids.into_iter().map(|id| (id, None)).collect();
        self.changed();
    }

    /// Returns whether an instance is a host on this machine.
    pub(crate) fn is_local_host(&self, id: &str) -> bool {
        self.hosts.read().contains_key(id)
    }

    fn changed(&self) {
        let services = self.services.read();
        for (id, host) in self.hosts.write().iter_mut() {
            *host = services.values().flatten().find(|it| it.backend.instance == *id).cloned();
        }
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

    /// Like [`candidates`](Self::candidates), but begins with the hosts on this machine that have room.
    pub(crate) fn local_first(&self, service: u16, now_ms: u64, random: u64) -> Vec<Arc<Target>> {
        let mut rest = self.candidates(service, now_ms, random);
        let hosts = self.hosts.read();
        let is_usable = |it: &&Arc<Target>| it.backend.service == service && !it.is_avoided(now_ms);
        let mut first: Vec<_> = hosts.values().flatten().filter(is_usable).cloned().collect();
        if first.is_empty() {
            return rest;
        }
        first.sort_by_cached_key(|host| host.load(now_ms).open);
        let is_remote = |it: &&Arc<Target>| !hosts.contains_key(&it.backend.instance);
        if let Some(remote) = rest.iter().filter(is_usable).find(is_remote) {
            first.retain(|host| host.load(now_ms).has_room(remote.load(now_ms)));
            first.push(remote.clone());
        }
        rest.retain(|other| !first.iter().any(|it| Arc::ptr_eq(it, other)));
        first.append(&mut rest);
        first
    }

    /// Returns whether a service has instances, and each has been found not ready shortly before this time or since.
    pub(crate) fn are_all_unready(&self, service: u16, since_ms: u64) -> bool {
        let is_unready = |target: &Arc<Target>| target.unready_until_ms.load(Relaxed) > since_ms;
        self.services.read().get(&service).is_some_and(|targets| targets.iter().all(is_unready))
    }

    /// Returns the forwarders of all machines that have instances.
    pub(crate) fn forwarders(&self) -> SortedSet<SocketAddr> {
        let mut forwarders = SortedSet::new();
        for target in self.services.read().values().flatten() {
            forwarders.insert(target.backend.forwarder);
        }
        forwarders
    }

    /// Tries the instances of a machine last for some time, because its forwarder does not answer.
    pub(crate) fn unreachable(&self, forwarder: SocketAddr, now_ms: u64) {
        for target in self.services.read().values().flatten() {
            if target.backend.forwarder == forwarder {
                target.avoid_as_unreachable(now_ms);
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
    let is_good = |target: &&Arc<Target>| !target.is_avoided(now_ms);
    let first = [one, other]
        .into_iter()
        .filter_map(|start| from(start).find(is_good))
        .min_by_key(|target| target.load(now_ms).open);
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
        let open = first[0].choose(0);
        assert_eq!(names(&targets.candidates(1, 0, random)), ["b", "a", "c"]);
        drop(open);
        assert_eq!(names(&targets.candidates(1, 0, random)), ["a", "b", "c"]);
        assert!(targets.candidates(2, 0, random).is_empty());
    }

    /// Opens connections to the local host `a` and two remote ones, with a pause after each.
    fn program_with(count: u64, pause_ms: u64) -> (Targets, Vec<Chosen>) {
        let (targets, mut random) = (Targets::default(), fastrand::Rng::with_seed(1));
        targets.set_hosts(vec!["a".into()]);
        targets.set(vec![backend(1, "a", 1), backend(1, "b", 2), backend(1, "c", 3)]);
        let open = |now_ms| targets.local_first(1, now_ms, random.u64(..))[0].choose(now_ms);
        let open = (0..count).map(|number| number * pause_ms).map(open).collect();
        (targets, open)
    }

    #[test]
    fn local_host_is_preferred_until_it_is_busy_or_crowded() {
        for (count, pause_ms, local, remote_min) in [
            (16, 0, 16..=16, 0),
            (256, 0, 195..=220, 10),
            (500, PERIOD_MS, 500..=500, 0),
            (3_000, 0, 1_150..=1_200, 850),
            (3_000, PERIOD_MS, 1_320..=1_370, 780),
        ] {
            let (_, open) = program_with(count, pause_ms);
            let share =
                |id: &str| open.iter().filter(|it| &*it.target.backend.instance == id).count();
            let [a, b, c] = ["a", "b", "c"].map(share);
            assert!(local.contains(&a) && b.min(c) >= remote_min, "{count}: {a}, {b}, {c}");
        }
    }

    #[test]
    fn idle_streams_leave_room_on_the_local_host() {
        let ((targets, open), later) = (program_with(3_000, 0), 2 * PERIOD_MS);
        assert_eq!(names(&targets.local_first(1, later, 1)), ["a", "b", "c"]);
        open[..16].iter().for_each(|local| local.touch(later));
        assert_ne!(names(&targets.local_first(1, later, 1))[0], "a");
    }

    #[test]
    fn ordinary_instances_are_not_preferred() {
        let (targets, _) = program_with(0, 0);
        targets.change(vec![backend(2, "d", 1), backend(2, "e", 2)], &[]);
        assert_eq!(names(&targets.local_first(2, 0, 1)), ["e", "d"]);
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
        let open = targets.candidates(1, 0, 0)[0].choose(0);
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
