//! Runs that wait for resources, grouped by user, priority and need. The time to fill an offer
//! depends on the number of groups, not on the number of runs.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use small_code::{SortedMap, SortedSet};
use types::{Priority, Resources, Role};

use super::ranges::RunSet;
use super::sizes::{Readiness, Size, Sizes};
use crate::ids::{JobId, RunId};
use crate::spec::Spec;

/// Maximum number of groups of a user that are tried on an offer, besides those that the master knows.
pub(super) const KINDS_MAX: usize = 256;

/// Id of a group.
pub(super) type KindId = u64;

/// What the runs of a group have in common: one user, and the same requirements. They start in the
/// order of their submission.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Kind {
    user: String,
    role: Option<Role>,
    urgency: Reverse<Priority>,
    priority: i8,
    need: Resources,
    ports: u32,
    constraints: Vec<String>,
    timeout: Option<Duration>,
    /// Set if constraints compare the runs of the job, their number is limited, or they start together: the group has
    /// runs of this job only.
    job: Option<JobId>,
    /// True if the runs start together, on several machines.
    is_together: bool,
}

/// Equal runs of one user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) kind: KindId,
    /// The oldest run.
    pub(super) first: RunId,
    /// Number of runs.
    pub(super) count: usize,
}

/// All runs that wait for resources.
#[derive(Debug, Default)]
pub(super) struct Pending {
    ids: HashMap<Kind, KindId>,
    kinds: HashMap<KindId, Waiting>,
    next: KindId,
    users: SortedMap<String, SortedSet<Rank>>,
    /// Number of groups with each urgency, the most urgent first.
    urgencies: SortedMap<Reverse<Priority>, usize>,
    sizes: Sizes,
    count: u64,
}

#[derive(Debug)]
struct Waiting {
    kind: Kind,
    size: Size,
    runs: RunSet,
}

/// The order of the groups of a user: by urgency and priority, then by the oldest run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    urgency: Reverse<Priority>,
    priority: i8,
    first: RunId,
    kind: KindId,
}

impl Pending {
    /// Returns the number of waiting runs.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of groups.
    pub(super) fn groups(&self) -> usize {
        self.kinds.len()
    }

    fn group(&self, kind: KindId) -> Option<Group> {
        let runs = &self.kinds.get(&kind)?.runs;
        Some(Group { kind, first: runs.first()?, count: runs.len() })
    }

    /// Returns the groups of the users in turns. Those of one user are ordered by priority, then by age.
    pub(super) fn in_turns(&self, users: &[&str]) -> impl Iterator<Item = Group> {
        let ranks = users.iter().filter_map(|user| self.users.get(*user));
        let mut turns: VecDeque<_> = ranks.map(SortedSet::iter).collect();
        std::iter::from_fn(move || {
            loop {
                let mut ranks = turns.pop_front()?;
                if let Some(rank) = ranks.next() {
                    turns.push_back(ranks);
                    return self.group(rank.kind);
                }
            }
        })
    }

    /// Returns groups that can start, and that together [cover](super::sizes) all others that can.
    pub(super) fn smallest(&self, readiness: impl Fn(Group) -> Readiness) -> Vec<Group> {
        let of_kind = |kind| self.group(kind).map_or(Readiness::NotReady, &readiness);
        let kinds = self.sizes.smallest(of_kind).into_iter();
        kinds.filter_map(|kind| self.group(kind)).collect()
    }

    /// Returns the oldest run and the size of each group.
    pub(super) fn alike(&self) -> Vec<(RunId, usize)> {
        let kinds = self.kinds.values();
        let mut alike: Vec<_> =
            kinds.filter_map(|waiting| Some((waiting.runs.first()?, waiting.runs.len()))).collect();
        alike.sort_unstable();
        alike
    }

    /// Returns the jobs with waiting runs that start together, on several machines.
    pub(super) fn on_several_machines(&self) -> impl Iterator<Item = JobId> {
        let kinds = self.kinds.values().map(|waiting| &waiting.kind);
        let together = kinds.filter(|kind| kind.is_together);
        together.filter_map(|kind| kind.job)
    }

