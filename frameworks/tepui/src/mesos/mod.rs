//! Translates the options and variables of Apache Mesos before the command line is parsed.
//!
//! One table for masters and one for agents tell what happens to each option.

mod agent;
mod master;

use std::collections::BTreeSet;
use std::ffi::OsString;

use anyhow::{Result, anyhow, bail};
use small_code::Collect as _;

use crate::{early_options, settings};

/// An option of Apache Mesos.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flag {
    /// Current name, followed by earlier names, separated by spaces.
    names: &'static str,
    /// True for boolean options, which can be given as `--name` and `--no-name`.
    switch: bool,
    becomes: Becomes,
}

/// What happens to an option.
#[derive(Debug, Clone, Copy)]
enum Becomes {
    /// Becomes the option of tepui with the same name.
    Ours,
    /// Requests protection that has to exist: see [`crate::guards`].
    Guard,
    /// Has no effect. Logs a warning with the reason, unless the value is one of `usual`, which are
    /// separated by `|`.
    Nothing { usual: &'static str, why: &'static str },
    /// The program does not start, unless the value is the `usual` one.
    Refusal { usual: &'static str, why: &'static str },
    /// Contains a command that prints the IP address to use.
    Address,
}

const fn ours(names: &'static str) -> Flag {
    flag(names, Becomes::Ours)
}

const fn guard(names: &'static str) -> Flag {
    flag(names, Becomes::Guard)
}

const fn nothing(names: &'static str, usual: &'static str, why: &'static str) -> Flag {
    flag(names, Becomes::Nothing { usual, why })
}

const fn refusal(names: &'static str, usual: &'static str, why: &'static str) -> Flag {
    flag(names, Becomes::Refusal { usual, why })
}

const fn flag(names: &'static str, becomes: Becomes) -> Flag {
    Flag { names, switch: false, becomes }
}

/// Marks an option as boolean.
const fn switch(flag: Flag) -> Flag {
    Flag { switch: true, ..flag }
}

/// Logging options of masters and agents.
const LOGS: &[Flag] = &[
    switch(nothing("quiet", "false", "use --log-level=off instead")),
    ours("logging_level"),
    nothing("log_dir", "", LOG),
    nothing("logbufsecs", "0", "log lines are never buffered"),
    switch(nothing("initialize_driver_logging", "true", "there is no native driver")),
];

const LOG: &str = "the log is written to standard error: redirect it with `2>>FILE`, or use the journal of systemd";
const CRAM: &str = "nodes authenticate with --secret-file or certificates instead";
const MODULES: &str = "modules of Apache Mesos cannot be loaded";

/// A translated command line.
#[derive(Debug, Default)]
pub(crate) struct Translated {
    /// The arguments to parse.
    pub(crate) arguments: Vec<OsString>,
    /// Warnings about options without effect, to log once logging has started.
    pub(crate) warnings: Vec<String>,
}

impl Translated {
    /// Logs the warnings.
    pub(crate) fn warn(&self) {
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
    }
}

/// Moves options behind the command that has them, and translates the options and variables of a master or an agent.
/// `program`: the definition of the command line.
///
/// # Errors
/// Fails if an option requests something that does not exist and must not be ignored.
pub(crate) fn translate(
    program: &clap::Command,
    arguments: impl IntoIterator<Item = OsString>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Translated> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let mut arguments = early_options::moved(program, &arguments);
    let Some((place, table)) = daemon(&arguments) else {
        return Ok(Translated { arguments, warnings: Vec::new() });
    };
    let mut flags = arguments.split_off(place + 1).into_iter().peekable();
    let mut translator = Translator {
        translated: Translated { arguments, warnings: Vec::new() },
        given: Vec::new(),
    };
    while let Some(argument) = flags.next() {
        let text = argument.to_str().and_then(|text| text.strip_prefix("--"));
        let Some(text) = text.filter(|text| !text.is_empty()) else {
            translator.translated.arguments.push(argument);
            continue;
        };
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (text, None),
        };
        let Some((flag, value)) = find(&table, name, value) else {
            let (name, rest) = text.split_at(name.len());
            let own = format!("--{}{rest}", name.replace('_', "-"));
            translator.translated.arguments.push(own.into());
            continue;
        };
        let is_value = |next: &OsString| !next.to_string_lossy().starts_with("--");
        let value = match value {
            Some(value) => value,
            None => match flags.next_if(is_value) {
                Some(value) => value.to_string_lossy().into_owned(),
                None => bail!("--{name} needs a value: --{name}=VALUE"),
            },
        };
        translator.take(flag, &format!("--{name}"), &value)?;
    }
    for flag in &table {
        translator.take_variable(flag, &variable)?;
    }
    Ok(translator.translated)
}

