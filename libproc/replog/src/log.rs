//! Access to a log: opening a replica on a node, or connecting to one elsewhere.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use libproc::prelude::*;
use paxos::NodeId;

use crate::codec::RecordCodec;
use crate::error::{LogError, Refused};
use crate::loss::{Consent, Loss};
use crate::options::{LogOptions, Place};
use crate::protocol::{
    AskEnd, AwaitLeader, Bounds, ContinueAlone, Leadership, Look, Reconfiguration, Reconfigure,
    ReplicaStatus, Replication, Resign, SetAddress,
};
use crate::reader::Reader;
use crate::replica::{ReplicaProcess, ReplicaSetup};
use crate::store::{Directory, Disk, Identity, SegmentedStore, StoreError};
use crate::writer::Writer;

/// Pause before the leader is determined again.
const AGAIN: Duration = Duration::from_millis(100);

/// A log, accessed through one of its replicas. Cheap to clone.
///
/// The replica is a process of this or another node. It runs until its node is shut down or
/// [`close`](Log::close) is called.
#[derive(Clone)]
pub struct Log {
    node: Node,
    replica: Pid<Replication>,
}

impl Log {
    /// Opens the files of a replica and starts it as a process of `node`.
    ///
    /// Replicas of a new log start it together, once all of them are running. A replica that
    /// existed before continues where it stopped. A replica that has lost its data copies it from
    /// the others before it votes again.
    ///
    /// # Errors
    /// When the options are invalid, or the files cannot be used.
    pub async fn open(node: &Node, options: LogOptions) -> Result<Log, LogError> {
        options.check()?;
        let opening = libproc::blocking(move || begin(options));
        Log::start_replica(node, opening.await.map_err(LogError::Store)?)
    }

    /// Spawns the process of a replica. Not async, so that it is compiled once in this crate and
    /// not in every crate that opens a log.
    fn start_replica(node: &Node, beginning: ReplicaSetup) -> Result<Log, LogError> {
        let name = beginning.options.name.clone();
        // Pinned to the thread that serves the connections. Busy processes are moved off that
        // thread, so heartbeats are not delayed by them.
        let replica = node.spawn_pinned(&name, 0, move || ReplicaProcess::new(beginning));
        let replica = replica.map_err(LogError::Spawn)?;
        Ok(Log { node: node.clone(), replica })
    }

    /// Accesses a log through a replica that runs elsewhere. Sends nothing yet.
    #[must_use]
    pub fn at(node: &Node, replica: Pid<Replication>) -> Log {
        Log { node: node.clone(), replica }
    }

    /// Returns the address of the replica.
    #[must_use]
    pub fn replica(&self) -> &Pid<Replication> {
        &self.replica
    }

    /// Returns a writer. Call [`Writer::start`] before appending.
    #[must_use]
    pub fn writer(&self) -> Writer {
        Writer::new(self.node.clone(), self.replica.clone())
    }

