//! Finds the directories of images that lose their files with each container.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use agent::ImageSummary;
use anyhow::{Result, bail};
use api::agent::READ_MAX;
use client::Sandbox;
use futures_util::future::join_all;
use services::app::App;
use services::compose::Project;
use services::protocol::List;
use services::view::{AppView, TaskView};
use small_code::{Collect as _, SortedSet};
use types::TaskId;

use super::state::name_of;
use super::waiting::Deploying;
use crate::{Scheduler, Workstation};

/// Returns the description of the image of a task. `None`: its agent has an earlier version, or does not answer.
pub async fn image_of(sandbox: &Sandbox) -> Option<ImageSummary> {
    let chunk = sandbox.read(ImageSummary::FILE, 0, READ_MAX).await.ok()?;
    serde_json::from_slice(&chunk.data).ok()
}

/// Returns the images of the running instances of each service. Leaves out those whose agents do not report them.
async fn summaries(scheduler: &Scheduler, views: &[AppView]) -> Result<Vec<Vec<ImageSummary>>> {
    if views.is_empty() {
        return Ok(Vec::new());
    }
    let cluster = scheduler.cluster().await?;
    let (framework, agents) = (scheduler.framework().await, cluster.agents().await?);
    let sandbox = |task: &TaskView| {
        let agent = agents.iter().find(|agent| agent.agent_id.as_str() == task.agent_id)?;
        Some(cluster.sandbox(
            agent.pid.upid().address(),
            framework.clone()?,
            TaskId::new(task.id.clone()).ok()?,
        ))
    };
    let mut all = Vec::new();
    for view in views {
        let running = view.tasks.iter().filter(|task| task.state == "TASK_RUNNING");
        let sandboxes = Vec::from_iter(running.filter_map(sandbox));
        all.push(join_all(sandboxes.iter().map(image_of)).await.into_iter().flatten().collect());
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
pub async fn warn_about_instances(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    started: &Deploying,
) -> Result<()> {
    let mut views = scheduler.ask(List { group: started.group.clone() }).await?;
    views.retain(|view| started.apps.contains(view.app.id.as_str()));
    for (view, images) in views.iter().zip(summaries(scheduler, &views).await?) {
        let (service, paths) = (name_of(view), uncovered(&view.app, &images));
        if !paths.is_empty() {
            here.note(&format!(
                "warning: {service}: its image has data in {}, which is lost with each container, also at `stop`, \
                 `restart` and updates: mount a named volume there to keep it, or a tmpfs if it is not needed",
                listed(&paths)
            ));
        }
        let files = images.iter().flat_map(|it| &it.files).collect::<SortedSet<_>>();
        if files.len() > 1 {
            here.note(&format!(
                "warning: {service}: its instances run {} different images, because the tag has changed: `tepui \
                 compose up --pull=always {service}` gives all of them the newest",
                files.len()
            ));
        }
    }
    Ok(())
}

/// Warns about data that is lost when the instances of services end. Returns whether there is any.
pub(super) async fn warn_about_losses(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    views: &[AppView],
) -> Result<bool> {
    let mut is_lost = false;
    for (view, images) in views.iter().zip(summaries(scheduler, views).await?) {
        let (service, mut paths) = (name_of(view), uncovered(&view.app, &images));
        let is_kept =
            |path: &Path| view.app.externals().any(|it| path == Path::new(&it.0.container_path));
        paths.extend(anonymous(project, service).into_iter().filter(|it| !is_kept(it)));
        if !paths.is_empty() && !view.tasks.is_empty() {
            is_lost = true;
            here.note(&format!(
                "warning: {service} loses the files in {} with its container: only named volumes are kept",
                listed(&paths)
            ));
        }
    }
    Ok(is_lost)
}

/// Warns about data that Docker would keep when services stop or restart, and asks on a terminal.
pub(super) async fn confirm_losses(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    views: &[AppView],
) -> Result<()> {
    // The scheduler accepts the change while no master leads.
    let is_lost =
        warn_about_losses(scheduler, here, project, views).await.unwrap_or_else(|error| {
            here.note(&format!(
                "warning: could not check the images for volumes, whose files are lost: {error:#}"
            ));
            false
        });
    if is_lost && !here.confirm("`tepui compose cp` saves these files.")? {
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
