//! `tepui jobs run`: submits a job, and stays with it until it has ended.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures_util::future::try_join;
use jobs::ids::Target;
use jobs::job::Outcome;
use jobs::protocol::{Kill, Show};
use jobs::spec::Spec;
use jobs::view::{JobView, Phase};
use os::lifeline::{Asked, Signals};
use sdk::uploads::Content;
use types::format_duration;

use super::client::{Client, JobsFlag};
use super::interactive::{self, InteractiveFlags, Session};
use super::submit::{JobFlags, submit};
use super::{output as streams, show};
use crate::output::OutputError;
use crate::output::Stream;
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, exit, output};

/// Submits a job to the queue, prints its output while it runs, and exits with its exit code.
///
/// Ctrl-C ends the job. After SIGTERM or SIGHUP, or if the output is closed, it continues, unless it is interactive.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui jobs run -- make test
  tepui jobs run -it --gpus=1 --timeout=1h bash     # a shell, when it is your turn
")]
pub(super) struct Args {
    #[command(flatten)]
    job: JobFlags,
    #[command(flatten)]
    interactive: InteractiveFlags,
    #[command(flatten)]
    jobs: JobsFlag,
    /// Command to run: a line for `sh -c`, or a program and its arguments [default: the script on standard
    /// input, or else the program of the image]
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// How a job depends on the command that has submitted it.
pub(super) enum Mode {
    /// Only Ctrl-C ends the job.
    Batch,
    /// Every signal ends the job.
    Attached {
        /// Maximum time to wait for its start. `None`: unlimited.
        patience: Option<Duration>,
    },
    /// The job reads the input of this machine, and ends with the command.
    Interactive(Session),
}

pub(super) fn run(mut args: Args) -> Result<ExitCode> {
    args.job.choose_nodes(args.jobs.master())?;
    match args.interactive.session(&args.job, &args.command)? {
        Some(session) => follow(&args.jobs, session.job(&args.job)?, Mode::Interactive(session)),
        None => follow(&args.jobs, args.job.spec(&args.command)?, Mode::Batch),
    }
}

/// Submits a job, prints its output, and returns its exit code.
pub(super) fn follow(
    queue: &JobsFlag,
    (spec, upload): (Spec, Option<Content>),
    mode: Mode,
) -> Result<ExitCode> {
    let (is_attached, patience, session) = match mode {
        Mode::Batch => (false, None, None),
        Mode::Attached { patience } => (true, patience, None),
        Mode::Interactive(session) => (true, None, Some(session)),
    };
    let single = spec.array.is_none();
    commands::alone(async {
        let client = Client::new(queue.serving(spec.role.as_ref())).await?;
        let ids = submit(&client, vec![spec], upload).await?;
        let Some(job) = ids.first().copied() else {
            bail!("the queue did not accept the job");
        };
        let target = Target { job, index: None };
        let mut signals = Signals::take().context("could not handle signals")?;
        // Dropping it waits for our reader, which must not delay the end of a cancelled job.
        let _queue = session.is_none().then(output::Queue::begin);
        let awaited = async {
            if let Some(patience) = patience {
                started_within(&client, target, patience).await?;
            }
            match session {
                Some(_) => interactive::started(&client, target).await,
                None => printed(&client, target, single).await,
            }
        };
        let continues = || {
            output::note(&format!(
                "tepui: job {target} continues: end it with `tepui jobs kill {target}`"
            ))
        };
        let is_warned = session.is_some() || warn_of_input(single);
        let mut job = tokio::select! {
            job = Box::pin(awaited) => match job {
                Err(error) if exit::is_closed(&error) => {
                    let job = client.ask(Show { target, skip: 0 }).await;
                    if !job.is_ok_and(|job| job.open == 0) {
                        continues();
                    }
                    return Ok(ExitCode::from(exit::CLOSED));
                }
                job => job?,
            },
            asked = signals.next() => {
                // A closed terminal or a stopped script must not destroy hours of work.
                match is_attached || matches!(asked, Asked::Interrupt) {
                    true => cancel(&client, target, &mut signals).await?,
                    false => continues(),
                }
                return Ok(ExitCode::from(exit::SIGNAL + asked.number()));
            }
        };
        if let Some(session) = session.as_ref().filter(|_| job.open > 0) {
            job = match Box::pin(session.run(&client, &job)).await {
                Err(error) if exit::is_closed(&error) => return Ok(ExitCode::from(exit::CLOSED)),
                job => job?,
            };
        }
        if !is_warned {
            warn_of_input(single); // its writer may have been slow
        }
        if session.is_some() && job.failed > 0 {
            // The task says why it could not start the command. Without its agent, the reason of the job remains.
            let _ = streams::copy(&client, target, sdk::STDERR, output::error_bytes).await;
        }
        show::say_why(&job);
        Ok(show::code_of(&job))
    })
}

/// Waits until a job has started or ended. Kills it if that takes longer than `patience`.
async fn started_within(client: &Client, target: Target, patience: Duration) -> Result<()> {
    if let Ok(job) = tokio::time::timeout(patience, interactive::started(client, target)).await {
        return job.map(drop);
    }
    if client.poll(target, 0).await?.state != Phase::Queued {
        return Ok(());
    }
    client.ask_patiently(Kill { target }).await?;
    let why = format!(
        "job {target} has not started within {}, and is killed: raise --timeout, or let it wait with \
         `tepui jobs submit --ranks`",
        format_duration(patience)
    );
    Err(exit::error(exit::NOT_RUN, why))
}

/// Warns if data waits on standard input, and returns whether it does. `single`: the job is not an array.
fn warn_of_input(single: bool) -> bool {
    let stdin = io::stdin();
    let has_data =
        !stdin.is_terminal() && rustix::io::ioctl_fionread(&stdin).is_ok_and(|bytes| bytes > 0);
    if has_data {
        let way_out = if single { "add -i to send it, or" } else { "use a file, or add" };
        output::note(&format!(
            "tepui: the job does not get standard input: {way_out} `< /dev/null` if it is for another command"
        ));
    }
    has_data
}

/// Kills a job and waits for its end, or for another signal.
async fn cancel(client: &Client, target: Target, signals: &mut Signals) -> Result<()> {
    output::note(&format!("tepui: ending job {target}"));
    let way_out = format!("job {target} may still run: check it with `tepui jobs show {target}`");
    let killed = async {
        client.poll(target, 0).await?; // never kill another job with this number
        client.ask_patiently(Kill { target }).await?; // a second kill has no effect
        show::ended(client, target).await
    };
    tokio::select! {
        ended = Box::pin(killed) => drop(ended.context(way_out)?),
        _ = signals.next() => output::note(&format!("tepui: {way_out}")),
    }
    Ok(())
}

/// Prints the output of a job, and returns the job when it has ended. `single`: it is not an array.
async fn printed(client: &Client, target: Target, single: bool) -> Result<JobView> {
    let holds = streams::Holds::default();
    // A closed stdout ends the command. With other errors, it waits for the end of the job.
    let print = async |path: &str, write: fn(&[u8]) -> Result<()>| {
        let printed = match single {
            true => streams::follow(client, target, path, Some(&holds), write).await,
            false => streams::follow_array(client, target, path, Some(&holds), write).await,
        };
        holds.release(path);
        match printed {
            Err(error) if error.is::<OutputError>() && path == sdk::STDOUT => Err(error),
            Err(error) if error.is::<OutputError>() => Ok(Ok(())),
            printed => Ok(printed),
        }
    };
    let both = try_join(print(sdk::STDOUT, output::bytes), print(sdk::STDERR, output::error_bytes));
    let (out, err) = tokio::select! {
        biased;
        both = both => both?,
        never = holds.renew(client) => match never {},
    };
    output::written(Stream::Stdout).await?;
    let Err(error) = out.and(err) else { return show::ended(client, target).await };
    // The rest of the output of a lost run is lost, too. The reason of the job says so.
    let is_lost =
        |job: &JobView| job.run.first().is_some_and(|it| it.outcome == Some(Outcome::Lost));
    client.poll(target, 0).await.ok().filter(|job| job.open == 0 && is_lost(job)).ok_or(error)
}
