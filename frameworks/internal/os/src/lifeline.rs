//! Detects that this program has to exit: by signals, or because its parent has exited.

use std::fs;
use std::io::{self, Read as _};
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// Time for an orderly exit after the parent has exited.
const ORDERLY_END: Duration = Duration::from_secs(10);

/// The signals that end this program.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None`: ignored, because `nohup` has started this program.
    hangup: Option<Signal>,
}

/// A signal that ends this program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asked {
    /// SIGINT, as sent by Ctrl-C.
    Interrupt,
    /// SIGTERM, as sent by `kill`.
    Terminate,
    /// SIGHUP: the terminal was closed.
    Hangup,
}

impl Asked {
    /// Returns the number of the signal.
    pub fn number(self) -> u8 {
        match self {
            Asked::Interrupt => 2,
            Asked::Terminate => 15,
            Asked::Hangup => 1,
        }
    }
}

impl Signals {
    /// Handles the signals from now on.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub fn take() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: match is_ignored(Asked::Hangup) {
                true => None,
                false => Some(signal(SignalKind::hangup())?),
            },
        })
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Asked {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => Asked::Interrupt,
            _ = self.terminate.recv() => Asked::Terminate,
            _ = hangup => Asked::Hangup,
        }
    }
}

/// Returns whether this program was started with a signal ignored.
fn is_ignored(signal: Asked) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal.number() - 1) & 1 == 1)
}

/// Reports when standard input closes, because the parent process has exited.
///
/// Exits this program if it does not exit by itself within [`ORDERLY_END`].
pub fn parent_gone() -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    let watch = move || {
        let mut ignored = [0; 64];
        while !matches!(io::stdin().read(&mut ignored), Ok(0) | Err(_)) {}
        let _ = sender.send(()); // the program is exiting already
        std::thread::sleep(ORDERLY_END);
        std::process::exit(1);
    };
    std::thread::Builder::new()
        .name("lifeline".to_owned())
        .spawn(watch)
        .expect("a starting program can create a thread");
    receiver
}
