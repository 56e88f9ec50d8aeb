//! `run`: prepares the cluster for a single task of a service.

use anyhow::{Context as _, Result};
use api::master::Claim;
use client::ClusterClient;
use futures_util::future::LocalBoxFuture;
use sdk::TaskSpec;
use serde_json::Value;
use services::app::{App, AwaitedState, Flaws};
use services::compose::Project;
use services::protocol::ClaimVolumes;
use services::request::{Claimed, Pull};
use services::scheduler::{VolumeOptions, claim_for};
use small_code::SortedSet;
use types::Role;

use super::built::Building;
use super::facts::{Facts, Site};
use super::plan::{UpOptions, unresolved_links};
use super::state::{State, count_schedulers, name_of};
use super::stop::{awaits_failed, has_failed};
use super::users::UserChoice;
use super::waiting::{WaitOptions, wait};
use super::{secrets, up, volumes, worded};
use crate::{Refusal, Scheduler, Workstation};

/// Options of [`run`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RunOptions {
    /// Service whose container is used.
    pub service: String,
    /// Starts none of the services that it depends on.
    pub no_deps: bool,
    /// Leaves out its named volumes.
    pub no_volumes: bool,
    /// Allows new volumes although others with data would no longer be used.
    pub new_volumes: bool,
    /// Builds its image even if that exists.
    pub build: bool,
    /// User of the task, and of the services that start.
    pub user: UserChoice,
    /// Mounts the volumes of edited directories instead of their new files.
    pub ignores_edits: bool,
}

/// A single task that has passed the checks of the client.
pub struct RunPlan<'a> {
    /// Definition of the service for this task.
    pub app: App,
    site: Site<'a>,
    scheduler: &'a client::Result<Scheduler>,
    project: &'a Project,
    facts: Facts,
    volumes: VolumeOptions,
    /// Services to start first: the required ones, and then the optional ones.
    needs: [UpOptions; 2],
}

/// Plans a single task. It needs no scheduler unless the cluster has one, or the service depends on others.
pub fn run<'a>(
    cluster: &'a ClusterClient,
    scheduler: &'a client::Result<Scheduler>,
    here: &'a dyn Workstation,
    project: &'a Project,
    options: &'a RunOptions,
) -> LocalBoxFuture<'a, Result<RunPlan<'a>>> {
    Box::pin(async move {
        let (service, mut selected) = (std::slice::from_ref(&options.service), project.clone());
        selected.select(service, true).map_err(|flaw| Flaws(vec![flaw]))?;
        if let Err(error) = scheduler
            && count_schedulers(cluster).await? > 0
        {
            return Err(error.clone().into());
        }
        let site = Site { cluster, scheduler: scheduler.as_ref().ok(), here };
        let mut facts = Facts::read_with(site, selected, options.ignores_edits).await?;
        facts.show(here, false)?;
        let building = if options.build { Building::All } else { Building::Missing };
        facts.add_images(site, building, service, true).await?;
        let (state, mut apps) = (&facts.state, facts.converted.apps.clone());
        options.user.apply(&mut apps, state, project);
        unresolved_links(&facts, &apps).iter().for_each(|text| here.note(text));
        let mut app = apps.pop().context("the file has no such service")?;
        let recorded = state.record.as_ref().and_then(|record| record.image_for(&app));
        match (state.view(app.id.as_str()), recorded) {
            (Some(view), _) => app.pin_like(&view.app),
            (None, Some((_, pinned))) => app.pin(&pinned.facts.digest),
            (None, None) => {}
        }
        app.validate()?;
        app.leave_volumes_of_instances(options.no_volumes);
        let volumes = volumes::options(&facts, std::slice::from_ref(&app), options.new_volumes)?;
        let direct = needs_of(&facts.project, &options.service).filter(|_| !options.no_deps);
        let (required, optional) = direct.partition(|need| need.is_required);
        let starting = |needs| options_to_start(project, state, needs, &options.user);
        let needs = [starting(required)?, starting(optional)?];
        if !options.no_deps {
            note_ended_needs(here, &app, state);
        }
        Ok(RunPlan { app, site, scheduler, project, facts, volumes, needs })
    })
}

