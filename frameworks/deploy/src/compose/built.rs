//! Gives apps their built images. The config and each layer of an image are uploads, which the app fetches.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufWriter;

use anyhow::{Context as _, Result, bail};
use api::images::ImageFacts;
use client::ClusterClient;
use images::Digest;
use images::built::{Part, Saved, is_built};
use images::manifest::architecture_of;
use sdk::uploads::Content;
use services::app::{App, Flaws};
use services::compose::{Buildable, Project};
use small_code::Collect as _;
use types::{ARCH, Ability, Constraint, Platform, UploadDigest};

use super::builder::Builder;
use super::facts::{Facts, Site};
use super::logins::{Lookup, look_up};
use super::uploads::{Outgoing, missing, temporary_failed};

/// Label of an app with a built image: its [`Summary`] as JSON.
const BUILT: &str = "tepui.compose.built";

/// Which images a command builds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Building {
    /// All that have a `build`.
    All,
    /// Images that no registry can have, and those that the cluster runs as built images.
    #[default]
    Usual,
    /// Only those that no registry can have.
    Unpullable,
    /// Like `Usual`, unless the builder or the cluster has the image.
    Missing,
    /// None: the builder or the cluster must have them.
    Nothing,
}

impl Building {
    /// Returns the choice for an image that only dependencies of the named services use, and one of them with data.
    fn for_dependency(self) -> Building {
        match self {
            Building::All | Building::Unpullable => Building::Usual,
            Building::Usual | Building::Missing | Building::Nothing => self,
        }
    }

    /// Returns whether a service gets a built image, and not that of a registry. `is_deployed`: it has one now.
    fn replaces(self, image: &Buildable, is_deployed: bool) -> bool {
        match self {
            Building::All => true,
            Building::Unpullable => !image.may_be_pulled,
            Building::Usual | Building::Missing | Building::Nothing => {
                !image.may_be_pulled || is_deployed
            }
        }
    }
}

/// Data with which later commands use an image without the builder.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
struct Summary {
    tag: String,
    /// Value of the attribute [`ARCH`] of agents that can run it.
    processor: String,
    facts: ImageFacts,
}

/// A built image, as apps refer to it.
#[derive(Debug, Clone)]
struct Image {
    name: String,
    summary: Summary,
    /// The config, and then the layers from the lowest up.
    parts: Vec<(Part, UploadDigest)>,
}

impl Image {
    /// Returns the built image of an app. `None`: it has another one.
    fn of(app: &App) -> Option<Image> {
        let name = app.docker().map(|it| it.image.clone()).filter(|it| is_built(it))?;
        let uris = app.fetch.iter().filter_map(|it| UploadDigest::split(&it.uri));
        let parts = uris.filter_map(|(digest, file)| Some((Part::of_file(file)?, digest)));
        let summary = serde_json::from_str(app.labels.get(BUILT)?).ok()?;
        Some(Image { name, summary, parts: parts.collect() })
    }

    fn give_to(&self, app: &mut App) -> Result<()> {
        if let Some(docker) = app.container.as_mut().and_then(|it| it.docker.as_mut()) {
            (docker.image, docker.force_pull_image) = (self.name.clone(), false);
        }
        for (part, digest) in &self.parts {
            app.fetch_upload(digest.uri(&part.file()), false);
        }
        app.labels.insert(BUILT.to_owned(), serde_json::to_string(&self.summary)?);
        app.constraints.push(Constraint::requires(Ability::UploadedImages));
        app.constraints.push(format!("{ARCH}:LIKE:{}", self.summary.processor).parse()?);
        Ok(())
    }
}

/// Returns whether an app has another build of an image of `apps`.
pub(super) fn is_outdated(app: &App, apps: &[App]) -> bool {
    let mut new = apps.iter().filter_map(Image::of);
    Image::of(app).is_some_and(|old| {
        new.any(|new| new.summary.tag == old.summary.tag && new.name != old.name)
    })
}

/// Returns the processors of the agents, as their attribute names them. Earlier agents report none.
pub async fn processors(cluster: &ClusterClient) -> Result<BTreeSet<String>> {
    let agents = cluster.agents().await?;
    let platforms = agents.iter().filter_map(|agent| Platform::in_attributes(&agent.attributes));
    Ok(platforms.map(|platform| platform.arch).collect_set())
}

