//! Busy polling: after a read, a thread polls its sockets for a short time before it sleeps.
//!
//! Waking a sleeping thread takes tens of microseconds, longer than a fast network needs to deliver
//! the next message. Uses the real clock, but only to decide when to sleep. Not used in a
//! simulation.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::task::spawn_task;

/// Unsuccessful polling periods in a row after which the thread polls less often.
const MISSES: u32 = 4;
/// Maximum number of reads between two polling periods.
const SKIP_MAX: u32 = 256;
/// How long the result of a load check is valid.
const LOAD_CHECK_VALID: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
struct State {
    /// Time of the last read on this thread.
    read: Option<Instant>,
    /// True while a polling task is running.
    awake: bool,
    /// Polling periods in a row in which nothing arrived.
    misses: u32,
    /// Number of reads to skip before the next polling period.
    skip: u32,
    /// Last load check: its time, and whether the machine was busy.
    last_load_check: Option<(Instant, bool)>,
}

thread_local! {
    /// Per thread, not per node, because the thread is what sleeps.
    static STATE: Cell<State> = const {
        Cell::new(State { read: None, awake: false, misses: 0, skip: 0, last_load_check: None })
    };
}

/// Records a read on this thread, and starts a polling period of length `time` if it is likely to
/// pay.
pub(super) fn on_read(time: Duration) {
    let mut state = STATE.get();
    let now = Instant::now();
    state.read = Some(now);
    if state.awake {
        return STATE.set(state);
    }
    if state.skip > 0 {
        state.skip -= 1;
        return STATE.set(state);
    }
    let busy = match state.last_load_check {
        Some((at, busy)) if now.duration_since(at) < LOAD_CHECK_VALID => busy,
        _ => {
            let busy = is_machine_busy();
            state.last_load_check = Some((now, busy));
            busy
        }
    };
    state.awake = !busy;
    STATE.set(state);
    if !busy {
        spawn_task(poll(now, time, Asleep));
    }
}

/// Polls until nothing has been read for `time`.
///
/// `_asleep` resets the state when the task ends or is dropped.
async fn poll(began: Instant, time: Duration, _asleep: Asleep) {
    loop {
        // Other ready tasks run first, then the runtime checks the sockets.
        tokio::task::yield_now().await;
        let last = STATE.get().read.unwrap_or(began);
        if last.elapsed() >= time {
            return learn(last > began);
        }
    }
}

/// Adapts the interval between polling periods to whether the last one was successful.
fn learn(paid: bool) {
    let mut state = STATE.get();
    state.misses = if paid { 0 } else { state.misses + 1 };
    if state.misses >= MISSES {
        state.skip = SKIP_MAX.min(1 << (state.misses - MISSES + 1).min(u32::BITS - 1));
    }
    STATE.set(state);
}

struct Asleep;

impl Drop for Asleep {
    fn drop(&mut self) {
        // During thread exit the state may already be destroyed.
        let _ = STATE.try_with(|state| {
            state.set(State { awake: false, ..state.get() });
        });
    }
}

/// Returns true if the machine has more runnable threads than cores. False if the load is unknown.
fn is_machine_busy() -> bool {
    // Format: "0.20 0.18 0.12 3/80 11206", with runnable/total threads in the fourth field.
    let runs = || {
        let load = std::fs::read_to_string("/proc/loadavg").ok()?;
        let counts = load.split_ascii_whitespace().nth(3)?;
        counts.split_once('/')?.0.parse::<usize>().ok()
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    runs().is_some_and(|running| running > cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reset() {
        let not_busy = Some((Instant::now() + Duration::from_secs(3600), false));
        STATE.set(State {
            read: None,
            awake: false,
            misses: 0,
            skip: 0,
            last_load_check: not_busy,
        });
    }

    fn alone(test: impl Future<Output = ()>) {
        crate::run_alone(async {
            test.await;
            Ok(())
        })
        .expect("a runtime starts");
    }

    #[test]
    fn thread_sleeps_when_nothing_arrives() {
        alone(async {
            reset();
            on_read(Duration::from_micros(50));
            assert!(STATE.get().awake);
            while STATE.get().awake {
                tokio::task::yield_now().await;
            }
            assert_eq!(STATE.get().misses, 1);
        });
    }

    #[test]
    fn polling_adapts_to_success() {
        alone(async {
            reset();
            let mut tried = 0;
            for _ in 0..1000 {
                on_read(Duration::ZERO);
                tried += u32::from(STATE.get().awake);
                while STATE.get().awake {
                    tokio::task::yield_now().await;
                }
            }
            assert!((MISSES..20).contains(&tried), "{tried} of 1000");
            STATE.set(State { skip: 0, ..STATE.get() });
            on_read(Duration::from_millis(1));
            on_read(Duration::from_millis(1));
            while STATE.get().awake {
                tokio::task::yield_now().await;
            }
            assert_eq!((STATE.get().misses, STATE.get().skip), (0, 0));
        });
    }

    #[test]
    fn dropped_polling_task_resets_state() {
        reset();
        alone(async { on_read(Duration::from_secs(1)) });
        assert!(!STATE.get().awake);
    }
}
