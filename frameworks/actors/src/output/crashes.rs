//! Delays the end of a host whose actor aborts, faults or calls `exit`. The last output explains such an end, and would
//! be lost in the pipes unless other threads have time to read and forward it.

#![expect(unsafe_code, reason = "handlers of signals and exits can only be set with unsafe code")]

use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, raise, sigaction};

/// Time for the other threads.
const DELAY: Duration = Duration::from_millis(300);
const SIGNALS: [Signal; 3] = [Signal::SIGABRT, Signal::SIGSEGV, Signal::SIGBUS];

/// The actions of [`SIGNALS`] that were replaced.
static REPLACED: [OnceLock<SigAction>; 3] = [const { OnceLock::new() }; 3];
/// Id of the process whose end is delayed, which excludes its forks. 0: none.
static DELAYED: AtomicU32 = AtomicU32::new(0);

pub(super) fn delay_exits() -> io::Result<()> {
    DELAYED.store(std::process::id(), Ordering::SeqCst);
    let action =
        SigAction::new(SigHandler::Handler(on_signal), SaFlags::SA_ONSTACK, SigSet::empty());
    for (signal, replaced) in SIGNALS.into_iter().zip(&REPLACED) {
        // SAFETY: the handler only reads atomics, and makes system calls that are safe in signal handlers.
        let previous = unsafe { sigaction(signal, &action) }?;
        replaced.get_or_init(|| previous);
    }
    // SAFETY: the function uses no data that an exit destroys.
    match unsafe { nix::libc::atexit(delay) } {
        0 => Ok(()),
        _ => Err(io::ErrorKind::OutOfMemory.into()),
    }
}

/// Lets the process end at once.
pub(super) fn allow_exit() {
    DELAYED.store(0, Ordering::SeqCst);
}

extern "C" fn delay() {
    if DELAYED.load(Ordering::SeqCst) == std::process::id() {
        std::thread::sleep(DELAY);
    }
}

/// Waits, and leaves the signal to its previous action. A fault recurs by itself when this handler returns.
extern "C" fn on_signal(number: c_int) {
    delay();
    for (signal, replaced) in SIGNALS.into_iter().zip(&REPLACED) {
        if let Some(replaced) = replaced.get().filter(|_| signal as c_int == number) {
            // SAFETY: the process has had this action before.
            let _ = unsafe { sigaction(signal, replaced) };
        }
    }
    if number == Signal::SIGABRT as c_int {
        let _ = raise(Signal::SIGABRT); // cannot fail for a valid signal
    }
}
