//! `tepui jobs run`: submits a job, and stays with it until it has ended.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use jobs::ids::Target;
use jobs::protocol::{Kill, Show};
use jobs::view::JobView;
use os::lifeline::{Asked, Signals};

use super::client::{Client, JobsFlag};
use super::interactive::{self, InteractiveFlags};
use super::submit::{JobFlags, submit};
use super::{output as streams, show};
use crate::output::OutputError;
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

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let session = args.interactive.session(&args.job, &args.command)?;
    let (spec, upload) = match &session {
        Some(session) => session.job(&args.job)?,
        None => args.job.spec(&args.command)?,
    };
    let single = spec.array.is_none();
    commands::alone(async {
        let client = Client::new(args.jobs.serving(spec.role.as_ref())).await?;
        let ids = submit(&client, vec![spec], upload).await?;
        let Some(job) = ids.first().copied() else {
            bail!("the queue did not accept the job");
        };
        let target = Target { job, index: None };
        let mut signals = Signals::take().context("could not handle signals")?;
        let awaited = async {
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
        let is_warned = session.is_some() || warn_of_input();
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
                match session.is_some() || matches!(asked, Asked::Interrupt) {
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
            warn_of_input(); // its writer may have been slow
        }
        if session.is_some() && job.failed > 0 {
            // The task says why it could not start the command. Without its agent, the reason of the job remains.
            let _ = streams::copy(&client, target, sdk::STDERR, output::error_bytes).await;
        }
        show::say_why(&job);
        Ok(show::code_of(&job))
    })
}

/// Warns if data waits on standard input, and returns whether it does.
fn warn_of_input() -> bool {
    let stdin = io::stdin();
    let has_data =
        !stdin.is_terminal() && rustix::io::ioctl_fionread(&stdin).is_ok_and(|bytes| bytes > 0);
    if has_data {
        output::note(
            "tepui: the job does not get standard input: add -i to send it, or `< /dev/null` if it is for another command",
        );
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
    // A closed stdout ends the command. With other errors, it waits for the end of the job.
    let print = async |path: &str, write: fn(&[u8]) -> Result<()>| {
        let printed = match single {
            true => streams::follow(client, target, path, Some(0), write).await,
            false => streams::follow_array(client, target, path, Some(0), write).await,
        };
        match printed {
            Err(error) if error.is::<OutputError>() && path == sdk::STDOUT => Err(error),
            Err(error) if error.is::<OutputError>() => Ok(Ok(())),
            printed => Ok(printed),
        }
    };
    let (out, err) = tokio::try_join!(
        print(sdk::STDOUT, output::bytes),
        print(sdk::STDERR, output::error_bytes)
    )?;
    out.and(err)?;
    show::ended(client, target).await
}
