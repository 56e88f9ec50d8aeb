//! Logs of batch systems in the Standard Workload Format of the Parallel Workloads Archive.
//!
//! A log has comments that begin with `;`, and a line of 18 numbers for each job. -1 stands for an unknown value.

use anyhow::{Context as _, Result, bail};

use crate::trace::{AgentRecord, Record, TasksRecord, milliseconds};

/// Maximum number of agents that are created for a log, or added to a trace.
pub const AGENTS_MAX: u32 = 200_000;

/// A job of a log. Times are in seconds.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Job {
    /// Time of the submission.
    pub at: f64,
    /// Time that it ran.
    pub runs: f64,
    /// Number of processors.
    pub processors: u32,
    /// Requested time. `None`: unknown.
    pub time_limit: Option<f64>,
    /// Number of its user. `None`: unknown.
    pub user: Option<u32>,
}

/// The jobs of a log that have run, and the size of its machine.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Log {
    /// `MaxNodes` of the header. `None`: it is missing.
    pub nodes: Option<u32>,
    /// `MaxProcs` of the header. `None`: it is missing.
    pub processors: Option<u32>,
    /// The jobs, in the order of the log.
    pub jobs: Vec<Job>,
    /// Number of jobs that are left out, because they have no duration or no processors.
    pub skipped: usize,
}

impl Job {
    /// Reads a line. `None`: the job never ran.
    fn read(line: &str) -> Result<Option<Job>> {
        let number = |word: &str| word.parse().with_context(|| format!("{word:?} is not a number"));
        let fields: Vec<f64> = line.split_whitespace().map(number).collect::<Result<_>>()?;
        if fields.len() != 18 {
            bail!("expected 18 numbers, found {}", fields.len());
        }
        let known = |at: usize| Some(fields[at]).filter(|value| *value > 0.0);
        let Some((runs, processors)) = known(3).zip(known(4).or(known(7))) else {
            return Ok(None);
        };
        let (at, time_limit) = (fields[1], known(8));
        for time in [at, runs].into_iter().chain(time_limit) {
            milliseconds(time)?;
        }
        let (processors, user) = (processors.ceil() as u32, known(11).map(|user| user as u32));
        Ok(Some(Job { at, runs, processors, time_limit, user }))
    }

    /// Returns the job for agents with `cpus` processors each: one task, or a gang of whole agents. Its user is its
    /// account.
    pub fn tasks(&self, cpus: u32) -> TasksRecord {
        let tasks = self.processors.div_ceil(cpus.max(1));
        let need = format!("cpus:{}", self.processors.min(cpus));
        TasksRecord {
            account: self.user.map(|user| format!("user-{user}")),
            gang: tasks > 1,
            time_limit: self.time_limit,
            ..TasksRecord::new(self.at, tasks, need, self.runs)
        }
    }
}

impl Log {
    /// Reads a log.
    ///
    /// # Errors
    /// Fails on an invalid line, and names it.
    pub fn parse(text: &str) -> Result<Log> {
        let mut log = Log::default();
        for (at, line) in text.lines().map(str::trim).enumerate() {
            if let Some(comment) = line.strip_prefix(';') {
                let value = |name| {
                    let value = comment.trim().strip_prefix(name)?.split_whitespace().next()?;
                    value.parse().ok().filter(|count| *count > 0)
                };
                log.nodes = log.nodes.or(value("MaxNodes:"));
                log.processors = log.processors.or(value("MaxProcs:"));
            } else if !line.is_empty() {
                match Job::read(line).with_context(|| format!("line {}", at + 1))? {
                    Some(job) => log.jobs.push(job),
                    None => log.skipped += 1,
                }
            }
        }
        Ok(log)
    }

    /// Returns a trace with an agent for each node of the header.
    ///
    /// # Errors
    /// Fails if the header does not have the size of the machine, or it is too large.
    pub fn trace(&self) -> Result<Vec<Record>> {
        let Some(nodes) = self.nodes.or(self.processors) else {
            bail!(
                "the log does not describe its machine: add lines such as `; MaxNodes: 16` and `; MaxProcs: 128`"
            );
        };
        if nodes > AGENTS_MAX {
            bail!("the log has {nodes} nodes, and the maximum is {AGENTS_MAX}: lower its MaxNodes");
        }
        let cpus = self.processors.unwrap_or(nodes).div_ceil(nodes);
        let tasks = self.jobs.iter().map(|job| Record::Tasks(job.tasks(cpus)));
        Ok(agents(nodes, cpus).chain(tasks).collect())
    }
}

/// Returns `count` equal agents that only have processors.
pub fn agents(count: u32, cpus: u32) -> impl Iterator<Item = Record> {
    (1..=count).map(move |number| {
        Record::Agent(AgentRecord {
            at: 0.0,
            agent: format!("n{number}"),
            hostname: None,
            resources: Some(format!("cpus:{cpus}")),
            attributes: String::new(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST: &str = "-1 1 7 1 -1 -1 1 -1 -1";

    #[test]
    fn jobs_become_tasks_and_gangs() {
        let log = format!(
            "; MaxNodes: 2\n; MaxProcs: 8\n1 0 5 60 3 -1 -1 3 -1 {REST}\n2 9 5 -1 3 -1 -1 3 90 {REST}\n3 10 5 70 -1 -1 -1 6 90 {REST}"
        );
        let log = Log::parse(&log).unwrap();
        let expected = r#"
            {"agent": "n1", "resources": "cpus:4"}
            {"agent": "n2", "resources": "cpus:4"}
            {"tasks": 1, "need": "cpus:3", "runs": 60, "account": "user-7"}
            {"at": 10, "tasks": 2, "need": "cpus:4", "runs": 70, "account": "user-7", "gang": true, "time_limit": 90}"#;
        assert_eq!((log.trace().unwrap(), log.skipped), (crate::parse(expected).unwrap(), 1));
    }

    #[test]
    fn invalid_log_is_rejected_with_the_reason() {
        for (log, expected) in [
            ("\n1 2 3".to_owned(), "line 2: expected 18 numbers, found 3"),
            (format!("1 x 5 60 3 -1 -1 3 -1 {REST}"), "line 1: \"x\" is not a number"),
            (format!("1 -1 5 60 3 -1 -1 3 -1 {REST}"), "line 1: -1 is not a time"),
            (format!("1 0 5 60 3 -1 -1 3 -1 {REST}"), "the log does not describe its machine"),
            ("; MaxProcs: 4000000000".to_owned(), "the log has 4000000000 nodes"),
        ] {
            let error = format!("{:#}", Log::parse(&log).and_then(|log| log.trace()).unwrap_err());
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
