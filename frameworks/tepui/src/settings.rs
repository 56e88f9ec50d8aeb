//! Settings of daemons: environment variables, which systemd reads from two files in `/etc/default`.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context as _, bail};
use clap::Arg;
use nix::unistd::{Pid, getppid};
use sdk::SecurityFiles;
use sdk::security::{SECRET_FILE, TLS_CA, TLS_CERT, TLS_KEY};
use text_file::settings::{self, Content, Setting};

/// The settings file of the operator.
pub(crate) const FILE: &str = "/etc/default/tepui";
/// The settings file that `tepui setup` writes. It is not in the private `/etc/tepui`, because commands of all users
/// read it.
pub(crate) const CLUSTER_FILE: &str = "/etc/default/tepui-cluster";
/// The settings files in the order in which the units read them. The last value of a variable counts.
pub(crate) const FILES: [&str; 2] = [CLUSTER_FILE, FILE];
/// Variable with the masters that commands use.
pub(crate) const MASTER: &str = "TEPUI_MASTER";
/// Maximum size of a settings file, in bytes.
const FILE_MAX: u64 = 1 << 20;

/// Reads a settings file.
///
/// # Errors
/// Fails if the file cannot be read.
pub(crate) fn read(path: &Path) -> anyhow::Result<Content> {
    let named = || format!("could not read {}", path.display());
    let bytes = text_file::bytes(path, FILE_MAX).with_context(named)?;
    settings::read(&bytes).with_context(named)
}

/// The settings of this machine as its daemons get them, each with its file.
#[derive(Debug)]
pub(crate) struct MachineSettings(Vec<(&'static str, Setting)>);

impl MachineSettings {
    /// Reads the [`FILES`], except those that are missing or private.
    pub(crate) fn read() -> MachineSettings {
        MachineSettings::of(FILES.map(|file| read(Path::new(file)).unwrap_or_default()))
    }

    /// Combines the contents of the [`FILES`].
    pub(crate) fn of(contents: [Content; 2]) -> MachineSettings {
        let mut all = Vec::new();
        for (file, content) in FILES.into_iter().zip(contents) {
            all.extend(content.settings.into_iter().map(|setting| (file, setting)));
        }
        MachineSettings(all)
    }

    /// Returns the value of a variable. `None`: it is not set, or empty.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.deciding(name)
            .map(|(_, setting)| setting.value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// Returns the file and line that decide a variable.
    pub(crate) fn place(&self, name: &str) -> Option<String> {
        self.deciding(name).map(|(file, setting)| format!("{file}, line {}", setting.line))
    }

    /// Returns the files with which this machine authenticates to its cluster.
    pub(crate) fn credentials(&self) -> SecurityFiles {
        let secrets = self.value(SECRET_FILE).into_iter().flat_map(|files| files.split(','));
        SecurityFiles {
            secrets: secrets.map(PathBuf::from).collect(),
            certificate: self.value(TLS_CERT).map(PathBuf::from),
            key: self.value(TLS_KEY).map(PathBuf::from),
            authorities: self.value(TLS_CA).map(PathBuf::from),
        }
    }

    fn deciding(&self, name: &str) -> Option<&(&'static str, Setting)> {
        self.0.iter().rfind(|(_, setting)| setting.name == name)
    }
}

/// Checks that systemd has read the security settings of the settings file, if it has started this process.
///
/// # Errors
/// Fails if it ignores one of them because of the encoding of the file: the cluster would be open to everyone.
pub(crate) fn check_encoding(command: &clap::Command) -> anyhow::Result<()> {
    // The main process of a unit has this variable, and systemd as its parent.
    if std::env::var_os("INVOCATION_ID").is_none() || getppid() != Pid::from_raw(1) {
        return Ok(());
    }
    // The file may be missing, or private.
    let content = read(Path::new(FILE)).unwrap_or_default();
    match unread_guard(command, &content, |name| std::env::var_os(name).is_some()) {
        None => Ok(()),
        Some(setting) => bail!(
            "{} in {FILE} (line {}) has no effect, because systemd cannot read it: save the file as UTF-8 without a \
             byte-order mark, and check it with `tepui check`",
            setting.name,
            setting.line
        ),
    }
}

/// Returns a security setting that was lost because of the encoding of the file.
fn unread_guard<'a>(
    command: &clap::Command,
    content: &'a Content,
    is_set: impl Fn(&str) -> bool,
) -> Option<&'a Setting> {
    let mut guards = Vec::new();
    if !content.unread.is_empty() {
        let is_guard = |arg: &Arg| arg.get_help_heading() == Some("Security");
        collect(command, &is_guard, &mut guards);
    }
    let mut unread = content.unread.iter();
    unread.find(|setting| guards.contains(&setting.name) && !is_set(&setting.name))
}

/// Returns the variables that set an option, which is given as the help prints it: `--port <PORT>`.
pub(crate) fn variables_of(mut command: clap::Command, option: &str) -> Vec<String> {
    command.build(); // options are printed only then
    let mut names = Vec::new();
    collect(&command, &|arg| arg.to_string() == option, &mut names);
    names
}

/// Adds the names of the variables that set the wanted options of a command and its subcommands.
fn collect(command: &clap::Command, is_wanted: &dyn Fn(&Arg) -> bool, names: &mut Vec<String>) {
    for arg in command.get_arguments().filter(|arg| is_wanted(arg)) {
        let variable = arg.get_env().and_then(|name| name.to_str());
        names.extend(variable.map(str::to_owned));
        // Options of Apache Mesos have variables without a declaration.
        let aliases = arg.get_all_aliases().unwrap_or_default();
        let all = arg.get_long().into_iter().chain(aliases);
        names.extend(all.map(|name| format!("MESOS_{}", name.replace('-', "_").to_uppercase())));
    }
    for command in command.get_subcommands() {
        collect(command, is_wanted, names);
    }
}

/// Returns the name of a variable of this process, with the line of the settings file that sets it.
pub(crate) fn described(name: &str) -> String {
    static SETTINGS: LazyLock<MachineSettings> = LazyLock::new(MachineSettings::read);
    let is_from_file =
        SETTINGS.value(name).unwrap_or_default() == std::env::var(name).unwrap_or_default();
    match SETTINGS.place(name).filter(|_| is_from_file) {
        Some(place) => format!("{name} ({place})"),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn lost_security_settings_are_found() {
        let read = |text: &str| settings::read(format!("\u{feff}{text}").as_bytes()).unwrap();
        let lost = |text: &str, is_set| {
            let content = read(text);
            unread_guard(&Cli::command(), &content, |_| is_set).map(|setting| setting.name.clone())
        };
        for name in [
            "TEPUI_SECRET_FILE",
            "TEPUI_TLS_CERT",
            "MESOS_CREDENTIALS",
            "MESOS_AUTHENTICATE_HTTP_READWRITE",
        ] {
            let text = format!("{name}=/a\n");
            assert_eq!(lost(&text, false).as_deref(), Some(name));
            assert_eq!(lost(&text, true), None, "another file sets it");
        }
        assert_eq!(lost("MESOS_PORT=5050\n", false), None);
        assert_eq!(lost("# ours\nTEPUI_SECRET_FILE=/a\n", false), None);
    }
}
