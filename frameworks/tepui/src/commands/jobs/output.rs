//! `tepui jobs logs`, `get-file` and `list-files`: the files of jobs, also of those that have
//! ended.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::agent::{Chunk, READ_MAX};
use archives::{Access, OutputFile};
use jobs::ids::Target;
use jobs::job::Outcome;
use jobs::protocol::{ListOutput, ReadAttempt, ReadOutput, Show};
use jobs::view::{JobView, RUNS_MAX, RunView};
use libproc::env::Instant;
use small_code::SortedMap;

use super::client::{Client, JobsFlag};
use super::named::NamedJob;
use super::show::read_runs;
use crate::output::OutputError;
use crate::output::Stream;
use crate::run::printer::{Marked, emit};
use crate::run::streams::RENEWAL;
use crate::{commands, flags, output, table};

/// Interval between two reads of a followed file.
const LOOK: Duration = Duration::from_millis(200);
/// Maximum time to wait for the output of a run that has ended, while its agent is away.
const AWAY: Duration = Duration::from_secs(75);

/// Prints the output of a job.
///
/// Its standard output is printed on standard output, and its standard error on standard error.
#[derive(Debug, clap::Args)]
pub(super) struct LogsArgs {
    /// Number or key of the job, or one index of an array, such as 17_3
    #[arg(value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    job: NamedJob,
    /// Print only the standard output of the job
    #[arg(long)]
    stdout: bool,
    /// Print only the standard error of the job, on standard output
    #[arg(long, conflicts_with = "stdout")]
    stderr: bool,
    /// Print new output until the job ends
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

/// Prints or downloads a file from the directory in which a job ran.
#[derive(Debug, clap::Args)]
pub(super) struct GetFileArgs {
    /// Number or key of the job, or one index of an array, such as 17_3
    #[arg(value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    job: NamedJob,
    /// Path of the file in the directory of the job
    #[arg(value_name = "PATH")]
    path: String,
    /// File to write to. It keeps its old content if the copy fails [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    jobs: JobsFlag,
}

/// Lists the files in the directory in which a job ran.
#[derive(Debug, clap::Args)]
pub(super) struct ListFilesArgs {
    /// Number or key of the job, or one index of an array, such as 17_3
    #[arg(value_name = "JOB", value_parser = flags::value::<NamedJob>)]
    job: NamedJob,
    /// Directory to list, below that of the job
    #[arg(value_name = "PATH", default_value = "")]
    path: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    jobs: JobsFlag,
}

pub(super) fn logs(args: &LogsArgs) -> Result<ExitCode> {
    let streams: &[(&str, Stream)] = match (args.stdout, args.stderr) {
        (true, _) => &[(sdk::STDOUT, Stream::Stdout)],
        (false, true) => &[(sdk::STDERR, Stream::Stdout)],
        (false, false) => &[(sdk::STDOUT, Stream::Stdout), (sdk::STDERR, Stream::Stderr)],
    };
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        let target = args.job.find(&client).await?;
        let mut job = client.ask(Show { target, skip: 0 }).await?;
        let single = job.spec.array.is_none() || target.index.is_some();
        if args.follow {
            follow_streams(&client, target, single, streams).await?;
            return Ok(ExitCode::SUCCESS);
        }
        if single {
            for (path, stream) in streams {
                copy(&client, target, path, |bytes| emit(*stream, bytes)).await?;
            }
            return Ok(ExitCode::SUCCESS);
        }
        let (mut printed, mut has_failed) = (0, false);
        while printed < job.run.len() {
            for run in job.run.iter().skip(printed) {
                printed += 1;
                if run.task_id.is_none() {
                    continue;
                }
                output::heading(&format!("==> {} <==", run.id))?;
                for (path, stream) in streams {
                    // One missing file must not hide the others.
                    let copied = copy(&client, run.id, path, |bytes| emit(*stream, bytes)).await;
                    has_failed |= copied.is_err();
                    copied.or_else(output::note_error)?;
                }
            }
            let has_more = |job: &JobView| job.run.len() > printed;
            read_runs(&client, target, &mut job, has_more).await?;
        }
        Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
    })
}

