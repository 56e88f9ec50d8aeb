//! `tepui changes`: shows who has changed what.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::audit::{Entry, proof};
use api::master::{GetChanges, HistoryEntry};
use libproc::env::unix_ms;
use serde_json::{Value, json};
use services::version::Version;

use crate::client::{Client, MasterFlag, note_master_lost};
use crate::{flags, format, output, table};

/// Interval at which `--follow` asks for new changes.
const FOLLOW: Duration = Duration::from_secs(1);
/// Time for which `--follow` waits for a master that does not answer.
const PATIENCE: u32 = 75;

/// Shows who has changed what in the cluster, the newest last.
///
/// The masters keep the last 2,000 changes: of apps, schedules, agents, quotas, secrets and tasks, and machines that
/// join, leave or stop answering. Refused requests, submitted jobs, started frameworks, and accesses to files and
/// secrets are only in the audit logs of the programs: see --audit-log. Tasks that fail and are replaced are listed by
/// `tepui ps --all`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui changes                       # the last 30
  tepui changes shop/web              # what has happened to this app
  tepui changes --user=alice --since=2days
  tepui changes --follow
  tepui changes --json -n 2000 | jq -r '.[].who'
")]
pub(crate) struct Args {
    /// Only changes of objects with this text in their name or id
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Only changes by this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Only changes since then: a duration such as 2hrs, or a time such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = since)]
    since: Option<Since>,
    /// Maximum number of changes
    #[arg(long, short = 'n', value_name = "COUNT", default_value = "30",
          value_parser = flags::value::<usize>)]
    lines: usize,
    /// Also print new changes, until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Print JSON. With --follow, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Beginning of a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Since {
    /// This long ago.
    Ago(Duration),
    /// At this time, in milliseconds since 1970.
    At(u64),
}

fn since(text: &str) -> Result<Since, String> {
    if let Ok(ago) = flags::duration(text) {
        return Ok(Since::Ago(ago));
    }
    let time = match text.len() {
        10 => format!("{text}T00:00:00Z"), // a date
        _ => text.to_owned(),
    };
    let time = time.parse::<Version>().map(|time| Since::At(time.0));
    time.map_err(|_| {
        "expected a duration such as 2hrs, or a time such as 2026-01-31T12:00:00Z".into()
    })
}

impl Args {
    /// Returns whether a change was selected.
    fn selects(&self, entry: &Entry, now_ms: u64) -> bool {
        let since_ms = match self.since {
            None => 0,
            Some(Since::At(ms)) => ms,
            Some(Since::Ago(ago)) => now_ms.saturating_sub(ago.as_millis() as u64),
        };
        let name = self.name.as_deref().unwrap_or_default().to_lowercase();
        let label = entry.label.as_deref().unwrap_or_default();
        let is_named = [&*entry.on, label].iter().any(|it| it.to_lowercase().contains(&name));
        let user = self.user.as_deref();
        entry.at_ms >= since_ms && is_named && (user.is_none() || user == entry.by.name.as_deref())
    }
}

/// Prints the changes.
///
/// # Errors
/// Fails if the master does not answer, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let mut changes = client.ask(GetChanges { after: 0 }).await?;
        let mut last = changes.last().map_or(0, |change| change.number);
        let now_ms = unix_ms();
        changes.retain(|change| args.selects(&change.entry, now_ms));
        changes.drain(..changes.len().saturating_sub(args.lines));
        if !args.follow {
            match args.json {
                true => output::json(&changes.iter().map(json_of).collect::<Vec<_>>())?,
                false => output::line(&listed(&changes, now_ms))?,
            }
            return Ok(ExitCode::SUCCESS);
        }
        let mut missed = 0;
        loop {
            for change in &changes {
                output::line(&match args.json {
                    true => json_of(change).to_string(),
                    false => line(&change.entry),
                })?;
            }
            tokio::time::sleep(FOLLOW).await;
            changes = match client.ask(GetChanges { after: last }).await {
                Ok(changes) => {
                    missed = 0;
                    changes
                }
                Err(error) if missed >= PATIENCE || error.is_denied() => return Err(error.into()),
                Err(_) => {
                    if missed == 0 {
                        note_master_lost();
                    }
                    missed += 1;
                    Vec::new()
                }
            };
            last = changes.last().map_or(last, |change| change.number);
            changes.retain(|change| args.selects(&change.entry, unix_ms()));
        }
    })
}

