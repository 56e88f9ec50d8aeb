//! Logging and exit codes of the example programs.

use std::process::ExitCode;

use tracing_subscriber::EnvFilter;

/// Logs to standard error. Shows warnings unless `RUST_LOG` is set.
pub fn init() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    // An error means that the program already has a logger.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| default_log::Lines(std::io::stderr()))
        .try_init();
}

/// Converts the result of a program to its exit code. Prints errors with their causes.
pub fn exit(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}
