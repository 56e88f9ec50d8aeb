//! Cron jobs in a snapshot. They run by their schedules wherever it is restored.

use anyhow::{Context as _, Result};
use cron::job::Progress;
use small_code::SortedSet;
use state::{Entry, MemoryStorage, State, Variable};

use super::content::{decoded, is_of_scheduler, scheduler_value};

/// Prefix of the records with the progress of cron jobs, which say whether they are enabled.
const PROGRESS: &str = "progress/";
/// Prefix of the records of runs that wait or run.
const RUN: &str = "run/";

/// Returns the number of cron jobs that would run.
pub(super) fn enabled(entries: &[Entry]) -> usize {
    let of_scheduler = is_of_scheduler(entries);
    let progress = entries.iter().filter_map(|it| progress(it, of_scheduler));
    progress.filter(|progress| !progress.disabled).count()
}

/// Disables all cron jobs, and removes their runs that wait or run.
///
/// # Errors
/// A record cannot be encoded.
pub(super) async fn disable(mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
    let of_scheduler = is_of_scheduler(&entries);
    let has_progress = |entry: &Entry| progress(entry, of_scheduler).is_some();
    let schedulers = entries.iter().filter(|entry| has_progress(entry));
    let schedulers =
        schedulers.filter_map(|entry| Some(split(&entry.name, of_scheduler)?.0.to_owned()));
    let schedulers = schedulers.collect::<SortedSet<_>>();
    entries.retain(|entry| {
        let name = split(&entry.name, of_scheduler);
        !name.is_some_and(|(of, value)| value.starts_with(RUN) && schedulers.contains(of))
    });
    let changed = State::new(MemoryStorage::default());
    for entry in entries.extract_if(.., |entry| has_progress(entry)) {
        let Some(mut progress) = progress(&entry, of_scheduler) else {
            continue;
        };
        progress.disabled = true;
        let stored = changed.store(Variable::absent(&entry.name).mutate(progress));
        stored.await.context("could not disable the cron jobs")?;
    }
    entries.extend(changed.entries_at_once().await?);
    Ok(entries)
}

fn progress(entry: &Entry, of_scheduler: bool) -> Option<Progress> {
    scheduler_value(&entry.name, of_scheduler)?.strip_prefix(PROGRESS)?;
    decoded(entry)
}

/// Splits the name of a variable into a prefix for its scheduler and the name of the value.
fn split(name: &str, of_scheduler: bool) -> Option<(&str, &str)> {
    let value = scheduler_value(name, of_scheduler)?;
    name.split_at_checked(name.len() - value.len())
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn disabled_jobs_and_their_runs_do_not_start() {
        for (prefix, other) in [("", "life"), ("kept/cron/", "kept/jobs/kept/run/a/1")] {
            let state = State::new(MemoryStorage::default());
            for (job, disabled) in [("a", false), ("b", false), ("c", true)] {
                let mut progress = Progress::default();
                (progress.disabled, progress.successes) = (disabled, 7);
                let name = format!("{prefix}kept/progress/{job}");
                let stored = state.store(Variable::absent(&name).mutate(progress));
                stored.await.unwrap();
            }
            for name in [&format!("{prefix}kept/run/a/1"), other] {
                state.store(Variable::absent(name).mutate(1_u8)).await.unwrap();
            }
            let entries = state.entries_at_once().await.unwrap();
            assert_eq!(enabled(&entries), 2);
            let entries = disable(entries).await.unwrap();
            assert_eq!(enabled(&entries), 0);
            let of_scheduler = is_of_scheduler(&entries);
            let mut all = entries.iter().filter_map(|it| progress(it, of_scheduler));
            assert!(all.all(|it| it.successes == 7));
            let names: BTreeSet<&str> = entries.iter().map(|entry| &*entry.name).collect();
            assert_eq!(names.len(), 4, "{names:?}");
            assert!(names.contains(other), "{names:?}");
        }
    }
}
