//! Converts the definitions of clap to Markdown. Values of environment variables are never read.

use std::cmp::Reverse;

use clap::{Arg, ArgAction, Command};

use super::table;

const INTRODUCTION: &str = "\
# Commands

All commands of `tepui` with their options. `tepui COMMAND --help` adds examples. An option on the command line takes
precedence over its environment variable. [MESOS-FLAGS](MESOS-FLAGS.md) lists further flags that masters and agents accept.
";
const HEAD: [&str; 4] = ["option", "meaning", "default", "variable"];
/// Minimum number of commands with an option that is described among the shared ones.
const SHARED_MIN: usize = 10;
/// Minimum number of options for which a command refers to an earlier one, instead of repeating them.
const REFERRED_MIN: usize = 3;

/// An option or a positional argument.
#[derive(Clone, PartialEq)]
struct Row {
    /// Its long name, or the name of its value.
    name: String,
    /// True if the subcommands accept it too.
    is_global: bool,
    cells: [String; 4],
}

/// A command.
struct Section<'a> {
    /// All its words, such as `tepui jobs run`.
    name: String,
    command: &'a Command,
    /// Its options, without the global ones of the commands above.
    rows: Vec<Row>,
}

pub(super) fn page(root: Command) -> String {
    let mut root = root.disable_help_subcommand(true);
    root.build();
    let mut sections = Vec::new();
    collect(&root, root.get_name().to_owned(), None, &mut sections);
    let all = sections.remove(0);
    let shared = shared(&sections);

    let mut page = INTRODUCTION.to_owned() + &subcommands(&all);
    page += "\n## Options of all commands\n`-h` prints a summary, `--help` everything, and `--version` the version and the commit.\n";
    page += &table(HEAD, all.rows.into_iter().map(|row| row.cells));
    page += "\n## Shared options\nEach command names those that it accepts.\n";
    page += &table(HEAD, shared.iter().map(|row| row.cells.clone()));
    let mut described: Vec<(&str, Vec<&Row>)> = Vec::new();
    for section in &sections {
        page += &introduce(section);
        let (of_all, mut own): (Vec<&Row>, Vec<&Row>) =
            section.rows.iter().partition(|row| shared.contains(row));
        let mut references = String::new();
        for (earlier, rows) in &described {
            let is_same = |row: &&Row| row.name.starts_with("--") && rows.contains(row);
            let (same, others): (Vec<&Row>, _) = own.iter().copied().partition(is_same);
            if same.len() >= REFERRED_MIN {
                references += &format!("\nAs in {}: {}.\n", link(earlier), names(&same));
                own = others;
            }
        }
        page += &table(HEAD, own.iter().map(|row| row.cells.clone()));
        page += &references;
        if !of_all.is_empty() {
            page += &format!("\n[Shared options](#shared-options): {}.\n", names(&of_all));
        }
        let global: Vec<&Row> = section.rows.iter().filter(|row| row.is_global).collect();
        if section.command.has_subcommands() && !global.is_empty() {
            page += &match global.len() == section.rows.len() {
                true => "\nThe subcommands accept these options too.\n".to_owned(),
                false => format!("\nThe subcommands also accept {}.\n", names(&global)),
            };
        }
        described.push((&section.name, own));
    }
    page
}

/// Adds a command and all visible ones below it.
fn collect<'a>(
    command: &'a Command,
    name: String,
    parent: Option<&Command>,
    sections: &mut Vec<Section<'a>>,
) {
    let is_inherited = |arg: &Arg| {
        let mut above = parent.into_iter().flat_map(Command::get_arguments);
        arg.is_global_set() && above.any(|it| it.is_global_set() && it.get_id() == arg.get_id())
    };
    let own = command.get_arguments().filter(|arg| {
        let is_built_in = matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
        !arg.is_hide_set() && !is_built_in && !is_inherited(arg)
    });
    sections.push(Section { name: name.clone(), command, rows: own.map(row).collect() });
    for inner in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        collect(inner, format!("{name} {}", inner.get_name()), Some(command), sections);
    }
}

