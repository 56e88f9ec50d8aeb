//! `tepui kill`: ends tasks.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Error, Result, anyhow};
use api::master::{KillTask, TaskSummary};
use types::{Role, TITLE_LABEL, Task, TaskState};

use crate::client::{Client, MasterFlag};
use crate::rights::ClientRights;
use crate::{format, ids, output};

/// Ends tasks with SIGTERM, and after their grace period with SIGKILL.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui kill sleep-1f3a6c
  tepui kill sleep            # the beginning of an id is enough where only one fits
  tepui kill --all sleep      # all tasks of this name
  tepui kill task-1 --framework=1b9d6bcd
")]
pub(crate) struct Args {
    /// Task ids, their beginnings, or PROGRAM/KIND/KEY/NAME for the task of an entity
    #[arg(required = true, value_name = "TASK")]
    tasks: Vec<String>,
    /// End all tasks of this name, such as sleep for sleep-1f3a6c and sleep-98c0de
    #[arg(long, short)]
    all: bool,
    /// Framework id, or its beginning. Needed if several frameworks have such a task
    #[arg(long, short, value_name = "FRAMEWORK")]
    framework: Option<String>,
    /// Print the ids of the tasks as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Asks the master to end the tasks.
///
/// # Errors
/// Fails if the master does not answer, a task does not exist, or it cannot be ended.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let mut tasks = find_all(&client, args.framework.as_deref(), true).await?;
        for text in &args.tasks {
            remove_namesakes(&client, text, &mut tasks).await?;
        }
        let mut killed = Vec::new();
        let mut meant = Vec::new();
        for text in &args.tasks {
            match args.all {
                true => meant.extend(all_running(text, &tasks)?),
                false => meant.push(only_running(text, &tasks)?),
            }
        }
        for found in meant {
            let task_id = found.task.task_id.clone();
            let framework_id = Some(found.task.framework_id.clone());
            let answer = client.ask(KillTask { task_id: task_id.clone(), framework_id }).await?;
            answer.map_err(|why| anyhow!("could not kill {task_id}: {why}"))?;
            if !args.json {
                output::line(&format!("killing {task_id}"))?;
            }
            killed.push(task_id.to_string());
        }
        if args.json {
            output::json(&killed)?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Finds a task like [`running`], or else by a name that only one running task has.
fn only_running<'a>(text: &str, tasks: &'a [TaskSummary]) -> Result<&'a TaskSummary> {
    running(text, tasks).or_else(|error| {
        let mut named =
            tasks.iter().filter(|one| has_name(&one.task, text) && !one.task.state.is_terminal());
        match (named.next().filter(|_| !error.is::<ids::Ambiguous>()), named.next()) {
            (None, _) => Err(advise_all(error)),
            (Some(only), None) => Ok(only),
            (Some(_), Some(_)) => {
                Err(anyhow!("several tasks are called {text}: name an id, or use --all"))
            }
        }
    })
}

/// Mentions `--all` if several tasks match.
fn advise_all(error: Error) -> Error {
    match error.is::<crate::ids::Ambiguous>() {
        true => anyhow!("{error}, or use --all to end all of them"),
        false => error,
    }
}

/// Finds all tasks that have not ended and have this name, or an id that begins with it as a whole word.
fn all_running<'a>(text: &str, tasks: &'a [TaskSummary]) -> Result<Vec<&'a TaskSummary>> {
    let begins = |id: &str| {
        let rest = id.strip_prefix(text).filter(|_| !text.is_empty());
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '.', '_']))
    };
    let is_meant =
        |one: &&TaskSummary| is_called(&one.task, text) || begins(one.task.task_id.as_str());
    let open = tasks.iter().filter(|one| !one.task.state.is_terminal());
    let meant: Vec<&TaskSummary> = open.filter(is_meant).collect();
    match meant.is_empty() {
        true => running(text, tasks).map(|one| vec![one]), // explains why there is none
        false => Ok(meant),
    }
}

/// Finds a task that has not ended by its id, or the beginning of its id.
///
/// # Errors
/// Fails if several tasks match, or none does. If the task has ended, the error tells how.
pub(crate) fn running<'a>(text: &str, tasks: &'a [TaskSummary]) -> Result<&'a TaskSummary> {
    let open = tasks.iter().filter(|one| !one.task.state.is_terminal());
    let open: Vec<&TaskSummary> = open.collect();
    let found = ids::find("task", text, &open, |one| one.task.task_id.as_str());
    found.copied().map_err(|error| {
        let named = |one: &&TaskSummary| {
            one.task.task_id.as_str().starts_with(text)
                || text.contains('/') && has_name(&one.task, text)
        };
        let last = tasks.iter().filter(named).max_by_key(|one| began(one));
        match last.filter(|_| !open.iter().any(named)) {
            Some(ended) => anyhow!("{} has ended: {}", ended.task.task_id, why(&ended.task)),
            None => error,
        }
    })
}

/// Finds a task that has not ended in the same way. Of several with the name `text`, returns the newest, and prints
/// its id.
///
/// # Errors
/// Fails if no task matches, or several whose names differ.
pub(crate) fn newest_running<'a>(text: &str, tasks: &'a [TaskSummary]) -> Result<&'a TaskSummary> {
    running(text, tasks).or_else(|error| {
        let named = tasks.iter().filter(|one| is_called(&one.task, text));
        let open = named.filter(|one| !one.task.state.is_terminal());
        let is_only = open.clone().count() == 1;
        let newest = open.max_by_key(|one| began(one)).ok_or(error)?;
        if !is_only {
            let id = &newest.task.task_id;
            output::note(&format!(
                "tepui: several tasks are called {text}: this is the newest, {id}"
            ));
        }
        Ok(newest)
    })
}

