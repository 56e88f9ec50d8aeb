//! `tepui cron list`, `show`, `run`, `enable`, `disable`, `kill` and `remove`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use cron::job::{Outcome, Past};
use cron::protocol::{Disable, Enable, Kill, List, Remove, RunNow, Show};
use cron::schedule::local_time;
use cron::spec::When;
use cron::view::{JobState, JobView, RunView};
use libproc::env::unix_ms;

use super::client::{Client, CronFlag};
use crate::table::{self, StatusColor};
use crate::{commands, format, hints, job_files, output};

/// Lists jobs by name.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cron: CronFlag,
}

/// Shows a job, what it waits for, and its recent runs.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    /// Name of the job
    job: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cron: CronFlag,
}

/// Starts a run of a job now, in addition to its schedule. The job may be disabled.
#[derive(Debug, clap::Args)]
pub(super) struct RunArgs {
    /// Name of the job
    job: String,
    /// Arguments for this run, instead of those of the job
    #[arg(long, value_name = "WORDS")]
    arguments: Option<String>,
    #[command(flatten)]
    cron: CronFlag,
}

/// Starts the schedules of disabled jobs again. Times that have passed meanwhile are not missed.
#[derive(Debug, clap::Args)]
pub(super) struct EnableArgs {
    /// Names of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    cron: CronFlag,
}

/// Stops the schedules of jobs. Current runs continue.
#[derive(Debug, clap::Args)]
pub(super) struct DisableArgs {
    /// Names of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    cron: CronFlag,
}

/// Ends the current runs of jobs, and cancels waiting ones.
#[derive(Debug, clap::Args)]
pub(super) struct KillArgs {
    /// Names of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    cron: CronFlag,
}

/// Removes jobs, and ends their current runs.
///
/// If other jobs run after a removed one, they take over what it ran after, or its schedule if they
/// ran after nothing else.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// Names of the jobs
    #[arg(required = true, value_name = "JOB")]
    jobs: Vec<String>,
    #[command(flatten)]
    cron: CronFlag,
}

