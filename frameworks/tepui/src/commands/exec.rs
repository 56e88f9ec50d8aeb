//! `tepui exec`: runs a command beside a task.

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use api::agent::{Agenting, Exec};
use api::master::TaskSummary;
use libproc::Pid;
use types::CommandInfo;

use crate::client::{Client, MasterFlag, pid_at};
use crate::commands::kill::{find_all, newest_running, remove_namesakes};
use crate::exit;
use crate::terminal_session::{InputSource, SessionKind, TerminalSession, connect, window};
use crate::variables::EnvFlags;

/// Program that a terminal runs by default.
const SHELL: &str = "sh";

/// Runs a command beside a task: with its user, container, sandbox and environment.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui exec hello ls -l                    # lists the sandbox of the task
  tepui exec -it hello                      # a shell, which ends with the connection
  tepui exec -i hello -- sh -c 'cat > f' < f
  tepui exec --env LANG=C hello -- sort words

The task of an entity has the name PROGRAM/KIND/KEY/NAME.

Exits as the command does: with its code, with 128 + N when signal N ended it, with 125 when it was
not run or was lost.")]
pub(crate) struct Args {
    /// Task id, its beginning, or the name of a task
    #[arg(value_name = "TASK")]
    task: String,
    /// Command to run, with its arguments [default with -t: sh]
    #[arg(value_name = "COMMAND", required_unless_present = "tty", trailing_var_arg = true)]
    command: Vec<String>,
    /// Connect the standard input of the command to this one
    #[arg(long, short)]
    interactive: bool,
    /// Give the command a terminal, as large as this one
    #[arg(long, short)]
    tty: bool,
    #[command(flatten)]
    env: EnvFlags,
    /// User to run as [default: the user of the task]
    #[arg(long, short, value_name = "NAME")]
    user: Option<String>,
    /// Framework id, or its beginning. Needed if several frameworks have such a task
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    master: MasterFlag,
}

impl Args {
    /// Returns the task as the user has named it.
    pub(super) fn task(&self) -> &str {
        &self.task
    }

    /// Returns the options that name the master and the framework.
    pub(super) fn scope(&self) -> (&MasterFlag, Option<&str>) {
        (&self.master, self.framework.as_deref())
    }

    /// Returns the same command for an instance of an app, as in `docker compose`: it always gets standard input, and
    /// on a terminal also a terminal, unless `allows_terminal` is false.
    pub(super) fn in_app(
        self,
        app: &str,
        framework: Option<String>,
        allows_terminal: bool,
    ) -> Args {
        let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        Args {
            task: app.to_owned(),
            interactive: true,
            tty: self.tty || allows_terminal && is_terminal,
            framework,
            ..self
        }
    }
}

/// Starts the command and waits for its end.
///
/// # Errors
/// Fails if the master or the agent does not answer, or the command cannot be started.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let mut command = match args.command.as_slice() {
        [] => CommandInfo::argv([SHELL]),
        words => CommandInfo::argv(words),
    };
    command.user.clone_from(&args.user);
    if let (true, Ok(term)) = (args.tty, std::env::var("TERM")) {
        command = command.env("TERM", term);
    }
    command.environment.0.extend(args.env.all()?);
    let reads = match args.interactive {
        true => InputSource::Stdin,
        false => InputSource::Nothing,
    };
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let mut tasks = find_all(&client, args.framework.as_deref(), true).await?;
        remove_namesakes(&client, &args.task, &mut tasks).await?;
        let found = newest_running(&args.task, &tasks)?;
        let agent = agent_of(found)?;
        let (sitter, printed) = TerminalSession::new();
        let sitter = client.node.spawn_anonymous(sitter);
        let exec = Exec {
            framework_id: found.task.framework_id.clone(),
            task_id: found.task.task_id.clone(),
            command,
            terminal: args.tty.then(window),
            client: sitter,
            copy: None,
        };
        let session = client.exec(&agent, exec).await?;
        let session = session.map_err(|why| {
            let text = format!("could not run the command in {}: {why}", found.task.task_id);
            exit::error(exit::NOT_RUN, text)
        })?;
        let kind = match args.tty {
            true => SessionKind::Terminal,
            false => SessionKind::Pipes,
        };
        let ended = connect(&client.node, &session, printed, reads, kind).await;
        with_token_refusal(&client, ended).await
    })
}

/// Replaces the error of a session by the refusal of the access token, if that has ended it.
pub(super) async fn with_token_refusal(
    client: &Client,
    ended: Result<ExitCode>,
) -> Result<ExitCode> {
    let Err(error) = ended else { return ended };
    let refusal = client.token_refusal().await;
    Err(refusal.map_or(error, |refusal| exit::error(exit::NOT_RUN, refusal.to_string())))
}

/// Returns the address of a task's agent.
///
/// # Errors
/// Fails if the agent is not connected to the master.
pub(crate) fn agent_of(found: &TaskSummary) -> Result<Pid<Agenting>> {
    let agent = found.agent.as_ref();
    let agent = agent.with_context(|| {
        let (task, agent) = (&found.task.task_id, &found.task.agent_id);
        format!("the agent of {task}, {agent}, is not connected")
    })?;
    // The master knows the address of the agent. The id is the same on all agents.
    Ok(pid_at(api::AGENT, agent.upid().address()))
}
