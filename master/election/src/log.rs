//! Election through the log of the masters: the master whose replica leads the log is the leader.
//!
//! A replica that is cut off from the others stops leading before another one starts, provided that
//! clocks run at a similar speed and no machine is overloaded. In addition, the leader
//! must first become the only writer of the log, so a previous leader that has not noticed its
//! replacement cannot change anything.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::clock;
use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::env::unix_ms;
use libproc::{Node, Pid, Upid};
use replog::{Ballot, Leadership, Log, LogError, Status};
use state::{LogStorage, StorageError};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use types::MasterInfo;

use crate::contest::{Candidacy, Contest, ElectionError, Standing};
use crate::detect::{Detector, Leader, publish};
use crate::imported_registry::ImportCandidates;
use crate::protocol::{ELECTION, Electing, WhoLeads};

/// Timeout for the reply of the leader's process, which may be slow. The log detects its failure.
const ANSWER: Duration = Duration::from_secs(10);
/// Interval between requests to the leader until it is ready.
const SEARCH: Duration = Duration::from_millis(20);
/// Interval after that, to notice a restart of the leader.
const LOOK: Duration = Duration::from_secs(1);
/// Interval at which a standby reads new entries, so that it has little left to read when it
/// becomes the leader.
const FOLLOW: Duration = Duration::from_secs(1);

/// Time without a leader after which the reason is logged.
const TELL: Duration = Duration::from_secs(30);

/// Message for masters that cannot recover without an operator.
pub const LOST: &str = "more than half of the masters are not running or have lost their logs. Start \
    the missing masters. If one master still has its log, continue from it with \
    `tepui log recover --replica=MASTER:5050`. If no log is left, restore a snapshot with \
    `tepui snapshot restore`";

/// Message for the masters of a new cluster while they have no leader.
pub const FIRST: &str = "the first election needs all masters of the list; later ones need more than half. Start the others";

/// Election among masters that have a replica of a common log each. The log also contains the
/// registry.
#[derive(Clone)]
pub struct LogContest {
    log: Log,
    storage: LogStorage,
    candidates: ImportCandidates,
}

impl LogContest {
    /// Creates the election. `storage` must be in `log`, write exclusively, and only while the
    /// replica on this node is the leader. It is used by the elected master.
    pub(crate) fn new(log: Log, storage: LogStorage, candidates: ImportCandidates) -> LogContest {
        LogContest { log, storage, candidates }
    }

    /// Returns the address of the replica. When it exits, this master can neither vote nor lead any
    /// more.
    #[must_use]
    pub fn replica(&self) -> &Upid {
        self.log.replica().upid()
    }
}

impl Contest for LogContest {
    fn join(
        &self,
        node: &Node,
        _info: &MasterInfo,
    ) -> BoxFuture<'static, Result<Candidacy, ElectionError>> {
        let node = node.clone();
        let (tell, standing) = watch::channel(Standing::Waiting);
        let candidate = self.clone();
        let log = self.log.clone();
        async move {
            // A master without a running replica cannot take part.
            let asked = log.status().await;
            asked.map_err(|error| ElectionError(Arc::new(error)))?;
            drop(tokio::task::spawn_local(candidate.stand(node, tell)));
            let resign = async move {
                // Fails if the replica has exited, which also ends its leadership.
                drop(log.resign().await);
            };
            Ok(Candidacy::new(standing, resign.boxed()))
        }
        .boxed()
    }

    fn detector(&self, node: &Node) -> Detector {
        let (found, leader) = watch::channel(None);
        let (log, node) = (self.log.clone(), node.clone());
        drop(tokio::task::spawn_local(async move {
            tokio::select! {
                biased;
                () = found.closed() => {}
                ended = detect(&log, &node, &found) => log_failure(&node, ended.err()),
            }
        }));
        Detector::told(leader)
    }
}

/// Becoming and being the leader.
impl LogContest {
    async fn stand(self, node: Node, tell: watch::Sender<Standing>) {
        tokio::select! {
            biased;
            () = tell.closed() => {}
            ended = self.lead(&tell) => log_failure(&node, ended.err()),
        }
        self.storage.stop();
        tell.send_replace(Standing::Lost);
    }

    /// Returns when this master is no longer the leader.
    async fn lead(&self, tell: &watch::Sender<Standing>) -> Result<(), LogError> {
        let (ballot, known) = self.elected().await?;
        tell.send_replace(Standing::Leading);
        self.led_by_another(ballot, known).await
    }

