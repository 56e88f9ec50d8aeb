//! `org.apache.mesos.Log` and `LogState`, based on tepui's replicated log.
//!
//! Each `Log` object is a replica. In Mesos, replicas only know the size of a quorum, and find each
//! other over time. Replicas of tepui create a log together, so if there are several, they wait
//! until all of them are known.

pub(crate) mod java;
mod members;
mod storage;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::FutureExt as _;
use libproc::Node;
use replog::{BrokenDisk, Log, LogOptions, Place, Reader};
use tokio::sync::watch;

pub(crate) use self::members::Members;
use crate::jvm::Failure;
use crate::runtime::spawn_local;
use crate::variables::chain;

/// Process id of a replica.
const NAME: &str = "log-replica(1)";
/// Delay before retrying while the log has no leader.
const AGAIN: Duration = Duration::from_millis(200);

/// A running replica.
#[derive(Clone)]
struct Opened {
    node: Node,
    log: Log,
}

/// A replica that is starting or running. It stops when this is dropped.
pub(crate) struct Replica {
    opened: watch::Receiver<Option<Result<Opened, String>>>,
    /// Dropping this stops the replica.
    _kept: watch::Sender<()>,
}

impl Replica {
    /// Starts a replica with files in this directory.
    ///
    /// # Errors
    /// Fails if there is no thread for it.
    pub(crate) fn open(path: String, members: Members) -> Result<Arc<Replica>, Failure> {
        let (tell, opened) = watch::channel(None);
        let (kept, mut needed) = watch::channel(());
        spawn_local(move || {
            async move {
                let outcome = tokio::select! {
                    outcome = open(path, members) => outcome,
                    _ = needed.changed() => return,
                };
                let node = outcome.as_ref().map(|(opened, _)| opened.node.clone()).ok();
                let (opened, announced) = match outcome {
                    Ok((opened, announced)) => (Ok(opened), Some(announced)),
                    Err(error) => {
                        tracing::error!(error, "cannot open the replica of the log");
                        (Err(error), None)
                    }
                };
                tell.send_replace(Some(opened));
                // An error means that the replica has been dropped.
                while needed.changed().await.is_ok() {}
                drop(announced);
                if let Some(node) = node {
                    node.shutdown().await;
                }
            }
            .boxed_local()
        })?;
        Ok(Arc::new(Replica { opened, _kept: kept }))
    }

    /// Waits until the replica is running.
    async fn opened(&self) -> Result<Opened, String> {
        let mut opened = self.opened.clone();
        let found = opened.wait_for(Option::is_some).await;
        let found = found.map_err(|_| "the log is closed".to_owned())?;
        found.clone().unwrap_or_else(|| Err("the log is closed".to_owned()))
    }

    /// Returns a reader and the bounds of the log, once the replica knows them.
    async fn reader(&self) -> Result<(Reader, replog::Bounds), String> {
        let reader = self.opened().await?.log.reader();
        loop {
            match reader.bounds().await {
                Ok(bounds) => return Ok((reader, bounds)),
                Err(error) => tracing::debug!(%error, "the log is not ready yet"),
            }
            tokio::time::sleep(AGAIN).await;
        }
    }
}

/// Opens a replica. Also returns the registration through which others find it.
async fn open(path: String, members: Members) -> Result<(Opened, members::Announced), String> {
    let security = crate::master::security()?;
    let node = Node::builder().workers(1).security(security);
    let bound = node.bind(&members.bind()?).await;
    let node = bound.map_err(|error| format!("no port for other replicas: {error}"))?;
    let (own, replicas, announced) = members.gather(node.address()).await?;
    let place = Place::Directory(path.into());
    let mut options = LogOptions::new("mesos", own, replicas, place);
    options.name = NAME.to_owned();
    // A disk error must not end the JVM.
    options.broken_disk = BrokenDisk::EndsReplica;
    let log = Log::open(&node, options).await.map_err(|error| chain(&error))?;
    Ok((Opened { node, log }, announced))
}
