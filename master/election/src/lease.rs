//! Election with a shared variable: the candidate that keeps renewing it is the leader.
//!
//! A candidate takes over the variable if it has not changed for [`SILENCE`] according to its own
//! clock. A leader that cannot renew it within 75 % of that time stops. Two leaders can therefore
//! only exist at the same time if the speed of their clocks differs by a third. Decisions that must
//! never be made twice have to be protected by the versions of the shared state, not by this
//! election.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::{AskError, Node};
use serde::{Deserialize, Serialize};
use state::remote::RejectReason;
use state::{Entry, State, StorageError, Variable};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use types::MasterInfo;

use crate::contest::{Candidacy, Contest, ElectionError, Standing};
use crate::detect::{Detector, Leader};

/// Time without a renewal after which another candidate takes over.
const SILENCE: Duration = Duration::from_secs(10);
/// Time within which a leader must renew the variable.
const HELD: Duration = Duration::from_millis(7_500);
/// Interval between renewals, and between checks by the other candidates.
const BEAT: Duration = Duration::from_secs(1);
/// Number of consecutive refusals after which a candidate gives up.
const REFUSALS_MAX: u32 = 3;
/// Name of the variable.
const LEADER: &str = "leader";

/// Value of the variable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Lease {
    leader: MasterInfo,
    renewals: u64,
    /// True if the leader continues when the variable returns to an earlier renewal, so that
    /// renewals need not be stored. Missing in leases of 0.1.5 and earlier, which ignore it.
    #[serde(default)]
    is_volatile: bool,
}

impl Lease {
    /// Returns the lease in an entry, if its renewals may be kept in memory.
    pub(crate) fn volatile(entry: &Entry) -> Option<Lease> {
        if entry.name.rsplit('/').next() != Some(LEADER) {
            return None;
        }
        libproc::decode::<Lease>(&entry.value).ok().filter(|lease| lease.is_volatile)
    }

    pub(crate) fn is_renewal(&self) -> bool {
        self.renewals > 0
    }
}

/// Returns whether an entry is the lease of a scheduler. A restore must leave it out, so that its holder restarts.
#[must_use]
pub fn is_lease(entry: &Entry) -> bool {
    Lease::volatile(entry).is_some()
}

/// Election with a variable in a shared state.
#[derive(Debug, Clone)]
pub struct LeaseContest {
    state: State,
    /// Set when a candidacy has ended because access to the state is denied. Joining then fails.
    refusal: Arc<OnceLock<ElectionError>>,
}

impl LeaseContest {
    /// Creates an election. All candidates must use the same state.
    #[must_use]
    pub fn new(state: State) -> LeaseContest {
        LeaseContest { state, refusal: Arc::default() }
    }

    /// Waits until the variable does not exist or is no longer renewed, and takes it over. Returns
    /// the variable, and the time from which its validity counts. Fails if access to the state is denied.
    async fn take(&self, leader: &MasterInfo) -> Result<(Variable<Lease>, Instant), state::Error> {
        let mut refusals = 0;
        let mut seen: Option<(Variable<Lease>, Instant)> = None;
        loop {
            let fetched = self.state.fetch::<Lease>(LEADER).await;
            refusals = if fetched.as_ref().is_err_and(is_refusal) { refusals + 1 } else { 0 };
            match fetched {
                Err(error) if refusals >= REFUSALS_MAX => return Err(error),
                Ok(found) => {
                    let since = match &seen {
                        Some((before, since)) if *before == found => *since,
                        // From now on, not from the request: without a network, it may have taken
                        // longer than a leader may be silent.
                        _ => Instant::now(),
                    };
                    // An earlier attempt of this candidate may have succeeded despite an error.
                    let is_free = found.value().is_none_or(|lease| lease.leader == *leader);
                    if is_free || since.elapsed() >= SILENCE {
                        let lease =
                            Lease { leader: leader.clone(), renewals: 0, is_volatile: true };
                        let begun = Instant::now();
                        match self.state.store(found.clone().mutate(lease)).await {
                            Ok(Some(taken)) => return Ok((taken, begun)),
                            Ok(None) => {}
                            Err(error) => log_failure(&error),
                        }
                    }
                    seen = Some((found, since));
                }
                Err(error) => log_failure(&error),
            }
            sleep(BEAT).await;
        }
    }

    /// Renews the variable until that fails or takes too long.
    async fn hold(&self, held: &mut Variable<Lease>, mut since: Instant) {
        loop {
            sleep(BEAT).await;
            let begun = Instant::now();
            match timeout_at(since + HELD, self.renew(held)).await {
                Ok(Ok(true)) => since = begun,
                Ok(Ok(false)) => {
                    return tracing::warn!("another scheduler has taken over the leadership");
                }
                Err(_) => {
                    return tracing::warn!(
                        "the shared state could not be written in time, so this scheduler stops \
                         leading: `tepui status` shows masters that are missing or have a full disk"
                    );
                }
                Ok(Err(error)) if since.elapsed() >= HELD => return log_failure(&error),
                Ok(Err(error)) => log_failure(&error),
            }
        }
    }

