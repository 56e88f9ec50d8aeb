//! The init process passes signals on to the program, as that of Docker does. People reload servers with `kill -HUP 1`.

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use nix::unistd::Pid;

use crate::signals::signal_process;

/// Highest process id at which the program is looked for. Only hooks start before it.
const PROGRAM_ID_MAX: i32 = 1_000;

fn forwarded() -> SigSet {
    let mut signals = SigSet::all();
    signals.remove(Signal::SIGCHLD);
    signals
}

/// Makes the kernel keep signals for the calling process. It drops those for which a first process has no handler.
pub(crate) fn block_signals() {
    let _ = forwarded().thread_block(); // fails only for invalid arguments
}

/// Passes the blocked signals on until they cannot be read. Only for the first process of a process namespace.
pub(crate) fn forward_signals() {
    let Ok(signals) = SignalFd::new(&forwarded()) else { return };
    loop {
        match signals.read_signal() {
            // Senders outside of the container have the id 0. They reach the program directly.
            Ok(Some(signal)) if signal.ssi_pid != 0 => {
                // The program is no child of this process, but the oldest other one.
                let exists = |id: &i32| nix::sys::signal::kill(Pid::from_raw(*id), None).is_ok();
                if let Some(program) = (2..=PROGRAM_ID_MAX).find(exists) {
                    let _ = signal_process(program as u32, signal.ssi_signo as i32); // may have exited
                }
            }
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return,
        }
    }
}
