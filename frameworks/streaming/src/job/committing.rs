//! Moves the output of attempts into the output directory of the job.

use anyhow::Context as _;

use super::Plan;
use super::scheduling::Outcome;
use crate::files::{FileError, Location};

/// Directory for running jobs in their output directory. Hadoop ignores names that begin with `_`.
pub(super) const TEMPORARY: &str = "_temporary";
/// Empty file that marks the output as complete.
const SUCCESS: &str = "_SUCCESS";

/// Moves the files of the successful attempts into the output directory, and marks it as complete.
pub(super) fn commit(
    output: &Location,
    staging: &Location,
    outcome: &Outcome,
) -> anyhow::Result<()> {
    let attempts = staging.child(Plan::ATTEMPTS);
    for attempt in &outcome.attempts {
        let left = match attempts.child(attempt).list() {
            Err(FileError::Missing) => continue, // it wrote no output
            left => left.with_context(|| format!("could not read the output of {attempt}"))?,
        };
        for (file, status) in left {
            let to = output.child(&status.name);
            file.rename(&to)
                .with_context(|| format!("could not move {} to {}", file.uri, to.uri))?;
        }
    }
    output
        .child(TEMPORARY)
        .remove()
        .context("could not remove the staging directory of the job")?;
    output.child(SUCCESS).write(std::io::empty())?;
    Ok(())
}
