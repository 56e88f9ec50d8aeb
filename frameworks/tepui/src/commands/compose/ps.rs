//! `tepui compose ps`: the state of the services of a project.

use std::process::ExitCode;

use anyhow::Result;
use deploy::compose::{name_of, views};
use services::view::AppView;

use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag, json_of, state_of, url};
use crate::{commands, format, output, table};

/// Lists the services of the project, with their addresses.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose ps
  tepui compose ps --json web
")]
pub(super) struct Args {
    /// Services to list [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Print JSON with the fields of `tepui services list`
    #[arg(long)]
    json: bool,
    /// Output format
    #[arg(long, value_enum, default_value = "table", conflicts_with = "json")]
    format: Format,
    /// Print only the task ids of the instances, for `tepui exec`, `logs` and `kill`
    #[arg(long, short, conflicts_with = "json")]
    quiet: bool,
    /// Print only the names of the services
    #[arg(long = "services", conflicts_with_all = ["json", "quiet"])]
    names: bool,
    /// Show only services that have a running instance, or only the others
    #[arg(long, value_enum)]
    status: Option<Status>,
    /// Has no effect: ended services are listed, too
    #[arg(long, short, hide = true)]
    all: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Table,
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Status {
    Running,
    Exited,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, chosen) = flags.paths(&args.services)?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let mut apps = views(&client, &project, &chosen).await?;
        if let Some(status) = args.status {
            let runs = |view: &AppView| view.tasks.iter().any(|it| it.state == "TASK_RUNNING");
            apps.retain(|view| runs(view) == (status == Status::Running));
        }
        if args.quiet {
            apps.iter().flat_map(|view| &view.tasks).try_for_each(|it| output::line(&it.id))?;
        } else if args.names {
            apps.iter().try_for_each(|view| output::line(name_of(view)))?;
        } else if args.json || args.format == Format::Json {
            output::json(&apps.iter().map(json_of).collect::<Vec<_>>())?;
        } else {
            output::line(&listed(&apps))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn listed(apps: &[AppView]) -> String {
    let mut table = table::new(&["SERVICE", "STATE", "READY", "IMAGE", "ADDRESS", "WAITS"]);
    let or_nothing = |text: Option<String>| text.unwrap_or_else(|| format::NOTHING.to_owned());
    for view in apps {
        let (state, color) = state_of(view);
        let docker = view.app.container.as_ref().and_then(|it| it.docker.as_ref());
        table.add_row(vec![
            name_of(view).into(),
            table::state(&state, color),
            format!("{}/{}", view.ready(), view.app.instances).into(),
            or_nothing(docker.map(|docker| docker.image.clone())).into(),
            or_nothing(url(view)).into(),
            or_nothing(view.waits.first().cloned()).into(),
        ]);
    }
    table::text(&table)
}
