//! Scripts that commands read from standard input: `tepui run < script.sh`.

use std::io::{self, IsTerminal};

use anyhow::Result;
use sdk::Command;

use crate::task_flags::TaskFlags;
use crate::{command_words, exit, hints};

/// Name of tasks that run a script.
pub(crate) const NAME: &str = "script";
/// Maximum length of a script in bytes. Linux allows arguments of 128 KiB.
const SCRIPT_MAX: u64 = 100 << 10;
/// Beginning of the line that runs a script with its interpreter.
const WRITE: &str = "cat > .script <<";
/// Precedes that line if the job starts in another directory.
const ENTER_SANDBOX: &str = r#"cd "$MESOS_SANDBOX" && "#;
/// Beginnings of comments from which other schedulers read options.
const DIRECTIVES: &[&str] = &["#SBATCH", "#PBS", "#BSUB"];

/// Returns the command of a job. Without `words` it is the script on standard input, or that of the image.
///
/// # Errors
/// Fails if there is neither a command nor an image, or the script cannot be read.
pub(crate) fn job_command(task: &TaskFlags, words: &[String]) -> Result<Command> {
    let has_image = task.image.is_some();
    if !has_image {
        hints::warn_missing_file(words, &task.files);
        let has_ports = !task.listed_ports()?.is_empty() || !task.published.is_empty();
        hints::warn_missing_port(words, has_ports);
    }
    let script = match (words, has_image) {
        ([], true) => piped()?,
        ([], false) => Some(from_stdin()?),
        _ => None,
    };
    Ok(script.map_or_else(|| command_words::command(words, has_image), Command::Shell))
}

/// Like [`job_command`], for a job that starts in a directory of the user. It finds the files there, and its script
/// must not be written there.
pub(crate) fn command_in_shared_directory(task: &TaskFlags, words: &[String]) -> Result<Command> {
    if !words.is_empty() {
        return Ok(command_words::command(words, task.image.is_some()));
    }
    Ok(match job_command(task, words)? {
        Command::Shell(line) if line.starts_with(WRITE) => Command::Shell(in_sandbox(&line)),
        command => command,
    })
}

/// Makes a [`line`] write its script to the sandbox, wherever it starts.
fn in_sandbox(line: &str) -> String {
    let run = "&& exec ./.script";
    let moved = line.replacen(run, r#"&& cd "$OLDPWD" && exec "$MESOS_SANDBOX/.script""#, 1);
    format!("{ENTER_SANDBOX}{moved}")
}

/// Reads a script from standard input, and returns it as a line for `sh -c`.
///
/// # Errors
/// Fails if there is no script, or it is too long.
pub(crate) fn from_stdin() -> Result<String> {
    piped()?.ok_or_else(|| {
        exit::error(
            exit::USAGE,
            "there is no command: add `-- COMMAND`, or pass a script with `<`; see the examples of \
             --help",
        )
    })
}

/// Like [`from_stdin`]. `None`: standard input is a terminal, or empty.
///
/// # Errors
/// Fails if the script cannot be read, is too long, or has options for another scheduler.
pub(crate) fn piped() -> Result<Option<String>> {
    let stdin = io::stdin();
    if stdin.is_terminal() {
        return Ok(None);
    }
    // Editors of other systems add carriage returns and byte order marks, which a shell does not understand.
    let script = text_file::read_from(stdin.lock(), SCRIPT_MAX).map_err(|why| {
        let text = format!("the script on standard input cannot be run: {why:#}");
        exit::error(exit::USAGE, text)
    })?;
    if let Some(directive) = directive(&script) {
        let text = format!(
            "lines that begin with {directive} would have no effect: write their options on the command line, such as \
             --cpus=4 --mem=2GB, and pass the script without them, as in `grep -v '^{directive}' script.sh | tepui …`"
        );
        return Err(exit::error(exit::USAGE, text));
    }
    let has_text = !script.trim().is_empty();
    Ok(has_text.then(|| line(&script)))
}

/// Returns the beginning of the comments in which a script has options for another scheduler. `None`: it has no such
/// options.
fn directive(script: &str) -> Option<&'static str> {
    let has = |it: &&&str| script.lines().any(|line| line.starts_with(**it));
    DIRECTIVES.iter().find(has).copied()
}

/// Returns the name of a job that runs a script with the interpreter of its first line. `None`: the job runs another
/// command.
pub(crate) fn title(command: &Command) -> Option<String> {
    let writes = |line: &str| line.trim_start_matches(ENTER_SANDBOX).starts_with(WRITE);
    matches!(command, Command::Shell(line) if writes(line)).then(|| NAME.to_owned())
}

/// Returns the script, or a line that writes it to a file and runs the interpreter that its first
/// line names.
fn line(script: &str) -> String {
    if !script.starts_with("#!") {
        return script.to_owned();
    }
    let mut end = "END_OF_SCRIPT".to_owned();
    while script.lines().any(|line| line == end) {
        end.push('_');
    }
    let newline = if script.ends_with('\n') { "" } else { "\n" };
    format!("{WRITE}'{end}' && chmod 700 .script && exec ./.script\n{script}{newline}{end}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_for_other_schedulers_are_found() {
        let script = "#!/bin/bash\n#SBATCH --array=1-10\necho";
        assert_eq!(directive(script), Some("#SBATCH"));
        assert_eq!(directive("#!/bin/bash\necho '#SBATCH'"), None);
        assert_eq!(title(&Command::Shell(line(script))).as_deref(), Some(NAME));
        assert_eq!(title(&Command::Shell("echo".to_owned())), None);
    }

    #[test]
    fn script_runs_with_its_interpreter() {
        assert_eq!(line("echo a\necho b\n"), "echo a\necho b\n");
        let directory = tempfile::tempdir().unwrap();
        let script = line("#!/bin/cat\nEND_OF_SCRIPT\n$HOME");
        let mut shell = std::process::Command::new("sh");
        let ran = shell.args(["-c", &script]).current_dir(directory.path()).output();
        let printed = String::from_utf8(ran.unwrap().stdout).unwrap();
        assert_eq!(printed, "#!/bin/cat\nEND_OF_SCRIPT\n$HOME\n");
    }
}
