//! `tepui cron logs`: prints the output of jobs.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use ::client::Follower;
use anyhow::{Result, anyhow, bail};
use api::master::{FrameworkState, TaskSummary};
use cron::protocol::{Outputs, Show};
use cron::view::{Output, RunView};
use libproc::env::Instant;
use small_code::{Collect as _, SortIndirect as _};
use types::{FrameworkId, TaskId};

use super::client::{self, CronFlag};
use crate::client::{Client, MASTER_LOST};
use crate::commands::kill::find_all;
use crate::commands::logs::{LOOK, Reading, of_all, print};
use crate::run::printer::emit;
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, output};

/// An attempt at a run, and its output.
type Run = (TaskId, Result<Follower>);

/// Maximum time for the agent of a run to be known.
const AGENT_LOST: Duration = Duration::from_secs(10);

/// Prints the output of the last run of a job, or of all its runs.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the job
    job: String,
    /// Print the output of all runs, the oldest first
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    cron: CronFlag,
}

impl Args {
    /// Returns whether a task is a run of the job. `foreign`: see [`foreign_frameworks`].
    fn is_run(
        &self,
        TaskSummary { task, .. }: &TaskSummary,
        foreign: &BTreeSet<FrameworkId>,
    ) -> bool {
        cron::ids::job_of(&task.task_id) == Some(&self.job)
            && self.cron.role().is_none_or(|role| *role == task.role)
            && !foreign.contains(&task.framework_id)
    }
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let called = format!("the job {}", args.job);
    commands::alone(async {
        let client = Client::new(args.cron.master()).await?;
        match (args.reading.follows(), args.all) {
            (true, true) => {
                let cron = client::Client::new(&args.cron).await.ok();
                let foreign = foreign_frameworks(&client, cron.as_ref()).await?;
                let is_run = |one: &TaskSummary| args.is_run(one, &foreign);
                return of_all(&client, None, &called, is_run, &args.reading).await;
            }
            (true, false) => return follow(&client, args).await,
            (false, _) => {}
        }
        let mut runs = runs(&client, args).await?;
        if runs.is_empty() {
            bail!("{called} has not run yet");
        }
        if !args.all {
            runs.drain(..runs.len() - 1);
        }
        for (task_id, file) in runs {
            if args.all {
                args.reading.print_heading(&task_id)?;
            }
            let printed = match file {
                Ok(file) => print(file, &args.reading, emit).await,
                Err(error) => Err(error),
            };
            match printed {
                // The files of one run may be missing while others have theirs.
                Err(error) if args.all && !commands::logs::is_inaccessible(&error) => {
                    output::note_error(error)?
                }
                printed => printed?,
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Follows the output of the current run. Without one, prints the output of the last run. Waits for a
/// run that is due, and for the first run of the job.
async fn follow(client: &Client, args: &Args) -> Result<ExitCode> {
    let cron = client::Client::new(&args.cron).await.ok();
    let (mut said, mut missing_since) = (None, None);
    let mut search = Search::default();
    loop {
        let waits = match due(cron.as_ref(), &args.job).await {
            Some(run) => run.waits,
            None => match search.last(client, args).await? {
                Some((_, Ok(file))) => {
                    print(file, &args.reading, emit).await?;
                    return Ok(ExitCode::SUCCESS);
                }
                // The agent of a run that has just started may not be known yet.
                Some((_, Err(error))) => {
                    let since: &mut Instant = missing_since.get_or_insert_with(Instant::now);
                    if since.elapsed() > AGENT_LOST {
                        return Err(error);
                    }
                    None
                }
                None => (!search.is_silent).then(|| "has not run yet".to_owned()),
            },
        };
        if let Some(waits) = waits.filter(|waits| said.as_ref() != Some(waits)) {
            output::note(&format!("tepui: the job {} {waits}", args.job));
            said = Some(waits);
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Repeated searches for runs, which tolerate a restart of the master and of the scheduler.
#[derive(Default)]
struct Search {
    /// Time of the last success. `None`: there was none, so that the first error is final.
    found: Option<Instant>,
    /// True if the last search had no answer.
    is_silent: bool,
}

impl Search {
    /// Returns the last run, or none while the master or the scheduler does not answer.
    ///
    /// # Errors
    /// Fails if they have not answered yet, or not for [`MASTER_LOST`].
    async fn last(&mut self, client: &Client, args: &Args) -> Result<Option<Run>> {
        let found = runs(client, args).await;
        self.is_silent = found.is_err();
        match (found, self.found) {
            (Err(_), Some(found)) if found.elapsed() < MASTER_LOST => Ok(None),
            (Err(error), _) => Err(error),
            (Ok(mut runs), _) => {
                self.found = Some(Instant::now());
                Ok(runs.pop())
            }
        }
    }
}

/// Returns a run that has not started, if no other run is active. A run that waits for its second
/// attempt has output already, so it does not count.
async fn due(cron: Option<&client::Client>, job: &str) -> Option<RunView> {
    let name = job.to_owned();
    let job = cron?.ask(Show { name }).await.ok()?;
    let is_active = job.runs.iter().any(|run| run.is_launched);
    let mut waiting = job.runs.into_iter().filter(|run| run.attempt == 0);
    waiting.next().filter(|_| !is_active)
}

/// Returns the attempts at runs of the job, the oldest first. The master forgets ended tasks when it
/// restarts, so those that the scheduler remembers are added.
async fn runs(client: &Client, args: &Args) -> Result<Vec<Run>> {
    let mut tasks = find_all(client, None, true).await?;
    let cron = client::Client::new(&args.cron).await;
    let foreign = foreign_frameworks(client, cron.as_ref().ok()).await?;
    tasks.retain(|one| args.is_run(one, &foreign));
    let is_ambiguous = tasks.iter().any(|one| one.task.role != tasks[0].task.role);
    let remembered = async { cron?.ask(Outputs { name: args.job.clone() }).await };
    let known = tasks.iter();
    let mut runs: Vec<_> =
        known.map(|one| (one.task.task_id.clone(), Ok(Follower::new(client, one)))).collect();
    match remembered.await {
        Ok(outputs) => {
            let is_new =
                |output: &Output| tasks.iter().all(|one| one.task.task_id != output.task_id);
            let others = outputs.into_iter().filter(is_new);
            runs.extend(others.map(|output| (output.task_id.clone(), place(client, output))));
        }
        Err(error) if runs.is_empty() || is_ambiguous => return Err(error.into()),
        // What the master knows is enough.
        Err(_) => {}
    }
    runs.sort_indirect_by_key(|(task_id, _)| cron::ids::order_of(task_id));
    Ok(runs)
}

/// Returns the frameworks whose jobs only share their names with those of a scheduler: all others, except for ended
/// ones of its role, which may be its predecessors. Empty if the scheduler is unknown.
async fn foreign_frameworks(
    client: &Client,
    cron: Option<&client::Client>,
) -> Result<BTreeSet<FrameworkId>> {
    let Some(cron) = cron else { return Ok(BTreeSet::new()) };
    let (id, all) = (cron.framework().await, client.frameworks().await?);
    let Some(own) = all.iter().find(|one| one.info.id == id) else { return Ok(BTreeSet::new()) };
    let foreign = all.iter().filter(|one| {
        let is_predecessor =
            one.state == FrameworkState::Completed && one.info.roles == own.info.roles;
        one.info.id != id && !is_predecessor
    });
    Ok(foreign.filter_map(|one| one.info.id.clone()).collect_set())
}

fn place(client: &Client, output: Output) -> Result<Follower> {
    let task_id = output.task_id;
    let agent = output.agent.ok_or_else(|| {
        anyhow!("the agent of {task_id} is not connected: its files cannot be read")
    })?;
    let sandbox = client.sandbox(agent.parse()?, output.framework_id, task_id);
    Ok(Follower::of_sandbox(sandbox))
}
