//! The indices of an array of runs.

use sdk::TaskSpec;
use serde::{Deserialize, Serialize};

use super::BadSpec;
#[cfg(doc)]
use super::Spec;

/// Maximum number of runs of an array. Limited because the tokens of timers contain the index.
pub const ARRAY_MAX: u32 = 1_000_000;

/// A range of indices, with both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Array {
    /// The first index.
    pub first: u32,
    /// The last index.
    pub last: u32,
}

/// A range of indices with a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The first index.
    pub first: u32,
    /// Upper limit of the indices.
    pub last: u32,
    /// Distance between two indices, at least 1.
    pub step: u32,
}

/// The indices of an array as users write them: `1-1000`, `1-7:2`, `1,3,5-9`, or `1-8%2` for two
/// runs at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Indices {
    /// The first and the last index.
    pub array: Array,
    /// See [`Spec::parts`].
    pub parts: Vec<Part>,
    /// See [`Spec::at_once`].
    pub at_once: u32,
}

impl Array {
    /// Returns the number of indices.
    pub fn len(self) -> u32 {
        self.last.saturating_sub(self.first).saturating_add(1)
    }

    /// Always false: a range contains its ends.
    pub fn is_empty(self) -> bool {
        false
    }
}

impl std::str::FromStr for Array {
    type Err = BadSpec;

    /// Parses `1-1000`.
    fn from_str(text: &str) -> Result<Array, BadSpec> {
        let (first, last) = text.split_once('-').ok_or(BadSpec::Array)?;
        let number = |text: &str| text.trim().parse().map_err(|_| BadSpec::Array);
        let array = Array { first: number(first)?, last: number(last)? };
        match array.first <= array.last && array.len() <= ARRAY_MAX {
            true => Ok(array),
            false => Err(BadSpec::Array),
        }
    }
}

impl Part {
    pub(super) fn len(self) -> u32 {
        let steps = self.last.saturating_sub(self.first) / self.step.max(1);
        steps.saturating_add(1)
    }
}

/// Returns whether ranges are valid, in order, and do not overlap.
pub(super) fn are_parts(parts: &[Part]) -> bool {
    let right = |part: &Part| part.step > 0 && part.first <= part.last;
    let apart = |pair: &[Part]| pair[0].last < pair[1].first;
    parts.len() <= TaskSpec::ITEMS_MAX && parts.iter().all(right) && parts.windows(2).all(apart)
}

impl std::str::FromStr for Indices {
    type Err = BadSpec;

    fn from_str(text: &str) -> Result<Indices, BadSpec> {
        let number = |text: &str| text.trim().parse::<u32>().map_err(|_| BadSpec::Array);
        let (text, at_once) = match text.split_once('%') {
            Some((text, at_once)) => (text, number(at_once)?),
            None => (text, 0),
        };
        let part = |text: &str| {
            let (range, step) = match text.split_once(':') {
                Some((range, step)) => (range, number(step)?),
                None => (text, 1),
            };
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last) = (number(first)?, number(last)?);
            Ok(Part { first, last, step })
        };
        let parts: Result<Vec<Part>, BadSpec> = text.split(',').map(part).collect();
        let mut parts = parts?;
        parts.sort_by_key(|part| part.first);
        let (Some(first), Some(last)) = (parts.first(), parts.last()) else {
            return Err(BadSpec::Array);
        };
        let array = Array { first: first.first, last: last.last };
        if !are_parts(&parts) {
            return Err(BadSpec::Array);
        }
        if matches!(parts[..], [Part { step: 1, .. }]) {
            parts.clear();
        }
        Ok(Indices { array, parts, at_once })
    }
}

impl std::fmt::Display for Indices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Array { first, last } = self.array;
        if self.parts.is_empty() {
            write!(f, "{first}-{last}")?;
        }
        for (number, part) in self.parts.iter().enumerate() {
            let comma = if number > 0 { "," } else { "" };
            write!(f, "{comma}{}", part.first)?;
            if part.last > part.first {
                write!(f, "-{}", part.last)?;
            }
            if part.step > 1 {
                write!(f, ":{}", part.step)?;
            }
        }
        match self.at_once {
            0 => Ok(()),
            at_once => write!(f, "%{at_once}"),
        }
    }
}
