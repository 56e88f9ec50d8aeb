//! Serves the database of a host to the members of its cluster, which lack the password. Clients use a relay like the
//! leader of a replicated store.

use std::net::SocketAddr;
use std::sync::Arc;

use delivery::Parcel;
use futures_util::future::join_all;
use libproc::prelude::*;
use libproc::text::Chain;
use libproc::{Node, SpawnError};
use state::{Change, Entry, Storage, StorageError};

use super::scans::Scans;
use super::{
    Batch, BeginScan, Commit, CommitLarge, ContinueScan, Fetch, FetchAll, FetchLarge, LARGE_MAX,
    LargeValue, ListNames, ListNamesAfter, Load, Measure, Measured, RejectReason, Request,
    Response, SERVER, Serving, Step, Value,
};
use crate::forms::record::{decode, encode};
use crate::replicated::usage::Usage;
use crate::storage::loading::{self, NotEmpty, POSTS, STAGE};

/// Name of the group of all relays in a cluster.
const GROUP: &str = "entities.relays";

/// Starts the relay of a node.
pub(crate) fn relay(node: &Node, storage: Arc<dyn Storage>) -> Result<(), SpawnError> {
    node.try_spawn(SERVER, Relay { storage, scans: Scans::default() }).map(drop)
}

/// Returns the addresses of the members that have a relay.
pub(super) fn relays(node: &Node) -> Vec<SocketAddr> {
    node.group::<Serving>(GROUP).iter().map(|relay| relay.upid().address()).collect()
}

/// Measures a storage that is not a replicated log.
pub(crate) async fn measure(storage: &dyn Storage) -> Result<Measured, StorageError> {
    let is_blank = loading::is_blank(storage.get(STAGE).await?.as_ref(), false);
    let bytes = storage.extent("").await?.bytes;
    let mut usage = Usage { bytes, limit: None, mail_bytes: 0, reply_bytes: None };
    for prefix in POSTS {
        usage.mail_bytes += storage.extent(prefix).await?.bytes;
    }
    Ok(Measured { usage, is_blank })
}

struct Relay {
    storage: Arc<dyn Storage>,
    scans: Scans,
}

type Answered<T> = Later<Result<T, RejectReason>>;

fn answer<T: Send + 'static>(
    work: impl Future<Output = Result<T, StorageError>> + 'static,
    ctx: &mut Context<Relay>,
) -> Answered<T> {
    let (answer, later) = Later::new();
    ctx.defer(work, move |_, done, _| {
        answer.send(done.map_err(|error| match error {
            StorageError::Full => RejectReason::Full,
            StorageError::Unknown(cause) => RejectReason::Unknown(cause.to_string()),
            error => RejectReason::Failed(Chain(&error).to_string()),
        }));
    });
    later
}

/// Executes a read of a batch. `None`: the client must send the request alone, and then receives its error.
async fn read(storage: &dyn Storage, request: &Request) -> Option<Vec<Entry>> {
    match request {
        Request::Get(name) => storage.get(name).await.ok().map(Vec::from_iter),
        Request::Page(prefix, after, most) => {
            storage.page(prefix, after, *most as usize).await.ok().map(|page| page.entries)
        }
        Request::Commit(_) => None,
    }
}

impl Actor for Relay {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        if let Err(error) = ctx.node().join(GROUP, ctx.upid()) {
            tracing::error!(%error, "cannot offer the store to other nodes");
        }
        ctx.every(Scans::IDLE, |relay, _| {
            relay.scans.end_idle();
        });
    }
}

impl Process for Relay {
    type Protocol = Serving;
    const STARTS_TRACES: bool = false;
}

impl Handler<Fetch> for Relay {
    type Result = Answered<Option<Value>>;
    fn handle(&mut self, Fetch { name }: Fetch, ctx: &mut Context<Self>) -> Self::Result {
        let entry = self.storage.get(&name);
        let value = |entry: Entry| Value { version: entry.version, value: entry.value };
        answer(async move { Ok(entry.await?.map(value)) }, ctx)
    }
}

impl Handler<FetchLarge> for Relay {
    type Result = Answered<Option<LargeValue>>;
    fn handle(&mut self, FetchLarge { name }: FetchLarge, ctx: &mut Context<Self>) -> Self::Result {
        let (entry, node) = (self.storage.get(&name), ctx.node().clone());
        let value = move |entry: Entry| LargeValue {
            version: entry.version,
            value: Parcel::new(&node, entry.value),
        };
        answer(async move { Ok(entry.await?.map(value)) }, ctx)
    }
}

