//! A set of runs that needs memory for ranges, not for each run of an array.

use small_code::SortedMap;

use crate::ids::{JobId, RunId};

/// Runs in the order of their ids.
#[derive(Debug, Default)]
pub(super) struct RunSet {
    /// The first run of each range, and the place after its last run. Ranges neither overlap nor touch.
    ranges: SortedMap<RunId, u32>,
    len: usize,
}

impl RunSet {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Option<RunId> {
        self.ranges.keys().next().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = RunId> {
        self.ranges.iter().flat_map(|(first, end)| {
            let job = first.job;
            (first.place..*end).map(move |place| RunId { job, place })
        })
    }

    /// Returns the jobs that have runs in the set, in their order.
    pub(super) fn jobs(&self) -> impl Iterator<Item = JobId> {
        let mut last = None;
        self.ranges
            .keys()
            .map(|first| first.job)
            .filter(move |job| last.replace(*job) != Some(*job))
    }

    /// Returns the number of runs of the jobs before one.
    pub(super) fn len_before(&self, job: JobId) -> usize {
        let ranges = self.ranges.range(..RunId { job, place: 0 });
        ranges.map(|(first, end)| (end - first.place) as usize).sum()
    }

    /// Adds runs. Those of an array are fastest in order.
    pub(super) fn extend(&mut self, runs: impl IntoIterator<Item = RunId>) {
        let mut range: Option<(RunId, u32)> = None;
        for run in runs {
            match &mut range {
                Some((first, end)) if first.job == run.job && *end == run.place => *end += 1,
                _ => {
                    if let Some((first, end)) = range.replace((run, run.place + 1)) {
                        self.insert(first, end);
                    }
                }
            }
        }
        if let Some((first, end)) = range {
            self.insert(first, end);
        }
    }

    /// Adds the runs of a job from `first` up to the place `end`, exclusively.
    fn insert(&mut self, mut first: RunId, mut end: u32) {
        let job = first.job;
        // Merges all ranges that overlap or touch the new one.
        while let Some((other, other_end)) = self.last_from(RunId { job, place: end })
            && other_end >= first.place
        {
            self.ranges.remove(&other);
            self.len -= (other_end - other.place) as usize;
            first = first.min(other);
            end = end.max(other_end);
        }
        self.ranges.insert(first, end);
        self.len += (end - first.place) as usize;
    }

    /// Removes a run. Returns false if the set does not contain it.
    pub(super) fn remove(&mut self, run: RunId) -> bool {
        let Some((first, end)) = self.last_from(run).filter(|(_, end)| run.place < *end) else {
            return false;
        };
        self.ranges.remove(&first);
        if first < run {
            self.ranges.insert(first, run.place);
        }
        let (job, place) = (run.job, run.place + 1);
        if place < end {
            self.ranges.insert(RunId { job, place }, end);
        }
        self.len -= 1;
        true
    }

    /// Removes all runs of a job.
    pub(super) fn remove_job(&mut self, job: JobId) {
        let last = RunId { job, place: u32::MAX };
        while let Some((first, end)) = self.last_from(last) {
            self.ranges.remove(&first);
            self.len -= (end - first.place) as usize;
        }
    }

    /// Returns the last range of the job that starts at a run or before it.
    fn last_from(&self, run: RunId) -> Option<(RunId, u32)> {
        let (first, end) = self.ranges.range(..=run).next_back()?;
        (first.job == run.job).then_some((*first, *end))
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_contain_the_same_runs_as_a_set_of_runs(
            steps in proptest::collection::vec((0_u8..8, 1_u64..4, 0_u32..12, 0_u32..6), 1..60)
        ) {
            let (mut ranges, mut expected) = (RunSet::default(), BTreeSet::new());
            for (step, job, place, count) in steps {
                let job = JobId(job);
                let run = |place| RunId { job, place };
                match step {
                    0 => {
                        ranges.remove_job(job);
                        expected.retain(|run: &RunId| run.job != job);
                    }
                    1..4 => prop_assert_eq!(ranges.remove(run(place)), expected.remove(&run(place))),
                    4 => {
                        let apart = [run(place + count), run(place)];
                        ranges.extend(apart);
                        expected.extend(apart);
                    }
                    _ => {
                        ranges.extend((place..place + count).map(run));
                        expected.extend((place..place + count).map(run));
                    }
                }
                prop_assert!(ranges.iter().eq(expected.iter().copied()));
                prop_assert_eq!(ranges.len(), expected.len());
                prop_assert_eq!(ranges.first(), expected.first().copied());
            }
        }
    }
}