    /// Renews the variable once. Returns false if another candidate has taken it over.
    async fn renew(&self, held: &mut Variable<Lease>) -> Result<bool, state::Error> {
        while let Some(lease) = held.value().cloned() {
            let renewed = Lease { renewals: lease.renewals + 1, ..lease };
            if let Some(renewed) = self.state.store(held.clone().mutate(renewed)).await? {
                *held = renewed;
                return Ok(true);
            }
            if !self.refresh(held).await? {
                break;
            }
        }
        Ok(false)
    }

    /// Removes the variable, unless another candidate has taken it over.
    async fn release(&self, mut held: Variable<Lease>) -> Result<(), state::Error> {
        while !self.state.expunge(held.clone()).await? && self.refresh(&mut held).await? {}
        Ok(())
    }

    /// Reads the current version, which differs after a change of the master or a lost response.
    /// Returns false if the variable no longer names this leader.
    async fn refresh(&self, held: &mut Variable<Lease>) -> Result<bool, state::Error> {
        let found = self.state.fetch::<Lease>(LEADER).await?;
        let leases = found.value().zip(held.value());
        let is_own = leases.is_some_and(|(found, held)| found.leader == held.leader);
        if is_own {
            *held = found;
        }
        Ok(is_own)
    }

    async fn stand(
        self,
        info: MasterInfo,
        tell: watch::Sender<Standing>,
        mut over: watch::Receiver<bool>,
    ) {
        let withdrawn = async {
            tokio::select! {
                biased;
                () = tell.closed() => {}
                _ = over.wait_for(|over| *over) => {}
            }
        };
        tokio::pin!(withdrawn);
        let taken = tokio::select! {
            biased;
            () = &mut withdrawn => return,
            taken = self.take(&info) => taken,
        };
        let (mut held, since) = match taken {
            Ok(taken) => taken,
            Err(refusal) => {
                self.refusal.get_or_init(|| ElectionError(Arc::new(refusal)));
                return;
            }
        };
        tell.send_replace(Standing::Leading);
        tokio::select! {
            biased;
            () = &mut withdrawn => {
                // Lets the next candidate take over immediately. If this fails, it waits for the
                // timeout.
                drop(self.release(held).await);
            }
            () = self.hold(&mut held, since) => {}
        }
        tell.send_replace(Standing::Lost);
    }
}

/// Returns whether the holder of the state rejects the credentials or the user of this program.
fn is_refusal(error: &state::Error) -> bool {
    let state::Error::Storage(StorageError::Failed { source, .. }) = error else {
        return false;
    };
    matches!(source.downcast_ref::<RejectReason>(), Some(RejectReason::Denied))
        || matches!(source.downcast_ref::<AskError>(), Some(AskError::Denied(_)))
}

fn log_failure(error: &state::Error) {
    let error = error as &dyn std::error::Error;
    tracing::warn!(error, "cannot access the shared state of the schedulers, retrying");
}

