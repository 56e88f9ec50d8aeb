//! The launcher of MPICH, which runs on this machine.

use std::io::{self, IsTerminal as _};
use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, anyhow};
use mpi::{Launching, Mpiexec};
use os::executable;

use crate::exit;

/// Path of the launcher.
#[derive(Debug)]
pub(super) struct Program(PathBuf);

impl Program {
    /// Searches the launcher. Called before the program waits for resources.
    ///
    /// # Errors
    /// Fails if it is not installed.
    pub(super) fn find(name: &str) -> Result<Program> {
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let mut places: Vec<PathBuf> = match name.contains('/') {
            true => vec![Path::new(name).to_owned()],
            false => std::env::split_paths(&paths).map(|path| path.join(name)).collect(),
        };
        places.retain(|place| place.is_file());
        let found = places.into_iter().next().map(Program);
        found.ok_or_else(|| {
            let advice = "install MPICH (Debian's `mpich`), here and on the agents";
            let text = format!(
                "the launcher `{name}` was not found: {advice}, or set its path with \
                 --mpiexec"
            );
            exit::error(exit::NOT_RUN, text)
        })
    }

    /// Starts the launcher for a number of ranks on each agent. Its proxies connect to `here`.
    fn start(&self, here: IpAddr, ranks: &[u32]) -> Result<Mpiexec> {
        // Without SIGKILL it would wait for its proxies forever after this program was killed.
        let mut command = Command::new(executable());
        command.args(["child-of", "--kill", &std::process::id().to_string(), "--"]);
        command.arg(&self.0);
        // Ctrl-C ends this program, which then ends the launcher after the ranks.
        command.process_group(0);
        if io::stdin().is_terminal() {
            command.stdin(Stdio::null());
        }
        Ok(Mpiexec::start(command, here, ranks)?)
    }
}

/// The state of a launcher.
#[derive(Debug, Default)]
pub(super) enum Launcher {
    /// Not started yet.
    #[default]
    Absent,
    /// Running, but it has not printed the commands of its proxies yet.
    Asked(Mpiexec),
    /// Waiting for its proxies, or running the program through them.
    Runs(Mpiexec),
    /// Exited with this code. `None`: by a signal.
    Ended(Option<i32>),
}

impl Launcher {
    /// Starts the launcher.
    ///
    /// # Errors
    /// Fails if it cannot be started.
    pub(super) fn start(program: &Program, here: IpAddr, ranks: &[u32]) -> Result<Launcher> {
        program.start(here, ranks).map(Launcher::Asked)
    }

    /// Waits for the launcher to print the commands of its proxies.
    ///
    /// # Errors
    /// Fails if the launcher exits before.
    pub(super) async fn proxies(&mut self) -> Result<Vec<String>> {
        loop {
            let (Launcher::Asked(mpiexec) | Launcher::Runs(mpiexec)) = self else {
                return std::future::pending().await;
            };
            match mpiexec.next().await {
                Launching::Proxies(proxies) => {
                    if let Launcher::Asked(mpiexec) = std::mem::take(self) {
                        *self = Launcher::Runs(mpiexec);
                    }
                    return Ok(proxies);
                }
                Launching::Ended { said, .. } if matches!(self, Launcher::Asked(_)) => {
                    return Err(anyhow!("the launcher ended before it started the ranks: {said}"));
                }
                Launching::Ended { code, said } => {
                    tracing::debug!(code, said, "launcher ended");
                    *self = Launcher::Ended(code);
                }
            }
        }
    }

    /// Waits for the exit of the launcher, and returns its code.
    pub(super) async fn code(&mut self) -> Option<i32> {
        match self {
            Launcher::Ended(code) => *code,
            Launcher::Absent => None,
            Launcher::Asked(mpiexec) | Launcher::Runs(mpiexec) => loop {
                if let Launching::Ended { code, .. } = mpiexec.next().await {
                    return code;
                }
            },
        }
    }
}
