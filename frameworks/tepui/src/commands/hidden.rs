//! Internal commands: the zygote of an agent, and a process that ends with its parent.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result, bail};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getppid};

/// Runs the zygote of an agent, the process that it forks executors from.
pub(crate) fn zygote() -> ! {
    agent::launcher::zygote::main(agent::run_executor)
}

/// Refuses to run: agents start executors.
///
/// # Errors
/// Always fails.
pub(crate) fn executor() -> Result<ExitCode> {
    bail!("executors are started by `tepui agent`, not by hand")
}

/// Ends the tasks that have outlived an agent. The unit end-tepui-tasks runs this when the machine shuts down.
#[derive(Debug, clap::Args)]
pub(crate) struct EndTasks {
    /// Work directory of the agent
    work_dir: PathBuf,
}

/// Ends the tasks, and waits for them.
///
/// # Errors
/// Fails if the directory cannot be read, or the tasks do not end.
pub(crate) fn end_tasks(args: &EndTasks) -> Result<ExitCode> {
    let ended = agent::launcher::end_all(&args.work_dir.join(super::agent::LAUNCHERS));
    ended.with_context(|| format!("could not end the tasks of {}", args.work_dir.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Runs a command that receives a signal when its parent process exits.
#[derive(Debug, clap::Args)]
pub(crate) struct ChildOf {
    /// Send SIGKILL instead of SIGTERM
    #[arg(long)]
    kill: bool,
    /// Process id of the parent
    parent: i32,
    /// Command to run
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// Replaces this process by the command.
///
/// # Errors
/// Fails if the command cannot be executed, or the parent has exited already.
pub(crate) fn child_of(args: ChildOf) -> Result<ExitCode> {
    prctl::set_pdeathsig(match args.kill {
        true => Signal::SIGKILL,
        false => Signal::SIGTERM,
    })?;
    if getppid() != Pid::from_raw(args.parent) {
        bail!("the program that started this one has ended");
    }
    let [program, words @ ..] = &args.command[..] else { bail!("no command was given") };
    let error = Command::new(program).args(words).exec();
    // Exit codes of shells for a command that does not exist, or cannot be run.
    let code = if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 };
    Err(crate::exit::error(code, format!("could not run `{program}`: {error}")))
}
