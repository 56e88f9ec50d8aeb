//! `tepui logs`: prints the output of tasks.

mod lines;
mod run;
mod several;
mod timed;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use api::agent::READ_MAX;
use api::master::TaskSummary;
use client::{Follower, Part, STDERR, STDOUT, Sandbox};
use containers::OutputPiece;
use libproc::env::unix_ms;

pub(crate) use self::several::of_all;
use self::timed::{NoTimes, Opened};
use crate::client::{Client, MasterFlag};
use crate::commands::kill::{began, find_all, has_name, is_called, remove_namesakes};
use crate::output::Stream;
use crate::run::printer::emit;
use crate::{ids, output};

/// Interval between two reads of a followed file.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// Bytes to read at once while searching for the last lines.
const BLOCK: u32 = 64 << 10;

/// Prints the output of a task.
///
/// Its standard output is printed on standard output, and its standard error on standard error.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui logs hello-1f3a6c
  tepui logs -f hello               # until the task ends; its name is enough
  tepui logs -n 20 hello-1f3a6c     # the last 20 lines
  tepui logs -t --since=10m hello   # both streams in the order of their times
  tepui logs --all -f worker        # all tasks with this name; each line begins with the task
  tepui logs --stderr hello | less  # only standard error
  tepui logs --file=result.csv job-1f3a6c
")]
pub(crate) struct Args {
    /// Task id, its beginning, or PROGRAM/KIND/KEY/NAME. The name of a run of actors selects all of its hosts
    #[arg(value_name = "TASK")]
    task: String,
    /// Print the output of all tasks with this name, or whose id begins with it
    #[arg(long, short)]
    all: bool,
    #[command(flatten)]
    reading: Reading,
    /// Framework id, or its beginning. Needed if several frameworks have such a task
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

/// The streams or the file to print, and the part of them.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Reading {
    /// Print new output until the task ends
    #[arg(long, short)]
    follow: bool,
    /// Print only the standard output of the task
    #[arg(long)]
    stdout: bool,
    /// Print only the standard error of the task, on standard output
    #[arg(long, conflicts_with = "stdout")]
    stderr: bool,
    /// Print another file of the sandbox
    #[arg(long, value_name = "PATH", conflicts_with_all = ["stdout", "stderr", "timestamps", "since", "until"])]
    file: Option<String>,
    /// Print only the last lines of each task. Streams count separately unless they are merged by time
    #[arg(long = "tail", short = 'n', visible_alias = "lines", value_name = "LINES", value_parser = line_count)]
    lines: Option<u64>,
    /// Print the time before each line. Like --since and --until, merges both streams by time, and omits the notes of
    /// the agent and the output of health checks
    #[arg(long, short)]
    timestamps: bool,
    /// Print only lines from this time on, such as 10m or 2026-01-31T12:00:00Z. Also accepts a date, a local time, or
    /// seconds since 1970
    #[arg(long, value_name = "TIME", value_parser = lines::time)]
    since: Option<u64>,
    /// Print only lines up to this time, in a format of --since
    #[arg(long, value_name = "TIME", value_parser = lines::time)]
    until: Option<u64>,
    /// Omit the names of the tasks
    #[arg(long)]
    no_log_prefix: bool,
    /// Print the names without colours
    #[arg(long, hide = true)]
    no_color: bool,
    /// Returns the name of an instance, for the layout of Docker Compose. `None`: the layout of other commands.
    #[arg(skip)]
    compose: Option<fn(&TaskSummary) -> String>,
}

/// Parses a number of lines, or Docker's `all`.
fn line_count(text: &str) -> Result<u64, String> {
    match text {
        "all" => Ok(u64::MAX),
        _ => text.parse().map_err(|_| "expected a number, or all".to_owned()),
    }
}

impl Reading {
    /// True if output that is written later is printed, too.
    pub(crate) fn follows(&self) -> bool {
        // Output reaches its file a moment after it was written.
        self.follow && self.until.is_none_or(|until_us| unix_ms() < until_us / 1_000 + 1_000)
    }

    /// Selects the layout of Docker Compose: lines in the order of their times, all on standard output.
    pub(crate) fn as_compose(&self, name_of: fn(&TaskSummary) -> String) -> Reading {
        Reading { compose: Some(name_of), ..self.clone() }
    }

