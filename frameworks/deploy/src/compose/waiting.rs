//! Waits until the services of a change work, and prints each one when it does.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use api::master::AgentState;
use api::work::Wait;
use client::earlier;
use futures_util::future::LocalBoxFuture;
use libproc::env::Instant;
use serde_json::Value;
use services::app::{App, AwaitedState, HealthCheck, Variable};
use services::compose::{CHECK_VARIABLES, IMAGE_CHECK, Project};
use services::outcome::{Observer, Outcome, mark_away};
use services::path::PathId;
use services::protocol::{Deployments, List};
use services::scheduler::Deployed;
use services::version::Version;
use services::view::AppView;
use small_code::{Collect as _, SortedSet};

use crate::published::{closed, url};
use crate::{Scheduler, Workstation};

/// Interval at which a change is checked.
pub(super) const LOOK: Duration = Duration::from_millis(200);
/// Time after which it is printed what services wait for.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum time to wait until machines listen on published ports.
const LISTEN: Duration = Duration::from_secs(20);
/// Maximum time for the master to list its agents.
const LIST: Duration = Duration::from_secs(2);
/// Advice after [`LISTEN`] for services whose port is closed.
const UNCHECKED: &str = "the program may still be starting. If it has started, check that it listens on 0.0.0.0, not \
    on 127.0.0.1. If it does not use that port, add `healthcheck: {disable: true}`";

/// The last deployment of a change, and the apps that it contains.
#[derive(Debug)]
pub struct Deploying {
    /// Group of the project.
    pub group: PathId,
    pub(super) apps: BTreeSet<String>,
    /// The deployment.
    pub last: Deployed,
    /// Latest version that the definitions of the change can have. `None`: it has sent none.
    pub(super) own: Option<Version>,
}

impl Deploying {
    /// Describes a change without new definitions.
    pub(super) fn of(project: &Project, apps: &[PathId], last: Deployed) -> Result<Deploying> {
        let apps = apps.iter().map(PathId::to_string).collect_set();
        Ok(Deploying { group: project.group().parse()?, apps, last, own: None })
    }

    /// Returns the IDs of the apps.
    pub fn ids(&self) -> BTreeSet<PathId> {
        self.apps.iter().filter_map(|id| id.parse().ok()).collect_set()
    }
}

/// Options of [`wait`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct WaitOptions {
    /// Maximum time to wait. `None`, or zero as in Docker: no limit.
    pub timeout: Option<Duration>,
    /// Leaves out the progress of downloads.
    pub quiet_pull: bool,
}

/// Returns the IDs of the agents that are away. Empty without a master: services also run while none leads.
async fn away_agents(scheduler: &Scheduler) -> BTreeSet<String> {
    let listed = async { scheduler.cluster().await.ok()?.agents().await.ok() };
    let agents = tokio::time::timeout(LIST, listed).await.ok().flatten().into_iter().flatten();
    let away =
        agents.filter(|it| matches!(it.state, AgentState::Disconnected | AgentState::Unreachable));
    away.map(|it| it.agent_id.to_string()).collect_set()
}

/// Waits until all services work, and prints each one when it does.
pub fn wait<'a>(
    scheduler: &'a Scheduler,
    here: &'a dyn Workstation,
    started: &'a Deploying,
    options: WaitOptions,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(observe(scheduler, here, started, options))
}

