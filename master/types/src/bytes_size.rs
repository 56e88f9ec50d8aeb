//! Sizes with a unit, such as `64MB`.

use crate::ParseError;
use crate::duration::split;

/// Units and their sizes in bytes, in descending order.
const UNITS: [(&str, u64); 5] =
    [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

/// Maximum length of a text to be parsed, in bytes.
const MAX_TEXT_BYTES: usize = 64;

/// Parses a size. Accepts a number, optionally with a fraction, and one of the units `B`, `KB`,
/// `MB`, `GB` and `TB`, which are multiples of 1,024. `K`, `Ki`, `KiB` and `k` are the same as
/// `KB`, and so on.
///
/// # Errors
///
/// Fails when the text has another format, or the number is negative or too large.
pub fn parse_bytes(text: &str) -> Result<u64, ParseError> {
    ParseError::limit(text, MAX_TEXT_BYTES)?;
    let (number, unit) = split(text);
    let upper = unit.to_ascii_uppercase();
    let mut ends = ["IB", "I", "B"].iter();
    let letter = ends.find_map(|end| upper.strip_suffix(end)).unwrap_or(&upper);
    let unit_bytes = UNITS
        .iter()
        .filter(|_| !unit.is_empty())
        .find(|(name, _)| name.strip_suffix('B') == Some(letter))
        .map(|(_, bytes)| *bytes);
    let unit_bytes =
        unit_bytes.ok_or_else(|| ParseError::expected("a number and B, KB, MB, GB or TB", text))?;
    if let Ok(whole) = number.parse::<u64>() {
        return whole.checked_mul(unit_bytes).ok_or_else(|| ParseError::OutOfRange(text.into()));
    }
    let number: f64 = number.parse().map_err(|_| ParseError::expected("a number", text))?;
    let bytes = (number * unit_bytes as f64).round();
    if !(0.0..u64::MAX as f64).contains(&bytes) {
        return Err(ParseError::OutOfRange(text.into()));
    }
    Ok(bytes as u64)
}

/// Formats a size as a whole number of the largest possible unit. Parsing the result returns the
/// same size.
pub fn format_bytes(bytes: u64) -> String {
    if bytes == 0 {
        return "0B".to_owned();
    }
    let whole = UNITS.iter().find(|(_, unit_bytes)| bytes.is_multiple_of(*unit_bytes));
    let (name, unit_bytes) = whole.copied().unwrap_or(("B", 1));
    format!("{}{name}", bytes / unit_bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn size_requires_number_and_unit() {
        assert_eq!(parse_bytes("64MB"), Ok(64 << 20));
        assert_eq!(parse_bytes("1.5KB"), Ok(1536));
        assert_eq!(parse_bytes("7 B"), Ok(7));
        for short in ["2G", "2g", "2gb", "2GiB", "2048M"] {
            assert_eq!(parse_bytes(short), Ok(2 << 30), "{short}");
        }
        for bad in ["", "7", "MB", "-1MB", "1PB", "1MM", "1BB", "99999999999TB"] {
            assert!(parse_bytes(bad).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn size_round_trips_as_text(bytes in any::<u64>()) {
            prop_assert_eq!(parse_bytes(&format_bytes(bytes)), Ok(bytes));
        }
    }
}
