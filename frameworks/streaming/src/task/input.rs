//! Reads a split of the input, and writes its lines to the mapper.

use std::io::{self, BufRead, BufReader, Write};

use super::program::Reporter;
use crate::codec::Codec;
use crate::counters::{FRAMEWORK, INPUT};
use crate::files::Location;
use crate::job::{InputFormat, MapInput, Split};

const BUFFER_BYTES: usize = 1 << 18;

/// Writes the lines of a split to a mapper.
pub(super) fn feed(
    split: &Split,
    file: &Location,
    (format, input): (InputFormat, &MapInput),
    reporter: &Reporter,
    to: &mut dyn Write,
) -> io::Result<()> {
    let codec = Codec::of_name(file.uri.name()).map_err(io::Error::other)?;
    let mut lines = match codec {
        Codec::Plain => Lines::open(split, file, format)?,
        codec => {
            let from = file.read(0).map_err(io::Error::other)?;
            let from = Box::new(BufReader::with_capacity(BUFFER_BYTES, codec.reader(from)));
            Lines { from, at: 0, end: u64::MAX, may_begin_at_end: false }
        }
    };
    let (mut line, mut count, begin) = (Vec::new(), 0, lines.at);
    let fed = loop {
        let start = lines.at;
        match lines.next(&mut line) {
            Ok(true) => {}
            Ok(false) => break Ok(()),
            Err(error) => break Err(error),
        }
        count += 1;
        if let Err(error) = write(format, input, start, &line, to) {
            break Err(error);
        }
    };
    reporter.count(FRAMEWORK, "Map input records", count);
    reporter.count(INPUT, "Bytes Read", lines.at - begin);
    fed
}

/// Writes a line in the format that the mapper reads: the key, unless it is disabled, and the
/// value.
fn write(
    format: InputFormat,
    input: &MapInput,
    start: u64,
    line: &[u8],
    to: &mut dyn Write,
) -> io::Result<()> {
    let (key, value) = match format {
        InputFormat::Text | InputFormat::Lines(_) => (None, line),
        InputFormat::KeyValue => {
            let (key, value) = input.key.split(line);
            (Some(key), value)
        }
    };
    if input.has_key {
        match key {
            Some(key) => to.write_all(key)?,
            None => write!(to, "{start}")?,
        }
        to.write_all(input.separator.as_bytes())?;
    }
    to.write_all(value)?;
    to.write_all(b"\n")
}

/// Reads the lines that begin in a byte range.
struct Lines {
    from: Box<dyn BufRead>,
    /// Offset of the next line.
    at: u64,
    end: u64,
    /// True if a line that begins exactly at the end belongs to this range. The reader of the next
    /// range skips its first line, because it cannot know whether that line is complete.
    may_begin_at_end: bool,
}

impl Lines {
    fn open(split: &Split, file: &Location, format: InputFormat) -> io::Result<Lines> {
        let from = file.read(split.start).map_err(io::Error::other)?;
        let from = Box::new(BufReader::with_capacity(BUFFER_BYTES, from));
        let end = split.start + split.length;
        let is_cut_at_lines = matches!(format, InputFormat::Lines(_));
        let mut lines = Lines { from, at: split.start, end, may_begin_at_end: !is_cut_at_lines };
        if split.start > 0 && !is_cut_at_lines {
            lines.skip()?;
        }
        Ok(lines)
    }

    /// Skips the rest of the current line.
    fn skip(&mut self) -> io::Result<()> {
        self.at += self.from.skip_until(b'\n')? as u64;
        Ok(())
    }

    /// Reads the next line without its newline. Returns false at the end.
    fn next(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        line.clear();
        if self.at > self.end || self.at == self.end && !self.may_begin_at_end {
            return Ok(false);
        }
        let length = self.from.read_until(b'\n', line)?;
        self.at += length as u64;
        if line.ends_with(b"\n") {
            line.pop();
            if line.ends_with(b"\r") {
                line.pop();
            }
        }
        Ok(length > 0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::files::{Conf, Sites};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn each_line_is_read_by_exactly_one_map(
            text in "[ab\n]{0,40}",
            cuts in prop::collection::btree_set(0_u64..40, 0..4),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("text");
            std::fs::write(&path, &text).unwrap();
            let file = Sites::new(Conf::default()).locate(path.to_str().unwrap()).unwrap();
            let length = text.len() as u64;
            let inside = cuts.into_iter().filter(|cut| *cut > 0 && *cut < length);
            let cuts: Vec<u64> = [0].into_iter().chain(inside).chain([length]).collect();
            let mut read = Vec::new();
            for cut in cuts.windows(2) {
                let split = Split { file: String::new(), start: cut[0], length: cut[1] - cut[0] };
                let format = (InputFormat::Text, &MapInput::default());
                feed(&split, &file, format, &Reporter::default(), &mut read).unwrap();
            }
            let missing = !text.is_empty() && !text.ends_with('\n');
            let whole = if missing { text + "\n" } else { text };
            prop_assert_eq!(String::from_utf8(read).unwrap(), whole);
        }
    }

    #[test]
    fn mappers_read_keys_unless_disabled() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("text");
        std::fs::write(&path, "one\r\ntwo\t2\nsix\n").unwrap();
        let file = Sites::new(Conf::default()).locate(path.to_str().unwrap()).unwrap();
        let read = |format, has_key, start, length| {
            let input = MapInput { has_key, separator: "|".to_owned(), ..MapInput::default() };
            let (split, mut read) = (Split { file: String::new(), start, length }, Vec::new());
            let reporter = Reporter::default();
            feed(&split, &file, (format, &input), &reporter, &mut read).unwrap();
            String::from_utf8(read).unwrap()
        };
        let pairs = |has_key| read(InputFormat::KeyValue, has_key, 0, 15);
        assert_eq!(pairs(true), "one|\ntwo|2\nsix|\n");
        assert_eq!(pairs(false), "\n2\n\n");
        let lines = |has_key| read(InputFormat::Lines(1), has_key, 5, 6);
        assert_eq!((lines(true), lines(false)), ("5|two\t2\n".into(), "two\t2\n".into()));
    }
}