async fn observe(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    started: &Deploying,
    options: WaitOptions,
) -> Result<()> {
    let Deploying { group, apps, last, own } = started;
    let (since, mut observer) = (Instant::now(), Observer::default());
    let (mut printed, mut told) = (BTreeSet::new(), BTreeSet::new());
    let names = apps.iter().map(|id| short(id, group).len());
    let width = names.max().unwrap_or(0);
    let mut away = away_agents(scheduler).await;
    warn_about_absent_needs(scheduler, here, started).await?;
    loop {
        let deployments = scheduler.ask_patiently(Deployments {}).await?;
        let is_complete = !deployments.iter().any(|deployment| deployment.id == last.id);
        let all = List { group: group.clone() };
        let mut views = scheduler.ask_patiently(all).await?;
        // A deployment never gets past a service that is not started again.
        let steps = deployments.iter().filter(|it| it.id == last.id).flat_map(|it| &it.reasons);
        let others =
            Vec::from_iter(steps.map(|(id, _)| id).filter(|id| !apps.contains(id.as_str())));
        let is_failed =
            |view: &&AppView| others.contains(&&view.app.id) && view.final_failure().is_some();
        if let Some(view) = views.iter().find(is_failed) {
            let name = short(view.app.id.as_str(), group);
            bail!(
                "the last change of these services waits for {name}, which has failed: `tepui compose logs {name}` \
                 prints its output, and `tepui compose up` runs it again"
            );
        }
        views.retain(|view| apps.contains(view.app.id.as_str()));
        let is_newer = |view: &&AppView| own.is_some_and(|own| view.config > own);
        if let Some(view) = views.iter().find(is_newer) {
            let name = short(view.app.id.as_str(), group);
            bail!(
                "another command has changed {name} meanwhile, so it may not run as this file defines it: `tepui \
                 compose up --dry-run` shows the differences"
            );
        }
        if let Some(id) = ended(apps, &views, own.unwrap_or(last.version)) {
            let name = short(id, group);
            bail!("another command has ended {name} meanwhile: `tepui compose up` starts it again");
        }
        let mut is_away = false;
        for view in &mut views {
            is_away |= mark_away(view, &away);
        }
        // Includes services that have not changed, but not those that others have changed since.
        let judged = views.iter().filter(|view| view.version <= last.version);
        let outcome = observer.look(judged, last.version, is_complete, since.elapsed());
        let (works, is_late) = (outcome == Outcome::Works, since.elapsed() > LISTEN);
        // A wait for a dependency is usually not printed, because that dependency reports its own problem. If all
        // remaining services wait like this, the dependency is not among them.
        let mut open = views.iter().filter(|it| !printed.contains(it.app.id.as_str()));
        let is_blocked = open.all(|it| it.reasons.iter().any(|it| it.code == Wait::TURN));
        for view in &views {
            let id = view.app.id.as_str();
            let name = short(id, group);
            if printed.contains(id) {
                continue;
            }
            if let Some(state) = state(view, works, is_late) {
                here.line(&format!("{name:width$}  {state}"))?;
                printed.insert(id.to_owned());
                continue;
            }
            if let Some(cause) = unhealthy(view) {
                bail!("{name} is unhealthy: {cause}. `tepui compose logs {name}` prints its output")
            }
            let mut reasons = earlier::reasons(&view.reasons, &view.waits);
            reasons.retain(|it| !options.quiet_pull || it.code != Wait::STARTING);
            let has_failed = view.failure.as_ref().is_some_and(|it| it.config == view.config);
            for note in notes(&reasons, since.elapsed(), has_failed, is_blocked) {
                let line = format!("{name:width$}  {note}");
                if told.insert(line.clone()) {
                    here.note(&line);
                }
            }
        }
        match outcome {
            Outcome::Works if printed.len() >= views.len() => {
                views.retain(|view| view.app.instances > 0);
                let ports = views.iter().filter_map(|view| view.published.first());
                return closed(ports).map_or(Ok(()), |closed| Err(anyhow!(closed)));
            }
            Outcome::Fails(app, reason) | Outcome::Unready(app, reason) => {
                let name = short(app.as_str(), group);
                bail!("{name} {reason}. `tepui compose logs {name}` prints its output")
            }
            _ => {}
        }
        if let Some(limit) = options.timeout.filter(|it| !it.is_zero() && since.elapsed() > *it) {
            let late = apps.difference(&printed).map(|id| short(id, group));
            let late = late.collect::<Vec<_>>().join(", ");
            if !late.is_empty() {
                bail!(
                    "not ready after {limit:?}: {late}. They continue to start: see `tepui compose ps`"
                )
            }
        }
        tokio::time::sleep(if is_away { 5 * LOOK } else { LOOK }).await;
        if is_away {
            away = away_agents(scheduler).await;
        }
    }
}

