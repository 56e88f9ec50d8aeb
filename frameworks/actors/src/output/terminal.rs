//! Prints the output of hosts and the notices of a run to standard error, on a thread that may block.

use std::cell::Cell;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::backlog::{Backlog, Batch, Chunk};
use super::turns;
use crate::panics::is_repetition;

/// Maximum bytes of output that wait for the terminal.
const LINES_MAX: usize = 32 << 20;
/// Maximum bytes of notices that wait.
const NOTICES_MAX: usize = 1 << 20;
/// Bytes of output after which waiting notices are printed. Also the bytes that a slow terminal gets at the end.
const PORTION: usize = 32 << 10;
/// Time that the terminal has at the end of a run, before all but the last lines are dropped.
const CATCH_UP: Duration = Duration::from_secs(3);
/// Time after which a terminal that is still printing counts as slow.
const BEHIND: Duration = Duration::from_millis(50);
/// Time after [`CATCH_UP`] for the last lines, after which the run ends without them.
const LAST_LINES: Duration = Duration::from_secs(60);

struct Queue {
    /// Name of the run. `None`: no thread prints, as in simulations.
    run: Option<String>,
    lines: Backlog,
    /// Separate from `lines`, so that a flood of output neither drops nor delays them.
    notices: Backlog,
    is_printing: bool,
    /// True from a wait that has timed out until the queue is empty.
    is_behind: bool,
}

impl Queue {
    fn is_busy(&self) -> bool {
        self.is_printing || !self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.notices.is_empty()
    }
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    run: None,
    lines: Backlog::new(LINES_MAX),
    notices: Backlog::new(NOTICES_MAX),
    is_printing: false,
    is_behind: false,
});
static CHANGED: Condvar = Condvar::new();

thread_local! {
    /// True on the thread of `main`, whose log should stay in order with its other output.
    static IS_MAIN: Cell<bool> = const { Cell::new(false) };
}

/// Starts to print for the run with this name, whose `main` runs on this thread.
pub(crate) fn open(run: &str) -> io::Result<()> {
    let mut queue = QUEUE.lock();
    if queue.run.is_none() {
        std::thread::Builder::new().name("terminal".to_owned()).spawn(print_forever)?;
    }
    queue.run = Some(run.to_owned());
    IS_MAIN.set(true);
    default_log::redirect(log);
    Ok(())
}

/// Queues the output of a host.
pub(crate) fn print(host: &str, machine: Option<&str>, batch: Batch) {
    let place = machine.map(|machine| format!(" on {machine}")).unwrap_or_default();
    let mut queue = QUEUE.lock();
    queue.lines.dropped += batch.dropped;
    for Chunk { source, text } in &batch.chunks {
        let source = if source.is_empty() { host } else { source.as_str() };
        queue.lines.push(&format!("{source}{place}"), text);
    }
    CHANGED.notify_all();
}

/// Queues a notice. Without an open terminal, logs it.
pub(crate) fn notify(text: &str) {
    if !is_open() {
        return tracing::warn!("{text}");
    }
    QUEUE.lock().notices.push("", text);
    CHANGED.notify_all();
}

pub(crate) fn is_open() -> bool {
    QUEUE.lock().run.is_some()
}

/// Waits up to [`BEHIND`] for the queued lines, unless the terminal is already behind. Returns true if some remain.
pub(crate) fn is_behind() -> bool {
    let mut queue = QUEUE.lock();
    CHANGED.wait_while_for(&mut queue, |queue| queue.is_busy() && !queue.is_behind, BEHIND);
    queue.is_behind = queue.is_busy();
    queue.is_behind
}

/// Returns true on the thread of `main`.
pub(crate) fn is_main() -> bool {
    IS_MAIN.get()
}

/// Blocks until the queued lines are printed. A slow terminal only gets the last ones.
pub(crate) fn flush(is_interrupted: bool) {
    let is_busy = |queue: &mut Queue| queue.is_busy();
    let (all, last) =
        if is_interrupted { (Duration::ZERO, CATCH_UP) } else { (CATCH_UP, LAST_LINES) };
    let mut queue = QUEUE.lock();
    CHANGED.wait_while_for(&mut queue, is_busy, all);
    queue.lines.shrink_to(PORTION);
    CHANGED.wait_while_for(&mut queue, is_busy, last);
}

/// Receives the default log of this process. No thread waits for a slow terminal.
fn log(text: &[u8]) {
    if is_repetition(text) {
        return;
    }
    let (actor, text) = (turns::current(), String::from_utf8_lossy(text));
    QUEUE.lock().lines.push(&actor.unwrap_or_default(), &text);
    CHANGED.notify_all();
    if is_main() {
        is_behind();
    }
}

fn write(text: &[u8]) {
    let _ = io::stderr().write_all(text); // a closed terminal must not end the run
}

fn print_forever() {
    loop {
        let mut queue = QUEUE.lock();
        queue.is_printing = false;
        queue.is_behind &= !queue.is_empty();
        CHANGED.notify_all();
        CHANGED.wait_while(&mut queue, |queue| queue.is_empty());
        queue.is_printing = true;
        let batches = [queue.lines.take(PORTION), queue.notices.take(PORTION)];
        let run = queue.run.clone().unwrap_or_default();
        drop(queue);
        for batch in &batches {
            // Each line is one write, so that the output of `main` cannot split it.
            text_of(batch, &run).split_inclusive('\n').for_each(|line| write(line.as_bytes()));
        }
    }
}

/// Returns the lines of a batch, each with its source.
pub(super) fn text_of(Batch { dropped, chunks }: &Batch, run: &str) -> String {
    let mut all = match dropped {
        0 => String::new(),
        _ => format!(
            "dropped {dropped} lines that came too fast; on a cluster, see `tepui logs {run}`\n"
        ),
    };
    for Chunk { source, text } in chunks {
        let prefix = if source.is_empty() { String::new() } else { format!("[{source}] ") };
        for line in text.lines() {
            let _ = writeln!(all, "{prefix}{line}"); // writing to a string cannot fail
        }
    }
    all
}
