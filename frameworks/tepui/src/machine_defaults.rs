//! The cluster of this machine as the default of commands, so that they need no variables after `tepui setup`.

use std::fs::File;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;

use clap::{Arg, ArgMatches, Command};
use sdk::security::{SECRET_FILE, TLS_CA, TLS_CERT, TLS_KEY, TOKEN_FILE};

use crate::settings::{self, FILE, MASTER};

/// Variables of the options that name a cluster.
const CLUSTER: [&str; 4] = [MASTER, "TEPUI_SERVICES", "TEPUI_JOBS", "TEPUI_CRON"];
/// Variables of the options that name files with credentials.
const CREDENTIALS: [&str; 5] = [SECRET_FILE, TLS_CERT, TLS_KEY, TLS_CA, TOKEN_FILE];

/// Default values of options, by their variables.
pub(crate) struct MachineDefaults(Vec<(&'static str, &'static str)>);

impl MachineDefaults {
    /// Returns the defaults for a parsed command line. `None`: it names a cluster or needs none, the settings of this machine name
    /// none, or a master has the usual address, such as that of `tepui up`.
    pub(crate) fn find(command: &Command, matches: &ArgMatches) -> Option<MachineDefaults> {
        let (command, matches) = innermost(command, matches);
        let option = |name: &str| command.get_arguments().find(|arg| has_variable(arg, name));
        let is_given = |name: &&str| {
            option(name).is_some_and(|arg| matches.contains_id(arg.get_id().as_str()))
        };
        option(MASTER)?;
        if CLUSTER.iter().any(is_given) || std::env::var_os("MESOS_MASTER").is_some() {
            return None;
        }
        let content = settings::read(Path::new(FILE)).ok()?;
        let value = |name: &'static str| {
            let set = content.settings.iter().rfind(|it| it.name == name)?;
            (!set.value.is_empty()).then(|| (name, &*set.value.clone().leak()))
        };
        let master = value(MASTER)?;
        if TcpStream::connect((Ipv4Addr::LOCALHOST, api::MASTER_PORT)).is_ok() {
            return None;
        }
        let mut defaults: Vec<_> = CREDENTIALS.into_iter().filter_map(value).collect();
        let mut files = defaults.iter().flat_map(|(_, files)| files.split(','));
        if CREDENTIALS.iter().any(is_given) || files.any(|file| File::open(file).is_err()) {
            defaults.clear();
        }
        defaults.push(master);
        Some(MachineDefaults(defaults))
    }

    /// Sets the defaults in a command and its subcommands.
    pub(crate) fn apply(&self, command: Command) -> Command {
        let command = command.mut_args(|arg| {
            match self.0.iter().find(|(name, _)| has_variable(&arg, name)) {
                Some((_, value)) => arg.default_value(*value),
                None => arg,
            }
        });
        command.mut_subcommands(|inner| self.apply(inner))
    }
}

fn has_variable(arg: &Arg, name: &str) -> bool {
    arg.get_env().is_some_and(|variable| variable == name)
}

fn innermost<'a>(command: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    let inner = matches
        .subcommand()
        .and_then(|(name, below)| Some((command.find_subcommand(name)?, below)));
    inner.map_or((command, matches), |(command, matches)| innermost(command, matches))
}
