//! The command of a task.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

use containers::ProcessPlacement;
use nix::unistd::{AccessFlags, access};
use types::TaskInfo;

use crate::checks::of_image;

/// Search path of programs if `PATH` is not set, as in `execvp(3)`.
const PATH_DEFAULT: &str = "/bin:/usr/bin";

/// A command to run.
#[derive(Debug)]
pub struct TaskCommand {
    /// True if `value` is a line for `/bin/sh -c`. Otherwise it is a program, searched for in the
    /// `PATH` of `environment`.
    pub shell: bool,
    /// Shell line or program.
    pub value: String,
    /// All of `argv`, including the name of the program. If empty, `argv` is just `value`. Ignored
    /// with a shell.
    pub arguments: Vec<String>,
    /// All environment variables. None are inherited from the executor.
    pub environment: BTreeMap<String, String>,
    /// Working directory. `None`: that of the executor.
    pub directory: Option<PathBuf>,
    /// Output files. `None`: those of the executor.
    pub output: Option<TaskOutput>,
}

/// Output files of a task.
#[derive(Debug)]
pub struct TaskOutput {
    /// Standard output.
    pub stdout: File,
    /// Standard error.
    pub stderr: File,
}

impl TaskCommand {
    /// Returns the command of a task, whose variables are added to `environment`.
    pub(crate) fn of(
        task: &TaskInfo,
        mut environment: BTreeMap<String, String>,
    ) -> io::Result<Self> {
        let missing = || io::Error::new(io::ErrorKind::InvalidInput, "the task has no command");
        let command = task.command.as_ref().ok_or_else(missing)?;
        environment.extend(command.environment.0.clone());
        of_image::require(task, &environment)?;
        Ok(TaskCommand {
            shell: command.shell,
            value: command.value.clone(),
            arguments: command.arguments.clone(),
            environment,
            directory: None,
            output: None,
        })
    }

    /// Creates a command that runs a script with `sh -c`, with the environment of the executor.
    pub fn shell(script: impl Into<String>) -> TaskCommand {
        TaskCommand { shell: true, ..TaskCommand::argv([script]) }
    }

    /// Creates a command from a program and its arguments, with the environment of the executor.
    pub fn argv<W: Into<String>>(words: impl IntoIterator<Item = W>) -> TaskCommand {
        let arguments: Vec<String> = words.into_iter().map(Into::into).collect();
        let variables = std::env::vars_os();
        // Variables that are not valid UTF-8 are left out.
        let valid = variables.filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        TaskCommand {
            shell: false,
            value: arguments.first().cloned().unwrap_or_default(),
            arguments,
            environment: valid.collect(),
            directory: None,
            output: None,
        }
    }

    /// Returns the command with its arguments and variables, to be started in `place`.
    ///
    /// # Errors
    /// The program does not exist, or neither the task nor its image names one.
    pub fn prepare(&self, place: &ProcessPlacement) -> io::Result<Command> {
        let TaskCommand { shell, value, arguments, environment, .. } = self;
        // Programs that are started beside a task do not follow the entrypoint of its image.
        let is_beside = matches!(place, ProcessPlacement::Inside(_));
        let image = place.image().filter(|_| !is_beside || value.is_empty());
        let image = image.filter(|image| image.applies_to(*shell, value));
        let own = image.map(|image| image.argv(*shell, value, arguments));
        let (shell, value, arguments) = match &own {
            Some(argv) => {
                let program = argv.first();
                let missing = "neither the task nor its image has a command: add one to the task";
                (&false, program.ok_or_else(|| io::Error::other(missing))?, argv)
            }
            None => (shell, value, arguments),
        };
        let mut command = match (shell, arguments.split_first()) {
            (true, _) => {
                let mut command = Command::new("/bin/sh");
                command.arg0("sh").arg("-c").arg(value);
                command
            }
            (false, None) => {
                let mut command = Command::new(find(value, environment, place)?);
                command.arg0(value);
                command
            }
            (false, Some((name, rest))) => {
                let mut command = Command::new(find(value, environment, place)?);
                command.arg0(name).args(rest);
                command
            }
        };
        command.env_clear().envs(environment);
        Ok(command)
    }
}

/// Searches the `PATH` in `environment` for a program. The standard library could do that too, but
/// not with `posix_spawn`. In an image, which has other files, it does.
fn find(
    program: &str,
    environment: &BTreeMap<String, String>,
    place: &ProcessPlacement,
) -> io::Result<PathBuf> {
    if program.contains('/') || place.has_image() {
        return Ok(program.into());
    }
    let path = environment.get("PATH").map_or(PATH_DEFAULT, String::as_str);
    path.split(':')
        .map(|directory| Path::new(directory).join(program))
        .find(|file| access(file, AccessFlags::X_OK).is_ok() && file.is_file())
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "program not found"))
}
