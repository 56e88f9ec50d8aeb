//! The daemons of this machine, as systemd would start them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, CommandFactory as _};
use small_code::{Collect as _, SortIndirect as _};

use super::report::{Finding, Level, SourceLine};
use crate::cli::{Cli, command_path, without_variables};
use crate::{early_options, mesos, settings};

/// The units of the package, as installed. For machines without systemd.
const PACKAGED: [(&str, &str); 6] = [
    ("tepui-master", include_str!("../../../package/tepui-master.service")),
    ("tepui-agent", include_str!("../../../package/tepui-agent.service")),
    ("tepui-schedulers", include_str!("../../../package/tepui-schedulers.service")),
    ("tepui-services", include_str!("../../../package/tepui-services.service")),
    ("tepui-jobs", include_str!("../../../package/tepui-jobs.service")),
    ("tepui-cron", include_str!("../../../package/tepui-cron.service")),
];
/// Number of units that the package starts.
const STARTED: usize = 2;
/// Directories with unit files; the first one with a file wins.
const DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// Contains a link to each unit that starts with the machine.
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";

/// An environment variable of a unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Variable {
    pub(super) value: String,
    /// `None`: it is set by the unit itself.
    pub(super) place: Option<SourceLine>,
}

/// A daemon that has not been started.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unit {
    pub(super) name: String,
    /// `None`: root.
    pub(super) user: Option<String>,
    /// The command line, without the program.
    words: Vec<String>,
    pub(super) variables: BTreeMap<String, Variable>,
    /// Settings files named by the unit.
    files: Vec<PathBuf>,
    /// Directories that systemd creates for the unit's user.
    pub(super) state: Vec<PathBuf>,
}

/// The parsed options of a unit.
pub(super) struct Options {
    /// Matches of the innermost command, such as `start` in `services start`.
    pub(super) matches: ArgMatches,
    pub(super) warnings: Vec<String>,
}

/// Returns the names of the units that start with this machine, or those that the package starts.
pub(crate) fn enabled() -> Vec<String> {
    let names = PACKAGED.iter().map(|(name, _)| (*name).to_owned());
    let is_enabled = |name: &String| {
        fs::symlink_metadata(Path::new(ENABLED).join(format!("{name}.service"))).is_ok()
    };
    let enabled: Vec<String> = names.clone().filter(is_enabled).collect();
    match enabled.is_empty() {
        true => names.take(STARTED).collect(),
        false => enabled,
    }
}

impl Unit {
    /// Reads the file of a unit and its drop-ins. `None`: there is no unit of this name.
    pub(crate) fn find(name: &str) -> Option<Unit> {
        let name = name.strip_suffix(".service").unwrap_or(name);
        let long = match name.starts_with("tepui-") {
            true => name.to_owned(),
            false => format!("tepui-{name}"),
        };
        let files = DIRECTORIES.iter().map(|directory| {
            let path = Path::new(directory).join(format!("{long}.service"));
            fs::read_to_string(path).ok()
        });
        let packaged = PACKAGED.iter().find(|(known, _)| *known == long);
        let text = files.flatten().next().or_else(|| Some(packaged?.1.to_owned()))?;
        let mut texts = vec![text];
        for directory in DIRECTORIES.iter().rev() {
            let drop_ins = Path::new(directory).join(format!("{long}.service.d"));
            let found = fs::read_dir(drop_ins).into_iter().flatten().flatten();
            let mut found: Vec<PathBuf> = found.map(|entry| entry.path()).collect();
            found.retain(|path| path.extension().is_some_and(|it| it == "conf"));
            found.sort_indirect();
            texts.extend(found.iter().filter_map(|path| fs::read_to_string(path).ok()));
        }
        Some(Unit::parse(&long, &texts.join("\n")))
    }

    /// Parses the text of a unit file, followed by that of its drop-ins.
    fn parse(name: &str, text: &str) -> Unit {
        let mut unit = Unit { name: name.to_owned(), ..Unit::default() };
        for line in text.lines() {
            let Some((key, value)) = line.trim().split_once('=') else {
                continue;
            };
            let words = || value.split_whitespace().map(str::to_owned);
            match key {
                "User" => unit.user = Some(value.to_owned()).filter(|user| !user.is_empty()),
                "ExecStart" => unit.words = words().skip(1).collect(),
                // An empty value resets the list, as for systemd.
                "Environment" if value.is_empty() => unit.variables.clear(),
                "Environment" => {
                    let set = words().filter_map(|word| {
                        let (name, value) = word.trim_matches('"').split_once('=')?;
                        Some((name.to_owned(), value.to_owned()))
                    });
                    let variable = |(name, value)| (name, Variable { value, place: None });
                    unit.variables.extend(set.map(variable));
                }
                "EnvironmentFile" if value.is_empty() => unit.files.clear(),
                "EnvironmentFile" => unit.files.push(value.trim_start_matches('-').into()),
                "StateDirectory" => {
                    unit.state = words().map(|name| Path::new("/var/lib").join(name)).collect();
                }
                _ => {}
            }
        }
        unit
    }

