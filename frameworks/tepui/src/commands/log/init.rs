//! `tepui log init`: creates the directory of a replica.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use replog::store::{Directory, Identity, SegmentedStore, StoreOptions};
use serde_json::json;

use crate::output;

/// Creates an empty replica in a directory.
///
/// `tepui log replica` does the same for a missing directory. An existing log is never replaced, as
/// it may be the last copy.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log init /var/lib/log --node=1
  tepui log init /var/lib/log --node=1 --log=registry --segment-mib=64
")]
pub(crate) struct Args {
    /// Directory to create
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    /// Number of the replica. Numbers are never reused in a log
    #[arg(long, value_name = "NUMBER")]
    node: u64,
    /// Name of the log, the same for all its replicas
    #[arg(long, value_name = "NAME", default_value = "log")]
    log: String,
    /// Size of a file of the log, in MiB
    #[arg(long, value_name = "MIB", default_value_t = 16,
          value_parser = clap::value_parser!(u64).range(9..=1024))]
    segment_mib: u64,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Creates the replica.
///
/// # Errors
/// Fails if the directory has a log already, or cannot be written.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let shown = args.directory.display();
    let disk = Directory::make(&args.directory)?;
    let identity = Identity { cluster: replog::cluster_of(&args.log).0, node: args.node };
    let options = StoreOptions { segment_bytes: args.segment_mib << 20 };
    SegmentedStore::init(Arc::new(disk), identity, options)
        .with_context(|| format!("could not create a log in {shown}"))?;
    let (node, log) = (args.node, &args.log);
    let id = format!("{:016x}", identity.cluster);
    match args.json {
        true => output::json(&json!({
            "directory": args.directory,
            "node": node,
            "name": log,
            "log": id,
            "segment_bytes": options.segment_bytes,
        }))?,
        false => output::line(&format!("{shown}: replica {node} of the log `{log}`, empty"))?,
    }
    Ok(ExitCode::SUCCESS)
}
