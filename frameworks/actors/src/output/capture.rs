//! Replaces the standard output and error of a host by pipes. Their content still reaches the files of the task.

use std::fs::File;
use std::io::{self, PipeReader, Read as _, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use nix::unistd::{dup2_stderr, dup2_stdout};
use parking_lot::Mutex;

use super::{crashes, flushing, forwarding, turns};
use crate::panics::is_repetition;

/// Bytes of one read, which is the capacity of a pipe. Longer lines are split.
const READ: usize = 64 << 10;
/// Milliseconds after which a line is forwarded without its end, such as a progress bar.
const UNFINISHED_MS: u16 = 200;

/// Standard output and standard error.
static STREAMS: OnceLock<[Stream; 2]> = OnceLock::new();

struct Stream {
    pipe: PipeReader,
    /// The descriptor that the pipe has replaced.
    original: File,
    /// Locked from a read until its source is known, so that no turn ends in between.
    reading: Mutex<Reading>,
}

struct Reading {
    buffer: Vec<u8>,
    /// The beginning of a line.
    unfinished: Vec<u8>,
    /// The actor that has begun that line.
    source: String,
    since: Instant,
}

impl Stream {
    fn new(pipe: PipeReader, original: BorrowedFd<'_>) -> io::Result<Stream> {
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let (buffer, since) = (vec![0; READ], Instant::now());
        let reading =
            Mutex::new(Reading { buffer, unfinished: Vec::new(), source: String::new(), since });
        Ok(Stream { pipe, original: original.try_clone_to_owned()?.into(), reading })
    }

    fn read(&self, Reading { buffer, unfinished, source, since }: &mut Reading) {
        let Ok(count @ 1..) = (&self.pipe).read(buffer) else { return };
        let (bytes, current) = (&buffer[..count], turns::all_current());
        let _ = (&self.original).write_all(bytes); // a full disk must not end the host
        // With several threads, the same line can have other possible sources at each read.
        if !current.split(" or ").any(|actor| source.split(" or ").any(|it| it == actor)) {
            forwarding::push(source, &std::mem::take(unfinished));
        }
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        if end > 0 || unfinished.len() >= READ {
            unfinished.extend_from_slice(&bytes[..end]);
            forwarding::push(&current, &std::mem::take(unfinished));
        }
        if unfinished.is_empty() {
            *since = Instant::now();
        }
        unfinished.extend_from_slice(&bytes[end..]);
        *source = current;
    }
}

/// Captures the output and the default log of this process from now on.
pub(crate) fn start() -> io::Result<()> {
    let ((output, to_output), (errors, to_errors)) = (io::pipe()?, io::pipe()?);
    let streams =
        [Stream::new(output, io::stdout().as_fd())?, Stream::new(errors, io::stderr().as_fd())?];
    STREAMS.get_or_init(|| streams);
    std::thread::Builder::new().name("output".to_owned()).spawn(|| {
        loop {
            collect_within(UNFINISHED_MS);
            finish_lines(Duration::from_millis(UNFINISHED_MS.into()));
        }
    })?;
    // These ends stay open, so that `poll` still waits if the program replaces its descriptors.
    let ends = std::mem::ManuallyDrop::new((to_output, to_errors));
    dup2_stdout(&ends.0)?;
    dup2_stderr(&ends.1)?;
    default_log::redirect(log);
    flushing::start()?;
    crashes::delay_exits()
}

/// Restores the original descriptors, and passes the remaining output to them.
pub(crate) fn stop() {
    if let Some([output, errors]) = STREAMS.get() {
        crashes::allow_exit();
        // If this fails, output continues to pass through the pipes.
        let _ = (dup2_stdout(&output.original), dup2_stderr(&errors.original));
        collect();
    }
}

pub(super) fn is_active() -> bool {
    STREAMS.get().is_some()
}

/// Reads the output that has been written so far.
pub(super) fn collect() {
    collect_within(0);
}

/// Like [`collect`], including lines without an end.
pub(super) fn collect_all() {
    let _ = io::stdout().flush(); // only fails if the program has closed it
    collect();
    finish_lines(Duration::ZERO);
}

fn collect_within(milliseconds: u16) {
    let Some(streams) = STREAMS.get() else { return };
    let mut polled = streams.each_ref().map(|it| PollFd::new(it.pipe.as_fd(), PollFlags::POLLIN));
    let is_interrupted = poll(&mut polled, milliseconds).is_err();
    for (stream, polled) in streams.iter().zip(&polled) {
        let mut reading = stream.reading.lock();
        if is_interrupted || polled.any() == Some(true) {
            stream.read(&mut reading);
        }
    }
}

/// Forwards the unfinished lines that have this age.
fn finish_lines(age: Duration) {
    for stream in STREAMS.get().into_iter().flatten() {
        let mut reading = stream.reading.lock();
        if reading.since.elapsed() >= age {
            let line = std::mem::take(&mut reading.unfinished);
            forwarding::push(&reading.source, &line);
        }
    }
}

/// Writes an event of the log, whose actor is known even while others have their turn.
fn log(text: &[u8]) {
    let Some([_, errors]) = STREAMS.get() else { return };
    collect();
    let actor = turns::current();
    let prefix = actor.as_ref().map(|actor| format!("[{actor}] ")).unwrap_or_default();
    let _ = (&errors.original).write_all(&[prefix.as_bytes(), text].concat()); // a full disk must not end the host
    if !is_repetition(text) {
        forwarding::push(&actor.unwrap_or_default(), text);
    }
}
