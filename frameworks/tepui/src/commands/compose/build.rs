//! `tepui compose build`, and the builds of other commands.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, anyhow};
use images::manifest::architecture_of;
use services::app::Flaws;
use services::compose::{Build, Buildable, Project};
use types::Platform;
use types::small_code::Collect;

use super::builder::Builder;
use super::project::ProjectFlags;
use crate::client::Client as Master;
use crate::commands::services::ServicesFlag;
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, output};

/// Maximum time to find out the processors of the agents. A build also works without a cluster.
const ASK: Duration = Duration::from_secs(3);

/// Builds the images of services on this machine.
///
/// It uses $TEPUI_BUILDER, or the first of docker, podman and buildah that works. `up` builds too, and sends the images to
/// the cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose build
  tepui compose build --no-cache --pull web
  tepui compose build --build-arg=VERSION=2   # `up --no-build` runs the result
")]
pub(super) struct Args {
    /// Services whose images are built [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Argument for the Dockerfile, in place of that in the file. Repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    build_arg: Vec<String>,
    /// Repeat all steps, also those that have not changed
    #[arg(long)]
    no_cache: bool,
    /// Pull base images, even if the builder has them
    #[arg(long)]
    pull: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let mut project = flags.load()?;
    project.select(&args.services, true).map_err(|flaw| anyhow!(Flaws(vec![flaw])))?;
    let images = project.buildable();
    if images.is_empty() {
        output::note("nothing was built: no service has a `build`");
        return Ok(ExitCode::SUCCESS);
    }
    let mut builds = planned(&project, &images)?;
    for build in &mut builds {
        build.options.extend(args.build_arg.iter().map(|it| ("build-arg", it.clone())));
        build.no_cache |= args.no_cache;
        build.pulls |= args.pull;
    }
    let builder = Builder::find()?;
    commands::alone(async {
        let asked = async { processors(&Master::new(args.scheduler.master()).await?).await };
        let found = tokio::time::timeout(ASK, asked).await.ok().and_then(Result::ok);
        let processors = found.unwrap_or_else(|| {
            output::note("no cluster answers: building for the processor of this machine");
            BTreeSet::new()
        });
        build_all(&builder, &project, &builds, &processors)?;
        for image in &images {
            let Buildable { service, tag, .. } = image;
            output::line(&format!("{service}: built {tag}"))?;
            if image.may_be_pulled {
                output::note(&format!(
                    "`tepui compose up --build {service}` runs it in place of the image in the registry"
                ));
            }
        }
        if !args.build_arg.is_empty() {
            output::note(
                "`tepui compose up` builds again, with the `args` of the file: `up --no-build` runs this result",
            );
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the builds for these images.
///
/// # Errors
/// Fails if a `build` is invalid.
pub(super) fn planned(project: &Project, images: &[Buildable]) -> Result<Vec<Build>> {
    project.builds(images).map_err(|flaw| anyhow!(Flaws(vec![flaw])))
}

/// Returns the processors of the agents, as their attribute names them. Earlier agents report none.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn processors(master: &Master) -> Result<BTreeSet<String>> {
    let agents = master.agents().await?;
    let platforms = agents.iter().filter_map(|it| Platform::in_attributes(&it.attributes));
    Ok(platforms.map(|platform| platform.arch).collect_set())
}

/// Builds images for one of these processors: that of this machine if possible, since others need an emulator.
///
/// # Errors
/// Fails at the first build that fails.
pub(super) fn build_all(
    builder: &Builder,
    project: &Project,
    builds: &[Build],
    processors: &BTreeSet<String>,
) -> Result<()> {
    let own = std::env::consts::ARCH;
    let other = processors.first().filter(|_| !processors.contains(own));
    let architecture = architecture_of(other.map_or(own, String::as_str));
    for build in builds {
        output::note(&format!("building {} with {}", build.service, builder.name()));
        builder.build(build, architecture, &project.directory)?;
    }
    Ok(())
}
