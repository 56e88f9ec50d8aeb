//! Gives a command on the cluster files, standard input and a terminal of this machine.
//!
//! The task waits at a named pipe in its sandbox. When the files have been copied, a second process
//! beside the task opens the other end. Then the command starts, with the pipe as its standard
//! input. A command with a terminal, or one that needs the entrypoint of its image, runs beside a task that only waits.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use api::agent::Exec;
use api::session::{Input, Sessioning, Signal, Window};
use client::Sandbox;
use deploy::compose::image_of;
use libproc::Pid;
use sdk::Command;
use types::CommandInfo;

use crate::copying;
use crate::run::runner::RunSpec;
use crate::terminal_session::{self, InputSource, Printed, SessionKind, TerminalSession};

/// Creates the pipe, unless the other process has done so. The working directory of an image often belongs to root.
const PIPE: &str = r#"tepui_pipe=.stdin; [ -w . ] || tepui_pipe=$MESOS_SANDBOX/.stdin; [ -p "$tepui_pipe" ] || mkfifo -m 600 "$tepui_pipe" 2>/dev/null"#;
/// Waits at the pipe, and then runs the command.
const WAIT: &str = r#"{ rm -f "$tepui_pipe"; exec "$@"; } < "$tepui_pipe""#;

/// Waits until the task is ended.
const HOLD: &str = "while :; do sleep 3600; done";

/// Returns the command of a task that only waits, so that another command can run beside it.
pub(crate) fn holding() -> Command {
    Command::Shell(HOLD.to_owned())
}

/// Local files, standard input and terminal that are attached to a command on the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Attachments {
    /// Files and directories to copy to the sandbox before the command starts.
    pub(crate) files: Vec<PathBuf>,
    /// True if the command reads our standard input.
    pub(crate) input: bool,
    /// True if the command has a terminal. Then it runs beside the task, which only waits.
    pub(crate) terminal: bool,
    /// Path in the container to copy in place of running a command, and its destination on this machine.
    pub(crate) download: Option<(PathBuf, PathBuf)>,
}

impl Attachments {
    /// Returns whether the command needs nothing of this machine.
    pub(crate) fn is_nothing(&self) -> bool {
        self.files.is_empty() && !self.input && !self.terminal && self.download.is_none()
    }

    /// Returns a command that waits until [`feed`](Attachments::feed) is called.
    pub(crate) fn awaited(&self, command: Command) -> Command {
        if self.is_nothing() {
            return command;
        }
        if self.terminal {
            return holding();
        }
        let script = format!("{PIPE}; {WAIT}");
        let mut words = vec!["sh".to_owned(), "-c".to_owned(), script, "sh".to_owned()];
        words.extend(words_of(&command));
        Command::Argv(words)
    }

    /// Copies the files, starts the command, and sends it our standard input. Returns the exit code
    /// of a command that runs beside the task.
    ///
    /// # Errors
    /// Fails if a file cannot be copied, or no process can be started beside the task.
    pub(crate) async fn feed(self, work: &RunSpec, sandbox: Sandbox) -> Result<Option<ExitCode>> {
        if let Some((from, to)) = &self.download {
            copying::download(&sandbox, from.as_os_str().as_encoded_bytes(), to).await?;
            return Ok(Some(ExitCode::SUCCESS));
        }
        for file in &self.files {
            copying::upload(&sandbox, file, b"").await?;
        }
        if work.command == holding() && work.wanted != work.command {
            let connected =
                self.connect(&work.wanted, work.uses_entrypoint, &sandbox, async { false });
            return connected.await.map(Some);
        }
        let writer = match self.input {
            true => r#"exec cat > "$tepui_pipe""#,
            false => r#": > "$tepui_pipe""#,
        };
        let writer = CommandInfo::argv(["sh", "-c", &format!("{PIPE}; {writer}")]);
        let (session, Printed(ended)) = beside(&sandbox, writer, None).await?;
        if self.input {
            let mut typed = terminal_session::read();
            while let Some(data) = typed.recv().await {
                if sandbox.client.node.ask(&session, Input { data }).await.is_err() {
                    return Ok(None); // the command has exited, or has closed its standard input
                }
            }
            let end = Input { data: Vec::new() };
            let _ = sandbox.client.node.ask(&session, end).await; // fails if the command has exited
        }
        let _ = ended.await; // the command has started in any case
        Ok(None)
    }

