//! `tepui hadoop`, also under the name `hadoop` or `hdfs`: a command line like Hadoop's.

use std::env;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;

/// File names under which this program runs this command.
const NAMES: [&str; 2] = ["hadoop", "hdfs"];
/// Command line by which tasks of a job run this program: the one of their agent.
const PROGRAM: [&str; 4] = ["sh", "-c", "exec \"$TEPUI\" hadoop \"$@\"", "hadoop"];

/// Runs Hadoop Streaming jobs as tasks, and reads and writes HDFS.
///
/// The command line is that of Hadoop, so that mrjob and scripts run unmodified. Hadoop itself is
/// not needed. A link to this program with the name `hadoop` does the same.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui hadoop fs -ls hdfs:///logs
  tepui hadoop jar hadoop-streaming.jar -input in -output out -mapper 'cut -f1' -reducer 'uniq -c'
  tepui hadoop help           # what there is
")]
pub(crate) struct Args {
    /// Hadoop command with its arguments
    #[arg(value_name = "ARGUMENT", trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs the command.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    Ok(main(args.arguments))
}

/// Runs the command if this program was called as `hadoop`. Logging has not started then: programs
/// that read its standard error take every line for one of Hadoop's.
pub(crate) fn called() -> Option<ExitCode> {
    if env::args_os().skip(1).eq(["hadoop", "-h"]) {
        return None; // the summary, as for other commands
    }
    let mut words = env::args_os();
    let name = words.next()?;
    let is_named =
        Path::new(&name).file_name().is_some_and(|name| NAMES.iter().any(|known| name == *known));
    (is_named || words.next()? == "hadoop").then(|| main(words))
}

fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    streaming::main(arguments, &PROGRAM.map(str::to_owned))
}
