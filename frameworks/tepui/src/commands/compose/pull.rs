//! `tepui compose pull`: chooses the newest images for the next `up`.

use std::process::ExitCode;

use anyhow::{Result, bail};
use deploy::compose;

use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag};
use crate::workstation::Here;
use crate::{commands, output};

/// Looks up the images that the tags of services refer to now. The next `up` starts them, also for services with
/// volumes.
///
/// Running services do not change. Agents download an image when they start it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose pull && tepui compose up
  tepui compose pull db
")]
pub(super) struct Args {
    /// Services whose images are looked up [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Include the services that they depend on
    #[arg(long)]
    include_deps: bool,
    /// Leave out images that the project builds
    #[arg(long)]
    ignore_buildable: bool,
    /// Exit with 0 even if an image cannot be looked up
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Print only errors
    #[arg(long, short)]
    quiet: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let project = flags.select(&args.services, !args.include_deps)?;
    // A service can use the image that another one builds.
    let built = project.buildable();
    let chosen = project.services().filter_map(|(name, service)| {
        let image = service.get("image")?.as_str()?;
        let is_buildable = built.iter().any(|it| it.tag == image);
        (!is_buildable || !args.ignore_buildable).then_some((name, image, is_buildable))
    });
    let chosen: Vec<_> = chosen.collect();
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let views = compose::views(&client, &project, &[]).await?;
        let images = Vec::from_iter(chosen.iter().map(|(name, image, _)| (name.as_str(), *image)));
        let images = Box::pin(compose::pull(&client, &Here, &project, &images)).await?;
        let mut failed = Vec::new();
        for (name, image, is_buildable) in &chosen {
            let id = project.app_of(name);
            let view = views.iter().find(|it| it.app.id.as_str() == id);
            let why = match images.get(*image) {
                Some(Ok(facts)) => {
                    let runs = view.and_then(|it| it.app.pinned_digest());
                    let is_new = runs.is_some_and(|it| it != facts.digest);
                    let next = if is_new { ", new: `tepui compose up` starts it" } else { "" };
                    if !args.quiet {
                        output::line(&format!("{name}: {image} is {}{next}", facts.digest))?;
                    }
                    continue;
                }
                Some(Err(problem)) => &problem.text,
                None => "you may not run services in the role of the scheduler",
            };
            output::note(&format!("warning: {name}: could not look up {image}: {why}"));
            failed.extend((!is_buildable).then_some(name.as_str()));
        }
        if !failed.is_empty() && !args.ignore_pull_failures {
            bail!(
                "could not look up the images of {}: they keep their present ones",
                failed.join(", ")
            );
        }
        Ok(ExitCode::SUCCESS)
    })
}
