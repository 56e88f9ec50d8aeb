//! Encodes large values that are sent and not stored, without holding several copies of them.
//!
//! Most of a large value is in long texts, byte strings and lists of numbers, whose elements always come back
//! unchanged. So the writer sets this data aside, and produces a *short form* of the value with only its first
//! elements. Above 16 MiB, only the short form is decoded to verify the value. If the type rejects the short form, as
//! a matrix that checks its size does, the whole value is verified instead.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use crate::Decoder;
use crate::error::Error;
use crate::round_trip::{self, Purpose, is_same};
use crate::token::{Form, Token, bytes_header, text_header};
use crate::writer::{Next, Value, Writer};

/// Minimum number of elements or bytes that count as long. The short form has as many, so shortening it again does not
/// change it.
pub(crate) const LONG: usize = 16 << 10;
/// Maximum size of a value that is decoded whole, in bytes. The copy is affordable, and a type that asserts its
/// invariants would print a panic for the short form.
const DECODED_MAX: usize = 16 << 20;
/// Approximate bytes of memory that an element of a list, a map, and an entry of a map take besides their content. The
/// figures are those of `serde_json::Value`, with spare capacity and the overhead of the allocator.
pub(crate) const ELEMENT_OVERHEAD: usize = 64;
pub(crate) const MAP_OVERHEAD: usize = 640;
pub(crate) const ENTRY_OVERHEAD: usize = 96;

/// Returns bytes that outlive the value which is being written, if possible without copying them.
type Keep = fn(&[u8]) -> Bytes;

/// An encoded value.
#[non_exhaustive]
pub struct Parts {
    /// The bytes for [`decode`](crate::decode), in order. Long data, and long fields of the outermost struct, are parts
    /// of their own. So values that have them in common have equal parts.
    pub parts: Vec<Bytes>,
    /// See [`size_of`].
    pub size: usize,
}

/// The data that a writer has left out.
#[derive(Default)]
pub(crate) struct Gaps {
    /// `None`: the data is only counted.
    keep: Option<Keep>,
    /// Ranges of the written bytes, each with the header and the data that replace it.
    replaced: Vec<(Range<usize>, [Bytes; 2])>,
    /// Size of the data in memory, and length of these ranges, in bytes.
    size: usize,
    written: usize,
    /// See [`size_and_overhead_of`].
    overhead: usize,
}

/// Like [`encode`](crate::encode), for a value that is sent. `keep` receives its long byte strings.
///
/// # Errors
/// If the value would not come back unchanged.
pub fn encode_parts(
    value: &dyn Value,
    decoder: Decoder<'_>,
    purpose: Purpose,
    keep: Keep,
) -> Result<Parts, Error> {
    let mut size = None;
    if let Ok(mut short) = shorten(value, Form::Compact, Some(keep)) {
        size = Some(short.size());
        let comes_back = || {
            let is_shortened = short.gaps.as_ref().is_some_and(|gaps| gaps.size > 0);
            let decoded = match short.has_some {
                _ if is_shortened && short.size() <= DECODED_MAX => {
                    decoder(&short.parts(&short.bytes.clone().into()).concat())
                }
                true => decoder(&Form::Compact.prefixed(&short.bytes)),
                false => decoder(&short.bytes),
            };
            let write = |value: &dyn Value, form| shorten(value, form, None);
            decoded.is_ok_and(|decoded| is_same(value, &short, &*decoded, write))
        };
        if catch_unwind(AssertUnwindSafe(comes_back)).unwrap_or(false) {
            let (size, written) = (short.size(), std::mem::take(&mut short.bytes));
            return Ok(Parts { parts: short.parts(&written.into()), size });
        }
    }
    let whole = round_trip::encode(value, decoder, purpose)?;
    Ok(Parts { size: size.unwrap_or(whole.len()), parts: vec![whole.into()] })
}

/// Returns the length of a value after encoding, in bytes. Long lists of numbers count with their size in memory.
/// Returns 0 if the value cannot be encoded.
#[must_use]
pub fn size_of(value: &dyn Value) -> usize {
    size_and_overhead_of(value).0
}

/// Returns [`size_of`] a value, and an estimate of the further bytes that its lists and maps take in memory. For many
/// small maps, the overhead can be more than 100 times the size.
#[must_use]
pub fn size_and_overhead_of(value: &dyn Value) -> (usize, usize) {
    let sizes = |short: Writer| (short.size(), short.gaps.map_or(0, |gaps| gaps.overhead));
    shorten(value, Form::Compact, None).map_or((0, 0), sizes)
}

