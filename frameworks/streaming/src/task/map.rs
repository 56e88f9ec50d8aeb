//! Runs a map: the mapper reads a split, and its output is sorted for the reduces.

use std::io;
use std::path::Path;

use anyhow::Context as _;

use super::output::Output;
use super::{AGENT_ADDRESS, Attempt, EXECUTOR_ID, FRAMEWORK_ID, WORK, input, upload};
use crate::counters::FRAMEWORK;
use crate::job::{Plan, Shuffle, Split};
use crate::records::{Buffer, Sorter};

/// Directory with one file for each reduce.
const SORTED: &str = "sorted";

/// Runs the map. Returns the location of its output for reduces, if the job has any.
pub(super) fn run(attempt: &Attempt, split: &Split) -> anyhow::Result<Option<String>> {
    let spec = &attempt.plan.spec;
    let file = attempt.sites.locate(&split.file)?;
    let reporter = &attempt.reporter;
    let format = (spec.input, &spec.map_input);
    let feed = |to: &mut dyn io::Write| input::feed(split, &file, format, reporter, to);
    let mapper = attempt.program(&spec.mapper);
    if spec.reduces == 0 {
        let mut output = Output::create(attempt, &spec.map_output)?;
        mapper.run(feed, |line| output.write(line))?;
        reporter.count(FRAMEWORK, "Map output records", output.lines);
        output.finish(attempt)?;
        return Ok(None);
    }
    let mut sorting = Sorting::new(attempt)?;
    let mapped = mapper.run(feed, |line| sorting.take(line));
    sorting.count();
    mapped?;
    let sorted = attempt.directory(SORTED)?;
    sorting.finish(&sorted)?;
    publish(attempt, &sorted).map(Some)
}

/// Sorts the output of a mapper. The combiner reduces it before it is written to disk.
struct Sorting<'a> {
    attempt: &'a Attempt,
    sorter: Sorter,
    /// Records that the combiner has not read yet.
    waiting: Buffer,
    records: u64,
    bytes: u64,
}

impl Sorting<'_> {
    fn new(attempt: &Attempt) -> anyhow::Result<Sorting<'_>> {
        let spec = &attempt.plan.spec;
        let directory = attempt.directory("spills")?;
        let sorter = Sorter::new(spec.order.clone(), spec.reduces, spec.sort_bytes, &directory);
        Ok(Sorting { attempt, sorter, waiting: Buffer::default(), records: 0, bytes: 0 })
    }

    fn take(&mut self, line: &[u8]) -> io::Result<()> {
        let spec = &self.attempt.plan.spec;
        let (key, value) = spec.map_output.split(line);
        let partition = spec.partitioner.partition(key, spec.reduces);
        self.records += 1;
        self.bytes += (key.len() + value.len()) as u64;
        if spec.combiner.is_none() {
            return self.sorter.push(partition, key, value);
        }
        self.waiting.push(partition, key, value);
        if self.waiting.size() > spec.sort_bytes {
            return self.combine().map_err(io::Error::other);
        }
        Ok(())
    }

    /// Runs the combiner on the collected records.
    fn combine(&mut self) -> anyhow::Result<()> {
        let spec = &self.attempt.plan.spec;
        let Some(combiner) = spec.combiner.as_deref().filter(|_| self.waiting.len() > 0) else {
            return Ok(());
        };
        self.waiting.sort(&spec.order);
        let (waiting, sorter, mut records) = (&self.waiting, &mut self.sorter, 0);
        let separator = spec.reduce_input_separator.as_bytes();
        let feed = |to: &mut dyn io::Write| {
            waiting.iter().try_for_each(|(_, key, value)| {
                [key, separator, value, b"\n"].iter().try_for_each(|part| to.write_all(part))
            })
        };
        let take = |line: &[u8]| {
            records += 1;
            let (key, value) = spec.map_output.split(line);
            sorter.push(spec.partitioner.partition(key, spec.reduces), key, value)
        };
        self.attempt.program(combiner).run(feed, take).context("the combiner failed")?;
        let reporter = &self.attempt.reporter;
        reporter.count(FRAMEWORK, "Combine input records", self.waiting.len() as u64);
        reporter.count(FRAMEWORK, "Combine output records", records);
        self.waiting.clear();
        Ok(())
    }

    fn count(&self) {
        let reporter = &self.attempt.reporter;
        reporter.count(FRAMEWORK, "Map output records", self.records);
        reporter.count(FRAMEWORK, "Map output bytes", self.bytes);
    }

    fn finish(mut self, into: &Path) -> anyhow::Result<()> {
        self.combine()?;
        self.sorter.finish(into).context("could not sort the output of the mapper")
    }
}

/// Stores the sorted records where reduces can fetch them.
fn publish(attempt: &Attempt, sorted: &Path) -> anyhow::Result<String> {
    match attempt.plan.shuffle {
        Shuffle::Agents => {
            let variable = |name: &str| {
                std::env::var(name).with_context(|| {
                    format!("{name} is not set: this command must run as a task on an agent")
                })
            };
            let (agent, framework) = (variable(AGENT_ADDRESS)?, variable(FRAMEWORK_ID)?);
            let executor = variable(EXECUTOR_ID)?;
            Ok(format!(
                "http://{agent}/files/download?path=/frameworks/{framework}/executors/{executor}\
                 /runs/latest/{WORK}/{SORTED}"
            ))
        }
        Shuffle::Shared => {
            let shared = attempt.staging.child(Plan::SHUFFLE).child(&attempt.assignment.attempt);
            for reduce in 0..attempt.plan.spec.reduces {
                let name = reduce.to_string();
                upload(&sorted.join(&name), &shared.child(&name))?;
            }
            Ok(shared.uri.to_string())
        }
    }
}
