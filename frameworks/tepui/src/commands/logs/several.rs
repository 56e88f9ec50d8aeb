//! Prints the output of several tasks: one after the other, or as lines with a prefix.

use std::cell::RefCell;
use std::collections::HashMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::master::TaskSummary;
use client::Follower;
use futures_util::future::join_all;
use libproc::env::Instant;
use small_code::{SortIndirect as _, SortedSet};
use tokio::task::JoinSet;
use types::TaskId;

use super::timed::{self, Opened, Timed};
use super::{Reading, is_inaccessible, print};
use crate::client::{Client, MASTER_LOST};
use crate::commands::kill::{began, find_all, full_name};
use crate::output;
use crate::output::Stream;
use crate::run::printer::{Marked, emit};

/// Interval at which the master is asked for new tasks.
const NEW_TASKS: Duration = Duration::from_secs(1);

/// Prints the output of all matching tasks. When following, also prints that of tasks that start later.
///
/// # Errors
/// Fails if no task matches, or the master does not answer.
pub(crate) async fn of_all(
    client: &Client,
    framework: Option<&str>,
    called: &str,
    is_meant: impl Fn(&TaskSummary) -> bool,
    reading: &Reading,
) -> Result<ExitCode> {
    let mut tasks = find_all(client, framework, true).await?;
    tasks.retain(&is_meant);
    tasks.sort_indirect_by_key(began);
    if tasks.is_empty() {
        bail!(
            "no task of {called} has started yet, or all have ended too long ago: see `tepui ps --all`"
        );
    }
    let mut all = Several::new(client, reading, &tasks);
    let mut timed = match reading.uses_times() {
        true => Box::pin(all.print_by_time(&tasks)).await?,
        false => HashMap::new(),
    };
    if reading.follow {
        let (mut known, mut followers) = (SortedSet::new(), JoinSet::new());
        let mut search = Search::default();
        let (mut found, mut reading) = (tasks, reading.clone());
        loop {
            for task in found.iter().filter(|task| is_meant(task)) {
                if known.insert(task.task.task_id.clone()) {
                    let lines = all.prefixed(task, known.len() - 1, &reading);
                    followers.spawn_local(lines.print(timed.remove(&task.task.task_id)));
                }
            }
            reading.lines = None; // all lines of later tasks are new
            tokio::select! {
                Some(followed) = followers.join_next() => {
                    match followed.context("reading failed")? {
                        Err(error) if is_inaccessible(&error) && followers.is_empty() => return Err(error),
                        followed => all.report(followed)?,
                    }
                }
                () = tokio::time::sleep(NEW_TASKS) => {}
            }
            if followers.is_empty() && !reading.follows() {
                return Ok(all.code);
            }
            found = search.tasks(client, framework).await?;
        }
    }
    for task in tasks.iter().filter(|_| !reading.uses_times()) {
        reading.print_heading(&shown_name(task))?;
        all.report(print(Follower::new(client, task), reading, emit).await)?;
    }
    Ok(all.code)
}

/// Returns the id of a task, followed by the name that its entity has given it.
fn shown_name(TaskSummary { task, .. }: &TaskSummary) -> String {
    match full_name(task)[task.name.len()..].strip_prefix('/') {
        Some(name) => format!("{} ({})", task.task_id, name.escape_debug()),
        None => task.task_id.to_string(),
    }
}

/// The state of a command that prints several tasks.
struct Several<'a> {
    client: &'a Client,
    reading: &'a Reading,
    /// Width of the longest name of an instance of Compose, in characters.
    width: usize,
    code: ExitCode,
}

