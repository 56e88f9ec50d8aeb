//! Schedules: repeating intervals of ISO 8601, `R[n]/start/period`, or the times of a crontab, in a time zone.

mod interval;

use std::time::Duration;

use jiff::fmt::temporal::SpanParser;
use jiff::tz::TimeZone;
use jiff::{SpanRelativeTo, Timestamp};

use self::interval::{Interval, period_of, start_of};
use crate::crontab::{self, Crontab};
use crate::zones;

/// Maximum length of a schedule, in bytes.
pub(crate) const TEXT_MAX: usize = 200;
/// Maximum number of times of a crontab that are counted.
const COUNT_MAX: usize = 10_000;

/// The times at which a job is due. Each has an index, which grows with time.
#[derive(Debug, Clone)]
pub struct Schedule(Times);

#[derive(Debug, Clone)]
enum Times {
    Interval(Interval),
    Crontab(Crontab),
}

/// The reason why a text is not a valid schedule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadSchedule {
    /// The text is neither a repeating interval nor a crontab.
    #[error(
        "expected R[n]/start/period, such as R/2026-12-18T03:00:00Z/P1D or R5//PT1H, or a crontab, such as \
         */5 * * * * or @daily, found {0:?}"
    )]
    Form(String),
    /// The crontab is invalid.
    #[error("{0}")]
    Crontab(String),
    /// The number of repetitions is invalid.
    #[error(
        "{0:?} is not a valid number of repetitions: expected R, for ever, or R and a number, such as R5"
    )]
    Repeat(String),
    /// The start is invalid.
    #[error(
        "{0:?} is not a valid start: expected a time of ISO 8601 after 1970, such as 2026-12-18T03:00:00Z"
    )]
    Start(String),
    /// The period is invalid.
    #[error(
        "{0:?} is not a valid period: expected a second or more in ISO 8601, such as P1D, P1M or PT15M"
    )]
    Period(String),
    /// The time zone is unknown.
    #[error("unknown time zone {0:?}: expected a name such as Europe/Berlin")]
    Zone(String),
}

impl Schedule {
    /// Parses `R[n]/start/period`, or a crontab, which has five fields or a word such as `@daily`.
    ///
    /// An empty start means `now_ms`. With a `zone` the start is read as what clocks show there, whatever
    /// offset it has itself; without a zone and without an offset it is in UTC. The period may be zero if there is
    /// at most one time.
    ///
    /// # Errors
    /// Fails if the text is invalid, and names the invalid part.
    pub fn parse(text: &str, zone: Option<&str>, now_ms: u64) -> Result<Schedule, BadSchedule> {
        let form = || BadSchedule::Form(text.chars().take(TEXT_MAX).collect());
        if text.len() > TEXT_MAX {
            return Err(form());
        }
        let text = tidy(text);
        let text = &*text;
        let zone = zone.filter(|zone| !zone.is_empty());
        let zone = zone.map(zones::named).transpose()?;
        if let Some(length) = every(text) {
            let now = start_of("", zone, now_ms)?;
            let period = period_of(&written(length), &now, false)?;
            let start = now.checked_add(length);
            return Ok(Schedule(Times::Interval(Interval {
                repeat: None,
                start: start.map_err(|_| BadSchedule::Period(text.to_owned()))?,
                period,
            })));
        }
        if crontab::is_crontab(text) {
            let crontab = Crontab::parse(text, zone.unwrap_or(TimeZone::UTC));
            let crontab = crontab.map_err(BadSchedule::Crontab)?;
            return Ok(Schedule(Times::Crontab(crontab)));
        }
        let mut parts = text.split('/');
        // A time zone in brackets has a slash of its own.
        let (Some(repeat), Some(period)) = (parts.next(), parts.next_back()) else {
            return Err(form());
        };
        let start: Vec<&str> = parts.collect();
        if start.is_empty() || !repeat.starts_with('R') {
            return Err(form());
        }
        let repeat = match &repeat[1..] {
            "" => None,
            count => match (count.starts_with('+'), count.parse()) {
                (false, Ok(count)) => Some(count),
                (_, _) => return Err(BadSchedule::Repeat(repeat.to_owned())),
            },
        };
        let start = start_of(&start.join("/"), zone, now_ms)?;
        let is_single = repeat.is_some_and(|count: u64| count <= 1);
        let period = period_of(period, &start, is_single)?;
        Ok(Schedule(Times::Interval(Interval { repeat, start, period })))
    }

