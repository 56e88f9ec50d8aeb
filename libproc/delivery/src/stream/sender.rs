//! The sender of a stream.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::Stream;
use tokio::task::coop::consume_budget;
use tokio::time::timeout_at;

use super::buffer::{Buffer, Refused};
use super::{End, StreamError};

/// Sends the items of a stream. Created by [`stream()`](crate::stream()).
///
/// Call [`finish`](ItemSender::finish) after the last item. If the sender is dropped before, as in
/// a panic, the receiver gets [`StreamError::Unfinished`] after the items sent so far, and cannot
/// mistake them for the complete stream.
pub struct ItemSender<T> {
    buffer: Arc<Buffer<T>>,
    ended: bool,
}

impl<T> ItemSender<T> {
    pub(super) fn new(buffer: Arc<Buffer<T>>) -> ItemSender<T> {
        ItemSender { buffer, ended: false }
    }

    /// Sends an item, and waits before while the receiver has as many unread items as the stream
    /// allows. The item is not sent if the future is dropped.
    ///
    /// # Errors
    /// Why the receiver reads no more items: [`Dropped`](StreamError::Dropped),
    /// [`Lost`](StreamError::Lost), [`Expired`](StreamError::Expired), or
    /// [`TooLarge`](StreamError::TooLarge) after an earlier item.
    pub async fn send(&mut self, item: T) -> Result<(), StreamError> {
        let mut item = item;
        consume_budget().await;
        loop {
            item = match self.buffer.push(item) {
                Ok(()) => return Ok(()),
                Err(Refused::Closed(why)) => return Err(why),
                Err(Refused::Full(item)) => item,
            };
            wait(&self.buffer, |cx| self.buffer.poll_room(cx)).await;
        }
    }

    /// Sends an item if that is possible without waiting.
    ///
    /// # Errors
    /// [`Full`](StreamError::Full) if the receiver has too many unread items; otherwise as for
    /// [`send`](ItemSender::send).
    pub fn try_send(&mut self, item: T) -> Result<(), StreamError> {
        self.buffer.push(item).map_err(|refused| match refused {
            Refused::Full(_) => StreamError::Full,
            Refused::Closed(why) => why,
        })
    }

    /// Sends all items of `items`, a stream of the crate `futures`, and finishes. Stops as soon as
    /// the receiver does.
    ///
    /// # Errors
    /// As for [`finish`](ItemSender::finish).
    pub async fn send_all(mut self, items: impl Stream<Item = T>) -> Result<(), StreamError> {
        let mut items = pin!(items);
        loop {
            let next = poll_fn(|cx| match self.buffer.poll_closed(cx) {
                Poll::Ready(closed) => Poll::Ready(Err(closed)),
                Poll::Pending => items.as_mut().poll_next(cx).map(Ok),
            });
            match next.await {
                Ok(Some(item)) => self.send(item).await?,
                Ok(None) => return self.finish().await,
                Err(closed) => return closed,
            }
        }
    }

    /// Ends the stream. The returned future waits until the receiver has read all items; it can be
    /// dropped.
    ///
    /// # Errors
    /// Why the receiver has not read everything.
    pub fn finish(mut self) -> impl Future<Output = Result<(), StreamError>> + use<T> {
        self.end(Ok(()));
        async move { self.closed().await }
    }

    /// Ends the stream with an error. The receiver gets [`StreamError::Failed`] with `why` after
    /// the items sent so far.
    pub fn fail(mut self, why: impl Into<String>) {
        self.end(Err(StreamError::Failed(why.into())));
    }

    /// Waits until the receiver stops reading, for senders that may have nothing to send for long.
    ///
    /// # Errors
    /// Why it has stopped.
    pub async fn closed(&mut self) -> Result<(), StreamError> {
        wait(&self.buffer, |cx| self.buffer.poll_closed(cx)).await
    }

    fn end(&mut self, end: End) {
        if !std::mem::replace(&mut self.ended, true) {
            self.buffer.end(end);
        }
    }
}

impl<T> Drop for ItemSender<T> {
    fn drop(&mut self) {
        self.end(Err(StreamError::Unfinished));
    }
}

/// Waits for the receiver, but not for ever if nobody opens the stream.
async fn wait<T, R>(buffer: &Buffer<T>, mut poll: impl FnMut(&mut Context<'_>) -> Poll<R>) -> R {
    while let Some(open_by) = buffer.open_by() {
        if let Ok(ready) = timeout_at(open_by, poll_fn(&mut poll)).await {
            return ready;
        }
        if buffer.open_by() == Some(open_by) {
            buffer.close_unopened(StreamError::Expired);
        }
    }
    poll_fn(poll).await
}
