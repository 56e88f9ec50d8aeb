//! `tepui admin drain`: empties an agent before maintenance.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use api::master::{AgentState, AgentSummary, FrameworkState, FrameworkSummary};
use api::master::{GetTasks, TaskSelection, TaskSummary};
use client::Operator;
use libproc::env::Instant;
use libproc::{Accepts, Wire};
use serde_json::{Value, json};
use services::launchers::Awaited;
use services::path::PathId;
use services::protocol::{Serving, Stranded, Vacating};
use services::scheduler::ServiceScheduler;
use small_code::SortedMap;
use types::{AgentId, FrameworkId, TaskId};

use super::admin::find;
use super::explain::programs::{ask_launcher, program_of};
use crate::client::{Client, MASTER_LOST};
use crate::{flags, output};

/// Interval at which the progress is checked.
const LOOK: Duration = Duration::from_millis(500);
/// Maximum time for the scheduler of services to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum time after the deadline for which `--wait` waits for kept files. Their program may be down.
const STORING: Duration = Duration::from_secs(600);
/// Maximum number of tasks to name in a line.
const NAMED: usize = 5;

/// Replace or end the tasks of an agent, and give it no new ones.
///
/// Services are replaced on other agents first, within the limits of their `upgradeStrategy`. Runs of `jobs` and
/// `cron` may finish. Tasks of both that still run at the deadline are ended, and started on other agents.
/// The tasks of deployed programs are treated like jobs. Tasks of all other frameworks are ended at once.
/// Until the deadline, `tepui admin activate` cancels the drain.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui admin drain n2 --wait                     # before the machine n2 is restarted
  tepui admin drain 1b9d6bcd-S3 --deadline=10m --grace=30s
  tepui admin drain n2 --wait --cancel-at-deadline || echo 'tasks are left'
  tepui admin drain n2 --force                    # ends all tasks at once
")]
pub(crate) struct Args {
    /// Agent id, its beginning, or its hostname
    agent: String,
    /// Time for services to be replaced, and for jobs to finish
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = flags::duration)]
    deadline: Duration,
    /// At the deadline, keep the tasks that are left and cancel the drain. The agent stays deactivated
    #[arg(long)]
    cancel_at_deadline: bool,
    /// End all tasks at once, also those of services and jobs
    #[arg(long, conflicts_with_all = ["deadline", "cancel_at_deadline"])]
    force: bool,
    /// Maximum time between SIGTERM and SIGKILL for each task [default: its own grace period]
    #[arg(long, value_name = "DURATION", value_parser = flags::duration)]
    grace: Option<Duration>,
    /// Remove the agent from the cluster when its tasks have ended. If tasks of deployed programs may keep files there,
    /// this implies --wait
    #[arg(long)]
    gone: bool,
    /// Wait until the agent is empty and the kept files of its tasks are stored, and print what the drain waits for.
    /// Ctrl-C ends the waiting and cancels --gone, but the drain continues
    #[arg(long)]
    wait: bool,
}

impl Args {
    /// Returns true if this command removes the agent. The master would do so before the kept files are stored.
    fn removes_after_waiting(&self, has_files: bool) -> bool {
        self.gone && !self.force && (self.wait || has_files)
    }
}

