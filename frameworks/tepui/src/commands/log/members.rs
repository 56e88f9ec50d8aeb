//! `tepui log replicas`, `add` and `remove`: the voting replicas of a log.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use replog::{Log, LogError, NodeId, Reconfiguration, Refused, ReplicaStatus};
use serde_json::{Value as Json, json};

use super::client::{Client, LogFlag, done};
use super::content::bounds_once_led;
use super::replica::replica;
use crate::output;
use crate::table;

/// Maximum time for the leader to answer.
const ANSWER: Duration = Duration::from_secs(2);

/// Lists the voting replicas of a log and their addresses.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log replicas
  tepui log replicas --replica=10.0.0.1:5070 --json
")]
pub(crate) struct ListArgs {
    #[command(flatten)]
    log: LogFlag,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Lists the replicas.
///
/// # Errors
/// Fails if no replica answers.
pub(crate) fn list(args: &ListArgs) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(&args.log).await?;
        let status = latest(&client, client.status.clone()).await;
        if args.json {
            output::json(&members(&status))?;
            return Ok(ExitCode::SUCCESS);
        }
        let mut table = table::new(&["REPLICA", "ADDRESS"]);
        for member in &status.members {
            let address = place(&status, member.node).unwrap_or_else(|| "?".to_owned());
            table.add_row([member.node.to_string(), address]);
        }
        output::line(&table::text(&table))?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the status of the leader, because the other replicas learn of changes later. Returns `seen`,
/// the status of the replica that was found, if no leader answers.
async fn latest(client: &Client, seen: ReplicaStatus) -> ReplicaStatus {
    let leader = seen.leadership.address;
    let Some(leader) = leader.filter(|address| *address != client.address) else {
        return seen;
    };
    let leader = client.of(leader);
    match tokio::time::timeout(ANSWER, leader.status()).await {
        Ok(Ok(status)) => status,
        Ok(Err(_)) | Err(_) => seen,
    }
}

/// Returns the address of a replica, if it is known.
fn place(status: &ReplicaStatus, node: NodeId) -> Option<String> {
    status.book.get(&node).map(ToString::to_string)
}

/// Describes the voting replicas as JSON.
fn members(status: &ReplicaStatus) -> Json {
    let replicas = status.members.iter().map(|member| {
        let address = place(status, member.node);
        json!({"node": member.node.0, "life": member.life.0, "address": address})
    });
    let replicas: Vec<Json> = replicas.collect();
    json!({"epoch": status.epoch.0, "replicas": replicas})
}

/// Adds a running replica to those that vote.
///
/// The new replica copies the log first. Appends continue meanwhile. With --instead-of it replaces
/// another replica in one step.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log add 4=10.0.0.4:5070
  tepui log add 4=10.0.0.4:5070 --instead-of=2
")]
pub(crate) struct AddArgs {
    /// Replica to add, as NUMBER=HOST:PORT
    #[arg(value_name = "REPLICA", value_parser = replica)]
    replica_to_add: (NodeId, SocketAddr),
    /// Number of the replica that it replaces
    #[arg(long, value_name = "NUMBER")]
    instead_of: Option<u64>,
    #[command(flatten)]
    log: LogFlag,
    /// Print JSON, as `tepui log replicas` does
    #[arg(long)]
    json: bool,
}

/// Adds the replica.
///
/// # Errors
/// Fails if the replica has not copied the log in time, or none leads.
pub(crate) fn add(args: &AddArgs) -> Result<ExitCode> {
    let (node, address) = args.replica_to_add;
    let change = match args.instead_of {
        None => Reconfiguration::Add { node, address },
        Some(old) => Reconfiguration::Replace { old: NodeId(old), new: node, address },
    };
    let what = format!("add replica {node}");
    change_members(&args.log, change, &what, args.json)
}

/// Removes a replica from those that vote. It can be stopped then.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log remove 2
")]
pub(crate) struct RemoveArgs {
    /// Number of the replica
    #[arg(value_name = "NUMBER")]
    node: u64,
    #[command(flatten)]
    log: LogFlag,
    /// Print JSON, as `tepui log replicas` does
    #[arg(long)]
    json: bool,
}

/// Removes the replica.
///
/// # Errors
/// Fails if it does not vote, too few would be left, or none leads.
pub(crate) fn remove(args: &RemoveArgs) -> Result<ExitCode> {
    let node = NodeId(args.node);
    let what = format!("remove replica {node}");
    change_members(&args.log, Reconfiguration::Remove { node }, &what, args.json)
}

/// Changes the voting replicas. A one-replica log briefly has no leader while the second one joins,
/// so the outcome is unknown: poll until the change is committed.
async fn reconfigure(log: &Log, change: Reconfiguration) -> Result<(), LogError> {
    loop {
        let outcome = log.reconfigure(change).await;
        let Err(LogError::Refused(Refused::Unknown)) = outcome else {
            return outcome;
        };
        bounds_once_led(log).await?;
        if is_done(change, &log.status().await?) {
            return Ok(());
        }
    }
}

fn is_done(change: Reconfiguration, status: &ReplicaStatus) -> bool {
    let votes = |node| status.members.iter().any(|member| member.node == node);
    match change {
        Reconfiguration::Add { node, .. } => votes(node),
        Reconfiguration::Remove { node } => !votes(node),
        Reconfiguration::Replace { old, new, .. } => votes(new) && !votes(old),
        Reconfiguration::Quorums(_) => false, // asked again, it has no effect
    }
}

fn change_members(
    flag: &LogFlag,
    change: Reconfiguration,
    what: &str,
    json: bool,
) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(flag).await?;
        done(what, reconfigure(&client.log, change)).await?;
        let seen = done("see who votes", client.log.status()).await?;
        let status = latest(&client, seen).await;
        if json {
            output::json(&members(&status))?;
            return Ok(ExitCode::SUCCESS);
        }
        let nodes = status.members.iter().map(|member| member.node.to_string());
        let nodes: Vec<String> = nodes.collect();
        output::line(&format!("replicas {} vote", nodes.join(", ")))?;
        Ok(ExitCode::SUCCESS)
    })
}
