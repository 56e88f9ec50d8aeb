//! One of our replicas. Like a member of etcd, it applies all entries, and serves the variables
//! while it leads.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use libproc::Node;
use replog::{Log, LogOptions, Millis, NodeId, Place};
use state::{LogStorage, LogStorageOptions, State};

use super::{ELECTION_MS, HEARTBEAT_MS};

/// Id of the process that serves the variables.
pub(super) const VARIABLES: &str = "variables";

/// Interval at which a follower applies new entries to its variables.
const FOLLOW: Duration = Duration::from_millis(HEARTBEAT_MS);

/// Options of a replica.
#[derive(clap::Args)]
pub struct Args {
    /// Index of this replica among the addresses
    index: usize,
    /// Directory for its files
    directory: PathBuf,
    /// Addresses of all replicas
    addresses: Vec<SocketAddr>,
}

/// Runs the replica until it is killed.
pub fn run(args: &Args) -> Result<()> {
    libproc::run_alone(async { Ok(serve(args).await) })?
}

async fn serve(args: &Args) -> Result<()> {
    let address = args.addresses.get(args.index);
    let address = address.context("this replica has no address")?.to_string();
    let node = Node::builder().workers(1).bind(&address).await?;
    let replicas = (1..).map(NodeId).zip(args.addresses.clone()).collect();
    let id = NodeId(args.index as u64 + 1);
    let place = Place::Directory(args.directory.clone());
    let mut options = LogOptions::new("bench", id, replicas, place);
    options.protocol.heartbeat_ms = Millis(HEARTBEAT_MS);
    options.protocol.election_ms = Millis(ELECTION_MS);
    options.protocol.jitter_ms = Millis(ELECTION_MS);
    let log = Log::open(&node, options).await?;
    let options = LogStorageOptions { here: true, ..LogStorageOptions::default() };
    let storage = LogStorage::new(&node, log.clone(), options);
    let mut leadership = log.leadership(None).await?;
    loop {
        let changed = log.leadership(Some(leadership));
        leadership = if leadership.leading.is_some() {
            if let Err(error) = storage.start().await {
                eprintln!("cannot become the writer: {error}");
                leadership = changed.await?;
                continue;
            }
            let server = state::remote::serve(&node, VARIABLES, &State::new(storage.clone()), "");
            let leadership = changed.await?;
            storage.stop();
            let exit = node.exit_of(server.upid());
            node.terminate(server.upid());
            exit.await;
            leadership
        } else {
            tokio::select! {
                leadership = changed => leadership?,
                error = follow(&storage) => return Err(error),
            }
        };
    }
}

/// Applies the entries of the leader until that fails.
async fn follow(storage: &LogStorage) -> anyhow::Error {
    loop {
        tokio::time::sleep(FOLLOW).await;
        if let Err(error) = storage.follow().await {
            return error.into();
        }
    }
}