/// Returns a change with the fields of the audit log, and its number.
fn json_of(change: &HistoryEntry) -> Value {
    let mut json: Value = serde_json::from_str(&change.entry.json()).unwrap_or_default();
    json["number"] = json!(change.number);
    json
}

fn listed(changes: &[HistoryEntry], now_ms: u64) -> String {
    let mut table = table::new(&["TIME", "WHO", "CHANGE", "OBJECT", "DETAILS", "BY"]);
    for HistoryEntry { entry, .. } in changes {
        let [who, change, object, details] = words(entry);
        let time = format::ago(now_ms, entry.at_ms);
        table.add_row(vec![time, who, change, object, details, entry.program.clone()]);
    }
    table::text(&table)
}

/// Returns a change as a line with the time.
fn line(entry: &Entry) -> String {
    let words = words(entry);
    let words = words.iter().filter(|word| !word.is_empty());
    let words: Vec<_> = words.map(|word| table::plain(word)).collect();
    format!("{}  {}", Version(entry.at_ms), words.join("  "))
}

/// Returns the client, the change, its object and its details.
fn words(entry: &Entry) -> [String; 4] {
    let who = match (&entry.by.name, entry.by.ip) {
        (None, None) => format::NOTHING.to_owned(),
        (None, Some(_)) if entry.by.proof == proof::SECRET => format!("the secret at {}", entry.by),
        _ => entry.by.to_string(),
    };
    [
        who,
        entry.action.replace('_', " "),
        entry.label.clone().unwrap_or_else(|| entry.on.clone()),
        entry.detail.clone().unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use api::audit::{Action, Identity};
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn change(name: &str, at_ms: u64) -> HistoryEntry {
        let by = Identity { name: Some(name.to_owned()), ..Identity::default() };
        let action = Action::change("drain_agent", "1b9d-S3").labelled("n2");
        let entry = Entry::new(by, "master", action, Ok(()));
        let entry = Entry { at_ms, ..entry };
        HistoryEntry { number: 7, entry }
    }

    #[test]
    fn changes_are_selected_by_name_user_and_time() {
        let alice = change("alice", 1_700_000_000_000);
        for (words, selected) in [
            (&["x"][..], true),
            (&["x", "N2"], true),
            (&["x", "s3", "--user=alice"], true),
            (&["x", "n3"], false),
            (&["x", "--user=ali"], false),
            (&["x", "--since=1mins"], true),
            (&["x", "--since=10secs"], false),
            (&["x", "--since=2023-11-14"], true),
            (&["x", "--since=2023-11-14T22:14:00Z"], false),
        ] {
            let Line { args } = Line::parse_from(words);
            let now_ms = alice.entry.at_ms + 30_000;
            assert_eq!(args.selects(&alice.entry, now_ms), selected, "{words:?}");
        }
        assert!(Line::try_parse_from(["x", "--since=yesterday"]).is_err());
    }

    #[test]
    fn changes_name_objects_as_people_do() {
        let changes = [change("alice", 0)];
        let text = listed(&changes, 120_000);
        let row: Vec<&str> = text.lines().nth(1).unwrap().split("  ").collect();
        assert_eq!(row[..2], ["2m ago", "alice"], "{text}");
        assert!(text.contains("drain agent  n2"), "{text}");
        assert_eq!(line(&changes[0].entry), "1970-01-01T00:00:00.000Z  alice  drain agent  n2");
        assert_eq!(json_of(&changes[0])["number"], 7);
        assert_eq!(json_of(&changes[0])["on"], "1b9d-S3");
        let ip = "10.0.0.7".parse().ok();
        let by = Identity { proof: proof::SECRET.into(), ip, ..Identity::default() };
        assert_eq!(words(&Entry { by, ..change("", 0).entry })[0], "the secret at 10.0.0.7");
    }
}
