//! `tepui compose up`: starts or updates the services of a project, and waits until they are ready.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Result, bail};
use deploy::compose::{self, Building, Started, UpOptions};
use services::request::{Existing, Pull};

use super::flags::{RunAsFlag, TimeoutFlag, WaitFlags};
use super::project::ProjectFlags;
use crate::commands::services::{ChangeFlags, Client, ServicesFlag, finish_apps, print_preview};
use crate::workstation::Here;
use crate::{commands, exit, output};

/// Starts or updates the services, and waits until they are ready or complete.
///
/// Services that the file no longer contains keep running, unless --remove-orphans is set.
#[derive(Debug, clap::Args)]
// In Docker, -V renews volumes. It must not print the version and report success.
#[command(disable_version_flag = true)]
#[command(after_help = "\
Examples:
  tepui compose up
  tepui compose up -d                 # returns at once
  tepui compose up web                # and the services that it depends on
  tepui compose up --scale=worker=5
  tepui compose up --pull=always db   # a new image under the same tag, also for a service with volumes
  tepui compose up --dry-run          # what would change, field by field
")]
pub(super) struct Args {
    /// Services to start, with those that they depend on [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Return without waiting for the services
    #[arg(long, short)]
    detach: bool,
    /// Number of instances of a service, in place of that in the file. Repeatable
    #[arg(long, value_name = "SERVICE=COUNT", value_parser = super::scale::parse)]
    scale: Vec<(String, u32)>,
    /// Start only the named services
    #[arg(long, requires = "chosen")]
    no_deps: bool,
    /// Replace all instances, also of services that have not changed
    #[arg(long)]
    force_recreate: bool,
    /// Do not apply changes of the file to services that exist
    #[arg(long, conflicts_with = "force_recreate")]
    no_recreate: bool,
    /// When services get the images that their tags refer to now [default: those without volumes, and those with
    /// `pull_policy: always`]
    #[arg(long, value_name = "WHEN")]
    pull: Option<When>,
    #[command(flatten)]
    timeout: TimeoutFlag,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    run_as: RunAsFlag,
    /// Change the user of services, although the files in their volumes belong to the former one
    #[arg(long)]
    force: bool,
    /// Create new volumes although others with data would no longer be used. That data is kept
    #[arg(long)]
    new_volumes: bool,
    /// End services that the file no longer contains
    #[arg(long)]
    remove_orphans: bool,
    /// Refuse a file with keys that have no effect here, or with other warnings
    #[arg(long)]
    strict: bool,
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    /// Print the changes as JSON
    #[arg(long, requires = "dry_run")]
    json: bool,
    /// Also build the images of services that have an `image`, instead of pulling them
    #[arg(long)]
    build: bool,
    /// Build nothing: use the images that this machine has built, or else those that the cluster runs
    #[arg(long, conflicts_with = "build")]
    no_build: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

/// When services get the images that their tags refer to now.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum When {
    /// Now, also services with volumes, unless they are only dependencies of the named ones
    Always,
    /// Only services that have never had an image of this name
    #[value(alias = "never")]
    Missing,
    /// As without this option
    Policy,
}

impl Args {
    fn options(&self) -> UpOptions {
        let mut options = UpOptions::default();
        options.services = self.services.clone();
        options.no_deps = self.no_deps;
        options.scale = self.scale.clone();
        options.existing = match (self.force_recreate, self.no_recreate) {
            (true, _) => Existing::Recreated,
            (_, true) => Existing::Kept,
            _ => Existing::Updated,
        };
        options.pull = self.pull.map(|when| match when {
            When::Always => Pull::Always,
            When::Missing => Pull::Missing,
            When::Policy => Pull::Newer,
        });
        options.building = match (self.build, self.no_build) {
            (true, _) => Building::All,
            (_, true) => Building::Nothing,
            _ => Building::Usual,
        };
        options.user = self.run_as.choice();
        options.timeout = self.timeout.timeout;
        options.force = self.force;
        options.new_volumes = self.new_volumes;
        options.remove_orphans = self.remove_orphans;
        options.strict = self.strict;
        options.dry_run = self.dry_run;
        options
    }
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let result = commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let Started { preview, deploying, .. } =
            compose::up(&client, &Here, &flags.load()?, &args.options()).await?;
        let Some(started) = deploying else { return print_preview(&preview, args.json) };
        if args.detach && !args.waiting.wait {
            output::line(&format!("{}: deployment {}", started.group, started.last.id))?;
            return Ok(ExitCode::SUCCESS);
        }
        compose::wait(&client, &Here, &started, args.waiting.options()).await?;
        compose::warn_about_instances(&client, &Here, &started).await?;
        if output::is_terminal() {
            output::note(
                "`tepui compose logs -f` follows the output, and `tepui compose down` ends the services",
            );
        }
        Ok(ExitCode::SUCCESS)
    });
    if args.dry_run { exit::of_comparison(result) } else { result }
}

/// Applies a Compose file for `tepui services apply`.
///
/// # Errors
/// Fails if the file is invalid, or the cluster does not answer or refuses.
pub(in crate::commands) fn apply(
    files: &[PathBuf],
    change: &ChangeFlags,
    dry_run: bool,
    remove_orphans: bool,
) -> Result<ExitCode> {
    if files.iter().any(|file| file == Path::new("-")) {
        bail!("this is a Compose file: use `tepui compose -f - up`");
    }
    let mut options = UpOptions::default();
    (options.dry_run, options.force, options.remove_orphans) =
        (dry_run, change.force, remove_orphans);
    let result = commands::alone(async {
        let client = Client::new(&change.services).await?;
        let project = ProjectFlags::of_files(files).load()?;
        let Started { preview, deploying, .. } =
            compose::up(&client, &Here, &project, &options).await?;
        let Some(started) = deploying else { return print_preview(&preview, change.json) };
        finish_apps(&client, started.last, started.ids(), change).await
    });
    if dry_run { exit::of_comparison(result) } else { result }
}
