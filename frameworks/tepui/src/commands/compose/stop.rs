//! `tepui compose stop` and `start`: end the instances of services for a while.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use services::compose::SERVICE;
use services::path::PathId;
use services::protocol::Scale;
use services::view::AppView;

use super::down::wait_for;
use super::project::ProjectFlags;
use super::users::RunAsFlag;
use super::{deployed, images, up};
use crate::commands::services::{Client, ServicesFlag};
use crate::{commands, output};

/// Ends the instances of services, and waits for that. `tepui compose start` starts them again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose stop web
  tepui compose stop                  # all services of the project
")]
pub(super) struct StopArgs {
    /// Services to end [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

/// Starts services that `tepui compose stop` has ended, as the file describes them.
#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    /// Services to start [default: all that were ended]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn stop(flags: &ProjectFlags, args: &StopArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let (project, chosen) = flags.paths(&args.services)?;
        let mut views = deployed::views(&client, &project, &chosen).await?;
        // Complete services would run again when the project starts.
        views.retain(|view| view.app.instances > view.complete);
        if views.is_empty() {
            output::note("no service is running");
        }
        images::confirm_losses(&client, &args.scheduler, &project, &views).await?;
        let print = |view: &AppView| output::line(&format!("{} has ended", name(view)));
        end(&client, views, print).await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Ends the instances of services. A service ends before those that it depends on, because it may need them until then. Calls
/// `ended` for each service that has ended.
///
/// # Errors
/// Fails if the scheduler does not answer or refuses, or `ended` fails.
pub(super) async fn end(
    client: &Client,
    mut views: Vec<AppView>,
    ended: impl Fn(&AppView) -> Result<()>,
) -> Result<()> {
    while !views.is_empty() {
        let (now, later) = not_needed(views);
        let mut deployments = Vec::new();
        for view in &now {
            let scale = Scale { app: view.app.id.clone(), instances: 0, force: true };
            deployments.push(client.ask(scale).await?.id);
        }
        for (view, id) in now.iter().zip(deployments) {
            wait_for(client, id).await?;
            ended(view)?;
        }
        views = later;
    }
    Ok(())
}

/// Separates the services on which no other one depends from the rest.
fn not_needed(views: Vec<AppView>) -> (Vec<AppView>, Vec<AppView>) {
    let needs = views.iter().flat_map(|view| &view.app.dependencies);
    let needs: BTreeSet<PathId> = needs.cloned().collect();
    let is_needed = |view: &AppView| needs.contains(&view.app.id);
    let (needed, others): (Vec<_>, Vec<_>) = views.into_iter().partition(is_needed);
    match others.is_empty() {
        true => (needed, others),
        false => (others, needed),
    }
}

pub(super) fn start(flags: &ProjectFlags, args: &StartArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let (project, chosen) = flags.paths(&args.services)?;
        let mut views = deployed::views(&client, &project, &chosen).await?;
        views.retain(|view| view.app.instances == 0);
        if views.is_empty() {
            output::note("no service was ended: `tepui compose up` starts those that do not exist");
            return Ok(ExitCode::SUCCESS);
        }
        let services = views.iter().map(name).collect();
        up::up_services(&client, flags, services, (&args.scheduler, &RunAsFlag::default())).await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the name of a service in the file.
pub(super) fn name(view: &AppView) -> String {
    let name = view.app.labels.get(SERVICE).cloned();
    name.unwrap_or_else(|| view.app.id.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use services::app::read_app;
    use services::version::Version;

    use super::*;

    #[test]
    fn services_end_before_those_that_they_need() {
        let view = |(id, needs): (&str, &[&str])| {
            let app = json!({"id": id, "cmd": "x", "dependencies": needs});
            AppView {
                app: read_app(app, &PathId::root()).unwrap(),
                version: Version(1),
                config: Version(1),
                scaled: Version(1),
                deployment: None,
                tasks: Vec::new(),
                complete: 0,
                failure: None,
                waits: Vec::new(),
                reasons: Vec::new(),
                published: Vec::new(),
            }
        };
        let all: [(&str, &[&str]); 4] = [
            ("/db", &[]),
            ("/web", &["/db", "/cache"]),
            ("/cache", &["/db"]),
            ("/mail", &["/other"]),
        ];
        let (mut left, mut order) = (all.map(view).to_vec(), Vec::new());
        while !left.is_empty() {
            let (now, later) = not_needed(left);
            order.push(now.iter().map(|it| it.app.id.to_string()).collect::<String>());
            left = later;
        }
        assert_eq!(order, ["/web/mail", "/cache", "/db"]);
    }
}
