//! The layout of the help: groups of commands, and the summary that `-h` prints.

use std::io;

use clap::builder::StyledStr;
use clap::{Arg, Command};
use rustix::termios::tcgetwinsize;
use small_code::SortIndirect;

/// Maximum size of a summary, in lines and columns: one screen.
const LINES: usize = 40;
const COLUMNS: usize = 100;
/// Maximum width of the column with names, in characters. Longer names push their description to the right.
const NAMES_MAX: usize = 30;

/// The visible commands, by heading.
const GROUPS: [(&str, &str); 7] = [
    ("Start here", "actors up demo status"),
    ("Run work", "run services compose jobs cron"),
    ("Tasks", "ps logs exec attach cp kill explain"),
    ("Data", "secrets volumes uploads"),
    ("Cluster", "agents frameworks changes top admin teardown snapshot log simulate"),
    ("Installation", "setup master agent schedulers keygen certs check debug completions"),
    ("More", "mpi hadoop example bench java-library"),
];
/// Number of groups whose commands have a description in the summary.
const DESCRIBED: usize = 2;

/// Options that stay in a full summary, like those that have a letter.
const ESSENTIAL: [&str; 9] =
    ["cpus", "mem", "name", "image", "file", "wait", "json", "schedule", "timeout"];

/// Lists the commands in groups, in the help of `tepui` itself, and fits all examples to the terminal.
pub(crate) fn grouped(root: Command) -> Command {
    let groups = groups(&root, GROUPS.len()).join("\n");
    with_fitted_examples(root, terminal_width()).help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}\nOptions:\n{{options}}{{after-help}}"
    ))
}

/// Returns the number of columns at which clap wraps the help.
fn terminal_width() -> usize {
    let size = tcgetwinsize(io::stdout()).or_else(|_| tcgetwinsize(io::stderr()));
    let size = size.or_else(|_| tcgetwinsize(io::stdin())).ok();
    let columns = size.map(|size| usize::from(size.ws_col)).filter(|columns| *columns > 0);
    let columns = columns.or_else(|| std::env::var("COLUMNS").ok()?.parse().ok());
    columns.unwrap_or(COLUMNS).min(COLUMNS)
}

/// Breaks long examples, whose rest would otherwise look like another command.
fn with_fitted_examples(mut command: Command, width: usize) -> Command {
    let fit = |text: &StyledStr| {
        let text = text.to_string();
        text.lines().map(|line| fitted_example(line, width) + "\n").collect::<String>()
    };
    if let Some(text) = command.get_after_help().map(fit) {
        command = command.after_help(text);
    }
    if let Some(text) = command.get_after_long_help().map(fit) {
        command = command.after_long_help(text);
    }
    command.mut_subcommands(|inner| with_fitted_examples(inner, width))
}

/// Moves the comment of a long example above its command, and continues a long command after a backslash.
fn fitted_example(line: &str, width: usize) -> String {
    if line.chars().count() <= width || !line.starts_with("  ") {
        return line.to_owned();
    }
    let (command, comment) = line.split_once(" # ").unwrap_or((line, ""));
    let mut quote = None;
    let is_between_words = |next: char| {
        match quote {
            None if next == '\'' || next == '"' => quote = Some(next),
            Some(end) if next == end => quote = None,
            None | Some(_) => {}
        }
        next == ' ' && quote.is_none()
    };
    let comment = packed(comment.split(' '), width.saturating_sub(4));
    let mut lines = Vec::from_iter(comment.iter().map(|part| format!("  # {part}")));
    let command = packed(command.split(is_between_words), width.saturating_sub(8));
    lines.extend((!command.is_empty()).then(|| format!("  {}", command.join(" \\\n      "))));
    lines.join("\n")
}

