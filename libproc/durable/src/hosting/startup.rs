//! Decides from its arguments and variables what a process does. Pure.

mod deployed;
mod exposure;
mod notices;
mod options;
#[cfg(test)]
mod tests;
mod with_main;

use std::ffi::OsString;

use crate::operations::environment::Environment;
use crate::operations::member::Settings;
use crate::operations::place::Place;
use notices::WithNotices;
use options::Options;

pub(crate) use deployed::{DeployedHost, WorkerTask};
pub use options::HostOptions;
pub(crate) use options::{Action, Task, help};

/// The function that a program has called to start.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Entry {
    /// [`App::serve`](crate::App::serve).
    Serve,
    /// `Program::run` of the crate `actors`, which takes a `main`.
    Run {
        /// False if the program only spawns actors. All arguments then belong to `main`.
        has_entities: bool,
        /// True for `Program::new`, whose arguments keep the meaning that they had in 0.1.6.
        needs_cluster: bool,
        /// True if the SDK finds a master in the arguments or variables.
        names_master: bool,
    },
}

/// The way in which a process starts. Only [`Entry::Run`] leads to `ActorHost` and the variants after it.
#[non_exhaustive]
pub enum Startup {
    /// Hosts the entities without a cluster.
    Serve(HostOptions),
    /// Carries out an option such as `--backup`, and ends.
    Command(Command),
    /// Hosts the entities as a task of a deployment.
    Deployed(DeployedHost),
    /// Runs the attempts of one step as a task of a deployment.
    Worker(WorkerTask),
    /// Hosts the actors that a `main` spawns, with these encoded instructions.
    ActorHost(String),
    /// Runs `main` with the deployed entities.
    MainOnCluster,
    /// Runs `main`, the actors and the entities in this process.
    MainInProcess(HostOptions),
    /// Runs `main` on a cluster if the program finds one, and otherwise in this process.
    MainAnywhere {
        /// The notices if it finds a cluster.
        on_cluster: WithNotices<()>,
        /// The options if it finds no cluster, or the reason why they are invalid.
        in_process: Result<WithNotices<HostOptions>, String>,
    },
    /// Prints this text instead of running `main`.
    MainHelp(String),
}

/// An action with its store.
#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    pub(crate) action: Action,
    pub(crate) store: Place,
    /// True if a backup may replace a file.
    pub(crate) force: bool,
}

/// The reason why a process cannot start, and how it is reported.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The function that the program has called returns this error.
    Return(String),
    /// The process prints this error and exits, because this way to start never returns to the program.
    Exit(String),
}

impl Startup {
    /// Decides how the program `name` starts. `arguments` do not include the executable.
    ///
    /// # Errors
    /// If a setting is invalid, or contradicts another one.
    pub fn parse(
        name: &str,
        entry: Entry,
        arguments: &[OsString],
        env: &Environment,
    ) -> Result<WithNotices<Startup>, Refusal> {
        match (env.text(Settings::VARIABLE), entry) {
            // This host has the arguments of `main`, which has printed the notices.
            (Some(config), Entry::Run { .. }) if Settings::from_variable(config).is_none() => {
                Ok(Startup::ActorHost(config.to_owned()).into())
            }
            (Some(_), _) => {
                deployed::parse(arguments, env).map_err(|error| Refusal::Exit(error.to_string()))
            }
            (None, Entry::Serve) => without_main(name, arguments, env).map_err(Refusal::Return),
            (None, Entry::Run { has_entities, needs_cluster, names_master }) => {
                let program = with_main::Program { name, needs_cluster, names_master };
                match has_entities {
                    true => program.parse(arguments, env),
                    false => Ok(program.prefer_cluster(&[], &Environment::default())),
                }
            }
        }
    }
}

/// Parses arguments that are all options of the entities.
fn without_main(
    name: &str,
    arguments: &[OsString],
    env: &Environment,
) -> Result<WithNotices<Startup>, String> {
    let options = Options::parse(arguments, env)?;
    if options.action == Some(Action::Help) {
        // Invalid variables must not prevent the help.
        let help = Command { action: Action::Help, store: Place::Memory, force: false };
        return Ok(Startup::Command(help).into());
    }
    let host = options.host(name, env)?;
    let notices = notices::without_cluster(&options, &host, env);
    let value = match options.action {
        Some(action) => {
            Startup::Command(Command { action, store: host.store, force: options.force })
        }
        None => Startup::Serve(host),
    };
    Ok(WithNotices { value, notices })
}
