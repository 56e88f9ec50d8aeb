//! Told messages that were dropped for lack of room. No sender learns of them, so the program prints the loss, and
//! [`run`](crate::run) fails.

use std::cell::RefCell;
use std::fmt;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::dead::LogInterval;
use crate::node::Node;

const REMEDY: &str = "use `send(..).await`, which waits for room";

thread_local! {
    /// Number of messages that the nodes of this thread's [`run`](crate::run) have dropped. `None`: outside of `run`.
    static OF_RUN: RefCell<Option<Arc<AtomicU64>>> = const { RefCell::new(None) };
}

/// Calls `run`, and fails if a node that it has started on this thread has dropped a message.
pub(crate) fn checked(run: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let count = Arc::<AtomicU64>::default();
    let outer = OF_RUN.replace(Some(count.clone()));
    let ran = run();
    OF_RUN.set(outer);
    ran?;
    match count.load(Relaxed) {
        0 => Ok(()),
        count => Err(io::Error::other(format!(
            "told messages were dropped for lack of room ({count} in all): {REMEDY}"
        ))),
    }
}

/// The messages that one node has dropped.
pub(crate) struct Dropped {
    of_run: Option<Arc<AtomicU64>>,
    interval: LogInterval,
}

impl Dropped {
    /// Creates the record of a node that the current thread starts.
    pub(crate) fn of_new_node() -> Dropped {
        Dropped { of_run: OF_RUN.with_borrow(Clone::clone), interval: LogInterval::default() }
    }
}

impl Node {
    /// Prints that told messages may have been lost with a connection. The run does not fail, because peers may end.
    #[cold]
    pub(crate) fn report_lost(&self, peer: std::net::SocketAddr) {
        let is_expected = self.limits().sheds_load || self.reports_dead();
        if !is_expected && self.dropped().interval.is_due(self.uptime().as_secs()) {
            let problem = "the connection has ended before the node had read all told messages";
            let _ = writeln!(
                io::stderr(),
                "libproc: {peer}: {problem}: `ask` to learn whether they have arrived"
            );
        }
    }

    /// Reports that `count` told messages for `to` were dropped. Prints at most one line per minute.
    #[cold]
    pub(crate) fn report_dropped(&self, to: &dyn fmt::Display, count: u64) {
        let Dropped { of_run, interval } = self.dropped();
        let is_due = interval.is_due(self.uptime().as_secs());
        if self.limits().sheds_load || self.reports_dead() {
            if is_due {
                tracing::warn!(%to, "dropping told messages, because their receiver is too slow");
            }
            return;
        }
        if let Some(of_run) = of_run {
            of_run.fetch_add(count, Relaxed);
        }
        if is_due {
            // Not a log event, because most small programs have no subscriber.
            let problem = "dropping told messages, because their receiver is too slow";
            let _ = writeln!(io::stderr(), "libproc: {to}: {problem}: {REMEDY}");
        }
    }
}
