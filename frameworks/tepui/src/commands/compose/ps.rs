//! `tepui compose ps`: the state of the services of a project.

use std::process::ExitCode;

use anyhow::Result;
use services::compose::SERVICE;
use services::view::AppView;

use super::deployed;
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
    /// Has no effect: ended services are listed, too
    #[arg(long, short, hide = true)]
    all: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, chosen) = flags.paths(&args.services)?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let apps = deployed::views(&client, &project, &chosen).await?;
        match args.json {
            true => output::json(&apps.iter().map(json_of).collect::<Vec<_>>())?,
            false => output::line(&listed(&apps))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn listed(apps: &[AppView]) -> String {
    let mut table = table::new(&["SERVICE", "STATE", "READY", "IMAGE", "ADDRESS", "WAITS"]);
    let or_nothing = |text: Option<String>| text.unwrap_or_else(|| format::NOTHING.to_owned());
    for view in apps {
        let (state, color) = state_of(view);
        let name = view.app.labels.get(SERVICE).cloned();
        let docker = view.app.container.as_ref().and_then(|it| it.docker.as_ref());
        table.add_row(vec![
            name.unwrap_or_else(|| view.app.id.to_string()).into(),
            table::state(&state, color),
            format!("{}/{}", view.ready(), view.app.instances).into(),
            or_nothing(docker.map(|docker| docker.image.clone())).into(),
            or_nothing(url(view)).into(),
            or_nothing(view.waits.first().cloned()).into(),
        ]);
    }
    table::text(&table)
}
