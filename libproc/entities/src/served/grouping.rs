//! Group commit: decides which commits share one entry of the log. Performs no I/O.
//!
//! A group is written as one atomic commit, so it is replicated and flushed once. If a variable has an unexpected
//! version, the whole group fails, and its commits are retried one by one.

use std::collections::HashSet;

use state::Change;

/// Maximum size of a group in bytes. A larger commit is written alone.
const GROUP_BYTES: usize = 128 << 10;

/// The changes of a commit, and the data that is needed to answer it.
pub(super) type Member<T> = (Vec<Change>, T);

fn size(change: &Change) -> usize {
    match change {
        Change::Set { entry, .. } => entry.name.len() + entry.value.len(),
        Change::Expunge { name, .. } | Change::Check { name, .. } => name.len(),
    }
}

/// Returns how many of the first commits form a group: at least one, if there is any.
pub(super) fn first_group<T>(commits: &[Member<T>]) -> usize {
    let (mut names, mut bytes) = (HashSet::new(), 0);
    let joins = |(changes, _): &&Member<T>| {
        bytes += changes.iter().map(size).sum::<usize>();
        // A name may occur only once in a commit.
        bytes <= GROUP_BYTES && changes.iter().all(|change| names.insert(change.name().to_owned()))
    };
    commits.iter().take_while(joins).count().max(1).min(commits.len())
}

#[cfg(test)]
mod tests {
    use state::Version;

    use super::*;
    use crate::record::set;

    /// Returns the length of the first group of commits with these variables, whose values have one size.
    fn length(commits: &[&str], bytes: usize) -> usize {
        let change = |name| set(name, Version::fresh(), vec![0; bytes], None);
        let commits = commits.iter().map(|names| (names.split(' ').map(change).collect(), ()));
        first_group(&commits.collect::<Vec<_>>())
    }

    #[test]
    fn group_ends_before_a_commit_that_repeats_a_name() {
        assert_eq!(length(&["a", "b c", "d"], 1), 3);
        assert_eq!(length(&["a", "b c", "d c", "e"], 1), 2);
        assert_eq!(length(&["a a", "b"], 1), 1);
        assert_eq!(length(&[], 1), 0);
    }

    #[test]
    fn group_has_a_limited_size_and_a_large_commit_is_alone() {
        assert_eq!(length(&["a", "b", "c"], GROUP_BYTES / 2 - 1), 2);
        assert_eq!(length(&["a", "b"], 2 * GROUP_BYTES), 1);
    }
}
