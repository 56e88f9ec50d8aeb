//! Counts the other tasks of a group by the values of their agents.

use std::collections::BTreeMap;
use std::num::NonZero;

/// Number of running siblings by value of a field. `None`: their agents do not have the field.
pub type Census = BTreeMap<Option<String>, usize>;

/// Where the siblings of a task run, as far as it matters for one constraint.
#[derive(Debug, Clone, Default)]
pub struct Siblings {
    pub(crate) count: usize,
    /// Siblings by value. A sibling counts for each value of its agent.
    pub(crate) by_value: Census,
    /// Number of values with each number of siblings, so that GROUP_BY does not compare all values for each agent.
    values: BTreeMap<usize, usize>,
}

impl Siblings {
    /// Adds several siblings that run on an agent with these values.
    pub fn add(&mut self, values: Vec<String>, count: usize) {
        self.count += count;
        for value in counted_values(values) {
            let before = self.of_value(&value);
            self.set(value, before + count);
        }
    }

    /// Removes several siblings that were added with these values.
    pub fn remove(&mut self, values: Vec<String>, count: usize) {
        self.count = self.count.saturating_sub(count);
        for value in counted_values(values) {
            let before = self.of_value(&value);
            self.set(value, before.saturating_sub(count));
        }
    }

    pub(crate) fn of_value(&self, value: &Option<String>) -> usize {
        self.by_value.get(value).copied().unwrap_or(0)
    }

    /// Sets the number of siblings with a value.
    fn set(&mut self, value: Option<String>, count: usize) {
        let before = self.of_value(&value);
        if value.is_some() {
            if let Some(values) = self.values.get_mut(&before) {
                *values -= 1;
            }
            *self.values.entry(count).or_insert(0) += 1;
            self.values.retain(|count, values| *count > 0 && *values > 0);
        }
        if count > 0 {
            self.by_value.insert(value, count);
        } else {
            self.by_value.remove(&value);
        }
    }

    /// Returns the number of values that have siblings.
    fn groups(&self) -> usize {
        self.by_value.len() - usize::from(self.by_value.contains_key(&None))
    }

    pub(crate) fn fewest(&self, least: Option<NonZero<u32>>) -> usize {
        let first = self.values.keys().next();
        fewest(least, self.groups(), first.copied())
    }

    /// Returns how many tasks can start at once for a value that may get one: with the last of them, it has one more
    /// than the others. Unused values count until there are `least` values.
    pub(crate) fn room_in_group(&self, least: Option<NonZero<u32>>, value: &Option<String>) -> u32 {
        let here = self.of_value(value);
        let others = self.groups() - usize::from(here > 0);
        if others + 1 < least.map_or(0, NonZero::get) as usize {
            return 1;
        }
        let is_other = |(count, values): &(&usize, &usize)| **count != here || **values > 1;
        let fewest = self.values.iter().find(is_other);
        let room = fewest.map_or(usize::MAX, |(fewest, _)| fewest.saturating_sub(here) + 1);
        u32::try_from(room).unwrap_or(u32::MAX)
    }
}

/// Returns the values that the tasks on an agent count for, each once.
fn counted_values(values: Vec<String>) -> Vec<Option<String>> {
    let mut values: Vec<_> = values.into_iter().map(Some).collect();
    values.sort_unstable();
    values.dedup();
    if values.is_empty() {
        values.push(None);
    }
    values
}

/// Returns the smallest number of siblings of a value, which is 0 while fewer than `least` values have any. `values`:
/// number of values with siblings. `fewest`: smallest number of siblings among them.
pub(crate) fn fewest(least: Option<NonZero<u32>>, values: usize, fewest: Option<usize>) -> usize {
    let wanted = least.map_or(0, NonZero::get) as usize;
    fewest.filter(|_| values >= wanted).unwrap_or(0)
}
