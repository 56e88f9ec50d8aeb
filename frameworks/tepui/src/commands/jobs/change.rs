//! `tepui jobs hold`, `release` and `update`: changes of jobs that wait.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use jobs::ids::Target;
use jobs::protocol::Update;
use jobs::queue::Change;
use types::{ResourceName, Scalar};

use super::client::{Client, JobsFlag};
use super::named::NamedJob;
use crate::{commands, flags, output};

/// The jobs to change.
#[derive(Debug, clap::Args)]
pub(super) struct Jobs {
    /// Numbers or keys of jobs
    #[arg(required = true, value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    named: Vec<NamedJob>,
    #[command(flatten)]
    jobs: JobsFlag,
}

/// Changes the priority, time limit or resources of the waiting runs of jobs.
///
/// Runs that are launched continue as they are. Their retries have the new values.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)))]
pub(super) struct UpdateArgs {
    /// Priority among the jobs of the user, from -20 (first) to 19 (last)
    #[arg(long, group = "change", allow_negative_numbers = true)]
    priority: Option<i8>,
    /// Time limit for each attempt. 0s is the longest that the queue allows
    #[arg(long, group = "change", value_name = "DURATION", value_parser = flags::duration)]
    timeout: Option<Duration>,
    /// CPUs for each run
    #[arg(long, group = "change", value_parser = flags::cpus)]
    cpus: Option<Scalar>,
    /// Memory for each run, in MB or with a unit, such as 2GB
    #[arg(long, group = "change", value_parser = flags::megabytes)]
    mem: Option<Scalar>,
    /// Disk space for each run, in MB or with a unit, such as 2GB
    #[arg(long, group = "change", value_parser = flags::megabytes)]
    disk: Option<Scalar>,
    /// GPUs for each run
    #[arg(long, group = "change", value_parser = flags::value::<Scalar>)]
    gpus: Option<Scalar>,
    #[command(flatten)]
    jobs: Jobs,
}

pub(super) fn hold(jobs: &Jobs, held: bool) -> Result<ExitCode> {
    let mut change = Change::default();
    change.held = Some(held);
    send(jobs, &change, if held { "held" } else { "released" })
}

pub(super) fn update(args: &UpdateArgs) -> Result<ExitCode> {
    let amounts = [
        (ResourceName::CPUS, args.cpus),
        (ResourceName::MEM, args.mem),
        (ResourceName::DISK, args.disk),
        (ResourceName::GPUS, args.gpus),
    ];
    let amounts = amounts.into_iter();
    let mut change = Change::default();
    (change.priority, change.timeout) = (args.priority, args.timeout);
    change.amounts = amounts.filter_map(|(name, it)| Some((name, it?))).collect();
    let code = send(&args.jobs, &change, "changed")?;
    if args.cpus.is_some_and(Scalar::is_zero) {
        output::note(super::submit::NO_CPUS);
    }
    Ok(code)
}

/// Changes the jobs in their order. `done`: the verb for the report.
fn send(jobs: &Jobs, change: &Change, done: &str) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&jobs.jobs).await?;
        let update = async |target: Target| {
            let (job, change) = (target.job, change.clone());
            if target.index.is_some() {
                bail!(
                    "{target} is one run of an array, and only whole jobs can be {done}: name job {job}"
                );
            }
            output::line(&match client.ask(Update { job, change }).await? {
                1 => format!("{done} 1 waiting run of {job}"),
                runs => format!("{done} {runs} waiting runs of {job}"),
            })
        };
        super::named::for_each(&jobs.named, &client, update).await?;
        Ok(ExitCode::SUCCESS)
    })
}