    /// Waits until the replica on this node is the leader and this master is the writer.
    async fn elected(&self) -> Result<(Ballot, Leadership), LogError> {
        let mut leadership = self.log.leadership(None).await?;
        loop {
            if let Some(ballot) = leadership.leading {
                tokio::select! {
                    biased;
                    changed = self.led_by_another(ballot, leadership) => changed?,
                    started = self.begin() => match started {
                        Ok(()) => return Ok((ballot, leadership)),
                        Err(error) => {
                            let error = &error as &dyn std::error::Error;
                            tracing::warn!(error, "elected as leader, but cannot write the registry: resigning");
                            self.log.resign().await?;
                        }
                    },
                }
                self.storage.stop();
                leadership = self.log.leadership(None).await?;
                continue;
            }
            leadership = tokio::select! {
                biased;
                changed = self.log.leadership(Some(leadership)) => changed?,
                never = self.follow() => never,
                never = self.log_why_nobody_leads() => never,
            };
        }
    }

    /// Becomes the writer, after all registries have been imported into the log.
    async fn begin(&self) -> Result<(), StorageError> {
        self.candidates.settled(&self.storage).await?;
        self.storage.start().await
    }

    /// Waits until the replica on this node no longer leads with this ballot.
    async fn led_by_another(&self, ballot: Ballot, known: Leadership) -> Result<(), LogError> {
        let mut known = known;
        while known.leading == Some(ballot) {
            known = self.log.leadership(Some(known)).await?;
        }
        Ok(())
    }

    async fn follow<T>(&self) -> T {
        loop {
            sleep(FOLLOW).await;
            // Fails while there is no leader. Damage is reported when this master becomes the
            // leader.
            if let Err(error) = self.storage.follow().await {
                tracing::debug!(%error, "cannot read new entries of the registry");
            }
        }
    }

    /// Logs why there is no leader, and what an operator can do.
    async fn log_why_nobody_leads<T>(&self) -> T {
        sleep(TELL).await;
        let led = self.log.leadership(None).await;
        let status = self.log.status().await.map(|seen| seen.status);
        match (led.map(|led| led.address), status) {
            (Ok(None), Ok(Status::Recovering)) => tracing::error!("{LOST}"),
            (Ok(None), Ok(Status::Empty | Status::Starting)) => {
                tracing::warn!("no master is elected yet: {FIRST}")
            }
            (Ok(None), Ok(_)) => tracing::warn!(
                "no master is elected yet: start more than half of them, each with its log. If the others have \
                 lost their logs, start them with empty directories, and continue from this one with `tepui log \
                 recover --replica={}`",
                self.replica().address()
            ),
            (Ok(Some(_)) | Err(_), _) | (_, Err(_)) => {}
        }
        pending().await
    }
}

/// Reports the leader: the master next to the leading replica, once it confirms that it is ready.
async fn detect(
    log: &Log,
    node: &Node,
    found: &watch::Sender<Option<Leader>>,
) -> Result<(), LogError> {
    let mut leadership = log.leadership(None).await?;
    loop {
        publish(None, found);
        // The master on this node is known without a request.
        let there = leadership.address.filter(|address| *address != node.address());
        leadership = tokio::select! {
            biased;
            changed = log.leadership(Some(leadership)) => changed?,
            never = watch_leader(node, there, found) => never,
        };
    }
}

async fn watch_leader<T>(
    node: &Node,
    address: Option<SocketAddr>,
    found: &watch::Sender<Option<Leader>>,
) -> T {
    let upid = address.and_then(|address| Upid::new(ELECTION, address).ok());
    let Some(upid) = upid else {
        return pending().await;
    };
    let election: Pid<Electing> = Pid::assume(upid);
    let mut clocks = 0;
    loop {
        let asked = timeout(ANSWER, node.ask(&election, WhoLeads {})).await;
        let said = asked.ok().and_then(Result::ok);
        if let Some(leader_ms) = said.as_ref().and_then(|said| said.clock_ms) {
            let ahead_ms = clock::ahead_ms(leader_ms, unix_ms());
            if ahead_ms != std::mem::replace(&mut clocks, ahead_ms) && ahead_ms != 0 {
                let (leader, ahead_s) = (election.upid().address(), ahead_ms / 1_000);
                tracing::warn!(%leader, ahead_s, "clocks of this master and the leader differ: \
                    synchronize the clocks of all machines");
            }
        }
        let leader = said.filter(|said| said.is_me).and_then(|said| said.leader);
        let leader = leader.and_then(Leader::of);
        let pause = if leader.is_some() { LOOK } else { SEARCH };
        publish(leader, found);
        sleep(pause).await;
    }
}

/// Logs that the replica has exited, for example because its files are damaged: the master then cannot take part in the
/// election. When the node shuts down, this is normal.
fn log_failure(node: &Node, error: Option<LogError>) {
    if let Some(error) = error.filter(|_| !node.is_draining()) {
        let error = &error as &dyn std::error::Error;
        tracing::warn!(
            error,
            "the log of this master has stopped: it cannot take part in elections"
        );
    }
}
