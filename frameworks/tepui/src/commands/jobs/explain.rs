//! Explains a job for `tepui explain`.

use anyhow::Result;
use api::explain::Explanation;
use jobs::ids::Target;
use jobs::job::Outcome;
use jobs::protocol::{GetTerms, Show};
use jobs::view::{JobView, Phase};
use types::FrameworkId;

use super::client::{Client, JobsFlag};
use super::named::NamedJob;
use super::show::read_failure;
use crate::client::MasterFlag;
use crate::commands::explain::Told;

/// Code of the advice to submit tasks as urgent.
const URGENT: &str = "URGENT";

/// Removes the advice to use `--urgent` from the explanations of jobs if the queue would refuse it. The master does not know who
/// has that right.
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
