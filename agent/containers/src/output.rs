//! Output of programs in images.
//!
//! Such programs often open `/dev/stdout` or `/proc/self/fd/2` again. If that were a log file, opening it would remove
//! earlier output. So they write to pipes, as in other container engines, and threads of the process that started
//! them append the output to the files.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd, AsRawFd as _, OwnedFd},
        unix::fs::{FileTypeExt as _, OpenOptionsExt as _, PermissionsExt as _},
    },
    process::{Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::Duration,
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    sys::{signal::SigSet, stat::Mode},
    unistd::mkfifo,
};

use crate::ProcessPlacement;

/// Maximum time to write the rest of the output after a program has ended. Long, because disks can be slow.
const REST_MAX: Duration = Duration::from_secs(60);
/// Maximum time if background processes may still have the pipes open, because they do not end with the program.
const REST_MAX_SHARED: Duration = Duration::from_secs(1);
/// Size of the buffer of each thread in bytes: that of a pipe.
const BUFFER_BYTES: usize = 64 << 10;
/// Size of the stack of each thread in bytes. The buffer is on the heap.
const STACK_BYTES: usize = 128 << 10;
/// Extension of the names of pipes.
const EXTENSION: &str = "pipe";

/// Threads that append the output of a program to its log files.
#[derive(Debug)]
pub struct OutputCopies {
    /// Disconnected when the last thread has ended.
    threads: Receiver<()>,
    /// Maximum time to wait for them after the end of the program.
    rest_max: Duration,
}

impl OutputCopies {
    /// Replaces those outputs of a command by pipes that are files. They end when the program has ended and `command`
    /// has been dropped. `place` is the container of the command.
    ///
    /// # Errors
    /// The system has no file descriptors or threads left.
    pub fn start(
        command: &mut Command,
        place: &ProcessPlacement,
        stdout: impl AsFd,
        stderr: impl AsFd,
    ) -> io::Result<OutputCopies> {
        let (running, threads) = mpsc::channel();
        if let Some(pipe) = copy(stdout.as_fd().try_clone_to_owned()?, &running)? {
            command.stdout(pipe);
        }
        if let Some(pipe) = copy(stderr.as_fd().try_clone_to_owned()?, &running)? {
            command.stderr(pipe);
        }
        let rest_max = match place {
            ProcessPlacement::New(container) if container.namespaces.pid => REST_MAX,
            ProcessPlacement::New(_) | ProcessPlacement::Inside(_) | ProcessPlacement::Here => {
                REST_MAX_SHARED
            }
        };
        Ok(OutputCopies { threads, rest_max })
    }

    /// Waits for the rest of the output of a program that has ended.
    pub fn finish(self) {
        let _ = self.threads.recv_timeout(self.rest_max); // nothing is ever sent
    }
}

/// Returns a pipe whose content is appended to `log`. `None`: `log` is not a file, but a terminal or a pipe.
fn copy(log: OwnedFd, running: &Sender<()>) -> io::Result<Option<Stdio>> {
    let mut log = File::from(log);
    if !log.metadata()?.is_file() {
        return Ok(None);
    }
    let (mut from, to) = pipe_beside(&log).or_else(|_| unnamed_pipe())?;
    let running = running.clone();
    let run = move || {
        let _running = running;
        // Signals are for the process, whose main thread handles them.
        let _ = SigSet::all().thread_block();
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match from.read(&mut buffer) {
                Ok(0) => return,
                Ok(length) => {
                    // If the disk is full, output is lost but the program continues.
                    let _ = log.write_all(&buffer[..length]);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    };
    let thread = thread::Builder::new().name("output".to_owned());
    thread.stack_size(STACK_BYTES).spawn(run)?;
    Ok(Some(to.into()))
}

/// Opens a pipe that had a name beside the log file. `/proc/PID/fd/1` still shows it, so that the task of a process can
/// be recognized.
fn pipe_beside(log: &File) -> io::Result<(File, File)> {
    let path = fs::read_link(path_of(log))?.with_extension(EXTENSION);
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
    // Programs open it again after they have switched to another user.
    from.set_permissions(Permissions::from_mode(0o622))?;
    let to = File::options().write(true).open(path_of(&from))?;
    fcntl(&from, FcntlArg::F_SETFL(OFlag::O_RDONLY))?;
    Ok((from, to))
}

fn unnamed_pipe() -> io::Result<(File, File)> {
    let (from, to) = io::pipe()?;
    Ok((OwnedFd::from(from).into(), OwnedFd::from(to).into()))
}

/// Returns a path that leads to an open file, even if it has been removed.
fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use super::*;
    use crate::Container;

    #[test]
    fn output_is_kept_when_a_program_opens_it_again() {
        let mut stdout = tempfile::tempfile().unwrap();
        let null = File::options().write(true).open("/dev/null").unwrap();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "echo a; echo b > /dev/stdout; echo c"]);
        let mut container = Container::default();
        container.namespaces.pid = true;
        let place = ProcessPlacement::New(Box::new(container));
        let copies = OutputCopies::start(&mut command, &place, &stdout, &null).unwrap();
        let mut program = command.spawn().unwrap();
        drop(command);
        assert!(program.wait().unwrap().success());
        copies.finish();
        let mut text = String::new();
        stdout.rewind().unwrap();
        stdout.read_to_string(&mut text).unwrap();
        assert_eq!(text, "a\nb\nc\n");
    }
}
