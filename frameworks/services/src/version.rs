//! Versions of apps: the times of their changes, in Marathon's format.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use time::{Date, OffsetDateTime};

/// Time of a change, in milliseconds since 1970. No two changes of a scheduler have the same one.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Version(pub u64);

/// The text is not a version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a version: expected a time such as 2026-01-31T12:00:00.000Z")]
pub struct BadVersion(String);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.0 / 1_000).ok();
        let time = seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
        let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
        let (hour, minute, second) = time.to_hms();
        let ms = self.0 % 1_000;
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
    }
}

impl FromStr for Version {
    type Err = BadVersion;

    /// Parses the format of `Display`; milliseconds may be missing.
    fn from_str(text: &str) -> Result<Version, BadVersion> {
        read(text).ok_or_else(|| BadVersion(text.chars().take(40).collect()))
    }
}

fn read(text: &str) -> Option<Version> {
    let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
    let (time, ms) = time.split_once('.').unwrap_or((time, "000"));
    let mut date = date.splitn(3, '-');
    let mut time = time.splitn(3, ':').map(|part| part.parse::<u8>().ok());
    let year = date.next()?.parse().ok()?;
    let month: u8 = date.next()?.parse().ok()?;
    let date = Date::from_calendar_date(year, month.try_into().ok()?, date.next()?.parse().ok()?);
    let date = date.ok()?.with_hms(time.next()??, time.next()??, time.next()??).ok()?;
    let seconds = u64::try_from(date.assume_utc().unix_timestamp()).ok()?;
    let ms = ms.get(..3).unwrap_or(ms).parse::<u64>().ok()?;
    Some(Version(seconds * 1_000 + ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_round_trip() {
        let version = Version(1_700_000_000_007);
        assert_eq!(version.to_string(), "2023-11-14T22:13:20.007Z");
        assert_eq!(version.to_string().parse(), Ok(version));
        assert_eq!(Version(u64::MAX).to_string().len(), 24);
        for bad in ["", "yesterday", "2023-11-14", "1969-01-01T00:00:00Z"] {
            assert!(bad.parse::<Version>().is_err(), "{bad}");
        }
    }
}
