//! Compares the options of a program with those of the release, which `commands.tsv` lists.

/// Lists the options that the release had in the commands `chosen`, and `program` has not, or not in full.
///
/// `chosen` gives the words of a command as `program` knows it, or nothing when it is another program's.
///
/// # Panics
/// If a line of `commands.tsv` is invalid.
pub fn lost<'a>(
    mut program: clap::Command,
    chosen: impl Fn(&'a str) -> Option<&'a str>,
) -> Vec<String> {
    program.build(); // options of all commands are those of each from here on
    let released = include_str!("commands.tsv").lines().skip(1);
    let mut lost = Vec::new();
    for line in released {
        let columns: Vec<&str> = line.split('\t').collect();
        let [command, names, takes, variable, values, default] = columns[..] else {
            panic!("this is no option: {line}");
        };
        let Some(command) = chosen(command) else {
            continue;
        };
        let mut words = command.split(' ').filter(|word| *word != "-");
        let found = words.try_fold(&program, |above, word| above.find_subcommand(word));
        let says = |what: &str| format!("{command} {names}: {what}");
        let Some(command) = found else {
            lost.push(says("there is no such command"));
            continue;
        };
        for name in names.split(' ') {
            let Some(option) = command.get_arguments().find(|option| is(option, name)) else {
                lost.push(says("there is no such option"));
                continue;
            };
            if !takes_as_before(option, takes) {
                lost.push(says("it takes a value where it took none, or none where it took one"));
            }
            // `jobs submit` and `run` read USER themselves, to tell this default from a user that was chosen.
            let is_parsed = variable != "-" && (name, variable) != ("--user", "USER");
            if is_parsed && option.get_env().is_none_or(|today| today != variable) {
                lost.push(says(&format!("{variable} does not set it")));
            }
            let today = option.get_possible_values();
            let is_taken = |value: &&str| today.iter().any(|today| today.matches(value, false));
            let gone = values.split(',').filter(|value| *value != "-" && !is_taken(value));
            lost.extend(gone.map(|value| says(&format!("it does not take {value}"))));
            let today: Vec<_> = option.get_default_values().iter().collect();
            let today: Vec<_> = today.iter().map(|value| value.to_string_lossy()).collect();
            if default != "-" && !today.is_empty() && today.join(",") != default {
                lost.push(says(&format!("it was {default} when not given, not {today:?}")));
            }
        }
    }
    lost
}

/// Returns whether an option is called so, with its dashes.
fn is(option: &clap::Arg, name: &str) -> bool {
    let long = option.get_long_and_visible_aliases().unwrap_or_default();
    let hidden = option.get_all_aliases().unwrap_or_default();
    let short = option.get_short_and_visible_aliases().unwrap_or_default();
    match name.strip_prefix("--") {
        Some(name) => long.contains(&name) || hidden.contains(&name),
        None => short.iter().any(|short| name == format!("-{short}")),
    }
}

fn takes_as_before(option: &clap::Arg, takes: &str) -> bool {
    let values = option.get_num_args().unwrap_or_default();
    match takes {
        "no" => values.min_values() == 0,
        "yes" => values.max_values() > 0,
        _ => values.min_values() == 0 && values.max_values() > 0,
    }
}