/// Builds images, and gives them to the apps that use them. `named`: the services on the command line.
pub(super) async fn complete(
    site: Site<'_>,
    facts: &mut Facts,
    building: Building,
    named: &[String],
) -> Result<()> {
    let Facts { project, state, .. } = &*facts;
    let mut earlier = Vec::from_iter(state.views.iter().filter_map(|view| Image::of(&view.app)));
    let named: Vec<String> = named.iter().map(|name| project.app_of(name)).collect();
    let is_spared = |tag: &str| {
        let mut users = facts
            .converted
            .apps
            .iter()
            .filter(|app| app.docker().is_some_and(|it| it.image == tag));
        !named.is_empty()
            && !users.clone().any(|app| named.iter().any(|id| id == app.id.as_str()))
            && users.any(|app| state.view(app.id.as_str()).is_some_and(|view| view.app.has_data()))
    };
    let (mut wanted, mut pulled): (Vec<_>, Vec<_>) =
        project.buildable().into_iter().partition(|image| {
            let building = if is_spared(&image.tag) { building.for_dependency() } else { building };
            building.replaces(image, earlier.iter().any(|it| it.summary.tag == image.tag))
        });
    let lookup = |image: &Buildable| Lookup {
        app: project.app_of(&image.service),
        image: image.tag.clone(),
        secret: None,
    };
    for (tag, answer) in look_up(site, facts, &Vec::from_iter(pulled.iter().map(lookup))).await {
        // Neither the registry nor an agent has the image.
        if answer.is_err_and(|problem| problem.is_final && problem.pulled.is_none()) {
            wanted.extend(pulled.extract_if(.., |image| image.tag == tag));
        }
    }
    for Buildable { service, tag, .. } in pulled.iter().filter(|_| building == Building::Usual) {
        site.here.note(&format!(
            "{service}: {tag} is pulled. `tepui compose up --build` builds it here"
        ));
    }
    if wanted.is_empty() {
        return Ok(());
    }
    let parts = earlier.iter().flat_map(|it| &it.parts).map(|(_, digest)| *digest);
    let lost = missing(site.cluster, &facts.role, &parts.collect::<Vec<_>>()).await?;
    earlier.retain(|image| image.parts.iter().all(|(_, digest)| !lost.contains(digest)));
    let earlier_with = |tag: &str| earlier.iter().find(|it| it.summary.tag == tag);
    let (builder, processors) = (Builder::find(), processors(site.cluster).await?);
    let stored = |tag: &str| builder.as_ref().ok()?.id_of(tag);
    let mut due = wanted.clone();
    if matches!(building, Building::Missing | Building::Nothing) {
        due.retain(|image| earlier_with(&image.tag).is_none() && stored(&image.tag).is_none());
    }
    match (due.first(), &builder) {
        (None, _) => {}
        (Some(Buildable { service, tag, .. }), _) if building == Building::Nothing => bail!(
            "neither this machine nor the cluster has the image {tag}: run `tepui compose build {service}`, or remove \
             --no-build"
        ),
        (Some(_), Ok(builder)) => {
            let builds = project.builds(&due).map_err(|flaw| Flaws(vec![flaw]))?;
            builder.build_all(site.here, project, &builds, &processors)?;
        }
        (Some(image), Err(error)) => match earlier_with(&image.tag) {
            Some(_) => bail!("{error}\n--no-build keeps the images that the cluster runs"),
            None => bail!("{error}"),
        },
    }
    let mut known: Vec<_> = earlier.iter().flat_map(|it| it.parts.clone()).collect();
    for wanted in &wanted {
        let id = stored(&wanted.tag).map(|id| format!("@sha256:{id}"));
        let same = earlier_with(&wanted.tag);
        let same = same.filter(|it| id.as_ref().is_none_or(|id| it.name.ends_with(id)));
        let image = match (same, &builder) {
            (Some(image), _) => image.clone(),
            (None, Ok(builder)) => export(
                builder,
                &facts.project,
                wanted,
                &processors,
                &mut known,
                &mut facts.uploads,
            )?,
            (None, Err(error)) => bail!("{error}"),
        };
        let uses = |app: &&mut App| app.docker().is_some_and(|it| it.image == wanted.tag);
        facts.converted.apps.iter_mut().filter(uses).try_for_each(|app| image.give_to(app))?;
        facts.images.insert(image.name, Ok(image.summary.facts));
    }
    Ok(())
}

/// Reads an image from the builder, and adds its parts to the uploads. `known`: parts that need not be compressed
/// again.
fn export(
    builder: &Builder,
    project: &Project,
    Buildable { service, tag, .. }: &Buildable,
    processors: &BTreeSet<String>,
    known: &mut Vec<(Part, UploadDigest)>,
    outgoing: &mut Outgoing,
) -> Result<Image> {
    let directory = tempfile::tempdir().with_context(temporary_failed)?;
    let archive = directory.path().join("image.tar");
    builder.save(tag, &archive)?;
    let saved = Saved::open(&archive);
    let saved = saved.with_context(|| format!("could not read {tag} from {}", builder.name()))?;
    let built_for = &saved.config.architecture;
    let mut all = processors.iter().map(String::as_str);
    let own = processors.is_empty().then_some(std::env::consts::ARCH);
    let Some(processor) = all.find(|it| architecture_of(it) == built_for.as_str()).or(own) else {
        bail!(
            "{tag} is built for {built_for}, which no agent has: run `tepui compose build {service}`"
        );
    };
    let repository = project.repository_of(service);
    let config = Content::of_bytes(&format!("image {repository}"), saved.bytes.clone());
    let mut parts = vec![(Part::Config(Digest::of(&saved.bytes)), outgoing.add(config))];
    for (index, digest) in saved.config.rootfs.diff_ids.iter().enumerate() {
        let part = Part::Layer(digest.clone());
        if let Some(found) = known.iter().find(|(known, _)| *known == part) {
            parts.push(found.clone());
            continue;
        }
        let name = format!("layer {} of {repository}", index + 1);
        let path = directory.path().join(index.to_string());
        let file = File::create_new(&path).with_context(temporary_failed)?;
        saved.write_layer(index, BufWriter::new(file)).with_context(temporary_failed)?;
        let content = Content::of_file(&path).with_context(|| format!("could not send {name}"))?;
        let found = (part, outgoing.add(content.named(&name)));
        known.push(found.clone());
        parts.push(found);
    }
    let facts = facts_of(&saved);
    let summary = Summary { tag: tag.clone(), processor: processor.to_owned(), facts };
    Ok(Image { name: saved.name(&repository), summary, parts })
}

fn facts_of(saved: &Saved) -> ImageFacts {
    let (mut facts, run) = (ImageFacts::default(), &saved.config.config);
    facts.lacks_health_check = run.health_line().is_none();
    facts.volumes = run.volumes.keys().cloned().collect();
    facts.user = Some(run.user.clone()).filter(|user| !user.is_empty());
    facts.ports = run.exposed_ports.keys().cloned().collect();
    facts
}
