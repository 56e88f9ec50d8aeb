//! `tepui compose cp`: copies files to and from the instances of a service.

use std::process::ExitCode;

use anyhow::Result;
use services::path::PathId;

use super::deployed;
use super::project::ProjectFlags;
use crate::commands::{self, cp};

/// Copies files and directories to all instances of a service, or from its newest one.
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
            "warning: {service}:{path} is in the sandbox of the instance, which its successor does not get. For the root of the \
             container, as in Docker, write {service}:/{path}"
        ));
    }
    let task = |service: &str| {
        let app: PathId = project.app_of(service).parse().ok()?;
        Some(app.reversed("."))
    };
    let framework = commands::alone(deployed::framework_of_tasks(args.cp.scope(), &project))?;
    cp::copy(&args.cp.with_tasks(task).in_framework(framework), cp::Targets::All)
}
