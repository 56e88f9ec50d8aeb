//! `tepui attach`: follows a running task.

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use api::agent::Attach;

use crate::client::{Client, MasterFlag};
use crate::commands::exec::agent_of;
use crate::commands::kill::{find_all, newest_running, remove_namesakes};
use crate::terminal_session::{InputSource, SessionKind, TerminalSession, connect};

/// Prints the output of a running task from now on, and exits with its exit code.
///
/// Ctrl-C stops watching, and the task continues. If the framework has started the task on a
/// terminal, the task reads what is typed here, and Ctrl-P Ctrl-Q stops watching. `tepui logs`
/// prints earlier output; `tepui exec -it` starts a shell beside the task.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui attach hello

Exit codes: that of the task; 128 + N when signal N ended it; 125 when nobody knows.")]
pub(crate) struct Args {
    /// Task id, its beginning, or the name of a task
    #[arg(value_name = "TASK")]
    task: String,
    /// Do not send standard input to the task
    #[arg(long)]
    no_stdin: bool,
    /// Framework id, or its beginning. Needed if several frameworks have such a task
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

/// Finds the task and follows it.
///
/// # Errors
/// Fails if the master or the agent does not answer, or no such task runs.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let mut tasks = find_all(&client, args.framework.as_deref(), true).await?;
        remove_namesakes(&client, &args.task, &mut tasks).await?;
        let found = newest_running(&args.task, &tasks)?;
        let agent = agent_of(found)?;
        let (sitter, printed) = TerminalSession::new();
        let attach = Attach {
            framework_id: found.task.framework_id.clone(),
            task_id: found.task.task_id.clone(),
            client: client.node.spawn_anonymous(sitter),
        };
        let session = client.attach(&agent, attach).await?;
        let task = &found.task.task_id;
        let attached = session.map_err(|why| anyhow!("could not attach to {task}: {why}"))?;
        let (reads, kind) = match attached.terminal && !args.no_stdin {
            true => (InputSource::Stdin, SessionKind::TaskOnTerminal),
            false => (InputSource::Nothing, SessionKind::Task),
        };
        let ended = connect(&client.node, &attached.session, printed, reads, kind).await;
        super::exec::with_token_refusal(&client, ended).await
    })
}
