//! `tepui jobs hold`, `release` and `update`: changes of jobs.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use jobs::ids::Target;
use jobs::protocol::Update;
use jobs::queue::Change;
use types::{ResourceName, Scalar};

use super::client::{Client, JobsFlag};
use super::named::NamedJob;
use super::time_limit::Runs;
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
///
/// With --running, or if no run waits, --timeout changes the present attempts of the launched runs instead, counted
/// from their start. Only operators can do that, also beyond the maximum time limit.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("change").required(true).multiple(true)))]
pub(super) struct UpdateArgs {
    /// Priority among the jobs of the user, from -20 (first) to 19 (last)
    #[arg(long, group = "change", allow_negative_numbers = true)]
    priority: Option<i8>,
    /// Time limit for each attempt. 0s is the longest that the queue and the role allow
    #[arg(long, group = "change", value_name = "DURATION", value_parser = flags::duration)]
    timeout: Option<Duration>,
    /// Change the time limit of the launched runs, and not of those that wait
    #[arg(long, requires = "timeout", conflicts_with_all = ["priority", "cpus", "mem", "disk", "gpus"])]
    running: bool,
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
    send(jobs, &change, if held { "held" } else { "released" }, false)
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
    let code = send(&args.jobs, &change, "changed", args.running)?;
    if args.cpus.is_some_and(Scalar::is_zero) {
        output::note(super::submit::NO_CPUS);
    }
    Ok(code)
}

/// Changes the jobs in their order. `done`: the verb for the report. `is_for_launched`: the time limit is that of the
/// launched runs, also if others wait.
fn send(jobs: &Jobs, change: &Change, done: &str, is_for_launched: bool) -> Result<ExitCode> {
    let only_limit =
        change.timeout.filter(|_| change.priority.is_none() && change.amounts.is_empty());
    commands::alone(async {
        let client = Client::new(&jobs.jobs).await?;
        let update = async |target: Target| {
            let mut launched = Vec::new();
            if let Some(limit) = only_limit {
                let runs = Runs::of(&client, target).await?;
                if is_for_launched || !runs.any_waits && !runs.launched.is_empty() {
                    return runs.set_limit(&client, limit).await;
                }
                launched = runs.launched;
            }
            let (job, change) = (target.job, change.clone());
            if target.index.is_some() {
                bail!(
                    "{target} is one run of an array, and only whole jobs can be {done}: name job {job}"
                );
            }
            output::line(&match client.ask(Update { job, change }).await? {
                1 => format!("{done} 1 waiting run of {job}"),
                runs => format!("{done} {runs} waiting runs of {job}"),
            })?;
            if !launched.is_empty() {
                output::note(
                    "tepui: launched runs keep their limit: operators change it with --running",
                );
            }
            Ok(())
        };
        super::named::for_each(&jobs.named, &client, update).await?;
        Ok(ExitCode::SUCCESS)
    })
}
