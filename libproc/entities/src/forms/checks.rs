//! The stored checks of builds, and the rule that decides whether a starting host needs a new one. Performs no I/O.
//!
//! A check holds until another build serves. During a rolling upgrade two builds serve, so no check can hold. The hosts
//! of a build then share the check of their first one, and the first start after the upgrade repeats it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use state::{Entry, Version};

use crate::forms::lost_values::Accepted;
use crate::forms::record::{decode, encode};

/// Name of the variable with the [`Checks`].
pub(crate) const CHECKS: &str = "store/builds";
/// Format of that variable. Hosts discard other formats, which costs one check.
const FORMAT: u32 = 1;
/// Maximum number of builds whose checks are stored.
const BUILDS_MAX: usize = 8;
/// Time in milliseconds for which an interrupted check is continued although another build serves. Longer than the
/// pauses of supervisors between restarts.
const CONTINUED_MS: u64 = 10 * 60 * 1000;

/// Progress of the check of one deployment. Returned by [`Store::check_progress`](crate::Store::check_progress).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckProgress {
    /// Number of entities and posts that were read.
    pub read: u64,
    /// True if everything was read, and fits the program.
    pub is_complete: bool,
    /// Name of the last variable that was read.
    pub(crate) after: String,
    /// The further changes that were accepted so far, by kind.
    #[serde(default, skip_serializing_if = "SortedMap::is_empty")]
    pub(crate) added: SortedMap<String, Accepted>,
    /// The kinds whose version this build is the first to raise.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) raised: BTreeSet<String>,
}

/// The content of [`PROGRESS`](crate::storage::builds::PROGRESS), by deployment. The latest one is last.
pub(crate) type Deployments = Vec<(String, CheckProgress)>;

impl CheckProgress {
    /// Gives both the progress of the one that is ahead. Returns true if `stored` has changed.
    pub(crate) fn exchange(&mut self, stored: &mut CheckProgress) -> bool {
        let is_ahead = (self.is_complete, &self.after) > (stored.is_complete, &stored.after);
        match is_ahead {
            true => stored.clone_from(self),
            false => self.clone_from(stored),
        }
        is_ahead
    }
}

/// The facts that a starting host finds in the store.
pub(crate) struct Situation {
    /// The leases of the other hosts, with their builds. `None`: the host has published none.
    pub(crate) leases: SortedMap<String, Option<u64>>,
    /// See [`stamp`](crate::storage::leases::stamp). `None`: the level of the store excludes releases up to 0.1.6.
    pub(crate) stamp: Option<u64>,
    /// Milliseconds since 1970.
    pub(crate) now_ms: u64,
}

/// The latest check of one build.
#[derive(Serialize, Deserialize)]
struct BuildCheck {
    id: u64,
    build: u64,
    progress: CheckProgress,
    /// Time of the last progress, in milliseconds since 1970.
    advanced_ms: u64,
    /// True if another build has served since the check began.
    is_outdated: bool,
    /// [`Situation::stamp`] when the check began.
    stamp: Option<u64>,
    /// Leases under which the build has begun to serve since then.
    leases: BTreeSet<String>,
    /// [`CheckProgress::raised`], once the build has served. Its later checks may also convert the values that the
    /// lower version has stored during the upgrade.
    raised: BTreeSet<String>,
}

/// The content of [`CHECKS`]. The latest check is last.
#[derive(Default)]
pub(crate) struct Checks(Vec<BuildCheck>);

impl Checks {
    /// The value contains the version of its variable. A restore assigns new versions, and so discards all checks.
    pub(crate) fn of(entry: &Entry) -> Checks {
        match decode::<(u32, Version, Vec<BuildCheck>)>(&entry.value) {
            Ok((FORMAT, version, checks)) if version == entry.version => Checks(checks),
            _ => Checks::default(),
        }
    }

    pub(crate) fn to_bytes(&self, version: Version) -> Vec<u8> {
        encode(&(FORMAT, version, &self.0))
    }

