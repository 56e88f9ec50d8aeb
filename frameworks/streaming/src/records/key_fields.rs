//! Parts of keys for sorting and partitioning, in the syntax of `sort` and Hadoop's
//! KeyFieldBasedComparator and KeyFieldBasedPartitioner: `-k1,2nr`.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::find;

/// A `-k` option: a range from one character of a field to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyPart {
    /// First field and character, both counted from 0.
    from: (usize, usize),
    /// Last field, counted from 0, and the end of the range in it. `None`: up to the end of the
    /// key, or of the field.
    to: Option<(usize, Option<usize>)>,
    is_number: bool,
    is_reversed: bool,
}

/// Sort order of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Compares all bytes of the keys.
    Bytes,
    /// Compares these parts in turn.
    Parts(KeyParts),
}

/// Parts of a key that consists of fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyParts {
    pub(super) separator: String,
    pub(super) parts: Vec<KeyPart>,
}

impl Order {
    pub(crate) fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        let parts = match self {
            Order::Bytes => return a.cmp(b),
            Order::Parts(parts) => parts,
        };
        for part in &parts.parts {
            let (a, b) = (parts.cut(part, a), parts.cut(part, b));
            let order = match part.is_number {
                true => compare_numbers(a, b),
                false => a.cmp(b),
            };
            let order = if part.is_reversed { order.reverse() } else { order };
            if order.is_ne() {
                return order;
            }
        }
        Ordering::Equal
    }
}

impl KeyParts {
    /// Parses options such as `-k1,1 -k2,2nr`. `-n` and `-r` apply to all parts without flags of
    /// their own.
    ///
    /// # Errors
    /// Returns a message if the options are invalid.
    pub(crate) fn parse(options: &str, separator: &str) -> Result<KeyParts, String> {
        let wrong = |word: &str| {
            format!(
                "`{word}` is not a valid part of a key: use for example `-k1,2`, `-k2n` or `-k2nr`"
            )
        };
        let mut words = options.split_whitespace();
        let (mut parts, mut flags) = (Vec::new(), String::new());
        while let Some(word) = words.next() {
            match word.strip_prefix("-k") {
                Some("") => {
                    let said = words.next().ok_or_else(|| wrong(word))?;
                    parts.push(part(said).ok_or_else(|| wrong(said))?);
                }
                Some(said) => parts.push(part(said).ok_or_else(|| wrong(word))?),
                None => match word.strip_prefix('-') {
                    Some(said) if said.chars().all(|c| "nr".contains(c)) => flags.push_str(said),
                    Some(_) | None => return Err(wrong(word)),
                },
            }
        }
        if parts.is_empty() {
            let whole = KeyPart { from: (0, 0), to: None, is_number: false, is_reversed: false };
            parts.push(whole);
        }
        for part in parts.iter_mut().filter(|part| !part.is_number && !part.is_reversed) {
            part.is_number = flags.contains('n');
            part.is_reversed = flags.contains('r');
        }
        Ok(KeyParts { separator: separator.to_owned(), parts })
    }

    /// Returns a part of a key. Empty if the key has too few fields.
    pub(super) fn cut<'a>(&self, part: &KeyPart, key: &'a [u8]) -> &'a [u8] {
        let Some((start, end)) = self.field(key, part.from.0) else {
            return &[];
        };
        let start = (start + part.from.1).min(end);
        let last = part.to.map(|(field, character)| (self.field(key, field), character));
        let end = match last {
            None | Some((None, _)) => key.len(),
            Some((Some((_, end)), None)) => end,
            Some((Some((begin, end)), Some(count))) => (begin + count).min(end),
        };
        &key[start..end.max(start)]
    }

    /// Returns the start and end of a field.
    fn field(&self, key: &[u8], number: usize) -> Option<(usize, usize)> {
        let separator = self.separator.as_bytes();
        let mut start = 0;
        for _ in 0..number {
            start += find(&key[start..], separator)? + separator.len();
        }
        let length = find(&key[start..], separator).unwrap_or(key.len() - start);
        Some((start, start + length))
    }
}

