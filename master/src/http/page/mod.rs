//! Long pages: written part by part from a snapshot.
//!
//! An async function writes a page, and yields when a part is full. It starts in the master's process. If the
//! first part is not enough, a [`PageWriter`] continues on a thread of its own, at the speed of the reader. So the
//! first bytes are sent at once, and a long page neither delays the master nor takes much memory.

mod page_writer;

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{Notify, mpsc};

pub(crate) use page_writer::PageWriter;

use crate::operators::snapshot::{ClientSnapshot, Snapshot};

/// Size of the first part, in bytes. It is written in the master's process.
const FIRST_BYTES: usize = 16 << 10;
/// Size of the following parts, in bytes.
const PART_BYTES: usize = 64 << 10;
/// Maximum number of parts that wait for the reader.
const PARTS_WAITING: usize = 2;
/// Time after which a reader that accepts no part is disconnected.
const PATIENCE: Duration = Duration::from_secs(60);
/// Cost of reading one record, in bytes that could be written in the same time.
pub(crate) const LOOK: usize = 64;

/// A page that is being written.
#[derive(Debug)]
pub(crate) struct Page {
    out: Vec<u8>,
    /// Last byte, which decides whether a comma is needed.
    last: u8,
    /// Work for this part, in bytes.
    spent: usize,
    part_bytes: usize,
    /// `None`: the page is written as a whole.
    parts: Option<mpsc::Sender<Bytes>>,
    /// Notified when the reader has timed out.
    unread: Arc<Notify>,
}

impl Page {
    fn new(parts: Option<mpsc::Sender<Bytes>>, unread: Arc<Notify>) -> Self {
        Self {
            out: Vec::with_capacity(FIRST_BYTES + FIRST_BYTES / 4),
            last: b'(',
            spent: 0,
            part_bytes: FIRST_BYTES,
            parts,
            unread,
        }
    }

    /// Writes bytes unchanged.
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
        self.spent += bytes.len();
        if let Some(last) = bytes.last() {
            self.last = *last;
        }
    }

    /// Writes a value as JSON.
    pub(crate) fn json(&mut self, value: &impl Serialize) {
        let before = self.out.len();
        serde_json::to_writer(&mut self.out, value).expect("a page has text keys only");
        self.spent += self.out.len() - before;
        self.last = self.out.last().copied().unwrap_or(self.last);
    }

    /// Starts an object with the fields of a value. More fields can follow until
    /// [`end`](Self::end).
    pub(crate) fn object(&mut self, value: &impl Serialize) {
        self.comma();
        self.json(value);
        let brace = self.out.pop();
        debug_assert_eq!(brace, Some(b'}'), "an object");
        self.last = self.out.last().copied().unwrap_or(b',');
    }

    /// [`object`](Self::object) for a value that is already JSON.
    pub(crate) fn raw_object(&mut self, json: &[u8]) {
        self.comma();
        self.raw(json.strip_suffix(b"}").unwrap_or(json));
    }

    /// Writes the name of a field.
    pub(crate) fn name(&mut self, name: &str) {
        self.comma();
        self.raw(b"\"");
        self.raw(name.as_bytes());
        self.raw(b"\":");
    }

    /// Writes a field.
    pub(crate) fn field(&mut self, name: &str, value: &impl Serialize) {
        self.name(name);
        self.json(value);
    }

    /// Starts a field with a list.
    pub(crate) fn list(&mut self, name: &str) {
        self.name(name);
        self.raw(b"[");
    }

    /// Writes an item of a list.
    pub(crate) fn item(&mut self, value: &impl Serialize) {
        self.comma();
        self.json(value);
    }

    /// Writes an item of a list that is already JSON.
    pub(crate) fn raw_item(&mut self, json: &[u8]) {
        self.comma();
        self.raw(json);
    }

    /// Writes the closing bracket of an object, a list or a function call.
    pub(crate) fn end(&mut self, end: char) {
        self.raw(&[end as u8]);
    }

    fn comma(&mut self) {
        if !matches!(self.last, b'{' | b'[' | b'(' | b':') {
            self.raw(b",");
        }
    }

    /// Yields if the part is full. Call this after each record.
    pub(crate) async fn pause(&mut self) {
        if self.spent >= self.part_bytes {
            self.hand_over().await;
        }
    }

    /// Counts work that wrote nothing, such as reading records. Yields if the part is full.
    pub(crate) async fn work(&mut self, bytes: usize) {
        self.spent += bytes;
        self.pause().await;
    }

    /// Returns what a client may see. If it takes long to remove the rest, this happens outside of the master's
    /// process.
    pub(crate) async fn visible(&mut self, snapshot: ClientSnapshot) -> Snapshot {
        self.work(LOOK * snapshot.hidden_max()).await;
        snapshot.visible()
    }

    async fn hand_over(&mut self) {
        self.spent = 0;
        self.part_bytes = PART_BYTES;
        if self.parts.is_some() && !self.out.is_empty() {
            let room = Vec::with_capacity(PART_BYTES + PART_BYTES / 4);
            let part = std::mem::replace(&mut self.out, room);
            self.send(part.into()).await;
        }
        let mut gave_way = false;
        poll_fn(|cx| {
            if std::mem::replace(&mut gave_way, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }

    /// Sends the rest.
    async fn finish(mut self) {
        if !self.out.is_empty() {
            let rest = std::mem::take(&mut self.out);
            self.send(rest.into()).await;
        }
    }

    /// Sends a part when there is room. If the reader times out, this never returns, and the page
    /// is dropped.
    async fn send(&self, part: Bytes) {
        let Some(parts) = &self.parts else {
            return;
        };
        let Err(full) = parts.try_send(part) else {
            return;
        };
        let sending = parts.send(full.into_inner());
        let sent = tokio::time::timeout(PATIENCE, sending).await;
        if !matches!(sent, Ok(Ok(()))) {
            self.unread.notify_one();
            pending::<()>().await;
        }
    }
}
