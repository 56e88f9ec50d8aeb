//! Options before the name of the command that has them: `tepui --master=n1 ps` means `tepui ps --master=n1`.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::misplaced::find;

/// An option with its value.
struct Early {
    words: Vec<OsString>,
    /// True if the present command has it, and all commands below.
    is_global: bool,
}

/// Moves options behind the name of the last command that has them. Returns the same words if one of them belongs to no
/// command.
pub(crate) fn moved(root: &Command, line: &[OsString]) -> Vec<OsString> {
    let mut words = line.iter();
    let mut moved: Vec<OsString> = words.next().cloned().into_iter().collect();
    let (mut command, mut early) = (root, Vec::<Early>::new());
    let mut place = moved.len();
    while command.has_subcommands()
        && let Some(word) = words.next()
    {
        let text = word.to_str().unwrap_or_default();
        if let Some(inner) = command.find_subcommand(word) {
            command = inner;
            moved.push(word.clone());
            early.retain_mut(|option| {
                let first = option.words.first().and_then(|word| word.to_str());
                let arg = first.and_then(|first| find(inner, first));
                option.is_global |= arg.is_some_and(Arg::is_global_set);
                let is_own = arg.is_some() && !option.is_global;
                if is_own {
                    moved.append(&mut option.words);
                }
                !is_own
            });
            place = moved.len();
            continue;
        }
        if !text.starts_with('-') || text == "--" {
            moved.push(word.clone()); // `help`, or an unknown command
            break;
        }
        let own = find(command, text);
        let arg = own.or_else(|| below(command, text));
        let mut option = vec![word.clone()];
        if arg.is_some_and(|arg| needs_value(arg, text)) {
            option.extend(words.next().cloned());
        }
        // Clap accepts global options at both places, even twice, unless the command takes none before a subcommand.
        let is_refused = command.is_args_conflicts_with_subcommands_set();
        match arg {
            Some(arg) if own.is_none() || (is_refused && arg.is_global_set()) => {
                early.push(Early { words: option, is_global: own.is_some() })
            }
            _ => moved.extend(option),
        }
    }
    if early.iter().any(|option| !option.is_global) {
        return line.to_vec();
    }
    let early = early.into_iter().flat_map(|option| option.words);
    let rest = moved.split_off(place);
    moved.extend(early);
    moved.extend(rest);
    moved.extend(words.cloned());
    moved
}

/// Returns the option that a word sets in one of the commands below another.
fn below<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let mut commands = command.get_subcommands();
    commands.find_map(|inner| find(inner, word).or_else(|| below(inner, word)))
}

/// Returns whether the next word is the value of an option.
fn needs_value(arg: &Arg, word: &str) -> bool {
    let has_value =
        if word.starts_with("--") { word.contains('=') } else { word.chars().count() > 2 };
    let is_optional = arg.get_num_args().is_some_and(|range| range.min_values() == 0);
    arg.get_action().takes_values() && !has_value && !is_optional
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;
    use clap::error::ErrorKind;

    use super::*;
    use crate::cli::Cli;

    fn check(line: &str, expected: &str) {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let moved = moved(&Cli::command(), &words);
        let text: Vec<&str> = moved.iter().map(|word| word.to_str().unwrap()).collect();
        assert_eq!(text.join(" "), expected);
        let parsed = Cli::command().try_get_matches_from(&moved);
        parsed.unwrap_or_else(|error| panic!("{line}: {error}"));
    }

    #[test]
    fn options_are_moved_behind_their_command() {
        for (line, expected) in [
            ("tepui --master n1 ps", "tepui ps --master n1"),
            ("tepui -m n1 --json ps --all", "tepui ps --json -m n1 --all"),
            ("tepui jobs --master=n1 list", "tepui jobs list --master=n1"),
            ("tepui --master=n1 jobs list", "tepui jobs list --master=n1"),
            ("tepui --master=n1 run ls -m", "tepui run --master=n1 ls -m"),
            ("tepui -m n1 admin quota", "tepui admin quota -m n1"),
            ("tepui secrets --master=n1 remove a", "tepui secrets remove --master=n1 a"),
        ] {
            check(line, expected);
        }
    }

    #[test]
    fn other_command_lines_stay_as_they_are() {
        for line in [
            "tepui ps --master=n1",
            "tepui admin quota --master=n1",
            "tepui secrets --master=n1",
            "tepui admin -m n1 quota",
            "tepui --log-level debug ps --log-level info",
            "tepui run -- tepui --master=n1 ps",
        ] {
            check(line, line);
        }
    }

    #[test]
    fn options_before_help_stay_there() {
        let line = ["tepui", "--log-level", "debug", "help", "ps"].map(OsString::from);
        assert_eq!(moved(&Cli::command(), &line), line);
        let error = Cli::command().try_get_matches_from(&line).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DisplayHelp);
    }

    #[test]
    fn every_command_accepts_its_options_at_both_places() {
        fn each(command: &Command, path: &mut Vec<String>, found: &mut Vec<Vec<String>>) {
            for inner in command.get_subcommands().filter(|it| !it.is_hide_set()) {
                path.push(inner.get_name().to_owned());
                if find(inner, "--master").is_some() && !inner.has_subcommands() {
                    found.push(path.clone());
                }
                each(inner, path, found);
                path.pop();
            }
        }
        let mut found = Vec::new();
        let mut root = Cli::command();
        root.build();
        each(&root, &mut vec!["tepui".to_owned()], &mut found);
        assert!(found.len() > 60, "{}", found.len());
        for path in found {
            for place in 1..=path.len() {
                let mut words = path.clone();
                words.insert(place, "--master=n1:5050".to_owned());
                let words: Vec<OsString> = words.iter().map(OsString::from).collect();
                let moved = moved(&Cli::command(), &words);
                let error = Cli::command().try_get_matches_from(&moved).err();
                let is_refused = |error: &clap::Error| {
                    [ErrorKind::UnknownArgument, ErrorKind::ArgumentConflict]
                        .contains(&error.kind())
                };
                let error = error.filter(is_refused);
                assert!(error.is_none(), "{words:?}: {}", error.unwrap());
            }
        }
    }
}
