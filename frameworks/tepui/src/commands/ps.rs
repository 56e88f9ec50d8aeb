//! `tepui ps`: lists tasks.

use std::process::ExitCode;

use anyhow::Result;
use api::master::TaskSummary;
use client::Operator;
use libproc::env::unix_ms;
use types::{ResourceName, TaskState};

use crate::client::{Client, MasterFlag};
use crate::commands::kill::find_all;
use crate::last_words::LastWords;
use crate::table::{self, StatusColor};
use crate::task_usage::TaskUsage;
use crate::views::TaskView;
use crate::views::failure_reason;
use crate::{format, output};

/// Column of the used memory, after the reserved one.
const USED_PLACE: usize = 7;
/// Bytes in a MB, which is a MiB as in Mesos.
const MB: f64 = 1_048_576.0;

/// Lists tasks, the newest first.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui ps                    # tasks that have not ended
  tepui ps --all              # and those that have, as far as the master remembers
  tepui ps --state=failed     # with the last line each has written on its standard error
  tepui ps --framework=marathon
  tepui ps --usage            # with the memory that each task uses
  tepui tasks --json | jq '.[].state'
")]
pub(crate) struct Args {
    /// Include tasks that have ended
    #[arg(long, short)]
    all: bool,
    /// Show only tasks in this state, such as failed or running. Repeatable
    #[arg(long = "state", value_name = "STATE", value_parser = state)]
    states: Vec<TaskState>,
    /// Show only tasks of this framework: its id, the beginning of its id, or its name
    #[arg(long, short, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Show the memory that running tasks use
    #[arg(long, short)]
    usage: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Asks the master for the tasks, and prints them.
///
/// # Errors
/// Fails if the master does not answer, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let ended = args.all || args.states.iter().any(|state| state.is_terminal());
        let mut tasks = find_all(&client, args.framework.as_deref(), ended).await?;
        tasks.retain(|one| args.states.is_empty() || args.states.contains(&one.task.state));
        let words = LastWords::of(&client, &tasks).await;
        let usage = match args.usage {
            true => {
                let operator = Operator::new(&client).await?;
                Some(TaskUsage::of(operator, &tasks).await)
            }
            false => None,
        };
        if args.json {
            let view = |one: &TaskSummary| {
                let mut view = TaskView::from(one);
                view.why = words.added_to(view.why, one);
                view.memory_used_bytes = usage.as_ref().and_then(|usage| usage.memory(one));
                view
            };
            output::json(&tasks.iter().map(view).collect::<Vec<_>>())?;
        } else {
            output::line(&listed(&tasks, &words, usage.as_ref(), unix_ms()))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Parses a state: `failed` or `TASK_FAILED`.
fn state(text: &str) -> Result<TaskState, String> {
    let name = text.to_uppercase().replace([' ', '-'], "_");
    let name = name.strip_prefix("TASK_").unwrap_or(&name);
    let state = format!("TASK_{name}").parse();
    state.map_err(|_| {
        "expected a state such as running, finished, failed, killed or lost".to_owned()
    })
}

fn listed(
    tasks: &[TaskSummary],
    words: &LastWords,
    usage: Option<&TaskUsage>,
    now_ms: u64,
) -> String {
    let mut headings =
        vec!["TASK", "NAME", "FRAMEWORK", "STATE", "SINCE", "CPUS", "MEM MB", "HOST", "WHY"];
    if usage.is_some() {
        headings.insert(USED_PLACE, "USED MB");
    }
    let mut table = table::new(&headings);
    for one in tasks {
        let TaskSummary { task, framework, hostname, .. } = one;
        let since = task.statuses.last().map(|status| format::ago(now_ms, status.timestamp_ms));
        let amount = |name| format::amount(task.resources.scalar(name)).into();
        let mut row: Vec<comfy_table::Cell> = vec![
            task.task_id.as_str().into(),
            short_name(super::kill::full_name(task)).into(),
            framework.as_str().into(),
            table::state(format::state(task.state), color(task.state)),
            since.unwrap_or_else(|| format::NOTHING.to_owned()).into(),
            amount(&ResourceName::CPUS),
            amount(&ResourceName::MEM),
            hostname.as_str().into(),
            words.added_to(failure_reason(task), one).into(),
        ];
        if let Some(usage) = usage {
            let used = usage.memory(one).map(|bytes| format!("{:.1}", bytes as f64 / MB));
            let used = used.unwrap_or_else(|| format::NOTHING.to_owned());
            row.insert(USED_PLACE, used.into());
        }
        table.add_row(row);
    }
    table::text(&table)
}

/// Shortens a name to the width of its column.
fn short_name(name: &str) -> String {
    const MAX: usize = 32;
    let mut short: String = name.chars().take(MAX).collect();
    if short.len() < name.len() {
        short.pop();
        short.push(format::CUT);
    }
    short
}

fn color(state: TaskState) -> StatusColor {
    match state {
        TaskState::Running => StatusColor::Good,
        TaskState::Staging | TaskState::Starting | TaskState::Killing => StatusColor::Waiting,
        TaskState::Failed
        | TaskState::Lost
        | TaskState::Error
        | TaskState::Dropped
        | TaskState::Unreachable
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => StatusColor::Bad,
        TaskState::Finished | TaskState::Killed => StatusColor::Over,
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, FrameworkId, Resources, Role, Source, TaskId};
    use types::{Task, TaskInfo, TaskStatus};

    use super::*;

    #[test]
    fn task_has_one_line() {
        let task_id = TaskId::new("sleep-1").unwrap();
        let status = TaskStatus::new(task_id.clone(), TaskState::Running, Source::Executor, 1_000);
        let command = CommandInfo::shell("sleep 60");
        let resources = Resources::new().cpus(0.5);
        let info = TaskInfo::command(task_id, AgentId::new("a").unwrap(), command, resources);
        let task = Task {
            name: "sleep 60".into(),
            state: TaskState::Running,
            statuses: vec![status],
            ..Task::staging(&info, FrameworkId::new("f").unwrap(), Role::any(), None)
        };
        let summary = TaskSummary {
            task,
            framework: "run".into(),
            hostname: "box".into(),
            agent: None,
            sequence: 1,
        };
        let lines = listed(&[summary], &LastWords::default(), None, 61_000);
        let lines: Vec<Vec<&str>> =
            lines.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            lines[1],
            ["sleep-1", "sleep", "60", "run", "running", "1m", "ago", "0.5", "-", "box"]
        );
    }

    #[test]
    fn failed_task_has_reason() {
        let task_id = TaskId::new("t").unwrap();
        let status = TaskStatus {
            exit_code: Some(127),
            ..TaskStatus::new(task_id.clone(), TaskState::Failed, Source::Executor, 1_000)
        };
        let command = CommandInfo::shell("x");
        let agent_id = AgentId::new("a").unwrap();
        let info = TaskInfo::command(task_id, agent_id, command, Resources::new().cpus(0.5));
        let mut task = Task::staging(&info, FrameworkId::new("f").unwrap(), Role::any(), None);
        task.statuses.push(status);
        assert_eq!(failure_reason(&task), "");
        task.state = TaskState::Failed;
        assert_eq!(failure_reason(&task), "exited with 127 (command not found)");
    }

    #[test]
    fn state_has_plain_and_api_name() {
        for text in ["failed", "FAILED", "TASK_FAILED"] {
            assert_eq!(state(text), Ok(TaskState::Failed));
        }
        assert_eq!(state("gone by operator"), Ok(TaskState::GoneByOperator));
        assert!(state("well").is_err());
    }

    #[test]
    fn long_names_are_cut() {
        assert_eq!(short_name("short"), "short");
        assert_eq!(short_name(&"x".repeat(40)).chars().count(), 32);
    }
}
