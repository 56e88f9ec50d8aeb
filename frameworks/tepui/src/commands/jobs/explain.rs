//! Explains a job for `tepui explain`.

use std::time::Duration;

use anyhow::Result;
use api::explain::{ExplainQuery, Explanation};
use api::master::{Explain, FrameworkSummary};
use client::ClusterClient;
use futures_util::future::join_all;
use jobs::ids::Target;
use jobs::job::Outcome;
use jobs::protocol::{GetStalled, GetStanding, GetTerms, Show};
use jobs::queue::{Queue, Stalled, UNLISTED, Why};
use jobs::view::{JobView, Phase};
use libproc::env::unix_ms;
use types::FrameworkId;

use super::client::{Client, JobsFlag};
use super::named::NamedJob;
use super::show::read_failure;
use super::standing;
use crate::client::MasterFlag;
use crate::commands::explain::Told;
use crate::output;

/// Maximum time for a queue to list its stalled jobs.
const LISTING: Duration = Duration::from_secs(5);

/// Code of the advice to submit tasks as urgent.
const URGENT: &str = "URGENT";

/// Removes the advice to use `--urgent` from the explanations of jobs if the queue would refuse it. The master does not
/// know who has that right.
pub(crate) async fn remove_refused_remedies(master: &MasterFlag, found: &mut [Explanation]) {
    let is_advised = |it: &&mut Explanation| {
        it.name.starts_with("job ") && it.remedies.iter().any(|remedy| remedy.code == URGENT)
    };
    let advised: Vec<&mut Explanation> = found.iter_mut().filter(is_advised).collect();
    if advised.is_empty() {
        return;
    }
    let Ok(client) = Client::new(&JobsFlag::of(master)).await else { return };
    let queue = client.framework().await;
    for explanation in advised.into_iter().filter(|it| it.framework_id == queue) {
        let terms = client.ask(GetTerms { role: explanation.role.clone() }).await;
        if terms.is_ok_and(|terms| terms.refuses_urgent) {
            explanation.remedies.retain(|remedy| remedy.code != URGENT);
        }
    }
}

/// Returns the framework of the user's queue. `None`: it is unknown.
pub(crate) async fn framework(master: &MasterFlag) -> Option<FrameworkId> {
    let client = Client::new(&JobsFlag::of(master)).await.ok()?;
    client.framework().await
}

/// Explains a job with runs that wait or are unreachable. `None`: it has no such runs, or the queue cannot tell, as in
/// earlier releases.
pub(crate) async fn explain_open(
    cluster: &ClusterClient,
    master: &MasterFlag,
    name: &str,
) -> Option<Explanation> {
    let client = Client::new(&JobsFlag::of(master)).await.ok()?;
    let named: NamedJob = name.strip_prefix("job ").unwrap_or(name).parse().ok()?;
    let target = named.find(&client).await.ok()?;
    let standing = client.ask(GetStanding { target }).await.ok()?;
    if standing.waiting == 0 && standing.unreachable.is_empty() {
        return None;
    }
    let framework_id = client.framework().await;
    let mut request = None;
    // The master also lists some jobs that wait for others.
    let is_after = matches!(standing.why, Some(Why::Jobs(_) | Why::After(_)));
    let name = standing.request.clone().or_else(|| is_after.then(|| format!("job {}", target.job)));
    if name.is_some() {
        let framework_id = framework_id.clone();
        let query = ExplainQuery { name, framework_id, ..ExplainQuery::default() };
        let found = cluster.ask(Explain { query }).await.ok()?;
        request = found.into_iter().flatten().find(|it| it.waiting > 0);
    }
    let mut explained = standing::explanation(&standing, request, unix_ms());
    if explained.framework_id.is_none() {
        let frameworks = cluster.frameworks().await.ok()?;
        let queue = frameworks.into_iter().find(|it| it.info.id == framework_id);
        explained.framework = queue.map(|it| it.info.name).unwrap_or_default();
        explained.framework_id = framework_id;
    }
    Some(explained)
}

