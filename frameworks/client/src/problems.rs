//! Asks for the problems of a cluster. Where masters or schedulers of earlier versions do not report them, the client
//! collects the facts and applies the same rules.

use std::time::Duration;

use api::master::{FrameworkState, FrameworkSummary, GetMaster, GetProblems, PROBLEMS_WITHIN};
use api::problems::{
    Facts, ProblemList, SCHEDULER_UNCHECKED, SchedulerReport, Severity, Unlisted, scheduler_kind,
};
use api::work::{Failure, WorkReport, WorkStatus};
use futures_util::future::{LocalBoxFuture, join_all};
use serde_json::Value;
use types::FrameworkId;

use crate::{ClusterClient, ErrorKind, Operator, Result};

/// Maximum time for a scheduler to list its services.
const SCHEDULER: Duration = Duration::from_secs(5);

impl ClusterClient {
    /// Returns what is out of order, and the state of the masters.
    ///
    /// # Errors
    /// Fails if the master does not answer.
    pub fn problems(&self) -> LocalBoxFuture<'_, Result<ProblemList>> {
        Box::pin(async {
            match self.ask_within(GetProblems {}, PROBLEMS_WITHIN).await {
                Ok(list) => self.with_earlier_schedulers(list).await,
                Err(error) if error.is_unsupported() => Ok(self.facts().await?.list()),
                Err(error) => Err(error),
            }
        })
    }

    /// Adds the problems of services that the master could not check.
    async fn with_earlier_schedulers(&self, mut list: ProblemList) -> Result<ProblemList> {
        let unchecked = list.problems.iter().filter(|it| it.code == SCHEDULER_UNCHECKED);
        let unchecked: Vec<_> = unchecked.map(|it| it.framework_id.clone()).collect();
        if unchecked.is_empty() {
            return Ok(list);
        }
        let (mut facts, mut frameworks) = (Facts::default(), self.frameworks().await?);
        frameworks.retain(|it| unchecked.contains(&it.info.id));
        (facts.schedulers, facts.now_ms) =
            (self.services(&frameworks).await?, libproc::env::unix_ms());
        let is_read = |id: &FrameworkId| facts.schedulers.iter().any(|it| it.framework_id == *id);
        list.problems
            .retain(|it| it.code != SCHEDULER_UNCHECKED || !it.framework_id.iter().any(is_read));
        list.problems.splice(0..0, facts.problems());
        list.problems.sort_by_key(|it| it.severity == Severity::Notice);
        Ok(list)
    }

    /// Collects the facts in place of the master.
    async fn facts(&self) -> Result<Facts> {
        let (mut facts, master) = (Facts::default(), self.ask(GetMaster {}).await?);
        (facts.agents, facts.frameworks) = (self.agents().await?, self.frameworks().await?);
        let (masters, schedulers) = tokio::join!(self.masters(), self.services(&facts.frameworks));
        (facts.masters, facts.schedulers) = (masters.unwrap_or_default(), schedulers?);
        facts.version = Some(master.info.version);
        (facts.listed_masters, facts.certificate_expires) =
            (master.masters, master.certificate_expires);
        (facts.master_started_ms, facts.now_ms) = (master.started_ms, libproc::env::unix_ms());
        Ok(facts)
    }

    /// Asks the connected schedulers of services among these frameworks.
    async fn services(&self, frameworks: &[FrameworkSummary]) -> Result<Vec<SchedulerReport>> {
        let operator = Operator::new(self).await?;
        let asked = frameworks.iter().filter_map(|it| {
            let is_asked =
                it.state == FrameworkState::Active && scheduler_kind(it) == Some("services");
            let id = it.info.id.clone().filter(|_| is_asked)?;
            Some(async {
                let answer = services(&operator, &id).await;
                SchedulerReport::new(id, it.info.name.clone(), answer)
            })
        });
        Ok(join_all(asked).await)
    }
}

/// Reads the apps of a scheduler from Marathon's API.
async fn services(operator: &Operator, id: &FrameworkId) -> Result<WorkReport, Unlisted> {
    let path = format!("/schedulers/{id}/v2/apps?embed=apps.lastTaskFailure&embed=apps.serving");
    let asked = tokio::time::timeout(SCHEDULER, operator.page(&path)).await;
    let answer = asked.map_err(|_| Unlisted::Late)?;
    let answer = answer.map_err(|error| match error.kind() {
        ErrorKind::Forbidden => Unlisted::Forbidden,
        _ => Unlisted::Failed(error.to_string()),
    })?;
    let apps = answer["apps"].as_array().and_then(|apps| apps.iter().map(service).collect());
    let mut report = WorkReport::default();
    report.work =
        apps.ok_or_else(|| Unlisted::Failed("the answer is not a list of apps".to_owned()))?;
    for volume in answer["undecidedVolumes"].as_array().into_iter().flatten() {
        let [id, app, host, unused] =
            ["id", "app", "hostname", "unused"].map(|it| volume[it].as_str().unwrap_or_default());
        report.work.push(WorkStatus::of_volume(id, app, host, unused == "removed"));
    }
    Ok(report)
}

fn service(app: &Value) -> Option<WorkStatus> {
    let has = |list: &str| app[list].as_array().is_some_and(|all| !all.is_empty());
    let counted = if has("healthChecks") { "tasksHealthy" } else { "tasksRunning" };
    let ready = app["tasksReady"].as_u64().or(app[counted].as_u64())?;
    let counts = (ready + app["tasksComplete"].as_u64().unwrap_or(0), app["instances"].as_u64()?);
    let failure = &app["lastTaskFailure"];
    let is_current = failure["version"] == app["versionInfo"]["lastConfigChangeAt"];
    let failure = failure["message"].as_str().filter(|_| is_current);
    let failure = failure.map(|text| Failure::new(text, 0, 1));
    let mut status =
        WorkStatus::of_service(app["id"].as_str()?, counts, has("deployments"), failure);
    status.closed_ports = serde_json::from_value(app["published"].clone()).unwrap_or_default();
    Some(status)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn apps_are_judged_by_the_best_count_that_they_have() {
        let mut app = json!({"id": "/web", "instances": 2, "tasksRunning": 2, "tasksHealthy": 1});
        let mut state_with = |field: &str, value| {
            app[field] = value;
            service(&app).unwrap().state
        };
        assert_eq!(state_with("deployments", json!([])), "running");
        assert_eq!(state_with("healthChecks", json!([{}])), "degraded");
        assert_eq!(state_with("tasksReady", json!(0)), "down");
        assert_eq!(state_with("tasksComplete", json!(2)), "running");
        assert_eq!(state_with("deployments", json!([{}])), "deploying");
        assert_eq!(
            state_with("lastTaskFailure", json!({"message": "", "version": "1"})),
            "deploying"
        );
        assert_eq!(state_with("versionInfo", json!({"lastConfigChangeAt": "1"})), "failing");
    }
}
