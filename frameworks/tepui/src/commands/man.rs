//! `tepui man`: writes manual pages, for packages.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use archives::Access;
use clap::CommandFactory as _;
use clap_mangen::Man;

use crate::cli::Cli;
use crate::output::{self, Existing};

/// Writes a manual page for each command.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to write to
    directory: PathBuf,
}

/// Writes the pages.
///
/// # Errors
/// Fails if the directory cannot be written.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let mut all = Cli::command().disable_help_subcommand(true);
    all.build();
    let mut left = vec![all];
    while let Some(command) = left.pop() {
        let inner = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        left.extend(inner.cloned());
        let (page, mut text) = (Man::new(command), Vec::new());
        page.render(&mut text)?;
        let path = args.directory.join(page.get_filename());
        output::file(&path, Access::Shared, Existing::Replaced, &text)?;
    }
    Ok(ExitCode::SUCCESS)
}