/// Returns one of the `apps` that has been removed, or stopped after the version `own`.
fn ended<'a>(apps: &'a BTreeSet<String>, views: &[AppView], own: Version) -> Option<&'a String> {
    let intact = views.iter().filter(|it| it.app.instances > 0 || it.version <= own);
    let intact = intact.map(|it| it.app.id.as_str()).collect::<SortedSet<_>>();
    apps.iter().find(|id| !intact.contains(id.as_str()))
}

/// Warns about started services that do not wait for the health or completion of a dependency, because it has no
/// instances.
pub(super) async fn warn_about_absent_needs(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    Deploying { group, apps: started, .. }: &Deploying,
) -> Result<()> {
    let views = scheduler.ask_patiently(List { group: group.clone() }).await?;
    let apps = Vec::from_iter(views.iter().map(|view| &view.app));
    for (app, need) in
        absent_needs(&apps).into_iter().filter(|(app, _)| started.contains(app.as_str()))
    {
        let [app, need] = [app, need].map(|id| short(id.as_str(), group));
        here.note(&format!(
            "warning: {app} does not wait for {need}, which has no instances: `tepui compose up {need}` starts it"
        ));
    }
    Ok(())
}

/// Returns pairs of a running app and a dependency that has to be healthy or complete, but has no instances.
fn absent_needs<'a>(apps: &[&'a App]) -> Vec<(&'a PathId, &'a PathId)> {
    let running = || apps.iter().filter(|app| app.instances > 0);
    let ids = running().map(|app| &app.id).collect::<SortedSet<_>>();
    let needs = running().flat_map(|app| app.start_conditions.iter().map(|it| (&app.id, it)));
    let absent = needs.filter(|(_, (need, it))| {
        it.state != AwaitedState::Started && !it.optional && !ids.contains(need)
    });
    absent.map(|(app, (need, _))| (app, need)).collect()
}

/// Returns why a new instance has failed all retries of the health check in the file. Its agent ends it only minutes
/// later, because it may be starting slowly.
fn unhealthy(view: &AppView) -> Option<&str> {
    let Variable::Text(config) = view.app.env.get(CHECK_VARIABLES[1])? else { return None };
    let retries = serde_json::from_str::<Value>(config).ok()?["Retries"].as_u64();
    let usual = HealthCheck::of_image(IMAGE_CHECK).max_consecutive_failures;
    let retries = retries.filter(|it| *it > 0).unwrap_or(usual.into());
    let new = view.tasks.iter().filter(|it| it.config == view.config).map(|it| &it.health);
    let mut new = new.filter(|it| it.first_success_ms.is_none());
    let failed = new.find(|it| u64::from(it.consecutive_failures) >= retries)?;
    Some(failed.last_failure_cause.as_deref().unwrap_or("its health check fails"))
}

/// Returns what is printed about a service that has not been ready for some time. `has_failed`: its program has
/// exited, which explains a closed port. `is_blocked`: it waits for a service that the command does not report on.
fn notes(reasons: &[Wait], waited: Duration, has_failed: bool, is_blocked: bool) -> Vec<&str> {
    let shown =
        reasons.iter().filter(|it| (it.code != Wait::TURN || is_blocked) && waited > PATIENCE);
    let is_closed = waited > LISTEN && reasons.iter().any(|it| it.code == Wait::PORT);
    shown
        .map(|it| it.text.as_str())
        .chain((is_closed && !has_failed).then_some(UNCHECKED))
        .collect()
}

