//! Operations on deployed services: `stop`, `start`, `restart`, `scale` and `rm`. They also work without a master.

use std::time::Duration;

use anyhow::Result;
use services::app::AwaitedState;
use services::compose::Project;
use services::deployment::DeploymentId;
use services::path::PathId;
use services::protocol::{Deployments, Remove, Restart, RestartAll, Resume, Scale, SetStopTimeout};
use services::scheduler::LeftVolumes;
use services::view::AppView;
use small_code::{SortedMap, SortedSet};

use super::state::{self, name_of};
use super::waiting::{Deploying, LOOK, warn_about_absent_needs};
use super::{copies, images};
use crate::{Code, Refusal, Scheduler, Workstation};

/// Ends the instances of the `chosen` services, or of all, and waits for that. `timeout`: their time to exit.
pub async fn stop(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    chosen: &[PathId],
    timeout: Option<Duration>,
) -> Result<()> {
    let views = state::views(scheduler, project, chosen).await?;
    let running = Vec::from_iter(views.iter().filter(|view| is_running(view)).cloned());
    if running.is_empty() {
        here.note("no service is running");
    }
    images::confirm_losses(scheduler, here, project, &running).await?;
    end(scheduler, views, timeout, &|view| here.line(&format!("{} has ended", name_of(view)))).await
}

/// Starts the stopped services among the `chosen` ones and their dependencies, or all. `None`: none is stopped.
pub async fn start(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    chosen: &[String],
) -> Result<Option<Deploying>> {
    let views = state::views(scheduler, project, &[]).await?;
    let stopped = stopped_with_needs(project, &views, chosen)?;
    if stopped.is_empty() {
        here.note(
            "no service was ended: `tepui compose up` starts those that do not exist, and `restart` those that are \
             complete",
        );
        return Ok(None);
    }
    copies::warn_about_old_files(scheduler, here, project, &stopped).await;
    let apps = Vec::from_iter(stopped.iter().map(|view| view.app.id.clone()));
    let last =
        scheduler.ask(Resume { apps: apps.clone(), restarted: Vec::new(), force: true }).await?;
    Ok(Some(Deploying::of(project, &apps, last)?))
}

/// Replaces the instances of the `chosen` services, or of all. As in Docker, stopped ones start. `force`: stops other
/// deployments. `None`: the project has no services.
pub async fn restart(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    chosen: &[PathId],
    timeout: Option<Duration>,
    force: bool,
) -> Result<Option<Deploying>> {
    let views = state::views(scheduler, project, chosen).await?;
    let all = Vec::from_iter(views.iter().map(|view| view.app.id.clone()));
    if let Some(missing) = chosen.iter().find(|id| !all.contains(id)) {
        return Err(not_deployed(missing.as_str(), "").into());
    }
    images::confirm_losses(scheduler, here, project, &views).await?;
    copies::warn_about_old_files(scheduler, here, project, &views).await;
    set_timeout(scheduler, &views, timeout).await?;
    let stopped = views.iter().filter(|view| view.app.instances == 0);
    let stopped = Vec::from_iter(stopped.map(|view| view.app.id.clone()));
    let restarted = Vec::from_iter(all.iter().filter(|id| !stopped.contains(id)).cloned());
    // The deployment of a service that has failed never ends.
    let force =
        force || restarted.is_empty() || views.iter().any(|view| view.final_failure().is_some());
    let last = match &restarted[..] {
        _ if !stopped.is_empty() => {
            scheduler.ask(Resume { apps: stopped, restarted, force }).await?
        }
        [] => {
            here.note("the project has no services on the cluster: `tepui compose up` starts them");
            return Ok(None);
        }
        // Schedulers of earlier versions do not support `RestartAll`.
        [app] => scheduler.ask(Restart { app: app.clone(), force }).await?,
        _ => scheduler.ask(RestartAll { apps: restarted, force }).await?,
    };
    let deploying = Deploying::of(project, &all, last)?;
    warn_about_absent_needs(scheduler, here, &deploying).await?;
    Ok(Some(deploying))
}

