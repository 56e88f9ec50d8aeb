//! `tepui log recover`: continues a log that has lost most of its replicas.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use replog::{Consent, Log, Loss, MemberState, ReplicaStatus, Status, Verdict};
use serde_json::{Value as Json, json};

use super::client::{Client, LogFlag, done};
use super::content::bounds_once_led;
use crate::output;
use crate::table::{self, StatusColor};

/// Maximum time for each replica to answer.
const ANSWER: Duration = Duration::from_secs(2);

/// Continues a log from one replica after most others have lost their disks for good.
///
/// Use it when less than a majority of the replicas is left, for example when two of three masters
/// have lost their disks. The replica with the longest log becomes the only one that votes. Replicas
/// that start with an empty directory copy the log from it and vote again.
///
/// Without --force it only shows what is left. It refuses while a majority of the replicas is running.
///
/// Changes that only the lost replicas had stored are lost, usually those of the last moments. Lost
/// replicas must not return with their old data: if they do, they stop with an error.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log recover --replica=10.0.0.1:5050               # show which masters still have their log
  tepui log recover --replica=10.0.0.1:5050 --force       # continue from the one that is left
")]
pub(crate) struct Args {
    #[command(flatten)]
    log: LogFlag,
    /// Declare the replicas without data and those that do not answer lost for good, and continue
    /// without them
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Shows which replicas are left, and continues from one of them with --force.
///
/// # Errors
/// Fails if no replica has a copy of the log, or a majority is running.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(&args.log).await?;
        let (survivor, address) = survivor(&client).await?;
        let consent = match args.force {
            true => Consent::Yes,
            false => Consent::No,
        };
        let loss = done("recover the log", survivor.continue_alone(consent)).await?;
        if args.json {
            output::json(&json(&loss))?;
        } else {
            print(&loss, &address)?;
        }
        match loss.verdict {
            Verdict::QuorumRuns if most_are_missing(&loss) => {
                bail!("the log had a leader until a moment ago: try again in some seconds")
            }
            Verdict::QuorumRuns => bail!(
                "a majority of the replicas is running, so there is nothing to recover: \
                 `tepui log status --replica={address}` shows their state"
            ),
            Verdict::LongerLog(node) => bail!(
                "replica {node} has a longer log: name it with --replica, or stop it if it cannot be used"
            ),
            Verdict::Possible => {
                if !args.json {
                    output::line(&advice(&loss, &address))?;
                }
                Ok(ExitCode::FAILURE)
            }
            Verdict::Continues => {
                done("wait for the log", bounds_once_led(&survivor)).await?;
                if !args.json {
                    output::line(
                        "\nThe log continues. Start the lost replicas with empty directories: they \
                         copy the log and vote again.",
                    )?;
                }
                Ok(ExitCode::SUCCESS)
            }
        }
    })
}

/// Returns the replica with the longest log, and its address.
async fn survivor(client: &Client) -> Result<(Log, String)> {
    let has_data = |seen: &ReplicaStatus| {
        matches!(seen.status, Status::Voting | Status::Repairing) || !seen.members.is_empty()
    };
    let order = |seen: &ReplicaStatus| {
        let votes = matches!(seen.status, Status::Voting | Status::Repairing);
        (votes, seen.commit, seen.end)
    };
    let mut best = has_data(&client.status)
        .then(|| (order(&client.status), client.log.clone(), client.address));
    for address in client.status.book.values() {
        if *address == client.address {
            continue;
        }
        let log = client.of(*address);
        let asked = tokio::time::timeout(ANSWER, log.status()).await;
        if let Ok(Ok(seen)) = asked
            && has_data(&seen)
            && best.as_ref().is_none_or(|(most, ..)| order(&seen) > *most)
        {
            best = Some((order(&seen), log, *address));
        }
    }
    match best {
        Some((_, log, address)) => Ok((log, address.to_string())),
        None => bail!(
            "no running replica has a copy of the log: start the one whose disk is left. If all are \
             lost, restore a snapshot with `tepui snapshot restore`"
        ),
    }
}

/// Returns whether most replicas, including the one that was asked, do not run with their data.
fn most_are_missing(loss: &Loss) -> bool {
    let has_log = |other: &&replog::OtherMember| other.state == MemberState::Votes;
    let running = 1 + loss.others.iter().filter(has_log).count();
    running * 2 <= loss.others.len() + 1
}

fn print(loss: &Loss, address: &str) -> Result<()> {
    let mut table = table::new(&["REPLICA", "ADDRESS", "STATE"]);
    let row = |node: String, address: String, state: &str, color| {
        let [node, address] = [node, address].map(comfy_table::Cell::new);
        vec![node, address, table::state(state, color)]
    };
    let own = format!("has the log up to position {}", loss.commit);
    let node = loss.survivor.node.to_string();
    table.add_row(row(node, address.to_owned(), &own, StatusColor::Good));
    for other in &loss.others {
        let address = other.address.map(|address| address.to_string());
        let address = address.unwrap_or_else(|| "?".to_owned());
        let color = match other.state {
            MemberState::Votes => StatusColor::Good,
            MemberState::Lost | MemberState::Silent => StatusColor::Bad,
        };
        table.add_row(row(other.node.to_string(), address, word(other.state), color));
    }
    output::line(&table::text(&table))
}

fn word(state: MemberState) -> &'static str {
    match state {
        MemberState::Votes => "has the log",
        MemberState::Lost => "has lost its data",
        MemberState::Silent => "does not answer",
    }
}

/// Explains what --force does.
fn advice(loss: &Loss, address: &str) -> String {
    let others = loss.others.iter();
    let silent = others.filter(|other| other.state == MemberState::Silent);
    let silent: Vec<String> = silent
        .map(|other| match other.address {
            Some(address) => address.to_string(),
            None => other.node.to_string(),
        })
        .collect();
    let mut text = format!(
        "\nThe log can continue from replica {}. Changes that only the other replicas had stored are lost.\n",
        loss.survivor.node
    );
    if !silent.is_empty() {
        text += &format!(
            "Make sure first that {} will not return: a replica that still has its disk can simply be started, \
             and recovery splits the cluster in two if they are running but cannot be reached.\n",
            silent.join(" and ")
        );
    }
    text + &format!("To continue:\n  tepui log recover --replica={address} --force")
}

fn json(loss: &Loss) -> Json {
    let others = loss.others.iter().map(|other| {
        json!({
            "node": other.node.0,
            "address": other.address.map(|address| address.to_string()),
            "state": word(other.state),
        })
    });
    json!({
        "node": loss.survivor.node.0,
        "chosen": loss.commit.0,
        "end": loss.end.0,
        "others": others.collect::<Vec<_>>(),
        "possible": matches!(loss.verdict, Verdict::Possible | Verdict::Continues),
        "recovered": loss.verdict == Verdict::Continues,
    })
}
