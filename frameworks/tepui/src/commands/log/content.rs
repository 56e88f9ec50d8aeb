//! `tepui log append`, `read` and `truncate`.

use std::io::{self, BufRead as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use replog::{Appended, Bounds, Log, LogError, Position, Refused, Writer};
use serde_json::json;

use super::client::{Client, LogFlag, done};
use crate::output;

/// Maximum length of an entry, in bytes.
const LINE_MAX: usize = 4 << 20;
/// Number of last positions to search for entries that show what the log is used for. More than the
/// log writes for itself in a row.
const LOOK_BACK: u64 = 256;
/// Pause before the leader is asked again.
const AGAIN: Duration = Duration::from_millis(100);

/// Appends entries to a log, and prints their positions.
///
/// The log has one writer. Another one that was writing gets an error, and has to start again.
/// Without TEXT, each line of standard input is an entry.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log append 'first entry' 'second entry'
  dmesg | tepui log append --replica=10.0.0.1:5070
")]
pub(crate) struct AppendArgs {
    /// Entries to append
    #[arg(value_name = "TEXT")]
    texts: Vec<String>,
    #[command(flatten)]
    log: LogFlag,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Appends the entries.
///
/// # Errors
/// Fails if no replica leads, or another writer takes over.
pub(crate) fn append(args: &AppendArgs) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(&args.log).await?;
        client.check_writable()?;
        let writer = own_writer(&client.log).await?;
        let show = |position: Position| match args.json {
            true => output::json(&json!({"position": position.0})),
            false => output::line(&position.to_string()),
        };
        for text in &args.texts {
            show(done("append", writer.append(text.clone())).await?)?;
        }
        if args.texts.is_empty() {
            for line in io::stdin().lock().lines() {
                let line = line.context("could not read standard input")?;
                if line.len() > LINE_MAX {
                    bail!("a line has {} bytes, but an entry can only have {LINE_MAX}", line.len());
                }
                show(done("append", writer.append(line)).await?)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the first and the last position of a log. Waits for a leader.
///
/// # Errors
/// Fails if the replica does not answer.
pub(super) async fn bounds_once_led(log: &Log) -> Result<Bounds, LogError> {
    loop {
        let seen = log.leadership(None).await?;
        match log.bounds().await {
            Err(LogError::Refused(Refused::NotLeader { .. })) => {}
            outcome => return outcome,
        }
        // An elected leader may not serve yet. Nothing changes here when it does, so ask again
        // after a pause.
        let changed = tokio::time::timeout(AGAIN, log.leadership(Some(seen))).await;
        changed.map_or(Ok(()), |changed| changed.map(drop))?;
    }
}

/// Returns a writer. Refuses logs that store variables, such as the registry of masters: a second
/// writer would stop their owner.
///
/// # Errors
/// Fails if the log stores variables, or no replica leads.
async fn own_writer(log: &Log) -> Result<Writer> {
    let bounds = done("find the end of the log", bounds_once_led(log)).await?;
    let from = Position(bounds.end.0.saturating_sub(LOOK_BACK)).max(bounds.begin);
    if from <= bounds.end {
        let reader = log.reader();
        let last =
            done("find out what the log contains", reader.read_some(from, bounds.end)).await?;
        if last.appended.iter().any(|entry| state::is_of_variables(&entry.data)) {
            bail!(
                "this log contains variables, such as the registry of masters: only their owner \
                 may write to it. Choose another log with --replica, or read this one with \
                 `tepui log read`"
            );
        }
    }
    let mut writer = log.writer();
    done("start to write", writer.start()).await?;
    Ok(writer)
}

/// Prints the entries of a log.
///
/// Shows everything that was appended before, whichever replica answers. With --local it shows what
/// that replica knows, which may be less, and needs no leader.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log read
  tepui log read --from=100 --to=200 --json
  tepui log read --follow
")]
pub(crate) struct ReadArgs {
    /// First position to print [default: the beginning]
    #[arg(long, value_name = "POSITION")]
    from: Option<u64>,
    /// Last position to print [default: the end]
    #[arg(long, value_name = "POSITION", conflicts_with = "follow")]
    to: Option<u64>,
    /// Print new entries until Ctrl-C
    #[arg(long, short)]
    follow: bool,
    /// Print what this replica knows, without asking the leader
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    log: LogFlag,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// Prints the entries.
///
/// # Errors
/// Fails if no replica answers, or entries are truncated or damaged.
pub(crate) fn read(args: &ReadArgs) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(&args.log).await?;
        let (begin, end) = match args.local || args.follow {
            true => (client.status.begin, client.status.commit),
            false => {
                let bounds = bounds_once_led(&client.log);
                let bounds = done("find the end of the log", bounds).await?;
                (bounds.begin, bounds.end)
            }
        };
        let from = args.from.map_or(begin, Position);
        if args.follow {
            let mut follower = client.log.reader().follow(from);
            loop {
                show(&follower.next().await?, args.json)?;
            }
        }
        let to = args.to.map_or(end, Position);
        read_range(&client.log, from, to, args.json).await?;
        Ok(ExitCode::SUCCESS)
    })
}

async fn read_range(log: &Log, from: Position, to: Position, json: bool) -> Result<()> {
    let reader = log.reader();
    let mut next = from;
    while next <= to {
        let entries = done("read the log", reader.read_some(next, to)).await?;
        if entries.next == next {
            break;
        }
        next = entries.next;
        for appended in &entries.appended {
            show(appended, json)?;
        }
    }
    Ok(())
}

fn show(appended: &Appended, json: bool) -> Result<()> {
    let Appended { position, data } = appended;
    let text = String::from_utf8_lossy(data);
    match json {
        true => output::line(&json!({"position": position.0, "data": text}).to_string()),
        false => output::line(&format!("{position}\t{text}")),
    }
}

/// Deletes all entries before a position, on all replicas.
///
/// The log has one writer. Another one that was writing gets an error, and has to start again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log truncate 1000
")]
pub(crate) struct TruncateArgs {
    /// First position to keep
    #[arg(value_name = "POSITION")]
    to: u64,
    #[command(flatten)]
    log: LogFlag,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Deletes the entries.
///
/// # Errors
/// Fails if the log ends before the position, or no replica leads.
pub(crate) fn truncate(args: &TruncateArgs) -> Result<ExitCode> {
    super::super::alone(async {
        let client = Client::new(&args.log).await?;
        client.check_writable()?;
        let writer = own_writer(&client.log).await?;
        let position = done("truncate the log", writer.truncate(Position(args.to))).await?;
        match args.json {
            true => output::json(&json!({"begin": args.to, "position": position.0}))?,
            false => output::line(&format!("the log starts at {}", args.to))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}