/// Sets the numbers of instances of services.
pub async fn scale(
    scheduler: &Scheduler,
    project: &Project,
    counts: &[(String, u32)],
) -> Result<Vec<Deploying>> {
    let views = state::views(scheduler, project, &[]).await?;
    let (mut changes, mut started) = (Vec::new(), Vec::new());
    for (name, instances) in counts {
        let view = find(project, &views, name, &format!(" --scale={name}={instances}"))?;
        changes.push(Scale { app: view.app.id.clone(), instances: *instances, force: true });
    }
    for change in changes {
        let apps = [change.app.clone()];
        started.push(Deploying::of(project, &apps, scheduler.ask(change).await?)?);
    }
    Ok(started)
}

/// Ends and removes services, and keeps their volumes. `timeout`: the time for their instances to exit.
pub async fn remove(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    views: Vec<AppView>,
    timeout: Option<Duration>,
) -> Result<()> {
    if views.is_empty() {
        here.note("there is no service to remove");
    }
    end(scheduler, views.clone(), timeout, &|_| Ok(())).await?;
    for view in &views {
        let remove =
            Remove { path: view.app.id.clone(), force: true, volumes: Some(LeftVolumes::Kept) };
        wait_for(scheduler, scheduler.ask(remove).await?.id).await?;
        here.line(&format!("{} is removed", name_of(view)))?;
    }
    Ok(())
}

/// Sets the time between SIGTERM and SIGKILL for the instances of services that are about to end.
pub(super) async fn set_timeout(
    scheduler: &Scheduler,
    views: &[AppView],
    timeout: Option<Duration>,
) -> Result<()> {
    if let Some(timeout) = timeout {
        let apps = views.iter().map(|view| view.app.id.clone()).collect();
        scheduler.ask(SetStopTimeout { apps, timeout }).await?;
    }
    Ok(())
}

/// Ends the instances of [running](is_running) services, and calls `ended` for each. A service ends before those that
/// it depends on, also through a complete one, because it may need them until then.
pub(super) async fn end(
    scheduler: &Scheduler,
    mut views: Vec<AppView>,
    timeout: Option<Duration>,
    ended: &dyn Fn(&AppView) -> Result<()>,
) -> Result<()> {
    set_timeout(scheduler, &views, timeout).await?;
    while !views.is_empty() {
        let mut ending = Vec::new();
        for view in take_unneeded(&mut views) {
            // An interrupted operation can leave a stopped service whose instances are still ending.
            if is_running(&view) || view.app.instances == 0 && !view.tasks.is_empty() {
                let scale = Scale { app: view.app.id.clone(), instances: 0, force: true };
                ending.push((scheduler.ask(scale).await?.id, view));
            }
        }
        for (id, view) in ending {
            wait_for(scheduler, id).await?;
            ended(&view)?;
        }
    }
    Ok(())
}

/// Waits until a deployment has ended.
pub(super) async fn wait_for(scheduler: &Scheduler, id: DeploymentId) -> Result<()> {
    while scheduler.ask_patiently(Deployments {}).await?.iter().any(|open| open.id == id) {
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

/// Returns whether a service has or gets instances. One that is complete or has failed is never stopped, because
/// `start` would run it again.
pub fn is_running(view: &AppView) -> bool {
    view.app.instances > view.complete && !has_failed(view)
}

/// Returns whether a service has ended with a failure, and is not started again.
pub(super) fn has_failed(view: &AppView) -> bool {
    view.final_failure().is_some() && view.tasks.is_empty()
}

/// Refuses to start something that would wait for a service that has failed.
pub(super) fn awaits_failed(waiting: &str, failed: &AppView) -> Refusal {
    let name = name_of(failed);
    Code::UnmetDependency.unchanged(format!(
        "{waiting} needs {name}, which has failed: `tepui compose logs {name}` prints its output, and `tepui compose \
         up` runs it again"
    ))
}

/// `arguments`: those with which `up` starts the service.
fn not_deployed(name: &str, arguments: &str) -> Refusal {
    let text =
        format!("{name} does not exist on the cluster: `tepui compose up{arguments}` starts it");
    Code::NoSuchService.refusal(text)
}

fn find<'a>(
    project: &Project,
    views: &'a [AppView],
    name: &str,
    arguments: &str,
) -> Result<&'a AppView, Refusal> {
    let view = views.iter().find(|view| view.app.id.as_str() == project.app_of(name));
    view.ok_or_else(|| not_deployed(name, arguments))
}

