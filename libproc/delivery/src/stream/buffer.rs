//! The items between a sender and the reader on its node: the receiver itself, or the process that
//! forwards them to another node.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{End, Next, OPEN_WITHIN, StreamError};

pub(super) struct Buffer<T> {
    capacity: u64,
    state: Mutex<State<T>>,
}

struct State<T> {
    items: VecDeque<T>,
    /// Items that the receiver has not read yet, here or on their way.
    unread: u64,
    /// Time until which a receiver must open the stream. `None`: it is open.
    open_by: Option<Instant>,
    /// Set when the sender has ended the stream.
    end: Option<End>,
    /// Set when the receiver has read everything, `Ok`, or has stopped reading.
    closed: Option<End>,
    sender: Option<Waker>,
    reader: Option<Waker>,
}

/// Why an item was not added.
pub(super) enum Refused<T> {
    Full(T),
    Closed(StreamError),
}

impl<T> Buffer<T> {
    pub(super) fn new(capacity: u64) -> Buffer<T> {
        let state = State {
            items: VecDeque::new(),
            unread: 0,
            open_by: Some(Instant::now() + OPEN_WITHIN),
            end: None,
            closed: None,
            sender: None,
            reader: None,
        };
        Buffer { capacity, state: Mutex::new(state) }
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity
    }
}

/// For the sender.
impl<T> Buffer<T> {
    pub(super) fn push(&self, item: T) -> Result<(), Refused<T>> {
        let mut state = self.state.lock();
        if let Some(closed) = &state.closed {
            return Err(Refused::Closed(reason(closed)));
        }
        if state.unread >= self.capacity {
            return Err(Refused::Full(item));
        }
        state.unread += 1;
        state.items.push_back(item);
        let reader = state.reader.take();
        drop(state);
        wake(reader);
        Ok(())
    }

    /// Waits until there is room for an item, or the stream is closed.
    pub(super) fn poll_room(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.closed.is_some() || state.unread < self.capacity {
            return Poll::Ready(());
        }
        register(&mut state.sender, cx)
    }

    /// Waits until the receiver has read everything or stopped reading.
    pub(super) fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<End> {
        let mut state = self.state.lock();
        match &state.closed {
            Some(closed) => Poll::Ready(closed.clone()),
            None => register(&mut state.sender, cx),
        }
    }

    /// Ends the stream after the items sent so far.
    pub(super) fn end(&self, end: End) {
        let mut state = self.state.lock();
        state.end.get_or_insert(end);
        let reader = state.reader.take();
        drop(state);
        wake(reader);
    }

    /// Returns the time until which the stream must be opened, unless it is open.
    pub(super) fn open_by(&self) -> Option<Instant> {
        self.state.lock().open_by
    }
}

/// For the reader.
impl<T> Buffer<T> {
    /// Reserves the stream for one reader.
    pub(super) fn open(&self) -> Result<(), StreamError> {
        let state = &mut *self.state.lock();
        match (&state.closed, state.open_by.take()) {
            (None, Some(_)) => Ok(()),
            (Some(Err(StreamError::Expired)), _) => Err(StreamError::Expired),
            _ => Err(StreamError::Taken),
        }
    }

    /// Allows another [`OPEN_WITHIN`] for opening the stream, because it was sent.
    pub(super) fn extend(&self) {
        if let Some(by) = &mut self.state.lock().open_by {
            *by = Instant::now() + OPEN_WITHIN;
        }
    }

    /// Reads an item, so that the sender can send another one.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Next<T>> {
        let mut state = self.state.lock();
        if let Some(item) = state.items.pop_front() {
            state.unread -= 1;
            let sender = state.sender.take();
            drop(state);
            wake(sender);
            return Poll::Ready(Next::Item(item));
        }
        let Some(end) = state.end.clone() else {
            return register(&mut state.reader, cx);
        };
        drop(state);
        self.close(Ok(()));
        Poll::Ready(Next::End(end))
    }

    /// Waits until there is an item or the end.
    pub(super) fn poll_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if !state.items.is_empty() || state.end.is_some() {
            return Poll::Ready(());
        }
        register(&mut state.reader, cx)
    }

    /// Moves all items to `items`, which must be empty. They remain unread until
    /// [`read`](Buffer::read). Returns the end if these are the last ones.
    pub(super) fn poll_all(
        &self,
        cx: &mut Context<'_>,
        items: &mut VecDeque<T>,
    ) -> Poll<Option<End>> {
        let mut state = self.state.lock();
        if state.items.is_empty() && state.end.is_none() {
            return register(&mut state.reader, cx);
        }
        std::mem::swap(&mut state.items, items);
        Poll::Ready(state.end.clone())
    }

    /// Called when the receiver has read `count` of the items that were moved.
    pub(super) fn read(&self, count: u64) {
        let mut state = self.state.lock();
        state.unread = state.unread.saturating_sub(count);
        let sender = state.sender.take();
        drop(state);
        wake(sender);
    }

    /// Ends the stream for the sender: `Ok` if everything was read. No effect if it has ended.
    pub(super) fn close(&self, closed: End) {
        let mut state = self.state.lock();
        state.closed.get_or_insert(closed);
        let (items, sender) = (std::mem::take(&mut state.items), state.sender.take());
        drop(state);
        drop(items); // after the lock, because their destructors may use the stream
        wake(sender);
    }

    /// Closes the stream unless it is open.
    pub(super) fn close_unopened(&self, why: StreamError) {
        let unopened = self.state.lock().open_by.take().is_some();
        if unopened {
            self.close(Err(why));
        }
    }
}

/// Returns why a closed stream accepts no more items.
fn reason(closed: &End) -> StreamError {
    match closed {
        Ok(()) => StreamError::Dropped,
        Err(error) => error.clone(),
    }
}

pub(super) fn register<T>(waker: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    match waker {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *waker = Some(cx.waker().clone()),
    }
    Poll::Pending
}

pub(super) fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}
