//! The program `tepui`: all daemons of a cluster, and the commands to use it.
//!
//! This library is not meant for other programs. It is apart from `main.rs`, which every new commit compiles again.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
// These macros panic if the reader of a pipe has exited: use the module `output`.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod access_flags;
mod authentication;
mod cli;
mod client;
mod command_words;
mod commands;
mod containers;
mod copying;
mod device_flags;
mod early_options;
mod escaping;
mod exit;
mod fetching;
mod file_names;
mod flags;
mod format;
mod gate;
mod guards;
mod habits;
mod help;
mod hints;
mod ids;
mod images;
mod job_files;
mod last_words;
mod logging;
mod machine_defaults;
mod mesos;
mod misplaced;
mod named_volumes;
mod output;
#[cfg(test)]
mod package;
mod published;
#[cfg(test)]
mod reference;
mod rights;
mod run;
mod runs;
#[cfg(test)]
mod same_task;
mod schedulers;
mod security;
mod setting_names;
mod settings;
mod table;
mod task_flags;
mod task_usage;
mod terminal_session;
mod top;
mod variables;
mod views;
mod workstation;

use std::process::ExitCode;

use clap::CommandFactory as _;
use common_features as _; // only selects features; Cargo would report it as unused

/// Runs the command line of this OS process. `--version` prints the `commit`. `None`: it is unknown.
pub fn main(commit: Option<&str>) -> ExitCode {
    // The zygote forks, so it comes before anything that could start a thread.
    if std::env::args_os().nth(1).is_some_and(|word| word == "zygote") {
        commands::hidden::zygote();
    }
    cli::set_commit(commit);
    if let Some(code) = commands::hadoop::called() {
        return code;
    }
    let variable = |name: &str| std::env::var(name).ok();
    let translated = match mesos::translate(&cli::Cli::command(), std::env::args_os(), variable) {
        Ok(translated) => translated,
        Err(error) => return exit::code(Err(error)),
    };
    if let Some(shown) = commands::bench::full_help(&translated.arguments) {
        return exit::code(shown);
    }
    let cli = cli::Cli::read(&translated.arguments);
    // Dropped when the command is done: sends the last traces.
    let _exporter = cli.log.start(cli.command.daemon());
    if cli.command.daemon().is_some()
        && let Err(error) = cli.log.open_audit_log()
    {
        return exit::code(Err(error));
    }
    translated.warn();
    // Daemons that another command starts have its environment: it warns for all of them.
    let is_child = translated.arguments.iter().any(|word| word == "--child");
    if cli.command.reads_settings() && !is_child {
        let command = cli::Cli::command();
        setting_names::warn_unknown(&command);
        if let Err(error) = settings::check_encoding(&command) {
            return exit::code(Err(error));
        }
    }
    exit::code(cli.command.run())
}