pub(super) fn list(args: &ListArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.cron).await?;
        let (mut jobs, mut after) = (Vec::new(), String::new());
        loop {
            let page = client.ask(List { after }).await?;
            jobs.extend(page.jobs);
            let Some(next) = page.next else { break };
            after = next;
        }
        match args.json {
            true => output::json(&jobs)?,
            false => output::line(&listed(&jobs, unix_ms()))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn show(args: &ShowArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.cron).await?;
        let name = args.job.clone();
        let job = client.ask(Show { name }).await?;
        match args.json {
            true => output::json(&job)?,
            false => output::line(&shown(&job, unix_ms()))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn run(args: RunArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.cron).await?;
        let (name, arguments) = (args.job.clone(), args.arguments);
        client.ask(RunNow { name, arguments }).await?;
        output::line(&format!("running {}", args.job))?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn enable(args: &EnableArgs) -> Result<ExitCode> {
    each(&args.cron, &args.jobs, async |client, name| {
        let said = match client.ask(Enable { name: name.clone() }).await? {
            true => format!("enabled {name}"),
            false => format!("{name} is enabled already"),
        };
        Ok(said)
    })
}

pub(super) fn disable(args: &DisableArgs) -> Result<ExitCode> {
    each(&args.cron, &args.jobs, async |client, name| {
        let said = match client.ask(Disable { name: name.clone() }).await? {
            true => format!("disabled {name}"),
            false => format!("{name} is disabled already"),
        };
        Ok(said)
    })
}

pub(super) fn kill(args: &KillArgs) -> Result<ExitCode> {
    each(&args.cron, &args.jobs, async |client, name| {
        let said = match client.ask(Kill { name: name.clone() }).await? {
            0 => format!("no run of {name} is active"),
            1 => format!("killing {name}"),
            runs => format!("killing {runs} runs of {name}"),
        };
        Ok(said)
    })
}

pub(super) fn remove(args: &RemoveArgs) -> Result<ExitCode> {
    each(&args.cron, &args.jobs, async |client, name| {
        client.ask(Remove { name: name.clone() }).await?;
        Ok(format!("removed {name}"))
    })
}

/// Calls `what` for each job, and prints the results.
fn each(
    flag: &CronFlag,
    jobs: &[String],
    what: impl AsyncFn(&Client, String) -> Result<String>,
) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(flag).await?;
        for name in jobs {
            output::line(&what(&client, name.clone()).await?)?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn listed(jobs: &[JobView], now_ms: u64) -> String {
    let headings = ["JOB", "STATE", "WHEN", "NEXT", "LAST", "RAN", "FAILED", "MISSED"];
    let mut table = table::new(&headings);
    for job in jobs {
        let progress = &job.progress;
        let last = progress.last_success_ms.max(progress.last_error_ms);
        let nothing = || format::NOTHING.to_owned();
        table.add_row(vec![
            job.spec.name.as_str().into(),
            table::state(word(job.state), color(job)),
            when(job).into(),
            job.next_ms.map_or_else(nothing, |next| until(now_ms, next)).into(),
            last.map_or_else(nothing, |last| format::ago(now_ms, last)).into(),
            progress.successes.to_string().into(),
            progress.errors.to_string().into(),
            progress.missed.to_string().into(),
        ]);
    }
    table::text(&table)
}

/// Returns the time of the next run, such as `2027-01-31T03:00:00+01:00 (in 5h)`.
pub(super) fn next_run(job: &JobView, now_ms: u64) -> Option<String> {
    let next = job.next_ms?;
    let time = local_time(next, zone_of(job));
    Some(format!("{time} ({})", until(now_ms, next)))
}

/// Returns the time zone of the schedule. `None`: UTC, or the job runs after others.
fn zone_of(job: &JobView) -> Option<&str> {
    match &job.spec.when {
        When::Schedule { zone, .. } => zone.as_deref(),
        When::After(_) => None,
    }
}

fn shown(job: &JobView, now_ms: u64) -> String {
    let (spec, progress) = (&job.spec, &job.progress);
    let command = std::iter::once(&spec.command).chain(&spec.arguments);
    let command: Vec<&str> = command.map(String::as_str).collect();
    let command = command.join(" ");
    let typed = job_files::typed(&command);
    let next = next_run(job, now_ms);
    let zone = zone_of(job);
    let ran = format!(
        "{} succeeded, {} failed, {} missed",
        progress.successes, progress.errors, progress.missed
    );
    let hint = job.waits.as_ref().and_then(|_| hints::waiting_for_gpus(&spec.task.need, "cron"));
    let rows = [
        ("job", Some(spec.name.clone())),
        ("for", Some(spec.about.description.clone()).filter(|text| !text.is_empty())),
        ("command", Some(typed.to_owned())),
        ("state", Some(word(job.state).to_owned())),
        ("when", Some(when(job))),
        ("zone", zone.map(str::to_owned)),
        ("next", next),
        ("waits", job.waits.clone()),
        ("hint", hint),
        ("needs", Some(spec.task.need.to_string())),
        ("runs", Some(ran)),
    ];
    let rows = rows.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let mut text = table::pairs(&rows.collect::<Vec<_>>());
    if !job.runs.is_empty() || !job.past.is_empty() {
        let mut table = table::new(&["DUE", "RUN", "HOST", "TOOK", "TASK", "REASON"]);
        table.add_rows(job.runs.iter().map(|run| open_row(run, zone)));
        table.add_rows(job.past.iter().map(|past| past_row(past, zone)));
        text = format!("{text}\n\n{}", table::text(&table));
    }
    let stderr = job.past.iter().find_map(|past| past.stderr.as_ref());
    if let Some(stderr) = stderr.filter(|_| progress.errors_in_row > 0) {
        let stderr = stderr.trim_end();
        text = format!("{text}\n\nthe end of the last stderr:\n{}", table::quoted(stderr));
        let lacks_file = spec.files.is_empty() && spec.task.image.is_none() && typed == command;
        if let Some(hint) = hints::later(typed, false, stderr).filter(|_| lacks_file) {
            text = format!("{text}\n\nhint: {hint}");
        }
    }
    text
}

fn open_row(run: &RunView, zone: Option<&str>) -> Vec<comfy_table::Cell> {
    let state = match run.is_launched {
        true => table::state("running", StatusColor::Good),
        false => table::state("waits", StatusColor::Waiting),
    };
    vec![
        local_time(run.due_ms, zone).into(),
        state,
        run.host.as_deref().unwrap_or(format::NOTHING).into(),
        format::NOTHING.into(),
        match run.is_launched {
            true => run.task_id.as_str().into(),
            false => format::NOTHING.into(),
        },
        run.waits.as_deref().unwrap_or_default().into(),
    ]
}

fn past_row(past: &Past, zone: Option<&str>) -> Vec<comfy_table::Cell> {
    let color = match past.outcome {
        Outcome::Succeeded => StatusColor::Over,
        _ => StatusColor::Bad,
    };
    let outcome = match past.count {
        1 => past.outcome.word().to_owned(),
        count => format!("{count} {}", past.outcome.word()),
    };
    let nothing = || format::NOTHING.to_owned();
    let took = past.started_ms.map(|started| {
        let took = Duration::from_millis(past.ended_ms.saturating_sub(started));
        format!("{:.3} s", took.as_secs_f64())
    });
    vec![
        local_time(past.due_ms, zone).into(),
        table::state(outcome, color),
        past.host.as_deref().unwrap_or(format::NOTHING).into(),
        took.unwrap_or_else(nothing).into(),
        past.task_id.as_ref().map_or_else(nothing, ToString::to_string).into(),
        past.reason.as_deref().unwrap_or_default().into(),
    ]
}

/// Returns when a job runs: its schedule, or the jobs that it runs after.
fn when(job: &JobView) -> String {
    match (&job.schedule, &job.spec.when) {
        (Some(schedule), _) => schedule.clone(),
        (None, When::Schedule { repeating, .. }) => repeating.clone(),
        (None, When::After(parents)) => format!("after {}", parents.join(", ")),
    }
}

/// Returns the time until an event: `in 12s`, `in 3m`.
fn until(now_ms: u64, then_ms: u64) -> String {
    match format::ago(then_ms, now_ms).strip_suffix(" ago") {
        Some(distance) => format!("in {distance}"),
        None => "now".to_owned(),
    }
}

pub(super) fn word(state: JobState) -> &'static str {
    match state {
        JobState::Idle => "idle",
        JobState::Queued => "queued",
        JobState::Running => "running",
        JobState::Disabled => "disabled",
    }
}

fn color(job: &JobView) -> StatusColor {
    match job.state {
        JobState::Queued => StatusColor::Waiting,
        JobState::Running => StatusColor::Good,
        JobState::Idle | JobState::Disabled if job.progress.errors_in_row > 0 => StatusColor::Bad,
        JobState::Idle | JobState::Disabled => StatusColor::Over,
    }
}