impl Handler<Batch> for Relay {
    type Result = Answered<Vec<Response>>;
    fn handle(&mut self, Batch { requests }: Batch, ctx: &mut Context<Self>) -> Self::Result {
        let storage = self.storage.clone();
        let responses = async move {
            let found = join_all(requests.iter().map(|request| read(&*storage, request))).await;
            let mut room = super::server::READ_BYTES;
            let mut fit = |entries: Vec<Entry>| {
                room = room.checked_sub(entries.iter().map(Entry::weight).sum())?;
                Some(Response::Found(entries))
            };
            let responses = found.into_iter().map(|entries| entries.and_then(&mut fit));
            Ok(responses.map(|response| response.unwrap_or(Response::Skipped)).collect())
        };
        answer(responses, ctx)
    }
}

impl Handler<Commit> for Relay {
    type Result = Answered<bool>;
    fn handle(&mut self, Commit { changes }: Commit, ctx: &mut Context<Self>) -> Self::Result {
        answer(self.storage.commit(changes.into_iter().map(Change::from).collect()), ctx)
    }
}

impl Handler<CommitLarge> for Relay {
    type Result = Answered<bool>;
    fn handle(&mut self, commit: CommitLarge, ctx: &mut Context<Self>) -> Self::Result {
        let (storage, bytes) = (self.storage.clone(), commit.changes.fetch(ctx.node(), LARGE_MAX));
        let committed = async move {
            let bytes =
                bytes.await.map_err(|error| StorageError::failed("receive the changes", error))?;
            let steps: Vec<Step> = decode(&bytes)
                .map_err(|error| StorageError::failed("decode the changes", error))?;
            storage.commit(steps.into_iter().map(Change::from).collect()).await
        };
        answer(committed, ctx)
    }
}

impl Handler<ListNamesAfter> for Relay {
    type Result = Answered<Vec<String>>;
    fn handle(&mut self, list: ListNamesAfter, ctx: &mut Context<Self>) -> Self::Result {
        answer(self.storage.names_after(&list.prefix, &list.after, list.most as usize), ctx)
    }
}

impl Handler<ListNames> for Relay {
    type Result = Answered<Vec<String>>;
    fn handle(&mut self, _: ListNames, ctx: &mut Context<Self>) -> Self::Result {
        answer(self.storage.names(), ctx)
    }
}

impl Handler<BeginScan> for Relay {
    type Result = Answered<(u64, u64)>;
    fn handle(&mut self, BeginScan { except }: BeginScan, ctx: &mut Context<Self>) -> Self::Result {
        let (storage, scans) = (self.storage.clone(), self.scans.clone());
        let begun = async move {
            let scan = storage.scan(&Vec::from_iter(except.iter().map(String::as_str))).await?;
            let count = scan.count;
            Ok((scans.add(scan), count))
        };
        answer(begun, ctx)
    }
}

impl Handler<ContinueScan> for Relay {
    type Result = Answered<Parcel>;
    fn handle(&mut self, scan: ContinueScan, ctx: &mut Context<Self>) -> Self::Result {
        let (scans, node) = (self.scans.clone(), ctx.node().clone());
        answer(async move { Ok(Parcel::new(&node, encode(&scans.next(scan.id).await?))) }, ctx)
    }
}

impl Handler<Measure> for Relay {
    type Result = Answered<Measured>;
    fn handle(&mut self, _: Measure, ctx: &mut Context<Self>) -> Self::Result {
        let storage = self.storage.clone();
        answer(async move { measure(&*storage).await }, ctx)
    }
}

/// Clients send this only to replicas that cannot scan.
impl Handler<FetchAll> for Relay {
    type Result = Reply<Result<Parcel, RejectReason>>;
    fn handle(&mut self, _: FetchAll, _: &mut Context<Self>) -> Self::Result {
        Reply(Err(RejectReason::Failed("this store can only be read with a scan".to_owned())))
    }
}

impl Handler<Load> for Relay {
    type Result = Reply<Result<Result<(), NotEmpty>, RejectReason>>;
    fn handle(&mut self, Load { snapshot }: Load, _: &mut Context<Self>) -> Self::Result {
        Reply(match snapshot {
            // A store with a running host is not blank.
            None => Ok(Ok(())),
            Some(_) => Err(RejectReason::Failed(
                "a host is using the store: stop all hosts, and restore with --store".to_owned(),
            )),
        })
    }
}