/// Returns the name of an app within its group.
fn short<'a>(id: &'a str, group: &PathId) -> &'a str {
    let inner = id.strip_prefix(group.as_str());
    inner.map_or(id, |inner| inner.trim_start_matches('/'))
}

/// Describes a service that works. `None`: it does not yet, or no machine listens on its port. `works`: all services
/// have run for a while. `is_late`: machines should listen by now.
fn state(view: &AppView, works: bool, is_late: bool) -> Option<String> {
    let instances = view.app.instances;
    let mut reachable = view.tasks.iter().filter(|task| task.state != "TASK_UNREACHABLE");
    let is_current = reachable.all(|task| task.config == view.config);
    let is_checked = !view.app.health_checks.is_empty();
    let has_ports = view.app.container.as_ref().is_some_and(|it| !it.port_mappings.is_empty());
    let text = match url(view) {
        _ if !is_current || view.lacks_instances() => {
            return (works && is_late).then(|| "started, but not ready yet".to_owned());
        }
        _ if instances == 0 => "stopped".to_owned(),
        _ if view.complete >= instances => "complete".to_owned(),
        // Its program may still exit.
        _ if !is_checked && !works => return None,
        Some(url) if is_checked => format!("ready at {url}"),
        Some(url) => format!("running at {url}"),
        // Ports that are published only on the machine of the instance get no automatic health check.
        None if view.published.is_empty() && has_ports && !is_checked => "running".to_owned(),
        None if view.published.is_empty() => "ready".to_owned(),
        None if !is_late => return None,
        None => "ready, but no machine listens on its port".to_owned(),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_and_removed_dependencies_are_absent() {
        let conditions = serde_json::json!({
            "/db": {"state": "HEALTHY"}, "/stopped": {"state": "COMPLETE"}, "/removed": {"state": "HEALTHY"},
            "/optional": {"state": "HEALTHY", "optional": true}, "/plain": {"state": "STARTED"},
        });
        let app =
            |id: &str, instances| App { id: id.parse().unwrap(), instances, ..App::default() };
        let web =
            App { start_conditions: serde_json::from_value(conditions).unwrap(), ..app("/web", 1) };
        let (db, stopped) = (app("/db", 1), app("/stopped", 0));
        let absent = absent_needs(&[&web, &db, &stopped]);
        assert_eq!(Vec::from_iter(absent.iter().map(|it| it.1.as_str())), ["/removed", "/stopped"]);
    }

    #[test]
    fn service_that_another_command_has_removed_or_stopped_is_ended() {
        let apps = BTreeSet::from(["/db".to_owned()]);
        let view = |instances, version| AppView {
            app: App { id: "/db".parse().unwrap(), instances, ..App::default() },
            version: Version(version),
            config: Version(1),
            scaled: Version(version),
            deployment: None,
            tasks: Vec::new(),
            complete: 0,
            failure: None,
            waits: Vec::new(),
            reasons: Vec::new(),
            published: Vec::new(),
        };
        assert!(ended(&apps, &[], Version(5)).is_some());
        for (instances, version, is_ended) in [(0, 6, true), (0, 5, false), (2, 6, false)] {
            assert_eq!(ended(&apps, &[view(instances, version)], Version(5)).is_some(), is_ended);
        }
    }

    #[test]
    fn notes_follow_codes_whatever_the_texts_are() {
        for text in ["", "/db, which is deployed first", "to accept connections"] {
            let reasons =
                [Wait::TURN, Wait::STARTING, Wait::PORT].map(|code| Wait::new(code, text));
            assert_eq!(notes(&reasons[..1], LISTEN, false, true), [text]);
            assert_eq!(notes(&reasons, PATIENCE, false, false), [""; 0]);
            assert_eq!(notes(&reasons[..2], 2 * LISTEN, false, false), [text]);
            assert_eq!(notes(&reasons, 2 * LISTEN, false, false), [text, text, UNCHECKED]);
            assert_eq!(notes(&reasons, 2 * LISTEN, true, false), [text, text]);
        }
    }
}
