//! `tepui jobs start`: runs the job queue.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::master::FrameworkState;
use jobs::ids::QueueName;
use jobs::protocol::JOBS_PORT;
use jobs::queue::{Limits, Queue, Settings};
use sdk::server::{LABEL, Served as _};
use sdk::{KeptIn, TaskSpec};
use types::Role;

use crate::client::Client;
use crate::schedulers::{Kept, StartFlags};
use crate::{commands, exit, flags};

/// Maximum time for which a queue without a name looks for others at its start.
const LOOK: Duration = Duration::from_secs(1);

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
    /// queues; or `memory`, until the queue ends [default: the masters, under its role and name]
    #[arg(long, value_name = "PLACE", env = "TEPUI_JOBS_STATE", value_parser = flags::value::<KeptIn>)]
    state: Option<KeptIn>,
    /// Name that distinguishes this queue from others: its framework and its state in the masters are called jobs-NAME,
    /// and the ids of its tasks begin with NAME [default: none]
    #[arg(long, value_parser = flags::value::<QueueName>)]
    name: Option<QueueName>,
    /// Further role that jobs can name, with the users and groups who may: physics=ann,bob. Without names, all may whom
    /// their grants allow. Repeatable [default: jobs only have the role of --role]
    #[arg(long, value_name = "ROLE[=USERS]", env = "TEPUI_JOBS_ROLES", value_delimiter = ';', value_parser = team)]
    roles: Vec<(Role, Vec<String>)>,
    /// Users and groups who may submit jobs with --urgent, or * for all [default: operators, and those who manage the
    /// role]
    #[arg(long, value_name = "USERS", env = "TEPUI_JOBS_ALLOW_URGENT", value_delimiter = ',')]
    allow_urgent: Vec<String>,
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
    #[arg(long, value_name = "DURATION", alias = "patience", env = "TEPUI_JOBS_UNREACHABLE_TIMEOUT",
          default_value = "5mins", value_parser = flags::duration)]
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

/// Parses a role with its members.
fn team(text: &str) -> Result<(Role, Vec<String>), String> {
    let (role, members) = text.split_once('=').unwrap_or((text, "*"));
    if role.contains(',') {
        return Err(
            "expected one role: repeat the option for each, as in --roles=physics --roles=bio"
                .to_owned(),
        );
    }
    let role: Role = flags::value(role)?;
    if role.is_any() {
        return Err("`*` can only be the default role: set it with --role".to_owned());
    }
    let members: Vec<String> = members.split(',').map(|name| name.trim().to_owned()).collect();
    if members.iter().any(|name| name.is_empty() || name.contains('=')) {
        return Err("expected a role, or a role with names such as physics=ann,bob".to_owned());
    }
    Ok((role, members))
}

/// Returns the role of a queue without a name as the beginning of its task ids, if a queue of another role has no name
/// either. Otherwise both would have a task `job-1-0-0`.
async fn distinguishing_name(start: &StartFlags) -> Option<QueueName> {
    if start.role.is_any() {
        return None;
    }
    let listed = async { Client::new(&start.master).await.ok()?.frameworks().await.ok() };
    let frameworks = tokio::time::timeout(LOOK, Box::pin(listed)).await.ok()??;
    frameworks.iter().find(|it| {
        (it.info.name.as_str(), it.info.labels.get(LABEL)) == ("jobs", Some(Queue::ID))
            && it.state != FrameworkState::Completed
            && it.info.roles.first() != Some(&start.role)
    })?;
    let name = start.role.as_str().replace(|c: char| !c.is_ascii_alphanumeric(), "-").parse().ok();
    tracing::warn!(
        prefix = name.as_ref().map(ToString::to_string),
        "another queue has no name either: set --name, or serve both roles with one queue and --roles"
    );
    name
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let max_timeout = args.max_timeout.filter(|it| !it.is_zero());
    if max_timeout.is_some() && args.default_timeout > max_timeout {
        let why = "--default-timeout is above --max-timeout: choose a shorter one";
        return Err(exit::error(exit::USAGE, why));
    }
    let mut settings = Settings::default();
    (settings.name, settings.role) = (args.name.clone(), args.start.role.clone());
    (settings.default_timeout, settings.max_timeout) = (args.default_timeout, max_timeout);
    for (role, members) in &args.roles {
        if *role == settings.role {
            let why = format!(
                "--roles={role} is the default role, which is open to all: leave it out, or choose another --role"
            );
            return Err(exit::error(exit::USAGE, why));
        }
        settings.roles.entry(role.clone()).or_default().extend(members.iter().cloned());
    }
    settings.urgent.clone_from(&args.allow_urgent);
    // Runs find a new leader in a list. A URL of ZooKeeper can contain a password.
    let masters = args.start.master.text();
    settings.masters = (masters.contains(',') && !masters.contains("://")).then_some(masters);
    let mut start = args.start.clone();
    start.other_roles = settings.roles.keys().cloned().collect();
    let name = args.name.as_ref();
    let name = name.map_or_else(|| "jobs".to_owned(), |name| format!("jobs-{name}"));
    let queue = Queue::new(Limits {
        open_max: args.max_runs,
        ended_max: args.history_limit,
        patience: args.unreachable_timeout,
        ..Limits::default()
    });
    let kept =
        Kept { name: &name, port: args.port, state: args.state.as_ref(), reserves_for: None };
    commands::on_every_core(async {
        if settings.name.is_none() {
            settings.name = distinguishing_name(&start).await;
        }
        start.serve(queue.with_settings(settings), kept, |_| {}).await
    })
}