    /// Returns the id of the check that a host of this build continues or relies on. If there is none, begins one with
    /// `new_id`.
    pub(crate) fn join(&mut self, build: u64, situation: &Situation, new_id: u64) -> u64 {
        let Situation { leases, stamp, now_ms } = situation;
        let has_other_build = leases.values().any(|other| *other != Some(build));
        let mut raised = BTreeSet::new();
        if let Some(check) = self.0.iter().find(|check| check.build == build) {
            let is_in_use = match check.progress.is_complete {
                true => check.leases.iter().any(|lease| leases.contains_key(lease)),
                false => now_ms.abs_diff(check.advanced_ms) < CONTINUED_MS,
            };
            let holds = !check.is_outdated && check.stamp == *stamp;
            if holds || (has_other_build && is_in_use) {
                return check.id;
            }
            raised.clone_from(&check.raised);
        }
        self.0.retain(|check| check.build != build);
        if self.0.len() >= BUILDS_MAX {
            self.0.remove(0);
        }
        self.0.push(BuildCheck {
            id: new_id,
            build,
            progress: CheckProgress { raised: raised.clone(), ..CheckProgress::default() },
            raised,
            advanced_ms: *now_ms,
            is_outdated: has_other_build,
            stamp: *stamp,
            leases: BTreeSet::new(),
        });
        new_id
    }

    /// [Exchanges](CheckProgress::exchange) the progress of a host with that of its check, unless the check was
    /// replaced. Returns true if the check has changed.
    pub(crate) fn advance(&mut self, id: u64, own: &mut CheckProgress, now_ms: u64) -> bool {
        self.0.iter_mut().find(|check| check.id == id).is_some_and(|check| {
            check.advanced_ms = now_ms;
            own.exchange(&mut check.progress)
        })
    }

    /// Prevents that a check is continued.
    pub(crate) fn discard(&mut self, id: u64) {
        self.0.retain(|check| check.id != id || !check.raised.is_empty());
        if let Some(check) = self.0.iter_mut().find(|check| check.id == id) {
            (check.is_outdated, check.advanced_ms) = (true, 0);
        }
    }

    /// Records that a build begins to serve under a lease. `existing`: the names of all leases.
    pub(crate) fn serve(&mut self, build: u64, lease: &str, existing: &[String]) {
        for check in &mut self.0 {
            check.leases.retain(|lease| existing.contains(lease));
            if check.build == build {
                check.leases.insert(lease.to_owned());
                check.raised.clone_from(&check.progress.raised);
            } else {
                check.is_outdated = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u64 = 1;
    const OTHER: u64 = 2;

    /// Leases whose names begin with `own` belong to the build [`OWN`].
    fn beside(leases: &[&str], now_ms: u64) -> Situation {
        let lease = |name: &&str| ((*name).to_owned(), name.starts_with("own").then_some(OWN));
        Situation { leases: leases.iter().map(lease).collect(), stamp: None, now_ms }
    }

    /// Returns a check of [`OWN`] with the id 1.
    fn checked(leases: &[&str], is_complete: bool) -> Checks {
        let mut checks = Checks::default();
        let id = checks.join(OWN, &beside(leases, 0), 1);
        let mut progress = CheckProgress { is_complete, after: "a".into(), ..Default::default() };
        assert!(checks.advance(id, &mut progress, 0));
        checks
    }

    #[test]
    fn check_holds_until_another_build_serves() {
        let mut checks = checked(&["own-starting"], true);
        checks.join(OTHER, &beside(&[], 0), 2);
        assert_eq!(checks.join(OWN, &beside(&["other"], u64::MAX), 3), 1);
        checks.serve(OTHER, "other", &[]);
        assert_eq!(checks.join(OWN, &beside(&[], 0), 4), 4);
        let mut late = CheckProgress { is_complete: true, ..Default::default() };
        assert!(!checks.advance(1, &mut late, 0), "the replaced check completes the new one");
    }

    #[test]
    fn check_beside_another_build_is_shared_only_while_both_serve() {
        for (leases, expected) in [
            (&["other", "own"][..], 1),
            (&["other", "own-starting"][..], 2),
            (&["own"][..], 2),
            (&[][..], 2),
        ] {
            let mut checks = checked(&["other"], true);
            checks.serve(OWN, "own", &[]);
            assert_eq!(checks.join(OWN, &beside(leases, 0), 2), expected, "{leases:?}");
        }
    }

    #[test]
    fn interrupted_check_beside_another_build_expires() {
        for (now_ms, expected) in [(CONTINUED_MS - 1, 1), (CONTINUED_MS, 2)] {
            let mut checks = checked(&["other"], false);
            assert_eq!(checks.join(OWN, &beside(&["other"], now_ms), 2), expected);
        }
    }
}
