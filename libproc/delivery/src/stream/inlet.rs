//! The receiver's end of a stream between two nodes: a process that collects the items and reports
//! how many were read.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::task::{Context as TaskContext, Poll, Waker};
use std::time::Duration;

use libproc::Blob;
use libproc::prelude::*;
use parking_lot::Mutex;

use super::buffer::{register, wake};
use super::outlet::{Open, Read};
use super::{End, StreamError, Ticket};

/// Batches up to this size, in bytes, are copied. They would keep a much larger read buffer in
/// memory.
const COPIED: usize = 16 << 10;
/// Time after which the sender is told about the first item that was read, if it was not before.
/// Saves a message per item if the receiver is slow.
const REPORT_AFTER: Duration = Duration::from_millis(1);

/// Position of a batch with an error instead of items: the receiver gets no further ones.
pub(super) const REFUSED: u64 = u64::MAX;

protocol! {
    /// Messages to the process that collects the items of a stream.
    pub(super) protocol Receiving {
        /// The next items, each after its length. `from` is the number of items before them.
        message Batch { from: u64, count: u64, items: Blob, end: Option<End> };
    }
}

/// Items that have arrived and were not read yet.
pub(super) struct Inbox {
    state: Mutex<State>,
    /// The process that collects them. Set before the first item arrives.
    inlet: OnceLock<Local<Inlet>>,
    /// Number of items that were read.
    read: AtomicU64,
    /// True if the sender will be told about them soon.
    reports_soon: AtomicBool,
}

#[derive(Default)]
struct State {
    batches: VecDeque<Blob>,
    /// Number of items received.
    received: u64,
    end: Option<End>,
    /// True if the end came from the sender, after all of its items.
    is_complete: bool,
    was_end_read: bool,
    reader: Option<Waker>,
}

impl Inbox {
    fn new() -> Inbox {
        Inbox {
            state: Mutex::default(),
            inlet: OnceLock::new(),
            read: AtomicU64::new(0),
            reports_soon: AtomicBool::new(false),
        }
    }

    /// Returns the next items, or the end.
    pub(super) fn poll_next(&self, cx: &TaskContext<'_>) -> Poll<Result<Blob, End>> {
        let mut state = self.state.lock();
        if let Some(batch) = state.batches.pop_front() {
            return Poll::Ready(Ok(batch));
        }
        let Some(end) = state.end.clone() else {
            return register(&mut state.reader, cx);
        };
        state.was_end_read = true;
        Poll::Ready(Err(end))
    }

    pub(super) fn poll_ready(&self, cx: &TaskContext<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if !state.batches.is_empty() || state.end.is_some() {
            return Poll::Ready(());
        }
        register(&mut state.reader, cx)
    }

    /// Sets the number of items that were read, and tells the sender immediately.
    pub(super) fn report(&self, read: u64) {
        self.read.store(read, SeqCst);
        if let Some(inlet) = self.inlet.get() {
            inlet.run(Inlet::report);
        }
    }

    /// Sets the number of items that were read, and tells the sender soon.
    #[inline]
    pub(super) fn report_soon(&self, read: u64) {
        self.read.store(read, SeqCst);
        if !self.reports_soon.load(SeqCst) {
            self.plan_report();
        }
    }

    #[cold]
    fn plan_report(&self) {
        self.reports_soon.store(true, SeqCst);
        if let Some(inlet) = self.inlet.get() {
            inlet.run(|_, ctx| {
                ctx.after(REPORT_AFTER, |inlet, ctx| {
                    // Before the number of items is loaded: if the reader reads another one, it
                    // plans the next report.
                    inlet.inbox.reports_soon.store(false, SeqCst);
                    inlet.report(ctx);
                });
            });
        }
    }

    fn end(&self, end: End) {
        let mut state = self.state.lock();
        state.end.get_or_insert(end);
        let reader = state.reader.take();
        drop(state);
        wake(reader);
    }
}

pub(super) struct Inlet {
    ticket: Ticket,
    inbox: Arc<Inbox>,
    /// Number of read items that the sender was told about.
    reported: u64,
    /// True while a report waits for room on the connection.
    is_reporting: bool,
    /// True if there is more to report after that.
    reports_again: bool,
}

impl Inlet {
    /// Starts the process. Not generic, so that its code is compiled only in this crate.
    pub(super) fn spawn(node: &Node, ticket: Ticket) -> (Pid<Receiving>, Arc<Inbox>) {
        let inbox = Arc::new(Inbox::new());
        let inlet = node.spawn_anonymous(Inlet {
            ticket,
            inbox: inbox.clone(),
            reported: 0,
            is_reporting: false,
            reports_again: false,
        });
        (inlet, inbox)
    }

    fn report(&mut self, ctx: &mut Context<Self>) {
        if self.is_reporting {
            self.reports_again = true;
            return;
        }
        let state = self.inbox.state.lock();
        let (end, is_complete) = (state.was_end_read, state.is_complete);
        drop(state);
        if end && !is_complete {
            // The sender finds out by the exit that not everything was read.
            return ctx.terminate();
        }
        let items = self.inbox.read.load(SeqCst);
        if items == self.reported && !end {
            return;
        }
        self.reported = items;
        self.is_reporting = true;
        // Waits for room, while a `tell` could be lost, and the sender would wait for ever.
        let sent = ctx.node().send(&self.ticket.outlet, Read { items, end });
        ctx.defer(sent, move |inlet, _, ctx| {
            inlet.is_reporting = false;
            if end {
                ctx.terminate();
            } else if std::mem::take(&mut inlet.reports_again) {
                inlet.report(ctx);
            }
        });
    }
}

impl Actor for Inlet {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.inbox.inlet.get_or_init(|| ctx.local());
        ctx.link(self.ticket.outlet.upid());
        let receiver = ctx.pid();
        let opened = ctx.node().send(&self.ticket.outlet, Open { receiver });
        // If this fails, the link reports it.
        ctx.defer(opened, |_, _, _| {});
    }
}

impl Drop for Inlet {
    fn drop(&mut self) {
        self.inbox.end(Err(StreamError::Lost));
    }
}

impl Process for Inlet {
    type Protocol = Receiving;
}

impl Handler<Batch> for Inlet {
    type Result = ();
    fn handle(&mut self, batch: Batch, _: &mut Context<Self>) {
        let Batch { from, count, items, end } = batch;
        let mut state = self.inbox.state.lock();
        if state.end.is_some() {
            return;
        }
        let received = state.received.saturating_add(count);
        let unread = received - self.inbox.read.load(SeqCst);
        if from == state.received && unread <= self.ticket.capacity {
            state.received = received;
            state.is_complete = end.is_some();
            state.end = end;
            if count > 0 {
                state.batches.push_back(match items.len() {
                    ..=COPIED => items.detached(),
                    _ => items,
                });
            }
        } else {
            // Without an error, batches before this one are missing.
            state.end = end.or(Some(Err(StreamError::Lost)));
        }
        let reader = state.reader.take();
        drop(state);
        wake(reader);
    }
}

impl Handler<Exited> for Inlet {
    type Result = ();
    fn handle(&mut self, exited: Exited, _: &mut Context<Self>) {
        let received = self.inbox.state.lock().received;
        self.inbox.end(Err(match exited.reason {
            ExitReason::NoProcess if received == 0 => StreamError::Expired,
            _ => StreamError::Lost,
        }));
    }
}
