//! Schedules of crontabs: `*/5 * * * *`, `30 3 * * mon-fri`, `@daily`. Every form that Vixie cron and cronie
//! accept is understood.

mod fields;

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use libproc::__private::fnv1a;

use self::fields::{FIELDS, Field, number};

/// Maximum days between two runs: from one 29 February to the next across a year such as 2100, which has none.
const DAYS_MAX: usize = 8 * 366;
/// Maximum hours that a clock is set forward at once.
const AHEAD_MAX: u32 = 3;
const MINUTE: i64 = 60;

/// Words for five fields.
const WORDS: [(&str, &str); 8] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
    ("@every_minute", "* * * * *"),
];

const REBOOT: &str = "@reboot has no meaning on a cluster, whose machines start at different times: start what has to \
                      run all the time with `tepui services run`, or use R1//PT1M for one run now";

/// The schedule of a crontab line in a time zone. The index of a time is its number of minutes since 1970.
#[derive(Debug, Clone)]
pub(crate) struct Crontab {
    text: String,
    /// For each field, a bit for each number that matches.
    sets: [u64; 5],
    /// True if a day matches by either of its fields: both restrict the days.
    either_day: bool,
    zone: TimeZone,
}

/// Returns whether a schedule has the form of a crontab line, valid or not.
pub(crate) fn is_crontab(text: &str) -> bool {
    text.starts_with('@') || (!text.starts_with('R') && text.split_whitespace().count() > 1)
}

/// Replaces random values, `~` or `10~20`, by numbers that depend on `seed` alone: jobs get different ones, and
/// a job that is added again keeps its own.
pub(crate) fn pick_random<'a>(text: &'a str, seed: &str) -> Cow<'a, str> {
    if !text.contains('~') || !is_crontab(text) {
        return Cow::Borrowed(text);
    }
    let fields = text.split_whitespace().zip(&FIELDS).enumerate();
    let picked = fields.map(|(place, (text, field))| {
        let parts = text.split(',').enumerate();
        let pick = |(part, text): (usize, &str)| match field.random_range(text) {
            Some((first, last)) => {
                let hash = fnv1a(&format!("{seed}/{place}/{part}"));
                (first + (hash % u64::from(last - first + 1)) as u32).to_string()
            }
            None => text.to_owned(),
        };
        parts.map(pick).collect::<Vec<_>>().join(",")
    });
    let rest = text.split_whitespace().skip(FIELDS.len());
    let words: Vec<String> = picked.chain(rest.map(str::to_owned)).collect();
    Cow::Owned(words.join(" "))
}

impl Crontab {
    pub(crate) fn parse(text: &str, zone: TimeZone) -> Result<Crontab, String> {
        let text = pick_random(text, text);
        let text = &*text;
        let word = WORDS.iter().find(|(word, _)| word.eq_ignore_ascii_case(text));
        let fields = match word {
            Some((_, fields)) => fields,
            None if text.eq_ignore_ascii_case("@reboot") => return Err(REBOOT.to_owned()),
            None if text.starts_with('@') => {
                let words = WORDS.map(|(word, _)| word).join(", ");
                return Err(format!("unknown schedule {text}: expected one of {words}"));
            }
            None => text,
        };
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let [_, _, day, _, weekday] = fields.as_slice() else {
            let example = match fields.as_slice() {
                ["0", rest @ ..] if rest.len() == FIELDS.len() => {
                    format!(". Without seconds, it is {}", rest.join(" "))
                }
                _ => ", such as 30 3 * * mon-fri".to_owned(),
            };
            return Err(format!(
                "the schedule {text:?} has {} fields, and a crontab has five: minute, hour, day of the month, \
                 month and day of the week{example}",
                fields.len()
            ));
        };
        let either_day = !day.starts_with('*') && !weekday.starts_with('*');
        let mut sets = [0; 5];
        for ((set, text), field) in sets.iter_mut().zip(&fields).zip(&FIELDS) {
            *set = field.read(text)?;
        }
        sets[4] |= sets[4] >> 7; // Sunday is 0 and 7
        let crontab = Crontab { text: text.to_owned(), sets, either_day, zone };
        match crontab.at(0) {
            Some(_) => Ok(crontab),
            None => Err(format!("no date matches {text}: the month does not have that day")),
        }
    }

