//! `tepui check`: finds mistakes in the settings of this machine before its daemons start.

mod access;
mod certificates;
mod daemon;
pub(super) mod peers;
mod report;
pub(crate) mod unit;
mod zookeeper;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::CommandFactory as _;

use self::report::{Finding, Level, Report, SourceLine};
use self::unit::Unit;
use crate::cli::Cli;
use crate::setting_names::{Names, no_effect};
use crate::{exit, output, settings};

/// Checks settings files and the daemons that use them, without starting anything.
///
/// Reports misspelled and invalid settings, names that cannot be resolved, unusable secrets and
/// certificates, ports in use, full disks, and masters that do not answer or reject this machine.
/// Each finding says what to do. Run it as root, because the files of daemons are private.
///
/// Exits with 0 if there are no errors, with 1 if there are, and with 2 if the command line is
/// invalid.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui check                                 # /etc/default/tepui and the daemons of this machine
  tepui check new-settings --unit=master      # a file that is not installed yet
  tepui check --offline --json
  tepui check -- master --masters=n1,n2,n3 --work-dir=/var/lib/tepui    # without systemd
")]
pub(crate) struct Args {
    /// Settings files to check [default: those of the units, such as /etc/default/tepui]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Daemon to check, such as master or tepui-agent. Repeatable [default: those that start with
    /// this machine]
    #[arg(long, value_name = "UNIT", value_delimiter = ',')]
    unit: Vec<String>,
    /// Do not ask the masters
    #[arg(long)]
    offline: bool,
    /// Treat warnings as errors
    #[arg(long)]
    strict: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Command line of a daemon to check instead of the units, with the variables of this process
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "unit")]
    command: Vec<String>,
}

/// Checks the settings.
///
/// # Errors
/// Fails if a file cannot be read, or a unit does not exist.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let mut units = units(args)?;
    let mut report = Report::default();
    let mut files: Vec<PathBuf> = args.files.clone();
    if files.is_empty() {
        // In the order of the units, because later files override earlier ones.
        for file in units.iter().flat_map(Unit::files) {
            if !files.contains(file) {
                files.push(file.clone());
            }
        }
        files.retain(|file| file.exists()); // units start without it
        if files.is_empty() && args.command.is_empty() {
            let text = format!(
                "{} does not exist: name the settings file, or give the command line of a daemon \
                 after `--`, as in `tepui check -- master --ip=10.0.0.1`",
                settings::FILE
            );
            return Err(exit::error(exit::USAGE, text));
        }
    } else if args.command.is_empty() {
        // The named files stand for that of the operator.
        let of_setup = PathBuf::from(settings::CLUSTER_FILE);
        if of_setup.exists() && !files.contains(&of_setup) {
            files.insert(0, of_setup);
        }
    }
    let names = Names::new(&Cli::command());
    for file in &files {
        let content = settings::read(file)?;
        for finding in spelling(file, &content, &names) {
            report.add(finding);
        }
        for unit in &mut units {
            if !args.files.is_empty() || unit.files().contains(file) {
                unit.take(file, &content);
            }
        }
    }
    super::alone(async {
        for unit in &units {
            for finding in daemon::check(unit, !args.offline).await {
                report.add(finding);
            }
        }
        Ok(())
    })?;
    report.sort();
    if args.json {
        output::json(&report.json())?;
    } else {
        let files = files.iter().map(|file| file.display().to_string());
        let checked = files.chain(units.iter().map(|unit| unit.name.clone()));
        output::line(&report.text(&checked.collect::<Vec<_>>().join(", ")))?;
    }
    let failed = report.count(Level::Error) > 0 || args.strict && report.count(Level::Warning) > 0;
    Ok(match failed {
        true => ExitCode::from(exit::FAILED),
        false => ExitCode::SUCCESS,
    })
}

/// Returns the daemons to check.
fn units(args: &Args) -> Result<Vec<Unit>> {
    if !args.command.is_empty() {
        return Ok(vec![Unit::of_command(&args.command)]);
    }
    let names = match args.unit.is_empty() {
        true => unit::enabled(),
        false => args.unit.clone(),
    };
    let find = |name: &String| {
        let missing = || {
            let text = format!(
                "there is no unit {name}: use master, agent, schedulers, services, jobs or cron, or give the \
                 command line of the daemon after `--`"
            );
            exit::error(exit::USAGE, text)
        };
        Unit::find(name).ok_or_else(missing)
    };
    names.iter().map(find).collect()
}

/// Returns the lines of a settings file without effect.
fn spelling(file: &Path, content: &text_file::settings::Content, names: &Names) -> Vec<Finding> {
    let finding = |line, text| Finding {
        level: Level::Warning,
        place: Some(SourceLine { file: file.to_owned(), line }),
        units: Vec::new(),
        text,
    };
    let mistakes = content.warnings.iter().map(|(line, text)| finding(*line, text.clone()));
    let unknown = content.settings.iter().filter(|setting| names.is_unknown(&setting.name));
    let unknown = unknown.map(|setting| {
        let text = format!("{} {}", setting.name, no_effect(names, &setting.name));
        finding(setting.line, text)
    });
    mistakes.chain(unknown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_settings_are_found() {
        let content =
            text_file::settings::parse("MESOS_IP=10.0.0.1\nMESOS_MASTRES=a,b\nexport A=1\n");
        let findings = spelling(Path::new("f"), &content, &Names::new(&Cli::command()));
        let found = findings.iter().map(|finding| {
            let line = finding.place.as_ref().map(|place| place.line);
            (line, finding.text.contains("MESOS_MASTERS"))
        });
        assert_eq!(found.collect::<Vec<_>>(), [(Some(3), false), (Some(2), true)]);
    }

    #[test]
    fn packaged_settings_are_valid() {
        let text = include_str!("../../../package/tepui.default");
        // Also those in comments.
        for text in
            [text.to_owned(), text.replace("\n#MESOS", "\nMESOS").replace("\n#TEPUI", "\nTEPUI")]
        {
            let content = text_file::settings::parse(&text);
            assert!(content.settings.len() > 1);
            let findings = spelling(Path::new("f"), &content, &Names::new(&Cli::command()));
            assert_eq!(findings, []);
        }
    }
}