/// Returns `PROGRAM/KIND/KEY/NAME` for a named task of a program, and otherwise the name of the task.
pub(crate) fn full_name(task: &Task) -> &str {
    let extends = |it: &&str| it.strip_prefix(&task.name).is_some_and(|it| it.starts_with('/'));
    task.labels.get(TITLE_LABEL).filter(extends).unwrap_or(&task.name)
}

/// Returns whether a text is the name or the [full name](full_name) of a task.
pub(crate) fn has_name(task: &Task, text: &str) -> bool {
    task.name == text || full_name(task) == text
}

/// Returns whether a task has a name, or is printed by this name.
pub(crate) fn is_called(task: &Task, text: &str) -> bool {
    let id = task.task_id.as_str();
    has_name(task, text) || ids::is_instance(id, text) || ids::is_of_app(id, text)
}

/// Removes the tasks of other teams that have this name, if the client's own team has one too. Returns their roles.
///
/// # Errors
/// Fails if the master does not answer.
pub(crate) async fn remove_namesakes(
    client: &Client,
    text: &str,
    tasks: &mut Vec<TaskSummary>,
) -> Result<BTreeSet<Role>> {
    let named = tasks.iter().filter(|one| is_called(&one.task, text));
    let roles = BTreeSet::from_iter(named.map(|one| one.task.role.clone()));
    if roles.len() < 2 {
        return Ok(BTreeSet::new());
    }
    let rights = ClientRights::of(client).await?;
    let (own, others): (BTreeSet<_>, _) = roles.into_iter().partition(|role| rights.works_in(role));
    let others = if own.is_empty() { own } else { others };
    tasks.retain(|one| !others.contains(&one.task.role) || !is_called(&one.task, text));
    Ok(others)
}

/// Returns the time of the first status of a task.
pub(crate) fn began(one: &TaskSummary) -> Option<u64> {
    one.task.started_ms()
}

/// Describes the end of a task in one line.
pub(crate) fn why(task: &Task) -> String {
    let state = format::state(task.state);
    match task.statuses.last().filter(|_| task.state != TaskState::Finished) {
        Some(last) => format!("{state}, {}", sdk::reason(last)),
        None => state,
    }
}

/// Returns the tasks of a framework, or of all. `framework` is an id or a name, or its beginning. Waits until agents
/// have reconnected to a new master.
///
/// # Errors
/// Fails if the master does not answer, or the framework does not exist.
pub(crate) async fn find_all(
    client: &Client,
    framework: Option<&str>,
    ended: bool,
) -> Result<Vec<TaskSummary>> {
    client.settled().await?;
    let framework_id = match framework {
        Some(text) => Some(super::teardown::find(client, text).await?),
        None => None,
    };
    Ok(client.tasks(framework_id, ended).await?)
}

#[cfg(test)]
mod tests {
    use types::{AgentId, CommandInfo, FrameworkId, Resources, TaskId, TaskInfo};

    use super::*;

    fn task(id: &str, name: &str, state: TaskState) -> TaskSummary {
        let (agent_id, command) = (AgentId::new("a").unwrap(), CommandInfo::shell("x"));
        let task_id = TaskId::new(id).unwrap();
        let info = TaskInfo::command(task_id, agent_id, command, Resources::new().cpus(0.5));
        let task = Task::staging(&info, FrameworkId::new("f").unwrap(), Role::any(), None);
        TaskSummary {
            task: Task { name: name.to_owned(), state, ..task },
            framework: "run".to_owned(),
            hostname: "box".to_owned(),
            agent: None,
            sequence: 0,
        }
    }

    #[test]
    fn task_of_a_program_is_found_by_its_entity_and_its_name() {
        let (running, ended) = (TaskState::Running, TaskState::Finished);
        let tasks = [("1", "left", running), ("2", "left/over", running), ("3", "old", ended)];
        let tasks = tasks.map(|(id, name, state)| {
            let mut one = task(id, "lab/probe/a", state);
            one.task.labels = types::Labels::new().with(TITLE_LABEL, format!("lab/probe/a/{name}"));
            one
        });
        let found = |text| match only_running(text, &tasks) {
            Ok(one) => one.task.task_id.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(["lab/probe/a/left", "lab/probe/a/left/over"].map(found), ["1", "2"]);
        assert!(found("lab/probe/a").starts_with("several tasks"));
        assert!(found("lab/probe/a/old").starts_with("3 has ended"));
        assert!(found("lab/probe/a/lef").starts_with("there is no task"));
        assert_eq!(all_running("lab/probe/a", &tasks).unwrap().len(), 2);
    }

    #[test]
    fn all_tasks_of_a_name_are_found() {
        let running = TaskState::Running;
        let tasks = [
            task("sleep-1f3a6c", "sleep", running),
            task("sleep-98c0de", "sleep", running),
            task("sleep-000000", "sleep", TaskState::Finished),
            task("sleeper-98c0de", "sleeper", running),
            task("web.1", "web.shop", running),
        ];
        let found = |text: &str| {
            let found = all_running(text, &tasks).map_err(|error| error.to_string())?;
            let ids = found.iter().map(|one| one.task.task_id.to_string());
            Ok::<_, String>(ids.collect::<Vec<_>>().join(" "))
        };
        assert_eq!(found("sleep").unwrap(), "sleep-1f3a6c sleep-98c0de");
        assert_eq!(found("web.shop").unwrap(), "web.1");
        assert!(found("").is_err() && found("make").unwrap_err().contains("no task"));
        let error = super::running("sleep-", &tasks).map_err(advise_all).unwrap_err();
        assert!(error.to_string().ends_with("use --all to end all of them"), "{error}");
    }
}
