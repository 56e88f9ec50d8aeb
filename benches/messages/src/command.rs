//! The benchmarks of messages as subcommands, which `tepui bench` and `tepui-bench` both have.

use std::io;
use std::process::Command;

use crate::measure::page::Outputs;
use crate::{actors, remote};

/// A benchmark of messages, with its options.
#[derive(Debug, clap::Subcommand)]
#[non_exhaustive]
pub enum Benchmark {
    /// Message patterns between processes of one node, compared with tokio's channels in the same run
    #[command(after_help = "\
Examples:
  tepui bench actors
  tepui bench actors --list
  tepui bench actors --patterns=ring,ask-1 --arbiters=1,2,4 --rounds=9
  tepui bench actors --patterns=ask-paced --json=asks.json --plot=asks.svg
  tepui bench actors --once --patterns=ring --arbiters=1     # for a profiler
")]
    Actors(actors::Args),
    /// Messages between two nodes, compared with raw sockets in the same run
    #[command(after_help = "\
Examples:
  tepui bench serve --bind=10.0.0.7:5060     # there
  tepui bench remote 10.0.0.7:5060           # here
  tepui bench remote                         # both on this machine
  tepui bench remote --bytes=4KB --senders=4 --in-flight=16 --seconds=2
  tepui bench remote --cases=paced --rate=20000 --plot=latency.svg
  tepui bench remote --cases=round-trip,ask-100 --json=-
")]
    Remote(remote::Args),
    /// One message to many actors on several nodes: sent once per node, compared with once per actor
    #[command(after_help = "\
Examples:
  tepui bench broadcast
  tepui bench broadcast --bytes=100 --actors=1000
")]
    Broadcast(remote::broadcast::Args),
    /// Receive the messages of `tepui bench remote` from another machine, until Ctrl-C
    #[command(after_help = "\
Examples:
  tepui bench serve --bind=10.0.0.7:5060
")]
    Serve(remote::ServeArgs),
}

impl Benchmark {
    /// Runs the benchmark and prints the results.
    ///
    /// `parent` returns a command that runs this program, with all words that come before the name
    /// of a benchmark. The benchmarks start their other OS processes with it.
    ///
    /// # Errors
    /// Fails if the options are invalid, or a measurement does not complete.
    pub fn run(&self, parent: impl Fn() -> io::Result<Command>) -> anyhow::Result<()> {
        let child = |name: &str| -> io::Result<Command> {
            let mut command = parent()?;
            command.arg(name);
            Ok(command)
        };
        let (result, outputs) = match self {
            Benchmark::Actors(args) => (actors::run(args, || child("actors")), &args.outputs),
            Benchmark::Remote(args) => (remote::run(args, || child("serve")), &args.outputs),
            Benchmark::Broadcast(args) => {
                (remote::broadcast::run(args, || child("serve")), &args.outputs)
            }
            Benchmark::Serve(args) => return remote::serve(args),
        };
        result.or_else(|error| ignore_closed_output(error, outputs))
    }
}

/// Succeeds if a reader such as `head` has closed standard output, unless a file was still to be written.
fn ignore_closed_output(error: anyhow::Error, outputs: &Outputs) -> anyhow::Result<()> {
    if error.downcast_ref().map(io::Error::kind) != Some(io::ErrorKind::BrokenPipe) {
        return Err(error);
    }
    match outputs.json.iter().chain(&outputs.plot).find(|path| path.as_os_str() != "-") {
        Some(path) => Err(error
            .context(format!("standard output was closed, so {} may be missing", path.display()))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Subcommand as _;

    use super::*;

    #[test]
    fn closed_output_is_an_error_only_if_a_file_is_lost() {
        let succeeds = |kind: io::ErrorKind, json: &str| {
            let outputs = Outputs { json: Some(json.into()), plot: None };
            ignore_closed_output(io::Error::from(kind).into(), &outputs).is_ok()
        };
        assert!(succeeds(io::ErrorKind::BrokenPipe, "-"));
        assert!(!succeeds(io::ErrorKind::BrokenPipe, "a.json"));
        assert!(!succeeds(io::ErrorKind::StorageFull, "-"));
    }

    #[test]
    fn examples_name_existing_patterns() {
        let mut all = Benchmark::augment_subcommands(clap::Command::new("bench"));
        let help =
            all.find_subcommand_mut("actors").expect("it exists").render_long_help().to_string();
        let lists = help.split_whitespace().filter_map(|word| word.strip_prefix("--patterns="));
        let names: Vec<&str> = lists.flat_map(|list| list.split(',')).collect();
        assert!(!names.is_empty(), "{help}");
        for name in names {
            assert!(actors::all().any(|pattern| pattern.name == name), "{name}");
        }
    }
}
