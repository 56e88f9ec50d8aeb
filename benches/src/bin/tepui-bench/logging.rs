//! Logging to standard error, with the same flags as `tepui`.

use std::io::{self, IsTerminal as _};

use clap::ValueEnum;
use tracing_subscriber::EnvFilter;

/// Default log level.
const DEFAULT_LEVEL: &str = "warn";

/// Format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text, one line per event.
    Text,
    /// JSON, one object per event.
    Json,
}

/// Log flags of all benchmarks.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Format of the log on standard error
    #[arg(
        long,
        global = true,
        value_enum,
        default_value = "text",
        env = "TEPUI_LOG_FORMAT",
        value_name = "FORMAT",
        help_heading = "Logging"
    )]
    log_format: Format,
    /// Log level: error, warn, info, debug, trace, or a filter such as `sdk=debug`
    #[arg(
        long,
        global = true,
        alias = "logging-level",
        value_name = "LEVEL",
        env = "RUST_LOG",
        default_value = DEFAULT_LEVEL,
        help_heading = "Logging"
    )]
    log_level: String,
}

impl Flags {
    /// Starts logging.
    pub(crate) fn start(&self) {
        let level = match self.log_level.as_str() {
            mesos if mesos.eq_ignore_ascii_case("warning") => DEFAULT_LEVEL,
            level => level,
        };
        let filter = EnvFilter::try_new(level).unwrap_or_else(|error| {
            let instead = format!("({error}): using {DEFAULT_LEVEL}");
            eprintln!("warning: invalid log level `{level}` {instead}");
            EnvFilter::new(DEFAULT_LEVEL)
        });
        let log = tracing_subscriber::fmt().with_writer(io::stderr).with_env_filter(filter);
        match self.log_format {
            Format::Text => log.with_ansi(io::stderr().is_terminal()).init(),
            Format::Json => log.json().flatten_event(true).init(),
        }
    }
}
