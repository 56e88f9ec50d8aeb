//! Runs a simulation test with many seeds, each of them twice, and prints how to repeat a failure.

use std::env;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::history;

/// Environment variable: run only this seed.
const ONE: &str = "TEPUI_SEED";
/// Environment variable: number of seeds, or a range `a..b`.
const MANY: &str = "TEPUI_SEEDS";

/// Returns the seeds for a test: by default 0 to `count` - 1. `TEPUI_SEED=n` selects a single seed,
/// `TEPUI_SEEDS=n` another number of seeds, and `TEPUI_SEEDS=a..b` a range.
///
/// # Panics
/// If `TEPUI_SEED` or `TEPUI_SEEDS` is set to an invalid value.
#[must_use]
pub fn seeds(count: u64) -> Vec<u64> {
    if let Ok(one) = env::var(ONE) {
        let seed = one.parse().unwrap_or_else(|_| panic!("{ONE}={one} is not a number"));
        return vec![seed];
    }
    let Ok(many) = env::var(MANY) else {
        return (0..count).collect();
    };
    range(&many)
        .unwrap_or_else(|| panic!("{MANY}={many} is neither a number nor a range"))
        .collect()
}

fn range(text: &str) -> Option<Range<u64>> {
    match text.split_once("..") {
        Some((from, to)) => Some(from.parse().ok()?..to.parse().ok()?),
        None => Some(0..text.parse().ok()?),
    }
}

/// Returns the command that repeats the current test with `seed`.
#[must_use]
pub fn replay(seed: u64) -> String {
    let package = env::var("CARGO_PKG_NAME").unwrap_or_else(|_| "…".to_owned());
    let features = if package == env!("CARGO_PKG_NAME") { " --features sim" } else { "" };
    let thread = std::thread::current();
    let test = thread.name().filter(|name| *name != "main").unwrap_or_default();
    format!("{ONE}={seed} cargo test -p {package}{features} {test}")
}

/// Runs `test` twice for each of `seeds`. Both runs must have the same history and outcome.
///
/// `test` may run several simulations on this thread. Its return value is compared too, so return
/// whatever the history does not show.
///
/// ```
/// use libproc::sim;
///
/// sim::check(sim::seeds(2), |seed| {
///     sim::run(seed, async |world| world.start("a").await.address())
/// });
/// ```
///
/// # Panics
/// If `test` panics, or if two runs of a seed differ. Prints the first difference and the command
/// that repeats the run.
pub fn check<T: PartialEq + Debug>(seeds: impl IntoIterator<Item = u64>, test: impl Fn(u64) -> T) {
    for seed in seeds {
        let (first, one, events) = tried(seed, &test);
        let (second, two, others) = tried(seed, &test);
        if one != two {
            let shown = history::difference(&events, &others).unwrap_or_else(|| {
                "the first difference is beyond the recorded events\n".to_owned()
            });
            panic!(
                "two runs of seed {seed} differ: {shown}run it again with\n  {}\n",
                replay(seed)
            );
        }
        assert_eq!(
            first,
            second,
            "two runs of seed {seed} have equal histories but different outcomes; run it again \
            with\n  {}\n",
            replay(seed)
        );
    }
}

fn tried<T>(seed: u64, test: impl Fn(u64) -> T) -> (T, history::History, Vec<history::Event>) {
    let run = AssertUnwindSafe(|| history::taped(|| test(seed)));
    catch_unwind(run).unwrap_or_else(|panic| {
        eprintln!("seed {seed} fails; run it again with\n  {}", replay(seed));
        resume_unwind(panic)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_accept_number_or_range() {
        assert_eq!(range("3"), Some(0..3));
        assert_eq!(range("7..9"), Some(7..9));
        assert_eq!(range("x"), None);
    }

    #[test]
    fn failed_seed_prints_replay_command() {
        let command = replay(7);
        assert!(command.starts_with("TEPUI_SEED=7 cargo test -p libproc --features sim "));
        assert!(command.ends_with("failed_seed_prints_replay_command"));
    }
}
