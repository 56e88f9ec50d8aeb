//! Pipes between a program and its log files.
//!
//! The process that has started the program appends their content to the files. It survives the agent, and only waits
//! for a [marked reader](reader). With pipes, output gets its times, and a program that opens `/dev/stdout` again does
//! not truncate its log.

mod log;
mod reader;

use std::{
    fs::{self, File, Permissions},
    io::{self, PipeWriter},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::fs::{FileTypeExt as _, OpenOptionsExt as _, PermissionsExt as _},
    },
    path::Path,
    process::Command,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::{
        signal::{SigSet, SigmaskHow},
        stat::Mode,
    },
    unistd::mkfifo,
};
use rustix::{
    buffer::spare_capacity,
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};

use self::log::path_of;
pub use self::log::{LOG_START, OUTPUT_TIMES, OutputLog, OutputPiece, has_lost_output};
pub use self::reader::{reader_of, set_reader};
use crate::ProcessPlacement;

/// Maximum time to wait for the output of background processes after a program has ended.
const REST_MAX: Duration = Duration::from_millis(100);
/// Interval at which the position of a slow reader is checked.
const READER_POLL: Duration = Duration::from_millis(10);
/// Size of the buffer in bytes: that of a pipe.
const BUFFER_BYTES: usize = 64 << 10;
/// Number of reads that empty the largest pipe that a program can request, of 1 MiB.
const LAST_READS: usize = 16;
/// Size of the stack of the thread in bytes. The buffer is on the heap.
const STACK_BYTES: usize = 128 << 10;
/// Extension of the names of pipes.
const EXTENSION: &str = "pipe";

/// The pipes to which a program writes, and the log files for their content.
#[derive(Debug, Default)]
pub struct OutputPipes {
    open: Vec<(File, OutputLog)>,
    /// Empty between two reads, and only allocated for the first one.
    buffer: Vec<u8>,
}

impl OutputPipes {
    /// Replaces the log files of a task by pipes, and records the times of its output. The pipes are closed
    /// when the program has ended and `command` has been dropped.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub fn of_task(
        command: &mut Command,
        stdout: impl AsFd,
        stderr: impl AsFd,
    ) -> io::Result<OutputPipes> {
        OutputPipes::new(command, OutputLog::timed(stdout, 1)?, OutputLog::timed(stderr, 2)?)
    }

    /// Like [`OutputPipes::of_task`], but records no times. For other programs, such as health checks.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub fn untimed(
        command: &mut Command,
        stdout: impl AsFd,
        stderr: impl AsFd,
    ) -> io::Result<OutputPipes> {
        OutputPipes::new(command, OutputLog::untimed(stdout, 1)?, OutputLog::untimed(stderr, 2)?)
    }

    fn new(command: &mut Command, stdout: OutputLog, stderr: OutputLog) -> io::Result<OutputPipes> {
        let mut pipes = OutputPipes::default();
        if stdout.is_file() {
            // The tasks of a group have a directory each, by which the agent recognizes their processes.
            let named = stdout.path().filter(|path| path.components().count() > 1);
            let named = named.and_then(|path| pipe_beside(&path).ok());
            let (from, to) = named.map_or_else(unnamed_pipe, Ok)?;
            command.stdout(to);
            pipes.open.push((from, stdout));
        }
        if stderr.is_file() {
            let (from, to) = unnamed_pipe()?;
            command.stderr(to);
            pipes.open.push((from, stderr));
        }
        for (pipe, _) in &pipes.open {
            // Programs open it again after they have switched to another user.
            pipe.set_permissions(Permissions::from_mode(0o622))?;
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        Ok(pipes)
    }

    /// Copies output until `event` is readable.
    pub fn copy_until(&mut self, event: impl AsFd) {
        loop {
            let held = Vec::from_iter(self.open.extract_if(.., |(_, log)| log.is_ahead()));
            let is_over = self.wait(Some(event.as_fd()), (!held.is_empty()).then_some(READER_POLL));
            if !is_over {
                self.copy_once();
            }
            self.open.extend(held);
            if is_over {
                return;
            }
        }
    }

    /// Copies the rest of the output of a program that has ended.
    pub fn finish(mut self) {
        let began = Instant::now();
        self.copy_once();
        while let (false, Some(left)) =
            (self.open.is_empty(), REST_MAX.checked_sub(began.elapsed()))
        {
            self.wait(None, Some(left));
            self.copy_once();
        }
        // The disk may have taken all that time.
        for _ in 0..LAST_READS {
            self.copy_once();
        }
    }

    /// Continues to copy on a thread.
    ///
    /// # Errors
    /// The system has no file descriptors or threads left.
    pub fn in_background(mut self) -> io::Result<OutputCopies> {
        let (ended, running) = io::pipe()?;
        let run = move || {
            self.copy_until(ended);
            self.finish();
        };
        // The thread inherits the mask: signals are for the main thread.
        let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let thread = thread::Builder::new().name("output".to_owned());
        let thread = thread.stack_size(STACK_BYTES).spawn(run);
        mask.thread_set_mask()?;
        Ok(OutputCopies { running, thread: thread? })
    }

    /// Waits for output, for `event` or for the timeout. Returns whether `event` is readable.
    fn wait(&self, event: Option<BorrowedFd<'_>>, timeout: Option<Duration>) -> bool {
        let all = event.into_iter().chain(self.open.iter().map(|(pipe, _)| pipe.as_fd()));
        let mut all = Vec::from_iter(all.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN)));
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let _ = poll(&mut all, timeout.as_ref()); // callers repeat it after an interruption
        event.is_some() && !all[0].revents().is_empty()
    }

    /// Reads each pipe once without blocking, and drops those that are closed.
    fn copy_once(&mut self) {
        let buffer = &mut self.buffer;
        self.open.retain_mut(|(pipe, log)| {
            buffer.clear();
            buffer.reserve_exact(BUFFER_BYTES);
            match rustix::io::read(&*pipe, spare_capacity(buffer)) {
                Ok(0) => false,
                Ok(_) => {
                    log.append(buffer);
                    true
                }
                Err(errno) => [Errno::AGAIN, Errno::INTR].contains(&errno),
            }
        });
    }
}

