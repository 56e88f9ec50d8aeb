//! Election with a shared variable: the candidate that keeps renewing it is the leader.
//!
//! A candidate takes over the variable if it has not changed for [`SILENCE`] according to its own
//! clock. A leader that cannot renew it within 75 % of that time stops. Two leaders can therefore
//! only exist at the same time if the speed of their clocks differs by a third. Decisions that must
//! never be made twice have to be protected by the versions of the shared state, not by this
//! election.

use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::Node;
use serde::{Deserialize, Serialize};
use state::{State, Variable};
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
/// Name of the variable.
const LEADER: &str = "leader";

/// Value of the variable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Lease {
    leader: MasterInfo,
    renewals: u64,
}

/// Election with a variable in a shared state.
#[derive(Debug, Clone)]
pub struct LeaseContest {
    state: State,
}

impl LeaseContest {
    /// Creates an election. All candidates must use the same state.
    #[must_use]
    pub fn new(state: State) -> LeaseContest {
        LeaseContest { state }
    }

    /// Waits until the variable does not exist or is no longer renewed, and takes it over. Returns
    /// the variable, and the time from which its validity counts.
    async fn take(&self, leader: &MasterInfo) -> (Variable<Lease>, Instant) {
        let mut seen: Option<(Variable<Lease>, Instant)> = None;
        loop {
            match self.state.fetch::<Lease>(LEADER).await {
                Ok(found) => {
                    let since = match &seen {
                        Some((before, since)) if *before == found => *since,
                        // From now on, not from the request: without a network, it may have taken
                        // longer than a leader may be silent.
                        _ => Instant::now(),
                    };
                    if found.value().is_none() || since.elapsed() >= SILENCE {
                        let lease = Lease { leader: leader.clone(), renewals: 0 };
                        let begun = Instant::now();
                        match self.state.store(found.clone().mutate(lease)).await {
                            Ok(Some(taken)) => return (taken, begun),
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
            let Some(lease) = held.value().cloned() else {
                return;
            };
            let renewed = Lease { renewals: lease.renewals + 1, ..lease };
            let begun = Instant::now();
            let storing = self.state.store(held.clone().mutate(renewed));
            match timeout_at(since + HELD, storing).await {
                Ok(Ok(Some(renewed))) => (*held, since) = (renewed, begun),
                Ok(Ok(None)) => {
                    return tracing::warn!("another scheduler has taken over the leadership");
                }
                Err(_) => {
                    return tracing::warn!(
                        "the shared state could not be written in time, so this scheduler stops \
                         leading: `tepui status` shows masters that are missing or have a full disk"
                    );
                }
                Ok(Err(error)) if since.elapsed() >= HELD => return log_failure(&error),
                // Retried. If the change was stored despite the error, the retry ends the lease.
                Ok(Err(error)) => log_failure(&error),
            }
        }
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
        let (mut held, since) = tokio::select! {
            biased;
            () = &mut withdrawn => return,
            taken = self.take(&info) => taken,
        };
        tell.send_replace(Standing::Leading);
        tokio::select! {
            biased;
            () = &mut withdrawn => {
                // Lets the next candidate take over immediately. If this fails, it waits for the
                // timeout.
                drop(self.state.expunge(held).await);
            }
            () = self.hold(&mut held, since) => {}
        }
        tell.send_replace(Standing::Lost);
    }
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
        let (tell, standing) = watch::channel(Standing::Waiting);
        let (withdraw, over) = watch::channel(false);
        let standing_task = self.clone().stand(info.clone(), tell, over);
        let mut ended = standing.clone();
        async move {
            drop(tokio::task::spawn_local(standing_task));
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
        drop(tokio::task::spawn_local(async move {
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
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use state::{Change, Entry, MemoryStorage, Storage, StorageError};

    use super::*;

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
            let lease = Lease { leader: info("killed"), renewals: 3 };
            let stored = contest.state.store(Variable::absent(LEADER).mutate(lease));
            let stored = stored.await.unwrap().unwrap();
            let begun = Instant::now();
            let mut next = contest.join(&node, &info("next")).await.unwrap();
            assert_eq!(next.decided().await, Standing::Leading);
            assert!(begun.elapsed() >= SILENCE);
            // The previous leader was only suspended. Its renewal fails because the version has
            // changed.
            let renewed = stored.clone().mutate(Lease { leader: info("killed"), renewals: 4 });
            assert!(contest.state.store(renewed).await.unwrap().is_none());
            let leader = contest.detector(&node).found().await;
            assert_eq!(leader.info.unwrap().id, "next");
        });
    }
}