    /// Returns a daemon with the command line and the environment of this process.
    pub(super) fn of_command(words: &[String]) -> Unit {
        let ours = |name: &String| {
            text_file::settings::PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        };
        let variables = std::env::vars().filter(|(name, _)| ours(name));
        let variable = |(name, value)| (name, Variable { value, place: None });
        let words = words.strip_prefix(&["tepui".to_owned()]).unwrap_or(words);
        let line = early_options::moved(&Cli::command(), &line(words));
        Unit {
            name: command_path(&line).into_iter().next().unwrap_or_default(),
            user: nix::unistd::User::from_uid(nix::unistd::geteuid())
                .ok()
                .flatten()
                .map(|user| user.name),
            words: words.to_vec(),
            variables: variables.map(variable).collect_map(),
            ..Unit::default()
        }
    }

    /// Returns the settings files of the unit.
    pub(crate) fn files(&self) -> &[PathBuf] {
        &self.files
    }

    /// Returns the names and values of the variables that the unit itself sets.
    pub(crate) fn values(&self) -> impl Iterator<Item = (String, String)> + '_ {
        let variables = self.variables.iter();
        variables.map(|(name, variable)| (name.clone(), variable.value.clone()))
    }

    /// Sets the variables of a settings file.
    pub(super) fn take(&mut self, file: &Path, content: &text_file::settings::Content) {
        for setting in &content.settings {
            let place = SourceLine { file: file.to_owned(), line: setting.line };
            let variable = Variable { value: setting.value.clone(), place: Some(place) };
            self.variables.insert(setting.name.clone(), variable);
        }
    }

    /// Returns the value of a variable that is not empty.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        let value = &self.variables.get(name)?.value;
        (!value.is_empty()).then(|| value.clone())
    }

    /// Returns the line that sets an option, such as `ip`.
    pub(super) fn place_of(&self, option: &str) -> Option<SourceLine> {
        let name = option.to_uppercase();
        let unit = self.name.trim_start_matches("tepui-").to_uppercase();
        let names =
            [format!("MESOS_{name}"), format!("TEPUI_{name}"), format!("TEPUI_{unit}_{name}")];
        let mut set = names.iter().filter_map(|name| self.variables.get(name));
        set.find_map(|variable| variable.place.clone())
    }

    /// Creates a finding about this unit.
    pub(super) fn finding(
        &self,
        level: Level,
        place: Option<SourceLine>,
        text: impl Into<String>,
    ) -> Finding {
        Finding { level, place, units: vec![self.name.clone()], text: text.into() }
    }

    /// Parses the command line and the variables, as the daemon would.
    pub(super) fn options(&self) -> Result<Options, Finding> {
        let variable = |name: &str| self.variable(name);
        let translated = mesos::translate(&Cli::command(), line(&self.words), variable);
        let translated = translated.map_err(|error| {
            let text = error.to_string();
            self.finding(Level::Error, self.place_in(&text), text)
        })?;
        let mut arguments = translated.arguments;
        let mut command = without_variables(Cli::command());
        let root = Cli::command();
        let mut leaf = &root;
        let mut path = command_path(&arguments).into_iter();
        loop {
            let options = leaf.get_arguments().filter_map(|arg| {
                let name = arg.get_env()?.to_str()?;
                Some((arg.get_long()?, self.variable(name)?))
            });
            for (long, value) in options {
                let flag = format!("--{long}");
                let is_flag = |word: &OsString| {
                    let word = word.to_string_lossy();
                    word == flag || word.starts_with(&format!("{flag}="))
                };
                if !arguments.iter().any(is_flag) {
                    arguments.push(format!("{flag}={value}").into());
                }
            }
            match path.next().and_then(|name| leaf.find_subcommand(name)) {
                Some(below) => leaf = below,
                None => break,
            }
        }
        match command.try_get_matches_from_mut(arguments) {
            Ok(mut matches) => {
                while let Some((_, below)) = matches.remove_subcommand() {
                    matches = below;
                }
                Ok(Options { matches, warnings: translated.warnings })
            }
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Describes an invalid option by the variable that set it.
    fn explain(&self, error: &clap::Error) -> Finding {
        let text = error.to_string();
        let first = text.trim_start_matches("error: ").split("\n\n").next();
        let text = first.unwrap_or_default().lines().map(str::trim);
        let text = text.collect::<Vec<_>>().join(" ");
        let (Some(ContextValue::String(option)), Some(ContextValue::String(value))) =
            (error.get(ContextKind::InvalidArg), error.get(ContextKind::InvalidValue))
        else {
            return self.finding(Level::Error, None, text);
        };
        let names = settings::variables_of(Cli::command(), option);
        let has =
            |name: &&String| self.variable(name).is_some_and(|set| set.contains(value.as_str()));
        match names.iter().find(has) {
            Some(name) => {
                let place = self.variables.get(name).and_then(|set| set.place.clone());
                self.finding(Level::Error, place, format!("{name}: {text}"))
            }
            None => self.finding(Level::Error, None, text),
        }
    }

    /// Returns the line of the variable with which a text begins.
    pub(super) fn place_in(&self, text: &str) -> Option<SourceLine> {
        let name = text.split([' ', ':']).next()?;
        self.variables.get(name)?.place.clone()
    }
}

/// Returns the command line with these words after the program.
fn line(words: &[String]) -> Vec<OsString> {
    let program = std::iter::once("tepui");
    let words = program.chain(words.iter().map(String::as_str));
    words.map(OsString::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(name: &str, lines: &str) -> Unit {
        let (_, text) = PACKAGED.iter().find(|(known, _)| *known == name).unwrap();
        let mut unit = Unit::parse(name, text);
        unit.take(Path::new("f"), &text_file::settings::parse(lines));
        unit
    }

    fn place(line: usize) -> Option<SourceLine> {
        Some(SourceLine { file: "f".into(), line })
    }

    #[test]
    fn units_of_the_package_are_read_with_their_settings() {
        let master = unit("tepui-master", "MESOS_IP=10.0.0.1\nMESOS_MASTERS=n1,n2\n");
        assert_eq!(master.user.as_deref(), Some("tepui"));
        assert_eq!(master.files, settings::FILES.map(Path::new));
        assert_eq!(master.state, [Path::new("/var/lib/tepui/master")]);
        let matches = master.options().unwrap().matches;
        let text = |name: &str| matches.get_raw(name).unwrap().next().unwrap().to_owned();
        assert_eq!(text("ip"), "10.0.0.1");
        assert_eq!(text("work_dir"), "/var/lib/tepui/master");
        assert_eq!(master.place_of("masters"), place(2));
        let services = unit("tepui-services", "TEPUI_SECRET_FILE=a,b").options().unwrap();
        let state = services.matches.get_raw("state").unwrap().next().unwrap();
        assert_eq!(state, "/var/lib/tepui/services/state");
        assert_eq!(services.matches.get_raw("secret_file").unwrap().len(), 2);
    }

    #[test]
    fn settings_file_overrides_the_unit() {
        let services = unit("tepui-services", "TEPUI_SERVICES_STATE=masters").options().unwrap();
        let state = services.matches.get_raw("state").unwrap().next().unwrap();
        assert_eq!(state, "masters");
    }

    #[test]
    fn options_may_come_before_the_command() {
        for (line, name) in [
            ("--ip 10.0.0.1 master --work-dir=/x", "master"),
            ("--log-level debug --ip=10.0.0.1 agent --master=n1", "agent"),
            ("tepui --state=/x services start --ip=10.0.0.1", "services"),
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let unit = Unit::of_command(&words);
            assert_eq!(unit.name, name);
            let matches = unit.options().unwrap().matches;
            let ip = matches.get_raw("ip").unwrap().next().unwrap();
            assert_eq!(ip, "10.0.0.1", "{line}");
        }
    }

    #[test]
    fn invalid_value_is_found_in_its_line() {
        for (name, lines, line, word) in [
            ("tepui-master", "A=1\nMESOS_PORT=many", 2, "MESOS_PORT"),
            ("tepui-master", "MESOS_MASTERS=a,,b", 1, "MESOS_MASTERS"),
            ("tepui-agent", "\n\nMESOS_RESOURCES=cpus", 3, "MESOS_RESOURCES"),
            ("tepui-agent", "TEPUI_TASK_LOG_FILES=900", 1, "TEPUI_TASK_LOG_FILES"),
            ("tepui-services", "TEPUI_SERVICES_STATE=zk://", 1, "TEPUI_SERVICES_STATE"),
            ("tepui-master", "MESOS_MASTER_DETECTOR=x", 1, "not supported"),
        ] {
            let Err(finding) = unit(name, lines).options() else {
                panic!("{lines} is accepted");
            };
            assert_eq!(finding.place, place(line), "{finding:?}");
            assert!(finding.text.contains(word), "{finding:?}");
        }
    }
}
