//! Differences between times, and between the clocks of two machines.

/// Difference that is reported, in milliseconds. Smaller ones can be the delay of a message to a busy
/// process.
pub const TOLERANCE_MS: i64 = 60_000;

/// Precision of differences, in milliseconds. Delays should not look like changes.
const PRECISION_MS: i64 = 10_000;

/// Units of time with their length in milliseconds, the longest first.
const UNITS: [(&str, u64); 4] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)];

/// Returns the time between two events in its largest unit: `0s`, `12s`, `3m`, `5h`, `2d`.
pub fn elapsed(now_ms: u64, then_ms: u64) -> String {
    let distance = now_ms.saturating_sub(then_ms);
    let unit = UNITS.iter().find(|(_, unit_ms)| distance >= *unit_ms);
    unit.map_or("0s".to_owned(), |(name, unit_ms)| format!("{}{name}", distance / unit_ms))
}

/// Returns the day in UTC of a time in milliseconds since 1970, such as `2026-12-24`.
pub fn date(at_ms: u64) -> String {
    let seconds = i64::try_from(at_ms / 1_000).unwrap_or(i64::MAX);
    let at = time::OffsetDateTime::from_unix_timestamp(seconds);
    at.unwrap_or(time::OffsetDateTime::UNIX_EPOCH).date().to_string()
}

/// Returns the time by which another machine's clock is ahead of this one, in milliseconds, rounded
/// to 10 s. Negative if it is behind, 0 if the difference is less than [`TOLERANCE_MS`].
#[must_use]
pub fn ahead_ms(other_ms: u64, now_ms: u64) -> i64 {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    let ahead_ms = signed(other_ms).saturating_sub(signed(now_ms));
    let half = ahead_ms.signum() * PRECISION_MS / 2;
    let rounded = ahead_ms.saturating_add(half) / PRECISION_MS * PRECISION_MS;
    if rounded.saturating_abs() < TOLERANCE_MS {
        return 0;
    }
    rounded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differences_of_minutes_are_noticeable() {
        let now_ms = 1_000_000_000;
        for (other_ms, ahead) in [
            (now_ms, 0),
            (now_ms - 20_000, 0),
            (now_ms + 54_000, 0),
            (now_ms + 300_400, 300_000),
            (now_ms - 299_600, -300_000),
        ] {
            assert_eq!(ahead_ms(other_ms, now_ms), ahead, "{other_ms}");
        }
        assert!(ahead_ms(u64::MAX, now_ms) > 0 && ahead_ms(0, u64::MAX) < 0);
    }
}
