//! Time limits of launched runs. The master changes them, and the queue keeps the limit for later attempts.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use api::master::{GetTasks, SetTimeLimit, TaskSelection};
use jobs::ids::Target;
use jobs::protocol::Show;
use jobs::view::{JobView, Phase, RunView};
use types::{TaskId, format_duration};

use super::client::Client;
use crate::output;

/// Maximum time for the master, an agent and an executor to confirm a limit.
const CONFIRMATION: Duration = Duration::from_secs(10);
/// Maximum time for the master to report the limit of a run, which `jobs show` can do without.
const LOOK_UP: Duration = Duration::from_secs(2);

/// The runs of a job, or one of them, that have not ended.
pub(super) struct Runs {
    target: Target,
    pub(super) launched: Vec<(Target, TaskId)>,
    pub(super) any_waits: bool,
}

/// Returns the task of a launched run.
fn task_of(run: &RunView) -> Option<TaskId> {
    let is_launched = matches!(run.state, Phase::Starting | Phase::Started);
    run.task_id.as_ref().filter(|_| is_launched)?.parse().ok()
}

impl Runs {
    pub(super) async fn of(client: &Client, target: Target) -> Result<Runs> {
        let mut job = client.ask(Show { target, skip: 0 }).await?;
        super::show::read_runs(client, target, &mut job, |_| false).await?;
        let launched = job.run.iter().filter_map(|run| Some((run.id, task_of(run)?))).collect();
        let any_waits = job.run.iter().any(|run| run.state == Phase::Queued);
        Ok(Runs { target, launched, any_waits })
    }

    /// Changes the time limit of the launched runs. A run that refuses does not keep the others from their change.
    pub(super) async fn set_limit(self, client: &Client, limit: Duration) -> Result<()> {
        let (target, all) = (self.target, self.launched.len());
        if all == 0 {
            bail!("no run of {target} is launched: leave out --running to change the waiting runs");
        }
        let Some(framework_id) = client.framework().await else {
            bail!("the queue is not connected to a master: try again");
        };
        let (cluster, mut refusals) = (client.cluster().await?, Vec::new());
        for (run, task_id) in self.launched {
            let set = SetTimeLimit { task_id, framework_id: Some(framework_id.clone()), limit };
            let answer = cluster.ask_within(set, CONFIRMATION).await.map_err(|error| match error.is_unsupported() {
                true => anyhow!("the master has an earlier version, which cannot change launched runs: upgrade it"),
                false => error.into(),
            })?;
            refusals.extend(answer.err().map(|why| (run, why)));
        }
        let runs = |count| if count == 1 { "1 run".to_owned() } else { format!("{count} runs") };
        if refusals.len() < all {
            let (changed, time) = (runs(all - refusals.len()), format_duration(limit));
            output::line(&format!("{changed} of {target} can run for {time} since the start"))?;
        }
        match refusals.as_slice() {
            [] => Ok(()),
            [(run, why)] => bail!("the time limit of the launched run {run} is not changed: {why}"),
            [(run, why), others @ ..] => {
                bail!(
                    "the time limits of {run} and {} after it are not changed: {why}",
                    runs(others.len())
                )
            }
        }
    }
}

/// Replaces the time limit in the view of a single launched run by that of its task, which an operator may have
/// changed.
pub(super) async fn show_present(client: &Client, job: &mut JobView) {
    let ([run], Some(_)) = (job.run.as_slice(), job.spec.task.timeout) else {
        return;
    };
    let limit = async {
        let select = TaskSelection { task_id: Some(task_of(run)?), ..TaskSelection::default() };
        let framework_id = Some(client.framework().await?);
        let get = GetTasks { framework_id, ended: false, select: select.clone() };
        let tasks = client.cluster().await.ok()?.ask(get).await.ok()?;
        let task = tasks.iter().find(|it| Some(&it.task.task_id) == select.task_id.as_ref())?;
        task.task.max_completion_time
    };
    if let Ok(Some(limit)) = tokio::time::timeout(LOOK_UP, Box::pin(limit)).await {
        job.spec.task.timeout = Some(limit);
    }
}
