//! `tepui cron start`: runs the cron scheduler.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use cron::protocol::CRON_PORT;
use cron::timetable::{Limits, Timetable};
use sdk::KeptIn;

use crate::schedulers::{Kept, StartFlags};
use crate::{commands, flags};

/// Runs the scheduler for jobs by the clock until SIGTERM or Ctrl-C.
///
/// Prints its address as `cron@ip:port` once it serves. Running jobs continue when it ends, and a
/// scheduler that is started with the same state takes them over. With --state=masters or ZooKeeper
/// several schedulers can run: one leads, and another one takes over when it fails.
///
/// On its port it also serves the REST API of Chronos: `curl
/// http://127.0.0.1:4400/v1/scheduler/jobs`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Where to store jobs: a file; `masters`, or zk://host1:port1,host2:port2/path for several
    /// schedulers; or `memory`, until the scheduler ends [default: the masters, under its role and name]
    #[arg(long, value_name = "PLACE", env = "TEPUI_CRON_STATE", value_parser = flags::value::<KeptIn>)]
    state: Option<KeptIn>,
    /// Port to listen on; 0 for any free port
    #[arg(long, default_value_t = CRON_PORT, value_parser = flags::value::<u16>)]
    port: u16,
    /// Name of the framework
    #[arg(long, default_value = "cron")]
    name: String,
    /// Number of ended runs to remember for each job
    #[arg(long, value_name = "COUNT", alias = "remember", default_value_t = Limits::default().remembered)]
    history_limit: usize,
    /// Number of failed runs in a row after which a job is disabled; 0 for never
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    disable_after_failures: u64,
    /// Time that the agent of a run may be unreachable before the run is repeated elsewhere
    #[arg(long, value_name = "DURATION", alias = "patience", default_value = "5mins",
          value_parser = flags::duration)]
    unreachable_timeout: Duration,
    #[command(flatten)]
    start: StartFlags,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let timetable = Timetable::new(Limits {
        remembered: args.history_limit,
        patience: args.unreachable_timeout,
        disable_after: args.disable_after_failures,
        ..Limits::default()
    });
    let kept =
        Kept { name: &args.name, port: args.port, state: args.state.as_ref(), reserves_for: None };
    commands::on_every_core(args.start.serve(timetable, kept, |_| {}))
}