/// Drains an agent. `client` and `operator` talk to the same master.
///
/// # Errors
/// Fails if the master does not answer or refuses. With `--wait`, also if the drain is cancelled, or kept
/// files are not stored in time.
pub(crate) async fn run(args: &Args, client: &Client, operator: &Operator) -> Result<ExitCode> {
    let agent = find(client, &args.agent).await?;
    let id = agent.agent_id.to_string();
    let stops = stranded(client, &agent.agent_id).await?;
    if !stops.is_empty() {
        output::note(&format!(
            "tepui: no other agent can run {}, so nothing replaces them when {} is drained",
            stops.join(", "),
            agent.hostname
        ));
        if !args.force && !output::confirm("These services will stop.")? {
            bail!("nothing was changed: allow other agents first, with `tepui services edit APP`");
        }
    }
    let has_files = args.gone && may_keep_files(client, &agent).await?;
    let removes_later = args.removes_after_waiting(has_files);
    operator.call("DRAIN_AGENT", call(args, &id, args.gone && !removes_later)).await?;
    output::line(&format!("draining {id}"))?;
    if args.wait || removes_later {
        wait(args, client, &agent).await?;
        if removes_later {
            operator.call("MARK_AGENT_GONE", json!({"agent_id": {"value": id}})).await?;
        }
        output::line(&format!("{id} is drained"))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn call(args: &Args, id: &str, mark_gone: bool) -> Value {
    let time = |time: Duration| json!({"seconds": time.as_secs(), "nanos": time.subsec_nanos()});
    let mut call = json!({"agent_id": {"value": id}, "mark_gone": mark_gone});
    if let Some(grace) = args.grace {
        call["max_grace_period"] = time(grace);
    }
    if !args.force {
        call["deadline"] = time(args.deadline);
    }
    if args.cancel_at_deadline {
        call["cancel_at_deadline"] = json!(true);
    }
    call
}

/// Returns the services that would stop without an agent, with the number of their instances.
async fn stranded(client: &Client, agent_id: &AgentId) -> Result<Vec<String>> {
    let agent_id = agent_id.clone();
    let apps = ask_services(client, Stranded { agent_id }).await?;
    let line = |(app, count): (PathId, u32)| {
        let plural = if count == 1 { "" } else { "s" };
        format!("{count} instance{plural} of {app}")
    };
    Ok(apps.into_iter().flatten().map(line).collect())
}

/// Asks all schedulers of services. Those that do not answer are left out.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn ask_services<T, M>(client: &Client, message: M) -> Result<Vec<T>>
where
    M: Wire<Result = Result<T, String>> + Clone,
    Serving: Accepts<M>,
    T: Send + 'static,
{
    let mut answers = Vec::new();
    for framework in client.frameworks().await? {
        answers.extend(ask_one(client, &framework, message.clone()).await);
    }
    Ok(answers)
}

/// Asks a scheduler of services. `None`: the framework is another one, does not answer, or refuses.
async fn ask_one<T, M>(client: &Client, framework: &FrameworkSummary, message: M) -> Option<T>
where
    M: Wire<Result = Result<T, String>> + Clone,
    Serving: Accepts<M>,
    T: Send + 'static,
{
    let scheduler = client.scheduler_of::<ServiceScheduler>(framework).await;
    let scheduler = scheduler.ok()??;
    let answer = tokio::time::timeout(ANSWER, scheduler.ask(message)).await;
    answer.ok()?.ok()
}

/// Waits until an agent is drained, and prints what that waits for. Tolerates a failover of the
/// master.
async fn wait(args: &Args, client: &Client, agent: &AgentSummary) -> Result<()> {
    let (began, mut said, mut keeping) = (Instant::now(), Vec::new(), Vec::new());
    loop {
        let agents = repeat(async || client.agents().await).await?;
        let found = agents.iter().find(|one| one.agent_id == agent.agent_id);
        let waits = match found.map(|agent| agent.state) {
            Some(AgentState::Drained) if args.force => return Ok(()),
            Some(AgentState::Drained) => {
                keeping = Box::pin(reading_files(client, agent, &keeping)).await?;
                let Some(launcher) = keeping.first().map(|it| &it.info.name) else { return Ok(()) };
                if began.elapsed() >= args.deadline.saturating_add(STORING) {
                    bail!(
                        "the agent is empty, but {launcher} has not stored the kept files of its tasks: repeat this \
                         command, or switch the machine off and let their attempts count as lost"
                    );
                }
                vec![format!("{launcher}: the kept files of ended tasks to be stored")]
            }
            None if args.gone => return Ok(()),
            Some(AgentState::Deactivated) => bail!(
                "the drain was cancelled at its deadline, and tasks are left: `tepui admin drain \
                 --force` ends them, `tepui admin activate` gives the agent new ones"
            ),
            Some(AgentState::Active) => {
                bail!("the drain was cancelled: the agent was activated meanwhile")
            }
            Some(AgentState::Disconnected | AgentState::Unreachable) | None => {
                vec![format!("{} to reconnect", agent.hostname)]
            }
            Some(AgentState::Draining) => left(client, &agent.agent_id).await?,
        };
        for waits in waits.iter().filter(|it| !said.contains(*it)) {
            output::note(&format!("waits for {waits}"));
        }
        said = waits;
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns the launchers that still need kept files from an agent. One that does not answer counts only if it has
/// needed them `before`, because those of 0.1.7 never answer.
async fn reading_files(
    client: &Client,
    agent: &AgentSummary,
    before: &[FrameworkSummary],
) -> Result<Vec<FrameworkSummary>> {
    let frameworks = repeat(async || client.frameworks().await).await?;
    let (awaited, mut found) = (Awaited::Results(agent.hostname.clone()), Vec::new());
    for launcher in frameworks.iter().filter(|it| it.state != FrameworkState::Completed) {
        let Some(program) = program_of(launcher) else { continue };
        let needs_agent = match ask_launcher(client, &frameworks, launcher, program).await {
            Some(tasks) => tasks.iter().any(|task| task.awaited == awaited),
            None => before.iter().any(|it| it.info.id == launcher.info.id),
        };
        found.extend(needs_agent.then(|| launcher.clone()));
    }
    Ok(found)
}

/// Repeats a request to the master while it restarts or another one takes over.
async fn repeat<T>(ask: impl AsyncFn() -> client::Result<T>) -> Result<T> {
    let mut since: Option<Instant> = None;
    loop {
        match (ask().await, since) {
            (Ok(answer), _) => return Ok(answer),
            (Err(error), None) => output::note(&format!("tepui: {error}; trying again")),
            (Err(error), Some(since)) if since.elapsed() > MASTER_LOST => return Err(error.into()),
            (Err(_), Some(_)) => {}
        }
        since.get_or_insert_with(Instant::now);
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns true if an agent runs tasks of deployed programs, or has kept files that are not stored yet.
async fn may_keep_files(client: &Client, agent: &AgentSummary) -> Result<bool> {
    let tasks = tasks_on(client, &agent.agent_id).await?;
    let owners = by_framework(&tasks, &agent.agent_id);
    let frameworks = client.frameworks().await?;
    let launchers = frameworks.iter().filter(|it| program_of(it).is_some());
    let runs_tasks =
        launchers.filter_map(|it| it.info.id.as_ref()).any(|id| owners.contains_key(&id));
    Ok(runs_tasks || !Box::pin(reading_files(client, agent, &[])).await?.is_empty())
}

async fn tasks_on(client: &Client, agent_id: &AgentId) -> Result<Vec<TaskSummary>> {
    let message = GetTasks {
        framework_id: None,
        ended: false,
        select: TaskSelection { agent_id: Some(agent_id.clone()), ..TaskSelection::default() },
    };
    repeat(async || client.ask(message.clone()).await).await
}

/// Returns what still runs on an agent, and what its end waits for.
async fn left(client: &Client, agent_id: &AgentId) -> Result<Vec<String>> {
    let tasks = tasks_on(client, agent_id).await?;
    let frameworks = repeat(async || client.frameworks().await).await?;
    let mut left = Vec::new();
    for (id, tasks) in by_framework(&tasks, agent_id) {
        let framework = frameworks.iter().find(|one| one.info.id.as_ref() == Some(id));
        let apps = match framework {
            Some(framework) => apps(client, framework, agent_id).await,
            None => None,
        };
        match apps {
            Some(apps) => left.extend(apps),
            None => {
                let name = framework.map_or(id.as_str(), |one| &one.info.name);
                left.push(of_framework(name, &tasks));
            }
        }
    }
    Ok(left)
}

fn by_framework<'a>(
    tasks: &'a [TaskSummary],
    agent_id: &AgentId,
) -> SortedMap<&'a FrameworkId, Vec<&'a TaskId>> {
    let mut found: SortedMap<_, Vec<_>> = SortedMap::new();
    for task in tasks.iter().map(|one| &one.task) {
        if task.agent_id == *agent_id {
            let same = found.entry(&task.framework_id).or_default();
            same.push(&task.task_id);
        }
    }
    found
}

/// Asks a scheduler of services for the progress of replacing instances. `None`: the framework is
/// another one, or does not answer.
async fn apps(
    client: &Client,
    framework: &FrameworkSummary,
    agent_id: &AgentId,
) -> Option<Vec<String>> {
    let agent_id = agent_id.clone();
    let apps = ask_one(client, framework, Vacating { agent_id }).await?;
    let app = |(app, waits): (PathId, Vec<String>)| {
        let app = app.as_str().trim_start_matches('/');
        format!("{app}: {}", waits.join("; "))
    };
    Some(apps.into_iter().map(app).collect())
}

fn of_framework(name: &str, tasks: &[&TaskId]) -> String {
    let mut names: Vec<&str> = tasks.iter().take(NAMED).map(|id| id.as_str()).collect();
    if tasks.len() > NAMED {
        names.push("…");
    }
    let plural = if tasks.len() == 1 { "" } else { "s" };
    let (count, names) = (tasks.len(), names.join(", "));
    format!("{name}: {count} task{plural} to end ({names})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_keeps_an_agent_whose_files_the_command_awaits() {
        use clap::{Args as _, FromArgMatches as _};
        for (line, has_files, removes_later) in [
            ("n1", true, false),
            ("n1 --gone", false, false),
            ("n1 --gone", true, true),
            ("n1 --gone --wait", false, true),
            ("n1 --gone --wait --force", true, false),
        ] {
            let command = Args::augment_args(clap::Command::new("drain").no_binary_name(true));
            let args = Args::from_arg_matches(&command.get_matches_from(line.split(' '))).unwrap();
            assert_eq!(args.removes_after_waiting(has_files), removes_later, "{line}");
        }
    }

    #[test]
    fn tasks_that_are_left_are_counted_and_named() {
        let ids: Vec<TaskId> = (1..8).map(|id| format!("t{id}").parse().unwrap()).collect();
        let ids: Vec<&TaskId> = ids.iter().collect();
        assert_eq!(of_framework("jobs", &ids[..1]), "jobs: 1 task to end (t1)");
        let many = of_framework("jobs", &ids);
        assert_eq!(many, "jobs: 7 tasks to end (t1, t2, t3, t4, t5, …)");
    }
}
