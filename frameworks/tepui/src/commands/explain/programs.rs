//! Explains the tasks of deployed programs. Their launchers know the waiting ones, and the master the others.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::Result;
use api::explain::{ExplainQuery, Explanation};
use api::master::{Explain, FrameworkState, FrameworkSummary, TaskSummary};
use api::programs::TASKS_LABEL;
use services::launchers::{Awaited, WaitingTask};
use services::protocol::FindWaiting;
use services::scheduler::ServiceScheduler;
use small_code::{SortIndirect as _, SortedMap, SortedSet};

use super::{Told, named};
use crate::client::Client;
use crate::commands::kill::{began, full_name, has_name};

/// Time limit for a scheduler of services to answer.
const ANSWER: Duration = Duration::from_secs(5);
/// Maximum number of running and ended tasks of an entity that are explained.
const LAUNCHED_MAX: usize = 20;

/// Explains `PROGRAM/KIND/KEY` or `PROGRAM/KIND/KEY/NAME`. `None`: no launcher that answers has such a task.
pub(super) async fn explain(client: &Client, name: &str) -> Result<Option<Vec<Explanation>>> {
    let name = name.strip_prefix("task ").unwrap_or(name);
    let Some((program, _)) = name.split_once('/').filter(|(program, _)| !program.is_empty()) else {
        return Ok(None);
    };
    let (frameworks, mut all) = (client.frameworks().await?, Vec::new());
    let launchers = frameworks
        .iter()
        .filter(|it| it.state == FrameworkState::Active && program_of(it) == Some(program));
    for launcher in launchers {
        let Some(waiting) = ask_launcher(client, &frameworks, launcher, name).await else {
            continue;
        };
        let (mut names, mut not_kept) = (SortedSet::new(), SortedMap::new());
        for task in &waiting {
            if let Awaited::NotKept(attempt, _) = &task.awaited {
                not_kept.insert(attempt, task);
            } else {
                names.insert(&*task.name);
                all.extend(explain_waiting(client, launcher, task).await?);
            }
        }
        let mut tasks = client.tasks(launcher.info.id.clone(), true).await?;
        tasks.retain(|one| has_name(&one.task, name));
        tasks.sort_indirect_by_key(|one| (one.task.state.is_terminal(), Reverse(began(one))));
        // An ended attempt only counts if it is the last one with its name.
        let current = tasks
            .iter()
            .filter(|one| names.insert(full_name(&one.task)) || !one.task.state.is_terminal());
        for TaskSummary { task, .. } in current.take(LAUNCHED_MAX) {
            if let Some(failed) = not_kept.get(&task.task_id) {
                all.extend(explain_waiting(client, launcher, failed).await?);
                continue;
            }
            let (framework_id, task_id) = (launcher.info.id.clone(), Some(task.task_id.clone()));
            let query = ExplainQuery { name: None, framework_id, task_id };
            all.extend(client.ask(Explain { query }).await?.unwrap_or_default());
        }
    }
    Ok(Some(all).filter(|all| !all.is_empty()))
}

/// Returns the program of a launcher. `None`: the framework is not a launcher.
pub(crate) fn program_of(framework: &FrameworkSummary) -> Option<&str> {
    framework.info.labels.get(TASKS_LABEL).and(framework.info.name.strip_suffix("-tasks"))
}

/// Asks the scheduler of services on whose node a launcher runs. `None`: it has an earlier version, or does not answer.
pub(crate) async fn ask_launcher(
    client: &Client,
    frameworks: &[FrameworkSummary],
    launcher: &FrameworkSummary,
    name: &str,
) -> Option<Vec<WaitingTask>> {
    let node = |it: &FrameworkSummary| it.pid.as_ref().map(|pid| pid.upid().address());
    let is_beside = |it: &&FrameworkSummary| {
        node(it) == node(launcher) && it.info.roles.first() == launcher.info.roles.first()
    };
    for framework in frameworks.iter().filter(is_beside) {
        if let Ok(Some(scheduler)) = client.scheduler_of::<ServiceScheduler>(framework).await {
            let asked = scheduler.ask_coded(FindWaiting { name: name.to_owned() });
            return tokio::time::timeout(ANSWER, asked).await.ok()?.ok();
        }
    }
    None
}

async fn explain_waiting(
    client: &Client,
    launcher: &FrameworkSummary,
    task: &WaitingTask,
) -> Result<Vec<Explanation>> {
    let (name, framework_id) = (format!("task {}", task.name), Some(task.framework_id.clone()));
    if let Awaited::Request(request, need) = &task.awaited {
        let (request, framework_id) = (Some(request.clone()), framework_id.clone());
        let query = ExplainQuery { name: request, framework_id, task_id: None };
        let mut shared = client.ask(Explain { query }).await?.unwrap_or_default();
        shared.retain(|it| it.waiting > 0);
        // An entity can have several requests with one name.
        if shared.iter().any(|it| it.need == *need) {
            shared.retain(|it| it.need == *need);
        }
        if let Some((volume, host)) = &task.volume {
            for Explanation { state, .. } in &mut shared {
                *state =
                    format!("{state} It can only run on {host}, which has its volume {volume}.");
            }
        }
        let own = |it: Explanation| match it.waiting {
            1 => Explanation { name: name.clone(), ..it },
            _ => named(it, &name),
        };
        if !shared.is_empty() {
            return Ok(shared.into_iter().map(own).collect());
        }
    }
    let state = match &task.awaited {
        Awaited::EarlierTasks => "waits for earlier tasks of its program to start".to_owned(),
        Awaited::Machine(host) => format!("waits for {host}, which its program has chosen"),
        Awaited::Predecessor => "waits for the end of the task that it replaces".to_owned(),
        Awaited::Retry => "has failed, and pauses before its next attempt".to_owned(),
        Awaited::Results(host) => {
            format!("has ended. Its entity gets the result once it is read from {host}")
        }
        Awaited::Other(what) => format!("waits for {what}"),
        Awaited::NotKept(_, reason) => format!("has failed: {reason}"),
        _ => "waits for resources".to_owned(),
    };
    Ok(vec![Explanation {
        framework_id,
        framework: launcher.info.name.clone(),
        role: launcher.info.roles.first().cloned(),
        ..Told { name, state, reasons: Vec::new(), request: None }.explanation()
    }])
}