fn shorten(value: &dyn Value, form: Form, keep: Option<Keep>) -> Result<Writer, Error> {
    let mut writer = Writer::new(form);
    writer.gaps = Some(Box::new(Gaps { keep, ..Gaps::default() }));
    writer.write(value)
}

/// Returns the size of the number that a reference with this type name points to. `None` for other types.
pub(crate) fn width_of(type_name: &str) -> Option<usize> {
    match type_name {
        "&u8" | "&i8" | "&bool" => Some(1),
        "&u16" | "&i16" => Some(2),
        "&u32" | "&i32" | "&f32" => Some(4),
        "&u64" | "&i64" | "&f64" | "&usize" | "&isize" => Some(8),
        _ => None,
    }
}

impl Gaps {
    /// Makes a range of the written bytes a part of its own, if it is long.
    pub(crate) fn separate(&mut self, range: Range<usize>) {
        if range.len() >= LONG {
            let inner = self.replaced.partition_point(|(gap, _)| gap.start < range.start);
            self.replaced.insert(inner, (range.start..range.start, Default::default()));
            self.replaced.push((range.end..range.end, Default::default()));
        }
    }

    /// Records that the written bytes from the position `from` on have moved to `to`.
    pub(crate) fn shift(&mut self, from: usize, to: usize) {
        for (gap, _) in self.replaced.iter_mut().rev().take_while(|(gap, _)| gap.start >= from) {
            *gap = gap.start - from + to..gap.end - from + to;
        }
    }
}

impl Writer {
    fn keep(&self) -> Option<Keep> {
        self.gaps.as_ref()?.keep
    }

    pub(crate) fn add_overhead(&mut self, bytes: impl FnOnce() -> usize) {
        if let Some(gaps) = &mut self.gaps {
            gaps.overhead = gaps.overhead.saturating_add(bytes());
        }
    }

