//! `tepui example`: small frameworks to learn from.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use os::executable;

use crate::security::SecurityFlags;

/// Runs one of the example frameworks.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui example sleepers --tasks=100 --seconds=1
  tepui example wordcount
  tepui example shards --shards=5                    # persistent volumes
  tepui example primes --workers=10000 --power=9     # kill -9 an agent meanwhile
")]
pub(crate) struct Args {
    #[command(flatten)]
    security: SecurityFlags,
    #[command(subcommand)]
    example: Example,
}

#[derive(Debug, Subcommand)]
enum Example {
    /// Exceed the memory limit of a task
    Balloon(examples::balloon::Args),
    /// Count primes with thousands of actors on all agents
    Primes(examples::primes::Args),
    /// Reserve resources, use them, and release them
    Reservations(examples::reservations::Args),
    /// Search manuals with an executor that keeps its index between tasks
    Search(examples::search::Args),
    /// Keep data in persistent volumes from one task to the next
    Shards(examples::shards::Args),
    /// Run many tasks that sleep
    Sleepers(examples::sleepers::Args),
    /// Keep a task running on every agent
    Soak(examples::soak::Args),
    /// Run a topology of Storm components: spouts and bolts in any language
    Topology(examples::topology::Args),
    /// Count the words of books in two steps
    Wordcount(examples::wordcount::Args),
}

/// Runs the example.
///
/// # Errors
/// Fails if no master answers, or the example fails.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    // Agents may not have these files. They give hosts of actors and executors keys of their own.
    let is_in_task = match &args.example {
        Example::Search(args) => args.executor,
        Example::Soak(args) => args.executor,
        Example::Balloon(args) => args.inflate.is_some(),
        _ => actors::is_host(),
    };
    // The SDK reads the token itself.
    let has_token = std::env::var_os(client::TOKEN_FILE).is_some_and(|file| !file.is_empty());
    let security = match is_in_task || has_token && !args.security.files().admit_a_node() {
        true => None,
        false => Some(args.security.load()?),
    };
    // Tasks and executors of some examples run this program again.
    let program = |name: &str| {
        let tepui = executable().to_string_lossy().into_owned();
        vec![tepui, "example".to_owned(), name.to_owned()]
    };
    match args.example {
        Example::Balloon(mut args) => {
            args.security = security;
            args.program = program("balloon");
            examples::balloon::main(args)
        }
        Example::Primes(mut args) => {
            args.security = security;
            examples::primes::main(args)
        }
        Example::Reservations(mut args) => {
            args.security = security;
            examples::reservations::main(args)
        }
        Example::Search(mut args) => {
            args.security = security;
            args.program = program("search");
            examples::search::main(args)
        }
        Example::Shards(mut args) => {
            args.security = security;
            examples::shards::main(args)
        }
        Example::Sleepers(mut args) => {
            args.security = security;
            examples::sleepers::main(args)
        }
        Example::Soak(mut args) => {
            args.security = security;
            args.program = program("soak");
            examples::soak::main(args)
        }
        Example::Topology(mut args) => {
            args.security = security;
            examples::topology::main(args)
        }
        Example::Wordcount(mut args) => {
            args.security = security;
            args.program = program("wordcount");
            examples::wordcount::main(args)
        }
    }
}
