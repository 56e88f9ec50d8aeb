//! The fields of a crontab line: their numbers, names and ranges.

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
/// Letters that a name of a month or a day has at least.
const NAME_MIN: usize = 3;

/// A field of a crontab line.
pub(super) struct Field {
    pub(super) name: &'static str,
    min: u32,
    max: u32,
    /// Greatest number that is picked at random unless a greater one is asked for: every month has a 28th.
    random_max: u32,
    /// Names of its numbers, from `min` on.
    names: &'static [&'static str],
    /// Valid values, for error messages.
    examples: &'static str,
    /// Number of its values.
    pub(super) length: u32,
    /// Returns a schedule with this interval, in minutes, hours, days or months.
    pub(super) interval: fn(u32) -> String,
}

/// The fields in their order.
pub(super) const FIELDS: [Field; 5] = [
    Field {
        name: "minute",
        min: 0,
        max: 59,
        random_max: 59,
        names: &[],
        examples: "*/15, 0,30 or 10-20",
        length: 60,
        interval: |step| format!("@every {step}m"),
    },
    Field {
        name: "hour",
        min: 0,
        max: 23,
        random_max: 23,
        names: &[],
        examples: "*/2, 6,18 or 9-17",
        length: 24,
        interval: |step| format!("@every {step}h"),
    },
    Field {
        name: "day of the month",
        min: 1,
        max: 31,
        random_max: 28,
        names: &[],
        examples: "*/2, 1,15 or 1-7",
        length: 31,
        interval: |step| format!("@every {step}d"),
    },
    Field {
        name: "month",
        min: 1,
        max: 12,
        random_max: 12,
        names: &MONTHS,
        examples: "*/3, 1,7 or jan-mar",
        length: 12,
        interval: |step| format!("R//P{step}M"),
    },
    Field {
        name: "day of the week",
        min: 0,
        max: 7,
        random_max: 6,
        names: &WEEKDAYS,
        examples: "1-5, sat,sun or mon-fri",
        length: 7,
        interval: |step| format!("@every {step}d"),
    },
];

impl Field {
    /// Parses a field: a list of numbers, names and ranges, with or without a step.
    pub(super) fn read(&self, text: &str) -> Result<u64, String> {
        let mut parts = text.split(',');
        parts.try_fold(0, |set, part| Ok(set | self.part(text, part)?))
    }

    fn part(&self, text: &str, part: &str) -> Result<u64, String> {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, Some(step)),
            None => (part, None),
        };
        let (first, last) = match range.split_once('-') {
            _ if range == "*" => (self.min, self.max),
            Some((first, last)) => {
                let numbers = self.number(first).zip(self.number(last));
                numbers.ok_or_else(|| self.wrong(text))?
            }
            None => {
                let number = self.number(range).ok_or_else(|| self.wrong(text))?;
                if let Some(step) = step {
                    let max = self.max;
                    return Err(format!(
                        "{part:?} is not a valid {}: a step follows a range, such as {number}-{max}/{step}",
                        self.name
                    ));
                }
                (number, number)
            }
        };
        let step = match step {
            Some(step) => number(step).filter(|step| *step > 0),
            None => Some(1),
        };
        let step = step.ok_or_else(|| self.wrong(text))?;
        let is_named = |text: &str| text.starts_with(|c: char| c.is_ascii_alphabetic());
        let is_named = range.split('-').all(is_named);
        let cycle = self.names.len() as u32;
        let length = match first <= last {
            true => last - first,
            // Sunday is 0 and 7: from sat to sun are two days.
            false if last == 0 && cycle > 0 => cycle - first,
            false if is_named => last + cycle - first,
            false => {
                return Err(format!(
                    "{part:?} is not a valid {}: its range goes backwards. Write {first}-{},{}-{last}",
                    self.name, self.max, self.min
                ));
            }
        };
        let numbers = (0..=length).step_by(step as usize).map(|more| first + more);
        let wrapped = |number| {
            if number > self.max { number - cycle } else { number }
        };
        Ok(numbers.fold(0, |set, number| set | 1 << wrapped(number)))
    }

    fn wrong(&self, text: &str) -> String {
        let Field { name, min, max, examples, .. } = self;
        format!(
            "{text:?} is not a valid {name}: expected * or numbers from {min} to {max}, such as {examples}"
        )
    }

    /// The range of a random value: `~`, `10~`, `~20` or `10~20`.
    pub(super) fn random_range(&self, text: &str) -> Option<(u32, u32)> {
        let (first, last) = text.split_once('~')?;
        let or = |text: &str, default| match text {
            "" => Some(default),
            text => self.number(text),
        };
        let first = or(first, self.min)?;
        let last = or(last, self.random_max.max(first))?;
        (first <= last).then_some((first, last))
    }

    /// Returns the number that a text says or names, if the field can have it. Names may be cut to three letters.
    fn number(&self, text: &str) -> Option<u32> {
        let name = text.to_ascii_lowercase();
        let mut names = self.names.iter();
        let named = names.position(|full| name.len() >= NAME_MIN && full.starts_with(&name));
        let number = match named {
            Some(place) => place as u32 + self.min,
            None => number(text)?,
        };
        (self.min..=self.max).contains(&number).then_some(number)
    }
}

/// Parses a number without a sign.
pub(super) fn number(text: &str) -> Option<u32> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_in_an_error_message_is_valid() {
        for field in &FIELDS {
            for example in field.examples.replace(" or ", ", ").split(", ") {
                field.read(example).unwrap();
            }
        }
        for wrong in ["55-5", "5/2"] {
            let error = FIELDS[0].read(wrong).unwrap_err();
            let suggestion = error.rsplit(' ').next().unwrap();
            FIELDS[0].read(suggestion).unwrap();
        }
    }
}