/// Joins words to lines of at most `width` characters.
fn packed<'a>(words: impl Iterator<Item = &'a str>, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words.filter(|word| !word.is_empty()) {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                line.extend([" ", word]);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Returns the lines of all groups. The commands of the first `described` groups have a line each.
fn groups(root: &Command, described: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (heading, names) in GROUPS.iter().take(described) {
        let commands = names.split(' ').filter_map(|name| root.find_subcommand(name));
        lines.push(format!("{heading}:"));
        lines.extend(table(&Vec::from_iter(commands.map(command_row))));
        lines.push(String::new());
    }
    for (heading, names) in GROUPS.iter().skip(described) {
        lines.push(format!("{heading}: {}", names.replace(' ', ", ")));
    }
    lines
}

/// Returns the summary of the command at `path`, such as `services run`.
pub(crate) fn summary(root: &mut Command, path: &[String]) -> String {
    root.build(); // sets the complete names of subcommands
    let mut command = &*root;
    for name in path {
        command = command.find_subcommand(name).unwrap_or(command);
    }
    let mut lines = vec![fitted(&command_row(command).1), String::new()];
    lines.extend(command.clone().render_usage().to_string().lines().map(fitted));
    lines.push(String::new());
    let commands = command.get_subcommands().filter(|it| !it.is_hide_set());
    if path.is_empty() {
        lines.extend(groups(command, DESCRIBED));
        lines.push(String::new());
    } else if command.has_subcommands() {
        lines.push("Commands:".to_owned());
        lines.extend(table(&Vec::from_iter(commands.map(command_row))));
        lines.push(String::new());
    }
    // Options with a heading, such as those for security, are rarely needed.
    let is_usual = |arg: &&Arg| !arg.is_hide_set() && arg.get_help_heading().is_none();
    let mut options = Vec::from_iter(command.get_arguments().filter(is_usual));
    options.retain(|arg| !matches!(arg.get_long(), Some("help" | "version")));
    let is_essential = |arg: &Arg| {
        arg.get_short().is_some() || arg.get_long().is_some_and(|long| ESSENTIAL.contains(&long))
    };
    options.sort_indirect_by_key(|arg| (!arg.is_positional(), !is_essential(arg)));
    options.truncate(LINES.saturating_sub(lines.len() + 3));
    if !options.is_empty() {
        lines.push("Options:".to_owned());
        lines.extend(table(&Vec::from_iter(options.into_iter().map(option_row))));
        lines.push(String::new());
    }
    lines.push("This is a summary. --help has all options, details and examples.".to_owned());
    lines.join("\n")
}

fn command_row(command: &Command) -> (String, String) {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    (command.get_name().to_owned(), about)
}

fn option_row(arg: &Arg) -> (String, String) {
    let short = arg.get_short().filter(|_| arg.get_long().is_some());
    let name = short.map_or_else(|| arg.to_string(), |short| format!("-{short}, {arg}"));
    (name, arg.get_help().map(ToString::to_string).unwrap_or_default())
}

/// Returns a line for each name, with the first sentence of its description.
fn table(rows: &[(String, String)]) -> Vec<String> {
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0).min(NAMES_MAX);
    let line = |(name, text): &(String, String)| {
        let sentence = text.split(". ").next().unwrap_or_default().replace('\n', " ");
        fitted(&format!("  {name:width$}  {sentence}"))
    };
    rows.iter().map(line).collect()
}

/// Shortens a line to the width of the screen, at the end of a word.
fn fitted(line: &str) -> String {
    if line.chars().count() <= COLUMNS {
        return line.to_owned();
    }
    let start: String = line.chars().take(COLUMNS - 1).collect();
    format!("{} …", start.rsplit_once(' ').map_or("", |(words, _)| words))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn summary_of_every_command_fits_on_one_screen() {
        let (mut root, mut left) = (Cli::command(), vec![(Vec::new(), Cli::command())]);
        while let Some((path, command)) = left.pop() {
            let text = summary(&mut root, &path);
            assert!(text.lines().count() <= LINES, "{text}");
            assert!(text.lines().all(|line| line.chars().count() <= COLUMNS), "{text}");
            for inner in command.get_subcommands() {
                let path = [path.clone(), vec![inner.get_name().to_owned()]].concat();
                left.push((path, inner.clone()));
            }
        }
        let run = summary(&mut root, &["run".to_owned()]);
        assert!(run.contains("--instances"), "{run}");
        for path in ["run", "services run", "jobs submit", "cron add"] {
            let text = summary(&mut root, &Vec::from_iter(path.split(' ').map(str::to_owned)));
            assert!(["--cpus", "--mem", "--image"].iter().all(|it| text.contains(it)), "{text}");
        }
    }

    #[test]
    fn long_example_can_still_be_pasted() {
        let fitted = fitted_example("  tepui run --name=a 'echo a b'   # prints two letters", 30);
        assert_eq!(fitted, "  # prints two letters\n  tepui run --name=a \\\n      'echo a b'");
    }

    #[test]
    fn no_example_is_wrapped() {
        let mut left = vec![with_fitted_examples(Cli::command(), COLUMNS)];
        while let Some(command) = left.pop() {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let mut examples = text.lines().filter(|line| line.starts_with("  "));
            assert!(examples.all(|line| line.chars().count() <= COLUMNS), "{text}");
            left.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn every_visible_command_is_in_one_group() {
        let root = Cli::command();
        let visible = root.get_subcommands().filter(|it| !it.is_hide_set());
        let mut visible = Vec::from_iter(visible.map(Command::get_name));
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
        let help = grouped(Cli::command()).render_long_help().to_string();
        assert!(help.contains("Start here:\n  actors ") && help.contains("Exit codes"), "{help}");
    }
}