    /// Prints the name of a task before its output.
    pub(crate) fn print_heading(&self, task: &dyn std::fmt::Display) -> Result<()> {
        match self.no_log_prefix {
            true => Ok(()),
            false => output::heading(&format!("==> {task} <==")),
        }
    }

    fn uses_times(&self) -> bool {
        self.timestamps || self.has_period() || self.compose.is_some() && self.file.is_none()
    }

    fn has_period(&self) -> bool {
        self.since.or(self.until).is_some()
    }

    fn selects(&self, piece: &OutputPiece) -> bool {
        let period = self.since.unwrap_or(0)..=self.until.unwrap_or(u64::MAX);
        let file = lines::stream_of(piece).file();
        period.contains(&piece.time_us) && self.path().is_none_or(|path| path == file)
    }

    /// Returns the only file to print. `None`: both streams.
    fn path(&self) -> Option<&str> {
        match (&self.file, self.stderr, self.stdout) {
            (Some(path), _, _) => Some(path),
            (None, true, _) => Some(STDERR),
            (None, false, true) => Some(STDOUT),
            (None, false, false) => None,
        }
    }
}

/// Finds the task and prints its output.
///
/// # Errors
/// Fails if the master or the agent does not answer, or the task or the file does not exist.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let framework = args.framework.as_deref();
        let mut tasks = find_all(&client, framework, true).await?;
        let others = remove_namesakes(&client, &args.task, &mut tasks).await?;
        let named = |TaskSummary { task, .. }: &TaskSummary| {
            !others.contains(&task.role)
                && (has_name(task, &args.task) || task.task_id.as_str().starts_with(&args.task))
        };
        if !tasks.iter().any(|one| named(one) || is_called(&one.task, &args.task))
            && let Some(run) = run::find(&client, &args.task, &tasks).await?
        {
            return Box::pin(of_all(
                &client,
                Some(run.as_str()),
                &args.task,
                |_| true,
                &args.reading,
            ))
            .await;
        }
        if args.all {
            return of_all(&client, framework, &args.task, named, &args.reading).await;
        }
        let found = meant(&args.task, &tasks)?;
        print(Follower::new(&client, found), &args.reading, emit).await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns whether an output exists but cannot be read. Agents report a refusal like an error of the operating system.
pub(crate) fn is_inaccessible(error: &anyhow::Error) -> bool {
    error.is::<NoTimes>()
        || error.downcast_ref::<client::Error>().is_some_and(|it| {
            it.is_denied()
                || matches!(it.kind(), client::ErrorKind::File(api::agent::FileError::Failed(_)))
        })
}

/// Finds a task by its id, or the beginning of its id. Of several tasks with this name, returns the
/// newest.
fn meant<'a>(text: &str, tasks: &'a [TaskSummary]) -> Result<&'a TaskSummary> {
    let found = ids::find("task", text, tasks, |one| one.task.task_id.as_str());
    // Frameworks can use the same task ids.
    let is_named =
        |one: &&TaskSummary| one.task.task_id.as_str() == text || is_called(&one.task, text);
    let named = tasks.iter().filter(is_named);
    found.or_else(|error| {
        let is_only = named.clone().count() == 1;
        let last = named.max_by_key(|one| began(one)).ok_or(error)?;
        if !is_only {
            output::note(&format!(
                "tepui: several tasks are called {text}: this is the newest, {}. --all shows all of them",
                last.task.task_id
            ));
        }
        Ok(last)
    })
}

/// Prints the output of a task, or the file that the options select. When following, continues until the task
/// ends.
pub(crate) async fn print(
    file: Follower,
    reading: &Reading,
    write: impl Fn(Stream, &[u8]) -> Result<()>,
) -> Result<()> {
    if reading.uses_times() {
        match Box::pin(timed::open(file.clone(), reading, reading.follow)).await? {
            Opened::Timed(timed) => return Box::pin(timed.print(write)).await,
            Opened::NotStarted if reading.compose.is_some() => return Ok(()),
            Opened::NotStarted => {
                let task = file.sandbox()?.task_id;
                output::note(&format!("tepui: {task} has no output: its program has not started"));
                return Ok(());
            }
            Opened::Untimed(why) if reading.has_period() => {
                let error = anyhow::Error::new(why);
                return Err(error.context("--since and --until select nothing, so leave them out"));
            }
            Opened::Untimed(why) => output::note(&format!("tepui: {why}")),
        }
    }
    let out = |bytes: &[u8]| write(Stream::Stdout, bytes);
    let err = |bytes: &[u8]| write(Stream::Stderr, bytes);
    if let Some(path) = reading.path() {
        return print_file(file, path, reading, out).await;
    }
    let errors = file.clone().without_notes();
    if reading.follow {
        let out = print_file(file, STDOUT, reading, out);
        return tokio::try_join!(out, print_file(errors, STDERR, reading, err)).map(|_| ());
    }
    print_file(file, STDOUT, reading, out).await?;
    print_file(errors, STDERR, reading, err).await
}

