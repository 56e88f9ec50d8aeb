//! The instances on this machine, as the far side of a connection sees them: whether they accept connections, and
//! whether these are idle.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::{Mutex, RwLock};

use crate::request::{Answer, Readiness};
use crate::{Instance, Program, Protocol};

/// Time without data after which a connection to a draining instance counts as idle, in milliseconds.
const IDLE_MS: u64 = 2_000;

/// Time for which an instance that is not ready gets the datagrams of a tunnel, in milliseconds. Then its clients look
/// for a ready one again.
const WAIVED_MS: u64 = 10_000;

/// The instances on this machine.
#[derive(Debug, Default)]
pub(crate) struct Instances(RwLock<HashMap<Arc<str>, Arc<Own>>>);

/// An instance on this machine.
#[derive(Debug, Default)]
struct Own {
    /// Set once the instance is about to end.
    draining: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ready: bool,
    running: bool,
    ports: BTreeMap<(Protocol, u16), Program>,
    others: Option<Program>,
    /// Open connections by number.
    open: HashMap<u64, Arc<Activity>>,
    /// Number of the last connection.
    last: u64,
}

/// What happens on a connection to an instance.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Time of the last data.
    last_ms: AtomicU64,
    /// True between two requests: the last response is complete.
    between_requests: AtomicBool,
}

/// A connection to an instance. It counts as open until it is dropped.
#[derive(Debug)]
pub(crate) struct Open {
    own: Arc<Own>,
    number: u64,
    /// Time until which the instance does not have to be ready.
    waived_until_ms: u64,
    activity: Arc<Activity>,
}

impl Instances {
    /// Replaces the instances. Connections to those that are removed continue.
    pub(crate) fn set(&self, instances: Vec<Instance>) {
        let mut all = self.0.write();
        let mut former = std::mem::take(&mut *all);
        for instance in instances {
            let own = former.remove(&instance.id).unwrap_or_default();
            let mut state = own.state.lock();
            (state.ready, state.running) = (instance.ready, instance.running);
            state.ports = instance.ports;
            state.others = instance.others;
            drop(state);
            all.insert(instance.id, own);
        }
        for ended in former.into_values() {
            let mut state = ended.state.lock();
            (state.ready, state.running) = (false, false);
        }
    }

    /// Admits a connection to a port of an instance. Returns its program.
    ///
    /// # Errors
    /// The instance does not accept connections.
    pub(crate) fn admit(
        &self,
        id: &str,
        (protocol, port): (Protocol, u16),
        readiness: Readiness,
        now_ms: u64,
    ) -> Result<(Open, Program), Answer> {
        let own = self.0.read().get(id).cloned().ok_or(Answer::Unknown)?;
        let mut state = own.state.lock();
        let other = || Some(state.others.as_ref()?.at_port(port));
        let program = state.ports.get(&(protocol, port)).cloned().or_else(other);
        let program = program.ok_or(Answer::Unknown)?;
        let is_waived = readiness == Readiness::Waived;
        // Read under the lock: a drain that begins later sees the connection.
        match (own.draining.load(Relaxed), state.ready || is_waived && state.running) {
            (true, _) => return Err(Answer::Draining),
            (false, false) => return Err(Answer::NotReady),
            (false, true) => {}
        }
        let activity = Arc::new(Activity { last_ms: now_ms.into(), ..Activity::default() });
        state.last += 1;
        let number = state.last;
        state.open.insert(number, activity.clone());
        drop(state);
        let waived_until_ms = if is_waived { now_ms + WAIVED_MS } else { 0 };
        let open = Open { own, number, waived_until_ms, activity };
        Ok((open, program))
    }

    /// Refuses new connections to an instance from now on.
    pub(crate) fn drain(&self, id: &str) {
        if let Some(own) = self.0.read().get(id) {
            let _state = own.state.lock(); // waits for a connection that is being admitted
            own.draining.store(true, Relaxed);
        }
    }

    /// Returns whether an instance has no connections, or only idle ones.
    pub(crate) fn is_idle(&self, id: &str, now_ms: u64) -> bool {
        let Some(own) = self.0.read().get(id).cloned() else {
            return true;
        };
        let state = own.state.lock();
        let mut open = state.open.values();
        open.all(|activity| {
            activity.between_requests.load(Relaxed)
                || now_ms >= activity.last_ms.load(Relaxed) + IDLE_MS
        })
    }
}

