//! The images of services: when they are updated, and which of their directories lose their files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use agent::ImageSummary;
use anyhow::{Result, bail};
use client::Sandbox;
use futures_util::future::join_all;
use services::app::App;
use services::compose::Project;
use services::request::{Pull, Request};
use services::view::{AppView, TaskView};
use types::TaskId;
use types::small_code::Collect;

use super::deployed::State;
use super::stop::name;
use crate::client::Client as Master;
use crate::commands::services::{Client, ServicesFlag};
use crate::output;
use crate::run::attachments::image_of;
use crate::schedulers::SchedulerFlag as _;

/// When services get the images that their tags refer to now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum When {
    /// Now, also services with volumes, unless they are only dependencies of the named ones
    Always,
    /// Only services that have never had an image of this name
    #[value(alias = "never")]
    Missing,
    /// As without this option
    Policy,
}

/// Sets in a request which of its apps get new images. `named`: the services on the command line.
pub(super) fn set_policy(request: &mut Request, project: &Project, named: &[String], when: When) {
    let others = project.services().filter(|(name, _)| !named.is_empty() && !named.contains(name));
    request.dependencies =
        others.filter_map(|(name, _)| project.app_of(name).parse().ok()).collect_set();
    request.pull = Some(match when {
        When::Always => Pull::Always,
        When::Missing => Pull::Missing,
        When::Policy => Pull::Newer,
    });
    let is_kept = |policy: &str| ["missing", "if_not_present", "never"].contains(&policy);
    let kept = project.services().filter(|(_, service)| {
        service.get("pull_policy").and_then(|it| it.as_str()).is_some_and(is_kept)
    });
    request.pull_if_missing =
        kept.filter_map(|(name, _)| project.app_of(name).parse().ok()).collect_set();
}

/// Gives the apps of single commands the images of their services.
pub(super) fn use_deployed(apps: &mut [App], state: &State) {
    for app in apps {
        let view = state.views.iter().find(|it| it.app.id == app.id);
        match (state.record.as_ref().and_then(|it| it.image_for(app)), view) {
            (_, Some(view)) => app.pin_like(&view.app),
            (Some((_, pinned)), None) => app.pin(&pinned.facts.digest),
            (None, None) => {}
        }
    }
}

/// Returns the images of the running instances of each service. Leaves out those whose agents do not report them.
async fn summaries(
    client: &Client,
    master: &Master,
    views: &[AppView],
) -> Result<Vec<Vec<ImageSummary>>> {
    if views.is_empty() {
        return Ok(Vec::new());
    }
    let (framework, agents) = (client.framework().await, master.agents().await?);
    let sandbox = |task: &TaskView| {
        let mut agents = agents.iter();
        let agent = agents.find(|it| it.agent_id.as_str() == task.agent_id)?;
        let (agent, task_id) = (agent.pid.upid().address(), TaskId::new(task.id.clone()).ok()?);
        Some(master.sandbox(agent, framework.clone()?, task_id))
    };
    let mut all = Vec::new();
    for view in views {
        let running = view.tasks.iter().filter(|it| it.state == "TASK_RUNNING");
        let sandboxes: Vec<Sandbox> = running.filter_map(sandbox).collect();
        let found = join_all(sandboxes.iter().map(image_of)).await;
        all.push(found.into_iter().flatten().collect());
    }
    Ok(all)
}

/// Returns the volumes of images that an app neither keeps nor declares as temporary.
fn uncovered(app: &App, images: &[ImageSummary]) -> BTreeSet<PathBuf> {
    let volumes = app.container.iter().flat_map(|it| &it.volumes);
    let mounted = volumes.filter(|it| it.host_path.is_some() || it.external.is_some());
    let mounted = mounted.map(|it| it.container_path.as_str());
    let parameters = app.docker().into_iter().flat_map(|it| &it.parameters);
    let temporary = parameters.filter(|it| it.key == "tmpfs");
    let temporary = temporary.filter_map(|it| it.value.split(':').next());
    let targets: Vec<&str> = mounted.chain(temporary).collect();
    let declared = images.iter().flat_map(|it| &it.volumes);
    let declared = declared.map(|path| Path::new("/").join(path));
    declared.filter(|path| !targets.iter().any(|target| path.starts_with(target))).collect_set()
}

