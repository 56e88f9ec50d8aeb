//! Counters by group and name, in Hadoop's output format.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Names of Hadoop's own groups.
pub(crate) const FRAMEWORK: &str = "Map-Reduce Framework";
pub(crate) const JOB: &str = "Job Counters";
pub(crate) const INPUT: &str = "File Input Format Counters";
pub(crate) const OUTPUT: &str = "File Output Format Counters";

/// Maximum number of counters of a job. Limits memory if a program uses input data as counter
/// names.
const COUNTERS_MAX: usize = 10_000;

/// Counters by group and name. Prints several lines, like Hadoop.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counters(BTreeMap<String, BTreeMap<String, i64>>);

impl Counters {
    /// Adds to a counter. New counters above the limit are ignored.
    pub(crate) fn add(&mut self, group: &str, name: &str, amount: i64) {
        if let Some(sum) = self.0.get_mut(group).and_then(|names| names.get_mut(name)) {
            *sum = sum.saturating_add(amount);
        } else if self.count() < COUNTERS_MAX {
            let names = self.0.entry(group.to_owned()).or_default();
            names.insert(name.to_owned(), amount);
        }
    }

    pub(crate) fn merge(&mut self, other: &Counters) {
        for (group, names) in &other.0 {
            names.iter().for_each(|(name, amount)| self.add(group, name, *amount));
        }
    }

    fn count(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Counters: {}", self.count())?;
        for (group, names) in &self.0 {
            write!(f, "\n\t{group}")?;
            names.iter().try_for_each(|(name, amount)| write!(f, "\n\t\t{name}={amount}"))?;
        }
        Ok(())
    }
}

/// A counter or a status that a program reports on its standard error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Told<'a> {
    /// `reporter:counter:GROUP,NAME,AMOUNT`
    Counter(&'a str, &'a str, i64),
    /// `reporter:status:TEXT`
    Status(&'a str),
}

impl Told<'_> {
    /// Parses a line that begins with `prefix`. Returns `None` for an ordinary one.
    pub(crate) fn read<'a>(line: &'a str, prefix: &str) -> Option<Told<'a>> {
        let told = line.trim_end().strip_prefix(prefix)?;
        if let Some(status) = told.strip_prefix("status:") {
            return Some(Told::Status(status));
        }
        let (rest, amount) = told.strip_prefix("counter:")?.rsplit_once(',')?;
        let (group, name) = rest.split_once(',')?;
        Some(Told::Counter(group, name, amount.trim().parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_print_as_a_tree_with_tabs() {
        let mut counters = Counters::default();
        counters.add("wc", "lines", 2);
        let mut other = counters.clone();
        other.add(FRAMEWORK, "Map input records", 5);
        counters.merge(&other);
        let text =
            "Counters: 2\n\tMap-Reduce Framework\n\t\tMap input records=5\n\twc\n\t\tlines=4";
        assert_eq!(counters.to_string(), text);
    }

    #[test]
    fn programs_tell_counters_and_their_status() {
        let read = |line| Told::read(line, "reporter:");
        assert_eq!(read("reporter:counter:a b,c,d,12\n"), Some(Told::Counter("a b", "c,d", 12)));
        assert_eq!(read("reporter:status:half done"), Some(Told::Status("half done")));
        for line in ["reporter:counter:a,1", "reporter:counter:a,b,many", "Traceback", "reporter:"]
        {
            assert_eq!(read(line), None, "{line}");
        }
        assert_eq!(Told::read("job:status:a", "job:"), Some(Told::Status("a")));
    }
}
