//! Ids of jobs, tasks and attempts, in Hadoop's format, because programs parse them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A job id: submission time and process id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobId {
    submitted_ms: u64,
    /// Last four digits of the process id. Separates jobs of the same millisecond.
    process: u32,
}

/// The two kinds of tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Map,
    Reduce,
}

impl JobId {
    pub(crate) fn new(submitted_ms: u64, process: u32) -> JobId {
        JobId { submitted_ms, process: process % 10_000 }
    }

    /// Returns the id of an attempt.
    pub(crate) fn attempt(self, kind: Kind, number: u32, attempt: u32) -> String {
        let letter = match kind {
            Kind::Map => 'm',
            Kind::Reduce => 'r',
        };
        let JobId { submitted_ms, process } = self;
        format!("attempt_{submitted_ms}_{process:04}_{letter}_{number:06}_{attempt}")
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "job_{}_{:04}", self.submitted_ms, self.process)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Map => "map",
            Kind::Reduce => "reduce",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_the_format_of_hadoop() {
        let id = JobId::new(1_449_857_544_442, 70_002);
        assert_eq!(id.to_string(), "job_1449857544442_0002");
        let attempt = id.attempt(Kind::Reduce, 3, 1);
        assert_eq!(attempt, "attempt_1449857544442_0002_r_000003_1");
    }
}
