//! `tepui jobs list`, `show` and `wait`.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use jobs::ids::{JobId, Target};
use jobs::job::Outcome;
use jobs::protocol::{GetTerms, List, Show};
use jobs::view::{JobView, PAGE_MAX, Phase, Query, RunView, Turn};
use libproc::env::unix_ms;
use types::{Role, TaskUsage};

use super::client::{Client, JobsFlag};
use super::interactive::AWAIT_CODE;
use super::named::NamedJob;
use crate::table::{self, StatusColor};
use crate::{commands, exit, flags, format, hints, job_files, output};

/// First and longest interval at which the state of a job is polled.
const LOOKS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

/// Lists jobs, the newest first.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Show only jobs in this state: queued, held, starting, started, finished, failed or killed, which includes
    /// skipped, lost and timed out ones. Repeatable
    #[arg(long = "state", value_name = "STATE", value_parser = State::read)]
    states: Vec<State>,
    /// Show only jobs with this tag
    #[arg(long)]
    tag: Option<String>,
    /// Show only jobs of this user
    #[arg(long)]
    user: Option<String>,
    /// Show only jobs in this role
    #[arg(long, short = 'A', visible_alias = "account", value_parser = flags::value::<Role>)]
    role: Option<Role>,
    /// Show only jobs of this application
    #[arg(long)]
    app: Option<String>,
    /// Maximum number of jobs to show
    #[arg(long, short = 'n', value_name = "COUNT", default_value = "100")]
    limit: usize,
    /// Show only jobs submitted before this one
    #[arg(long, value_name = "JOB")]
    before: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

