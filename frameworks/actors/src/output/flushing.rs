//! Empties the buffer of standard output after a turn, so that the text of a `print!` is attributed to its actor.
//!
//! A separate thread flushes, because the program may hold the lock of standard output for any time.

use std::cell::Cell;
use std::io::{self, Write as _};
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, Instant};

/// Maximum time for which a turn waits for a flush.
const WAIT: Duration = Duration::from_millis(20);
/// Ratio of the time of a thread to the part that it may spend on flushes. Further turns do not flush.
const RATIO: u32 = 100;
/// Period over which that ratio applies.
const PERIOD: Duration = Duration::from_secs(10);
/// Maximum number of requests that wait for the lock.
const REQUESTS_MAX: usize = 16;

/// Each request is a channel that is closed after the flush.
static REQUESTS: OnceLock<SyncSender<SyncSender<()>>> = OnceLock::new();

thread_local! {
    /// Time until which this thread has used its share. `None`: it has not flushed yet.
    static USED_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

pub(super) fn start() -> io::Result<()> {
    let (requests, received) = sync_channel(REQUESTS_MAX);
    REQUESTS.get_or_init(|| requests);
    let serve = move || {
        for _request in received {
            let _ = io::stdout().flush(); // only fails if the program has closed it
        }
    };
    std::thread::Builder::new().name("flush".to_owned()).spawn(serve).map(drop)
}

pub(super) fn flush() {
    let now = Instant::now();
    let used = USED_UNTIL.get().unwrap_or(now).max(now);
    let Some(requests) = REQUESTS.get().filter(|_| used < now + PERIOD) else { return };
    let (request, done) = sync_channel(0);
    if requests.try_send(request).is_ok() {
        let _ = done.recv_timeout(WAIT); // after a timeout, the text follows later
    }
    USED_UNTIL.set(Some(used + RATIO * now.elapsed()));
}
