//! `tepui jobs start`: runs the job queue.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use jobs::ids::QueueName;
use jobs::protocol::JOBS_PORT;
use jobs::queue::{Limits, Queue, Settings};
use sdk::{KeptIn, TaskSpec};

use crate::schedulers::{Kept, StartFlags};
use crate::{commands, exit, flags};

/// Runs a job queue until SIGTERM or Ctrl-C.
///
/// Prints its address as `jobs@ip:port` once it serves. Running jobs continue when it ends, and a
/// queue that is started with the same state takes them over. With --state=masters or ZooKeeper
/// several queues can run: one leads, and another one takes over when it fails.
///
/// The queue also serves HTTP on its port: `curl http://127.0.0.1:9090/jobs`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Where to store jobs: a file; `masters`, or zk://host1:port1,host2:port2/path for several
    /// queues; or `memory`, until the queue ends
    #[arg(long, value_name = "PLACE", env = "TEPUI_JOBS_STATE", default_value = "memory",
          value_parser = flags::value::<KeptIn>)]
    state: KeptIn,
    /// Name that distinguishes this queue from others: its framework and its state in the masters are called jobs-NAME, and the
    /// ids of its tasks begin with NAME [default: none]
    #[arg(long, value_parser = flags::value::<QueueName>)]
    name: Option<QueueName>,
    /// Port to listen on; 0 for any free port
    #[arg(long, default_value_t = JOBS_PORT, value_parser = flags::value::<u16>)]
    port: u16,
    /// Number of ended jobs to remember
    #[arg(long, value_name = "COUNT", alias = "remember", default_value_t = Limits::default().ended_max)]
    history_limit: usize,
    /// Maximum number of runs that are waiting or running
    #[arg(long, value_name = "COUNT", alias = "most", default_value_t = Limits::default().open_max)]
    max_runs: u64,
    /// Time that the agent of a run may be unreachable before the run is repeated elsewhere
    #[arg(long, value_name = "DURATION", alias = "patience", default_value = "5mins",
          value_parser = flags::duration)]
    unreachable_timeout: Duration,
    /// Time limit of jobs that are submitted without one [default: --max-timeout]
    #[arg(long, value_name = "DURATION", value_parser = time_limit)]
    default_timeout: Option<Duration>,
    /// Maximum time limit: jobs with a longer one are rejected [default: none]
    #[arg(long, value_name = "DURATION", value_parser = time_limit)]
    max_timeout: Option<Duration>,
    #[command(flatten)]
    start: StartFlags,
}

/// Parses a time limit that a task can have.
fn time_limit(text: &str) -> Result<Duration, String> {
    let limit = flags::duration(text)?;
    let task = TaskSpec { timeout: Some(limit), ..TaskSpec::default() };
    let checked = task.validate(&sdk::Command::Shell("true".to_owned()));
    checked.map(|()| limit).map_err(|error| error.to_string())
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    if args.max_timeout.is_some() && args.default_timeout > args.max_timeout {
        let why = "--default-timeout is above --max-timeout: choose a shorter one";
        return Err(exit::error(exit::USAGE, why));
    }
    let mut settings = Settings::default();
    (settings.name, settings.role) = (args.name.clone(), args.start.role.clone());
    (settings.default_timeout, settings.max_timeout) = (args.default_timeout, args.max_timeout);
    let name = args.name.as_ref();
    let name = name.map_or_else(|| "jobs".to_owned(), |name| format!("jobs-{name}"));
    let queue = Queue::new(Limits {
        open_max: args.max_runs,
        ended_max: args.history_limit,
        patience: args.unreachable_timeout,
        ..Limits::default()
    });
    let kept = Kept { name: &name, port: args.port, state: &args.state, reserves_for: None };
    commands::alone(args.start.serve(queue.with_settings(settings), kept, |_| {}))
}
