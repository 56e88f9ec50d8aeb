//! Durations with a unit, such as `1.5mins`.

use std::time::Duration;

use crate::ParseError;

/// Units in descending order: name used for output, other accepted names, and duration in
/// nanoseconds.
const UNITS: [(&str, &[&str], u64); 8] = [
    ("weeks", &["w", "week"], 604_800_000_000_000),
    ("days", &["d", "day"], 86_400_000_000_000),
    ("hrs", &["h", "hr", "hour", "hours"], 3_600_000_000_000),
    ("mins", &["m", "min", "minute", "minutes"], 60_000_000_000),
    ("secs", &["s", "sec", "second", "seconds"], 1_000_000_000),
    ("ms", &[], 1_000_000),
    ("us", &[], 1_000),
    ("ns", &[], 1),
];

/// Maximum length of a text to be parsed, in bytes.
const MAX_TEXT_BYTES: usize = 64;

/// Parses a duration. Accepts a number, optionally with a fraction, and one of the units `ns`,
/// `us`, `ms`, `secs`, `mins`, `hrs`, `days` and `weeks`. The first letter is sufficient for the
/// last five. Several parts, as in `1h30m`, are added. The maximum is 584 years.
///
/// # Errors
///
/// Fails when the text has another format, or the number is negative or too large.
pub fn parse_duration(text: &str) -> Result<Duration, ParseError> {
    ParseError::limit(text, MAX_TEXT_BYTES)?;
    let (mut sum_ns, mut rest) = (0_u64, text.trim());
    loop {
        let (number, behind) = split(rest);
        let end = behind.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(behind.len());
        let (unit, next) = behind.split_at(end);
        sum_ns = part(number, unit, text)?
            .checked_add(sum_ns)
            .ok_or_else(|| ParseError::OutOfRange(text.into()))?;
        if next.is_empty() {
            return Ok(Duration::from_nanos(sum_ns));
        }
        rest = next;
    }
}

/// Returns the nanoseconds of one part. `text` is the whole text, for error messages.
fn part(number: &str, unit: &str, text: &str) -> Result<u64, ParseError> {
    let unit_ns = UNITS
        .iter()
        .find(|(name, others, _)| *name == unit || others.contains(&unit))
        .map(|(_, _, ns)| *ns);
    let unit_ns = unit_ns
        .ok_or_else(|| ParseError::expected("a number and ns, us, ms, secs, …, weeks", text))?;
    if let Ok(whole) = number.parse::<u64>() {
        let ns = whole.checked_mul(unit_ns);
        return ns.ok_or_else(|| ParseError::OutOfRange(text.into()));
    }
    let number: f64 = number.parse().map_err(|_| ParseError::expected("a number", text))?;
    let ns = (number * unit_ns as f64).round();
    if !(0.0..u64::MAX as f64).contains(&ns) {
        return Err(ParseError::OutOfRange(text.into()));
    }
    Ok(ns as u64)
}

/// Formats a duration as a whole number of the largest possible unit, such as `90secs`. Parsing the
/// result returns the same duration, up to 584 years.
pub fn format_duration(duration: Duration) -> String {
    let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    if ns == 0 {
        return "0ns".to_owned();
    }
    let whole = UNITS.iter().find(|(_, _, unit_ns)| ns.is_multiple_of(*unit_ns));
    let (name, unit_ns) = whole.map_or(("ns", 1), |(name, _, ns)| (*name, *ns));
    format!("{}{name}", ns / unit_ns)
}

/// Splits a text into a number and the unit that follows it.
pub(crate) fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    let end = text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len());
    (text[..end].trim_end(), &text[end..])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn duration_requires_number_and_unit() {
        assert_eq!(parse_duration("5secs"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_duration("1.5mins"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("2weeks"), Ok(Duration::from_secs(1_209_600)));
        assert_eq!(parse_duration("10 ms"), Ok(Duration::from_millis(10)));
        assert_eq!(parse_duration("0.5us"), Ok(Duration::from_nanos(500)));
        for bad in [
            "",
            "5",
            "secs",
            "-5secs",
            "5 parsecs",
            "1e5secs",
            "9e99weeks",
            "nansecs",
            "1h30",
            "1h-5m",
            "1 h x",
        ] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
        assert!(parse_duration("99999999weeks").is_err());
    }

    #[test]
    fn duration_accepts_short_units_and_several_parts() {
        let secs = |text: &str| parse_duration(text).unwrap().as_secs();
        assert_eq!([secs("1s"), secs("5m"), secs("2h"), secs("1d")], [1, 300, 7_200, 86_400]);
        assert_eq!([secs("1h30m"), secs("1 hour 5 mins 2secs")], [5_400, 3_902]);
        assert!(parse_duration("500weeks 40000weeks").is_err());
    }

    #[test]
    fn duration_is_formatted_in_largest_whole_unit() {
        assert_eq!(format_duration(Duration::from_secs(90)), "90secs");
        assert_eq!(format_duration(Duration::from_secs(604_800)), "1weeks");
        assert_eq!(format_duration(Duration::ZERO), "0ns");
    }

    proptest! {
        #[test]
        fn duration_round_trips_as_text(ns in any::<u64>()) {
            let duration = Duration::from_nanos(ns);
            prop_assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
        }
    }
}