impl RunPlan<'_> {
    /// Starts the dependencies, claims the volumes, and sends the files. Adds the volumes to `spec`, which is the task
    /// for [`RunPlan::app`]. Returns the role in which to run it.
    pub async fn carry_out(mut self, spec: &mut TaskSpec) -> Result<Role> {
        let here = self.site.here;
        self.start(&self.needs[0]).await?;
        if let Err(error) = self.start(&self.needs[1]).await {
            here.note(&format!(
                "warning: the command runs without an optional dependency: {error:#}"
            ));
        }
        if self.app.has_named_volumes() {
            let claimed = Box::pin(self.claim()).await?;
            claimed.notes.iter().for_each(|note| here.note(&worded(note)));
            self.app.pin(&claimed.digest.unwrap_or_default());
            spec.image = self.app.task_spec().image;
            for mut mount in self.app.named_mounts(1) {
                let volume = claimed.volumes.iter().find(|volume| volume.name() == mount.name);
                let volume =
                    volume.with_context(|| format!("the master has not granted {}", mount.name))?;
                volume.check_ready()?;
                if !spec.constraints.contains(&volume.constraint()) {
                    spec.constraints.push(volume.constraint());
                }
                mount.id = Some(volume.id.clone());
                spec.options.volumes.push(mount);
            }
        }
        Box::pin(self.facts.provide(self.site)).await?;
        Ok(self.facts.role)
    }

    /// Starts services, and waits until they are ready.
    async fn start(&self, options: &UpOptions) -> Result<()> {
        if options.services.is_empty() {
            return Ok(());
        }
        let (scheduler, here) = (self.scheduler.as_ref().map_err(Clone::clone)?, self.site.here);
        let deploying = up(scheduler, here, self.project, options).await?.deploying;
        wait(
            scheduler,
            here,
            &deploying.context("no deployment has started")?,
            WaitOptions::default(),
        )
        .await
    }

    /// Claims the named volumes. The scheduler also knows the volumes of earlier releases, and looks up the image.
    async fn claim(&self) -> Result<Claimed> {
        let (dependencies, start_conditions) = Default::default();
        let user = self.app.user.clone().or_else(|| self.facts.submitter.clone());
        let app = App { instances: 1, user, dependencies, start_conditions, ..self.app.clone() };
        let options = self.volumes.clone();
        if let Ok(scheduler) = self.scheduler {
            if app.docker().is_some_and(|docker| docker.pull_config.is_some()) {
                secrets::store(self.site.cluster, &self.facts.converted.files).await?;
            }
            return Ok(scheduler
                .ask(ClaimVolumes { json: app.to_json().to_string(), options })
                .await?);
        }
        let mut wanted = claim_for(&self.facts.role, &[&app]);
        (wanted.user, wanted.allows_new_volumes) = (app.user, options.allows_new);
        options.complete(&mut wanted);
        let mut claimed = Claimed::default();
        claimed.volumes = self.site.cluster.ask(Claim { wanted }).await??;
        Ok(claimed)
    }
}

/// An entry of `depends_on`.
struct Need<'a> {
    service: &'a String,
    state: AwaitedState,
    is_required: bool,
}

fn definition<'a>(project: &'a Project, service: &str) -> Option<&'a Value> {
    project.content.get("services")?.get(service)
}

fn needs_of<'a>(project: &'a Project, service: &str) -> impl Iterator<Item = Need<'a>> + use<'a> {
    let needs = definition(project, service).and_then(|service| service["depends_on"].as_object());
    needs.into_iter().flatten().map(|(service, how)| {
        let state = match how["condition"].as_str() {
            Some("service_healthy") => AwaitedState::Healthy,
            Some("service_completed_successfully") => AwaitedState::Complete,
            _ => AwaitedState::Started,
        };
        Need { service, state, is_required: how["required"] != false }
    })
}

