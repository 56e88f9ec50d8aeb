//! `tepui snapshot inspect`: shows what a snapshot contains.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use libproc::env::unix_ms;
use serde_json::json;
use services::path::PathId;
use state::{Snapshot, SnapshotInfo};

use super::apps::definitions;
use super::content::{Content, counted};
use super::source::{KeyFlag, read};
use crate::{flags, format, output, table};

/// Verifies a snapshot, and shows what it contains.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui snapshot inspect backup.tepui
  tepui snapshot inspect backup.tepui --json | jq .quotas
  tepui snapshot inspect backup.tepui --app=shop/db | tepui services apply -    # restores one app
")]
pub(super) struct Args {
    /// Snapshot to inspect, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print the definition of this app, or those of all apps in this group, for `tepui services apply`
    #[arg(long, value_name = "PATH", value_parser = flags::value::<PathId>)]
    app: Option<PathId>,
    #[command(flatten)]
    key: KeyFlag,
}

/// Prints the content.
///
/// # Errors
/// Fails if the file is not a complete and intact snapshot, or lacks the app.
pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let (Snapshot { info, entries }, uploads) = read(&args.file, &args.key)?;
    if let Some(path) = &args.app {
        let found = definitions(&entries, path);
        let found = found.with_context(|| {
            format!(
                "{} contains no app {path}, and no group with apps of that name",
                args.file.display()
            )
        })?;
        output::json(&found)?;
        return Ok(ExitCode::SUCCESS);
    }
    let content = Content { uploads: uploads.digests().len(), ..Content::of(&entries) };
    match args.json {
        true => output::json(&as_json(&info, &content))?,
        false => output::line(&described(&info, &content, unix_ms()))?,
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) fn as_json(info: &SnapshotInfo, content: &Content) -> serde_json::Value {
    let mut view = json!(content);
    view["taken_ms"] = json!(info.taken_ms);
    view["cluster"] = json!(info.cluster);
    view["source"] = json!(info.source);
    view["program"] = json!(info.program);
    view
}

fn described(info: &SnapshotInfo, content: &Content, now_ms: u64) -> String {
    let mut rows = vec![
        ("taken", format::ago(now_ms, info.taken_ms)),
        ("from", info.source.clone()),
        ("version", info.program.clone()),
        ("agents", content.agents.to_string()),
    ];
    if !info.cluster.is_empty() {
        rows.insert(1, ("cluster", info.cluster.clone()));
    }
    let roles: Vec<&str> = content.quotas.keys().map(String::as_str).collect();
    let weights = content.weights.iter();
    let weights: Vec<String> = weights.map(|(role, weight)| format!("{role}={weight}")).collect();
    for (name, text) in [("quotas", roles.join(", ")), ("weights", weights.join(", "))] {
        if !text.is_empty() {
            rows.push((name, text));
        }
    }
    if content.uploads > 0 {
        rows.push(("uploads", content.uploads.to_string()));
    }
    if content.maintenance {
        rows.push(("maintenance", "scheduled".to_owned()));
    }
    for (name, scheduler) in &content.schedulers {
        let counts = [
            (scheduler.apps, "app", "apps"),
            (scheduler.jobs, "job", "jobs"),
            (scheduler.cron_jobs, "cron job", "cron jobs"),
        ];
        let counts = counts.iter().filter(|(count, ..)| *count > 0);
        let mut counts: Vec<String> =
            counts.map(|(count, one, many)| counted(*count, one, many)).collect();
        counts.push(format!("{} bytes", scheduler.bytes));
        rows.push((name.as_str(), counts.join(", ")));
    }
    let size = format!("{} variables, {} bytes", content.variables, content.bytes);
    rows.push(("size", size));
    table::pairs(&rows)
}
