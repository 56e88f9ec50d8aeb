//! `tepui snapshot`: saves the state of a cluster or a scheduler, and restores it.

mod apps;
mod content;
mod homes;
mod inspect;
mod moving;
mod place;
mod restore;
mod save;
mod schedules;
mod source;
mod uploads;
mod work_dir;

use std::process::ExitCode;

use anyhow::Result;

pub(crate) use work_dir::WorkDir;

/// Saves the state of a cluster or a scheduler to a file, shows what is in it, and restores it.
///
/// A snapshot of a cluster contains what its masters store: registered agents, quotas, weights, the
/// maintenance schedule, the state of schedulers that store it with the masters, and the uploads that
/// schedulers need. Sandboxes, images and settings files are not included.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui snapshot save backup.tepui                                # of a running cluster
  tepui snapshot inspect backup.tepui
  tepui snapshot inspect backup.tepui --app=shop/db | tepui services apply -    # restores one app
  tepui snapshot restore backup.tepui                             # into a running cluster
  tepui snapshot save --work-dir=/var/lib/tepui/master backup.tepui         # of a stopped master
  tepui snapshot save --state=/var/lib/tepui/services/state apps.tepui      # of a stopped scheduler
")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    Save(save::Args),
    Inspect(inspect::Args),
    Restore(restore::Args),
    Move(moving::Args),
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the subcommand fails.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    match &args.what {
        What::Save(args) => save::run(args),
        What::Inspect(args) => inspect::run(args),
        What::Restore(args) => restore::run(args),
        What::Move(args) => moving::run(args),
    }
}
