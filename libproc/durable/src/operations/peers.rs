//! How hosts that share a database find each other: by the addresses in their leases. They need neither DNS nor a list
//! of seeds. Each host also publishes there which others it reaches, and `partition` decides which hosts serve.

mod credentials;
pub(crate) mod left_out;
mod links;
mod partition;
mod ping;
mod trust;

use std::net::SocketAddr;
use std::time::Duration;

use entities::__private::OtherLease;
use entities::{Level, Store};
use libproc::Node;
use program_health::HostFacts;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::methods::error::{Error, Result};
use crate::operations::admin::AdminError;
use crate::operations::witness::is_blocked;
use partition::{Host, Partition, Role, SETTLED, Standing};
use ping::Pings;
use trust::Trust;

pub use credentials::Credentials;
pub(crate) use links::Links;

/// Interval at which a starting host looks for the others, and at which a running one does.
const STARTING: Duration = Duration::from_millis(100);
const RUNNING: Duration = Duration::from_secs(1);
/// Interval at which a starting host reports why it waits. Longer than the lease of a host that has ended lasts.
const REPORT: Duration = Duration::from_secs(10);

/// The data that a host publishes in its lease, as JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Note {
    standing: Standing,
    pub(crate) facts: HostFacts,
}

impl Note {
    /// `None`: the host has release 0.1.6, or 0.1.7 with replicas.
    pub(crate) fn of(lease: &OtherLease) -> Option<Note> {
        serde_json::from_str(lease.note.as_ref()?).ok()
    }

    fn publish(&self, store: &Store) {
        store.set_lease_note(serde_json::to_string(self).expect("a note can be serialized"));
    }
}

/// The result of a host's last search for the others.
#[derive(Default)]
pub struct Contact {
    own: HostFacts,
    /// The reports of the other hosts that renew their leases.
    pub(crate) others: SortedMap<SocketAddr, HostFacts>,
    /// True if this host has lacked a lease for several seconds, while another host has had one.
    pub(crate) is_left_out: bool,
}

impl Contact {
    pub(crate) fn has_yielded(&self) -> bool {
        self.own.has_yielded
    }

    /// Returns the report of this host, with the present state of its store.
    pub(crate) fn own_facts(&self, store: &Store) -> HostFacts {
        let mut facts = self.own.clone();
        facts.has_lost_lease = store.lacks_lease();
        facts.store_error = store_error(store);
        facts
    }
}

/// Returns the reason for which requests to the store fail, on one line.
pub(crate) fn store_error(store: &Store) -> Option<String> {
    Some(Error::from(store.storage().trouble()?).to_string().replace('\n', " "))
}

/// Finds the other hosts of a database.
struct Search {
    node: Node,
    store: Store,
    trust: Trust,
    /// `None`: the host is deployed, and has its key from the masters.
    credentials: Option<Credentials>,
    pings: Pings,
    standing: Standing,
    partition: Partition,
    contact: watch::Sender<Contact>,
    /// The result of the last check of the workers.
    is_blocked: bool,
}

impl Search {
    /// Greets the other hosts, and returns their leases.
    async fn meet(&mut self) -> Result<Vec<OtherLease>> {
        let Search { node, store, trust, credentials, .. } = self;
        let read = timeout(SETTLED, store.other_leases()).await;
        let read = read.map_err(|_| Error::new("the database does not answer"))?;
        let leases = read?.ok_or_else(|| Error::new("this host has no lease"))?;
        trust.observe(leases.clone(), Instant::now());
        if let Some(credentials) = credentials {
            let is_shared = store.level() < Level::Three && trust.has_earlier_host();
            credentials.apply(node.security(), is_shared, &trust.certificates())?;
        }
        let _ = node.meet(trust.to_greet()); // fails only while the node shuts down
        Ok(leases)
    }

    /// Reads the leases, decides the role of this host, and publishes the result.
    async fn round(&mut self) -> Result {
        let leases = self.meet().await;
        self.standing.reached = self.pings.reached(self.trust.to_greet()).await;
        let (mut others, mut reports) = (Vec::new(), SortedMap::new());
        for lease in leases.iter().flatten() {
            let (address, is_renewing) = (lease.address, self.trust.is_renewing(&lease.id));
            let (standing, facts) = Note::of(lease).map(|note| (note.standing, note.facts)).unzip();
            reports.extend(is_renewing.then(|| (address, facts.unwrap_or_default())));
            others.push(Host { address, is_renewing, standing });
        }
        if leases.is_ok() {
            let standing = Some(self.standing.clone());
            let own = Host { address: self.node.address(), is_renewing: true, standing };
            self.partition.observe(&own, &others, Instant::now());
        } else {
            self.partition.interrupt();
        }
        self.publish(reports);
        leases.map(drop)
    }

