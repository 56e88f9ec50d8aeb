//! Arguments of a framework's program.

use std::env;
use std::io::Write as _;

use crate::error::{Error, ExitCode, Result};

/// Arguments of the program.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Arguments {
    pub(crate) master: Option<String>,
    pub(crate) http: bool,
    pub(crate) end_tasks: bool,
    pub(crate) request: Option<Request>,
    others: Vec<String>,
}

/// A request in the arguments that is answered without starting the framework.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    /// Print the options.
    Help,
    /// Report that `--master` has no address.
    MasterMissing,
}

/// Returns the arguments of the program without those that [`Options::from_env`](crate::Options::from_env) reads. All
/// arguments after `--` are returned.
pub fn arguments() -> Vec<String> {
    Arguments::of_program().others
}

impl Arguments {
    pub(crate) fn of_program() -> Arguments {
        Arguments::read(env::args().skip(1))
    }

    fn read(arguments: impl Iterator<Item = String>) -> Arguments {
        let mut arguments = arguments.peekable();
        let mut read = Arguments::default();
        while let Some(argument) = arguments.next() {
            match argument.as_str() {
                "--" => read.others.extend(arguments.by_ref()),
                "--http" => read.http = true,
                "--end-tasks" => read.end_tasks = true,
                "--master" => match arguments.next_if(|next| !next.starts_with('-')) {
                    Some(master) => read.master = read.master.or(Some(master)),
                    None => read.request = Some(Request::MasterMissing),
                },
                _ => match argument.strip_prefix("--master=") {
                    Some(master) => read.master = read.master.or(Some(master.to_owned())),
                    None => {
                        // After other arguments it belongs to them, such as in `batch ls --help`.
                        if argument == "--help" && read.others.is_empty() {
                            read.request = Some(Request::Help);
                        }
                        read.others.push(argument); // the program may have a help text of its own
                    }
                },
            }
        }
        read
    }
}

impl Request {
    /// Prints the options, or returns the error. `name`: name of the framework.
    pub(crate) fn answer(self, name: &str) -> Result {
        match self {
            Request::Help => {
                // The reader of a pipe may have exited.
                let _ = writeln!(std::io::stdout(), "{}", help(name));
                Ok(ExitCode::SUCCESS)
            }
            Request::MasterMissing => Err(Error::MasterMissing),
        }
    }
}

fn help(name: &str) -> String {
    let program = env::args().next().unwrap_or_default();
    let program = program.rsplit('/').next().unwrap_or_default();
    format!(
        "Run the framework {name:?} on a cluster

Usage: {program} [OPTIONS] [ARGUMENTS]...

Options:
      --master <ADDRESS>  Address of the master [default: TEPUI_MASTER, MESOS_MASTER or {}]
      --http              Use the HTTP API of the master
      --end-tasks         End the tasks when the program is interrupted, also if the next start could take them over
      --help              Print help",
        crate::run::DEFAULT_MASTER
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Arguments {
        Arguments::read(words.iter().map(|word| (*word).to_owned()))
    }

    #[test]
    fn master_flag_is_found_among_arguments() {
        let master = |words: &[&str]| read(words).master;
        assert_eq!(master(&["-n", "3", "--master", "a:1"]).as_deref(), Some("a:1"));
        assert_eq!(master(&["--master=b:2", "--master=c:3"]).as_deref(), Some("b:2"));
        assert_eq!(master(&["--", "--master", "a:1"]), None);
        assert_eq!(master(&["--masterly", "a:1"]), None);
    }

    #[test]
    fn program_gets_all_other_arguments() {
        let words = ["--http", "one", "--master", "a:1", "-n", "--", "--http"];
        let expected = Arguments {
            master: Some("a:1".to_owned()),
            http: true,
            others: ["one", "-n", "--http"].map(str::to_owned).to_vec(),
            ..Arguments::default()
        };
        assert_eq!(read(&words), expected);
    }

    #[test]
    fn help_and_missing_address_prevent_the_start() {
        let request = |words: &[&str]| read(words).request;
        assert_eq!(request(&["--help"]), Some(Request::Help));
        assert_eq!(read(&["--help"]).others, ["--help"]);
        assert_eq!(request(&["--", "--help"]), None);
        assert_eq!(request(&["ls", "--help"]), None);
        for words in [&["--master"][..], &["--master", "--http"]] {
            assert_eq!(request(words), Some(Request::MasterMissing));
        }
    }
}