impl<'a> Several<'a> {
    fn new(client: &'a Client, reading: &'a Reading, tasks: &[TaskSummary]) -> Several<'a> {
        let names = tasks.iter().filter_map(|task| Some(reading.compose?(task)));
        let width = names.map(|name| name.chars().count()).max().unwrap_or(0);
        Several { client, reading, width, code: ExitCode::SUCCESS }
    }

    /// Prints the error of one task, which must not hide the others.
    fn report(&mut self, printed: Result<()>) -> Result<()> {
        if printed.as_ref().is_err_and(is_inaccessible) {
            self.code = ExitCode::FAILURE;
        }
        printed.or_else(output::note_error)
    }

    /// Returns a printer for the lines of a task. `number` selects its colour.
    fn prefixed(&self, task: &TaskSummary, number: usize, reading: &Reading) -> Prefixed {
        let name = match reading.compose {
            Some(name_of) => format!("{:1$}  ", name_of(task), self.width),
            None => shown_name(task),
        };
        let marked = || match reading.no_log_prefix {
            true => RefCell::default(),
            false => RefCell::new(Marked::new(&name, number, !reading.no_color)),
        };
        let file = Follower::new(self.client, task);
        Prefixed { file, reading: reading.clone(), streams: [marked(), marked()] }
    }

    /// Prints the existing lines of tasks, the oldest first. Returns the readers of those that have times.
    async fn print_by_time(
        &mut self,
        tasks: &[TaskSummary],
    ) -> Result<HashMap<TaskId, Box<Timed>>> {
        let open = |task| timed::open(Follower::new(self.client, task), self.reading, false);
        let mut readers = Vec::new();
        for (number, opened) in join_all(tasks.iter().map(open)).await.into_iter().enumerate() {
            let (task, reading) = (&tasks[number], self.reading);
            let lines = self.prefixed(task, number, reading);
            match opened {
                Ok(Opened::Timed(timed)) => readers.push((task, lines, timed)),
                _ if reading.follow => {} // it is opened again when it is followed
                Ok(Opened::NotStarted) => {}
                Ok(Opened::Untimed(_)) => self.report(lines.print(None).await)?,
                Err(error) => self.report(Err(error))?,
            }
        }
        let mut printed = HashMap::new();
        let mut times = Vec::new();
        loop {
            // `times` has the time of the next line of the first readers.
            while let Some((task, _, timed)) = readers.get_mut(times.len()) {
                let task_id = &task.task.task_id;
                match timed.next_time().await {
                    Ok(Some(time_us)) => times.push(time_us),
                    ended => {
                        printed.insert(task_id.clone(), readers.remove(times.len()).2);
                        self.report(ended.map(drop))?;
                    }
                }
            }
            let Some(oldest) = (0..times.len()).min_by_key(|index| times[*index]) else {
                return Ok(printed);
            };
            times.remove(oldest);
            let (task, lines, mut timed) = readers.remove(oldest);
            timed.print_line(|stream, bytes| lines.write(stream, bytes))?;
            readers.push((task, lines, timed));
        }
    }
}

/// Prints whole lines of a task, after its prefix.
struct Prefixed {
    file: Follower,
    reading: Reading,
    streams: [RefCell<Marked>; 2],
}

impl Prefixed {
    /// Prints the output of the task, or continues with its reader.
    async fn print(self, timed: Option<Box<Timed>>) -> Result<()> {
        let write = |stream, bytes: &[u8]| self.write(stream, bytes);
        let printed = match timed {
            Some(timed) => timed.print(write).await,
            None => print(self.file.clone(), &self.reading, write).await,
        };
        let finish =
            |stream| self.emit(stream, &self.streams[stream as usize].borrow_mut().finish());
        printed.and(finish(Stream::Stdout)).and(finish(Stream::Stderr))
    }

    fn write(&self, stream: Stream, bytes: &[u8]) -> Result<()> {
        self.emit(stream, &self.streams[stream as usize].borrow_mut().write(bytes))
    }

    fn emit(&self, stream: Stream, lines: &[u8]) -> Result<()> {
        emit(if self.reading.compose.is_some() { Stream::Stdout } else { stream }, lines)
    }
}

/// Repeated requests for tasks, which tolerate a restart of the master.
#[derive(Default)]
struct Search {
    /// `None` while the master answers.
    silent_since: Option<Instant>,
}

impl Search {
    /// Returns the tasks of a framework or of all. Returns none while the master does not answer.
    ///
    /// # Errors
    /// Fails if the master does not answer for [`MASTER_LOST`].
    async fn tasks(
        &mut self,
        client: &Client,
        framework: Option<&str>,
    ) -> Result<Vec<TaskSummary>> {
        let error = match find_all(client, framework, true).await {
            Ok(tasks) => {
                self.silent_since = None;
                return Ok(tasks);
            }
            Err(error) => error,
        };
        match self.silent_since {
            _ if error.downcast_ref().is_some_and(client::Error::is_denied) => return Err(error),
            None => output::note(&format!("tepui: {error:#}; trying again")),
            Some(since) if since.elapsed() > MASTER_LOST => return Err(error),
            Some(_) => {}
        }
        self.silent_since.get_or_insert_with(Instant::now);
        Ok(Vec::new())
    }
}
