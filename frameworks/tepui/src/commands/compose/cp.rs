//! `tepui compose cp`: copies files to and from the instances of a service.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use deploy::compose::RunOptions;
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
use crate::run::attachments::Attachments;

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
        crate::output::note(&format!(
            "warning: {service}:{path} is in the sandbox of the instance, which its successor does not get. For the \
             root of the container, as in Docker, write {service}:/{path}"
        ));
    }
    let task = |service: &str| {
        let app: PathId = project.app_of(service).parse().ok()?;
        Some(app.reversed("."))
    };
    let framework = commands::alone(deployed::framework_of_tasks(args.cp.scope(), &project))?;
    if let Some((service, from, to)) = args.cp.download()
        && is_mounted(&project, &service, &from)
        && let Some(name) = task(&service)
    {
        let (master, _) = args.cp.scope();
        let tasks = commands::alone(async {
            find_all(&Client::new(master).await?, framework.as_deref(), false).await
        })?;
        if !tasks
            .iter()
            .any(|one| one.task.state == TaskState::Running && is_called(&one.task, &name))
        {
            return download(&ServicesFlag::of(master), &project, service, from, to);
        }
    }
    cp::copy(&args.cp.with_tasks(task).in_framework(framework), cp::Targets::All)
}

/// Returns whether a path of a service is in a named volume or a mounted directory.
fn is_mounted(project: &Project, service: &str, path: &Path) -> bool {
    let definition = project.services().find(|(name, _)| *name == service);
    let mounts = definition.and_then(|(_, definition)| definition["volumes"].as_array());
    let named = mounts.into_iter().flatten().filter(|mount| mount["source"].is_string());
    named.filter_map(|mount| mount["target"].as_str()).any(|target| path.starts_with(target))
}

/// Copies from a new container of a service.
fn download(
    flag: &ServicesFlag,
    project: &Project,
    service: String,
    from: PathBuf,
    to: PathBuf,
) -> Result<ExitCode> {
    let mut options = RunOptions::default();
    (options.service, options.no_deps) = (service, true);
    let attachments = Attachments { download: Some((from, to)), ..Attachments::default() };
    let describe = |app: &App| Ok(waiting(&options.service, app));
    commands::alone(Box::pin(execute(flag, project, &options, &attachments, &describe)))
}
