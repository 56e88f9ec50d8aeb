//! Runs three nodes of openraft, with function calls as the network.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::vote::RaftLeaderId;
use openraft::{
    Config, EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2, RaftTypeConfig,
    ServerState, SnapshotPolicy, impls,
};

use super::raft_store::{LogStore, StateMachine};
use super::{ELECTION_MS, IDS, Leader};
use crate::load::VALUE;

/// The data of an entry.
#[derive(Debug, Clone)]
pub(super) struct Value(Bytes);

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The defaults of openraft, with its cheapest way to reply to a client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Types;

impl RaftTypeConfig for Types {
    type D = Value;
    type R = ();
    type NodeId = u64;
    type Node = ();
    type Term = u64;
    type LeaderId = impls::leader_id_adv::LeaderId<u64, u64>;
    type Vote = impls::Vote<Self::LeaderId>;
    type Payload = EntryPayload<Value, u64, ()>;
    type Entry = impls::Entry<<Self::LeaderId as RaftLeaderId>::Committed, Self::Payload>;
    type Responder<T: OptionalSend + 'static> = impls::OneshotResponder<Self, T>;
    type Batch<T: OptionalSend + 'static> = impls::InlineBatch<T>;
    type AsyncRuntime = impls::TokioRuntime;
    type ErrorSource = impls::BoxedErrorSource;
}

type Raft = openraft::Raft<Types, StateMachine>;

/// The leading node.
#[derive(Clone)]
pub(super) struct OpenRaft(Raft);

impl Leader for OpenRaft {
    async fn start() -> Result<OpenRaft> {
        let config = Config {
            // Like ours, the log is never truncated.
            snapshot_policy: SnapshotPolicy::Never,
            election_timeout_min: ELECTION_MS,
            election_timeout_max: 2 * ELECTION_MS,
            ..Config::default()
        };
        let config = Arc::new(config.validate()?);
        let router = Router::default();
        let mut nodes = BTreeMap::new();
        for id in IDS {
            let (log, machine) = (LogStore::default(), StateMachine::default());
            let node = Raft::new(id, config.clone(), router.clone(), log, machine);
            nodes.insert(id, node.await?);
        }
        let leader = router.0.get_or_init(|| nodes)[&IDS[0]].clone();
        leader.initialize(BTreeSet::from(IDS)).await?;
        let wait = leader.wait(Some(Duration::from_secs(10)));
        wait.state(ServerState::Leader, "election").await?;
        wait.applied_index_at_least(Some(1), "first entry").await?;
        Ok(OpenRaft(leader))
    }

    async fn append(&self) -> Result<()> {
        let value = Value(Bytes::from_static(&VALUE));
        self.0.client_write(value).await?;
        Ok(())
    }
}

/// All nodes by their ids.
#[derive(Clone, Default)]
struct Router(Arc<OnceLock<BTreeMap<u64, Raft>>>);

impl RaftNetworkFactory<Types> for Router {
    type Network = Link;

    async fn new_client(&mut self, target: u64, (): &()) -> Link {
        let nodes = self.0.get().expect("set before the cluster is initialized");
        Link(nodes[&target].clone())
    }
}

/// The receiver of messages.
struct Link(Raft);

type Reply<T> = Result<T, RPCError<Types>>;

fn unreachable(error: impl fmt::Display) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendEntriesResponse<Types>> {
        self.0.append_entries(request).await.map_err(unreachable)
    }

    /// Pipelines the requests. The default waits for each reply.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Reply<BoxStream<'s, Reply<StreamAppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let replies = self.0.stream_append(requests);
        let replies = replies.map(|reply| reply.map_err(unreachable)).boxed();
        Box::pin(async { Ok(replies) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let error = Unreachable::from_string("snapshots are turned off");
        Err(StreamingError::Unreachable(error))
    }
}
