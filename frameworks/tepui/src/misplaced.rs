//! Options after a command. They are arguments of that command, though some users mean them for `tepui`.

use std::ffi::OsString;
use std::path::Path;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, Command};

/// Options that few other programs have. They are reported even where an argument is possible.
const OWN: [&str; 8] =
    ["cpus", "mem", "instances", "array", "per-agent", "constraint", "run-as", "retries"];

/// What to do about options after a command.
#[derive(Debug, PartialEq, Eq)]
enum Misplaced {
    /// The command cannot work as it is.
    Refused(String),
    /// The command may have such an option.
    Noted(String),
}

/// Refuses options of `tepui` behind a quoted command line, and notes those that may be meant for `tepui`. `line` is
/// the whole command line.
///
/// # Errors
/// Fails if there is an option to refuse, and names the first one and its place.
pub(crate) fn check(
    root: &Command,
    matches: &ArgMatches,
    line: &[OsString],
) -> Result<Option<String>, clap::Error> {
    let (mut command, mut matches, mut path) = (root, matches, root.get_name().to_owned());
    while let Some((name, inner)) = matches.subcommand() {
        let Some(found) = command.find_subcommand(name) else {
            return Ok(None);
        };
        (command, matches) = (found, inner);
        path = format!("{path} {name}");
    }
    let Some(argument) = command.get_arguments().find(|it| it.is_trailing_var_arg_set()) else {
        return Ok(None);
    };
    let words = matches.try_get_many::<String>(argument.get_id().as_str());
    let words: Vec<&str> = words.ok().flatten().into_iter().flatten().map(String::as_str).collect();
    let is_marked = line.iter().any(|word| word == "--");
    match misplaced(&words, is_marked, |word| option(command, word), &path) {
        Some(Misplaced::Refused(text)) => {
            Err(command.clone().bin_name(path).error(ErrorKind::UnknownArgument, text))
        }
        Some(Misplaced::Noted(text)) => Ok(Some(text)),
        None if path == "tepui compose run" => {
            let service = matches.try_get_one::<String>("service").ok().flatten();
            Ok(service.and_then(|it| after_service(&line[..line.len() - words.len()], it)))
        }
        None => Ok(None),
    }
}

/// Notes an option between the service and the command of `compose run`, which Docker would pass to the container.
/// `before`: the words before the command.
fn after_service(before: &[OsString], service: &str) -> Option<String> {
    let place = before.iter().rposition(|word| word == service)?;
    let option = before.get(place + 1).filter(|word| *word != "--")?.display();
    Some(format!(
        "warning: {option} is taken as an option of `tepui compose run`: put it before {service}, or after `--` if it is meant for \
         the container"
    ))
}

/// Returns the name of the option of a command that a word sets.
fn option(command: &Command, word: &str) -> Option<String> {
    let name = word.trim_start_matches('-').split('=').next()?;
    Some(find(command, word)?.get_long().unwrap_or(name).to_owned())
}

/// Returns the option of a command that a word sets.
pub(crate) fn find<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let (long, short) = match word.strip_prefix("--") {
        Some(long) => (long.split('=').next(), None),
        None => (None, word.strip_prefix('-')?.chars().next()),
    };
    let is_it = |arg: &&Arg| {
        let aliases = arg.get_all_aliases().unwrap_or_default();
        let is_long =
            long.is_some_and(|long| arg.get_long() == Some(long) || aliases.contains(&long));
        is_long || (short.is_some() && arg.get_short() == short)
    };
    command.get_arguments().find(is_it)
}

/// `is_marked`: the user has marked the beginning of the command with `--`.
fn misplaced(
    words: &[&str],
    is_marked: bool,
    option: impl Fn(&str) -> Option<String>,
    path: &str,
) -> Option<Misplaced> {
    let (first, rest) = words.split_first()?;
    let found = |word: &&&str| word.starts_with('-') && option(word).is_some();
    if is_line(first) {
        let word = rest.iter().find(found)?;
        return Some(Misplaced::Refused(format!(
            "{word} comes after the command '{first}', so it would be an argument of it: options of `{path}` go \
             before the command"
        )));
    }
    let is_own = |word: &&&str| {
        let is_long = word.starts_with("--");
        is_long && option(word).is_some_and(|name| OWN.contains(&name.as_str()))
    };
    let word = rest.iter().find(is_own).filter(|_| !is_marked)?;
    Some(Misplaced::Noted(format!(
        "{word} is passed to {first}: options of `{path}` go before the command. `--` before the command confirms that \
         this is meant"
    )))
}