    fn publish(&mut self, others: SortedMap<SocketAddr, HostFacts>) {
        let Partition { role, unreachable, .. } = &self.partition;
        self.standing.is_serving = *role == Role::Serving;
        let mut own = HostFacts::default();
        // A host that has not joined is not part of the program.
        if matches!(role, Role::Serving | Role::Yielded) {
            own.has_yielded = *role == Role::Yielded;
            own.unreachable.clone_from(unreachable);
            own.store_error = store_error(&self.store);
        }
        let mut note = Note { standing: self.standing.clone(), facts: own.clone() };
        note.facts.is_blocked = self.is_blocked;
        note.publish(&self.store);
        self.contact.send_modify(|contact| (contact.own, contact.others) = (own, others));
    }

    /// Names the serving hosts that this one cannot reach. `None`: it reaches all.
    fn complaint(&self) -> Option<String> {
        let others = Vec::from_iter(self.partition.unreachable.iter().map(SocketAddr::to_string));
        (!others.is_empty()).then(|| {
            format!(
                "this host at {} cannot reach the hosts at {}, which use the same database: check LIBPROCESS_IP and \
                 the firewall of each host, and that either all or none of them are deployed on a cluster",
                self.node.address(),
                others.join(", ")
            )
        })
    }

    /// Waits until this host may serve.
    async fn join(&mut self, name: &str) -> Result {
        let (mut report, mut complaint) = (Instant::now() + REPORT, None);
        loop {
            let error = self.round().await.err().map(|error| error.to_string());
            complaint = self.complaint().or(complaint);
            match self.partition.role {
                Role::Serving => return Ok(()),
                Role::Refused => return Err(Error::new(complaint.unwrap_or_default())),
                Role::Joining | Role::Yielded => {}
            }
            if report <= Instant::now() {
                let why = store_error(&self.store).or(error).or_else(|| self.complaint());
                let why = why.as_deref().unwrap_or("it has not reached all other hosts yet");
                tracing::warn!("{name} is not ready: {why}");
                report += REPORT;
            }
            sleep(STARTING).await;
        }
    }

    /// Keeps the role of this host up to date. Never completes.
    async fn follow(mut self) {
        let (mut logged, node) = (None, self.node.clone());
        let mut check = Box::pin(is_blocked(&node));
        loop {
            // Waiting for a blocked worker takes several seconds. The leases are still read meanwhile.
            if let (Ok(result), ()) = tokio::join!(timeout(RUNNING, &mut check), sleep(RUNNING)) {
                self.is_blocked = result;
                check.set(is_blocked(&node));
            }
            let _ = self.round().await; // the renewal of the lease logs errors of the database
            let complaint = self.complaint();
            if let Some(text) = complaint.as_ref().filter(|_| complaint != logged) {
                tracing::warn!("{text}");
            }
            logged = complaint;
        }
    }
}

/// Keeps a node in touch with the other hosts of its database.
pub struct Peers {
    store: Store,
    following: JoinHandle<()>,
}

impl Peers {
    /// Waits until the node has a lease, and reaches all serving hosts of the program `name`. From then on, updates
    /// `contact`. `credentials`: those with which the node was started, or `None` if it is deployed. The store must
    /// [publish](Store::with_certificate) their certificate.
    ///
    /// # Errors
    /// If it cannot reach them, or the store is blank.
    pub async fn join(
        name: &str,
        (node, store): (&Node, &Store),
        credentials: Option<Credentials>,
        contact: watch::Sender<Contact>,
    ) -> Result<Peers> {
        let mut search = Search {
            node: node.clone(),
            store: store.clone(),
            trust: Trust::default(),
            credentials,
            pings: Pings::start(node)?,
            standing: Standing { started_ms: libproc::env::unix_ms(), ..Standing::default() },
            partition: Partition::default(),
            contact,
            is_blocked: false,
        };
        search.publish(SortedMap::new()); // a lease without a note would count as one of 0.1.6
        search.join(name).await?;
        if store.is_blank().await? {
            return Err(AdminError::Blank(name.to_owned()).into());
        }
        Ok(Peers { store: store.clone(), following: tokio::spawn(search.follow()) })
    }

    /// Called after the last request. Until then the host has a lease, even without entities, so that it can forward
    /// requests to hosts that have just started.
    pub(crate) async fn leave(self) {
        self.following.abort();
        let _ = self.following.await; // it was cancelled
        self.store.close().await;
    }
}
