//! Decides which commits fit into a store with a size limit. Performs no I/O.
//!
//! A full store must remain able to shrink, so some commits may exceed the limit:
//!
//! | commit | limit |
//! | --- | --- |
//! | does not grow, or changes only leases | none |
//! | takes over or deletes a stored entity, or spares its outcomes | 110 % |
//! | handles posts, or starts an entity that has stored nothing | 109 % |
//! | any other | 100 % |
//!
//! The same percentages apply to the part of the store that posts may take. A deletion may exceed that part, because it
//! must send the posts that its entity owes.

use std::borrow::Borrow;

use state::{Change, Entry};

use crate::forms::post::is_post;
use crate::forms::record::{RECORDS, Record};
use crate::replicated::usage::Usage;
use crate::storage::lease::LEASES;
use crate::storage::loading::POSTS;
use crate::storage::spared::is_spared;

/// Posts may take the size of the store divided by this number.
pub(crate) const POSTS_PART: u64 = 4;
/// Percentages of the limit: see the module.
const SHRINKING: u64 = 110;
const CONTINUING: u64 = 109;

/// Returns the size in bytes that a store with this limit can reach.
pub(crate) fn with_reserve(limit: u64) -> u64 {
    limit * SHRINKING / 100
}

/// Change of the size of all variables, and of the posts among them, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Growth {
    all: i64,
    posts: i64,
}

/// The accounting of a leader.
#[derive(Debug)]
pub(super) struct Quota {
    /// In bytes. `None`: no limit.
    limit: Option<u64>,
    /// Size of the stored posts in bytes.
    posts: u64,
    /// Number of commits in progress, and the growth of those that grow.
    commits: usize,
    reserved: Growth,
}

impl Quota {
    pub(super) fn new(limit: Option<u64>, posts: u64) -> Quota {
        Quota { limit, posts, commits: 0, reserved: Growth::default() }
    }

    /// Reserves room for a commit, or returns `None` if it does not fit. `bytes` is the size of the store, and `stored`
    /// returns its variables. Pass the result to [`settle`](Quota::settle).
    pub(super) fn admit<E: Borrow<Entry>>(
        &mut self,
        bytes: u64,
        changes: &[Change],
        stored: impl Fn(&str) -> Option<E>,
    ) -> Option<Growth> {
        let (mut growth, mut is_current) = (Growth::default(), true);
        for change in changes {
            let is_mail = POSTS.iter().any(|prefix| change.name().starts_with(prefix));
            if self.limit.is_none() && !is_mail {
                continue;
            }
            let found = stored(change.name());
            let before: Option<&Entry> = found.as_ref().map(Borrow::borrow);
            let is_expected = before.map(|entry| entry.version) == change.expected();
            let before = before.filter(|_| is_expected).map_or(0, |entry| entry.weight() as i64);
            let more = match change {
                Change::Set { entry, .. } => entry.weight() as i64 - before,
                Change::Expunge { .. } => -before,
                Change::Check { .. } => 0,
            };
            is_current &= is_expected;
            growth.all += more;
            if is_mail {
                growth.posts += more;
            }
        }
        let fits = |limit: u64, percent: u64| {
            let within = |now: u64, reserved: i64, more: i64, limit: u64| {
                more <= 0 || now.saturating_add_signed(reserved + more) <= limit * percent / 100
            };
            let posts =
                changes.iter().any(|change| change.expected().is_none() && is_post(change.name()));
            within(bytes, self.reserved.all, growth.all, limit)
                && (!posts
                    || changes.iter().any(removes_entity)
                    || within(self.posts, self.reserved.posts, growth.posts, limit / POSTS_PART))
        };
        let is_lease = |change: &Change| change.name().starts_with(LEASES);
        // An outdated commit fails anyway, and its sender must learn that reason.
        if let Some(limit) = self.limit.filter(|_| is_current)
            && !fits(limit, 100)
            && !changes.iter().all(is_lease)
            && !fits(limit, percent_for(changes, &stored))
        {
            return None;
        }
        self.commits += 1;
        self.reserved.all += growth.all.max(0);
        self.reserved.posts += growth.posts.max(0);
        Some(growth)
    }

    /// Records the end of a commit that was admitted.
    pub(super) fn settle(&mut self, growth: Growth, is_applied: bool) {
        self.commits -= 1;
        self.reserved.all -= growth.all.max(0);
        self.reserved.posts -= growth.posts.max(0);
        if is_applied {
            self.posts = self.posts.saturating_add_signed(growth.posts);
        }
    }

    /// Returns true if no commit is in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.commits == 0
    }

    pub(super) fn usage(&self, bytes: u64, reply_bytes: Option<u64>) -> Usage {
        Usage { bytes, limit: self.limit, mail_bytes: self.posts, reply_bytes }
    }
}

fn removes_entity(change: &Change) -> bool {
    matches!(change, Change::Expunge { name, .. } if name.starts_with(RECORDS))
}

