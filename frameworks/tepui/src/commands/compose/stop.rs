//! `tepui compose stop` and `start`: end the instances of services for a while.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use services::compose::SERVICE;
use services::path::PathId;
use services::protocol::{Resume, Scale, SetStopTimeout};
use services::view::AppView;
use types::small_code::Collect;

use super::down::wait_for;
use super::project::ProjectFlags;
use super::waiting::{Deploying, WaitFlags, seconds, wait};
use super::{deployed, images};
use crate::commands::services::{Client, ServicesFlag};
use crate::{commands, output};

/// The option for the time that instances get to exit.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct TimeoutFlag {
    /// Time between SIGTERM and SIGKILL for the instances that end [default: their `stop_grace_period`]
    #[arg(long, short, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
}

impl TimeoutFlag {
    /// Sets the time for the instances of services that are about to end.
    ///
    /// # Errors
    /// Fails if the scheduler does not answer or refuses.
    pub(super) async fn set(&self, client: &Client, views: &[AppView]) -> Result<()> {
        if let Some(timeout) = self.timeout {
            let apps = views.iter().map(|it| it.app.id.clone()).collect();
            client.ask(SetStopTimeout { apps, timeout }).await?;
        }
        Ok(())
    }
}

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
    timeout: TimeoutFlag,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

/// Starts services that `tepui compose stop` has ended, as they were, and waits until they are ready.
///
/// Changes of the file are not applied: `tepui compose up` does that.
#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    /// Services to start [default: all that were ended]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn stop(flags: &ProjectFlags, args: &StopArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let (project, chosen) = flags.paths(&args.services)?;
        let all = deployed::views(&client, &project, &chosen).await?;
        let views = running(&all);
        if views.is_empty() {
            output::note("no service is running");
        }
        images::confirm_losses(&client, &args.scheduler, &project, &views).await?;
        args.timeout.set(&client, &views).await?;
        let print = |view: &AppView| output::line(&format!("{} has ended", name(view)));
        end(&client, all, print).await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the services that have instances to end. Complete ones are left: they would run again when the project starts.
pub(super) fn running(views: &[AppView]) -> Vec<AppView> {
    views.iter().filter(|view| view.app.instances > view.complete).cloned().collect()
}

/// Ends the instances of the [`running`] services. A service ends before those that it depends on, also through a complete one,
/// because it may need them until then. Calls `ended` for each service that has ended.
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
        let (now, mut deployments) = (running(&now), Vec::new());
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
    let needs = needs.cloned().collect_set();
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
        let views = deployed::views(&client, &project, &[]).await?;
        for (id, service) in chosen.iter().zip(&args.services) {
            if !views.iter().any(|it| it.app.id == *id) {
                bail!(
                    "{service} does not exist on the cluster: `tepui compose up {service}` starts it"
                );
            }
        }
        let stopped = stopped_with_needs(&views, &chosen);
        if stopped.is_empty() {
            output::note(
                "no service was ended: `tepui compose up` starts those that do not exist, and `restart` those that are complete",
            );
            return Ok(ExitCode::SUCCESS);
        }
        let apps = stopped.iter().map(PathId::to_string).collect_set();
        let last = client.ask(Resume { apps: stopped, restarted: Vec::new(), force: true }).await?;
        wait(
            (&client, &args.scheduler),
            &Deploying { group: project.group().parse()?, apps, last, own: None },
            &args.waiting,
        )
        .await?;
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the services without instances among the `chosen` ones and those that they depend on. None chosen means all.
pub(super) fn stopped_with_needs(views: &[AppView], chosen: &[PathId]) -> Vec<PathId> {
    let mut left = views.iter().map(|it| (&it.app.id, &it.app)).collect_map();
    let mut open: Vec<&PathId> = match chosen {
        [] => left.keys().copied().collect(),
        _ => chosen.iter().collect(),
    };
    let mut stopped = Vec::new();
    while let Some(id) = open.pop() {
        if let Some(app) = left.remove(id) {
            open.extend(&app.dependencies);
            stopped.extend((app.instances == 0).then(|| id.clone()));
        }
    }
    stopped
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
    fn services_start_with_and_end_before_those_that_they_need() {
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
        let mut stopped = all.map(view);
        stopped
            .iter_mut()
            .filter(|it| it.app.id.as_str() != "/cache")
            .for_each(|it| it.app.instances = 0);
        let started = |chosen: &str| {
            let started = stopped_with_needs(&stopped, &[chosen.parse().unwrap()]);
            started.iter().map(PathId::to_string).collect::<String>()
        };
        assert_eq!(["/web", "/cache", "/mail"].map(started), ["/web/db", "/db", "/mail"]);
        let (mut left, mut order) = (all.map(view).to_vec(), Vec::new());
        while !left.is_empty() {
            let (now, later) = not_needed(left);
            order.push(now.iter().map(|it| it.app.id.to_string()).collect::<String>());
            left = later;
        }
        assert_eq!(order, ["/web/mail", "/cache", "/db"]);
    }
}
