//! The storage, the level and the caches that all entities of a node share.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use libproc::Node;
use parking_lot::Mutex;
use state::Storage;

use crate::forms::level::SharedLevel;
use crate::forms::lost_values::Accepted;
use crate::node::clock::Clock;
use crate::node::meters::Meters;
use crate::node::passivation::Residents;
use crate::routing::followers::Watched;
use crate::routing::router::Router;
use crate::storage::constraints::Constraints;
use crate::storage::lease::Sightings;
use crate::storage::opening::Removed;

/// The storage of the entities, with the leases observed in it.
pub(crate) struct EntityStore {
    pub(crate) storage: Arc<dyn Storage>,
    /// The same storage, for renewals of the lease, which must not wait behind other requests.
    pub(crate) urgent: Arc<dyn Storage>,
    /// See [`EntityStore::level`].
    pub(crate) level: Arc<SharedLevel>,
    /// Highest level that the kinds of this node [need](crate::instance::kind::needed_level).
    pub(crate) needed_level: SharedLevel,
    /// See [`Store::starting_at`](crate::Store::starting_at).
    pub(crate) first_level: SharedLevel,
    /// See [`Store::set_certificate`](crate::Store::set_certificate).
    pub(crate) certificate: OnceLock<String>,
    /// See [`Store::set_process`](crate::Store::set_process).
    pub(crate) process: OnceLock<String>,
    /// See [`Store::set_build`](crate::Store::set_build). `None`: it was not called.
    pub(crate) build: Mutex<Option<u64>>,
    /// The last lease for which [`EntityStore::note_serving`] has succeeded.
    pub(crate) noted_lease: tokio::sync::Mutex<String>,
    /// See [`Store::set_lease_note`](crate::Store::set_lease_note).
    pub(crate) lease_note: Mutex<Option<String>>,
    pub(crate) residents: Arc<Residents>,
    /// Estimated memory of the parked entities of all kinds, in bytes.
    pub(crate) parked_bytes: Arc<AtomicUsize>,
    /// See [`Store::renew_by_reads`](crate::Store::renew_by_reads).
    pub(crate) pinging_node: OnceLock<Node>,
    /// True if the program has set the duration of its lease, or hosts a kind that cannot hold all its work.
    pub(crate) needs_full_lease: AtomicBool,
    pub(crate) sightings: Mutex<Sightings>,
    /// Known locations of entities, by kind.
    routers: Mutex<BTreeMap<&'static str, Arc<Router>>>,
    /// Last known content of the variables that [`Names::removed`](crate::forms::record::Names::removed) names.
    pub(crate) removed: Mutex<BTreeMap<String, Removed>>,
    /// Names of the records with a [refusal](EntityStore::note_refusal).
    pub(crate) refused: Mutex<BTreeSet<String>>,
    /// See [`EntityStore::read_constraints`].
    pub(crate) constraints: OnceLock<Option<Arc<Constraints>>>,
    /// Kinds whose version this node has [noted](EntityStore::note_version) in the store.
    pub(crate) noted: Mutex<BTreeSet<&'static str>>,
    /// The changes that the last successful check has accepted, by kind.
    pub(crate) accepted: Mutex<BTreeMap<&'static str, Arc<Accepted>>>,
    /// Held while a post [runs alone](crate::instance::posts::attempts).
    pub(crate) counted_post: tokio::sync::Mutex<()>,
    pub(crate) meters: Meters,
    pub(crate) watched: Watched,
    /// See [`Store::set_context`](crate::Store::set_context).
    pub(crate) context: OnceLock<Arc<dyn Any + Send + Sync>>,
    clock: Clock,
    /// True while the [`Store`](crate::Store) closes.
    pub(crate) is_closing: Arc<AtomicBool>,
}

impl EntityStore {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> EntityStore {
        EntityStore {
            urgent: storage.urgent().unwrap_or_else(|| storage.clone()),
            level: Arc::default(),
            needed_level: SharedLevel::default(),
            first_level: SharedLevel::default(),
            certificate: OnceLock::new(),
            process: OnceLock::new(),
            build: Mutex::default(),
            noted_lease: tokio::sync::Mutex::default(),
            lease_note: Mutex::default(),
            residents: Arc::default(),
            parked_bytes: Arc::default(),
            storage,
            pinging_node: OnceLock::new(),
            needs_full_lease: AtomicBool::new(false),
            sightings: Mutex::default(),
            routers: Mutex::default(),
            removed: Mutex::default(),
            refused: Mutex::default(),
            constraints: OnceLock::new(),
            noted: Mutex::default(),
            accepted: Mutex::default(),
            counted_post: tokio::sync::Mutex::default(),
            meters: Meters::default(),
            watched: Watched::default(),
            context: OnceLock::new(),
            clock: Clock::start(),
            is_closing: Arc::default(),
        }
    }

    /// Returns the time for timers, in milliseconds since 1970. It follows the system's clock, and
    /// in tests a paused clock of tokio.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Returns the router that all entities of this node share for a kind.
    pub(crate) fn router(&self, node: &Node, kind: &'static str) -> Arc<Router> {
        let mut routers = self.routers.lock();
        let new = || Arc::new(Router::new(node.clone(), kind, Some(self.is_closing.clone())));
        routers.entry(kind).or_insert_with(new).clone()
    }
}