async fn print_file(
    mut file: Follower,
    path: &str,
    reading: &Reading,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let size = async |sandbox: &Sandbox| -> client::Result<u64> {
        Ok(sandbox.read(path, 0, 0).await?.size)
    };
    let size = match reading.follow {
        true => file.read(size).await,
        false => size(&file.sandbox()?).await,
    };
    let size = match size {
        Ok(size) => size,
        // A task that has just started may not have the file yet.
        Err(_) if reading.follow && reading.file.is_none() => 0,
        Err(error) => return Err(explain(&file.sandbox()?, path, error.into()).await),
    };
    let mut offset = match reading.lines {
        Some(lines) => start_of_last(&file.sandbox()?, path, size, lines).await?,
        None => 0,
    };
    let _queue = output::Queue::begin();
    loop {
        let next = async |sandbox: &Sandbox| sandbox.next(path, offset).await;
        let next = match reading.follow {
            true => file.read(next).await?,
            false => next(&file.sandbox()?).await?,
        };
        match next {
            Part::Bytes(bytes, at) => {
                if at > offset {
                    file.sandbox()?.missed(path, offset, at);
                    output::record_gap();
                }
                offset = at + bytes.len() as u64;
                write(&bytes)?;
                output::written(Stream::Stdout).await?;
                output::written(Stream::Stderr).await?;
            }
            Part::End => return Ok(()),
            _ if reading.follow => tokio::time::sleep(LOOK).await,
            _ => return Ok(()),
        }
    }
}

/// Returns the offset of the last `lines` lines in the first `size` bytes of a file.
async fn start_of_last(sandbox: &Sandbox, path: &str, size: u64, lines: u64) -> Result<u64> {
    let (mut end, mut counted, mut last_byte) = (size, 0, true);
    while end > 0 {
        let start = end.saturating_sub(u64::from(BLOCK.min(READ_MAX)));
        let (begins, block) = block(sandbox, path, start, end).await?;
        for (index, byte) in block.iter().enumerate().rev() {
            // The newline at the very end does not begin another line.
            counted += u64::from(*byte == b'\n' && !last_byte);
            if (*byte == b'\n' && !last_byte && counted >= lines) || lines == 0 {
                return Ok(begins + index as u64 + 1);
            }
            last_byte = false;
        }
        if block.is_empty() || begins > start {
            break; // earlier output was deleted, and reading from the start reports that
        }
        end = start;
    }
    Ok(0)
}

/// Reads a range of a file, and returns its offset: earlier parts may be deleted. Needs several
/// requests if the output is in several files.
async fn block(
    sandbox: &Sandbox,
    path: &str,
    start: u64,
    end: u64,
) -> client::Result<(u64, Vec<u8>)> {
    let (mut begins, mut block) = (start, Vec::new());
    loop {
        let at = begins + block.len() as u64;
        if at >= end {
            return Ok((begins, block));
        }
        let chunk = sandbox.read(path, at, (end - at) as u32).await?;
        if chunk.offset > at {
            (begins, block) = (chunk.offset, Vec::new());
        }
        if chunk.data.is_empty() || chunk.offset >= end {
            return Ok((begins, block));
        }
        block.extend(chunk.data);
    }
}

/// Explains a missing file by listing those that exist.
async fn explain(sandbox: &Sandbox, path: &str, error: anyhow::Error) -> anyhow::Error {
    let task = &sandbox.task_id;
    let files = sandbox.files().await.unwrap_or_default();
    match files.is_empty() {
        true => error.context(format!("could not read {path} of {task}")),
        false => anyhow!(
            "there is no {path} in the sandbox of {task}, which contains {}",
            files.join(", ")
        ),
    }
}
