//! `tepui teardown`: ends a framework permanently.

use std::process::ExitCode;

use anyhow::{Result, anyhow, bail};
use api::master::{FrameworkSummary, TeardownFramework};
use types::FrameworkId;

use crate::client::{Client, MasterFlag};
use crate::{ids, output};

/// Ends a framework and its tasks permanently.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui teardown 1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed-0003
  tepui teardown 1b9d6bcd…-0003     # as `tepui frameworks` shows it
")]
pub(crate) struct Args {
    /// Framework id, its beginning, or the name of the framework
    #[arg(value_name = "FRAMEWORK")]
    framework: String,
    /// Print the id of the framework as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Asks the master to end the framework.
///
/// # Errors
/// Fails if the master does not answer, there is no such framework, or it cannot be ended.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let framework_id = find(&client, &args.framework).await?;
        let frameworks = client.frameworks().await?;
        let framework = frameworks.iter().find(|it| it.info.id.as_ref() == Some(&framework_id));
        if let Some(framework) = framework.filter(|it| it.tasks > 0) {
            let tasks = match framework.tasks {
                1 => "its task".to_owned(),
                tasks => format!("its {tasks} tasks"),
            };
            let question = format!("This ends {} and {tasks}.", framework.info.name);
            if !output::confirm(&question)? {
                bail!("nothing was changed");
            }
        }
        let message = TeardownFramework { framework_id: framework_id.clone() };
        let answer = client.ask(message).await?;
        answer.map_err(|why| anyhow!("could not tear down {framework_id}: {why}"))?;
        if args.json {
            output::json(&framework_id)?;
        } else {
            output::line(&format!("tearing down {framework_id}"))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Finds a framework by its id, the beginning of its id, or its name.
///
/// # Errors
/// Fails if the master does not answer, the framework does not exist, or several have the name.
pub(crate) async fn find(client: &Client, text: &str) -> Result<FrameworkId> {
    let frameworks: Vec<FrameworkSummary> = client.frameworks().await?;
    let named = frameworks.iter().filter(|one| one.info.name == text);
    let named: Vec<&FrameworkSummary> = named.collect();
    if let [one] = named[..]
        && let Some(id) = &one.info.id
    {
        return Ok(id.clone());
    }
    if named.len() > 1 {
        bail!(
            "{} frameworks are called `{text}`: enter the id that `tepui frameworks` shows",
            named.len()
        );
    }
    let frameworks: Vec<FrameworkId> =
        frameworks.iter().filter_map(|framework| framework.info.id.clone()).collect();
    Ok(ids::find("framework", text, &frameworks, |id| id.as_str())?.clone())
}
