//! Reads the output of a task in the order of its times.

use std::fmt;
use std::ops::Range;

use anyhow::Result;
use api::agent::{FileError, READ_MAX};
use client::{ErrorKind, Follower, Sandbox};
use containers::{OUTPUT_TIMES, OutputPiece};
use types::{Task, TaskId, TaskState};

use super::lines::{Lines, range_of, stream_of};
use super::{BLOCK, LOOK, Reading, block};
use crate::output;
use crate::output::Stream;

/// Bytes at the end of the times in which the last lines are searched first: about a hundred records.
const TAIL_BYTES: u64 = 4 << 10;
/// Length in bytes that no valid record reaches.
const RECORD_MAX: usize = 128;

/// The output of this task has no times.
#[derive(Debug)]
pub(super) struct NoTimes(pub(super) TaskId);

impl fmt::Display for NoTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the output of {} has no times, because an earlier release or a framework's own executor started it",
            self.0
        )
    }
}

impl std::error::Error for NoTimes {}

/// The result of opening the times of a task.
pub(super) enum Opened {
    Timed(Box<Timed>),
    /// The program has not run, so it has no output.
    NotStarted,
    Untimed(NoTimes),
}

/// A reader of the lines of a task.
pub(super) struct Timed {
    file: Follower,
    reading: Reading,
    /// Offset of the next record in the times.
    at: u64,
    /// Size of the times when they were opened. `None`: new output is followed.
    end: Option<u64>,
    lines: Lines,
    /// True if the last batch had a gap, so that a long one is reported once.
    is_in_gap: bool,
}

/// Consecutive records, of which the selected ones are read.
struct Batch {
    pieces: Vec<(OutputPiece, Vec<u8>)>,
    /// Offset of the record after them.
    next: u64,
    /// True if rotation has deleted records, or output that they refer to.
    has_gap: bool,
    /// True if the task has ended.
    ended: bool,
}

