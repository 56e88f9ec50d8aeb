//! Event streams with limited queues.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use libproc::http::Body;
use mesos_api::recordio;
use mesos_api::{Encoding, Message};
use tokio::sync::mpsc;

/// Maximum number of events that wait for a reader. A reader that falls behind further is
/// disconnected.
pub(crate) const MAX_EVENTS: usize = 16_384;
/// Maximum size of the events that wait for a reader, in bytes. A single event can be larger.
pub(crate) const MAX_BYTES: usize = 16 << 20;

/// The reason why an event was not sent. The stream must not continue, because an event is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Broken {
    /// The reader has disconnected.
    #[error("the reader has disconnected")]
    Gone,
    /// The reader is too slow.
    #[error("more than {MAX_EVENTS} events or {MAX_BYTES} bytes wait for the reader")]
    Slow,
}

/// The sending end of an event stream. The stream ends when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Sink {
    encoding: Encoding,
    chunks: mpsc::Sender<Bytes>,
    waiting: Arc<AtomicUsize>,
}

impl Sink {
    /// Opens a stream. Returns both ends: the sink, and the body of the response.
    pub(crate) fn open(encoding: Encoding) -> (Sink, Body) {
        let (sink, events) = Sink::behind(encoding);
        (sink, Body::Stream(events))
    }

    /// Opens a stream whose events are forwarded by the caller.
    pub(crate) fn behind(encoding: Encoding) -> (Sink, mpsc::Receiver<Bytes>) {
        let (chunks, receiver) = mpsc::channel(MAX_EVENTS);
        let waiting = Arc::default();
        let sink = Sink { encoding, chunks, waiting };
        (sink, receiver)
    }

    /// Returns the encoding of the events.
    pub(crate) fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Sends an event as one record.
    pub(crate) fn send<M: Message>(&self, event: &M) -> Result<(), Broken> {
        self.send_record(&self.encoding.encode(event))
    }

    /// Sends an encoded event.
    pub(crate) fn send_record(&self, record: &[u8]) -> Result<(), Broken> {
        let record = recordio::encode(record);
        let waiting = self.waiting.load(Ordering::Relaxed);
        if waiting > 0 && waiting + record.len() > MAX_BYTES {
            return Err(Broken::Slow);
        }
        let chunk = Bytes::from_owner(Waiting::new(record, &self.waiting));
        self.chunks.try_send(chunk).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Broken::Slow,
            mpsc::error::TrySendError::Closed(_) => Broken::Gone,
        })
    }

    /// Returns whether less than half of the queue is used.
    pub(crate) fn has_room(&self) -> bool {
        let bytes = self.waiting.load(Ordering::Relaxed);
        self.chunks.capacity() > MAX_EVENTS / 2 && bytes < MAX_BYTES / 2
    }

    /// Waits until the reader disconnects.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + 'static {
        let chunks = self.chunks.clone();
        async move { chunks.closed().await }
    }

    /// Returns a handle that does not keep the stream open.
    pub(crate) fn downgrade(&self) -> WeakSink {
        WeakSink {
            encoding: self.encoding,
            chunks: self.chunks.downgrade(),
            waiting: self.waiting.clone(),
        }
    }
}

/// A handle for a [`Sink`] that does not keep the stream open.
#[derive(Debug, Clone)]
pub(crate) struct WeakSink {
    encoding: Encoding,
    chunks: mpsc::WeakSender<Bytes>,
    waiting: Arc<AtomicUsize>,
}

impl WeakSink {
    /// Returns the sink, if the stream is open.
    pub(crate) fn upgrade(&self) -> Option<Sink> {
        Some(Sink {
            encoding: self.encoding,
            chunks: self.chunks.upgrade()?,
            waiting: self.waiting.clone(),
        })
    }
}

/// A record that counts as waiting until it is written.
struct Waiting {
    record: Bytes,
    waiting: Arc<AtomicUsize>,
}

impl Waiting {
    fn new(record: Bytes, waiting: &Arc<AtomicUsize>) -> Self {
        waiting.fetch_add(record.len(), Ordering::Relaxed);
        let waiting = waiting.clone();
        Self { record, waiting }
    }
}

impl AsRef<[u8]> for Waiting {
    fn as_ref(&self) -> &[u8] {
        &self.record
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.record.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receiver(body: Body) -> mpsc::Receiver<Bytes> {
        match body {
            Body::Stream(receiver) => receiver,
            Body::Full(_) => panic!("a stream of events is a stream"),
        }
    }

    #[test]
    fn each_record_is_one_chunk() {
        let (sink, body) = Sink::open(Encoding::Json);
        assert_eq!(sink.send_record(b"{}"), Ok(()));
        assert_eq!(receiver(body).try_recv().unwrap(), "2\n{}");
    }

    #[test]
    fn event_buffer_is_limited_in_bytes() {
        let (sink, body) = Sink::open(Encoding::Json);
        let mut chunks = receiver(body);
        let half = vec![b'x'; MAX_BYTES / 2 + 1];
        assert_eq!(sink.send_record(&half), Ok(()));
        assert_eq!(sink.send_record(&half), Err(Broken::Slow));
        drop(chunks.try_recv());
        assert_eq!(sink.send_record(&half), Ok(()));
        drop(chunks.try_recv());
        let huge = vec![b'x'; MAX_BYTES * 2];
        assert_eq!(sink.send_record(&huge), Ok(()), "an event that waits alone");
    }

    #[test]
    fn event_buffer_is_limited_in_events() {
        let (sink, body) = Sink::open(Encoding::Json);
        for _ in 0..MAX_EVENTS {
            assert_eq!(sink.send_record(b"{}"), Ok(()));
        }
        assert_eq!(sink.send_record(b"{}"), Err(Broken::Slow));
        drop(body);
        assert_eq!(sink.send_record(b"{}"), Err(Broken::Gone));
    }

    #[test]
    fn dropped_stream_ends_despite_weak_sink() {
        let (sink, body) = Sink::open(Encoding::Json);
        let weak = sink.downgrade();
        assert!(weak.upgrade().is_some());
        drop(sink);
        assert!(weak.upgrade().is_none());
        let ended = mpsc::error::TryRecvError::Disconnected;
        assert_eq!(receiver(body).try_recv(), Err(ended));
    }
}