    /// Returns a reader.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader::new(self.clone())
    }

    /// Returns the status of the replica.
    ///
    /// # Errors
    /// When the replica does not reply.
    pub async fn status(&self) -> Result<ReplicaStatus, LogError> {
        self.ask(Look {}).await
    }

    /// Waits until the leadership differs from `known` and returns it. Returns immediately if
    /// `known` is `None`.
    ///
    /// # Errors
    /// When the replica does not reply.
    pub async fn leadership(&self, known: Option<Leadership>) -> Result<Leadership, LogError> {
        self.ask(AwaitLeader { known }).await
    }

    /// Asks the replica to hand over the leadership to the most up-to-date follower, which starts
    /// an election immediately. No effect if the replica is not the leader.
    ///
    /// # Errors
    /// When the replica does not reply.
    pub async fn resign(&self) -> Result<(), LogError> {
        self.ask(Resign {}).await
    }

    /// Tells this replica the address of another one. A message of that replica from a further address replaces it.
    ///
    /// # Errors
    /// When the replica does not reply.
    pub async fn set_address(&self, node: NodeId, address: SocketAddr) -> Result<(), LogError> {
        let is_pinned = false;
        self.ask(SetAddress { node, address, is_pinned }).await
    }

    /// Like [`set_address`](Log::set_address), but messages of that replica from other addresses are ignored, until
    /// the next call or a restart. Keeps a process that was replaced from displacing its successor.
    ///
    /// # Errors
    /// When the replica does not reply.
    pub async fn pin_address(&self, node: NodeId, address: SocketAddr) -> Result<(), LogError> {
        let is_pinned = true;
        self.ask(SetAddress { node, address, is_pinned }).await
    }

    /// Returns the first and last position of the log. Everything appended before this call is
    /// included and can be read from this replica.
    ///
    /// # Errors
    /// When the replica does not reply, or there is no leader.
    pub async fn bounds(&self) -> Result<Bounds, LogError> {
        Ok(self.ask(AskEnd {}).await??)
    }

    /// Changes the members of the log, through its leader. Returns when the change has taken
    /// effect. If there is no leader, waits for one.
    ///
    /// # Errors
    /// When the replica or the leader does not reply, or the change is rejected: the new replica
    /// has not caught up or is a member already, or another change is in progress.
    pub async fn reconfigure(&self, change: Reconfiguration) -> Result<(), LogError> {
        loop {
            let outcome = self.ask(Reconfigure { change }).await?;
            let Err(Refused::NotLeader { address, .. }) = outcome else {
                return Ok(outcome?);
            };
            if let Some(address) = address {
                match self.of(address)?.ask(Reconfigure { change }).await {
                    // The leader has exited or lost the leadership, which the other replicas will
                    // notice soon.
                    Err(LogError::Ask(AskError::Refused)) | Ok(Err(Refused::NotLeader { .. })) => {}
                    answered => return Ok(answered??),
                }
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Continues a log that has lost its quorum from this replica, which becomes its only member.
    /// Replicas that start without data join by themselves. With [`Consent::No`], only returns the
    /// state of the members.
    ///
    /// Entries that only the lost members had stored are lost.
    ///
    /// # Errors
    /// When the replica does not reply, has no copy of the log, or has lost entries.
    pub async fn continue_alone(&self, consent: Consent) -> Result<Loss, LogError> {
        Ok(self.ask(ContinueAlone { consent }).await??)
    }

    /// Stops the replica, if it runs on this node.
    pub async fn close(self) {
        let ended = self.node.exit_of(self.replica.upid());
        self.node.terminate(self.replica.upid());
        ended.await;
    }

    /// Returns the same log, accessed through the replica at `address`.
    pub(crate) fn of(&self, address: SocketAddr) -> Result<Log, LogError> {
        let upid = Upid::new(self.replica.upid().id(), address);
        let upid = upid.map_err(|error| LogError::Options(error.to_string()))?;
        Ok(Log::at(&self.node, Pid::assume(upid)))
    }

    pub(crate) async fn ask<M: Wire>(&self, message: M) -> Result<M::Result, LogError>
    where
        Replication: Accepts<M>,
    {
        let answer = self.node.ask(&self.replica, message).await;
        answer.map_err(LogError::Ask)
    }
}

/// Reads the files of a replica.
fn begin(options: LogOptions) -> Result<ReplicaSetup, StoreError> {
    let disk = match &options.place {
        Place::Directory(path) => Arc::new(Directory::make(path)?) as Arc<dyn Disk>,
        Place::Disk(disk) => disk.clone(),
    };
    let identity = Identity { cluster: options.cluster.0, node: options.node.0 };
    let recovered = SegmentedStore::open_or_init(disk, identity, options.store)?;
    for damage in &recovered.damage {
        tracing::error!(%damage, "a record of the log is damaged, recovering it from other replicas");
    }
    if recovered.torn > 0 {
        tracing::info!(
            bytes = recovered.torn,
            "removed an incomplete write that was interrupted by a crash"
        );
    }
    let restored = RecordCodec::restore(&recovered)?;
    Ok(ReplicaSetup {
        damaged: !recovered.damage.is_empty(),
        unread: recovered.unread,
        options,
        store: Box::new(recovered.store),
        codec: restored.codec,
        durable: restored.durable,
        book: restored.book,
    })
}
