//! The sender's end of a stream between two nodes: a process that forwards the items.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{self, Poll, Wake, Waker};

use libproc::Blob;
use libproc::prelude::*;
use serde::Serialize;

use super::buffer::Buffer;
use super::inlet::{Batch, REFUSED, Receiving};
use super::{End, OPEN_WITHIN, StreamError};

/// Size at which a batch of items is sent, in bytes.
const BATCH_BYTES: usize = 64 << 10;
/// Size of the length before each item, in bytes.
pub(super) const LENGTH: usize = 4;

protocol! {
    /// Messages to the process that forwards the items of a stream.
    pub(super) protocol Forwarding {
        /// Asks for the items. Only the first receiver gets them.
        message Open { receiver: Pid<Receiving> };
        /// Reports how many items the receiver has read in total, and whether it has read the end.
        message Read { items: u64, end: bool };
    }
}

/// The items of a stream, for a process that does not know their type.
pub(super) trait Encode: Send {
    /// Appends the next items to `bytes`. Returns their number, and the end if these are the last.
    fn poll(&mut self, cx: &mut task::Context<'_>, bytes: &mut Vec<u8>)
    -> Poll<(u64, Option<End>)>;
    fn open(&self) -> Result<(), StreamError>;
    /// See [`Buffer::read`].
    fn read(&self, count: u64);
    fn close(&self, end: End);
    /// See [`Buffer::close_unopened`].
    fn close_unopened(&self, why: StreamError);
}

/// Encodes the items in a buffer.
pub(super) struct Encoder<T> {
    buffer: Arc<Buffer<T>>,
    /// Items that were taken out of the buffer and are not encoded yet.
    taken: VecDeque<T>,
    /// The end, if it follows them.
    end: Option<End>,
}

impl<T> Encoder<T> {
    pub(super) fn new(buffer: Arc<Buffer<T>>) -> Encoder<T> {
        buffer.extend();
        Encoder { buffer, taken: VecDeque::new(), end: None }
    }
}

impl<T: Serialize + Send> Encode for Encoder<T> {
    fn poll(
        &mut self,
        cx: &mut task::Context<'_>,
        bytes: &mut Vec<u8>,
    ) -> Poll<(u64, Option<End>)> {
        if self.taken.is_empty() {
            self.end = task::ready!(self.buffer.poll_all(cx, &mut self.taken));
        }
        let before = self.taken.len();
        while bytes.len() < BATCH_BYTES
            && let Some(item) = self.taken.pop_front()
        {
            let start = bytes.len();
            bytes.extend_from_slice(&[0; LENGTH]);
            if !libproc::__private::encode(&item, bytes) {
                return Poll::Ready((0, Some(Err(StreamError::Undecodable))));
            }
            let length = bytes.len() - start - LENGTH;
            if length > BATCH_BYTES && start > 0 {
                // Sent alone: if it is too large for a message, the items before it still arrive.
                bytes.truncate(start);
                self.taken.push_front(item);
                break;
            }
            let length = (length as u32).to_le_bytes();
            bytes[start..start + LENGTH].copy_from_slice(&length);
        }
        let count = (before - self.taken.len()) as u64;
        let end = if self.taken.is_empty() { self.end.clone() } else { None };
        Poll::Ready((count, end))
    }

    fn open(&self) -> Result<(), StreamError> {
        self.buffer.open()
    }

    fn read(&self, count: u64) {
        self.buffer.read(count);
    }

    fn close(&self, end: End) {
        self.buffer.close(end);
    }