/// Parses `1.2,3.4nr`.
fn part(text: &str) -> Option<KeyPart> {
    let position = |text: &str| -> Option<(usize, Option<usize>)> {
        let (field, character) = match text.split_once('.') {
            Some((field, character)) => (field, Some(character.parse().ok()?)),
            None => (text, None),
        };
        Some((field.parse::<usize>().ok()?.checked_sub(1)?, character))
    };
    let bare = text.trim_end_matches(['n', 'r']);
    let flags = &text[bare.len()..];
    let (from, to) = match bare.split_once(',') {
        Some((from, to)) => (from.trim_end_matches(['n', 'r']), Some(position(to)?)),
        None => (bare, None),
    };
    let (field, character) = position(from)?;
    Some(KeyPart {
        from: (field, character.unwrap_or(1).checked_sub(1)?),
        // Character 0 means the end of the field.
        to: to.map(|(field, character)| (field, character.filter(|character| *character > 0))),
        is_number: flags.contains('n'),
        is_reversed: flags.contains('r'),
    })
}

/// Compares decimal numbers of any length. Text that is not a number counts as 0.
fn compare_numbers(a: &[u8], b: &[u8]) -> Ordering {
    let (a, b) = (Number::read(a), Number::read(b));
    match (a.is_negative, b.is_negative) {
        (false, false) => a.compare_size(&b),
        (true, true) => b.compare_size(&a),
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
    }
}

struct Number<'a> {
    is_negative: bool,
    /// Digits before the point, without leading zeros.
    whole: &'a [u8],
    /// Digits after the point, without trailing zeros.
    fraction: &'a [u8],
}

impl<'a> Number<'a> {
    fn read(text: &'a [u8]) -> Number<'a> {
        let text = text.trim_ascii();
        let (is_negative, text) = match text {
            [b'-', rest @ ..] => (true, rest),
            text => (false, text),
        };
        let digits = |text: &[u8]| text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (whole, rest) = text.split_at(digits(text));
        let fraction = rest.strip_prefix(b".").unwrap_or_default();
        let fraction = &fraction[..digits(fraction)];
        let zeros = whole.iter().take_while(|byte| **byte == b'0').count();
        let last = fraction.iter().rposition(|byte| *byte != b'0').map_or(0, |last| last + 1);
        let (whole, fraction) = (&whole[zeros..], &fraction[..last]);
        let is_zero = whole.is_empty() && fraction.is_empty();
        Number { is_negative: is_negative && !is_zero, whole, fraction }
    }

    fn compare_size(&self, other: &Number<'_>) -> Ordering {
        let longer = self.whole.len().cmp(&other.whole.len());
        longer.then_with(|| (self.whole, self.fraction).cmp(&(other.whole, other.fraction)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(options: &str, keys: &[&str]) -> Vec<String> {
        let order = Order::Parts(KeyParts::parse(options, ",").unwrap());
        let mut keys: Vec<String> = keys.iter().map(|key| (*key).to_owned()).collect();
        keys.sort_by(|a, b| order.compare(a.as_bytes(), b.as_bytes()));
        keys
    }

    #[test]
    fn keys_are_sorted_by_their_parts() {
        let keys = ["b,10", "a,9", "a,10", "b,-1.5", "b,-1.25"];
        let first = ["a,9", "a,10", "b,10", "b,-1.5", "b,-1.25"];
        assert_eq!(sorted("-k1,1", &keys), first, "the sort is stable");
        let all = ["a,10", "a,9", "b,10", "b,-1.25", "b,-1.5"];
        assert_eq!(sorted("-k1,1 -k2,2nr", &keys), all);
        assert_eq!(sorted("-nr -k 2", &["x,1", "x,100", "x,20"]), ["x,100", "x,20", "x,1"]);
        assert_eq!(sorted("-k1.2,1.2", &["ab", "ba"]), ["ba", "ab"]);
        assert_eq!(sorted("", &["b", "a"]), ["a", "b"]);
    }

    #[test]
    fn numbers_have_any_length() {
        let compare = |a: &str, b: &str| compare_numbers(a.as_bytes(), b.as_bytes());
        assert_eq!(compare("9007199254740993", "9007199254740992"), Ordering::Greater);
        assert_eq!(compare("007.50", "7.5"), Ordering::Equal);
        assert_eq!(compare("-0", "x"), Ordering::Equal);
        assert_eq!(compare("-10", "-9"), Ordering::Less);
        assert_eq!(compare("1.05", "1.5"), Ordering::Less);
    }

    #[test]
    fn other_options_are_rejected() {
        for options in ["-k", "-k0", "-kx", "-u", "1,2", "-k1,"] {
            assert!(KeyParts::parse(options, "\t").is_err(), "{options}");
        }
    }
}
