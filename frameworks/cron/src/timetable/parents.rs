//! Jobs that run after others.

use sdk::Calls;

use super::Timetable;
use crate::ids::Name;
use crate::job::Cause;

impl Timetable {
    /// Counts a run of a parent, which may start the jobs after it.
    pub(super) fn has_run(&mut self, name: &str, calls: &mut Calls) {
        let children = self.children.get(name).cloned().unwrap_or_default();
        for child in children {
            if let Some(job) = self.jobs.get_mut(&child) {
                *job.progress.parents.entry(name.to_owned()).or_insert(0) += 1;
            }
            self.settle(&child, calls);
        }
    }

    /// Starts the runs for which all parents of a job have run. Their number is the lowest counter
    /// of a parent, as in Chronos.
    pub(super) fn settle(&mut self, name: &Name, calls: &mut Calls) {
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        let counts = &mut job.progress.parents;
        let of = |parent: &String| counts.get(parent).copied().unwrap_or(0);
        let times = job.spec.parents().iter().map(of).min().unwrap_or(0);
        counts.values_mut().for_each(|count| *count -= times.min(*count));
        let disabled = job.progress.disabled;
        self.store_progress(name, calls);
        for _ in 0..if disabled { 0 } else { times } {
            self.begin(name, calls.now_ms(), Cause::Parents, None, calls);
        }
    }
}
