//! Runs a mapper, combiner or reducer: a program that reads and writes lines.

use std::collections::VecDeque;
use std::env;
use std::fs;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context as _, bail};

use crate::counters::{Counters, Told};
use crate::print;

const BUFFER_BYTES: usize = 1 << 16;
/// Number of last lines of standard error that are included in the error of a failed program.
const TAIL_LINES: usize = 40;
/// Maximum length of such a line, in bytes.
const LINE_MAX: usize = 1_000;

/// Collects the counters, the status and the last errors of the programs of a task.
#[derive(Default)]
pub(crate) struct Reporter {
    /// Prefix of lines on standard error that are counters or a status.
    prefix: String,
    reported: Mutex<Reported>,
}

#[derive(Default)]
struct Reported {
    counters: Counters,
    tail: VecDeque<String>,
}

impl Reporter {
    pub(crate) fn new(prefix: &str) -> Reporter {
        Reporter { prefix: prefix.to_owned(), reported: Mutex::default() }
    }

    fn with<R>(&self, change: impl FnOnce(&mut Reported) -> R) -> R {
        change(&mut self.reported.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn count(&self, group: &str, name: &str, amount: u64) {
        let amount = i64::try_from(amount).unwrap_or(i64::MAX);
        self.with(|reported| reported.counters.add(group, name, amount));
    }

    pub(crate) fn counters(&self) -> Counters {
        self.with(|reported| reported.counters.clone())
    }

    /// Returns the last lines of the standard error.
    pub(crate) fn tail(&self) -> Vec<String> {
        self.with(|reported| reported.tail.iter().cloned().collect())
    }

    /// Reads the standard error of a program. Collects counters and the status, and prints other
    /// lines.
    fn listen(&self, errors: impl Read) -> io::Result<()> {
        let mut lines = BufReader::new(errors);
        let mut line = Vec::new();
        loop {
            line.clear();
            if lines.read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            let text = String::from_utf8_lossy(&line);
            match Told::read(&text, &self.prefix) {
                Some(Told::Counter(group, name, amount)) => {
                    self.with(|reported| reported.counters.add(group, name, amount));
                }
                Some(Told::Status(status)) => print::error_line(format_args!("status: {status}")),
                None => {
                    io::stderr().write_all(&line)?;
                    let end = text.floor_char_boundary(LINE_MAX);
                    let said = text[..end].trim_end().to_owned();
                    self.with(|reported| {
                        reported.tail.push_back(said);
                        if reported.tail.len() > TAIL_LINES {
                            reported.tail.pop_front();
                        }
                    });
                }
            }
        }
    }
}

/// A program of the job with its environment.
pub(crate) struct Program<'a> {
    /// Command line with shell quoting.
    pub(crate) command: &'a str,
    /// True if an exit code other than 0 makes the task fail.
    pub(crate) must_succeed: bool,
    pub(crate) reporter: &'a Reporter,
    pub(crate) variables: &'a [(String, String)],
}

impl Program<'_> {
    /// Runs the program to its end. `feed` writes its input; `take` receives each line of its
    /// output.
    ///
    /// # Errors
    /// Fails if the program cannot be started or fails, or if `take` fails.
    pub(crate) fn run(
        &self,
        feed: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> anyhow::Result<()> {
        let command = self.command;
        let mut child = self.command()?.spawn().with_context(|| {
            format!("could not start `{command}`: install it on all agents, or ship it with -files")
        })?;
        let mut input =
            BufWriter::with_capacity(BUFFER_BYTES, child.stdin.take().expect("it is piped"));
        let output = child.stdout.take().expect("it is piped");
        let errors = child.stderr.take().expect("it is piped");
        let (fed, taken) = thread::scope(|scope| {
            let fed = scope.spawn(move || {
                let fed = feed(&mut input).and_then(|()| input.flush());
                // Drop the buffer without another write: the program may have closed its input.
                drop(input.into_parts());
                fed
            });
            scope.spawn(|| self.reporter.listen(errors));
            let taken = take_lines(output, &mut take);
            (fed.join().expect("feeding does not panic"), taken)
        });
        let status = child.wait()?;
        taken.context("could not process the output of the program")?;
        if !status.success() && self.must_succeed {
            bail!("subprocess failed with code {}: `{command}`", code(status));
        }
        match fed {
            // the program has exited before it read all of its input
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
            fed => fed.context("could not read the input"),
        }
    }

    fn command(&self) -> anyhow::Result<Command> {
        let words = shlex::split(self.command).filter(|words| !words.is_empty());
        let words = words.with_context(|| {
            format!("`{}` is not a valid command: check its quotes", self.command)
        })?;
        let here = env::current_dir()?;
        let shipped = here.join(&words[0]);
        let mut command = match shipped.is_file() {
            true => {
                make_executable(&shipped)?;
                Command::new(shipped)
            }
            false => Command::new(&words[0]),
        };
        let path = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths(env::split_paths(&path).chain([here]))?;
        command.args(&words[1..]).env("PATH", path);
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok(command)
    }
}

/// Passes each line to `take`, without its newline.
fn take_lines(output: impl Read, take: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut output = BufReader::with_capacity(BUFFER_BYTES, output);
    let mut line = Vec::new();
    loop {
        line.clear();
        if output.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        take(line.strip_suffix(b"\n").unwrap_or(&line))?;
    }
}

/// Makes a shipped file executable. The file system of the job may not keep permissions.
fn make_executable(path: &Path) -> io::Result<()> {
    let mut permissions = fs::metadata(path)?.permissions();
    let mode = permissions.mode();
    if mode & 0o100 == 0 {
        permissions.set_mode(mode | 0o100);
        fs::set_permissions(path, permissions)?;
    }
    Ok(())
}

/// Returns the exit code as a shell reports it: 128 and the signal number after a signal.
fn code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt as _;
    let signal = status.signal().map(|signal| 128 + signal);
    status.code().or(signal).unwrap_or(-1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(command: &str, input: &str) -> (anyhow::Result<()>, Vec<String>, Reporter) {
        let reporter = Reporter::new("reporter:");
        let program = Program { command, must_succeed: true, reporter: &reporter, variables: &[] };
        let mut lines = Vec::new();
        let take = |line: &[u8]| {
            lines.push(String::from_utf8(line.to_vec()).unwrap());
            Ok(())
        };
        let result = program.run(|to| to.write_all(input.as_bytes()), take);
        (result, lines, reporter)
    }

    #[test]
    fn lines_pass_through_a_program() {
        let (result, lines, _) = run("sed 's/a b/c/'", "x a b\ny");
        result.unwrap();
        assert_eq!(lines, ["x c", "y"]);
    }

    #[test]
    fn programs_can_stop_reading_early() {
        let (result, lines, _) = run("head -n 1", &"line\n".repeat(100_000));
        result.unwrap();
        assert_eq!(lines, ["line"]);
    }

    #[test]
    fn counters_are_read_from_standard_error_and_other_lines_explain_failures() {
        let script = "sh -c 'echo reporter:counter:g,n,2 >&2; echo alas >&2; exit 3'";
        let (result, _, reporter) = run(script, "");
        assert!(result.unwrap_err().to_string().starts_with("subprocess failed with code 3"));
        assert_eq!(reporter.tail(), ["alas"]);
        assert_eq!(reporter.counters().to_string(), "Counters: 1\n\tg\n\t\tn=2");
        let (result, _, _) = run("'open", "");
        assert!(result.unwrap_err().to_string().contains("check its quotes"));
    }
}
