//! `tepui services logs`: prints the output of apps.

use std::process::ExitCode;

use anyhow::Result;
use api::master::TaskSummary;
use services::instance::InstanceId;
use services::path::PathId;

use crate::client::{Client, MasterFlag};
use crate::commands::logs::{Reading, of_all};
use crate::{commands, flags};

/// Prints the output of all instances of an app, including ended ones that the master remembers.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Id of the app
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>)]
    app: PathId,
    #[command(flatten)]
    reading: Reading,
    #[command(flatten)]
    master: MasterFlag,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    let is_instance = |one: &TaskSummary| {
        let app = InstanceId::app_of(one.task.task_id.as_str());
        app.as_ref() == Some(&args.app)
    };
    commands::alone(async {
        let client = Client::new(&args.master).await?;
        of_all(&client, None, &args.app.to_string(), is_instance, &args.reading).await
    })
}
