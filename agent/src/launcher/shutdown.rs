//! Ends the tasks that have outlived their agent, before the machine shuts down.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::net::sockopt::socket_peercred;
use rustix::process::{Signal, kill_process, test_kill_process};

use super::zygote::{KILLED_GRACE, SHUTDOWN_GRACE};
use super::zygote_socket;

/// Interval at which to check whether the zygotes have exited.
const POLL: Duration = Duration::from_millis(20);
/// Maximum time for a zygote to exit after its last deadline.
const EXIT: Duration = Duration::from_secs(5);

/// Ends all zygotes with a socket in the directory of a [`Survival`](super::Survival), and waits for them. Each task
/// gets its stop signal and its grace period. A running agent loses its zygote, and exits.
///
/// # Errors
/// The directory cannot be read, or a zygote does not exit.
pub fn end_all(directory: &Path) -> io::Result<()> {
    let sockets = match zygote_socket::connect_all(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()), // no agent has run
        sockets => sockets?,
    };
    let mut zygotes = Vec::new();
    for (_, socket) in sockets {
        let zygote = socket_peercred(&socket)?.pid;
        drop(socket); // otherwise the zygote would wait until its reports are read
        let _ = kill_process(zygote, Signal::TERM); // may have exited
        zygotes.push(zygote);
    }
    let until = Instant::now() + SHUTDOWN_GRACE + KILLED_GRACE + EXIT;
    while zygotes.iter().any(|zygote| test_kill_process(*zygote).is_ok()) {
        if Instant::now() >= until {
            return Err(ErrorKind::TimedOut.into());
        }
        sleep(POLL);
    }
    Ok(())
}
