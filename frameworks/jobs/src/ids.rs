//! Ids of jobs, of their runs, and of their tasks.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use types::TaskId;

/// Id of a job. An array is one job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobId(pub u64);

/// Id of a run: of a job, or of one index of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId {
    /// The job.
    pub job: JobId,
    /// Place of the run, from 0, whatever the indices of the array are.
    pub place: u32,
}

/// A job as users write it: `17`, or one index of an array, `17_3`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Target {
    /// The job.
    pub job: JobId,
    /// The index in its array. `None`: the whole job.
    pub index: Option<u32>,
}

/// The text names neither a job nor an index of one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid job id: expected a number such as 17, or 17_3 for index 3 of an array"
)]
pub struct BadTarget(String);

/// Name of a queue, which distinguishes its tasks from those of other queues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct QueueName(Arc<str>);

/// Maximum length of the name of a queue, in bytes.
const NAME_MAX: usize = 32;

/// The text is not the name of a queue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid name of a queue: expected 1 to {NAME_MAX} letters, digits, `-` and `_`, beginning with a letter"
)]
#[non_exhaustive]
pub struct BadQueueName;

impl FromStr for QueueName {
    type Err = BadQueueName;

    fn from_str(text: &str) -> Result<QueueName, BadQueueName> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let is_valid = text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text.len() <= NAME_MAX
            && text.chars().all(is_plain);
        is_valid.then(|| QueueName(text.into())).ok_or(BadQueueName)
    }
}

impl TryFrom<String> for QueueName {
    type Error = BadQueueName;

    fn try_from(text: String) -> Result<QueueName, BadQueueName> {
        text.parse()
    }
}

impl From<QueueName> for String {
    fn from(name: QueueName) -> String {
        name.to_string()
    }
}

impl fmt::Display for QueueName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl RunId {
    /// Returns the id of the task of an attempt.
    pub(crate) fn task_id(self, queue: Option<&QueueName>, attempt: u32) -> TaskId {
        let RunId { job, place } = self;
        let id = match queue {
            Some(queue) => format!("{queue}-job-{job}-{place}-{attempt}"),
            None => format!("job-{job}-{place}-{attempt}"),
        };
        TaskId::new(id).expect("letters, digits and dashes are an id")
    }

    /// Parses the id of a task. `None`: the task is not one of a job.
    pub(crate) fn of_task(task_id: &TaskId) -> Option<(RunId, u32)> {
        let named = task_id.as_str().rsplit_once("-job-").map(|(_, rest)| rest);
        let numbers = named.or_else(|| task_id.as_str().strip_prefix("job-"))?;
        let mut numbers = numbers.split('-');
        let job = JobId(numbers.next()?.parse().ok()?);
        let place = numbers.next()?.parse().ok()?;
        let attempt = numbers.next()?.parse().ok()?;
        numbers.next().is_none().then_some((RunId { job, place }, attempt))
    }

    /// Returns the run as the token of a timer.
    pub(crate) fn token(self) -> u64 {
        (self.job.0 << 24) | u64::from(self.place)
    }

    /// Returns the run of the token of a timer.
    pub fn of_token(token: u64) -> RunId {
        RunId { job: JobId(token >> 24), place: (token & 0xff_ffff) as u32 }
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            Some(index) => write!(f, "{}_{index}", self.job),
            None => self.job.fmt(f),
        }
    }
}

impl FromStr for Target {
    type Err = BadTarget;

    fn from_str(text: &str) -> Result<Target, BadTarget> {
        let bad = || BadTarget(text.chars().take(40).collect());
        let (job, index) = match text.split_once('_') {
            Some((job, index)) => (job, Some(index.parse().map_err(|_| bad())?)),
            None => (text, None),
        };
        let job = JobId(job.parse().map_err(|_| bad())?);
        Ok(Target { job, index })
    }
}

impl TryFrom<String> for Target {
    type Error = BadTarget;

    fn try_from(text: String) -> Result<Target, BadTarget> {
        text.parse()
    }
}

impl From<Target> for String {
    fn from(target: Target) -> String {
        target.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_parsed_as_they_are_printed() {
        for text in ["17", "17_3"] {
            assert_eq!(text.parse::<Target>().unwrap().to_string(), text);
        }
        for text in ["", "x", "17_", "_3", "17_x", "-1", "99999999999999999999"] {
            assert!(text.parse::<Target>().is_err(), "{text}");
        }
        let run = RunId { job: JobId(17), place: 3 };
        for queue in [None, Some("bio"), Some("job"), Some("job-1-job")] {
            let queue: Option<QueueName> = queue.map(|name| name.parse().unwrap());
            let task_id = run.task_id(queue.as_ref(), 2);
            assert_eq!(RunId::of_task(&task_id), Some((run, 2)), "{task_id}");
        }
        for name in ["", "1a", "a/b", "a b", &"a".repeat(33)] {
            assert_eq!(name.parse::<QueueName>(), Err(BadQueueName));
        }
        assert_eq!(RunId::of_task(&TaskId::new("job-1-2").unwrap()), None);
        assert_eq!(RunId::of_task(&TaskId::new("other").unwrap()), None);
        assert_eq!(RunId::of_token(run.token()), run);
    }
}