/// Returns the paths of the volumes of a service that have no name.
fn anonymous(project: &Project, service: &str) -> Vec<PathBuf> {
    let services = project.services().filter(|(name, _)| *name == service);
    let mounts = services.filter_map(|(_, it)| it.get("volumes")?.as_array());
    let mounts = mounts.flatten();
    let mounts = mounts.filter(|it| it["type"] == "volume" && it["source"].is_null());
    let targets = mounts.filter_map(|it| it["target"].as_str());
    targets.map(PathBuf::from).collect()
}

fn listed(paths: &BTreeSet<PathBuf>) -> String {
    let paths: Vec<String> = paths.iter().map(|it| it.display().to_string()).collect();
    paths.join(", ")
}

/// Warns about started services whose images have volumes that are not kept, or whose instances have different images.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn warn_about_instances(
    client: &Client,
    master: &Master,
    views: &[AppView],
) -> Result<()> {
    for (view, images) in views.iter().zip(summaries(client, master, views).await?) {
        let (service, paths) = (name(view), uncovered(&view.app, &images));
        if !paths.is_empty() {
            output::note(&format!(
                "warning: {service}: its image has data in {}, which is lost with each container, also at `stop`, `restart` \
                 and updates: mount a named volume there to keep it, or a tmpfs if it is not needed",
                listed(&paths)
            ));
        }
        let files = images.iter().flat_map(|it| &it.files).collect_set();
        if files.len() > 1 {
            output::note(&format!(
                "warning: {service}: its instances run {} different images, because the tag has changed: `tepui compose up \
                 --pull=always {service}` gives all of them the newest",
                files.len()
            ));
        }
    }
    Ok(())
}

/// Warns about data that is lost when the instances of services end. Returns whether there is any.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn warn_about_losses(
    client: &Client,
    master: &Master,
    project: &Project,
    views: &[AppView],
) -> Result<bool> {
    let mut is_lost = false;
    for (view, images) in views.iter().zip(summaries(client, master, views).await?) {
        let (service, mut paths) = (name(view), uncovered(&view.app, &images));
        let is_kept =
            |path: &Path| view.app.externals().any(|it| path == Path::new(&it.0.container_path));
        paths.extend(anonymous(project, &service).into_iter().filter(|it| !is_kept(it)));
        if !paths.is_empty() && !view.tasks.is_empty() {
            is_lost = true;
            output::note(&format!(
                "warning: {service} loses the files in {} with its container: only named volumes are kept",
                listed(&paths)
            ));
        }
    }
    Ok(is_lost)
}

/// Warns about data that Docker would keep when services stop or restart, and asks on a terminal.
///
/// # Errors
/// Fails if the user declines.
pub(super) async fn confirm_losses(
    client: &Client,
    flag: &ServicesFlag,
    project: &Project,
    views: &[AppView],
) -> Result<()> {
    let warned = async {
        let master = Master::new(flag.master()).await?;
        warn_about_losses(client, &master, project, views).await
    };
    // The scheduler accepts the change while no master leads.
    let is_lost = warned.await.unwrap_or_else(|error| {
        output::note(&format!(
            "warning: could not check the images for volumes, whose files are lost: {error:#}"
        ));
        false
    });
    if is_lost && !output::confirm("`tepui compose cp` saves these files.")? {
        bail!("nothing was changed");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use services::app::read_app;
    use services::path::PathId;

    use super::*;

    fn app(image: &str, policy: bool, volumes: Value) -> App {
        let tmpfs = json!({"key": "tmpfs", "value": "/cache:size=1m"});
        let docker = json!({"image": image, "forcePullImage": policy, "parameters": [tmpfs]});
        let app = json!({
            "id": "/shop/web",
            "container": {"type": "MESOS", "docker": docker, "volumes": volumes},
        });
        read_app(app, &PathId::root()).unwrap()
    }

    #[test]
    fn volumes_of_an_image_are_kept_by_mounts_at_or_above_them() {
        let mount = |path: &str| json!({"containerPath": path, "hostPath": "/srv"});
        let app = app("a", false, json!([mount("/data/"), mount("/var/db/inner")]));
        let mut image = ImageSummary::default();
        let declared = ["/data", "data/logs/", "/database", "/var/db", "/cache"];
        image.volumes = declared.map(PathBuf::from).to_vec();
        let paths = uncovered(&app, &[image]);
        assert_eq!(listed(&paths), "/database, /var/db");
    }
}
