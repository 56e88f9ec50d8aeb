//! The layout of the help: groups of commands, and the summary that `-h` prints.

use clap::{Arg, Command};
use types::small_code::SortIndirect;

/// Maximum size of a summary, in lines and columns: one screen.
const LINES: usize = 40;
const COLUMNS: usize = 100;
/// Maximum width of the column with names, in characters. Longer names push their description to the right.
const NAMES_MAX: usize = 30;

/// The visible commands, by heading.
const GROUPS: [(&str, &str); 7] = [
    ("Start here", "up actors demo status"),
    ("Run work", "run services compose jobs cron"),
    ("Tasks", "ps logs exec attach cp kill explain"),
    ("Data", "secrets volumes uploads"),
    ("Cluster", "agents frameworks changes top admin teardown snapshot log simulate"),
    ("Installation", "setup master agent schedulers keygen certs check debug completions"),
    ("More", "mpi hadoop example bench java-library"),
];
/// Number of groups whose commands have a description in the summary.
const DESCRIBED: usize = 2;

/// Lists the commands in groups, in the help of `tepui` itself.
pub(crate) fn grouped(root: Command) -> Command {
    let groups = groups(&root, GROUPS.len()).join("\n");
    root.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{groups}\nOptions:\n{{options}}{{after-help}}"
    ))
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
    options.sort_indirect_by_key(|arg| (!arg.is_positional(), arg.get_short().is_none()));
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
        assert!(run.contains("--instances") && run.contains("--image"), "{run}");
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
        assert!(help.contains("Start here:\n  up ") && help.contains("Exit codes"), "{help}");
    }
}
