//! Lines that wait to be sent or printed. Pure.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

/// Bytes up to which consecutive lines of one source share a chunk.
const CHUNK: usize = 4 << 10;
/// Bytes of memory that a chunk needs besides its texts.
const OVERHEAD: usize = 96;

/// Consecutive lines of one source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    /// The actor that has written them. Empty if it is unknown.
    pub(crate) source: String,
    /// Whole lines, each with its newline.
    pub(crate) text: String,
}

impl Chunk {
    fn size(&self) -> usize {
        OVERHEAD + self.source.len() + self.text.len()
    }
}

/// Lines that were taken from a backlog.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Batch {
    /// Number of lines that were dropped before these.
    pub(crate) dropped: u64,
    pub(crate) chunks: Vec<Chunk>,
}

impl Batch {
    /// Returns the number of lines, including the dropped ones.
    pub(super) fn lines(&self) -> u64 {
        self.dropped + self.chunks.iter().map(|it| it.text.lines().count() as u64).sum::<u64>()
    }
}

/// A queue that drops and counts its oldest lines when it is full.
pub(super) struct Backlog {
    chunks: VecDeque<Chunk>,
    bytes: usize,
    bytes_max: usize,
    /// Number of lines that were dropped since the last batch.
    pub(super) dropped: u64,
}

impl Backlog {
    pub(super) const fn new(bytes_max: usize) -> Backlog {
        Backlog { chunks: VecDeque::new(), bytes: 0, bytes_max, dropped: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.dropped == 0
    }

    /// Adds lines. The last one need not have a newline.
    pub(super) fn push(&mut self, source: &str, mut text: &str) {
        while !text.is_empty() {
            let beyond = text.bytes().skip(CHUNK).position(|byte| byte == b'\n');
            let (lines, rest) = text.split_at(beyond.map_or(text.len(), |at| CHUNK + at + 1));
            let open =
                self.chunks.pop_back_if(|last| last.source == source && last.text.len() < CHUNK);
            self.bytes -= open.as_ref().map_or(0, Chunk::size);
            let mut chunk =
                open.unwrap_or_else(|| Chunk { source: source.to_owned(), text: String::new() });
            chunk.text.push_str(lines);
            if !lines.ends_with('\n') {
                chunk.text.push('\n');
            }
            self.bytes += chunk.size();
            self.chunks.push_back(chunk);
            text = rest;
        }
        self.shrink_to(self.bytes_max);
    }

    /// Drops the oldest lines until the others fit into `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        self.dropped = self.take(self.bytes.saturating_sub(bytes)).lines();
    }

    /// Removes the oldest chunks, until they have at least `bytes`.
    pub(super) fn take(&mut self, bytes: usize) -> Batch {
        let (left, mut chunks) = (self.bytes.saturating_sub(bytes), Vec::new());
        while self.bytes > left
            && let Some(chunk) = self.chunks.pop_front()
        {
            self.bytes -= chunk.size();
            chunks.push(chunk);
        }
        Batch { dropped: std::mem::take(&mut self.dropped), chunks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_keeps_the_last_lines_and_counts_the_others() {
        let mut backlog = Backlog::new(4 * CHUNK);
        backlog.push("a", &"grün\n\n".repeat(10_000));
        backlog.push("b", "one\n");
        backlog.push("b", "two");
        let batch = backlog.take(usize::MAX);
        assert_eq!(batch.lines(), 20_002);
        assert!((15_000..18_000).contains(&batch.dropped), "{}", batch.dropped);
        assert_eq!(batch.chunks.last().unwrap().text, "one\ntwo\n");
        assert!(backlog.is_empty());
    }
}
