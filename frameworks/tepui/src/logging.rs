//! Logging to stderr, as text or JSON, and the export of traces.

use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{LazyLock, OnceLock};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use default_log::OneLine;
use mesos_api::verbosity::LogSwitch;
use os::log_lines;
use telemetry::Exporter;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Registry, reload};

use crate::output;

/// Default log level of daemons.
const DAEMON_LEVEL: &str = "info";
/// Default log level of commands. They print errors themselves, also those of refused connections and unreachable
/// seeds.
const COMMAND_LEVEL: &str = "warn,libproc::security::denials=error,libproc::cluster::members=error";

/// Variable with the file of the audit log.
const AUDIT_LOG: &str = "TEPUI_AUDIT_LOG";

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// One line per event, for people.
    Text,
    /// One JSON object per event, for programs.
    Json,
}

/// Logging options of all commands.
#[derive(Debug, Clone, Args)]
pub(crate) struct LogFlags {
    /// Format of log lines on stderr
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "text",
        env = "TEPUI_LOG_FORMAT",
        value_name = "FORMAT",
        help_heading = "Logging"
    )]
    pub(crate) log_format: LogFormat,

    /// Log level: error, warn, info, debug, trace, or filters such as `master=debug,info` [default:
    /// $RUST_LOG, else info for daemons and warn for other commands]
    #[arg(
        long,
        global = true,
        alias = "logging-level",
        value_name = "LEVEL",
        help_heading = "Logging"
    )]
    pub(crate) log_level: Option<String>,

    /// File for the audit log of a daemon: a line of JSON for each change, refused request, and access to files or
    /// secrets of tasks [default: its log]
    #[arg(
        long,
        global = true,
        env = AUDIT_LOG,
        value_name = "FILE",
        help_heading = "Logging"
    )]
    pub(crate) audit_log: Option<PathBuf>,
}

/// Changes the log level of this program at run time.
static SWITCH: OnceLock<LogSwitch> = OnceLock::new();

/// The logging options of this program, for programs that it starts.
static FLAGS: OnceLock<LogFlags> = OnceLock::new();

/// Gives the logging options of this program to another one.
pub(crate) fn hand_down(command: &mut Command) {
    let Some(flags) = FLAGS.get() else { return };
    match flags.log_format {
        LogFormat::Text => command.env_remove("TEPUI_LOG_FORMAT"), // the variable may contradict the option
        LogFormat::Json => command.env("TEPUI_LOG_FORMAT", "json"),
    };
    if let Some(level) = &flags.log_level {
        command.env("RUST_LOG", level);
    }
}

/// Returns the log level of this program as a variable, for another one.
pub(crate) fn level() -> Option<(&'static str, String)> {
    let level = FLAGS.get()?.log_level.clone()?;
    Some(("RUST_LOG", level))
}

/// Returns the variable with the file of the audit log, for daemons that this program starts.
pub(crate) fn audit_log() -> Option<(&'static str, PathBuf)> {
    let path = FLAGS.get()?.audit_log.clone()?;
    Some((AUDIT_LOG, std::path::absolute(&path).unwrap_or(path)))
}

/// Opens the audit log for a command that changes something without a daemon.
///
/// # Errors
/// Fails if the file cannot be written.
pub(crate) fn open_audit_log() -> Result<()> {
    FLAGS.get().map_or(Ok(()), |flags| flags.open_audit_log())
}

/// Returns the means to change the log level, once logging has started.
pub(crate) fn switch() -> Option<LogSwitch> {
    SWITCH.get().cloned()
}

fn keep(
    first: String,
    reload: impl Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync + 'static,
) {
    let turn = move |level: Option<u32>| {
        let filter = match level {
            None | Some(0) => first.as_str(),
            Some(1) => "debug",
            Some(_) => "trace",
        };
        let filter = EnvFilter::try_new(filter).map_err(|error| error.to_string())?;
        reload(filter).map_err(|error| error.to_string())
    };
    let _ = SWITCH.set(LogSwitch::new(turn)); // called once
}

