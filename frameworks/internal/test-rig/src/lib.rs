//! What the tests of all crates share. Functions panic when a step fails or exceeds its time limit.
//!
//! This crate depends on no other crate of the workspace, so a change of the product never compiles it again.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

pub mod built;
pub mod harness;
pub mod hosts;
pub mod http;
mod identity;
pub mod images;
pub mod login;
pub mod ports;
pub mod postgres;
pub mod processes;
mod program;
mod scratch;
pub mod server;

use std::fmt::Debug;
use std::io::Write as _;
use std::time::{Duration, Instant};

pub use identity::Identity;
pub use program::{Done, Killed, Program, finish, finish_within};
pub use scratch::Scratch;

/// Maximum time for any step. Generous, because the machine may be busy.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// Variable that selects what happens if other people's software is not installed.
pub const CLIENTS: &str = "TEPUI_TEST_CLIENTS";
/// Pause between two checks for an event. Without it, waiting tests would take the CPU from others.
const PAUSE: Duration = Duration::from_millis(20);

/// Asserts that a text contains each of the parts.
#[macro_export]
macro_rules! assert_contains {
    ($text:expr, $($part:expr),+ $(,)?) => {
        $(match (&$text, $part) {
            (text, part) => assert!(text.contains(part), "{part:?} is missing in: {text}"),
        })+
    };
}

/// Waits until `is_so` returns true. `what` describes the event.
#[track_caller]
pub fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    retry(what, PATIENCE, || is_so().then_some(()).ok_or("not yet"));
}

/// Repeats an attempt until it succeeds, for at most `limit`. Panics with the last error.
#[track_caller]
pub fn retry<T, E: Debug>(
    what: &str,
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> T {
    let start = Instant::now();
    loop {
        let began = Instant::now();
        match attempt() {
            Ok(value) => return value,
            Err(error) => {
                assert!(start.elapsed() < limit, "not within {limit:?}: {what}: {error:#?}")
            }
        }
        pause_after(began);
    }
}

/// Pauses after a check for an event that started at `began`. Checks that start programs get longer pauses, so that
/// a waiting test uses little of a core.
pub fn pause_after(began: Instant) {
    std::thread::sleep((2 * began.elapsed()).clamp(PAUSE, 40 * PAUSE));
}

/// [`retry`] for asynchronous attempts, for at most [`PATIENCE`].
pub async fn retry_async<T, E: Debug, F: Future<Output = Result<T, E>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    let until = Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => {
                assert!(Instant::now() < until, "not within {PATIENCE:?}: {what}: {error:?}")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Reports that a test cannot run on this machine. `.ci/test.py` lists the tests that print such a line.
pub fn not_tried(why: &str) {
    // Not `eprintln!`: the test harness hides its output when the test passes.
    let _ = std::io::stderr().write_all(format!("NOT TRIED: {why}\n").as_bytes());
}

/// Reports that software for a test is missing. Panics if [`CLIENTS`] is `required`.
pub fn not_installed(why: &str) {
    assert!(std::env::var(CLIENTS).as_deref() != Ok("required"), "{why}");
    not_tried(why);
}

/// Returns whether a program is on the `PATH` or in `/usr/sbin`. Otherwise calls [`not_installed`].
pub fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
    let is_found = folders.any(|folder| folder.join(name).is_file());
    if !is_found {
        not_installed(&format!("this needs the program {name}"));
    }
    is_found
}