impl Open {
    /// Returns whether the instance is about to end.
    pub(crate) fn is_draining(&self) -> bool {
        self.own.draining.load(Relaxed)
    }

    /// Returns whether the instance accepts further datagrams.
    pub(crate) fn accepts(&self, now_ms: u64) -> bool {
        let state = self.own.state.lock();
        !self.is_draining() && (state.ready || state.running && now_ms < self.waived_until_ms)
    }

    /// Records that data has arrived from one of the two sides.
    pub(crate) fn touch(&self, now_ms: u64, between_requests: bool) {
        self.activity.last_ms.store(now_ms, Relaxed);
        let flag = &self.activity.between_requests;
        flag.store(between_requests, Relaxed);
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.own.state.lock().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PORT: (Protocol, u16) = (Protocol::Tcp, 80);

    fn instance(id: &str, ready: bool) -> Instance {
        let program = Program {
            addresses: vec![([127, 0, 0, 1], 31_000).into()],
            network: None,
            clients: None,
            own: None,
            proxy: false,
        };
        Instance {
            id: id.into(),
            ready,
            running: true,
            ports: [(PORT, program)].into(),
            others: None,
        }
    }

    #[test]
    fn only_ready_instances_accept_connections() {
        let instances = Instances::default();
        instances.set(vec![instance("a", true), instance("b", false)]);
        let answer = |id: &str, port| instances.admit(id, port, Readiness::Required, 0).err();
        assert_eq!(answer("a", PORT), None);
        assert_eq!(answer("a", (Protocol::Tcp, 81)), Some(Answer::Unknown));
        assert_eq!(answer("a", (Protocol::Udp, 80)), Some(Answer::Unknown));
        assert_eq!(answer("b", PORT), Some(Answer::NotReady));
        assert_eq!(answer("c", PORT), Some(Answer::Unknown));
        let (open, _) = instances.admit("a", PORT, Readiness::Required, 0).unwrap();
        assert!(open.accepts(0));
        instances.drain("a");
        assert_eq!(answer("a", PORT), Some(Answer::Draining));
        instances.set(vec![instance("a", true), instance("b", true)]); // does not end the drain
        assert_eq!(answer("a", PORT), Some(Answer::Draining));
        let (other, _) = instances.admit("b", PORT, Readiness::Required, 0).unwrap();
        instances.set(Vec::new());
        assert!(!open.accepts(0) && !other.accepts(0));
    }

    #[test]
    fn running_instance_accepts_clients_that_found_no_ready_one() {
        let instances = Instances::default();
        instances
            .set(vec![instance("a", false), Instance { running: false, ..instance("b", false) }]);
        let admit = |id: &str, readiness| instances.admit(id, PORT, readiness, 0);
        assert_eq!(admit("a", Readiness::Preferred).err(), Some(Answer::NotReady));
        assert_eq!(admit("b", Readiness::Waived).err(), Some(Answer::NotReady));
        let (open, _) = admit("a", Readiness::Waived).unwrap();
        assert!(open.accepts(WAIVED_MS - 1) && !open.accepts(WAIVED_MS));
        instances.drain("a");
        assert_eq!(admit("a", Readiness::Waived).err(), Some(Answer::Draining));
    }

    #[test]
    fn instance_is_idle_when_its_connections_have_ended_or_pause() {
        let instances = Instances::default();
        instances.set(vec![instance("a", true)]);
        let (first, _) = instances.admit("a", PORT, Readiness::Required, 0).unwrap();
        let (second, _) = instances.admit("a", PORT, Readiness::Required, 0).unwrap();
        assert!(!instances.is_idle("a", IDLE_MS - 1));
        assert!(instances.is_idle("a", IDLE_MS));
        first.touch(1_000, false);
        assert!(!instances.is_idle("a", IDLE_MS));
        first.touch(1_500, true); // a complete response
        assert!(instances.is_idle("a", IDLE_MS));
        second.touch(1_500, false);
        assert!(!instances.is_idle("a", IDLE_MS));
        drop(second);
        assert!(instances.is_idle("a", IDLE_MS) && instances.is_idle("b", 0));
    }
}