/// Takes the services on which no other one depends, or all if there are none.
fn take_unneeded(views: &mut Vec<AppView>) -> Vec<AppView> {
    let needs =
        views.iter().flat_map(|view| &view.app.dependencies).cloned().collect::<SortedSet<_>>();
    let unneeded = Vec::from_iter(views.extract_if(.., |view| !needs.contains(&view.app.id)));
    if unneeded.is_empty() { std::mem::take(views) } else { unneeded }
}

/// Returns the services without instances among the `chosen` ones and their dependencies. None chosen means all.
fn stopped_with_needs(
    project: &Project,
    views: &[AppView],
    chosen: &[String],
) -> Result<Vec<AppView>, Refusal> {
    let mut open =
        Vec::from_iter(views.iter().filter(|_| chosen.is_empty()).map(|view| &view.app.id));
    for name in chosen {
        open.push(&find(project, views, name, &format!(" {name}"))?.app.id);
    }
    let mut left = views.iter().map(|view| (&view.app.id, view)).collect::<SortedMap<_, _>>();
    let mut stopped = Vec::new();
    while let Some(id) = open.pop() {
        let Some(view) = left.remove(id) else { continue };
        open.extend(&view.app.dependencies);
        if view.app.instances > 0 {
            continue;
        }
        let blocks = |other: &&AppView| {
            let condition = view.app.start_conditions.get(&other.app.id);
            has_failed(other)
                && condition.is_some_and(|it| !it.optional && it.state != AwaitedState::Started)
        };
        if let Some(failed) = views.iter().find(blocks) {
            return Err(awaits_failed(name_of(view), failed));
        }
        stopped.push(view.clone());
    }
    Ok(stopped)
}

#[cfg(test)]
mod tests {
    use api::work::Wait;
    use serde_json::json;
    use small_code::Collect as _;

    use super::super::fixtures::views;
    use super::*;

    fn names(views: &[AppView]) -> String {
        Vec::from_iter(views.iter().map(name_of).collect_set()).join(" ")
    }

    fn started(views: &[AppView], chosen: &str) -> Result<String, Code> {
        let project = Project::named("shop", Default::default()).unwrap();
        let stopped = stopped_with_needs(&project, views, &[chosen.to_owned()]);
        stopped.map(|views| names(&views)).map_err(|refusal| refusal.code)
    }

    #[test]
    fn services_start_with_and_end_before_those_that_they_need() {
        let mut left = views(json!({
            "db": {"scale": 0}, "cache": {"depends_on": ["db"]}, "mail": {"scale": 0},
            "web": {"scale": 0, "depends_on": ["db", "cache"]},
        }));
        let starts = ["web", "cache", "mail"].map(|chosen| started(&left, chosen).unwrap());
        assert_eq!(starts, ["db web", "db", "mail"]);
        assert_eq!(started(&left, "other"), Err(Code::NoSuchService));
        assert_eq!(
            [(); 4].map(|()| names(&take_unneeded(&mut left))),
            ["mail web", "cache", "db", ""]
        );
    }

    #[test]
    fn failed_migration_is_neither_stopped_nor_awaited() {
        let migrated = json!({"migrate": {"condition": "service_completed_successfully"}});
        let mut views = views(json!({
            "db": {"scale": 0}, "migrate": {"depends_on": ["db"]}, "web": {"scale": 0, "depends_on": migrated},
        }));
        let migrate = views.iter_mut().find(|view| name_of(view) == "migrate").unwrap();
        migrate.reasons.push(Wait::new(Wait::FAILED, "exit 1"));
        assert!(!is_running(migrate));
        assert_eq!(started(&views, "migrate").unwrap(), "db");
        assert_eq!(started(&views, "web"), Err(Code::UnmetDependency));
    }
}