/// Adds the jobs of all queues that wait for something other than resources to the master's list of what waits.
///
/// # Errors
/// Fails if the master does not answer.
pub(crate) async fn add_stalled(
    cluster: &ClusterClient,
    found: &mut Vec<Explanation>,
) -> Result<()> {
    let frameworks = cluster.frameworks().await?;
    let answers = join_all(frameworks.iter().map(|it| stalled_of(cluster, it))).await;
    for (queue, stalled) in frameworks.iter().map(|it| &it.info).zip(answers) {
        let Some(Stalled { jobs, more, .. }) = stalled else {
            output::note(&format!(
                "tepui: the queue {} does not answer, so held jobs are missing",
                queue.name
            ));
            continue;
        };
        let mut added = 0;
        for standing in &jobs {
            let job = Explanation {
                framework_id: queue.id.clone(),
                framework: queue.name.clone(),
                ..standing::explanation(standing, None, unix_ms())
            };
            if !found.iter().any(|it| it.framework_id == queue.id && it.name == job.name) {
                added += job.waiting;
                found.push(job);
            }
        }
        found.retain(|it| it.framework_id != queue.id || it.name != UNLISTED || it.waiting > added);
        if more > 0 {
            output::note(&format!(
                "tepui: only the oldest jobs of the queue {} are listed: see `tepui jobs list --state=queued`",
                queue.name
            ));
        }
    }
    Ok(())
}

/// Returns the stalled jobs of a framework. Only connected queues of this release have any. `None`: it does not answer.
async fn stalled_of(cluster: &ClusterClient, framework: &FrameworkSummary) -> Option<Stalled> {
    let asked = async {
        match cluster.scheduler_of::<Queue>(framework).await? {
            Some(queue) => queue.ask(GetStalled {}).await,
            None => Ok(Stalled::default()),
        }
    };
    match tokio::time::timeout(LISTING, Box::pin(asked)).await.ok()? {
        Err(error) if error.is_transient() => None,
        answer => Some(answer.unwrap_or_default()),
    }
}

/// Asks the queue what a job waits for, or how it has ended.
///
/// # Errors
/// Fails if there is no such job, or the queue does not answer.
pub(crate) async fn explain(master: &MasterFlag, name: &str) -> Result<Told> {
    let client = Client::new(&JobsFlag::of(master)).await?;
    let named: NamedJob = name.strip_prefix("job ").unwrap_or(name).parse()?;
    let target = named.find(&client).await?;
    let mut job = client.ask(Show { target, skip: 0 }).await?;
    if job.open == 0 {
        read_failure(&client, target, &mut job).await?;
    }
    let mut reasons: Vec<String> = Vec::new();
    for reason in job.run.iter().filter_map(|run| run.reason.as_ref()) {
        if !reasons.contains(reason) {
            reasons.push(reason.clone());
        }
    }
    Ok(Told {
        name: format!("job {target}"),
        state: state(&job, target),
        reasons,
        request: job.run.iter().find_map(|run| run.request.clone()),
    })
}

/// Returns the state of a job, or of the run that `target` names.
fn state(job: &JobView, target: Target) -> String {
    let run = job.run.first().filter(|_| target.index.is_some());
    let (phase, outcome) = run.map_or((job.state, job.outcome), |run| (run.state, run.outcome));
    let has_failed = match run {
        Some(run) => run.outcome != Some(Outcome::Succeeded),
        None => job.failed > 0,
    };
    let state = match phase {
        Phase::Queued => "is waiting",
        Phase::Starting => "is starting",
        Phase::Started => "is running",
        Phase::Finished if !has_failed => "has succeeded",
        Phase::Finished if run.is_none() && job.runs > 1 => {
            let have = if job.failed == 1 { "has" } else { "have" };
            return format!("{} of its {} runs {have} not succeeded", job.failed, job.runs);
        }
        Phase::Finished => "has failed",
        Phase::Killed => match outcome {
            Some(Outcome::TimedOut) => "was killed after its time limit",
            Some(Outcome::Lost) => "was lost",
            Some(Outcome::Skipped) => "was skipped",
            _ => "was killed",
        },
    };
    state.to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::show::tests::ended_job;
    use super::*;

    #[test]
    fn run_of_an_array_has_a_state_of_its_own() {
        let mut job = ended_job(&[(Outcome::Killed, 143)]);
        (job.state, job.runs, job.open) = (Phase::Started, 3, 2);
        job.run[0].state = Phase::Killed;
        assert_eq!(state(&job, "1_0".parse().unwrap()), "was killed");
        assert_eq!(state(&job, "1".parse().unwrap()), "is running");
        (job.state, job.open) = (Phase::Finished, 0);
        let whole = state(&job, "1".parse().unwrap());
        assert_eq!(whole, "1 of its 3 runs has not succeeded");
    }
}
