//! `tepui compose ls`: the projects on the cluster.

use std::process::ExitCode;

use anyhow::Result;
use serde_json::json;
use services::compose::PROJECT;
use services::path::PathId;
use services::protocol::List;
use services::view::AppView;
use small_code::SortedMap;

use crate::commands::services::{Client, ServicesFlag, url};
use crate::{commands, format, output, table};

/// Lists the projects on the cluster.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Has no effect: projects without running instances are listed, too
    #[arg(long, short, hide = true)]
    all: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let group = PathId::root();
        let views = client.ask(List { group }).await?;
        let mut projects: SortedMap<&str, Vec<&AppView>> = SortedMap::new();
        for view in &views {
            if let Some(project) = view.app.labels.get(PROJECT) {
                projects.entry(project).or_default().push(view);
            }
        }
        let is_ready = |view: &&&AppView| !view.lacks_instances();
        let mut table = table::new(&["PROJECT", "SERVICES", "READY", "ADDRESS"]);
        let mut listed = Vec::new();
        for (project, services) in projects {
            let ready = services.iter().filter(is_ready).count();
            let address = services.iter().find_map(|view| url(view));
            listed.push(json!({
                "project": project, "services": services.len(), "ready": ready, "address": address,
            }));
            table.add_row(vec![
                project.to_owned(),
                services.len().to_string(),
                ready.to_string(),
                address.unwrap_or_else(|| format::NOTHING.to_owned()),
            ]);
        }
        match args.json {
            true => output::json(&listed)?,
            false => output::line(&table::text(&table))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}
