//! Keys and values, and how they are sorted and partitioned.

mod key_fields;
mod partition;
mod sort;
mod spill;

use serde::{Deserialize, Serialize};

pub(crate) use self::key_fields::{KeyParts, Order};
pub(crate) use self::partition::Partitioner;
pub(crate) use self::sort::{Buffer, Sorter};
pub(crate) use self::spill::{PartWriter, merge};

/// A key and its value. Neither contains a newline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

/// Defines where the key of a line ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyEnd {
    /// Separator between fields. Default: a tab.
    pub(crate) separator: String,
    /// Number of fields in the key.
    pub(crate) fields: usize,
}

impl KeyEnd {
    /// Splits a line into key and value. If it has too few fields, the whole line is the key.
    pub(crate) fn split<'a>(&self, line: &'a [u8]) -> (&'a [u8], &'a [u8]) {
        let separator = self.separator.as_bytes();
        let mut from = 0;
        for field in 1..=self.fields {
            let Some(at) = find(&line[from..], separator) else {
                break;
            };
            if field == self.fields {
                return (&line[..from + at], &line[from + at + separator.len()..]);
            }
            from += at + separator.len();
        }
        (line, &[])
    }
}

/// Returns the position of `part` in `text`. `None` if `part` is empty or missing.
fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    match part {
        [] => None,
        [byte] => text.iter().position(|other| other == byte),
        part => text.windows(part.len()).position(|window| window == part),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_configured_number_of_fields() {
        let split = |separator: &str, fields, line: &'static str| {
            let end = KeyEnd { separator: separator.to_owned(), fields };
            let (key, value) = end.split(line.as_bytes());
            (String::from_utf8(key.to_vec()).unwrap(), String::from_utf8(value.to_vec()).unwrap())
        };
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(split("\t", 1, "a\tb\tc"), pair("a", "b\tc"));
        assert_eq!(split("\t", 2, "a\tb\tc"), pair("a\tb", "c"));
        assert_eq!(split("\t", 3, "a\tb\tc"), pair("a\tb\tc", ""));
        assert_eq!(split("::", 1, "a:b::c"), pair("a:b", "c"));
        assert_eq!(split("\t", 1, ""), pair("", ""));
        assert_eq!(split("\t", 0, "a\tb"), pair("a\tb", ""));
    }
}