    /// Returns an error for a step that is larger than its field: it would start again with each hour, day or month.
    pub(crate) fn check_steps(&self) -> Result<(), String> {
        for (text, field) in self.text.split_whitespace().zip(&FIELDS) {
            for part in text.split(',') {
                let step = part.split_once('/').and_then(|(_, step)| number(step));
                if let Some(step) = step.filter(|step| *step > field.length) {
                    let Field { name, length, .. } = field;
                    return Err(format!(
                        "{part:?} is not a valid {name}: a step can be up to {length}, because it starts again after \
                         that. For an interval of {step}, use {}",
                        (field.interval)(step)
                    ));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Returns the first time from an index on, in milliseconds since 1970.
    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let from = i64::try_from(index).ok()?.checked_mul(MINUTE)?;
        let first = match self.sets[1].count_ones() {
            24 => self.by_the_hour(from),
            _ => self.by_the_clock(from),
        };
        Some(u64::try_from(first?).ok()? * 1_000)
    }

    /// Returns the index after the first time from an index on.
    pub(crate) fn after(&self, index: u64) -> u64 {
        self.at(index).map_or(u64::MAX, |at_ms| index_of(at_ms) + 1)
    }

    /// Returns the index of the last time in `begin..end`, or `end` if it contains none.
    pub(crate) fn last(&self, begin: u64, end: u64) -> u64 {
        let is_before = |index: u64| self.at(index).is_some_and(|at| index_of(at) < end);
        let mut distance = 1;
        let mut index = loop {
            let index = end.saturating_sub(distance).max(begin);
            match is_before(index) {
                true => break index,
                false if index <= begin => return end,
                false => distance *= 2,
            }
        };
        while is_before(self.after(index)) {
            index = self.after(index);
        }
        index
    }

    /// First time of a schedule that matches every hour: hours are counted as they pass, so a change of the clock
    /// neither skips nor repeats one.
    fn by_the_hour(&self, from: i64) -> Option<i64> {
        let mut at = self.clock(from)?;
        for _ in 0..24 * DAYS_MAX {
            if !self.has_day(at.date()) {
                at = at.tomorrow().ok()?.start_of_day().ok()?;
                continue;
            }
            let (now, minute) = (at.timestamp().as_second(), u32::try_from(at.minute()).ok()?);
            let rest = self.sets[0] >> minute;
            let wait = match rest {
                0 => 60 - minute,
                rest => rest.trailing_zeros(),
            };
            at = self.clock(now + i64::from(wait) * MINUTE)?;
            // A change of the clock may lie in between.
            if self.has(0, at.minute()) && self.has_day(at.date()) {
                return Some(at.timestamp().as_second());
            }
        }
        None
    }

    /// First time of a schedule that matches some hours: a time that clocks show twice counts once, and one that
    /// they skip is moved by as much as the clock.
    fn by_the_clock(&self, from: i64) -> Option<i64> {
        let begin = self.clock(from)?;
        let mut day = begin.date();
        for _ in 0..DAYS_MAX {
            let hour = match day == begin.date() {
                true => u32::try_from(begin.hour()).ok()?.saturating_sub(AHEAD_MAX),
                false => 0,
            };
            if self.has_day(day)
                && let Some(first) = self.on_day(day, hour, from)
            {
                return Some(first);
            }
            day = day.tomorrow().ok()?;
        }
        None
    }

    /// Returns the first time of a day, from an hour on, that is not before `from`.
    fn on_day(&self, day: Date, hour: u32, from: i64) -> Option<i64> {
        let mut left_out = None;
        for hour in bits(self.sets[1]).filter(|it| *it >= hour) {
            for minute in bits(self.sets[0]) {
                let clock = day.at(hour as i8, minute as i8, 0, 0);
                let Ok(at) = clock.to_zoned_datetime(self.zone.clone()) else {
                    continue;
                };
                let second = at.timestamp().as_second();
                match second >= from {
                    true if at.datetime() == clock => {
                        return Some(left_out.map_or(second, |other: i64| other.min(second)));
                    }
                    true => left_out = left_out.or(Some(second)),
                    false => {}
                }
            }
        }
        left_out
    }

    fn clock(&self, second: i64) -> Option<jiff::ZonedDateTime> {
        let at = Timestamp::from_second(second).ok()?;
        Some(at.to_zoned_datetime(self.zone.clone()))
    }

    fn has(&self, field: usize, number: i8) -> bool {
        u32::try_from(number).is_ok_and(|number| self.sets[field] & (1 << number) != 0)
    }

    fn has_day(&self, date: Date) -> bool {
        let of_month = self.has(2, date.day());
        let of_week = self.has(4, date.weekday().to_sunday_zero_offset());
        self.has(3, date.month())
            && match self.either_day {
                true => of_month || of_week,
                false => of_month && of_week,
            }
    }
}

/// Returns the index of a time in milliseconds since 1970.
pub(crate) fn index_of(at_ms: u64) -> u64 {
    at_ms / 60_000
}

fn bits(set: u64) -> impl Iterator<Item = u32> {
    (0..64).filter(move |bit| set & (1 << bit) != 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::timestamp;

    fn crontab(text: &str, zone: &str) -> Crontab {
        Crontab::parse(text, TimeZone::get(zone).unwrap()).unwrap()
    }

    /// Returns the first `count` times after a moment, in UTC, without their seconds.
    fn times(crontab: &Crontab, from: &str, count: usize) -> Vec<String> {
        let from: Timestamp = from.parse().unwrap();
        let mut index = from.as_second() as u64 / 60;
        let mut times = Vec::new();
        for _ in 0..count {
            let at = timestamp(crontab.at(index).unwrap());
            times.push(at[..16].to_owned());
            index = crontab.after(index);
        }
        times
    }

    #[test]
    fn each_field_limits_the_times() {
        let from = "2026-12-18T10:07:30Z"; // a Friday
        for (text, expected) in [
            ("*/15 * * * *", ["2026-12-18T10:15", "2026-12-18T10:30"]),
            ("5,20-21 10 * * *", ["2026-12-18T10:20", "2026-12-18T10:21"]),
            ("@daily", ["2026-12-19T00:00", "2026-12-20T00:00"]),
            ("@hourly", ["2026-12-18T11:00", "2026-12-18T12:00"]),
            ("0 9 * * mon-fri", ["2026-12-21T09:00", "2026-12-22T09:00"]),
            ("0 9 * * 7", ["2026-12-20T09:00", "2026-12-27T09:00"]),
            ("0 0 1 */6 *", ["2027-01-01T00:00", "2027-07-01T00:00"]),
            ("0 0 29 FEB *", ["2028-02-29T00:00", "2032-02-29T00:00"]),
            ("0 0 19 * sun", ["2026-12-19T00:00", "2026-12-20T00:00"]),
            ("0 9 * * sat-sun", ["2026-12-19T09:00", "2026-12-20T09:00"]),
            ("30 7 * * MON-SUN", ["2026-12-19T07:30", "2026-12-20T07:30"]),
            ("0 9 * * 6-0", ["2026-12-19T09:00", "2026-12-20T09:00"]),
            ("0 9 * * Fri-Mon/2", ["2026-12-20T09:00", "2026-12-25T09:00"]),
            ("0 9 * * sun,Tuesday", ["2026-12-20T09:00", "2026-12-22T09:00"]),
            ("0 0 1 nov-feb *", ["2027-01-01T00:00", "2027-02-01T00:00"]),
            ("00 05,17 * * *", ["2026-12-18T17:00", "2026-12-19T05:00"]),
            ("@Weekly", ["2026-12-20T00:00", "2026-12-27T00:00"]),
        ] {
            assert_eq!(times(&crontab(text, "UTC"), from, 2), expected, "{text}");
        }
    }

    #[test]
    fn a_night_in_which_clocks_are_set_has_each_time_once() {
        let nightly = crontab("30 2 * * *", "Europe/Berlin");
        // From two to three on the 29th: half past three.
        let spring = times(&nightly, "2026-03-28T00:00:00Z", 3);
        assert_eq!(spring, ["2026-03-28T01:30", "2026-03-29T01:30", "2026-03-30T00:30"]);
        // From three back to two on the 25th.
        let autumn = times(&nightly, "2026-10-24T12:00:00Z", 2);
        assert_eq!(autumn, ["2026-10-25T00:30", "2026-10-26T01:30"]);
        let hourly = crontab("0 * * * *", "Europe/Berlin");
        let hours = times(&hourly, "2026-10-25T00:00:00Z", 3);
        assert_eq!(hours, ["2026-10-25T00:00", "2026-10-25T01:00", "2026-10-25T02:00"]);
    }

    #[test]
    fn the_last_time_before_another_is_found() {
        let daily = crontab("0 3 * * *", "UTC");
        let day = 24 * 60;
        assert_eq!(index_of(daily.at(daily.last(0, 10 * day)).unwrap()), 9 * day + 180);
        assert_eq!(daily.last(9 * day + 181, 10 * day), 10 * day, "there is none");
    }

    #[test]
    fn invalid_schedules_are_rejected_with_the_field_and_a_way_out() {
        for (text, part) in [
            ("61 * * * *", "\"61\" is not a valid minute"),
            ("+5 * * * *", "is not a valid minute"),
            ("* 24 * * *", "is not a valid hour"),
            ("* * 0 * *", "is not a valid day of the month"),
            ("* * * foo *", "is not a valid month"),
            ("* * * ma *", "is not a valid month"),
            ("* * * * 8", "is not a valid day of the week"),
            ("55-5 * * * *", "Write 55-59,0-5"),
            ("*/0 * * * *", "is not a valid minute"),
            ("5/2 * * * *", "such as 5-59/2"),
            ("20~10 * * * *", "is not a valid minute"),
            ("0 0 30 2 *", "no date matches"),
            ("0 0 * * * *", "has 6 fields"),
            ("0 */5 * * * *", "Without seconds, it is */5 * * * *"),
            ("0 0 * *", "has 4 fields"),
            ("@reboot", "services run"),
            ("@often", "expected one of @yearly"),
        ] {
            let error = Crontab::parse(text, TimeZone::UTC).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn steps_larger_than_their_field_are_rejected_with_the_interval() {
        for (text, interval) in [
            ("*/90 * * * *", "@every 90m"),
            ("0,5-59/61 * * * *", "@every 61m"),
            ("0 */36 * * *", "@every 36h"),
            ("0 0 */45 * *", "@every 45d"),
            ("0 0 1 */18 *", "R//P18M"),
            ("0 0 * * */14", "@every 14d"),
        ] {
            let error = crontab(text, "UTC").check_steps().unwrap_err();
            assert!(error.ends_with(interval), "{error}");
            crate::schedule::Schedule::parse_new(interval, None, 0).unwrap();
        }
        for fine in ["*/60 */24 * * *", "*/45 * */31 */12 */7", "@hourly", "0-30/20 1 * * *"] {
            crontab(fine, "UTC").check_steps().unwrap();
        }
    }

    #[test]
    fn random_values_differ_between_jobs_and_stay_those_of_a_job() {
        let picked = |name: &str| pick_random("~ 1~5 ~ * ~,sat", name).into_owned();
        assert_eq!(picked("a"), picked("a"));
        let names: Vec<String> = (0..50).map(|number| format!("job-{number}")).collect();
        let mut all: Vec<String> = names.iter().map(|name| picked(name)).collect();
        for text in &all {
            let hour: u32 = text.split(' ').nth(1).unwrap().parse().unwrap();
            assert!((1..=5).contains(&hour), "{text}");
            crontab(text, "UTC");
        }
        all.sort();
        all.dedup();
        assert!(all.len() > 40, "{all:?}");
        assert_eq!(pick_random("R/~/PT1H", "a"), "R/~/PT1H");
    }
}
