//! The tasks of a job, as they run on agents: a map of one split, or a reduce of one partition.

mod environment;
mod fetching;
mod input;
mod map;
mod output;
mod program;
mod reduce;
mod shipping;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::program::{Program, Reporter};
use crate::counters::Counters;
use crate::files::{Conf, FileError, Location, Sites};
use crate::job::{Plan, Split};
use crate::print;

/// Directory in the sandbox for temporary files, separate from the files of the job.
const WORK: &str = ".streaming";
/// Environment variable with the framework id of the task.
const FRAMEWORK_ID: &str = "TEPUI_FRAMEWORK_ID";
const EXECUTOR_ID: &str = "TEPUI_EXECUTOR_ID";
const AGENT_ADDRESS: &str = "MESOS_AGENT_ENDPOINT";

/// Describes one attempt. Passed to the task as its argument.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Assignment {
    /// Staging directory of the job.
    pub(crate) staging: String,
    pub(crate) attempt: String,
    pub(crate) work: TaskKind,
}

/// The part of a job that a task computes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TaskKind {
    Map {
        number: u32,
        split: Split,
    },
    /// `maps` names the file in the staging directory with the locations of the map output.
    Reduce {
        number: u32,
        maps: String,
    },
}

/// Result of an attempt, written to the staging directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) counters: Counters,
    /// Location of a map's output. Each reduce appends a slash and its number.
    pub(crate) output: Option<String>,
    /// Reason for the failure. Can have several lines.
    pub(crate) error: Option<String>,
    /// Numbers of the maps whose output a reduce could not fetch.
    pub(crate) lost: Vec<u32>,
}

/// The output of some maps cannot be fetched. These maps must run again.
#[derive(Debug, thiserror::Error)]
#[error("could not fetch the output of {} maps, the last time from {from}: {why}", .maps.len())]
struct Lost {
    maps: Vec<u32>,
    from: String,
    why: String,
}

/// The state of a running attempt.
struct Attempt {
    assignment: Assignment,
    plan: Plan,
    sites: Sites,
    staging: Location,
    /// Directory for temporary files.
    work: PathBuf,
    reporter: Reporter,
    /// Environment variables for the programs of the job.
    variables: Vec<(String, String)>,
}

/// Runs a task and writes its report.
pub(crate) fn main(assignment: &str) -> ExitCode {
    match run(assignment) {
        Ok(code) => code,
        Err(error) => {
            print::error_line(format_args!("hadoop: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(assignment: &str) -> anyhow::Result<ExitCode> {
    let assignment: Assignment =
        serde_json::from_str(assignment).context("the assignment of the task is invalid")?;
    let sites = Sites::new(Conf::of_machine()?);
    let staging = sites.locate(&assignment.staging)?;
    let plan: Plan = read_json(&staging.child(Plan::FILE))?;
    let work = std::env::current_dir()?.join(WORK);
    fs::create_dir_all(&work)?;
    let variables = environment::variables(&plan, &assignment);
    let reporter = Reporter::new(&plan.spec.reporter_prefix);
    let attempt = Attempt { assignment, plan, sites, staging, work, reporter, variables };
    let result = shipping::unpack_all(&attempt).and_then(|()| match &attempt.assignment.work {
        TaskKind::Map { split, .. } => map::run(&attempt, split),
        TaskKind::Reduce { number, maps } => reduce::run(&attempt, *number, maps).map(|()| None),
    });
    let counters = attempt.reporter.counters();
    let report = match &result {
        Ok(output) => Report { counters, output: output.clone(), ..Report::default() },
        Err(error) => {
            print::error_line(format_args!("hadoop: {error:#}"));
            let lost = error.downcast_ref::<Lost>().map(|lost| lost.maps.clone());
            let lines = [format!("{error:#}")].into_iter().chain(attempt.reporter.tail());
            let error = Some(lines.collect::<Vec<_>>().join("\n"));
            Report { counters, error, lost: lost.unwrap_or_default(), ..Report::default() }
        }
    };
    let file = attempt.staging.child(Report::DIRECTORY).child(&attempt.assignment.attempt);
    let text = serde_json::to_vec(&report)?;
    file.write(&text[..]).with_context(|| format!("could not write {}", file.uri))?;
    Ok(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Report {
    /// Directory with the reports, named by attempt id.
    pub(crate) const DIRECTORY: &'static str = "reports";
}

impl Attempt {
    /// Returns a program of the job, ready to run.
    fn program<'a>(&'a self, command: &'a str) -> Program<'a> {
        Program {
            command,
            must_succeed: self.plan.spec.must_succeed,
            reporter: &self.reporter,
            variables: &self.variables,
        }
    }

    /// Creates a directory for temporary files.
    fn directory(&self, name: &str) -> io::Result<PathBuf> {
        let path = self.work.join(name);
        fs::create_dir_all(&path)?;
        Ok(path)
    }

    /// Returns the directory for the output of this attempt. If the attempt succeeds, its files are
    /// moved to the output of the job.
    fn output(&self) -> Location {
        self.staging.child(Plan::ATTEMPTS).child(&self.assignment.attempt)
    }
}

/// Reads a JSON file of the job.
pub(crate) fn read_json<T: DeserializeOwned>(location: &Location) -> anyhow::Result<T> {
    let file = location.read(0).map_err(|error| match error {
        FileError::Missing => anyhow::anyhow!(
            "{} does not exist on this agent: the output directory must be on a file system that all agents share",
            location.uri
        ),
        error => anyhow::Error::new(error).context(format!("could not read {}", location.uri)),
    })?;
    let value = serde_json::from_reader(io::BufReader::new(file));
    value.with_context(|| format!("{} is damaged", location.uri))
}

/// Uploads a local file. Returns its size in bytes.
fn upload(from: &Path, to: &Location) -> anyhow::Result<u64> {
    let file = fs::File::open(from)?;
    let length = file.metadata()?.len();
    to.write(file).with_context(|| format!("could not write {}", to.uri))?;
    Ok(length)
}