    /// Writes `short` in place of long data with this `size` in memory. `long` has its header and its content.
    fn leave_out(
        &mut self,
        short: &[u8],
        size: usize,
        long: Option<(Vec<u8>, Bytes)>,
    ) -> Result<(), Error> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(short);
        if let Some(gaps) = &mut self.gaps {
            (gaps.size, gaps.written) = (gaps.size + size, gaps.written + short.len());
            let long = long.map(|(header, content)| [header.into(), content]);
            gaps.replaced.extend(long.map(|long| (start..self.bytes.len(), long)));
        }
        Ok(())
    }

    pub(crate) fn long_text(&mut self, text: &str) -> Result<(), Error> {
        let short = Token::Text(&text.as_bytes()[..text.ceil_char_boundary(LONG)]);
        let long = self.keep().map(|keep| (text_header(text.len()), keep(text.as_bytes())));
        self.leave_out(&short.to_bytes(), text.len(), long)
    }

    pub(crate) fn long_bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let long = self.keep().map(|keep| (bytes_header(bytes.len()), keep(bytes)));
        self.leave_out(&Token::Bytes(&bytes[..LONG]).to_bytes(), bytes.len(), long)
    }

    /// Writes a long list of numbers. A list of `u8` becomes a byte string, which is shorter.
    pub(crate) fn long_list(
        &mut self,
        element: &str,
        size: usize,
        next: Next<'_>,
    ) -> Result<(), Error> {
        let (is_bytes, mut numbers) = (element == "&u8", Writer::new(Form::Compact));
        let mut write = |numbers: &mut Writer, most: usize| {
            let (mut count, mut end) = (0, numbers.bytes.len());
            while count < most && next(numbers)? {
                (count, end) = (count + 1, end + 1);
                if is_bytes && numbers.bytes.len() > end {
                    numbers.bytes.swap_remove(end - 1); // the marker in front of a number above 127
                }
            }
            Ok::<_, Error>(count)
        };
        let header =
            |count| if is_bytes { bytes_header(count) } else { Token::List(count).to_bytes() };
        let first = write(&mut numbers, LONG)?;
        let short = [&header(first)[..], &numbers.bytes].concat();
        self.types = self.types.wrapping_add(numbers.types);
        let long = match self.keep() {
            Some(_) => {
                Some((header(first + write(&mut numbers, usize::MAX)?), numbers.bytes.into()))
            }
            None => None,
        };
        self.leave_out(&short, size, long)
    }

    fn size(&self) -> usize {
        let (size, written) = self.gaps.as_ref().map_or((0, 0), |gaps| (gaps.size, gaps.written));
        self.bytes.len() - written + size
    }

    /// Returns the complete value, whose written bytes are `short`.
    fn parts(&self, short: &Bytes) -> Vec<Bytes> {
        let mut parts = Vec::from_iter(self.has_some.then(|| Form::Compact.prefixed(&[]).into()));
        let mut start = 0;
        for (gap, long) in self.gaps.iter().flat_map(|gaps| &gaps.replaced) {
            parts.push(short.slice(start..gap.start));
            parts.extend_from_slice(long);
            start = gap.end;
        }
        parts.push(short.slice(start..));
        parts.retain(|part| !part.is_empty());
        parts
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};

    use super::*;

    /// Checks that a value comes back, and returns its parts.
    fn parts<T: Serialize + DeserializeOwned + PartialEq>(value: T) -> Vec<Bytes> {
        let encoded =
            encode_parts(&value, crate::decoder::<T>, Purpose::Reply, Bytes::copy_from_slice);
        let Parts { parts, size } = encoded.unwrap();
        assert!(crate::decode::<T>(&parts.concat()).unwrap() == value);
        assert_eq!(size, size_of(&value));
        parts
    }

    #[derive(PartialEq, Serialize, Deserialize)]
    struct Flattened {
        first: String,
        #[serde(flatten)]
        rest: BTreeMap<String, Vec<i16>>,
    }

    #[test]
    fn long_data_is_kept_apart() {
        let bytes = Vec::from_iter((0..3 * LONG).map(|number| number as u8));
        assert_eq!(parts(bytes.clone())[1], bytes);
        assert_eq!(parts((1, serde_bytes::ByteBuf::from(bytes.clone())))[2], bytes);
        assert_eq!(parts("€".repeat(LONG))[1], "€".repeat(LONG));
        assert_eq!(parts((Some(None::<u8>), uuid::Uuid::max(), vec![0.5_f32; LONG + 1])).len(), 4);
        assert_eq!(size_of(&vec![0.5_f32; 2 * LONG]), 8 * LONG);
        assert_eq!(parts((Some(()), "€".repeat(DECODED_MAX / 2))).len(), 4);
        // The header of this map grows after its entries were written.
        let rest =
            (0..20).map(|key| (key.to_string(), vec![-300; if key == 7 { 2 * LONG } else { 1 }]));
        assert_eq!(parts(Flattened { first: "a".repeat(2 * LONG), rest: rest.collect() }).len(), 7);
    }

    #[test]
    fn only_maps_and_lists_of_other_things_than_numbers_have_overhead() {
        #[derive(Serialize, Clone)]
        struct Point {
            x: u8,
        }
        let overhead = |value: &dyn Value| size_and_overhead_of(value).1;
        assert_eq!(overhead(&("a".repeat(LONG), vec![0.5_f32; 100], vec![7_u8; LONG])), 0);
        assert_eq!(overhead(&vec![Point { x: 1 }; 100]), 6400);
        assert_eq!(overhead(&serde_json::json!(vec![Point { x: 1 }; 100])), 80_000);
        assert_eq!(overhead(&serde_json::json!({})), 0);
    }

    #[test]
    fn type_that_rejects_the_short_form_is_verified_whole() {
        #[derive(PartialEq, Serialize, Deserialize)]
        #[serde(try_from = "(usize, String)")]
        struct Matrix(usize, String);
        impl TryFrom<(usize, String)> for Matrix {
            type Error = &'static str;
            fn try_from((size, cells): (usize, String)) -> Result<Matrix, &'static str> {
                assert!(size % 2 == 0 || size == cells.len());
                (size == cells.len()).then_some(Matrix(size, cells)).ok_or("wrong size")
            }
        }
        let sizes = [2 * LONG, DECODED_MAX, DECODED_MAX + 1];
        assert_eq!(sizes.map(|size| parts(Matrix(size, "a".repeat(size))).len()), [3, 1, 1]);

        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Numbers {
            Narrow(Vec<u16>),
            Wide(Vec<u64>),
        }
        let (wide, decoder) = (Numbers::Wide(vec![1; LONG]), crate::decoder::<Numbers>);
        assert!(encode_parts(&wide, decoder, Purpose::Reply, Bytes::copy_from_slice).is_err());
    }

    #[test]
    fn equal_long_field_is_an_equal_part() {
        #[derive(PartialEq, Serialize, Deserialize)]
        struct Member {
            rank: u32,
            words: Vec<String>,
            seed: u32,
        }
        let member = |rank| parts(Member { rank, words: vec!["a".into(); LONG], seed: rank });
        assert!(member(1)[1].len() > LONG && member(1)[1] == member(1000)[1]);
    }
}