    /// Parses the schedule of a new job. Unlike [`parse`](Schedule::parse), refuses crontabs that earlier releases
    /// accepted although they do not run when they seem to: `*/90 * * * *`.
    ///
    /// # Errors
    /// Fails if the text is invalid, and names the invalid part.
    pub fn parse_new(text: &str, zone: Option<&str>, now_ms: u64) -> Result<Schedule, BadSchedule> {
        let schedule = Schedule::parse(text, zone, now_ms)?;
        if let Times::Crontab(crontab) = &schedule.0 {
            crontab.check_steps().map_err(BadSchedule::Crontab)?;
        }
        Ok(schedule)
    }

    /// Returns whether this repeats as the schedule `@every` with this text, which begins when it is added.
    pub(crate) fn is_every(&self, text: &str) -> bool {
        match (&self.0, every(text)) {
            (Times::Interval(interval), Some(length)) => {
                let same = SpanParser::new().parse_span(written(length));
                interval.repeat.is_none()
                    && same.is_ok_and(|same| same.fieldwise() == interval.period)
            }
            _ => false,
        }
    }

    /// Returns the time of an index, in milliseconds since 1970, or `None` after the last one.
    pub fn at(&self, index: u64) -> Option<u64> {
        match &self.0 {
            Times::Interval(interval) => interval.at(index),
            Times::Crontab(crontab) => crontab.at(index),
        }
    }

    /// Returns a schedule with as many times, of which none has passed, if all of this one have: its start is moved
    /// by whole periods. Times count as passed before `since_ms`. `None` if times are left, or there never were any.
    pub(crate) fn renewed(&self, since_ms: u64, now_ms: u64) -> Option<String> {
        let Times::Interval(interval) = &self.0 else {
            return None;
        };
        let count = interval.repeat.filter(|count| *count > 0)?;
        if interval.first_since(0, since_ms) < count {
            return None;
        }
        if interval.period.is_zero() {
            return Some(format!("R{count}//{}", interval.period));
        }
        let endless = Interval { repeat: None, ..interval.clone() };
        let passed = endless.first_since(0, now_ms);
        let renewed = Interval { repeat: Some(passed.saturating_add(count)), ..endless };
        Some(renewed.rest(passed))
    }

    /// Returns the index of the next time.
    pub fn after(&self, index: u64) -> u64 {
        match &self.0 {
            Times::Interval(_) => index.saturating_add(1),
            Times::Crontab(crontab) => crontab.after(index),
        }
    }

    /// Returns the first index from `from` on whose time is not before `since_ms`. It has no time if all have
    /// passed.
    pub fn first_since(&self, from: u64, since_ms: u64) -> u64 {
        match &self.0 {
            Times::Interval(interval) => interval.first_since(from, since_ms),
            Times::Crontab(_) => from.max(crontab::index_of(since_ms.saturating_add(59_999))),
        }
    }

    /// Returns the index of the last time in `begin..end`, or `end` if it contains none.
    pub fn last(&self, begin: u64, end: u64) -> u64 {
        match &self.0 {
            Times::Interval(_) if begin < end => end - 1,
            Times::Interval(_) => end,
            Times::Crontab(crontab) => crontab.last(begin, end),
        }
    }

    /// Returns the number of times in `begin..end`. Those of a crontab are counted up to 10,000.
    pub fn count(&self, begin: u64, end: u64) -> u64 {
        match &self.0 {
            Times::Interval(_) => end.saturating_sub(begin),
            Times::Crontab(crontab) => {
                let next = |index: &u64| Some(crontab.after(*index));
                let indices = std::iter::successors(Some(begin), next);
                let is_before = |index: &u64| {
                    let at = crontab.at(*index).map(crontab::index_of);
                    at.is_some_and(|at| at < end)
                };
                indices.take(COUNT_MAX).take_while(is_before).count() as u64
            }
        }
    }

