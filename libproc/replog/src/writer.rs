//! Appending to a log: one writer at a time, which is notified when it is replaced.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use libproc::prelude::*;
use paxos::{NodeId, Position};

use crate::error::{LogError, Refused};
use crate::protocol::{
    Append, AwaitLeader, Leadership, Replication, StartWriting, Truncate, WriterId,
};

/// Maximum number of replicas asked for the leader. Bounds the search when they refer to each
/// other.
const ASKED_MAX: usize = 8;
/// How long to wait until the nearby replica notices that the leader does not respond.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Appends to a log. Starting a writer replaces the previous one.
///
/// Many appends can be in progress at the same time. They are written in the order of the calls.
#[derive(Clone)]
pub struct Writer {
    node: Node,
    /// The replica through which the log is accessed.
    near: Pid<Replication>,
    /// The leader, and the id it assigned to this writer. `None` before the start.
    started: Option<(Pid<Replication>, WriterId)>,
}

impl Writer {
    pub(crate) fn new(node: Node, near: Pid<Replication>) -> Writer {
        Writer { node, near, started: None }
    }

    /// Becomes the writer of the log. If there is no leader, the nearby replica first tries to get
    /// elected. Returns the last position that other writers may have written.
    ///
    /// # Errors
    /// [`Refused::NotLeader`] when no leader was found: after 10 seconds, or 20 seconds if the
    /// leader has just failed. Can be retried.
    pub async fn start(&mut self) -> Result<Position, LogError> {
        self.start_from(true).await
    }

    /// Like [`start`](Writer::start), but succeeds only if the nearby replica is the leader or gets
    /// elected. For programs in which the leader of the log is also the leader for other purposes.
    ///
    /// # Errors
    /// [`Refused::NotLeader`] when another replica is the leader.
    pub async fn start_here(&mut self) -> Result<Position, LogError> {
        self.start_from(false).await
    }

    async fn start_from(&mut self, anywhere: bool) -> Result<Position, LogError> {
        self.started = None;
        let mut replica = self.near.clone();
        let mut refused = None;
        for _ in 0..ASKED_MAX {
            let campaign = replica == self.near;
            let asked = self.node.ask(&replica, StartWriting { campaign }).await;
            let outcome = match (asked, &refused) {
                (Ok(outcome), _) => outcome,
                (Err(_), Some(Refused::NotLeader { leader, address })) if !campaign => {
                    let (leader, address) = (*leader, *address);
                    self.await_other_leader(leader, address).await?;
                    replica = self.near.clone();
                    continue;
                }
                (Err(error), _) => return Err(LogError::Ask(error)),
            };
            match outcome {
                Ok(started) => {
                    self.started = Some((replica, started.writer));
                    return Ok(started.end);
                }
                Err(Refused::NotLeader { address: Some(address), leader }) if anywhere => {
                    let upid = Upid::new(self.near.upid().id(), address);
                    let upid = upid.map_err(|error| LogError::Options(error.to_string()))?;
                    replica = Pid::assume(upid);
                    let address = Some(address);
                    refused = Some(Refused::NotLeader { leader, address });
                }
                Err(refused) => return Err(refused.into()),
            }
        }
        let nobody = Refused::NotLeader { leader: None, address: None };
        Err(refused.unwrap_or(nobody).into())
    }

    /// Waits until the nearby replica notices that this leader, which does not respond, has failed.
    async fn await_other_leader(
        &self,
        leader: Option<NodeId>,
        address: Option<SocketAddr>,
    ) -> Result<(), LogError> {
        let known = Some(Leadership { leader, address, leading: None });
        let changed = self.node.ask(&self.near, AwaitLeader { known });
        match tokio::time::timeout(SILENCE_MAX, changed).await {
            Ok(changed) => changed.map(drop).map_err(LogError::Ask),
            Err(_) => Err(Refused::NotLeader { leader, address }.into()),
        }
    }

    /// Returns true if the writer has started. It may have been replaced since.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.started.is_some()
    }

    /// Appends data. Returns its position once it is stored durably by a quorum and visible to all
    /// readers.
    ///
    /// # Errors
    /// [`Refused::Superseded`] and [`Refused::NotLeader`]: nothing was written, and further appends
    /// fail until the next [`start`](Writer::start). [`Refused::Unknown`] and [`LogError::Ask`]:
    /// the data may have been written. Other errors: nothing was written, and the append can be
    /// retried.
    pub fn append<D: Into<Bytes>>(
        &self,
        data: D,
    ) -> impl Future<Output = Result<Position, LogError>> + use<D> {
        let data = data.into();
        self.write(move |writer| Append { writer, data })
    }

    /// Removes all entries before `to` from all replicas. Returns the position of the truncation
    /// entry.
    ///
    /// # Errors
    /// Like [`append`](Writer::append).
    pub fn truncate(
        &self,
        to: Position,
    ) -> impl Future<Output = Result<Position, LogError>> + use<> {
        self.write(move |writer| Truncate { writer, to })
    }

    /// Sends the request during the call, not when the future is polled, so that requests are in
    /// the order of the calls.
    fn write<M, F>(
        &self,
        message: F,
    ) -> impl Future<Output = Result<Position, LogError>> + use<M, F>
    where
        F: FnOnce(WriterId) -> M,
        M: Wire<Result = Result<Position, Refused>>,
        Replication: Accepts<M>,
    {
        let asked =
            self.started.as_ref().map(|(leader, writer)| self.node.ask(leader, message(*writer)));
        async move {
            let Some(asked) = asked else {
                return Err(Refused::Superseded.into());
            };
            Ok(asked.await.map_err(LogError::Ask)??)
        }
    }
}
