//! Repeating intervals of ISO 8601: `R[n]/start/period`.

use std::time::Duration;

use jiff::civil::Time;
use jiff::fmt::temporal::{Pieces, SpanParser};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

use super::BadSchedule;

/// Minimum period of a schedule with several times. A program that runs more often should be a service.
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// A repeating interval of ISO 8601: a first time, and others at the distance of a period.
///
/// Periods follow the calendar: a day after half past two is half past two, even if the clocks changed
/// that night, and a month after the 31st is the last day of the next month. Each time is
/// counted from the first one, so the month after that has a run on the 31st again.
#[derive(Debug, Clone)]
pub(super) struct Interval {
    /// Number of times. `None`: unlimited.
    pub(super) repeat: Option<u64>,
    pub(super) start: ZonedDateTime,
    pub(super) period: Span,
}

impl Interval {
    pub(super) fn at(&self, index: u64) -> Option<u64> {
        match self.repeat {
            Some(most) if index >= most => None,
            Some(_) | None => self.zoned(index).and_then(|at| millis(&at)),
        }
    }

    /// Returns the first index from `from` on whose time is not before `since_ms`, or the number of times.
    pub(super) fn first_since(&self, from: u64, since_ms: u64) -> u64 {
        let is_before = |index: u64| self.at(index).is_some_and(|at| at < since_ms);
        let (mut low, mut step) = (from, 1_u64);
        while is_before(low.saturating_add(step)) {
            low = low.saturating_add(step);
            step = step.saturating_mul(2);
        }
        let mut high = low.saturating_add(step);
        // Times below `low` are before `since_ms`; the one at `high` is not.
        while low < high {
            let middle = low + (high - low) / 2;
            match is_before(middle) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }

    pub(super) fn rest(&self, index: u64) -> String {
        let repeat = self.repeat.map(|most| most.saturating_sub(index));
        let repeat = repeat.map_or_else(String::new, |left| left.to_string());
        let at = self.zoned(index).unwrap_or_else(|| self.start.clone());
        let format = match at.time_zone() == &TimeZone::UTC {
            true => "%Y-%m-%dT%H:%M:%S.%3fZ",
            false => "%Y-%m-%dT%H:%M:%S.%3f%:z",
        };
        format!("R{repeat}/{}/{}", at.strftime(format), self.period)
    }

    fn zoned(&self, index: u64) -> Option<ZonedDateTime> {
        let span = self.period.checked_mul(i64::try_from(index).ok()?).ok()?;
        self.start.checked_add(span).ok()
    }
}

/// Parses the start of a schedule. Empty: now.
pub(super) fn start_of(
    text: &str,
    zone: Option<TimeZone>,
    now_ms: u64,
) -> Result<ZonedDateTime, BadSchedule> {
    let bad = || BadSchedule::Start(text.to_owned());
    if text.is_empty() {
        let now = i64::try_from(now_ms).map_err(|_| bad())?;
        let now = Timestamp::from_millisecond(now).map_err(|_| bad())?;
        return Ok(now.to_zoned_datetime(zone.unwrap_or(TimeZone::UTC)));
    }
    let pieces = Pieces::parse(text).map_err(|_| bad())?;
    let clock = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    let zone = match (zone, pieces.to_time_zone().map_err(|_| bad())?) {
        (Some(zone), _) | (None, Some(zone)) => zone,
        (None, None) => match pieces.to_numeric_offset() {
            Some(offset) if !offset.is_zero() => TimeZone::fixed(offset),
            Some(_) | None => TimeZone::UTC,
        },
    };
    let start = clock.to_zoned_datetime(zone).map_err(|_| bad())?;
    millis(&start).map(|_| start).ok_or_else(bad)
}

/// Parses the period of a schedule.
pub(super) fn period_of(
    text: &str,
    start: &ZonedDateTime,
    may_be_zero: bool,
) -> Result<Span, BadSchedule> {
    let bad = || BadSchedule::Period(text.to_owned());
    if !text.starts_with('P') {
        return Err(bad());
    }
    let period = SpanParser::new().parse_span(text).map_err(|_| bad())?;
    let length = period.to_duration(start).map_err(|_| bad())?;
    match Duration::try_from(length) {
        Ok(length) if length >= PERIOD_MIN || may_be_zero => Ok(period),
        Ok(_) | Err(_) => Err(bad()),
    }
}

fn millis(at: &ZonedDateTime) -> Option<u64> {
    u64::try_from(at.timestamp().as_millisecond()).ok()
}
