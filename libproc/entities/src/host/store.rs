//! The store of entities and their leases.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use libproc::Node;
use libproc::prelude::*;
use parking_lot::Mutex;
use replog::{Log, LogOptions, NodeId, Place};
use state::{Change, Storage, StorageError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::client::entities::Entities;
use crate::client::single::Single;
use crate::forms::key::escape;
use crate::forms::level::Level;
use crate::host::in_memory::ENDLESS;
use crate::host::{Host, Kind};
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;
use crate::instance::site::Program;
use crate::node::background::{run_in_background, spawn_background, spawn_worker};
use crate::node::joining::join_all;
use crate::node::meters::MeterReading;
use crate::replicated::replicas::{self, Replicas};
use crate::replicated::served::{self, LOG, Remote};
use crate::routing::error::StoreError;
use crate::routing::protocol::{Close, Finish, Hosting, KeepRunning, host_id};
use crate::storage::entity_store::EntityStore;
use crate::storage::lease::renewing::Identity;
use crate::storage::lease::{self, Lease};
use crate::storage::leases::{self, OtherLease};

/// Default time for which a closing store lets its entities answer requests.
const REQUESTS: Duration = Duration::from_secs(10);
/// Maximum for this time.
const REQUESTS_MAX: Duration = Duration::from_secs(24 * 3600);
/// Interval at which [`Store::ready`] checks the lease.
const READY: Duration = Duration::from_millis(10);
/// Time for other nodes to learn that a host has closed, and for their last requests to arrive.
const LINGER: Duration = Duration::from_secs(1);
/// Minimum duration of a lease. Shorter ones could expire during a normal renewal over network and
/// disk.
const LENGTH_MIN: Duration = Duration::from_millis(500);

/// The store of entities, as used by one node. Cheap to clone.
///
/// With a [reserved worker](libproc::NodeBuilder::reserve_worker), the node keeps its lease while a handler blocks.
/// ZooKeeper suits thousands of entities at most. Its commits have at most 1 MB, so the timers, steps, tasks and
/// promises of an entity are limited to 256 KiB in total at every level.
#[derive(Clone)]
pub struct Store {
    node: Node,
    entity_store: Arc<EntityStore>,
    /// The storage of `entity_store`. `None`: it is not a replicated log.
    remote: Option<Remote>,
    length: Duration,
    identity: Arc<Identity>,
    program: Arc<Program>,
    local: Arc<Mutex<LocalStore>>,
}

/// The hosts and the lease of this node.
#[derive(Default)]
struct LocalStore {
    hosts: Vec<Pid<Hosting>>,
    /// The lease of this node and the process that renews it. `None` until the node hosts entities.
    lease: Option<(Leased, Upid)>,
}

type Leased = watch::Receiver<Option<Arc<Lease>>>;

impl Store {
    /// Opens the replicated store of a cluster. `replicas` are the addresses of three or five
    /// nodes, the same on every node. Each of them keeps its replica in `directory`; other nodes
    /// access the store over the network.
    ///
    /// The store works while more than half of the replicas can communicate. Before its first use,
    /// all replicas must have been started.
    ///
    /// # Errors
    /// [`StoreError`] when the files of this node's replica cannot be used.
    pub async fn open(
        node: &Node,
        replicas: impl IntoIterator<Item = SocketAddr>,
        directory: impl Into<PathBuf>,
    ) -> Result<Store, StoreError> {
        let place = Place::Directory(directory.into());
        Store::replicated(node, replicas, |options| options.place = place).await
    }

    /// Like [`open`](Store::open), with further options for the replica of this node.
    ///
    /// # Errors
    /// Like [`open`](Store::open).
    pub async fn replicated(
        node: &Node,
        replicas: impl IntoIterator<Item = SocketAddr>,
        options: impl FnOnce(&mut LogOptions),
    ) -> Result<Store, StoreError> {
        let number =
            |address: SocketAddr| (NodeId(replog::cluster_of(&address.to_string()).0), address);
        let replicas: BTreeMap<_, _> = replicas.into_iter().map(number).collect();
        if replicas.is_empty() {
            return Err(StoreError::NoReplicas);
        }
        let (here, _) = number(node.address());
        if replicas.contains_key(&here) {
            let nowhere = Place::Directory(PathBuf::new());
            let mut chosen = LogOptions::new(LOG, here, replicas.clone(), nowhere);
            LOG.clone_into(&mut chosen.name);
            options(&mut chosen);
            let log = Log::open(node, chosen).await?;
            served::serve(node, log, None)?;
        }
        let remote = Remote::new(node, replicas.into_values().collect());
        Ok(Store::with_remote(node, remote))
    }

    /// Like [`open`](Store::open), for replicas that are known by name, as `host:port`. `own` is the
    /// name of the replica on this node, with its directory. `None`: this node has no replica.
    ///
    /// The names are resolved again every few seconds. So a replica can get another address, as a
    /// pod does, or move to a new machine: start it there under the same name, with its directory or
    /// an empty one, which is then filled from the other replicas. On Kubernetes, use a headless
    /// service that publishes the addresses of pods that are not ready yet.
    ///
    /// ```no_run
    /// # async fn example(node: libproc::Node) -> Result<(), entities::StoreError> {
    /// let replicas = ["kv-0.kv:5050", "kv-1.kv:5050", "kv-2.kv:5050"];
    /// let own = Some(("kv-0.kv:5050", std::path::Path::new("/var/lib/kv")));
    /// let store = entities::Store::open_by_name(&node, replicas, own).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`StoreError`] when the files of this node's replica cannot be used, or `replicas` does not
    /// contain its name.
    pub async fn open_by_name<'a>(
        node: &Node,
        replicas: impl IntoIterator<Item = &'a str>,
        own: Option<(&str, &Path)>,
    ) -> Result<Store, StoreError> {
        let names: Vec<String> = replicas.into_iter().map(str::to_owned).collect();
        if names.is_empty() {
            return Err(StoreError::NoReplicas);
        }
        let own = own.map(|(name, directory)| (name.to_owned(), directory.to_owned()));
        if let Some((name, _)) = &own
            && !names.contains(name)
        {
            return Err(StoreError::UnknownReplica(name.clone()));
        }
        let replicas = Replicas::new(node, names, replicas::resolver(), own);
        Store::of_replicas(replicas).await
    }

    pub(crate) async fn of_replicas(replicas: Replicas) -> Result<Store, StoreError> {
        let node = replicas.node().clone();
        let addresses = replicas.first_addresses().await;
        let log = replicas.open(&addresses).await?;
        if let Some(log) = &log {
            served::serve(&node, log.clone(), None)?;
        }
        let remote = Remote::new(&node, addresses.values().copied().collect());
        run_in_background(&node, replicas.follow(addresses, log, remote.clone()));
        Ok(Store::with_remote(&node, remote))
    }

    /// Uses the store whose [replicas](crate::Replica) are members of this node's cluster, at whichever addresses.
    /// Sends nothing yet. The store serves requests once it was [created](Store::create).
    ///
    /// A full store has a reserve of 10 % for deleting and moving entities, and for handling posts. Handlers that post
    /// fail with `StoreFull` while waiting and failed posts take a quarter of the store. A handler that has already
    /// stored something or sent an ask, or that replies with `as answer`, fails with `Interrupted` or `Lost` instead.
    #[must_use]
    pub fn of_members(node: &Node) -> Store {
        let remote = Remote::of_members(node);
        Store { remote: Some(remote.clone()), ..Store::with_quiet_lease(node, remote) }
    }

    /// Like [`with`](Store::with), and renews the lease by reads from level 3 on.
    #[doc(hidden)]
    #[must_use]
    pub fn with_quiet_lease(node: &Node, storage: impl Storage) -> Store {
        Store::new(node, EntityStore::with_pings(Arc::new(storage), Some(node.clone())))
    }

    /// Lets a quiet lease be short, whichever kinds are hosted so far. For tests.
    #[doc(hidden)]
    pub fn allow_short_lease(&self) {
        self.entity_store.needs_full_lease.store(false, Ordering::Relaxed);
    }

    /// Lets other nodes use the storage of this one, with [`of_members`](Store::of_members).
    #[doc(hidden)]
    pub fn relay(&self) -> Result<(), StoreError> {
        Ok(served::relay(&self.node, self.storage())?)
    }

    fn with_remote(node: &Node, remote: Remote) -> Store {
        Store { remote: Some(remote.clone()), ..Store::with(node, remote) }
    }

    /// Uses any storage shared by all nodes that host these entities: for example a
    /// [`FileStorage`](state::FileStorage) for a program with one node, or
    /// ZooKeeper.
    #[must_use]
    pub fn with(node: &Node, storage: impl Storage) -> Store {
        Store::new(node, EntityStore::new(Arc::new(storage)))
    }

    fn new(node: &Node, entity_store: EntityStore) -> Store {
        Store {
            node: node.clone(),
            entity_store: Arc::new(entity_store),
            remote: None,
            length: lease::LENGTH,
            identity: Arc::default(),
            program: Arc::default(),
            local: Arc::default(),
        }
    }

    /// Like [`with`](Store::with), for a storage that no other node uses, such as a locked file. Entities start at once
    /// after a crash, because there is no lease to wait for.
    ///
    /// # Errors
    /// [`StorageError`] if the leases of earlier processes cannot be removed.
    pub async fn exclusive(node: &Node, storage: impl Storage) -> Result<Store, StorageError> {
        let mut names = storage.names_after(lease::LEASES, "", usize::MAX).await?;
        names.retain(|name| name != leases::LIST); // its stamp must outlast a restart
        for name in names {
            let found = storage.get(&name).await?;
            let removal = found.map(|entry| Change::Expunge { name, expected: entry.version });
            storage.commit(removal.into_iter().collect()).await?;
        }
        Ok(Store::with(node, storage).lease(ENDLESS))
    }

    /// Returns the level as this node knows it. That is [`Level::One`] until the node is [ready](Store::ready).
    #[must_use]
    pub fn level(&self) -> Level {
        self.entity_store().level()
    }

    /// Makes this host raise a store below this level, once no earlier host runs.
    #[doc(hidden)]
    pub fn need_level(&self, level: Level) {
        self.entity_store().needed_level.raise(level);
    }

    /// Sets the level at which a new store begins, and to which this host raises another one. Call this before the
    /// first kind is hosted.
    #[doc(hidden)]
    #[must_use]
    pub fn starting_at(self, level: Level) -> Store {
        self.entity_store().first_level.raise(level);
        self
    }

    /// Sets the duration of the node's lease. Default: 5 seconds; minimum: 0.5 seconds. If the node
    /// stops responding, other nodes take over its entities after 1.25 times this duration. Call
    /// this before the first kind is hosted.
    ///
    /// Without this call, a host with [`of_members`](Store::of_members) and only `#[entity]` kinds uses 1.5 seconds
    /// while its renewals are punctual.
    #[must_use]
    pub fn lease(mut self, length: Duration) -> Store {
        self.entity_store.needs_full_lease.store(true, Ordering::Relaxed);
        self.length = length.max(LENGTH_MIN);
        self
    }

    /// Keeps the running entities within half of `bytes`, or of the memory limit of this process if that is lower. Each
    /// counts as 8 KiB plus three times its stored size, and those that were not used recently stop to make room.
    /// Entities with pending timers or asks do not: if they bring the process to 80 % of its limit, others fail to
    /// start with [`HostFull`](crate::NotStarted::HostFull).
    ///
    /// By default, entities stop only after [`Entity::IDLE`]. Call this before the first kind is hosted.
    #[must_use]
    pub fn memory(self, bytes: u64) -> Store {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.entity_store.residents.set_limit(bytes.min(crate::node::memory::limit()));
        self
    }

    /// Returns the limit in bytes that [`memory`](Store::memory) has resulted in.
    #[doc(hidden)]
    #[must_use]
    pub fn memory_limit(&self) -> usize {
        self.entity_store.residents.limit()
    }

    /// Unloads entities if the process lacks the memory to allocate this number of bytes, and waits until they have
    /// stopped.
    #[doc(hidden)]
    pub async fn make_room(&self, bytes: usize) {
        let residents = &self.entity_store.residents;
        if residents.make_room(bytes) {
            // A caller that is no longer polled would block the queue of `writes`.
            while residents.is_evicting() {
                tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            }
        }
    }

    /// Waits until the host has room to read a state. The future must be polled until it ends or is dropped.
    #[doc(hidden)]
    pub async fn reserve_read(&self) -> crate::node::copies::Reservation {
        self.entity_store.residents.reads.clone().reserve().await
    }

    /// Returns the metrics of each message that entities on this node have received.
    #[doc(hidden)]
    pub fn meter_readings(&self) -> Vec<MeterReading> {
        self.entity_store.meters.readings()
    }

    /// Returns the addresses of the other nodes that have a lease, for [`Node::meet`]. `None`: they cannot find this
    /// node yet. Acquires a lease for this node, unless it has one. Of two nodes that get `Some`, at least one has
    /// found the other. A copy of a store also has the leases of the original, which [`hosts`](Store::hosts) omits.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn other_hosts(&self) -> Result<Option<Vec<SocketAddr>>, StorageError> {
        let leases = self.other_leases().await?;
        Ok(leases.map(|leases| leases.iter().map(|lease| lease.address).collect()))
    }

    /// Like [`other_hosts`](Store::other_hosts), and returns their leases.
    #[doc(hidden)]
    pub async fn other_leases(&self) -> Result<Option<Vec<OtherLease>>, StorageError> {
        let Some(own) = self.leased().borrow().clone() else { return Ok(None) };
        leases::others(&self.entity_store, &own).await
    }

    /// Returns the addresses of the nodes that host entities now. Takes a third of the duration of a lease, to see them
    /// renew it.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn hosts(&self) -> Result<Vec<SocketAddr>, StorageError> {
        leases::renewing(&self.entity_store, self.length / 3).await
    }

    /// Hosts entities of the kind `A` on this node. Entities are distributed over all nodes of the
    /// [cluster](Node::cluster) that host this kind.
    ///
    /// When a host joins or leaves, only the entities that now belong elsewhere move. An entity that waits for an
    /// answer or a timer moves later, except for timers that `Entity::started` has set.
    ///
    /// # Errors
    /// [`StoreError`] when the node already hosts this kind, or its name is invalid.
    pub fn host<A: Entity>(&self) -> Result<Entities<A>, StoreError> {
        self.host_kind(true)
    }

    /// Hosts entities that store nothing: see [`host_in_memory`](crate::host_in_memory).
    pub(crate) fn host_in_memory<A: Entity>(&self) -> Result<Entities<A>, StoreError> {
        self.host_kind(false)
    }

    fn host_kind<A: Entity>(&self, is_stored: bool) -> Result<Entities<A>, StoreError> {
        if A::KIND.contains(':') || libproc::Upid::new(A::KIND, self.node.address()).is_err() {
            return Err(StoreError::InvalidKind(A::KIND));
        }
        let make = |ctx: &mut Context<Host>, id: &str, seed| {
            let pid = ctx.spawn_linked(id, Shell::<A>::new(seed))?;
            Ok(pid.upid().clone())
        };
        let kind = Kind {
            name: A::KIND,
            is_stored,
            has_methods: A::METHODS.is_some(),
            readable: Arc::new(kind::readable::<A>()),
            make,
            program: self.program.clone(),
            steps: A::STEPS,
            index_entries: if const { A::INDEXES.is_empty() } {
                None
            } else {
                Some(kind::index_entries::<A>)
            },
            is_exclusive: self.is_exclusive(),
        };
        self.need_level(self.entity_store().level_of_new_store());
        self.spawn_host(kind)?;
        Ok(Entities::of(&self.node))
    }

    /// Not generic, so that the host's process is not compiled with each program.
    fn spawn_host(&self, kind: Kind) -> Result<(), StoreError> {
        self.entity_store.needs_full_lease.fetch_or(!kind.has_methods, Ordering::Relaxed);
        let id = host_id(kind.name);
        let host =
            self.node.try_spawn(&id, Host::new(kind, self.entity_store.clone(), self.leased()))?;
        self.local.lock().hosts.push(host);
        Ok(())
    }

    /// Allows this node to run the singleton `name`. It runs on one of the nodes that allow it, and
    /// is restarted on another one when that node is lost.
    ///
    /// # Errors
    /// [`StoreError`] when the node already hosts this kind, or its name is invalid.
    pub fn single<A: Entity>(&self, name: &str) -> Result<Single<A>, StoreError> {
        let entities = self.host::<A>()?;
        let key = escape(name).into_owned();
        if let Some(host) = self.local.lock().hosts.last() {
            self.node.tell(host, KeepRunning { key });
        }
        Ok(Single::new(entities, name))
    }

    /// Returns true if this node needs a lease, and has no valid one.
    #[doc(hidden)]
    #[must_use]
    pub fn lacks_lease(&self) -> bool {
        let is_valid = |lease: &Arc<Lease>| lease.is_valid_at(tokio::time::Instant::now());
        let local = self.local.lock();
        local
            .lease
            .as_ref()
            .is_some_and(|(lease, _)| !lease.borrow().as_ref().is_some_and(is_valid))
    }

    /// Returns true if this node has a valid lease.
    #[doc(hidden)]
    #[must_use]
    pub fn has_lease(&self) -> bool {
        self.lease_id().is_some() && !self.lacks_lease()
    }

    /// Returns true if the store is [exclusive](Store::exclusive).
    #[doc(hidden)]
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        self.length == ENDLESS
    }

    /// Waits until this node has a valid lease, and can therefore start the entities that it hosts.
    pub async fn ready(&self) {
        while !self.leased().borrow().as_ref().is_some_and(|lease| lease.is_valid()) {
            sleep(READY).await;
        }
        // A kind may have been added since the lease began. After an error, the next renewal raises the level.
        if self.entity_store.awaits_level() {
            let _ = self.entity_store.settle_level().await;
        }
    }

    /// Like [`close`](Store::close), for a node that exits next. Returns a second later, when other nodes no longer
    /// send it requests. A request that is sent to a node while it exits fails with
    /// [`Unreachable`](AskError::Unreachable), and cannot safely be repeated.
    ///
    /// Entities with a running step keep serving until [it has ended](Store::finish_steps).
    pub async fn retire(self) {
        let attempts = &self.entity_store.attempts;
        let grace = attempts.stop().saturating_duration_since(Instant::now());
        let within = if attempts.count() > 0 { REQUESTS + grace } else { REQUESTS };
        tokio::join!(self.finish_steps(), self.clone().close_within(within));
        sleep(LINGER).await;
    }

    /// Starts no further attempts of steps on this node, and waits for the running ones. Drops those that have not
    /// ended after 20 seconds, which another host then repeats.
    pub async fn finish_steps(&self) {
        let attempts = &self.entity_store.attempts;
        let until = attempts.stop();
        if let count @ 1.. = attempts.count() {
            tracing::info!(count, "waiting up to 20 s for running steps");
        }
        self.end_attempts(until).await;
    }

    /// Waits for the running attempts until a time, drops them, and frees their permits.
    #[doc(hidden)]
    pub async fn end_attempts(&self, until: Instant) {
        let lease = self.lease_id();
        self.entity_store.attempts.end(until).await;
        if let Some(lease) = lease {
            // Otherwise the other hosts remove them.
            let _ = timeout(LINGER, self.entity_store.free_permits(&lease)).await;
        }
    }

    /// Stops all entities of this node once they have answered their requests, within 10 seconds, and
    /// their events are stored. Other nodes can then start them immediately. Without this call, they
    /// wait until the lease of this node has expired. Requests in progress can still reach other entities,
    /// also if this is the last host.
    ///
    /// If the store does not respond, for example because most replicas have been shut down, this
    /// returns after the duration of a lease.
    pub async fn close(self) {
        self.close_within(REQUESTS).await;
    }

    /// Like [`close`](Store::close), with another limit for requests in progress. Those that are not
    /// answered `within` this time fail with [`Lost`](AskError::Lost).
    ///
    /// Queued requests with `async` handlers begin only in the first three quarters of this time. The others wait for
    /// another host.
    pub async fn close_within(self, within: Duration) {
        let LocalStore { hosts, lease } = std::mem::take(&mut *self.local.lock());
        let is_closing = &self.entity_store.is_closing;
        is_closing.store(true, Ordering::Relaxed);
        let within = within.min(REQUESTS_MAX);
        let within_ms = within.as_millis() as u64;
        let finish = |host| self.node.ask(host, Finish { within_ms });
        let finished = join_all(hosts.iter().map(finish));
        // The entities of a host that does not reply are stopped below.
        let _ = timeout(within + self.length, finished).await;
        let released = async {
            let closed = hosts.iter().map(|host| self.node.ask(host, Close {}));
            for closed in closed.collect::<Vec<_>>() {
                // An error means that the host has already exited.
                drop(closed.await);
            }
            if let Some((lease, renewer)) = lease {
                drop(lease);
                self.node.exit_of(&renewer).await;
            }
        };
        if timeout(self.length, released).await.is_err() {
            tracing::warn!(
                "the store of entities does not respond: other nodes must wait until the lease expires"
            );
        }
        is_closing.store(false, Ordering::Relaxed);
    }

    /// Returns the time of this node, which in tests follows the simulated clock.
    #[doc(hidden)]
    pub fn now(&self) -> std::time::SystemTime {
        std::time::UNIX_EPOCH + Duration::from_millis(self.entity_store.now_ms())
    }

    /// Runs `work` in the background, until it completes or the node shuts down.
    #[doc(hidden)]
    pub fn spawn(&self, work: BoxFuture<'static, ()>) {
        spawn_worker(&self.node, work);
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the variables of the store, for tests that inspect or disturb them.
    #[doc(hidden)]
    #[must_use]
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.entity_store.storage.clone()
    }

    pub(crate) fn program(&self) -> &Program {
        &self.program
    }

    pub(crate) fn remote(&self) -> Option<&Remote> {
        self.remote.as_ref()
    }

    pub(crate) fn entity_store(&self) -> &Arc<EntityStore> {
        &self.entity_store
    }

    /// Returns the name of this node's lease, without acquiring one.
    pub(crate) fn lease_id(&self) -> Option<String> {
        let lease = self.local.lock().lease.as_ref()?.0.borrow().clone()?;
        Some(lease.id.clone())
    }

    /// Returns the lease of this node. Starts renewing it on the first call.
    fn leased(&self) -> Leased {
        let renewed = || {
            let (tell, lease) = watch::channel(None);
            let (address, length) = (self.node.address(), self.length);
            let (entity_store, identity) = (self.entity_store.clone(), self.identity.clone());
            let work = async move {
                tokio::select! {
                    biased; // the same order in each run of a simulation
                    true = entity_store.learn_level() => {}
                    () = tell.closed() => return,
                }
                tokio::select! {
                    biased;
                    () = lease::renewing::keep(&entity_store, address, &identity, length, &tell) => {}
                    () = entity_store.follow_level(length / lease::RENEWALS) => {}
                    () = leases::watch(&entity_store, &tell, address, length) => {}
                }
            };
            (lease, spawn_background(&self.node, Box::pin(work)))
        };
        let mut here = self.local.lock();
        here.lease.get_or_insert_with(renewed).0.clone()
    }
}

// Settings of a host. Like `lease`, they apply to the returned store and its clones, so host all kinds
// through those.
impl Store {
    /// Gives methods and steps a value of their program.
    #[doc(hidden)]
    #[must_use]
    pub fn with_context(mut self, context: Arc<dyn Any + Send + Sync>) -> Store {
        Arc::make_mut(&mut self.program).context = Some(context);
        self
    }

    /// Lets the entities accept only workers of this version. The default is an empty text.
    #[doc(hidden)]
    #[must_use]
    pub fn with_worker_version(mut self, version: String) -> Store {
        Arc::make_mut(&mut self.program).worker_version = version;
        self
    }

    /// Publishes a certificate in the leases of this node.
    #[doc(hidden)]
    #[must_use]
    pub fn with_certificate(mut self, certificate: &str) -> Store {
        Arc::make_mut(&mut self.identity).certificate = Some(certificate.to_owned());
        self
    }

    /// Writes an id of this process into its leases. No other process may ever have the same id.
    #[doc(hidden)]
    #[must_use]
    pub fn with_process(mut self, process: String) -> Store {
        Arc::make_mut(&mut self.identity).process = Some(process);
        self
    }
}
