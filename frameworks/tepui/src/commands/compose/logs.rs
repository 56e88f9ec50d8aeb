//! `tepui compose logs`: the output of the services of a project.

use std::process::ExitCode;

use anyhow::Result;
use api::master::TaskSummary;
use services::compose::{PROJECT, SERVICE};
use services::instance::InstanceId;
use services::path::PathId;

use super::deployed;
use super::project::ProjectFlags;
use crate::client::{Client, MasterFlag};
use crate::commands;
use crate::commands::logs::{Reading, of_all};

/// Prints the output of services, including ended instances that the master remembers.
///
/// Lines of both streams are printed on standard output, in the order of their times. `tepui logs TASK` also shows the
/// notes of the agent and the output of health checks.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose logs
  tepui compose logs -f web           # until Ctrl-C
  tepui compose logs --tail=20 db
  tepui compose logs -t --since=10m
")]
pub(super) struct Args {
    /// Services whose output is printed [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    master: MasterFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, chosen) = flags.paths(&args.services)?;
    let group: PathId = project.group().parse()?;
    let is_meant = |one: &TaskSummary| {
        let app = InstanceId::app_of(one.task.task_id.as_str());
        let owner = one.task.labels.get(PROJECT);
        let app = app.filter(|_| owner.is_none_or(|owner| owner == project.name));
        app.is_some_and(|app| match chosen.is_empty() {
            true => app.is_in(&group),
            false => chosen.contains(&app),
        })
    };
    commands::alone(async {
        let client = Client::new(&args.master).await?;
        let framework = deployed::framework_of_tasks((&args.master, None), &project).await?;
        let reading = args.reading.as_compose(name_of);
        of_all(&client, framework.as_deref(), group.as_str(), is_meant, &reading).await
    })
}

/// Returns the service and the number of an instance: `web-7` for the task `shop_web.7`.
fn name_of(TaskSummary { task, .. }: &TaskSummary) -> String {
    let id = task.task_id.as_str();
    let (app, number) = id.rsplit_once('.').unwrap_or((id, ""));
    let service = task.labels.get(SERVICE).or(app.rsplit('_').next());
    format!("{}-{number}", service.unwrap_or(app))
}
