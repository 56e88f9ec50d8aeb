//! `tepui compose build`: builds the images of services.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use deploy::compose::{Builder, processors};
use services::app::Flaws;
use services::compose::Buildable;

use super::project::ProjectFlags;
use crate::client::Client as Master;
use crate::commands::services::ServicesFlag;
use crate::schedulers::SchedulerFlag as _;
use crate::workstation::Here;
use crate::{commands, output};

/// Maximum time to find out the processors of the agents. A build also works without a cluster.
const ASK: Duration = Duration::from_secs(3);

/// Builds the images of services on this machine.
///
/// It uses $TEPUI_BUILDER, or the first of docker, podman and buildah that works. `up` builds too, and sends the images
/// to the cluster.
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
    let project = flags.select(&args.services, true)?;
    let images = project.buildable();
    if images.is_empty() {
        output::note("nothing was built: no service has a `build`");
        return Ok(ExitCode::SUCCESS);
    }
    let mut builds = project.builds(&images).map_err(|flaw| Flaws(vec![flaw]))?;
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
        builder.build_all(&Here, &project, &builds, &processors)?;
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