/// Opens the output of a task at the first line to print. `waits`: waits until the program has started.
///
/// # Errors
/// Fails if the agent does not answer, or refuses.
pub(super) async fn open(mut file: Follower, reading: &Reading, waits: bool) -> Result<Opened> {
    let size = async |sandbox: &Sandbox| match sandbox.read(OUTPUT_TIMES, 0, 0).await {
        Err(error) if error.kind() == &ErrorKind::File(FileError::NotFound) => Ok(None),
        read => read.map(|chunk| Some(chunk.size)),
    };
    let mut has_run = false;
    let size = loop {
        if let Some(size) = ask(&mut file, waits, size).await? {
            break size;
        }
        let Sandbox { client, framework_id, task_id, .. } = file.sandbox()?;
        if has_run {
            return Ok(Opened::Untimed(NoTimes(task_id)));
        }
        // The times are created before the program starts, which may have happened just now.
        let task = client.task(&framework_id, &task_id).await?.map(|found| found.task);
        has_run = task.as_ref().is_none_or(has_started);
        if !has_run {
            if !waits || !reading.follows() || task.is_some_and(|task| task.state.is_terminal()) {
                return Ok(Opened::NotStarted);
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    let (reading, lines) = (reading.clone(), Lines::default());
    let mut timed =
        Box::new(Timed { file, reading, at: 0, end: Some(size), lines, is_in_gap: false });
    if let Some(count) = timed.reading.lines.filter(|count| *count < u64::MAX) {
        timed.read_last(count as usize, size).await?;
    }
    Ok(Opened::Timed(timed))
}

fn has_started(task: &Task) -> bool {
    let runs = |state| matches!(state, TaskState::Running | TaskState::Finished);
    let mut statuses = task.statuses.iter();
    runs(task.state) || statuses.any(|it| runs(it.state) || it.exit_code.or(it.signal).is_some())
}

/// Calls `read`. `repeats`: repeats it while the agent restarts.
async fn ask<T>(
    file: &mut Follower,
    repeats: bool,
    read: impl AsyncFn(&Sandbox) -> client::Result<T>,
) -> client::Result<T> {
    match repeats {
        true => file.read(read).await,
        false => read(&file.sandbox()?).await,
    }
}

impl Timed {
    /// Returns the time of the next line. `None`: all lines that existed when it was opened are printed.
    pub(super) async fn next_time(&mut self) -> Result<Option<u64>> {
        while self.lines.complete.is_empty() && self.read().await? {}
        Ok(self.lines.complete.front().map(|line| line.time_us))
    }

    /// Prints the next line that has been read.
    pub(super) fn print_line(&mut self, write: impl Fn(Stream, &[u8]) -> Result<()>) -> Result<()> {
        let Some(line) = self.lines.complete.pop_front() else { return Ok(()) };
        let stream = if self.reading.stderr { Stream::Stdout } else { line.stream };
        match self.reading.timestamps {
            true => write(stream, &line.with_time()),
            false => write(stream, &line.text),
        }
    }

    /// Prints all remaining lines. When following, continues until the task ends.
    pub(super) async fn print(mut self, write: impl Fn(Stream, &[u8]) -> Result<()>) -> Result<()> {
        if self.reading.follow {
            self.end = None;
        }
        while self.next_time().await?.is_some() {
            self.print_line(&write)?;
        }
        Ok(())
    }

    /// Reads the last `count` lines, from growing parts of the `size` bytes of times.
    async fn read_last(&mut self, count: usize, size: u64) -> Result<()> {
        let mut length = TAIL_BYTES;
        loop {
            (self.at, self.lines) = (size.saturating_sub(length), Lines::default());
            let mut has_more = true;
            while has_more {
                has_more = self.read().await?;
                let surplus = self.lines.complete.len().saturating_sub(count);
                self.lines.complete.drain(..surplus);
            }
            if self.lines.complete.len() == count || length >= size {
                return Ok(());
            }
            length = length.saturating_mul(8);
        }
    }

    /// Reads more lines, or waits for them. Returns false at the end.
    async fn read(&mut self) -> Result<bool> {
        let Timed { file, reading, at, end, lines, is_in_gap } = self;
        let records = *at..end.unwrap_or(u64::MAX);
        if !records.is_empty() {
            let (begun, follows) = (lines.begun(), reading.follows());
            let read = async |it: &Sandbox| batch(it, records.clone(), reading, begun).await;
            let Batch { pieces, next, has_gap, ended } = ask(file, follows, read).await?;
            // The search for the last lines reads more than it prints.
            let is_printed = reading.lines.is_none() || end.is_none();
            if !std::mem::replace(is_in_gap, has_gap) && has_gap && is_printed {
                let task = file.sandbox()?.task_id;
                output::note(&format!("tepui: earlier output of {task} has already been deleted"));
                output::record_gap();
            }
            pieces.iter().for_each(|(piece, bytes)| lines.add(piece, bytes));
            if next > *at {
                *at = next;
                return Ok(true);
            }
            if end.is_none() && follows && !ended {
                tokio::time::sleep(LOOK).await;
                return Ok(true);
            }
        }
        if end.is_none() || !reading.follow {
            lines.finish();
        }
        Ok(false)
    }
}

/// Reads the first of these records, with about [`READ_MAX`] bytes of output. `begun`: see [`Lines::begun`].
async fn batch(
    sandbox: &Sandbox,
    records: Range<u64>,
    reading: &Reading,
    mut begun: [bool; 2],
) -> client::Result<Batch> {
    let length = (records.end - records.start).min(BLOCK.into()) as u32;
    let chunk = sandbox.read(OUTPUT_TIMES, records.start, length).await?;
    let mut has_gap = chunk.offset > records.start;
    let (mut selected, mut bytes, mut next) = (Vec::new(), 0, chunk.offset);
    for record in chunk.data.split_inclusive(|byte| *byte == b'\n') {
        let whole = record.strip_suffix(b"\n");
        if bytes >= u64::from(READ_MAX) || whole.is_none() && record.len() < RECORD_MAX {
            break;
        }
        next += record.len() as u64;
        if let Some(piece) = whole.and_then(OutputPiece::parse).filter(|it| reading.selects(it)) {
            let was_begun = std::mem::replace(&mut begun[stream_of(&piece) as usize], true);
            let range = range_of(&piece, !was_begun);
            bytes += range.end - range.start;
            selected.push((piece, range));
        }
    }
    let (mut pieces, mut blocks) = (Vec::new(), [Block::default(), Block::default()]);
    for (index, (piece, range)) in selected.iter().enumerate() {
        let stream = stream_of(piece);
        let known = &mut blocks[stream as usize];
        if range.start < known.covers.start || range.end > known.covers.end {
            // One request serves the following pieces, too.
            let last = selected[index..].iter().rfind(|(other, _)| stream_of(other) == stream);
            let end = last.map_or(0, |(_, last)| last.end).min(range.start + u64::from(READ_MAX));
            *known = Block::read(sandbox, stream, range.start..end.max(range.end)).await?;
        }
        has_gap |= known.offset > range.start;
        pieces.push((*piece, known.part(range).to_vec()));
    }
    Ok(Batch { pieces, next, has_gap, ended: chunk.ended })
}

/// A part of a log.
#[derive(Default)]
struct Block {
    /// Offsets that need not be read again.
    covers: Range<u64>,
    /// Offset of `data`. Earlier output was deleted.
    offset: u64,
    data: Vec<u8>,
}

impl Block {
    async fn read(sandbox: &Sandbox, stream: Stream, range: Range<u64>) -> client::Result<Block> {
        let (offset, data) = block(sandbox, stream.file(), range.start, range.end).await?;
        Ok(Block { covers: range.start..range.end.max(offset), offset, data })
    }

    /// Returns those bytes of a range that exist.
    fn part(&self, range: &Range<u64>) -> &[u8] {
        let index = |at: u64| at.saturating_sub(self.offset).min(self.data.len() as u64) as usize;
        &self.data[index(range.start)..index(range.end)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_output_is_left_out() {
        let block = Block { covers: 0..20, offset: 10, data: b"abcde".to_vec() };
        let parts = [2..8, 8..12, 12..14, 14..20].map(|range| block.part(&range));
        assert_eq!(parts, [&b""[..], b"ab", b"cd", b"e"]);
    }
}
