//! The specification of an MPI program: its command, number of ranks and resources.

use std::time::Duration;

use sdk::Task;
use sdk::retry::Retries;
use types::{Resources, Role, TaskId, Uri};

use crate::scripts;

/// Maximum number of ranks of a program. The launcher has a connection to each agent, and three for
/// each rank.
pub const RANKS_MAX: u32 = 10_000;
/// Maximum length of a program name, in bytes.
const NAME_MAX: usize = 100;

/// The specification of an MPI program.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Name of the tasks, and beginning of their ids.
    pub name: String,
    /// Distinguishes this run from others with the same name.
    pub mark: String,
    /// The command of each rank.
    pub program: Program,
    /// Number of ranks.
    pub ranks: u32,
    /// Maximum number of ranks on an agent. `None`: unlimited.
    pub per_agent: Option<u32>,
    /// Resources of each rank.
    pub need: Resources,
    /// The role whose share of the cluster is used.
    pub role: Role,
    /// Environment variables.
    pub environment: Vec<(String, String)>,
    /// Working directory on all agents. `None`: the sandbox.
    pub directory: Option<String>,
    /// Files that are downloaded into each sandbox before the program starts.
    pub files: Vec<String>,
    /// The user that runs the program. `None`: that of the agent.
    pub user: Option<String>,
    /// Maximum time to wait for room. `None`: unlimited.
    pub patience: Option<Duration>,
    /// Maximum time that the program may run. `None`: unlimited.
    pub time_limit: Option<Duration>,
    /// Restarts after the cluster failed the program. A program that fails by itself is not
    /// restarted.
    pub retries: Retries,
}

/// The command of a rank.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// A line for `sh -c`.
    Shell(String),
    /// A program and its arguments.
    Argv(Vec<String>),
}

/// The reason why a specification is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadPlan {
    /// The number of ranks is out of range.
    #[error("{0} ranks: expected 1 to {RANKS_MAX}")]
    Ranks(u32),
    /// No rank is allowed on any agent.
    #[error("the maximum number of ranks per agent is 0: expected at least 1")]
    PerAgent,
    /// A rank needs no resources, so that all would run on one agent.
    #[error("the ranks need no resources: set CPUs or memory to more than 0")]
    Nothing,
    /// The name is invalid.
    #[error("`{0}` is not a valid task name: expected up to {NAME_MAX} bytes, without slashes")]
    Name(String),
    /// The command is missing.
    #[error("the program is missing")]
    Program,
}

impl Plan {
    /// Creates a program whose ranks need a processor and 256 MiB each, and which waits for room
    /// without a limit.
    pub fn new(name: impl Into<String>, program: Program, ranks: u32) -> Plan {
        Plan {
            name: name.into(),
            mark: "1".to_owned(),
            program,
            ranks,
            per_agent: None,
            need: Resources::new().cpus(1.0).mem_mib(256),
            role: Role::any(),
            environment: Vec::new(),
            directory: None,
            files: Vec::new(),
            user: None,
            patience: None,
            time_limit: None,
            retries: Retries::default(),
        }
    }

    /// Checks everything that does not depend on the cluster.
    ///
    /// # Errors
    /// Returns the first error.
    pub fn check(&self) -> Result<(), BadPlan> {
        let is_empty = match &self.program {
            Program::Shell(line) => line.trim().is_empty(),
            Program::Argv(words) => words.first().is_none_or(String::is_empty),
        };
        if is_empty {
            return Err(BadPlan::Program);
        }
        if !(1..=RANKS_MAX).contains(&self.ranks) {
            return Err(BadPlan::Ranks(self.ranks));
        }
        if self.per_agent == Some(0) {
            return Err(BadPlan::PerAgent);
        }
        if self.need.is_empty() {
            return Err(BadPlan::Nothing);
        }
        if self.name.len() > NAME_MAX || TaskId::new(self.name.as_str()).is_err() {
            return Err(BadPlan::Name(self.name.clone()));
        }
        Ok(())
    }

    /// Returns the maximum number of ranks on an agent.
    pub(crate) fn most_on_one(&self) -> u32 {
        self.per_agent.unwrap_or(self.ranks).min(self.ranks)
    }

    /// Returns the task that runs some of the ranks on an agent. `proxy` is the command that the
    /// launcher gave for it.
    ///
    /// # Panics
    /// Panics when the plan was not [checked](Plan::check).
    pub(crate) fn task(&self, attempt: u32, number: usize, proxy: &str, used: &Resources) -> Task {
        let (name, mark) = (&self.name, &self.mark);
        let id = format!("{name}-{mark}-{attempt}-{}", number + 1);
        let mut task = Task::command(scripts::task(proxy), used)
            .id(TaskId::new(id).expect("the name was checked"))
            .name(name);
        for (name, value) in scripts::variables(&self.program, self.directory.as_deref()) {
            task = task.env(name, value);
        }
        for (name, value) in &self.environment {
            task = task.env(name, value);
        }
        for value in &self.files {
            task = task.uri(Uri { value: value.clone(), extract: true, ..Uri::default() });
        }
        if let Some(user) = &self.user {
            task = task.user(user);
        }
        if let Some(limit) = self.time_limit {
            task = task.max_completion_time(limit);
        }
        task
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_plans_are_rejected_with_the_reason() {
        let plan = || Plan::new("pi", Program::Argv(vec!["./pi".into()]), 4);
        assert_eq!(plan().check(), Ok(()));
        let bad = [
            (Plan { ranks: 0, ..plan() }, BadPlan::Ranks(0)),
            (Plan { ranks: RANKS_MAX + 1, ..plan() }, BadPlan::Ranks(RANKS_MAX + 1)),
            (Plan { per_agent: Some(0), ..plan() }, BadPlan::PerAgent),
            (Plan { need: Resources::new(), ..plan() }, BadPlan::Nothing),
            (Plan { name: "a/b".into(), ..plan() }, BadPlan::Name("a/b".into())),
            (Plan { program: Program::Shell(" ".into()), ..plan() }, BadPlan::Program),
        ];
        for (plan, why) in bad {
            assert_eq!(plan.check(), Err(why));
        }
    }
}