/// Returns the options that many commands have. Of several with the same name, that is the most frequent one.
fn shared<'a>(sections: &'a [Section<'_>]) -> Vec<&'a Row> {
    let all = || sections.iter().flat_map(|section| &section.rows);
    let count = |row: &Row| all().filter(|it| *it == row).count();
    let mut frequent: Vec<&Row> =
        all().filter(|row| row.name.starts_with("--") && count(row) >= SHARED_MIN).collect();
    frequent.sort_by_cached_key(|row| (row.name.clone(), Reverse(count(row))));
    frequent.dedup_by(|later, first| later.name == first.name);
    frequent
}

/// Returns the heading, the usage and the description of a command.
fn introduce(section: &Section<'_>) -> String {
    let (name, command) = (&section.name, section.command);
    let level = if name.split(' ').count() == 2 { "##" } else { "###" };
    let mut text = format!("\n{level} {name}\n");
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines();
    text += &Vec::from_iter(usage.map(|line| format!("`{}`", line.trim()))).join(" or ");
    for alias in command.get_visible_aliases() {
        text += &format!(", also called `{alias}`");
    }
    text.push('\n');
    let about = command.get_long_about().or(command.get_about());
    for paragraph in about.map(ToString::to_string).unwrap_or_default().split("\n\n") {
        text += &format!("\n{}\n", markdown(paragraph));
    }
    text
}

/// Returns a table of the commands directly below one.
fn subcommands(section: &Section<'_>) -> String {
    let visible = section.command.get_subcommands().filter(|it| !it.is_hide_set());
    let rows = visible.map(|inner| {
        let about = inner.get_about().map(ToString::to_string).unwrap_or_default();
        [link(&format!("{} {}", section.name, inner.get_name())), markdown(&about)]
    });
    table(["command", "purpose"], rows)
}

fn row(arg: &Arg) -> Row {
    let short = arg.get_short().filter(|_| arg.get_long().is_some());
    let mut spelling =
        short.map_or_else(String::new, |short| format!("`-{short}`, ")) + &format!("`{arg}`");
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        spelling += &format!(", `--{alias}`");
    }
    let help = arg.get_long_help().or(arg.get_help());
    let mut meaning = markdown(&help.map(ToString::to_string).unwrap_or_default());
    let values = arg.get_possible_values().into_iter();
    let values = values.filter(|it| !it.is_hide_set() && !arg.is_hide_possible_values_set());
    let values = Vec::from_iter(values.map(|value| match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), markdown(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    }));
    if !values.is_empty() {
        meaning = format!("{}. Values: {}", meaning.trim_end_matches('.'), values.join(", "));
    }
    let has_default = arg.get_action().takes_values() && !arg.is_hide_default_value_set();
    let defaults = arg.get_default_values().iter().filter(|it| has_default && !it.is_empty());
    let default = Vec::from_iter(defaults.map(|it| format!("`{}`", it.display()))).join(", ");
    let variable = arg.get_env().filter(|_| !arg.is_hide_env_set());
    let variable = variable.map_or_else(String::new, |name| format!("`{}`", name.display()));
    Row {
        name: arg.get_long().map_or_else(|| arg.to_string(), |long| format!("--{long}")),
        is_global: arg.is_global_set(),
        cells: [spelling, meaning, default, variable],
    }
}

fn names(rows: &[&Row]) -> String {
    Vec::from_iter(rows.iter().map(|row| format!("`{}`", row.name))).join(", ")
}

fn link(command: &str) -> String {
    format!("[`{command}`](#{})", command.replace(' ', "-"))
}

/// Converts a help text to one line. Options, URLs and words that Markdown would interpret become code.
fn markdown(text: &str) -> String {
    let mut is_in_code = false;
    let words = text.split_whitespace().map(|word| {
        let was_in_code = is_in_code;
        is_in_code ^= word.matches('`').count() % 2 == 1;
        let core = word.trim_start_matches('(').trim_end_matches([',', '.', ';', ':', ')', ']']);
        let is_special = core.starts_with("--")
            || core.contains("://")
            || core.contains(['<', '*', '\\', '~', '@']);
        match is_special && !was_in_code && !word.contains('`') {
            true => word.replacen(core, &format!("`{core}`"), 1),
            false => word.to_owned(),
        }
    });
    Vec::from_iter(words).join(" ")
}

#[test]
fn markup_in_help_texts_becomes_code() {
    let text = "As --zk,\n or `tepui up --port=1 <a>` (file:///path). All: *";
    assert_eq!(markdown(text), "As `--zk`, or `tepui up --port=1 <a>` (`file:///path`). All: `*`");
}