impl LogFlags {
    /// Opens the audit log of a daemon, or of a command that changes something without one.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(crate) fn open_audit_log(&self) -> Result<()> {
        let Some(path) = self.audit_log.as_ref().filter(|path| !path.as_os_str().is_empty()) else {
            return Ok(());
        };
        let opened = api::audit::write_to(path);
        opened.with_context(|| format!("could not open the audit log {}", path.display()))
    }

    /// Starts logging. A daemon also exports its traces, under the name `daemon`, if its environment
    /// has the address of a collector.
    pub(crate) fn start(&self, daemon: Option<&str>) -> Option<Exporter> {
        let mut flags = self.clone();
        let wanted = self
            .log_level
            .clone()
            .or_else(|| std::env::var("RUST_LOG").ok())
            .filter(|level| !level.is_empty());
        let default = daemon.map_or(COMMAND_LEVEL, |_| DAEMON_LEVEL);
        let level = match wanted.unwrap_or_else(|| default.to_owned()) {
            mesos if mesos.eq_ignore_ascii_case("warning") => "warn".to_owned(),
            level => level,
        };
        let filter = EnvFilter::try_new(&level).unwrap_or_else(|error| {
            output::note(&format!(
                "warning: invalid log level `{level}` ({error}): using {default}"
            ));
            flags.log_level = Some(default.to_owned()); // warn once, not in each process
            EnvFilter::new(default)
        });
        let _ = FLAGS.set(flags); // called once
        if let Some(exporter) = daemon.and_then(exporter) {
            self.log_and_export(level, filter, &exporter);
            return Some(exporter);
        }
        let logs = tracing_subscriber::fmt().with_writer(LogLines);
        // Fails only if logging was started before.
        let _ = match self.log_format {
            LogFormat::Text => {
                let logs = logs.with_ansi(io::stderr().is_terminal());
                let logs = logs.with_env_filter(filter).with_filter_reloading();
                let handle = logs.reload_handle();
                keep(level, move |filter| handle.reload(filter));
                logs.try_init()
            }
            LogFormat::Json => {
                let logs = logs.json().flatten_event(true);
                let logs = logs.with_env_filter(filter).with_filter_reloading();
                let handle = logs.reload_handle();
                keep(level, move |filter| handle.reload(filter));
                logs.try_init()
            }
        };
        None
    }

    /// Starts logging and the export of traces. The log level has no effect on the traces.
    fn log_and_export(&self, level: String, filter: EnvFilter, exporter: &Exporter) {
        let (filter, handle) = reload::Layer::new(filter);
        keep(level, move |filter| handle.reload(filter));
        let logs = tracing_subscriber::fmt::layer().with_writer(LogLines);
        let logs: Box<dyn Layer<Registry> + Send + Sync> = match self.log_format {
            LogFormat::Text => logs.with_ansi(io::stderr().is_terminal()).boxed(),
            LogFormat::Json => logs.json().flatten_event(true).boxed(),
        };
        let registry = tracing_subscriber::registry().with(logs.with_filter(filter));
        // Fails only if logging was started before.
        let _ = registry.with(exporter.layer()).try_init();
    }
}

/// Returns the exporter for a daemon, if a variable has the address of a collector.
fn exporter(daemon: &str) -> Option<Exporter> {
    if !telemetry::is_requested() {
        return None;
    }
    match Exporter::from_env(daemon) {
        Ok(exporter) => {
            for error in exporter.ignored() {
                output::note(&format!("warning: ignored a setting of traces: {error}"));
            }
            Some(exporter)
        }
        Err(error) => {
            output::note(&format!("warning: no traces are exported: {error}"));
            None
        }
    }
}

/// True if standard error is a stream to the journal of systemd. Processes with other streams also inherit the
/// variable.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    nix::sys::stat::fstat(io::stderr())
        .is_ok_and(|own| stream == format!("{}:{}", own.st_dev, own.st_ino))
});

/// Returns a text for standard error: with priorities if that leads to the journal.
pub(crate) fn for_stderr(level: Level, text: String) -> String {
    if *IS_JOURNAL { with_priority(level, &text) } else { text }
}

/// Begins each line with a priority of syslog, which the journal removes and stores.
fn with_priority(level: Level, text: &str) -> String {
    let priority = match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    };
    text.split_inclusive('\n').flat_map(|line| [priority, line]).collect()
}

/// Creates a writer to standard error for each event.
struct LogLines;

/// Writes one event of this level.
struct LogLine(Level);

impl MakeWriter<'_> for LogLines {
    type Writer = LogLine;

    fn make_writer(&self) -> LogLine {
        LogLine(Level::INFO)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LogLine {
        LogLine(*event.level())
    }
}

impl Write for LogLine {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let text = for_stderr(self.0, format!("{}\n", OneLine(text.trim_end_matches('\n'))));
        log_lines::writer().write_all(text.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_an_event_has_its_priority() {
        assert_eq!(with_priority(Level::WARN, "a\nb\n"), "<4>a\n<4>b\n");
        assert_eq!(with_priority(Level::ERROR, "error: a"), "<3>error: a");
    }
}