/// Returns the percentage of the limit up to which a commit may fill the store.
fn percent_for<E: Borrow<Entry>>(changes: &[Change], stored: impl Fn(&str) -> Option<E>) -> u64 {
    let epoch = |entry: &Entry| Record::from_bytes(&entry.value).ok().map(|record| record.epoch);
    // The first call of an entity can create its record too.
    let is_takeover = |entry: &Entry| {
        let is_used = |record: Record| !record.is_blank() || !record.replies.is_empty();
        changes.iter().all(|it| it.name() == entry.name || matches!(it, Change::Check { .. }))
            && !Record::from_bytes(&entry.value).is_ok_and(is_used)
    };
    let percent = |change: &Change| match change {
        _ if removes_entity(change) || is_spared(change.name()) => SHRINKING,
        Change::Set { entry, .. } if entry.name.starts_with(RECORDS) => match stored(&entry.name) {
            None if is_takeover(entry) => CONTINUING,
            Some(before) if epoch(before.borrow()) != epoch(entry) => SHRINKING,
            Some(_) | None => 100,
        },
        Change::Check { .. } => 100,
        _ if change.expected().is_some() && is_post(change.name()) => CONTINUING,
        Change::Set { .. } | Change::Expunge { .. } => 100,
    };
    changes.iter().map(percent).max().unwrap_or(100)
}

#[cfg(test)]
mod tests {
    use state::Version;

    use super::*;
    use crate::forms::record::set;

    const LIMIT: u64 = 100_000;
    const POST: &str = "work/cart/a/mail/1/1/1";

    fn record(epoch: u64, bytes: usize) -> Vec<u8> {
        let events = vec![vec![0; bytes].into()];
        Record { epoch, events, ..Record::default() }.to_bytes()
    }

    #[test]
    fn full_store_admits_only_commits_that_let_it_continue() {
        let version = Version::fresh();
        let stored = |name: &str| {
            let value = match name {
                "entities/cart/a" => record(1, 50),
                POST => vec![0; 10],
                _ => return None,
            };
            Some(Entry { name: name.to_owned(), version, value: value.into() })
        };
        let write = |epoch, bytes| {
            set("entities/cart/a", Version::fresh(), record(epoch, bytes), Some(version))
        };
        let new = |name| set(name, Version::fresh(), record(1, 200), None);
        let remove = |name: &str| Change::Expunge { name: name.to_owned(), expected: version };
        let outdated = set("entities/cart/a", version, record(1, 200), Some(Version::fresh()));
        let blank = set("entities/cart/b", version, Record::default().to_bytes(), None);
        // Each commit, and the highest of the sizes below at which it is admitted.
        let sizes = [99_000, 100_000, 108_000, 109_000, 200_000];
        let cases = [
            (vec![write(1, 200)], 99_000),
            (vec![write(1, 50), new("work/cart/b/mail/1/1/1")], 99_000),
            (vec![write(1, 200), new("leases/1")], 99_000),
            (vec![write(1, 200), remove(POST)], 108_000),
            (vec![new("entities/cart/b")], 99_000),
            (vec![blank.clone(), new("work/cart/b/mail/1/1/1")], 99_000),
            (vec![blank], 108_000),
            (vec![write(2, 200)], 109_000),
            (vec![remove("entities/cart/a"), new("replies/cart/a/1")], 109_000),
            (vec![new("replies/cart/a/1-spared-1")], 109_000),
            (vec![new("replies/cart/a-spared/1"), new("entities/cart/a-spared")], 99_000),
            (vec![write(1, 50)], 200_000),
            (vec![remove("entities/cart/a")], 200_000),
            (vec![new("leases/1")], 200_000),
            (vec![outdated], 200_000),
        ];
        for (changes, most) in cases {
            for size in sizes {
                let admitted = Quota::new(Some(LIMIT), 0).admit(size, &changes, stored);
                assert_eq!(admitted.is_some(), size <= most, "{size}: {changes:?}");
            }
        }
    }

    #[test]
    fn deletion_may_exceed_the_part_for_posts() {
        let (name, version) = ("entities/cart/b".to_owned(), Version::fresh());
        let entry = Entry { name: name.clone(), version, value: record(1, 50).into() };
        let stored = |name: &str| (name == entry.name).then_some(&entry);
        let changes =
            [set(POST, version, vec![0; 500], None), Change::Expunge { name, expected: version }];
        let mut quota = Quota::new(Some(LIMIT), LIMIT / 2);
        assert!(quota.admit(LIMIT / 2, &changes[..1], stored).is_none());
        assert!(quota.admit(LIMIT / 2, &changes, stored).is_some());
    }

    #[test]
    fn commits_in_progress_count_and_mail_has_a_quarter() {
        let new = |name| [set(name, Version::fresh(), vec![0; 10_000], None)];
        let (mut quota, none) = (Quota::new(Some(LIMIT), 0), |_: &str| None::<Entry>);
        let [first, second] = [(); 2].map(|()| quota.admit(0, &new(POST), none).unwrap());
        assert_eq!(quota.admit(0, &new(POST), none), None);
        assert_eq!(quota.admit(75_000, &new("snapshots/cart/a"), none), None);
        quota.settle(first, true);
        quota.settle(second, false);
        assert!(quota.is_idle());
        assert_eq!(quota.usage(0, None).mail_bytes, 10_000 + 64 + POST.len() as u64);
        assert!(quota.admit(0, &new(POST), none).is_some());
        assert!(quota.admit(0, &new("snapshots/cart/a"), none).is_some());
    }
}