    /// Returns the rest of the schedule from an index on: `R` counts down, and the start is the next time. A crontab
    /// does not change.
    pub fn rest(&self, index: u64) -> String {
        match &self.0 {
            Times::Interval(interval) => interval.rest(index),
            Times::Crontab(crontab) => crontab.text().to_owned(),
        }
    }

    /// True if the schedule names its first time. A crontab does not: it has no times before it was added.
    pub fn has_start(&self) -> bool {
        matches!(self.0, Times::Interval(_))
    }

    /// Returns the index that a time has in the schedule of [`rest`](Schedule::rest).
    pub fn index_in_rest(&self, index: u64) -> u64 {
        match &self.0 {
            Times::Interval(_) => 0,
            Times::Crontab(_) => index,
        }
    }
}

/// Returns the period of a schedule such as `@every 5m`, which first runs after that time, as in other schedulers.
pub(crate) fn every(text: &str) -> Option<Duration> {
    types::parse_duration(text.strip_prefix("@every ")?.trim()).ok()
}

/// Removes what editors and spreadsheets add to a schedule: a byte order mark, spaces around it, and dashes that are
/// not minus signs.
pub(crate) fn tidy(text: &str) -> String {
    let text = text.trim_matches(|c: char| c == '\u{feff}' || c.is_whitespace());
    text.replace(['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2014}', '\u{2212}'], "-")
}

/// Parses a duration of ISO 8601, such as `PT30M`, in which a day has 24 hours.
///
/// # Errors
/// Fails if the duration is invalid or negative, or has months or years.
pub fn duration(text: &str) -> Result<Duration, BadSchedule> {
    let bad = || BadSchedule::Period(text.chars().take(TEXT_MAX).collect());
    let span = SpanParser::new().parse_span(text).map_err(|_| bad())?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours());
    Duration::try_from(length.map_err(|_| bad())?).map_err(|_| bad())
}

/// Returns the name of the time zone of this machine, by which its own crontabs run. `None`: UTC.
pub fn zone_of_machine() -> Option<String> {
    let zone = TimeZone::try_system().ok()?;
    zone.iana_name().map(str::to_owned)
}

/// Formats a duration as ISO 8601 does.
pub fn written(duration: Duration) -> String {
    let whole = duration.as_secs();
    match duration.subsec_millis() {
        0 => format!("PT{whole}S"),
        millis => format!("PT{whole}.{millis:03}S"),
    }
}

/// Formats a time as Chronos does. Empty if the calendar does not reach that far.
pub fn timestamp(ms: u64) -> String {
    let at = i64::try_from(ms).ok();
    let at = at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    at.map_or_else(String::new, |at| at.strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string())
}

