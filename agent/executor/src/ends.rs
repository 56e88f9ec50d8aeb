//! The agent's side of the input and output of a process: a terminal or three pipes.
//!
//! Output is only read as fast as a reader consumes it. A process that writes faster is blocked, as
//! on a real terminal.

use std::fmt;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use api::session::{Stream, Window};
use bytes::Bytes;
use nix::fcntl::{FcntlArg, OFlag, OpenHow, ResolveFlag, fcntl, openat2};
use nix::unistd::{self, pipe2};
use rustix::pty::{OpenptFlags, grantpt, ioctl_tiocgptpeer, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::io::unix::AsyncFd;
use tokio::sync::{mpsc, watch};

/// Size of the read buffer in bytes.
const READ_BYTES: usize = 64 << 10;
/// Flags of a terminal. It does not become the controlling one of this program.
const TERMINAL: OpenptFlags =
    OpenptFlags::RDWR.union(OpenptFlags::NOCTTY).union(OpenptFlags::CLOEXEC);
/// Maximum number of chunks that are buffered for a reader.
pub const PIECES_MAX: usize = 4;

/// Output of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// Stream that the process wrote to.
    pub stream: Stream,
    /// Bytes as written.
    pub data: Bytes,
}

/// Input and output for a process that is about to start.
pub struct Ends {
    /// Used to write to the process.
    pub input: Arc<Input>,
    /// Used to read its output.
    pub output: Output,
    /// Passed to the process.
    pub far: ChildEnds,
}

/// File descriptors of the process. They stay open here until the process has inherited them.
#[derive(Debug)]
pub enum ChildEnds {
    /// Terminal, and its path.
    Terminal(OwnedFd, PathBuf),
    /// Pipes.
    Pipes {
        /// Standard input.
        stdin: OwnedFd,
        /// Standard output.
        stdout: OwnedFd,
        /// Standard error.
        stderr: OwnedFd,
    },
}

/// Earlier name of [`ChildEnds`].
pub use ChildEnds as Far;

impl Ends {
    /// Opens a terminal of this size, or three pipes if there is none.
    ///
    /// # Errors
    /// The system has no terminals or file descriptors left.
    pub fn open(terminal: Option<Window>) -> io::Result<Ends> {
        Ends::open_in(terminal, None)
    }

    /// [`open`](Ends::open) for a process in the container of another one. Its terminal belongs to the container if
    /// that has terminals, so that programs find its name.
    ///
    /// # Errors
    /// The system has no terminals or file descriptors left.
    pub fn open_in(terminal: Option<Window>, container: Option<u32>) -> io::Result<Ends> {
        match terminal {
            Some(window) => {
                let inside = container.and_then(|pid| terminal_in(pid).ok());
                Ends::terminal(window, inside.map_or_else(terminal_here, Ok)?)
            }
            None => Ends::pipes(),
        }
    }

    fn terminal(
        window: Window,
        (near, far, path): (OwnedFd, OwnedFd, PathBuf),
    ) -> io::Result<Ends> {
        set_size(&near, window)?;
        fcntl(&near, FcntlArg::F_SETFL(OFlag::O_RDWR | OFlag::O_NONBLOCK))?;
        let input = Input::new(near.try_clone()?, Some(near.try_clone()?))?;
        let output = Output { stdout: Some(watch_end(near)?), stderr: None };
        Ok(Ends { input, output, far: ChildEnds::Terminal(far, path) })
    }

    fn pipes() -> io::Result<Ends> {
        let pipe = || pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK);
        let ((stdin, input), (out, stdout), (err, stderr)) = (pipe()?, pipe()?, pipe()?);
        let input = Input::new(input, None)?;
        let output = Output { stdout: Some(watch_end(out)?), stderr: Some(watch_end(err)?) };
        Ok(Ends { input, output, far: ChildEnds::Pipes { stdin, stdout, stderr } })
    }
}

/// Opens a terminal of the machine. Returns both ends, and the path of the far one.
fn terminal_here() -> io::Result<(OwnedFd, OwnedFd, PathBuf)> {
    let near = openpt(TERMINAL)?;
    grantpt(&near)?;
    unlockpt(&near)?;
    let path = ptsname(&near, Vec::new())?;
    let path = path.to_string_lossy().into_owned(); // `/dev/pts/N`
    let no_own = OFlag::O_NOCTTY | OFlag::O_RDWR | OFlag::O_CLOEXEC;
    let far = nix::fcntl::open(path.as_str(), no_own, nix::sys::stat::Mode::empty())?;
    Ok((near, far, path.into()))
}

/// Opens a terminal of the container that a process is in. Tasks could replace its files, so links are resolved within
/// the container, and the far end is opened through the near one.
fn terminal_in(pid: u32) -> io::Result<(OwnedFd, OwnedFd, PathBuf)> {
    let root = File::open(format!("/proc/{pid}/root"))?;
    let flags = OFlag::O_NOCTTY | OFlag::O_RDWR | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK;
    let how = OpenHow::new()
        .flags(flags)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let near = openat2(&root, "dev/pts/ptmx", how)?;
    unlockpt(&near)?;
    let far = ioctl_tiocgptpeer(&near, TERMINAL)?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), far.as_raw_fd());
    Ok((near, far, path.into()))
}

/// Writes to the input of a process. Can be shared by several clients.
pub struct Input {
    /// Locked for one write at a time. `None`: the input was closed.
    end: tokio::sync::Mutex<Option<AsyncFd<OwnedFd>>>,
    terminal: Option<OwnedFd>,
    /// Set when the process has exited.
    closed: watch::Sender<bool>,
}

