//! What is out of order in a cluster, and what to do about it. Pure.

mod agents;
mod frameworks;
mod masters;
mod programs;
mod uploads;

use api::master::{AgentSummary, FrameworkSummary};
use api::services::PublishedSummary;
use api::uploads::UploadList;
use election::MasterState;
use serde::Serialize;
use services::scheduler::AppVolume;

use crate::format;

pub(crate) use programs::{Program, StoreState};

/// Maximum number of problems of one kind that are printed.
const PRINTED_MAX: usize = 5;
/// Advice for clocks that differ.
const SYNC: &str = "Synchronize the clocks, for example with chrony";

/// A problem, or something that an operator should remember.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Problem {
    /// Stable name for scripts.
    pub(crate) code: String,
    pub(crate) severity: Severity,
    /// Id or name of what is concerned.
    pub(crate) subject: String,
    /// One line that says what is wrong and what to do.
    pub(crate) text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Something has failed.
    Problem,
    /// The effect of a request by an operator, or a change that is still going on.
    Notice,
}

/// The state of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Service {
    pub(crate) id: String,
    pub(crate) ready: u64,
    pub(crate) instances: u64,
    /// True while a deployment changes it.
    pub(crate) deploying: bool,
    /// Why an instance with its current definition has failed last. `None`: none has.
    pub(crate) failure: Option<String>,
    pub(crate) published: Vec<PublishedSummary>,
}

/// Why a connected scheduler has not listed its services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Unlisted {
    /// It has not answered in time.
    Late,
    /// The user may not see them.
    Forbidden,
    /// The request has failed with this error.
    Failed(String),
}

/// The state of the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Facts<'a> {
    pub(crate) agents: &'a [AgentSummary],
    pub(crate) frameworks: &'a [FrameworkSummary],
    pub(crate) masters: &'a [MasterState],
    /// True if there are several masters, and their state could not be requested.
    pub(crate) are_masters_unknown: bool,
    /// Time when the leading master began to lead, in milliseconds since 1970.
    pub(crate) master_started_ms: u64,
    /// Expiration of the leader's certificate, in seconds since 1970. `None`: it has none.
    pub(crate) certificate_expires: Option<u64>,
    pub(crate) services: &'a [Service],
    pub(crate) programs: &'a [Program],
    /// `None`: the master has not listed them, because it has just started or is of an earlier version.
    pub(crate) uploads: Option<&'a UploadList>,
    /// Volumes that may contain other data of an instance than the volume that it uses.
    pub(crate) undecided: &'a [AppVolume],
    /// Names of connected schedulers that have not listed their services, with the reason.
    pub(crate) unlisted: &'a [(String, Unlisted)],
    pub(crate) now_ms: u64,
}

impl Facts<'_> {
    /// Returns all problems, those with the largest impact first.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut all = self.of_services();
        all.extend(self.of_programs());
        all.extend(self.of_published_ports());
        all.extend(self.of_volumes());
        all.extend(self.of_uploads());
        all.extend(self.of_schedulers());
        all.extend(self.of_masters());
        all.extend(self.of_agents());
        all.extend(self.of_holders());
        all.sort_by_key(|problem| problem.severity == Severity::Notice); // keeps the order otherwise
        all
    }
}

fn new(code: &str, severity: Severity, subject: &str, text: String) -> Problem {
    Problem {
        code: code.to_owned(),
        severity,
        subject: subject.to_owned(),
        text,
    }
}

/// Returns the command whose scheduler a framework is, such as `services`.
pub(crate) fn desk(framework: &FrameworkSummary) -> Option<&str> {
    framework.info.labels.get(sdk::desk::LABEL)
}

/// Describes how far a clock is off, such as `5m behind`. `None`: it is right, or unknown.
fn clock(ahead_ms: Option<i64>) -> Option<String> {
    let ahead_ms = ahead_ms?;
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let distance = format::time(ahead_ms.unsigned_abs(), 0);
    (ahead_ms != 0).then(|| format!("{distance} {direction}"))
}

/// Returns whether something has failed.
pub(crate) fn any_failed(problems: &[Problem]) -> bool {
    problems
        .iter()
        .any(|problem| problem.severity == Severity::Problem)
}

/// Formats problems, one on each line. Many of the same kind are counted instead.
pub(crate) fn lines(problems: &[Problem]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut rest = problems;
    while let Some(first) = rest.first() {
        let same = rest.iter().take_while(|other| other.code == first.code);
        let (same, others) = rest.split_at(same.count());
        let mark = match first.severity {
            Severity::Problem => '!',
            Severity::Notice => '-',
        };
        let shown = same.iter().take(PRINTED_MAX);
        lines.extend(shown.map(|problem| format!("{mark} {}", problem.text)));
        if let more @ 1.. = same.len().saturating_sub(PRINTED_MAX) {
            lines.push(format!("{mark} and {more} more ({})", first.code));
        }
        rest = others;
    }
    lines
}

#[cfg(test)]
mod tests;