impl Contest for LeaseContest {
    fn join(
        &self,
        _node: &Node,
        info: &MasterInfo,
    ) -> BoxFuture<'static, Result<Candidacy, ElectionError>> {
        if let Some(refusal) = self.refusal.get() {
            return std::future::ready(Err(refusal.clone())).boxed();
        }
        let (tell, standing) = watch::channel(Standing::Waiting);
        let (withdraw, over) = watch::channel(false);
        let standing_task = self.clone().stand(info.clone(), tell, over);
        let mut ended = standing.clone();
        async move {
            drop(tokio::spawn(standing_task));
            let resign = async move {
                withdraw.send_replace(true);
                // The task may have ended before.
                drop(ended.wait_for(|standing| *standing == Standing::Lost).await);
            };
            Ok(Candidacy::new(standing, resign.boxed()))
        }
        .boxed()
    }

    fn detector(&self, _node: &Node) -> Detector {
        let (found, leader) = watch::channel(None);
        let state = self.state.clone();
        drop(tokio::spawn(async move {
            while !found.is_closed() {
                match state.fetch::<Lease>(LEADER).await {
                    Ok(lease) => {
                        let leader = lease.into_value().and_then(|lease| Leader::of(lease.leader));
                        found.send_if_modified(|known| {
                            let other = *known != leader;
                            *known = leader;
                            other
                        });
                    }
                    Err(error) => log_failure(&error),
                }
                sleep(BEAT).await;
            }
        }));
        Detector::told(leader)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, Mutex};

    use state::{Change, Entry, MemoryStorage, Storage, StorageError};

    use super::*;
    use crate::with_renewals_in_memory;

    /// Masters with one storage, as their clients see them.
    struct Masters {
        stored: State,
        leader: Mutex<Arc<dyn Storage>>,
    }

    impl Masters {
        fn new() -> Arc<Masters> {
            let stored = State::new(MemoryStorage::default());
            let leader = Mutex::new(with_renewals_in_memory(&stored).shared_storage());
            Arc::new(Masters { stored, leader })
        }

        /// Elects a master. One of an earlier release stores every renewal.
        fn elect(&self, is_earlier_release: bool) {
            let state = if is_earlier_release {
                self.stored.clone()
            } else {
                with_renewals_in_memory(&self.stored)
            };
            *self.leader.lock().unwrap() = state.shared_storage();
        }
    }

    impl Storage for Masters {
        fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
            self.leader.lock().unwrap().get(name)
        }

        fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
            self.leader.lock().unwrap().names()
        }

        fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
            self.leader.lock().unwrap().commit(changes)
        }
    }

    /// A lease as 0.1.5 reads and writes it.
    #[derive(Clone, Serialize, Deserialize)]
    struct ReleasedLease {
        leader: MasterInfo,
        renewals: u64,
    }

    /// A shared storage whose first read takes longer than a leader may be silent.
    struct Stalling {
        shared: Arc<MemoryStorage>,
        stalls: AtomicBool,
    }

    impl Storage for Stalling {
        fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
            let stalls = self.stalls.swap(false, Ordering::Relaxed);
            let (shared, name) = (self.shared.clone(), name.to_owned());
            async move {
                if stalls {
                    sleep(3 * SILENCE).await;
                }
                shared.get(&name).await
            }
            .boxed()
        }

        fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
            self.shared.names()
        }

        fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
            self.shared.commit(changes)
        }
    }

    /// A storage that answers all requests with an error.
    struct Failing(RejectReason);

    impl Failing {
        fn fail<T: Send + 'static>(&self) -> BoxFuture<'static, Result<T, StorageError>> {
            std::future::ready(Err(StorageError::failed("use the state", self.0.clone()))).boxed()
        }
    }

    impl Storage for Failing {
        fn get(&self, _: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
            self.fail()
        }

        fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
            self.fail()
        }

        fn commit(&self, _: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
            self.fail()
        }
    }

    fn info(id: &str) -> MasterInfo {
        MasterInfo {
            id: id.to_owned(),
            hostname: "localhost".to_owned(),
            address: "127.0.0.1:1".to_owned(),
            version: String::new(),
            takes_requests: false,
        }
    }

    /// Runs a test with virtual time.
    fn run<F: Future>(test: impl FnOnce(Node, LeaseContest) -> F) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        tokio::task::LocalSet::new().block_on(&runtime, async {
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            let contest = LeaseContest::new(State::new(MemoryStorage::default()));
            test(node, contest).await;
        });
    }

    #[test]
    fn leader_writes_once_per_master_and_survives_their_changes() {
        run(async |node, _| {
            let masters = Masters::new();
            let contest = LeaseContest::new(State::new(masters.clone()));
            let mut leader = contest.join(&node, &info("leader")).await.unwrap();
            assert_eq!(leader.decided().await, Standing::Leading);
            let mut standby = contest.join(&node, &info("standby")).await.unwrap();
            for is_earlier_release in [false, false, true, false] {
                masters.elect(is_earlier_release);
                sleep(2 * BEAT).await;
                let before = masters.stored.fetch::<Lease>(LEADER).await.unwrap();
                sleep(3 * SILENCE).await;
                let after = masters.stored.fetch::<Lease>(LEADER).await.unwrap();
                assert_eq!(before != after, is_earlier_release);
                assert_eq!(*leader.standing.borrow(), Standing::Leading);
                assert_eq!(*standby.standing.borrow(), Standing::Waiting);
            }
            masters.elect(false);
            leader.take_resign().await;
            assert!(tokio::time::timeout(2 * BEAT, standby.decided()).await.is_ok());
        });
    }

    #[test]
    fn refusal_ends_the_candidacy_and_an_outage_does_not() {
        run(async |node, _| {
            let outage = RejectReason::Again("no leader".to_owned());
            for (reason, ends) in [(RejectReason::Denied, true), (outage, false)] {
                let contest = LeaseContest::new(State::new(Failing(reason)));
                let mut candidacy = contest.join(&node, &info("a")).await.unwrap();
                let decided = tokio::time::timeout(3 * SILENCE, candidacy.decided()).await;
                assert_eq!(decided.ok(), ends.then_some(Standing::Lost));
                assert_eq!(contest.join(&node, &info("a")).await.is_err(), ends);
            }
        });
    }

    #[test]
    fn election_needs_no_local_set() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = Node::bind("127.0.0.1:0").await.unwrap();
            let contest = LeaseContest::new(State::new(MemoryStorage::default()));
            let mut candidacy = contest.join(&node, &info("a")).await.unwrap();
            assert_eq!(candidacy.decided().await, Standing::Leading);
            assert_eq!(contest.detector(&node).found().await.info.unwrap().id, "a");
            assert_eq!(Detector::of_list(Vec::new(), &node).leader(), None);
        });
    }

    #[test]
    fn version_never_returns_after_a_renewal() {
        run(async |_, _| {
            let masters = Masters::new();
            let contest = LeaseContest::new(State::new(masters.clone()));
            let (mut held, _) = contest.take(&info("leader")).await.unwrap();
            let read = async || contest.state.fetch::<ReleasedLease>(LEADER).await.unwrap();
            let mut outdated = Vec::new();
            for round in 0..20 {
                outdated.push(read().await);
                assert!(contest.renew(&mut held).await.unwrap());
                if round % 3 == 0 {
                    masters.elect(round == 9);
                }
                let version = read().await.version();
                assert!(outdated.iter().all(|earlier| earlier.version() != version));
            }
            for earlier in outdated {
                let lease = ReleasedLease { leader: info("standby"), renewals: 0 };
                assert!(contest.state.store(earlier.mutate(lease)).await.unwrap().is_none());
            }
        });
    }

    #[test]
    fn scheduler_of_an_earlier_release_takes_over_and_its_renewals_are_stored() {
        run(async |_, _| {
            let masters = Masters::new();
            let contest = LeaseContest::new(State::new(masters.clone()));
            let (mut held, _) = contest.take(&info("suspended")).await.unwrap();
            assert!(contest.renew(&mut held).await.unwrap());
            let mut taken = contest.state.fetch::<ReleasedLease>(LEADER).await.unwrap();
            for renewals in 0..5 {
                let lease = ReleasedLease { leader: info("earlier"), renewals };
                taken = contest.state.store(taken.mutate(lease)).await.unwrap().unwrap();
                assert!(!contest.renew(&mut held).await.unwrap());
                masters.elect(false);
            }
        });
    }

    #[test]
    fn resigning_leader_is_replaced_immediately() {
        run(async |node, contest: LeaseContest| {
            let mut first = contest.join(&node, &info("first")).await.unwrap();
            assert_eq!(first.decided().await, Standing::Leading);
            let mut second = contest.join(&node, &info("second")).await.unwrap();
            let early = tokio::time::timeout(3 * SILENCE, second.decided()).await;
            assert!(early.is_err(), "two lead");
            let begun = Instant::now();
            first.take_resign().await;
            assert_eq!(second.decided().await, Standing::Leading);
            assert!(begun.elapsed() <= 2 * BEAT);
        });
    }

    #[test]
    fn standby_does_not_replace_the_leader_after_a_network_outage() {
        run(async |node, _| {
            let shared = Arc::new(MemoryStorage::default());
            let contest = LeaseContest::new(State::new(shared.clone()));
            let mut leader = contest.join(&node, &info("leader")).await.unwrap();
            assert_eq!(leader.decided().await, Standing::Leading);
            let stalling = Stalling { shared, stalls: AtomicBool::new(true) };
            let contest = LeaseContest::new(State::new(stalling));
            let mut standby = contest.join(&node, &info("standby")).await.unwrap();
            let decided = tokio::time::timeout(6 * SILENCE, standby.decided()).await;
            assert!(decided.is_err(), "the standby leads");
        });
    }

    #[test]
    fn silent_leader_is_replaced_and_cannot_continue() {
        run(async |node, contest: LeaseContest| {
            let lease = Lease { leader: info("killed"), renewals: 3, is_volatile: false };
            let stored = contest.state.store(Variable::absent(LEADER).mutate(lease));
            let stored = stored.await.unwrap().unwrap();
            let begun = Instant::now();
            let mut next = contest.join(&node, &info("next")).await.unwrap();
            assert_eq!(next.decided().await, Standing::Leading);
            assert!(begun.elapsed() >= SILENCE);
            // The previous leader was only suspended. Its renewal fails because the version has
            // changed.
            let renewed = stored.clone().mutate(Lease {
                leader: info("killed"),
                renewals: 4,
                is_volatile: false,
            });
            assert!(contest.state.store(renewed).await.unwrap().is_none());
            let leader = contest.detector(&node).found().await;
            assert_eq!(leader.info.unwrap().id, "next");
        });
    }
}
