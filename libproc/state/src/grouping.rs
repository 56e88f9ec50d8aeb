//! Group commit: decides which commits a storage can write together. Performs no I/O.

use std::collections::HashMap;

use crate::Change;

/// Returns how many of the first commits form a group: at least one, if there is any.
///
/// A group has at most `bytes_max` bytes. No commit in it changes a variable that another one changes or checks, so
/// their order does not matter.
pub fn first_group<'a>(commits: impl IntoIterator<Item = &'a [Change]>, bytes_max: usize) -> usize {
    let commits = commits.into_iter();
    let mut is_checked = HashMap::with_capacity(2 * commits.size_hint().0);
    let (mut length, mut bytes) = (0, 0);
    for changes in commits {
        bytes += changes.iter().map(Change::size).sum::<usize>();
        let is_independent = changes.iter().all(|change| {
            let is_check = matches!(change, Change::Check { .. });
            is_checked.insert(change.name(), is_check).is_none_or(|was_check| was_check && is_check)
        });
        if bytes > bytes_max || !is_independent {
            return length.max(1);
        }
        length += 1;
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Entry, Version};

    /// Returns the length of the first group of commits with these variables. A name with `?` is only checked.
    fn length(commits: &[&str], bytes: usize) -> usize {
        let change = |name: &str| match name.strip_suffix('?') {
            Some(name) => Change::Check { name: name.to_owned(), expected: None },
            None => {
                let (name, value) = (name.to_owned(), vec![0; bytes].into());
                let entry = Entry { name, version: Version::fresh(), value };
                Change::Set { entry, expected: None }
            }
        };
        let commits: Vec<Vec<_>> =
            commits.iter().map(|names| names.split(' ').map(change).collect()).collect();
        first_group(commits.iter().map(Vec::as_slice), 1000)
    }

    #[test]
    fn group_ends_before_a_commit_that_depends_on_an_earlier_one() {
        assert_eq!(length(&["a", "b c", "d"], 1), 3);
        assert_eq!(length(&["a", "b c", "d c", "e"], 1), 2);
        assert_eq!(length(&["a x?", "b x?", "x"], 1), 2);
        assert_eq!(length(&["x", "a x?"], 1), 1);
        assert_eq!(length(&["a a", "b"], 1), 1);
        assert_eq!(length(&[], 1), 0);
    }

    #[test]
    fn group_has_a_limited_size_and_a_large_commit_is_alone() {
        assert_eq!(length(&["a", "b", "c"], 499), 2);
        assert_eq!(length(&["a", "b"], 2000), 1);
    }
}
