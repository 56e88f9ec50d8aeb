//! Looks up the images of services, with the user's login if the agents cannot get an image without it.
//!
//! A login is only sent if it is needed. It then becomes a secret of the project, which later changes keep while it
//! works. So a colleague with another login, or with none, replaces no instance.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{env, fs};

use anyhow::{Error, Result};
use api::master::RemoveSecret;
use images::{Credentials, Reference};
use serde_json::{Value, json};
use services::app::{App, PullConfig, SecretSource};
use services::compose::{Project, StoredFile};
use services::protocol::{Deploy, Rehearse};
use services::request::{Inspected, Pull, Request};
use services::scheduler::Impossibles;
use services::view::AppView;

use super::facts::{Facts, Site};
use super::secrets;
use super::state::{self, State};
use crate::uploading::store_secret;
use crate::{Scheduler, Workstation};

/// Name of a login among the secrets of an app, and among the files of a project.
const LOGIN: &str = "registry-login";

/// The image of a service.
#[derive(Debug, Clone)]
pub(super) struct Lookup {
    pub(super) app: String,
    pub(super) image: String,
    /// Secret with the login. `None`: agents use their own.
    pub(super) secret: Option<String>,
}

impl Lookup {
    /// Uses the login of a deployed app with the same image, or of the same app with the same registry.
    fn new(app: String, image: &str, views: &[AppView]) -> Lookup {
        let login = |view: &AppView| {
            let docker = view.app.docker()?;
            let is_same = view.app.id.as_str() == app && registry(&docker.image) == registry(image);
            let login = docker.pull_config.as_ref().filter(|_| is_same || docker.image == image)?;
            Some((is_same, view.app.secrets.get(&login.secret)?.source.clone()))
        };
        let secret = views.iter().filter_map(login).max().map(|(_, secret)| secret);
        Lookup { app, image: image.to_owned(), secret }
    }
}

/// Returns the registry of an image. `None`: it is an archive, or was built.
fn registry(image: &str) -> Option<String> {
    let reference = image.parse::<Reference>().ok().filter(|_| !images::built::is_built(image))?;
    Some(reference.registry.unwrap_or_else(|| "docker.io".to_owned()))
}

/// Returns the request that looks up images, and changes no app.
fn request(facts: &Facts, lookups: &[Lookup]) -> Request {
    let app = |Lookup { app, image, secret }: &Lookup| {
        let container = json!({"type": "MESOS", "docker": {"image": image}});
        let mut app = json!({"id": app, "cpus": 0.01, "mem": 32, "user": facts.submitter, "container": container});
        if let Some(secret) = secret {
            app["secrets"] = json!({LOGIN: {"source": secret}});
            app["container"]["docker"]["pullConfig"] = json!({"secret": LOGIN});
        }
        app
    };
    let mut request = Request::new(
        Value::from_iter(lookups.iter().map(app)).to_string(),
        false,
        Impossibles::Wait,
    );
    (request.project, request.pull) = (Some(facts.project.name.clone()), Some(Pull::Always));
    request.only_pull = true;
    request
}

/// Returns the answers of the agents by the names of the images. Empty after a failure, which the next request reports.
pub(super) async fn look_up(
    site: Site<'_>,
    facts: &Facts,
    lookups: &[Lookup],
) -> BTreeMap<String, Inspected> {
    let Some(scheduler) = site.scheduler.filter(|_| !lookups.is_empty()) else {
        return BTreeMap::new();
    };
    scheduler.ask(Rehearse { request: request(facts, lookups) }).await.unwrap_or_default().images
}

/// Returns the contents of the files in which `docker login` and `podman login` store logins.
fn configurations() -> Vec<String> {
    let path = |variable| env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from);
    let docker = path("DOCKER_CONFIG").or_else(|| Some(path("HOME")?.join(".docker")));
    let podman = path("REGISTRY_AUTH_FILE")
        .or_else(|| Some(path("XDG_RUNTIME_DIR")?.join("containers/auth.json")));
    let files = [docker.map(|directory| directory.join("config.json")), podman];
    files.into_iter().filter_map(|file| fs::read_to_string(file?).ok()).collect()
}

/// Looks up an image with the user's login, and returns that login if it works.
async fn try_login(
    site: Site<'_>,
    facts: &mut Facts,
    lookup: &Lookup,
    files: &[String],
) -> Result<Option<StoredFile>> {
    let Some(registry) = registry(&lookup.image) else { return Ok(None) };
    let read = |text: &String| {
        let credentials =
            Credentials::read(text)?.with_programs(env::var("PATH").unwrap_or_default());
        let variables = env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        credentials.with_environment(variables).export(&registry)
    };
    let Some(login) = files.iter().find_map(|text| read(text).transpose()).transpose()? else {
        return Ok(None);
    };
    site.here.note(&format!(
        "agents cannot get {}: sending your login for {registry} as a secret",
        lookup.image
    ));
    let file =
        |name| StoredFile::new(&facts.role, &facts.project.name, name, login.clone().into_bytes());
    // The trial has a secret of its own, so that a refusal or a dry run leaves none.
    let (trial, login) = (file("login-trial"), file(LOGIN));
    store_secret(site.cluster, &trial.name, &trial.content).await?;
    let answers =
        look_up(site, facts, &[Lookup { secret: Some(trial.name.clone()), ..lookup.clone() }])
            .await;
    site.cluster.ask(RemoveSecret { name: trial.name }).await?.map_err(Error::msg)?;
    let works = answers.get(&lookup.image).is_some_and(Result::is_ok);
    facts.images.extend(answers);
    Ok(works.then_some(login))
}