/// Returns the options with which `up` meets needs. It starts stopped services at any depth, and leaves out those that
/// are ready or have failed.
fn options_to_start(
    project: &Project,
    state: &State,
    needs: Vec<Need<'_>>,
    user: &UserChoice,
) -> Result<UpOptions, Refusal> {
    let mut options =
        UpOptions { user: user.clone(), pull: Some(Pull::Missing), ..UpOptions::default() };
    (options.building, options.no_deps, options.is_for_run) = (Building::Missing, true, true);
    let mut open = Vec::from_iter(needs.into_iter().map(|need| (need, true)));
    let mut seen = SortedSet::new();
    while let Some((need, is_awaited)) = open.pop() {
        let view = state.view(&project.app_of(need.service));
        let starts = match view {
            None => is_awaited,
            Some(view) if view.app.instances == 0 => true,
            Some(view) if has_failed(view) => {
                if is_awaited && need.is_required && need.state != AwaitedState::Started {
                    return Err(awaits_failed("the command", view));
                }
                false
            }
            Some(view) => {
                let is_met =
                    need.state != AwaitedState::Complete || view.complete >= view.app.instances;
                is_awaited
                    && (!is_met || view.lacks_instances() || !view.app.can_be_awaited(need.state))
            }
        };
        if !seen.insert((need.service, starts)) {
            continue;
        }
        if starts {
            options.services.push(need.service.clone());
            let instances = view.map(|view| view.app.instances).filter(|instances| *instances > 0);
            options.scale.extend(instances.map(|instances| (need.service.clone(), instances)));
        }
        // An optional dependency does not activate its profiles.
        let is_active = |next: &Need<'_>| {
            next.is_required
                || definition(project, next.service).is_some_and(|it| it["profiles"].is_null())
        };
        open.extend(needs_of(project, need.service).filter(is_active).map(|next| (next, starts)));
    }
    Ok(options)
}

/// Names the dependencies that have ended earlier, and that only `up` runs again.
fn note_ended_needs(here: &dyn Workstation, app: &App, state: &State) {
    for view in state.views.iter().filter(|view| app.start_conditions.contains_key(&view.app.id)) {
        let name = name_of(view);
        if has_failed(view) {
            here.note(&format!(
                "warning: {name} has failed: `tepui compose up {name}` runs it again"
            ));
        } else if view.complete >= view.app.instances.max(1) {
            here.note(&format!(
                "{name} has completed earlier: if it has changed since, `tepui compose up {name}` runs it again"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use api::work::Wait;
    use serde_json::json;

    use super::super::fixtures::{facts, views};
    use super::*;
    use crate::Code;

    /// Returns what `run tool` starts if services are ready, except for those in `states`.
    fn started(states: &[(&str, &str)]) -> Result<String, Code> {
        let migrated = json!({"migrate": {"condition": "service_completed_successfully"}});
        let services = json!({
            "db": {}, "cache": {}, "migrate": {"restart": "no", "depends_on": ["db"]},
            "web": {"depends_on": migrated}, "tool": {"depends_on": ["web", "cache"]},
        });
        let Facts { project, mut state, .. } = facts(services.clone());
        for mut view in views(services) {
            match states.iter().find(|(name, _)| *name == name_of(&view)).map(|(_, state)| *state) {
                Some("missing") => continue,
                Some("stopped") => view.app.instances = 0,
                Some("starting") => view.app.instances = 3,
                Some(_) => view.reasons.push(Wait::new(Wait::FAILED, "exit 1")),
                None => view.complete = 1,
            }
            state.views.push(view);
        }
        let needs = needs_of(&project, "tool").collect();
        let options = options_to_start(&project, &state, needs, &UserChoice::default());
        let options = options.map_err(|refusal| refusal.code)?;
        let scaled = options.scale.iter().map(|(name, count)| format!("{name}={count}"));
        Ok(Vec::from_iter(BTreeSet::from_iter(scaled.chain(options.services.clone()))).join(" "))
    }

    #[test]
    fn only_dependencies_that_are_not_ready_are_started() {
        for (states, expected) in [
            (&[][..], ""),
            (&[("cache", "stopped")], "cache"),
            (&[("db", "stopped")], "db"),
            (&[("web", "starting")], "web web=3"),
            (&[("migrate", "missing")], ""),
            (&[("web", "missing"), ("migrate", "missing")], "migrate web"),
        ] {
            assert_eq!(started(states).unwrap(), expected, "{states:?}");
        }
    }

    #[test]
    fn failed_migration_is_never_repeated() {
        assert_eq!(started(&[("migrate", "failed"), ("db", "stopped")]).unwrap(), "db");
        assert_eq!(started(&[("cache", "failed")]).unwrap(), "");
        assert_eq!(
            started(&[("migrate", "failed"), ("web", "stopped")]),
            Err(Code::UnmetDependency)
        );
    }
}