    /// Returns the users with waiting runs.
    pub(super) fn users(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Returns the urgencies of waiting runs, the highest first.
    pub(super) fn urgencies(&self) -> Vec<Priority> {
        self.urgencies.keys().map(|urgency| urgency.0).collect()
    }

    /// Adds waiting runs of a job.
    pub(super) fn add(&mut self, spec: &Spec, runs: impl IntoIterator<Item = RunId>) {
        let mut runs = runs.into_iter().peekable();
        let Some(job) = runs.peek().map(|run| run.job) else {
            return;
        };
        let id = self.kind_of(spec, job);
        let Some(waiting) = self.kinds.get_mut(&id) else {
            return;
        };
        let before = waiting.runs.first();
        let had = waiting.runs.len();
        waiting.runs.extend(runs);
        self.count += (waiting.runs.len() - had) as u64;
        self.rank(id, before);
    }

    /// Removes a run. Returns false if it was not waiting.
    pub(super) fn remove(&mut self, spec: &Spec, run: RunId) -> bool {
        self.remove_with(spec, run.job, |runs| {
            runs.remove(run);
        }) > 0
    }

    /// Removes all runs of a job.
    pub(super) fn remove_job(&mut self, spec: &Spec, job: JobId) {
        self.remove_with(spec, job, |runs| runs.remove_job(job));
    }

    /// Removes runs of a job. Returns their number.
    fn remove_with(&mut self, spec: &Spec, job: JobId, remove: impl FnOnce(&mut RunSet)) -> usize {
        let Some(id) = self.ids.get(&kind(spec, job)).copied() else {
            return 0;
        };
        let Some(waiting) = self.kinds.get_mut(&id) else {
            return 0;
        };
        let (before, had) = (waiting.runs.first(), waiting.runs.len());
        remove(&mut waiting.runs);
        let removed = had - waiting.runs.len();
        self.count -= removed as u64;
        self.rank(id, before);
        removed
    }

    fn kind_of(&mut self, spec: &Spec, job: JobId) -> KindId {
        let kind = kind(spec, job);
        if let Some(id) = self.ids.get(&kind) {
            return *id;
        }
        self.next += 1;
        *self.urgencies.entry(kind.urgency).or_default() += 1;
        let (size, runs) = (Size::of(spec), RunSet::default());
        self.sizes.insert(&size, self.next);
        self.ids.insert(kind.clone(), self.next);
        self.kinds.insert(self.next, Waiting { kind, size, runs });
        self.next
    }

    /// Updates the order of groups after the runs of one have changed. Removes an empty group.
    fn rank(&mut self, id: KindId, before: Option<RunId>) {
        let Some(waiting) = self.kinds.get(&id) else {
            return;
        };
        let (urgency, priority) = (waiting.kind.urgency, waiting.kind.priority);
        let first = waiting.runs.first();
        if before == first {
            return;
        }
        let rank = |first| Rank { urgency, priority, first, kind: id };
        let user = waiting.kind.user.clone();
        let ranks = self.users.entry(user.clone()).or_default();
        if let Some(before) = before {
            ranks.remove(&rank(before));
        }
        match first {
            Some(first) => drop(ranks.insert(rank(first))),
            None => {
                if ranks.is_empty() {
                    self.users.remove(&user);
                }
                if let Some(gone) = self.kinds.remove(&id) {
                    self.ids.remove(&gone.kind);
                    self.sizes.remove(&gone.size, id);
                    if let Some(count) = self.urgencies.get_mut(&urgency) {
                        *count -= 1;
                    }
                    self.urgencies.retain(|_, count| *count > 0);
                }
            }
        }
    }

    /// Returns the next run of a user that `fits`. Only the oldest run of each group is tried, and
    /// groups that do not fit are added to `misses`. `listed`: the groups that the master knows.
    pub(super) fn next(
        &self,
        user: &str,
        listed: &[Group],
        misses: &mut HashSet<KindId>,
        mut fits: impl FnMut(RunId) -> bool,
    ) -> Option<RunId> {
        let ranks = self.users.get(user)?;
        let first = ranks.iter().take(KINDS_MAX);
        let first = first.map(|rank| (rank.kind, rank.first));
        let listed = listed.iter().filter(|_| ranks.len() > KINDS_MAX);
        let listed = listed.filter_map(|group| {
            let waiting = self.kinds.get(&group.kind)?;
            (waiting.kind.user == user).then_some((group.kind, waiting.runs.first()?))
        });
        for (kind, run) in first.chain(listed) {
            if misses.contains(&kind) {
                continue;
            }
            if fits(run) {
                return Some(run);
            }
            misses.insert(kind);
        }
        None
    }

    /// Returns the groups of the same user and role with runs ahead of a job, and the number of those runs. `priority`:
    /// that of the job, or a better one to try.
    pub(super) fn ahead(
        &self,
        spec: &Spec,
        priority: i8,
        job: JobId,
    ) -> impl Iterator<Item = (&RunSet, usize)> {
        let own = (Reverse(spec.task.urgency), priority);
        let ranks = self.users.get(&spec.user).into_iter().flatten();
        let ranks = ranks.take_while(move |rank| (rank.urgency, rank.priority) <= own);
        ranks.filter_map(move |rank| {
            let waiting = self.kinds.get(&rank.kind).filter(|it| it.kind.role == spec.role)?;
            let is_first = (rank.urgency, rank.priority) < own;
            let count = if is_first { waiting.runs.len() } else { waiting.runs.len_before(job) };
            (count > 0).then_some((&waiting.runs, count))
        })
    }

    /// Returns the number of runs of the same user and role ahead of a run, counted up to `most`.
    pub(super) fn before(&self, spec: &Spec, run: RunId, most: usize) -> usize {
        let Some(ranks) = self.users.get(&spec.user) else {
            return 0;
        };
        let mut count = 0;
        let own = (Reverse(spec.task.urgency), spec.priority);
        for rank in ranks {
            let order = (rank.urgency, rank.priority).cmp(&own);
            if order.is_gt() || count >= most {
                break;
            }
            let Some(waiting) = self.kinds.get(&rank.kind).filter(|it| it.kind.role == spec.role)
            else {
                continue;
            };
            let all = order.is_lt();
            let ahead = waiting.runs.iter().take_while(|other| all || *other < run);
            count += ahead.take(most - count).count();
        }
        count
    }
}

fn kind(spec: &Spec, job: JobId) -> Kind {
    let task = &spec.task;
    Kind {
        user: spec.user.clone(),
        role: spec.role.clone(),
        urgency: Reverse(task.urgency),
        priority: spec.priority,
        need: task.need.clone(),
        ports: task.offered_ports(),
        constraints: task.constraints().map(ToString::to_string).collect(),
        timeout: task.timeout,
        job: (task.has_siblings() || spec.at_once > 0 || spec.nodes > 0).then_some(job),
        is_together: spec.nodes > 0,
    }
}
