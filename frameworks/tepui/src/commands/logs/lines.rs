//! Joins the pieces of a task's output to lines with times, and parses the times that select them.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use containers::OutputPiece;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::output::Stream;

/// Length in bytes at which a line without a newline is ended.
const LINE_MAX: usize = 1 << 20;

/// A line of output.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Line {
    /// Time of its last piece, in microseconds since 1970.
    pub(super) time_us: u64,
    pub(super) stream: Stream,
    pub(super) text: Vec<u8>,
}

impl Line {
    /// Returns the text after its time, in Docker's format.
    pub(super) fn with_time(&self) -> Vec<u8> {
        let time = Timestamp::from_microsecond(self.time_us as i64).unwrap_or(Timestamp::MAX);
        [format!("{time:.9} ").as_bytes(), &self.text].concat()
    }
}

/// Returns the stream that a piece belongs to.
pub(super) fn stream_of(piece: &OutputPiece) -> Stream {
    if piece.descriptor == 1 { Stream::Stdout } else { Stream::Stderr }
}

/// Returns the offsets of a piece. The first piece that is read of a stream is extended to the beginning of its line.
pub(super) fn range_of(piece: &OutputPiece, is_first: bool) -> Range<u64> {
    let before = if is_first { piece.continued.min(LINE_MAX as u32) } else { 0 };
    let length = piece.length.min(LINE_MAX as u32);
    piece.offset.saturating_sub(before.into())..piece.offset + u64::from(length)
}

/// The lines of a task that have been read, and are not printed yet.
#[derive(Debug, Default)]
pub(super) struct Lines {
    /// The incomplete line of each stream. `None`: no piece of it has been read.
    open: [Option<Line>; 2],
    pub(super) complete: VecDeque<Line>,
}

impl Lines {
    /// Returns for each stream whether a piece of it has been read.
    pub(super) fn begun(&self) -> [bool; 2] {
        self.open.each_ref().map(Option::is_some)
    }

    /// Adds the content of a piece.
    pub(super) fn add(&mut self, piece: &OutputPiece, bytes: &[u8]) {
        let (time_us, stream) = (piece.time_us, stream_of(piece));
        let empty = || Line { time_us, stream, text: Vec::new() };
        let open = self.open[stream as usize].get_or_insert_with(empty);
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            open.time_us = time_us;
            open.text.extend_from_slice(part);
            if !part.ends_with(b"\n") && open.text.len() >= LINE_MAX {
                open.text.push(b'\n');
            }
            if open.text.ends_with(b"\n") {
                self.complete.push_back(mem::replace(open, empty()));
            }
        }
    }

    /// Ends the incomplete lines.
    pub(super) fn finish(&mut self) {
        let open = self.open.iter_mut().filter_map(Option::take);
        for mut line in open.filter(|line| !line.text.is_empty()) {
            line.text.push(b'\n');
            let place = self.complete.partition_point(|other| other.time_us <= line.time_us);
            self.complete.insert(place, line);
        }
    }
}

/// Parses the value of `--since` or `--until`, to microseconds since 1970.
pub(super) fn time(text: &str) -> Result<u64, &'static str> {
    let expected = "expected a duration such as 10m, or a time such as 2026-01-31T12:00:00Z";
    let time_us = time_at(text, Timestamp::now(), &TimeZone::system()).ok_or(expected)?;
    Ok(time_us.max(0) as u64)
}

/// Accepts the forms of Docker: a duration before `now`, seconds since 1970, and a date or time, by default in `zone`.
fn time_at(text: &str, now: Timestamp, zone: &TimeZone) -> Option<i64> {
    if let Ok(seconds) = text.parse::<f64>() {
        return (seconds.is_finite() && seconds >= 0.0).then(|| (seconds * 1e6).round() as i64);
    }
    if let Ok(ago) = types::parse_duration(text) {
        return Some(now.as_microsecond() - ago.as_micros() as i64);
    }
    let local = || zone.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    text.parse().ok().or_else(local).map(Timestamp::as_microsecond)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(time_us: u64, fields: &str) -> OutputPiece {
        OutputPiece::parse(format!("{time_us:016} {fields}").as_bytes()).unwrap()
    }

    #[test]
    fn lines_of_both_streams_are_whole_and_in_order() {
        let mut lines = Lines::default();
        lines.add(&piece(1, "1 0 6 0"), b"one\ntw");
        lines.add(&piece(2, "2 0 9 0"), b"error\nend");
        lines.add(&piece(3, "1 6 2 2"), b"o\n");
        lines.finish();
        let all = lines.complete.iter().map(|line| (line.time_us, line.stream, &line.text[..]));
        let expected: [(u64, Stream, &[u8]); 4] = [
            (1, Stream::Stdout, b"one\n"),
            (2, Stream::Stderr, b"error\n"),
            (2, Stream::Stderr, b"end\n"),
            (3, Stream::Stdout, b"two\n"),
        ];
        assert_eq!(Vec::from_iter(all), expected);
        assert_eq!(lines.complete[0].with_time(), b"1970-01-01T00:00:00.000001000Z one\n");
    }

    #[test]
    fn reading_begins_at_the_beginning_of_a_line() {
        assert_eq!(range_of(&piece(3, "1 6 2 2"), true), 4..8);
        assert_eq!(range_of(&piece(3, "1 6 2 2"), false), 6..8);
    }

    #[test]
    fn times_are_read_as_by_docker() {
        let now = Timestamp::from_second(1_700_000_000).unwrap();
        let zone = TimeZone::fixed(jiff::tz::offset(2));
        for (text, expected_ms) in [
            ("1m30s", Some(1_699_999_910_000)),
            ("1700000000.25", Some(1_700_000_000_250)),
            ("2023-11-14T22:13:20.500000000Z", Some(1_700_000_000_500)),
            ("2023-11-14T23:13:20+01:00", Some(1_700_000_000_000)),
            ("2023-11-15T00:13:20", Some(1_700_000_000_000)),
            ("2023-11-15", Some(1_699_999_200_000)),
            ("yesterday", None),
            ("inf", None),
            ("", None),
        ] {
            assert_eq!(time_at(text, now, &zone), expected_ms.map(|ms: i64| ms * 1_000), "{text}");
        }
    }
}