/// Returns whether a word is a line for a shell, not the path of a program with a space.
pub(crate) fn is_line(word: &str) -> bool {
    let has_space = |text: &str| text.contains(char::is_whitespace);
    let is_path = word.starts_with(['/', '.']) && !word.contains(" /") && !word.contains(" -");
    let path = Path::new(word);
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or(word);
    has_space(word) && !(is_path && (!has_space(name) || path.exists()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    /// Returns the refusal, or the note, for a command line.
    fn checked(words: &[&str]) -> Result<Option<String>, String> {
        let words: Vec<String> = words.iter().map(ToString::to_string).collect();
        let mut command = Cli::command();
        let matches = command.try_get_matches_from_mut(&words).unwrap();
        let line: Vec<OsString> = words.iter().map(OsString::from).collect();
        check(&command, &matches, &line).map_err(|error| error.to_string())
    }

    #[test]
    fn options_after_a_quoted_line_are_refused() {
        for (words, option) in [
            (
                &["tepui", "services", "run", "web", "sleep 100", "--instances=2"][..],
                "--instances=2",
            ),
            (&["tepui", "services", "run", "web", "sleep 100", "-n", "2"], "-n"),
            (&["tepui", "jobs", "submit", "echo $TEPUI_JOB_INDEX", "--array=1-3"], "--array=1-3"),
            (&["tepui", "jobs", "run", "make test", "--cpu", "2"], "--cpu"),
            (
                &["tepui", "cron", "add", "x", "--schedule=@daily", "make all", "--timeout=5m"],
                "--timeout=5m",
            ),
            (&["tepui", "run", "/bin/ls /tmp", "--cpus=2"], "--cpus=2"),
            (&["tepui", "run", "./run.sh --fast", "--image", "x"], "--image"),
        ] {
            let error = checked(words).unwrap_err();
            assert!(error.contains(&format!("{option} comes after")), "{error}");
        }
    }

    #[test]
    fn option_after_the_service_of_a_task_is_noted() {
        let note = |line: &str| {
            checked(&Vec::from_iter(format!("tepui compose {line}").split(' '))).unwrap()
        };
        for line in ["run web -u 5 env", "run web -u 5", "run web -u 5 -- env"] {
            assert!(note(line).unwrap().starts_with("warning: -u is taken"), "{line}");
        }
        for line in ["run -u 5 web", "run web -- -u 5", "run web env -u 5", "run web -c web"] {
            assert_eq!(note(line), None, "{line}");
        }
    }

    #[test]
    fn arguments_of_programs_are_accepted() {
        for words in [
            &["tepui", "run", "ls", "-n"][..],
            &["tepui", "run", "python3", "train.py", "--name=x", "--json"],
            &["tepui", "run", "--", "srun", "--cpus=2"],
            &["tepui", "run", "/opt/My App/run", "--name=x"],
            &["tepui", "run", "echo $1", "--other"],
            &["tepui", "services", "run", "web", "--", "serve", "--instances=2"],
            &["tepui", "exec", "web", "ls", "-i"],
            &["tepui", "ps", "--all"],
        ] {
            assert_eq!(checked(words), Ok(None), "{words:?}");
        }
    }

    #[test]
    fn own_options_after_a_program_are_noted() {
        let note = checked(&["tepui", "jobs", "submit", "./crunch", "--array=1-3"]);
        let note = note.unwrap().unwrap();
        assert!(note.contains("--array=1-3 is passed to ./crunch"), "{note}");
        assert!(note.contains("`tepui jobs submit`"), "{note}");
    }
}
