//! Helpers for tests with real processes: daemons, a framework with a journal.

pub(crate) mod absurd;
pub(crate) mod blows;
pub(crate) mod cluster;
pub(crate) mod corpus;
pub(crate) mod daemon;
pub(crate) mod http;
pub(crate) mod journal;
pub(crate) mod retrying;
pub(crate) mod scheduler;
pub(crate) mod siege;
pub(crate) mod stranger;
pub(crate) mod watching;

use std::future::Future;
use std::time::Duration;

pub(crate) use test_rig::{PATIENCE, retry_async as eventually};

/// Maximum duration of a test.
const LIMIT: Duration = Duration::from_secs(600);

/// Returns the seed of this run: `TEPUI_TEST_SEED`, or a random one. Prints it, so that a failure
/// can be reproduced.
pub(crate) fn seed(test: &str) -> u64 {
    let given = std::env::var("TEPUI_TEST_SEED").ok();
    let given = given.map(|text| text.parse().expect("TEPUI_TEST_SEED is a number"));
    let seed = given.unwrap_or_else(|| u64::from(rand::random::<u32>()));
    println!("{test}: TEPUI_TEST_SEED={seed}");
    seed
}

/// Runs a test on this thread and panics if it takes longer than [`LIMIT`].
pub(crate) fn run(test: impl Future<Output = ()>) {
    let timed = async { Ok(tokio::time::timeout(LIMIT, test).await) };
    let ended = libproc::run_alone(timed).expect("a runtime starts");
    assert!(ended.is_ok(), "the test took longer than {LIMIT:?}");
}