/// Shows the result of a job, or what it waits for.
#[derive(Debug, clap::Args)]
pub(super) struct ShowArgs {
    /// Number or key of the job, or one index of an array, such as 17_3
    #[arg(value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    job: NamedJob,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

/// Waits until jobs have ended. Exits with the first exit code that is not 0.
#[derive(Debug, clap::Args)]
pub(super) struct WaitArgs {
    /// Numbers or keys of jobs, or indices of arrays
    #[arg(required = true, value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    named: Vec<NamedJob>,
    /// Print the jobs as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

pub(super) fn list(args: &ListArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(args.jobs.serving(args.role.as_ref())).await?;
        if args.role.is_some() {
            // An earlier queue would ignore the filter.
            client.ask(GetTerms { role: None }).await.context("could not use --role")?;
        }
        let mut query = Query {
            role: args.role.clone(),
            before: args.before.map(JobId),
            limit: None,
            states: args.states.iter().flat_map(|state| state.phases()).collect(),
            tag: args.tag.clone(),
            user: args.user.clone(),
            app: args.app.clone(),
            // Arrays whose runs were all killed have failed for the filter of the queue.
            failed: [State::Failed, State::In(Phase::Killed)]
                .iter()
                .any(|state| args.states.contains(state)),
        };
        let mut jobs: Vec<JobView> = Vec::new();
        while jobs.len() < args.limit {
            query.limit = Some((args.limit - jobs.len()).min(PAGE_MAX));
            let page = client.ask(List { query: query.clone() }).await?;
            let wanted = |job: &JobView| {
                let mut states = args.states.iter();
                args.states.is_empty() || states.any(|state| state.has(job))
            };
            jobs.extend(page.jobs.into_iter().filter(wanted));
            let Some(next) = page.next else { break };
            query.before = Some(next);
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
        let client = Client::new(&args.jobs).await?;
        let target = args.job.find(&client).await?;
        let mut job = client.ask(Show { target, skip: 0 }).await?;
        super::time_limit::show_present(&client, &mut job).await;
        if args.json {
            read_runs(&client, target, &mut job, |_| false).await?;
            output::json(&job)?;
            return Ok(ExitCode::SUCCESS);
        }
        output::line(&shown(&job, unix_ms()))?;
        if let Some(note) = missing_runs(&job).filter(|_| target.index.is_none()) {
            output::note(&note);
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns a note about the runs that `job` does not list. `None`: it lists all.
fn missing_runs(job: &JobView) -> Option<String> {
    let (listed, all) = (job.run.len(), job.runs);
    let outcomes = job.run.iter().filter_map(|run| run.outcome);
    let failed = outcomes.filter(|outcome| *outcome != Outcome::Succeeded);
    let others = match job.failed.saturating_sub(failed.count() as u32) {
        0 => String::new(),
        hidden => format!(". Failed runs among the others: {hidden}"),
    };
    (listed < all as usize).then(|| {
        format!("tepui: these are the first {listed} of {all} runs{others}. --json lists all")
    })
}

pub(super) fn wait(args: &WaitArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        if args.named.len() > 1 {
            // A number can change its job during the wait for the others.
            for job in &args.named {
                if let Ok(target) = job.find(&client).await {
                    client.remember(target).await;
                }
            }
        }
        let mut jobs = Vec::new();
        for job in &args.named {
            let target = job.find(&client).await?;
            let mut job = ended(&client, target).await?;
            if args.json {
                read_runs(&client, target, &mut job, |_| false).await?;
            } else {
                say_why(&job);
            }
            jobs.push(job);
        }
        if args.json {
            output::json(&jobs)?;
        }
        let first_bad = jobs.iter().map(code_of).find(|code| *code != ExitCode::SUCCESS);
        Ok(first_bad.unwrap_or(ExitCode::SUCCESS))
    })
}

/// Waits until the job, or its run with the given index, has ended.
pub(super) async fn ended(client: &Client, target: Target) -> Result<JobView> {
    let mut wait = LOOKS.0;
    loop {
        let mut job = client.poll(target, 0).await?;
        let over = match target.index {
            Some(_) => job.run.iter().all(|run| run.outcome.is_some()),
            None => job.open == 0,
        };
        if over {
            read_failure(client, target, &mut job).await?;
            return Ok(job);
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(LOOKS.1);
    }
}

/// Reads more runs of a job that has ended, until one that has failed, if there is one.
pub(super) async fn read_failure(client: &Client, target: Target, job: &mut JobView) -> Result<()> {
    let has_failure = |job: &JobView| {
        let mut runs = job.run.iter();
        job.failed == 0 || runs.any(|run| run.outcome != Some(Outcome::Succeeded))
    };
    read_runs(client, target, job, has_failure).await
}

/// Reads the runs that are missing in `job`, up to the last one, or until `is_enough`.
pub(super) async fn read_runs(
    client: &Client,
    target: Target,
    job: &mut JobView,
    is_enough: impl Fn(&JobView) -> bool,
) -> Result<()> {
    while target.index.is_none() && job.run.len() < job.runs as usize && !is_enough(job) {
        let skip = job.run.len() as u32;
        let next = client.poll(target, skip).await?.run;
        let first = |runs: &[RunView]| runs.first().map(|run| run.id);
        if next.is_empty() || first(&next) == first(&job.run) {
            output::note(&format!(
                "tepui: the queue is of an earlier version: it only lists the first {skip} of {} runs",
                job.runs
            ));
            return Ok(());
        }
        job.run.extend(next);
    }
    Ok(())
}

/// Returns the exit code of a job that has ended. For an array: the first code that is not 0. On several machines: that
/// of the run whose failure has ended the others.
pub(super) fn code_of(job: &JobView) -> ExitCode {
    let code = |run: &RunView| match (run.outcome, run.code) {
        (Some(Outcome::Succeeded), _) => 0,
        (Some(Outcome::TimedOut), _) => 124,
        (_, Some(code)) if code != 0 => u8::try_from(code).unwrap_or(exit::FAILED),
        (_, _) => exit::NOT_RUN,
    };
    let is_cause = |run: &&RunView| job.spec.nodes > 0 && run.outcome != Some(Outcome::Killed);
    let is_bad = |run: &&RunView| code(run) != 0;
    let cause = job.run.iter().find(|run| is_bad(run) && is_cause(run));
    let first_bad = cause.or_else(|| job.run.iter().find(is_bad)).map(code);
    // `run` has only some runs of a large array. One of the others may have failed.
    let hidden = u8::from(job.failed > 0 && job.runs as usize > job.run.len());
    ExitCode::from(first_bad.unwrap_or(hidden))
}

/// Prints why a job did not succeed.
pub(super) fn say_why(job: &JobView) {
    let failed = job.run.iter().filter(|run| run.outcome != Some(Outcome::Succeeded));
    for run in failed.take(10) {
        let reason = run.reason.as_deref().unwrap_or("the reason is unknown");
        output::note(&format!("job {} has not succeeded: {reason}", run.id));
    }
    if let Some(hint) = job.run.iter().find_map(|run| hint(job, run)) {
        output::note(&format!("tepui: {hint}"));
    }
}

/// Returns advice for a run that waits for GPUs, or whose command lacks a file.
fn hint(job: &JobView, run: &RunView) -> Option<String> {
    let spec = &job.spec;
    if run.state == Phase::Queued {
        return hints::waiting_for_gpus(&spec.task.need, "jobs");
    }
    let has_files = !spec.files.is_empty() || spec.task.image.is_some() || spec.chdir.is_some();
    let said = run.stderr.as_deref().filter(|_| !has_files)?;
    let line = spec.command.line();
    let command = job_files::typed(&line);
    (command == line).then(|| hints::later(command, false, said))?
}

fn listed(jobs: &[JobView], now_ms: u64) -> String {
    let has_roles = jobs.iter().any(|job| job.spec.role.is_some());
    let has_turns = jobs.iter().any(|job| job.turn.is_some());
    let mut headings = vec!["JOB", "NAME", "USER", "STATE", "RUNS", "OPEN", "FAILED", "SUBMITTED"];
    headings.extend(has_roles.then_some("ROLE").into_iter().chain(has_turns.then_some("START")));
    let mut table = table::new(&headings);
    for job in jobs {
        let submitted = format::ago(now_ms, job.submitted_ms);
        let mut row = vec![
            job.id.to_string().into(),
            job.spec.title().into(),
            job.spec.user.as_str().into(),
            table::state(job_word(job), color(job.state, job.failed)),
            job.runs.to_string().into(),
            job.open.to_string().into(),
            job.failed.to_string().into(),
            submitted.into(),
        ];
        let role = job.spec.role.as_ref().map_or(format::NOTHING, Role::as_str);
        row.extend(has_roles.then(|| role.into()));
        row.extend(has_turns.then(|| start(job.turn.as_ref(), now_ms).into()));
        table.add_row(row);
    }
    table::text(&table)
}

/// Returns when a waiting job starts, or its place in line.
fn start(turn: Option<&Turn>, now_ms: u64) -> String {
    match turn {
        Some(Turn::StartsByMs(at_ms)) => match at_ms.saturating_sub(now_ms).div_ceil(60_000).max(1)
        {
            minutes @ ..60 => format!("within {minutes}m"),
            minutes => format!("within {}h{:02}m", minutes / 60, minutes % 60),
        },
        Some(Turn::Revoked) => "no grant".to_owned(),
        Some(Turn::Booked) => "booked".to_owned(),
        Some(Turn::Place(place)) => format!("place {place}"),
        Some(Turn::After(job)) => format!("after job {job}"),
        Some(_) | None => format::NOTHING.to_owned(),
    }
}

fn cpu_time(usage: TaskUsage) -> String {
    format!("{:.3} s", usage.cpu_ms as f64 / 1e3)
}

fn peak_memory(usage: TaskUsage) -> String {
    format!("{} MB", usage.peak_memory_bytes.div_ceil(1 << 20))
}

fn shown(job: &JobView, now_ms: u64) -> String {
    let spec = &job.spec;
    let line = spec.command.line();
    let of_mpi = mpi::job::unwrapped(&spec.task, &spec.command);
    let command = match of_mpi.map_or_else(|| job_files::typed(&line), |(_, program)| program) {
        AWAIT_CODE => "(interactive)",
        typed => typed,
    };
    let mut rows = vec![
        ("job", job.id.to_string()),
        ("name", spec.title()),
        ("command", command.to_owned()),
        ("user", spec.user.clone()),
        ("state", job_word(job)),
        ("needs", spec.task.need.to_string()),
        ("submitted", format::ago(now_ms, job.submitted_ms)),
    ];
    let after: Vec<String> = spec.after.iter().map(|after| after.job.to_string()).collect();
    let constraints = spec.task.own_constraints().map(ToString::to_string);
    let constraints: Vec<String> = constraints.collect();
    let more = [
        ("role", spec.role.as_ref().map(Role::to_string)),
        ("key", spec.key.clone()),
        ("after", (!after.is_empty()).then(|| after.join(", "))),
        ("constraints", (!constraints.is_empty()).then(|| constraints.join(", "))),
        ("array", spec.indices()),
        ("priority", (spec.priority != 0).then(|| spec.priority.to_string())),
        ("time limit", spec.task.timeout.map(|it| format!("{} s", it.as_secs_f64()))),
        ("directory", spec.chdir.clone()),
        ("output", spec.output.clone()),
        ("machines", (spec.nodes > 0).then(|| spec.nodes.to_string())),
        ("ranks", of_mpi.map(|(ranks, _)| ranks.to_string())),
    ];
    rows.extend(more.into_iter().filter_map(|(name, value)| Some((name, value?))));
    if let [run] = job.run.as_slice() {
        rows.extend(of_run(run));
        let mut text = table::pairs(&rows);
        if let Some(stderr) = &run.stderr {
            text = format!("{text}\n\nthe end of its stderr:\n{}", table::quoted(stderr));
        }
        if let Some(hint) = hint(job, run) {
            text = format!("{text}\n\nhint: {hint}");
        }
        return text;
    }
    rows.push(("open", format!("{} of {}", job.open, job.runs)));
    rows.push(("failed", job.failed.to_string()));
    let used: Vec<TaskUsage> = job.run.iter().filter_map(|run| run.usage).collect();
    if let Some(most) = used.iter().map(|it| it.peak_memory_bytes).max() {
        let all = TaskUsage::new(used.iter().map(|it| it.cpu_ms).sum(), most);
        let runs = format!("{} of {} runs", used.len(), job.runs);
        rows.push(("cpu time", format!("{} in {runs}", cpu_time(all))));
        rows.push(("peak memory", format!("{} in the largest of them", peak_memory(all))));
    }
    let mut table = table::new(&["RUN", "STATE", "CODE", "HOST", "TRIES", "REASON"]);
    for run in &job.run {
        let code = run.code.map_or_else(|| format::NOTHING.to_owned(), |code| code.to_string());
        let failed = u32::from(run.outcome.is_some_and(|outcome| outcome != Outcome::Succeeded));
        table.add_row(vec![
            run.id.to_string().into(),
            table::state(word(run.state, failed, run.outcome), color(run.state, failed)),
            code.into(),
            run.host.as_deref().unwrap_or(format::NOTHING).into(),
            tries(run).to_string().into(),
            run.reason.as_deref().unwrap_or_default().into(),
        ]);
    }
    format!("{}\n\n{}", table::pairs(&rows), table::text(&table))
}

fn of_run(run: &RunView) -> Vec<(&'static str, String)> {
    let duration = run.started_ms.zip(run.ended_ms).map(|(started, ended)| {
        let took = Duration::from_millis(ended.saturating_sub(started));
        format!("{:.3} s", took.as_secs_f64())
    });
    let rows = [
        ("result", run.code.map(|code| code.to_string())),
        ("reason", run.reason.clone()),
        ("tries", Some(tries(run).to_string())),
        ("host", run.host.clone()),
        ("task", run.task_id.clone()),
        ("took", duration),
        ("cpu time", run.usage.map(cpu_time)),
        ("peak memory", run.usage.map(peak_memory)),
    ];
    rows.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// A state to filter jobs by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// A state of the queue.
    In(Phase),
    /// The job has ended, and some of its runs have failed.
    Failed,
    /// Runs of the job wait for `jobs release`, or for a grant.
    Held,
}

impl State {
    fn read(text: &str) -> Result<State, String> {
        Ok(State::In(match text.to_lowercase().as_str() {
            "queued" | "pending" => Phase::Queued,
            "starting" => Phase::Starting,
            "started" | "running" => Phase::Started,
            "finished" => Phase::Finished,
            "killed" => Phase::Killed,
            "failed" => return Ok(State::Failed),
            "held" => return Ok(State::Held),
            _ => {
                let all = "expected queued, held, starting, started, finished, failed or killed";
                return Err(all.to_owned());
            }
        }))
    }

    /// Returns the states for the filter of the queue.
    fn phases(self) -> Vec<Phase> {
        match self {
            State::In(phase) => vec![phase],
            State::Failed => Vec::new(),
            State::Held => vec![Phase::Queued, Phase::Started], // other runs of an array may be launched
        }
    }

    fn has(self, job: &JobView) -> bool {
        match self {
            State::In(Phase::Killed) => {
                let without_result =
                    [Outcome::TimedOut, Outcome::Killed, Outcome::Lost, Outcome::Skipped];
                job.state == Phase::Killed
                    || job.outcome.is_some_and(|it| without_result.contains(&it))
            }
            State::In(phase) => phase == job.state,
            State::Failed => job.open == 0 && job.failed > 0,
            State::Held => job.open > 0 && job.spec.held || job.turn == Some(Turn::Revoked),
        }
    }
}

/// Returns the number of attempts that have begun.
fn tries(run: &RunView) -> u32 {
    run.attempt + u32::from(run.task_id.is_some())
}

/// Returns the word for the state of a job.
fn job_word(job: &JobView) -> String {
    match job.state {
        Phase::Queued if State::Held.has(job) => "held".to_owned(),
        state => word(state, job.failed, job.outcome),
    }
}

/// Returns the word for a state. `failed`: the number of failed runs. `outcome`: how the job or run ended.
fn word(phase: Phase, failed: u32, outcome: Option<Outcome>) -> String {
    match phase {
        Phase::Queued => "queued",
        Phase::Starting => "starting",
        Phase::Started => "started",
        Phase::Finished | Phase::Killed => match outcome {
            Some(Outcome::TimedOut) => "timed out",
            Some(Outcome::Lost) => "lost",
            Some(Outcome::Skipped) => "skipped",
            Some(Outcome::Killed) => "killed",
            _ if phase == Phase::Killed => "killed",
            _ if failed > 0 => "failed",
            _ => "finished",
        },
    }
    .to_owned()
}

fn color(phase: Phase, failed: u32) -> StatusColor {
    match phase {
        Phase::Queued | Phase::Starting => StatusColor::Waiting,
        Phase::Started => StatusColor::Good,
        Phase::Finished if failed == 0 => StatusColor::Over,
        Phase::Finished | Phase::Killed => StatusColor::Bad,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use jobs::spec::Spec;
    use sdk::Command;
    use serde_json::json;

    use super::*;

    /// Returns a job on several machines whose runs have ended with these outcomes and exit codes.
    pub(in crate::commands::jobs) fn ended_job(runs: &[(Outcome, i32)]) -> JobView {
        let mut spec = Spec::new(Command::Shell("true".to_owned()));
        spec.nodes = runs.len() as u32;
        let failed = runs.iter().filter(|(it, _)| *it != Outcome::Succeeded);
        let run = |(index, (outcome, code)): (usize, &(Outcome, i32))| {
            let id = format!("1_{index}");
            let run = json!({"id": id, "state": "FINISHED", "outcome": outcome, "code": code, "attempt": 0});
            serde_json::from_value::<RunView>(run).unwrap()
        };
        JobView {
            id: JobId(1),
            spec,
            state: Phase::Finished,
            submitted_ms: 0,
            runs: runs.len() as u32,
            open: 0,
            failed: failed.count() as u32,
            run: runs.iter().enumerate().map(run).collect(),
            outcome: Some(Outcome::Failed),
            turn: None,
        }
    }

    #[test]
    fn booked_start_is_rounded_up() {
        let within = |at_ms| start(Some(&Turn::StartsByMs(at_ms)), 1_000);
        assert_eq!([0, 62_000, 7_202_000].map(within), ["within 1m", "within 2m", "within 2h01m"]);
    }

    #[test]
    fn run_that_has_ended_the_others_decides_the_exit_code() {
        let mut job = ended_job(&[(Outcome::Killed, 143), (Outcome::Failed, 7)]);
        assert_eq!(code_of(&job), ExitCode::from(7));
        job.spec.nodes = 0;
        assert_eq!(code_of(&job), ExitCode::from(143), "its runs are independent");
    }

    #[test]
    fn failed_runs_that_are_not_listed_are_counted() {
        let mut job = ended_job(&[(Outcome::Succeeded, 0), (Outcome::Failed, 7)]);
        assert_eq!(missing_runs(&job), None);
        job.runs = 5;
        let note = missing_runs(&job).unwrap();
        assert!(note.contains("first 2 of 5 runs. --json"), "{note}");
        job.failed = 3;
        let note = missing_runs(&job).unwrap();
        assert!(note.contains("among the others: 2."), "{note}");
    }

    #[test]
    fn array_without_results_is_listed_as_killed() {
        let mut job = ended_job(&[(Outcome::Skipped, 0), (Outcome::Skipped, 0)]);
        assert!(!State::In(Phase::Killed).has(&job));
        job.outcome = Some(Outcome::Skipped);
        assert!(State::In(Phase::Killed).has(&job) && State::Failed.has(&job));
        assert_eq!(word(job.state, job.failed, job.outcome), "skipped");
    }

    #[test]
    fn job_that_never_started_is_not_called_killed() {
        let killed = |outcome| word(Phase::Killed, 1, Some(outcome));
        assert_eq!(killed(Outcome::Skipped), "skipped");
        assert_eq!(killed(Outcome::Killed), "killed");
        assert_eq!(word(Phase::Killed, 1, None), "killed");
    }
}
