//! Runs a reduce: fetches its part of the output of all maps, merges it, and passes it to the
//! reducer.

use std::io;

use anyhow::Context as _;

use super::output::Output;
use super::{Attempt, fetching, read_json};
use crate::counters::FRAMEWORK;
use crate::records::{Record, merge};

pub(super) fn run(attempt: &Attempt, number: u32, maps: &str) -> anyhow::Result<()> {
    let spec = &attempt.plan.spec;
    let maps: Vec<String> = read_json(&attempt.staging.child(maps))?;
    let files = fetching::fetch_all(attempt, number, &maps)?;
    let directory = attempt.directory("merged")?;
    let separator = spec.reduce_input_separator.as_bytes();
    let reporter = &attempt.reporter;
    let feed = |to: &mut dyn io::Write| {
        let mut records = 0;
        let mut write = |record: &Record| {
            records += 1;
            let parts = [&record.key[..], separator, &record.value, b"\n"];
            parts.iter().try_for_each(|part| to.write_all(part))
        };
        let fed = merge(&files, &spec.order, &directory, &mut write);
        reporter.count(FRAMEWORK, "Reduce input records", records);
        fed
    };
    let mut output = Output::create(attempt, &spec.reduce_output)?;
    let reducer = spec.reducer.as_deref().context("the job has reduces but no reducer")?;
    let reduced = attempt.program(reducer).run(feed, |line| output.write(line));
    reporter.count(FRAMEWORK, "Reduce output records", output.lines);
    reduced?;
    output.finish(attempt)
}