/// Returns the variables of all options in the tables, also those without effect.
pub(crate) fn variables() -> BTreeSet<String> {
    let tables = [master::FLAGS, agent::FLAGS, LOGS];
    let names = tables.into_iter().flatten().flat_map(Flag::names);
    names.map(variable).collect_set()
}

/// Returns the variable of an option of Apache Mesos.
fn variable(name: &str) -> String {
    format!("MESOS_{}", name.to_uppercase())
}

/// Returns the position of the `master` or `agent` command, and its table.
fn daemon(arguments: &[OsString]) -> Option<(usize, Vec<Flag>)> {
    let mut words = arguments.iter().enumerate().skip(1);
    while let Some((place, word)) = words.next() {
        match word.to_str()? {
            "--log-format" | "--log-level" | "--logging-level" | "--audit-log" => {
                words.next();
            }
            "master" => return Some((place, [master::FLAGS, LOGS].concat())),
            "agent" => return Some((place, [agent::FLAGS, LOGS].concat())),
            flag if flag.starts_with('-') => {}
            _ => return None,
        }
    }
    None
}

/// Finds an option by its name, also with `no-` before it. Returns its value if the name implies
/// one.
fn find<'a>(
    table: &'a [Flag],
    name: &str,
    value: Option<String>,
) -> Option<(&'a Flag, Option<String>)> {
    let name = name.replace('-', "_");
    let named = |name: &str| table.iter().find(|flag| flag.names().any(|own| own == name));
    if let Some(flag) = named(&name) {
        let value = value.or_else(|| flag.switch.then(|| "true".to_owned()));
        return Some((flag, value));
    }
    let flag = named(name.strip_prefix("no_")?)?;
    (flag.switch && value.is_none()).then(|| (flag, Some("false".to_owned())))
}

impl Flag {
    fn names(&self) -> std::str::Split<'static, char> {
        self.names.split(' ')
    }

    fn name(&self) -> &'static str {
        self.names().next().unwrap_or_default()
    }
}

struct Translator {
    translated: Translated,
    /// Names of options on the command line. Their variables are ignored.
    given: Vec<&'static str>,
}

impl Translator {
    /// Translates an option. `said`: its spelling on the command line.
    fn take(&mut self, flag: &Flag, said: &str, value: &str) -> Result<()> {
        self.given.push(flag.name());
        let value = match value {
            "1" if flag.switch => "true",
            "0" if flag.switch => "false",
            value => value,
        };
        let is = |usual: &str| {
            let mut all = usual.split('|');
            all.any(|usual| value.trim().eq_ignore_ascii_case(usual))
        };
        let ours = match flag.becomes {
            Becomes::Ours => format!("--{}={value}", flag.name().replace('_', "-")),
            Becomes::Guard => format!("--asked-guard={}={value}", flag.name()),
            Becomes::Nothing { usual, .. } | Becomes::Refusal { usual, .. } if is(usual) => {
                return Ok(());
            }
            Becomes::Nothing { why, .. } => {
                let warning = format!("{said} has no effect here: {why}");
                self.translated.warnings.push(warning);
                return Ok(());
            }
            Becomes::Refusal { why, .. } => {
                bail!("{said} is not supported: {why}")
            }
            Becomes::Address => format!("--ip={}", printed(said, value)?),
        };
        self.translated.arguments.push(ours.into());
        Ok(())
    }

    /// Translates a variable, unless the command line has the option. Variables that request
    /// protection are checked elsewhere.
    fn take_variable(
        &mut self,
        flag: &Flag,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<()> {
        if self.given.contains(&flag.name()) || matches!(flag.becomes, Becomes::Guard) {
            return Ok(());
        }
        let set = flag.names().find_map(|name| {
            let name = self::variable(name);
            let value = variable(&name).filter(|value| !value.is_empty())?;
            Some((name, value))
        });
        match set {
            Some((name, value)) => self.take(flag, &settings::described(&name), &value),
            None => Ok(()),
        }
    }
}

/// Runs a command, and returns the address that it prints.
fn printed(said: &str, command: &str) -> Result<String> {
    let ran = std::process::Command::new("sh").args(["-c", command]).output();
    let ran = ran.map_err(|error| anyhow!("{said}: could not run `{command}`: {error}"))?;
    let text = String::from_utf8_lossy(&ran.stdout).trim().to_owned();
    if !ran.status.success() || text.is_empty() {
        let complaint = String::from_utf8_lossy(&ran.stderr);
        let status = ran.status;
        bail!("{said}: `{command}` did not print an address ({status}) {}", complaint.trim());
    }
    Ok(text)
}

#[cfg(test)]
mod tests;