/// Gives the user's logins to the lookups that need them, and adds these secrets and the found images to the facts.
async fn log_in(site: Site<'_>, facts: &mut Facts, lookups: &mut [Lookup]) {
    let files = if lookups.is_empty() { Vec::new() } else { configurations() };
    if files.is_empty() {
        return;
    }
    for (image, answer) in look_up(site, facts, lookups).await {
        let Err(problem) = &answer else {
            facts.images.insert(image, answer);
            continue;
        };
        let Some(denied) = lookups.iter().find(|lookup| problem.is_final && lookup.image == image)
        else {
            continue;
        };
        match try_login(site, facts, denied, &files).await {
            Ok(Some(login)) => {
                let users = lookups.iter_mut().filter(|lookup| lookup.image == image);
                users.for_each(|lookup| lookup.secret = Some(login.name.clone()));
                facts.converted.files.push(login);
            }
            Ok(None) => {}
            Err(error) => {
                site.here.note(&format!("warning: could not use your login for {image}: {error:#}"))
            }
        }
    }
}

/// Gives apps the logins for their images. `keeps_images`: an image that a service runs is not looked up.
pub(super) async fn complete(site: Site<'_>, facts: &mut Facts, keeps_images: bool) {
    let state = &facts.state;
    let lookup = |app: &App| {
        let image = &app.docker().filter(|docker| registry(&docker.image).is_some())?.image;
        Some(Lookup::new(app.id.to_string(), image, &state.views))
    };
    let is_kept = |lookup: &Lookup| {
        let deployed = state.view(&lookup.app).and_then(|view| view.app.docker());
        keeps_images && deployed.is_some_and(|docker| docker.image == lookup.image)
    };
    let (kept, mut open): (Vec<_>, Vec<_>) =
        facts.converted.apps.iter().filter_map(lookup).partition(is_kept);
    log_in(site, facts, &mut open).await;
    for Lookup { app: id, secret, .. } in kept.into_iter().chain(open) {
        let app = facts.converted.apps.iter_mut().find(|app| app.id.as_str() == id);
        if let Some((app, source)) = app.zip(secret)
            && let Some(docker) =
                app.container.as_mut().and_then(|container| container.docker.as_mut())
        {
            docker.pull_config = Some(PullConfig { secret: LOGIN.to_owned() });
            app.secrets.insert(LOGIN.to_owned(), SecretSource { source });
        }
    }
}

/// Stores the digests that images have now, for the next `up`, and returns the answers of the agents. `images`: the
/// name of each service, and its image.
pub async fn pull(
    scheduler: &Scheduler,
    here: &dyn Workstation,
    project: &Project,
    images: &[(&str, &str)],
) -> Result<BTreeMap<String, Inspected>> {
    let site = Site { cluster: &scheduler.cluster().await?, scheduler: Some(scheduler), here };
    let mut facts = Facts {
        project: project.clone(),
        submitter: scheduler.submitter().await,
        ..Facts::default()
    };
    facts.role = state::role(scheduler, site.cluster).await?;
    let views = State::read(scheduler, project).await?.views;
    let lookup =
        |(service, image): &(&str, &str)| Lookup::new(project.app_of(service), image, &views);
    let mut lookups = Vec::from_iter(images.iter().map(lookup));
    Box::pin(log_in(site, &mut facts, &mut lookups)).await;
    secrets::store(site.cluster, &facts.converted.files).await?;
    let mut request = request(&facts, &lookups);
    request.images = facts.images;
    Ok(scheduler.ask(Deploy { request }).await?.images)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::views;
    use super::*;

    #[test]
    fn deployed_login_is_kept_for_its_image_and_its_registry() {
        let mut views = views(json!({"web": {}}));
        let app = &mut views[0].app;
        let docker = app.container.as_mut().unwrap().docker.as_mut().unwrap();
        docker.image = "team.example/web:1".to_owned();
        docker.pull_config = Some(PullConfig { secret: LOGIN.to_owned() });
        app.secrets.insert(LOGIN.to_owned(), SecretSource { source: "shop/login".to_owned() });
        for (app, image, is_kept) in [
            ("/shop/web", "team.example/web:2", true),
            ("/shop/worker", "team.example/web:1", true),
            ("/shop/web", "nginx", false),
            ("/shop/db", "team.example/db", false),
        ] {
            let secret = Lookup::new(app.to_owned(), image, &views).secret;
            assert_eq!(secret.as_deref(), is_kept.then_some("shop/login"), "{app} {image}");
        }
    }
}