    /// Runs a command beside the task. `uses_entrypoint`: arguments for the image follow its entrypoint. The command
    /// gets SIGTERM when `stop` returns true.
    pub(crate) async fn connect(
        &self,
        wanted: &Command,
        uses_entrypoint: bool,
        sandbox: &Sandbox,
        stop: impl Future<Output = bool>,
    ) -> Result<ExitCode> {
        let mut command = wanted.clone();
        if let (Command::Image(words), true) = (wanted, uses_entrypoint) {
            // Without an entrypoint, the agent would pass the words to the program of the image.
            match image_of(sandbox).await {
                Some(image) => command = Command::Argv([image.entrypoint, words.clone()].concat()),
                None if self.terminal => {}
                None => bail!(
                    "the agent of {} does not report the entrypoint of the image: upgrade it, add --entrypoint, or run the \
                     command without input (< /dev/null)",
                    sandbox.task_id
                ),
            }
        }
        let mut command = match &command {
            Command::Shell(_) | Command::Argv(_) => CommandInfo::argv(words_of(&command)),
            Command::Image(arguments) => {
                CommandInfo { shell: false, arguments: arguments.clone(), ..CommandInfo::default() }
            }
        };
        if let (true, Ok(term)) = (self.terminal, std::env::var("TERM")) {
            command = command.env("TERM", term);
        }
        let (window, kind) = match self.terminal {
            true => (Some(terminal_session::window()), SessionKind::Terminal),
            false => (None, SessionKind::Pipes),
        };
        let (session, printed) = beside(sandbox, command, window).await?;
        let reads = match self.input {
            true => InputSource::Stdin,
            false => InputSource::Nothing,
        };
        let node = &sandbox.client.node;
        let signalled = async {
            if stop.await {
                node.tell(&session, Signal { signal: nix::libc::SIGTERM });
            }
            std::future::pending().await
        };
        tokio::select! {
            code = terminal_session::connect(node, &session, printed, reads, kind) => code,
            never = signalled => never,
        }
    }
}

/// Returns the program and the arguments that a command runs.
fn words_of(command: &Command) -> Vec<String> {
    match command {
        Command::Shell(line) => vec!["sh".to_owned(), "-c".to_owned(), line.clone()],
        Command::Argv(words) | Command::Image(words) => words.clone(),
    }
}

/// Starts a process beside a task.
pub(crate) async fn beside(
    sandbox: &Sandbox,
    command: CommandInfo,
    terminal: Option<Window>,
) -> Result<(Pid<Sessioning>, Printed)> {
    let (client, printed) = TerminalSession::new();
    let exec = Exec {
        framework_id: sandbox.framework_id.clone(),
        task_id: sandbox.task_id.clone(),
        command,
        terminal,
        client: sandbox.client.node.spawn_anonymous(client),
        copy: None,
    };
    let session = sandbox.client.exec(&sandbox.agent, exec).await?;
    let failed = || format!("could not start a process in {}", sandbox.task_id);
    let session = session.with_context(failed)?;
    Ok((session, printed))
}

#[cfg(test)]
mod tests {
    use std::process::{Command as Process, Stdio};

    use super::*;

    #[test]
    fn command_with_input_keeps_its_arguments() {
        let directory = tempfile::tempdir().unwrap();
        let attachments = Attachments { input: true, ..Attachments::default() };
        for (command, expected) in [
            (Command::Shell("echo \"$(cat)\" 'a  b'".to_owned()), "typed a  b\n"),
            (
                Command::Argv(["printf", "%s|", "a  b", "$HOME"].map(str::to_owned).to_vec()),
                "a  b|$HOME|",
            ),
        ] {
            let awaited = attachments.awaited(command);
            let run = |words: &[String]| {
                let mut run = Process::new(&words[0]);
                run.args(&words[1..]).current_dir(&directory);
                run.stdout(Stdio::piped()).spawn().unwrap()
            };
            let waits = run(awaited.words());
            let script = format!("{PIPE}; echo typed > $tepui_pipe");
            let mut writes = run(&["sh".into(), "-c".into(), script]);
            writes.wait().unwrap();
            let printed = waits.wait_with_output().unwrap().stdout;
            assert_eq!(String::from_utf8(printed).unwrap(), expected);
        }
    }
}
