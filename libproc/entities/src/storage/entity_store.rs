//! The storage, the level and the caches that all entities of a node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use libproc::Node;
use parking_lot::Mutex;
use small_code::{SortedMap, SortedSet};
use state::Storage;

use crate::forms::level::SharedLevel;
use crate::forms::lost_values::Accepted;
use crate::node::attempts::Attempts;
use crate::node::clock::Clock;
use crate::node::history::{Cause, Happened, History};
use crate::node::meters::Meters;
use crate::node::outcome_cache::OutcomeCache;
use crate::node::passivation::Residents;
use crate::routing::feed::Feeds;
use crate::routing::followers::Watched;
use crate::routing::router::Router;
use crate::storage::constraints::Constraints;
use crate::storage::lease::Sightings;
use crate::storage::opening::Removed;
use crate::storage::permits::Permits;
use crate::storage::reading_replies::LARGE_READS;

/// The storage of the entities, with the leases observed in it.
pub(crate) struct EntityStore {
    pub(crate) storage: Arc<dyn Storage>,
    /// The same storage, for renewals of the lease, which must not wait behind other requests.
    pub(crate) urgent: Arc<dyn Storage>,
    /// See [`EntityStore::level`].
    pub(crate) level: Arc<SharedLevel>,
    /// Level to which this node raises the store. Unknown until it hosts a kind.
    pub(crate) needed_level: SharedLevel,
    /// See [`Store::starting_at`](crate::Store::starting_at).
    pub(crate) first_level: SharedLevel,
    /// See [`Store::set_build`](crate::Store::set_build). `None`: it was not called.
    pub(crate) build: Mutex<Option<u64>>,
    /// The last lease for which [`EntityStore::note_serving`] has succeeded.
    pub(crate) noted_lease: tokio::sync::Mutex<String>,
    /// See [`Store::set_lease_note`](crate::Store::set_lease_note).
    pub(crate) lease_note: Mutex<Option<String>>,
    pub(crate) residents: Arc<Residents>,
    /// Estimated memory of the parked entities of all kinds, in bytes.
    pub(crate) parked_bytes: Arc<AtomicUsize>,
    /// The node that sends and answers the pings of quiet leases. `None`: this node writes each renewal.
    pub(crate) pinging_node: Option<Node>,
    /// True if the program has set the duration of its lease, or hosts a kind that cannot hold all its work.
    pub(crate) needs_full_lease: AtomicBool,
    pub(crate) sightings: Mutex<Sightings>,
    /// Known locations of entities, by kind.
    routers: Mutex<SortedMap<&'static str, Arc<Router>>>,
    /// Last known content of the variables that [`Names::removed`](crate::forms::record::Names::removed) names.
    pub(crate) removed: Mutex<SortedMap<String, Removed>>,
    /// Time of the last [conflict](EntityStore::note_lost_creation). `None`: there was none.
    pub(crate) lost_creation: Mutex<Option<tokio::time::Instant>>,
    /// Names of the records with a [refusal](EntityStore::note_refusal).
    pub(crate) refused: Mutex<BTreeSet<String>>,
    /// See [`EntityStore::read_constraints`].
    pub(crate) constraints: Arc<Constraints>,
    /// Kinds whose version this node has [noted](EntityStore::note_version) in the store.
    pub(crate) noted: Mutex<SortedSet<&'static str>>,
    /// The [warnings about names](crate::instance::naming) that this node has logged, each after its kind.
    pub(crate) warned: Mutex<SortedSet<(&'static str, &'static str)>>,
    /// The changes that the last successful check has accepted, by kind.
    pub(crate) accepted: Mutex<SortedMap<&'static str, Arc<Accepted>>>,
    /// Held while a post [runs alone](crate::instance::posts::attempts).
    pub(crate) counted_post: tokio::sync::Mutex<()>,
    /// The last result of [`EntityStore::outcome_of`]. The receivers of an outcome share one read and one copy.
    pub(crate) last_outcome: tokio::sync::Mutex<Option<state::Entry>>,
    pub(crate) outcome_cache: Arc<OutcomeCache>,
    /// See [`LARGE_READS`].
    pub(crate) large_reads: tokio::sync::Semaphore,
    pub(crate) meters: Meters,
    pub(crate) history: History,
    pub(crate) watched: Watched,
    pub(crate) feeds: Arc<Feeds>,
    /// Bounds the memory and the requests for removing expired events.
    pub(crate) removing_events: tokio::sync::Semaphore,
    pub(crate) attempts: Attempts,
    pub(crate) permits: Permits,
    /// The last lease for which [`EntityStore::declare_indexes`] has succeeded, by kind.
    pub(crate) declared: tokio::sync::Mutex<BTreeMap<String, String>>,
    clock: Clock,
    /// True while the [`Store`](crate::Store) closes.
    pub(crate) is_closing: Arc<AtomicBool>,
}

impl EntityStore {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> EntityStore {
        EntityStore::with_pings(storage, None)
    }

    pub(crate) fn with_pings(storage: Arc<dyn Storage>, pinging_node: Option<Node>) -> EntityStore {
        let clock = Clock::start();
        EntityStore {
            history: History::new(clock.now_ms()),
            urgent: storage.urgent().unwrap_or_else(|| storage.clone()),
            level: Arc::default(),
            needed_level: SharedLevel::default(),
            first_level: SharedLevel::default(),
            build: Mutex::default(),
            noted_lease: tokio::sync::Mutex::default(),
            lease_note: Mutex::default(),
            residents: Arc::default(),
            parked_bytes: Arc::default(),
            storage,
            pinging_node,
            needs_full_lease: AtomicBool::new(false),
            sightings: Mutex::default(),
            routers: Mutex::default(),
            removed: Mutex::default(),
            lost_creation: Mutex::default(),
            refused: Mutex::default(),
            constraints: Arc::default(),
            noted: Mutex::default(),
            warned: Mutex::default(),
            accepted: Mutex::default(),
            counted_post: tokio::sync::Mutex::default(),
            last_outcome: tokio::sync::Mutex::default(),
            outcome_cache: Arc::default(),
            large_reads: tokio::sync::Semaphore::new(LARGE_READS),
            meters: Meters::default(),
            watched: Watched::default(),
            feeds: Arc::default(),
            removing_events: tokio::sync::Semaphore::new(4),
            attempts: Attempts::default(),
            permits: Permits::default(),
            declared: tokio::sync::Mutex::default(),
            clock,
            is_closing: Arc::default(),
        }
    }

    /// Returns the time for timers, in milliseconds since 1970. It follows the system's clock, and
    /// in tests a paused clock of tokio.
    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Adds a method or an attempt of the entity with this kind and key to the history.
    pub(crate) fn note(
        &self,
        (kind, key): (&'static str, Arc<str>),
        (method, cause): (&'static str, Cause),
        duration: Duration,
        error: Option<Box<str>>,
    ) {
        let (at_ms, duration_us) = (self.now_ms(), duration.as_micros() as u64);
        self.history.add(
            Happened { kind, key, at_ms, method, cause, duration_us, error },
            self.residents.limit(),
        );
    }

    /// Returns true while this node stops, or gives up its entities.
    pub(crate) fn starts_no_attempts(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed) || self.attempts.is_stopping()
    }

    /// Returns the router that all entities of this node share for a kind.
    pub(crate) fn router(&self, node: &Node, kind: &'static str) -> Arc<Router> {
        let mut routers = self.routers.lock();
        let new = || Arc::new(Router::new(node.clone(), kind, Some(self.is_closing.clone())));
        routers.entry(kind).or_insert_with(new).clone()
    }
}
