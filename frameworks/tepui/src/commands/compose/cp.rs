//! `tepui compose cp`: copies files to and from the instances of a service.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use api::master::GetVolumes;
use deploy::compose::{RunOptions, edited_mounts};
use services::app::App;
use services::compose::Project;
use services::path::PathId;
use types::TaskState;

use super::deployed;
use super::project::ProjectFlags;
use super::run::{execute, waiting};
use crate::client::Client;
use crate::commands::kill::{find_all, is_called};
use crate::commands::services::ServicesFlag;
use crate::commands::{self, cp};
use crate::copying::copy_here;
use crate::output;
use crate::run::attachments::Attachments;
use crate::workstation::Here;

/// Copies files and directories to all instances of a service, or from its newest one.
///
/// The volumes of a service without a running instance are read by a new container, which needs /bin/sh.
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(after_help = "\
Examples:
  tepui compose cp db:/backup.sql .
  tepui compose cp settings.json web:/etc/app/
")]
pub(super) struct Args {
    #[command(flatten)]
    cp: cp::Args,
}

pub(super) fn run(flags: &ProjectFlags, args: Args) -> Result<ExitCode> {
    let project = flags.load_or_name()?;
    // Unlike in Docker, relative paths begin at the sandbox. Existing scripts rely on that, so this only warns.
    if let Some((service, path)) = args.cp.path_in_sandbox() {
        let path = path.display();
        output::note(&format!(
            "warning: {service}:{path} is in the sandbox of the instance, which its successor does not get. For the \
             root of the container, as in Docker, write {service}:/{path}"
        ));
    }
    let task = |service: &str| {
        let app: PathId = project.app_of(service).parse().ok()?;
        Some(app.reversed("."))
    };
    let framework = commands::alone(deployed::framework_of_tasks(args.cp.scope(), &project))?;
    let download = args.cp.download().filter(|(service, from, _)| {
        targets(&project, service).any(|target| overlap(target, from))
    });
    let cp = args.cp.with_tasks(task).in_framework(framework.clone());
    let Some((service, from, to)) = download else { return cp::copy(&cp, cp::Targets::All) };
    let (master, name) = (cp.scope().0, task(&service).unwrap_or_default());
    let source =
        Source { scheduler: ServicesFlag::of(master), project: &project, service, path: from };
    let (is_running, edited) = commands::alone(async {
        let client = Client::new(master).await?;
        let tasks = find_all(&client, framework.as_deref(), false).await?;
        let is_running = tasks
            .iter()
            .any(|one| one.task.state == TaskState::Running && is_called(&one.task, &name));
        Ok((is_running, Box::pin(source.edited_mounts(&client, is_running)).await))
    })?;
    let edited = edited.unwrap_or_else(|error| {
        output::note(&format!(
            "warning: could not check for files in the volumes of edited directories: {error:#}"
        ));
        Vec::new()
    });
    let is_mounted =
        targets(&project, &source.service).any(|target| source.path.starts_with(target));
    let fetch = |to: PathBuf| match is_mounted && !is_running {
        true => source.read_new_container(to, false),
        false => cp::copy(&cp.with_destination(to), cp::Targets::All),
    };
    if edited.is_empty() { fetch(to) } else { source.merge(&edited, fetch, &to) }
}

/// Returns the paths at which a service mounts named volumes and directories.
fn targets<'a>(project: &'a Project, service: &str) -> impl Iterator<Item = &'a Path> + use<'a> {
    let definition = project.services().find(|(name, _)| *name == service);
    let mounts = definition.and_then(|(_, definition)| definition["volumes"].as_array());
    let named = mounts.into_iter().flatten().filter(|mount| mount["source"].is_string());
    named.filter_map(|mount| mount["target"].as_str()).map(Path::new)
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// A path of a service that is copied to this machine.
struct Source<'a> {
    scheduler: ServicesFlag,
    project: &'a Project,
    service: String,
    path: PathBuf,
}

impl Source<'_> {
    /// Returns the mounts of edited directories that contain the path, or are inside it.
    async fn edited_mounts(&self, master: &Client, is_running: bool) -> Result<Vec<PathBuf>> {
        // Projects without volumes of directories need no scheduler.
        let volumes = master.ask(GetVolumes { version: None }).await?.volumes;
        if !volumes.iter().any(|volume| self.project.is_volume_of_path(volume.name())) {
            return Ok(Vec::new());
        }
        let scheduler = commands::services::Client::new(&self.scheduler).await?;
        let mut edited =
            edited_mounts(&scheduler, &Here, self.project, &self.service, is_running).await?;
        let around =
            targets(self.project, &self.service).filter(|it| self.path.starts_with(it)).max();
        edited.retain(|target| Some(&**target) == around || target.starts_with(&self.path));
        Ok(edited)
    }

    /// Copies from a new container of the service.
    fn read_new_container(&self, to: PathBuf, ignores_edits: bool) -> Result<ExitCode> {
        let mut options = RunOptions::default();
        options.service.clone_from(&self.service);
        (options.no_deps, options.ignores_edits) = (true, ignores_edits);
        let attachments =
            Attachments { download: Some((self.path.clone(), to)), ..Attachments::default() };
        let describe = |app: &App| Ok(waiting(&self.service, app));
        commands::alone(Box::pin(execute(
            &self.scheduler,
            self.project,
            &options,
            &attachments,
            &describe,
        )))
    }

    /// Copies the files in the volumes of `edited` directories, and over them those that `fetch` gets from the service.
    /// They are merged in a temporary directory, because `to` may be the directory with the user's edits.
    fn merge(
        &self,
        edited: &[PathBuf],
        fetch: impl FnOnce(PathBuf) -> Result<ExitCode>,
        to: &Path,
    ) -> Result<ExitCode> {
        for target in edited {
            output::note(&format!(
                "warning: {} has your edited files, so the files that services wrote earlier are added from its \
                 volume. If a file is in both, you get yours: to get the other, deploy the mount with `x-tepui: keep`",
                target.display()
            ));
        }
        let private = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let private = private.context("could not create a temporary directory")?;
        let staging = tempfile::tempdir_in(&private)?; // a new destination can get its mode
        let merged = staging.path().join(archives::name_of(&self.path));
        let check = |code: ExitCode| {
            (code == ExitCode::SUCCESS).then_some(()).context("the container has failed")
        };
        let written = self.read_new_container(staging.path().into(), true).and_then(check);
        let written = written.context("could not read the path in the volume");
        let current = fetch(staging.path().into()).and_then(check);
        let current = current.context("could not read the path in your edited files");
        // A path inside a mount may exist in only one of the two.
        let needs_both = edited.iter().any(|target| target.starts_with(&self.path));
        match (written, current) {
            (Ok(()), Ok(())) => copy_here(&merged, to)?,
            (Ok(()), Err(error)) | (Err(error), Ok(())) if !needs_both => {
                output::note(&format!("warning: {error:#}"));
                copy_here(&merged, to)?;
            }
            (Err(error), Ok(())) => copy_here(&merged, to).and(Err(error))?,
            (Err(error), Err(_)) | (Ok(()), Err(error)) => return Err(error),
        }
        Ok(ExitCode::SUCCESS)
    }
}