/// A thread that appends the output of a program to its log files.
#[derive(Debug)]
pub struct OutputCopies {
    /// Closed when the program has ended.
    running: PipeWriter,
    thread: JoinHandle<()>,
}

// A `JoinHandle` lacks these traits. Only `finish` uses it, which consumes the value.
impl std::panic::UnwindSafe for OutputCopies {}
impl std::panic::RefUnwindSafe for OutputCopies {}

impl OutputCopies {
    /// Copies [`OutputPipes::untimed`] in the background.
    ///
    /// # Errors
    /// The system has no file descriptors or threads left.
    pub fn start(
        command: &mut Command,
        _place: &ProcessPlacement,
        stdout: impl AsFd,
        stderr: impl AsFd,
    ) -> io::Result<OutputCopies> {
        OutputPipes::untimed(command, stdout, stderr)?.in_background()
    }

    /// Waits for the rest of the output of a program that has ended.
    pub fn finish(self) {
        // A forked process may have a copy of the pipe, so it is not enough to close it.
        let _ = rustix::io::write(&self.running, b".");
        let _ = self.thread.join(); // fails only after a panic
    }
}

/// Opens a pipe that had a name beside the log file. `/proc/PID/fd/1` still shows it.
fn pipe_beside(log: &Path) -> io::Result<(File, File)> {
    let path = log.with_extension(EXTENSION);
    let _ = fs::remove_file(&path); // left by a process that was killed
    mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
    // The task can replace the file meanwhile, but only harms itself with another pipe.
    let flags = OFlag::O_NONBLOCK | OFlag::O_NOFOLLOW;
    let opened = File::options().read(true).custom_flags(flags.bits()).open(&path);
    let _ = fs::remove_file(&path);
    let from = opened?;
    if !from.metadata()?.file_type().is_fifo() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let to = File::options().write(true).open(path_of(&from))?;
    Ok((from, to))
}

fn unnamed_pipe() -> io::Result<(File, File)> {
    let (from, to) = io::pipe()?;
    Ok((OwnedFd::from(from).into(), OwnedFd::from(to).into()))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};
    use std::process::Stdio;

    use super::*;

    /// Returns the log of a script. Its standard input stays open until the log has been read.
    fn log_of(script: &str) -> String {
        let mut stdout = tempfile::tempfile().unwrap();
        let null = File::options().write(true).open("/dev/null").unwrap();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]).stdin(Stdio::piped());
        let pipes = OutputPipes::of_task(&mut command, &stdout, &null).unwrap();
        let copies = pipes.in_background().unwrap();
        let mut program = command.spawn().unwrap();
        drop(command);
        let _input = program.stdin.take();
        assert!(program.wait().unwrap().success());
        copies.finish();
        let mut text = String::new();
        stdout.rewind().unwrap();
        stdout.read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn output_is_kept_when_a_program_opens_it_again() {
        assert_eq!(log_of("echo a; echo b > /dev/stdout; echo c"), "a\nb\nc\n");
    }

    #[test]
    fn background_process_does_not_delay_the_end() {
        let log = log_of("exec 3<&0; cat <&3 & seq 100000");
        assert_eq!(log.lines().count(), 100_000);
    }
}
