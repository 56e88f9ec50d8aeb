//! `tepui top`: shows the activity of a node and its processes.

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};

use crate::client::MasterFlag;
use crate::top::{Sort, Source, Wanted, live, measured, report};
use crate::{flags, output};

/// Shortest and longest refresh interval.
const INTERVALS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(60)];

/// Shows the activity of a program with actors or of a node, by process. A node is a master, an agent, or any program
/// that uses libproc.
///
/// On a terminal the table is updated; otherwise it is printed once. Rates are averages over the
/// refresh interval.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui top bank                    # the entities and other processes of all its hosts
  tepui top 10.0.0.1:5051           # keys: b, m, h sort, / filters, p pauses, q quits
  tepui top --once --sort=mailbox   # prints one table of the master's processes
  tepui top --json --limit=5 10.0.0.1:5051 | jq .node.letters_per_s
")]
pub(crate) struct Args {
    /// Deployed program as NAME or ROLE/NAME, name of a run, or the address of a node [default: the master]
    #[arg(value_name = "PROGRAM|HOST:PORT")]
    address: Option<String>,
    /// Column to sort the processes by
    #[arg(long, short, value_enum, default_value = "busy", value_name = "WHAT")]
    sort: Sort,
    /// Show only processes whose id begins with this text
    #[arg(long, value_name = "BEGINNING", default_value = "", hide_default_value = true)]
    prefix: String,
    /// Maximum number of processes to print
    #[arg(long, short = 'n', default_value_t = 20, value_name = "PROCESSES",
          value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,
    /// Refresh interval, from 100ms to 1mins
    #[arg(long, short, default_value = "1secs", value_name = "DURATION",
          value_parser = flags::duration)]
    interval: Duration,
    /// Print one table and exit
    #[arg(long)]
    once: bool,
    /// Print JSON once
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Shows the activity of the node.
///
/// # Errors
/// Fails if the node does not answer, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let [shortest, longest] = INTERVALS;
    if !(shortest..=longest).contains(&args.interval) {
        bail!("--interval must be between 100ms and 1mins");
    }
    super::alone(async {
        let mut source = Source::find(&args.master, args.address.as_deref()).await?;
        let wanted = Wanted { sort: args.sort, prefix: args.prefix.clone() };
        let eyes = output::is_terminal() && std::io::stdin().is_terminal();
        if eyes && !args.once && !args.json {
            live(source, wanted, args.interval).await?;
            return Ok(ExitCode::SUCCESS);
        }
        let before = source.fetch(&wanted).await?;
        tokio::time::sleep(args.interval).await;
        let now = source.fetch(&wanted).await?;
        let mut view = measured(&before, &now, args.sort);
        view.processes.truncate(args.limit.into());
        if args.json {
            output::json(&view)?;
        } else {
            output::line(&report(&view, &now.name, args.sort))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}