/// Prints new output of a job until it ends. `single`: it is one run, not an array.
async fn follow_streams(
    client: &Client,
    target: Target,
    single: bool,
    streams: &[(&str, Stream)],
) -> Result<()> {
    let print = async |(path, stream): (&str, Stream)| {
        let write = |bytes: &[u8]| emit(stream, bytes);
        match single {
            true => follow(client, target, path, None, write).await,
            false => follow_array(client, target, path, None, write).await,
        }
    };
    match *streams {
        [out, err] => tokio::try_join!(print(out), print(err)).map(|_| ()),
        [one, ..] => print(one).await,
        [] => Ok(()),
    }
}

pub(super) fn get_file(args: &GetFileArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        let target = args.job.find(&client).await?;
        note_other_runs(&client, target).await?;
        let to = args.output.as_deref().filter(|to| *to != Path::new("-"));
        let Some(to) = to else {
            copy(&client, target, &args.path, output::bytes).await?;
            return Ok(ExitCode::SUCCESS);
        };
        let failed = |error: io::Error| output::not_written(to, &error);
        let mut file = OutputFile::create(to, Access::Shared).map_err(failed)?;
        let write = |bytes: &[u8]| file.write_all(bytes).map_err(failed);
        copy(&client, target, &args.path, write).await?;
        output::check_no_gap()?;
        file.finish().map_err(failed)?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Tells the user that an array has more than the one run whose files are read.
async fn note_other_runs(client: &Client, target: Target) -> Result<()> {
    if target.index.is_some() {
        return Ok(());
    }
    let job = client.ask(Show { target, skip: 0 }).await?;
    if let ([first, second, ..], true) = (&job.run[..], job.spec.array.is_some()) {
        output::note(&format!(
            "tepui: {target} is an array: this is the file of {}. Name another run, such as {}",
            first.id, second.id
        ));
    }
    Ok(())
}

pub(super) fn list_files(args: &ListFilesArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.jobs).await?;
        let target = args.job.find(&client).await?;
        let path = args.path.clone();
        let entries = client.ask(ListOutput { target, path }).await?;
        match args.json {
            true => output::json(&entries)?,
            false => {
                for entry in &entries {
                    let slash = if entry.directory { "/" } else { "" };
                    let name = table::plain(&entry.name);
                    output::line(&format!("{:>12}  {name}{slash}", entry.size))?;
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Copies a file up to its present end.
pub(super) async fn copy(
    client: &Client,
    target: Target,
    path: &str,
    write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    // Without a scheduler, the first request fails at once. A copy that has begun is completed.
    let read = async |read: ReadOutput| match read.offset {
        0 => client.ask(read).await,
        _ => client.ask_patiently(read).await,
    };
    copy_from(read, target, path, &mut 0, write).await
}

/// Copies a file from `offset` to its present end, and advances `offset`. After an error, the next
/// call continues there.
async fn copy_from(
    read: impl AsyncFn(ReadOutput) -> client::Result<Chunk>,
    target: Target,
    path: &str,
    offset: &mut u64,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    loop {
        let part = ReadOutput { target, path: path.to_owned(), offset: *offset, length: READ_MAX };
        let chunk = read(part).await?;
        if chunk.data.is_empty() {
            return Ok(());
        }
        if chunk.offset > *offset {
            let bytes = types::format_bytes(chunk.offset - *offset);
            output::note(&format!(
                "tepui: {bytes} of the {path} of job {target} have already been deleted"
            ));
            output::record_gap();
        }
        *offset = chunk.offset + chunk.data.len() as u64;
        write(&chunk.data)?;
        output::written(if path == sdk::STDERR { Stream::Stderr } else { Stream::Stdout }).await?;
    }
}

/// The last reads of a command that must print all output of its job.
#[derive(Default)]
pub(super) struct Holds(RefCell<SortedMap<(Target, String), ReadAttempt>>);

impl Holds {
    /// Stops waiting for the files with this path.
    pub(super) fn release(&self, path: &str) {
        self.0.borrow_mut().retain(|(_, held), _| held != path);
    }

    /// Makes the agents keep the unread output while our own reader pauses.
    pub(super) async fn renew(&self, client: &Client) -> Infallible {
        loop {
            tokio::time::sleep(RENEWAL).await;
            let files = Vec::from_iter(self.0.borrow().keys().cloned());
            for file in files {
                let last = self.0.borrow().get(&file).cloned();
                if let Some(last) = last {
                    drop(client.ask(ReadAttempt { length: 0, ..last }).await); // the next read reports errors
                }
            }
        }
    }
}

/// Progress in the output of a run.
struct Followed<'a> {
    /// `None`: the task does not wait for this reader.
    holds: Option<&'a Holds>,
    attempt: u32,
    offset: u64,
    /// Time of the first failed read after the end of the run.
    missed_since: Option<Instant>,
    is_done: bool,
}

/// The next part of the output of a run.
enum News<'a> {
    Bytes(&'a [u8]),
    /// Another attempt has begun.
    Repeated,
    /// The run has ended.
    End,
}

impl<'a> Followed<'a> {
    fn new(attempt: u32, holds: Option<&'a Holds>) -> Followed<'a> {
        Followed { holds, attempt, offset: 0, missed_since: None, is_done: false }
    }

    /// Begins with the first attempt if the reader needs all output, and otherwise with the present one.
    fn of(run: &RunView, holds: Option<&'a Holds>) -> Followed<'a> {
        Followed::new(if holds.is_some() { 0 } else { run.attempt }, holds)
    }

    /// Prints what the followed attempt has written since the last call. Returns the reason of the attempt.
    async fn copy(
        &mut self,
        client: &Client,
        run: &RunView,
        path: &str,
        mut write: impl FnMut(News<'_>) -> Result<()>,
    ) -> Result<Option<String>> {
        let (attempt, holds, reason) = (self.attempt, self.holds, Cell::new(None));
        let read = async |read: ReadOutput| {
            let ReadOutput { target, path, offset, length } = read.clone();
            let part =
                ReadAttempt { target, attempt, path, offset, length, holds: holds.is_some() };
            if let Some(Holds(reads)) = holds {
                reads.borrow_mut().insert((target, part.path.clone()), part.clone());
            }
            match client.ask_patiently(part).await {
                // An earlier queue only knows the last attempt.
                Err(error) if error.is_unsupported() && attempt == run.attempt => {
                    client.ask_patiently(read).await
                }
                answer => answer.map(|(chunk, why)| {
                    reason.set(why);
                    chunk
                }),
            }
        };
        copy_from(read, run.id, path, &mut self.offset, |bytes| write(News::Bytes(bytes))).await?;
        Ok(reason.take())
    }

    /// Prints what a run has written since the last call, including the rest of earlier attempts. The reader of
    /// standard error also announces each repetition.
    ///
    /// Errors of a run that has not ended are ignored: it may have only just begun, or its agent may be
    /// restarting. After its end, its agent has [`AWAY`] to come back, unless the run was lost with it.
    async fn catch_up(
        &mut self,
        client: &Client,
        run: &RunView,
        path: &str,
        mut write: impl FnMut(News<'_>) -> Result<()>,
    ) -> Result<()> {
        while self.attempt < run.attempt {
            let copied = self.copy(client, run, path, &mut write).await;
            let why = match copied {
                Err(error) if error.is::<OutputError>() => return Err(error),
                Err(error) => format!("has ended, and its output may be incomplete ({error:#})"),
                Ok(Some(reason)) => format!("has failed ({reason})"),
                Ok(None) => "has ended".to_owned(),
            };
            write(News::Repeated)?;
            // Runs of a job on several machines can be repeated even after a success.
            *self = Followed::new(self.attempt + 1, self.holds);
            if path == sdk::STDERR {
                output::note(&format!(
                    "tepui: attempt {} of job {} {why}: it starts again",
                    self.attempt, run.id
                ));
            }
        }
        if self.is_done {
            return Ok(());
        }
        let copied = match run.task_id {
            Some(_) => self.copy(client, run, path, &mut write).await.map(drop),
            None => Ok(()),
        };
        match copied {
            Err(error) if error.is::<OutputError>() => return Err(error), // our output is closed
            Err(_) if run.outcome.is_none() => return Ok(()),
            // A run that has never started may have no output. Its outcome has the reason.
            Err(_) if run.started_ms.is_none() && run.code.is_none() => {}
            Err(error) => {
                let since = self.missed_since.get_or_insert_with(Instant::now);
                // Any other error than a silent agent is final.
                let kind = error.downcast_ref().map(client::Error::kind);
                let may_return = run.outcome != Some(Outcome::Lost) && since.elapsed() < AWAY;
                if kind == Some(&client::ErrorKind::AgentUnreachable) && may_return {
                    return Ok(());
                }
                self.is_done = true;
                write(News::End)?;
                return Err(error);
            }
            Ok(()) => {}
        }
        if run.outcome.is_some() {
            self.is_done = true;
            if let Some(Holds(reads)) = self.holds {
                reads.borrow_mut().remove(&(run.id, path.to_owned()));
            }
            write(News::End)?;
        }
        Ok(())
    }
}

/// Follows a file of all runs of an array until they have ended. Each line begins with the name of its run. If a run is
/// repeated, the output of each attempt is printed. Without `holds`, it begins with the present attempt.
pub(super) async fn follow_array(
    client: &Client,
    target: Target,
    path: &str,
    holds: Option<&Holds>,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut runs: SortedMap<Target, (Followed<'_>, Marked)> = SortedMap::new();
    loop {
        let mut job = client.poll(target, 0).await?;
        // Runs begin in order: the rest is waiting if all of the last ones are.
        let is_waiting = |run: &RunView| run.task_id.is_none() && run.outcome.is_none();
        let rest_waits = |job: &JobView| {
            let mut last = job.run.iter().rev().take(RUNS_MAX);
            job.open > 0 && last.all(is_waiting)
        };
        read_runs(client, target, &mut job, rest_waits).await?;
        for run in job.run.iter().filter(|run| run.task_id.is_some() || run.attempt > 0) {
            let number = runs.len();
            let (followed, marked) = runs.entry(run.id).or_insert_with(|| {
                let marked = Marked::new(&run.id.to_string(), number, true);
                (Followed::of(run, holds), marked)
            });
            let lines = |news: News<'_>| match news {
                News::Bytes(bytes) => write(&marked.write(bytes)),
                News::Repeated | News::End => write(&marked.finish()),
            };
            let printed = followed.catch_up(client, run, path, lines).await;
            let is_missing = printed.is_err() && run.outcome != Some(Outcome::Lost);
            printed.or_else(output::note_error)?;
            if is_missing {
                output::record_gap();
            }
        }
        if job.open == 0 && runs.values().all(|(followed, _)| followed.is_done) {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Follows a file of a run until the run has ended. If the run is repeated, the output of each
/// attempt is printed and begins on a new line. `holds`: as for [`follow_array`].
pub(super) async fn follow(
    client: &Client,
    target: Target,
    path: &str,
    holds: Option<&Holds>,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let (mut followed, mut is_open) = (None, false);
    loop {
        let job = client.poll(target, 0).await?;
        let Some(run) = job.run.first() else {
            return Ok(());
        };
        let followed = followed.get_or_insert_with(|| Followed::of(run, holds));
        let print = |news: News<'_>| match news {
            News::Bytes(bytes) => {
                is_open = bytes.last().is_some_and(|last| *last != b'\n');
                write(bytes)
            }
            News::Repeated if std::mem::take(&mut is_open) => write(b"\n"),
            News::Repeated | News::End => Ok(()),
        };
        followed.catch_up(client, run, path, print).await?;
        if followed.is_done {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}