    fn close_unopened(&self, why: StreamError) {
        self.buffer.close_unopened(why);
    }
}

/// Forwards the items of a stream to its receiver, all that are ready in one message.
pub(super) struct Outlet {
    items: Box<dyn Encode>,
    /// Continues with this process when there are further items.
    waker: Option<Waker>,
    receiver: Option<Pid<Receiving>>,
    /// Items sent so far, and those of them that were read.
    sent: u64,
    read: u64,
    /// True while a batch waits for room on the connection, and after the last one.
    busy: bool,
}

struct Continue(Local<Outlet>);

impl Wake for Continue {
    fn wake(self: Arc<Self>) {
        self.0.run(|outlet, ctx| outlet.forward(ctx));
    }
}

impl Outlet {
    /// Starts the process. Not generic, so that its code is compiled only in this crate.
    pub(super) fn spawn(node: &Node, items: Box<dyn Encode>) -> Pid<Forwarding> {
        node.spawn_anonymous(Outlet {
            items,
            waker: None,
            receiver: None,
            sent: 0,
            read: 0,
            busy: false,
        })
    }

    /// Sends the items that are ready, one batch at a time.
    fn forward(&mut self, ctx: &mut Context<Self>) {
        let (false, Some(receiver), Some(waker)) = (self.busy, &self.receiver, &self.waker) else {
            return;
        };
        let mut bytes = Vec::new();
        let next = self.items.poll(&mut task::Context::from_waker(waker), &mut bytes);
        let Poll::Ready((count, end)) = next else {
            return;
        };
        let is_last = end.is_some();
        let batch = Batch { from: self.sent, count, items: Blob::from(bytes), end };
        self.sent += count;
        self.busy = true;
        // Waits for room, while a `tell` would lose the batch.
        let sent = ctx.node().send(receiver, batch);
        ctx.defer(sent, move |outlet, sent, ctx| match sent {
            Err(AskError::TooLarge) => outlet.fail(StreamError::TooLarge, ctx),
            // If the receiver is lost, its link reports it.
            _ if is_last => {}
            _ => {
                outlet.busy = false;
                outlet.forward(ctx);
            }
        });
    }

    /// Ends the stream on both sides.
    fn fail(&mut self, why: StreamError, ctx: &mut Context<Self>) {
        self.items.close(Err(why.clone()));
        if let Some(receiver) = &self.receiver {
            refuse(receiver, why, ctx);
        }
    }
}

/// Tells a receiver why it gets no further items.
fn refuse(receiver: &Pid<Receiving>, why: StreamError, ctx: &mut Context<Outlet>) {
    let batch = Batch { from: REFUSED, count: 0, items: Blob::default(), end: Some(Err(why)) };
    let sent = ctx.node().send(receiver, batch);
    ctx.defer(sent, |_, _, _| {});
}

impl Actor for Outlet {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.waker = Some(Waker::from(Arc::new(Continue(ctx.local()))));
        ctx.after(OPEN_WITHIN, |outlet, ctx| {
            if outlet.receiver.is_none() {
                outlet.items.close_unopened(StreamError::Expired);
                ctx.terminate();
            }
        });
    }
}

impl Drop for Outlet {
    fn drop(&mut self) {
        match self.receiver {
            Some(_) => self.items.close(Err(StreamError::Lost)),
            None => self.items.close_unopened(StreamError::Lost),
        }
    }
}

impl Process for Outlet {
    type Protocol = Forwarding;
}

impl Handler<Open> for Outlet {
    type Result = ();
    fn handle(&mut self, Open { receiver }: Open, ctx: &mut Context<Self>) {
        if let Err(why) = self.items.open() {
            return refuse(&receiver, why, ctx);
        }
        ctx.link(receiver.upid());
        self.receiver = Some(receiver);
        self.forward(ctx);
    }
}

impl Handler<Read> for Outlet {
    type Result = ();
    fn handle(&mut self, Read { items, end }: Read, ctx: &mut Context<Self>) {
        let items = items.clamp(self.read, self.sent);
        self.items.read(items - self.read);
        self.read = items;
        if end {
            self.items.close(Ok(()));
            ctx.terminate();
        }
    }
}

impl Handler<Exited> for Outlet {
    type Result = ();
    fn handle(&mut self, exited: Exited, ctx: &mut Context<Self>) {
        let why = match exited.reason {
            ExitReason::Stopped => StreamError::Dropped,
            _ => StreamError::Lost,
        };
        self.items.close(Err(why));
        ctx.terminate();
    }
}