/// Formats a time as clocks in a time zone show it, with the offset from UTC. `None`: UTC.
pub fn local_time(ms: u64, zone: Option<&str>) -> String {
    let at = i64::try_from(ms).ok();
    let at = at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let zone = zone.and_then(|zone| zones::named(zone).ok());
    let format = match zone {
        Some(_) => "%Y-%m-%dT%H:%M:%S%:z",
        None => "%Y-%m-%dT%H:%M:%SZ",
    };
    at.map_or_else(String::new, |at| {
        let at = at.to_zoned_datetime(zone.unwrap_or(TimeZone::UTC));
        at.strftime(format).to_string()
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn schedule(text: &str, zone: &str) -> Schedule {
        Schedule::parse(text, Some(zone), 0).unwrap()
    }

    fn times(schedule: &Schedule, indices: impl IntoIterator<Item = u64>) -> Vec<String> {
        let at = |index| schedule.at(index).map(timestamp).unwrap_or_default();
        indices.into_iter().map(at).collect()
    }

    #[test]
    fn a_day_later_the_clock_shows_the_same() {
        let nightly = schedule("R/2026-03-27T02:30:00/P1D", "Europe/Berlin");
        // On the 29th it goes from two to three.
        let expected = [
            "2026-03-27T01:30:00.000Z",
            "2026-03-28T01:30:00.000Z",
            "2026-03-29T01:30:00.000Z",
            "2026-03-30T00:30:00.000Z",
        ];
        assert_eq!(times(&nightly, 0..4), expected);
        let hours = schedule("R/2026-03-28T02:30:00/PT24H", "Europe/Berlin");
        assert_eq!(times(&hours, [2]), ["2026-03-30T01:30:00.000Z"]);
    }

    #[test]
    fn months_are_counted_from_the_first() {
        let last = schedule("R3/2026-01-31T00:00:00Z/P1M", "");
        let expected = [
            "2026-01-31T00:00:00.000Z",
            "2026-02-28T00:00:00.000Z",
            "2026-03-31T00:00:00.000Z",
            "",
        ];
        assert_eq!(times(&last, 0..4), expected);
        assert_eq!(last.rest(1), "R2/2026-02-28T00:00:00.000Z/P1M");
        assert_eq!(last.first_since(0, u64::MAX), 3);
    }

    #[test]
    fn a_zone_says_where_clocks_show_the_start() {
        let offset = schedule("R/2026-07-01T03:00:00.000Z/P1D", "America/New_York");
        assert_eq!(times(&offset, [0]), ["2026-07-01T07:00:00.000Z"]);
        assert_eq!(offset.rest(1), "R/2026-07-02T03:00:00.000-04:00/P1D");
        for text in
            ["R/2026-07-01T03:00:00-04:00/P1D", "R/2026-07-01T03:00:00[America/New_York]/P1D"]
        {
            assert_eq!(times(&schedule(text, ""), [0]), times(&offset, [0]), "{text}");
        }
        let now = Schedule::parse("R1//PT1H", None, 1_500).unwrap();
        assert_eq!(now.rest(0), "R1/1970-01-01T00:00:01.500Z/PT1H");
    }

    #[test]
    fn invalid_schedules_are_rejected_with_the_invalid_part() {
        let bad = [
            "",
            "R",
            "R/",
            "R//",
            "daily",
            "5//PT1H",
            "R-1//PT1H",
            "Rx//PT1H",
            "R+1//PT1H",
            "R99999999999999999999//PT1H",
            "R/tomorrow/P1D",
            "R/1969-01-01T00:00:00Z/P1D",
            "R/2026-13-01T00:00:00Z/P1D",
            "R//1D",
            "R//P",
            "R//PT0S",
            "R//PT0.5S",
            "R//-P1D",
            "R//PT-5S",
            "R//P1X",
            "R/2026-01-01/2026-01-02",
            "61 * * * *",
            "@never",
        ];
        for text in bad {
            let error = Schedule::parse(text, None, 0).unwrap_err().to_string();
            assert!(error.contains("expected"), "{text}: {error}");
        }
        let nowhere = Schedule::parse("R//P1D", Some("Mars/Olympus"), 0);
        assert_eq!(nowhere.unwrap_err(), BadSchedule::Zone("Mars/Olympus".to_owned()));
        for text in ["", "PT", "-PT5S", "P1M", "5", "PT-1S"] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(duration("P1DT30M"), Ok(Duration::from_secs(88_200)));
    }

    #[test]
    fn a_period_may_be_zero_where_nothing_repeats() {
        assert_eq!(schedule("R0//PT0M", "").at(0), None);
        let once = schedule("R1//PT0M", "");
        assert_eq!((once.at(0), once.at(1)), (Some(0), None));
        assert_eq!(once.rest(0), "R1/1970-01-01T00:00:00.000Z/PT0S");
        assert!(Schedule::parse("R2//PT0M", None, 0).is_err());
    }

    #[test]
    fn schedules_are_read_as_editors_save_them() {
        for text in ["\u{feff}30 7 * * mon-fri\r\n", "30\t7  *\u{a0}*  mon\u{2013}fri "] {
            assert!(Schedule::parse(text, None, 0).is_ok(), "{text:?}");
        }
    }

    #[test]
    fn every_with_a_duration_is_an_interval() {
        let often = Schedule::parse("@every 1h30m", None, 0).unwrap();
        let first = (often.at(0), often.at(1));
        assert_eq!(first, (Some(5_400_000), Some(10_800_000)));
        let stored = Schedule::parse(&often.rest(0), None, 7).unwrap();
        assert_eq!(stored.at(0), often.at(0));
        assert!(stored.is_every("@every 90m") && !stored.is_every("@every 60m"));
        for wrong in ["@every", "@every day", "@every 0s"] {
            assert!(Schedule::parse(wrong, None, 0).is_err(), "{wrong}");
        }
    }

    #[test]
    fn times_are_shown_by_the_clocks_of_their_zone() {
        let nightly = schedule("30 2 * * *", "Europe/Berlin");
        let saturday: Timestamp = "2026-03-28T12:00:00Z".parse().unwrap();
        let first = nightly.first_since(0, saturday.as_millisecond().cast_unsigned());
        let second = nightly.after(first);
        let shown = |index| local_time(nightly.at(index).unwrap(), Some("Europe/Berlin"));
        assert_eq!(shown(first), "2026-03-29T03:30:00+02:00");
        assert_eq!(shown(second), "2026-03-30T02:30:00+02:00");
        assert_eq!(local_time(1_500, None), "1970-01-01T00:00:01Z");
    }

    #[test]
    fn a_schedule_whose_times_have_passed_is_renewed_by_whole_periods() {
        let now_ms = 1_000 * 3_600 * 24 * 365 * 50;
        let renewed = |text: &str| schedule(text, "").renewed(now_ms - 60_000, now_ms);
        let later = renewed("R10/2012-10-01T05:52:00Z/PT2H").unwrap();
        assert_eq!(later, "R10/2019-12-20T01:52:00.000Z/PT2H");
        assert_eq!(renewed("R1/2012-10-01T05:52:00Z/PT0S").unwrap(), "R1//PT0S");
        assert_eq!(renewed("R0//PT0M"), None);
        assert_eq!(renewed("R/2012-10-01T05:52:00Z/PT2H"), None);
        assert_eq!(renewed("R1/2030-10-01T05:52:00Z/PT2H"), None);
    }

    #[test]
    fn a_crontab_has_an_index_for_each_minute() {
        let hourly = Schedule::parse("30 * * * *", None, 0).unwrap();
        let first = hourly.first_since(0, 45 * 60_000 + 1);
        assert_eq!((first, hourly.at(first)), (46, Some(90 * 60_000)));
        assert_eq!(hourly.after(first), 91);
        assert_eq!((hourly.count(0, 150), hourly.count(31, 90)), (2, 0));
        assert_eq!((hourly.rest(91).as_str(), hourly.index_in_rest(91)), ("30 * * * *", 91));
    }

    proptest! {
        #[test]
        fn times_come_in_order_and_the_first_since_any_time_is_found(
            start in 0_u64..4_000_000_000, which in 0_usize..7, zone in 0_usize..4,
            from in 0_u64..50, since in 0_u64..6_000_000_000, most in 1_u64..3_000,
        ) {
            let period = ["PT1S", "PT37M", "PT24H", "P1D", "P1W", "P1M", "P1Y2M3DT4H"][which];
            let zone = ["UTC", "Europe/Berlin", "America/Sao_Paulo", "Australia/Lord_Howe"][zone];
            let text = format!("R{most}//{period}");
            let schedule = Schedule::parse(&text, Some(zone), start * 1_000).unwrap();
            let first = schedule.first_since(from, since * 1_000);
            prop_assert!(first >= from);
            prop_assert!(schedule.at(first).is_none_or(|at| at >= since * 1_000));
            if first > from {
                prop_assert!(schedule.at(first - 1).is_some_and(|at| at < since * 1_000));
            }
            let (one, next) = (schedule.at(from), schedule.at(from + 1));
            prop_assert!(next.is_none_or(|next| one.is_some_and(|one| one < next)));
        }

        #[test]
        fn no_text_panics(text in ".{0,40}", repeat in "R[0-9]{0,3}", period in "P[0-9DTHMS]{0,8}") {
            drop(Schedule::parse(&text, None, 0));
            drop(Schedule::parse(&format!("{repeat}/{text}/{period}"), Some(&text), 0));
            drop(duration(&text));
        }
    }
}
