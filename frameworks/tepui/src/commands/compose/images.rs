//! The images of services: when agents pull them again, and which of their directories lose their files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use agent::ImageSummary;
use anyhow::{Result, bail};
use client::Sandbox;
use futures_util::future::join_all;
use libproc::env::unix_ms;
use services::app::App;
use services::compose::{Project, SERVICE};
use services::view::{AppView, TaskView};
use types::TaskId;

use super::stop::name;
use crate::client::Client as Master;
use crate::commands::services::{Client, ServicesFlag};
use crate::output;
use crate::run::attachments::image_of;
use crate::schedulers::SchedulerFlag as _;

/// Label with the time at which `up` last asked for the newest image. A new value replaces the instances.
const PULLED: &str = "tepui.compose.pulled";
/// Label of an app that was started with --pull=always. Without it, a later instance could use an older image of its agent.
const PULLS: &str = "tepui.compose.pull";

/// When agents pull images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Pull {
    /// Now, which replaces the instances, and at each later start
    Always,
    /// Only if an agent does not have the image, or the file has `pull_policy: always`
    Missing,
}

/// Decides which apps pull their images. `renews`: `pull_policy: always` replaces the instances of services without data.
/// Returns the services that may use the images that agents have, although their tags may have changed.
pub(super) fn choose(
    apps: &mut [App],
    views: &[AppView],
    pull: Option<Pull>,
    renews: bool,
) -> Vec<String> {
    let mut not_pulled = Vec::new();
    for app in apps {
        let docker = app.container.as_mut().and_then(|it| it.docker.as_mut());
        // A digest always means the same image.
        let Some(docker) = docker.filter(|it| !it.image.contains('@')) else {
            continue;
        };
        let has_image = |app: &&App| app.docker().is_some_and(|it| it.image == docker.image);
        let before = views.iter().find(|it| it.app.id == app.id);
        let before = before.map(|view| &view.app).filter(has_image);
        let label = |name: &str| before.and_then(|app| app.labels.get(name));
        // A database must not restart, or get a new major version, without a request.
        let has_data = before.is_some_and(writes_files);
        let by_file = renews && docker.force_pull_image && !has_data;
        let is_asked = pull == Some(Pull::Always);
        let is_renewed = is_asked || by_file && before.is_some();
        if is_asked || pull.is_none() && label(PULLS).is_some() {
            docker.force_pull_image = true;
            app.labels.insert(PULLS.to_owned(), "always".to_owned());
        }
        let now = is_renewed.then(|| unix_ms().to_string());
        if let Some(time) = now.or_else(|| label(PULLED).cloned()) {
            app.labels.insert(PULLED.to_owned(), time);
        }
        let starts_with_pull = before.is_none() && docker.force_pull_image;
        if !is_renewed && !starts_with_pull {
            not_pulled.extend(app.labels.get(SERVICE).cloned());
        }
    }
    not_pulled
}

/// Returns whether an app can write to a volume or a directory that outlives its instances.
fn writes_files(app: &App) -> bool {
    let mut volumes = app.container.iter().flat_map(|it| &it.volumes);
    let is_lasting = |path: &String| path.starts_with('/');
    app.keeps_data()
        || volumes.any(|it| it.mode != "RO" && it.host_path.as_ref().is_some_and(is_lasting))
}

/// Prints how services get images that were pushed under the same tags.
pub(super) fn note_not_pulled(services: &[String]) {
    if !services.is_empty() {
        output::note(&format!(
            "{}: not checked for new images. After a push, run `tepui compose up --pull=always SERVICE`",
            services.join(", ")
        ));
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
    let mounted = volumes.filter(|it| it.host_path.is_some());
    let mounted = mounted.map(|it| it.container_path.as_str());
    let parameters = app.docker().into_iter().flat_map(|it| &it.parameters);
    let temporary = parameters.filter(|it| it.key == "tmpfs");
    let temporary = temporary.filter_map(|it| it.value.split(':').next());
    let targets: Vec<&str> = mounted.chain(temporary).collect();
    let declared = images.iter().flat_map(|it| &it.volumes);
    let declared = declared.map(|path| Path::new("/").join(path));
    declared.filter(|path| !targets.iter().any(|target| path.starts_with(target))).collect()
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
        let files: BTreeSet<&String> = images.iter().flat_map(|it| &it.files).collect();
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
        paths.extend(anonymous(project, &service));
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
            "id": "/shop/web", "labels": {SERVICE: "web"},
            "container": {"type": "MESOS", "docker": docker, "volumes": volumes},
        });
        read_app(app, &PathId::root()).unwrap()
    }

    fn view(app: &App) -> AppView {
        let view =
            json!({"app": app, "version": 1, "config": 1, "scaled": 1, "tasks": [], "waits": []});
        serde_json::from_value(view).unwrap()
    }

    /// Returns an app as `up` sends it, and whether `up` says that it keeps its image.
    fn chosen(app: &App, before: &App, pull: Option<Pull>) -> (App, bool) {
        let mut apps = [app.clone()];
        let not_pulled = choose(&mut apps, &[view(before)], pull, true);
        (apps[0].clone(), not_pulled == ["web"])
    }

    #[test]
    fn pulled_service_never_returns_to_an_older_image() {
        let plain = app("a", false, json!([]));
        assert_eq!(chosen(&plain, &plain, None), (plain.clone(), true));
        let (pulled, is_noted) = chosen(&plain, &plain, Some(Pull::Always));
        assert!(pulled.docker().unwrap().force_pull_image && !is_noted);
        assert_eq!(chosen(&plain, &pulled, None), (pulled.clone(), true));
        let (reset, _) = chosen(&plain, &pulled, Some(Pull::Missing));
        assert_eq!(reset.container, plain.container);
        let other = app("b", false, json!([]));
        assert_eq!(chosen(&other, &pulled, None), (other, true));
    }

    #[test]
    fn new_service_is_named_unless_it_asks_the_registry() {
        let named = |policy, pull| choose(&mut [app("a", policy, json!([]))], &[], pull, true);
        assert_eq!(named(false, None), ["web"]);
        assert_eq!(named(false, Some(Pull::Missing)), ["web"]);
        assert!(named(true, None).is_empty() && named(false, Some(Pull::Always)).is_empty());
    }

    #[test]
    fn single_command_follows_the_choice_of_its_service() {
        let mut apps = [app("a", false, json!([]))];
        let (pulled, _) = chosen(&apps[0], &apps[0], Some(Pull::Always));
        choose(&mut apps, &[view(&pulled)], None, false);
        assert!(apps[0].docker().unwrap().force_pull_image);
    }

    #[test]
    fn pull_policy_replaces_only_services_without_data() {
        let web = app("a", true, json!([]));
        let (renewed, is_noted) = chosen(&web, &web, None);
        assert!(renewed != web && !is_noted);
        let data = json!([{"containerPath": "/data", "hostPath": "/srv", "mode": "RW"}]);
        let db = app("a", true, data);
        assert_eq!(chosen(&db, &db, None), (db.clone(), true));
        assert_ne!(chosen(&db, &db, Some(Pull::Always)).0, db);
        let pinned = app(&format!("a@sha256:{}", "0".repeat(64)), true, json!([]));
        assert_eq!(chosen(&pinned, &pinned, None), (pinned, false));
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