impl Input {
    fn new(end: OwnedFd, terminal: Option<OwnedFd>) -> io::Result<Arc<Input>> {
        Ok(Arc::new(Input {
            end: tokio::sync::Mutex::new(Some(watch_end(end)?)),
            terminal,
            closed: watch::Sender::new(false),
        }))
    }

    /// Writes all bytes, and waits as long as the process does not read. An empty write closes the
    /// input, except on a terminal, where clients send Ctrl-D.
    ///
    /// # Errors
    /// The process has closed its input or exited.
    pub async fn write(&self, data: &[u8]) -> io::Result<()> {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            written = self.write_all(data) => written,
            _ = closed.wait_for(|closed| *closed) => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    async fn write_all(&self, data: &[u8]) -> io::Result<()> {
        let mut end = self.end.lock().await;
        if data.is_empty() && self.terminal.is_none() {
            *end = None;
        }
        let mut rest = data;
        while !rest.is_empty() {
            let Some(end) = &*end else {
                return Err(io::ErrorKind::BrokenPipe.into());
            };
            let mut ready = end.writable().await?;
            let written = ready.try_io(|end| Ok(unistd::write(end.get_ref(), rest)?));
            match written {
                Ok(Err(error)) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(written) => rest = &rest[written?..],
                Err(_not_ready) => {}
            }
        }
        Ok(())
    }

    /// Changes the size of the terminal. No effect on pipes.
    pub fn resize(&self, window: Window) {
        if let Some(terminal) = &self.terminal {
            let _ = set_size(terminal, window); // the process has exited
        }
    }

    /// Ends pending writes, because the process has exited.
    pub fn close(&self) {
        self.closed.send_replace(true);
    }
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Input")
    }
}

/// Reads the output of a process.
pub struct Output {
    stdout: Option<AsyncFd<OwnedFd>>,
    stderr: Option<AsyncFd<OwnedFd>>,
}

impl Output {
    /// Returns the next chunk. `None`: all writers have closed the output.
    pub async fn next(&mut self) -> Option<Piece> {
        loop {
            let (stream, read) = match (&self.stdout, &self.stderr) {
                (None, None) => return None,
                (Some(out), None) => (Stream::Stdout, read(out).await),
                (None, Some(err)) => (Stream::Stderr, read(err).await),
                (Some(out), Some(err)) => tokio::select! {
                    read = read(out) => (Stream::Stdout, read),
                    read = read(err) => (Stream::Stderr, read),
                },
            };
            match (read, stream) {
                (Ok(data), stream) if !data.is_empty() => return Some(Piece { stream, data }),
                // A terminal that no process has open returns an error; a closed pipe returns no
                // bytes.
                (Ok(_) | Err(_), Stream::Stdout) => self.stdout = None,
                (Ok(_) | Err(_), Stream::Stderr) => self.stderr = None,
            }
        }
    }
}

/// Additional readers of a process's output.
#[derive(Debug, Clone, Default)]
pub struct Readers(Arc<Mutex<Option<Vec<mpsc::Sender<Piece>>>>>);

impl Readers {
    /// Creates an empty list, for a process that has just started.
    pub fn new() -> Readers {
        Readers(Arc::new(Mutex::new(Some(Vec::new()))))
    }

    /// Adds a reader. A reader that is too slow is disconnected, so that it cannot block the
    /// process.
    pub fn add(&self) -> mpsc::Receiver<Piece> {
        let (sender, receiver) = mpsc::channel(PIECES_MAX);
        // If the process has closed its output, the new stream ends at once.
        if let Some(readers) = self.lock().as_mut() {
            readers.push(sender);
        }
        receiver
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Vec<mpsc::Sender<Piece>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tell(&self, piece: &Piece) {
        if let Some(readers) = self.lock().as_mut() {
            readers.retain(|reader| reader.try_send(piece.clone()).is_ok());
        }
    }
}

/// Reads the output of a process and passes it to the returned receiver, which sets the pace, and
/// to `readers`. Stops when the receiver is dropped.
pub fn pump(mut output: Output, readers: Readers) -> mpsc::Receiver<Piece> {
    let (first, receiver) = mpsc::channel(PIECES_MAX);
    tokio::task::spawn_local(async move {
        while let Some(piece) = output.next().await {
            readers.tell(&piece);
            if first.send(piece).await.is_err() {
                break;
            }
        }
        readers.lock().take();
    });
    receiver
}

async fn read(end: &AsyncFd<OwnedFd>) -> io::Result<Bytes> {
    loop {
        let mut ready = end.readable().await?;
        let mut buffer = vec![0; READ_BYTES];
        match ready.try_io(|end| Ok(unistd::read(end.get_ref(), &mut buffer)?)) {
            Ok(Err(error)) if error.kind() == io::ErrorKind::Interrupted => {}
            Ok(length) => {
                buffer.truncate(length?);
                buffer.shrink_to_fit(); // most chunks are short, such as the echo of a key
                return Ok(buffer.into());
            }
            Err(_not_ready) => {}
        }
    }
}

fn set_size(terminal: &OwnedFd, window: Window) -> io::Result<()> {
    let size = Winsize { ws_row: window.rows, ws_col: window.columns, ws_xpixel: 0, ws_ypixel: 0 };
    Ok(tcsetwinsize(terminal, size)?)
}

/// Registers a file descriptor with the runtime.
#[expect(unsafe_code, reason = "tokio cannot know which types keep their descriptor open")]
fn watch_end(end: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped, and it stays in the
    // `AsyncFd` until then.
    Ok(unsafe { AsyncFd::register(end) }?)
}
