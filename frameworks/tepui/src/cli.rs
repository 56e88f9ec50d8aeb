//! The command line: all commands, and the options that they share.

use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::OnceLock;

use anyhow::Result;
use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::commands::debug::redact::without_credentials;
use crate::commands::{
    actors, admin, agent, agents, attach, bench, certs, changes, check, completions, compose, cp,
    cron, debug, demo, example, exec, explain, forwarder, frameworks, hadoop, hidden, java_library,
    jobs, keygen, kill, log, logs, man, master, mpi, ps, run, schedulers, secrets, services, setup,
    simulate, snapshot, status, teardown, top, up, uploads, volumes,
};
use crate::logging::LogFlags;
use crate::machine_defaults::MachineDefaults;
use crate::{exit, habits, help, misplaced, output, settings};

/// Examples at the end of the help.
const FIRST_STEPS: &str = "\
First steps:
  tepui demo                  # actors, fair sharing and the loss of a machine, in under a minute
  tepui up                    # a cluster on this machine, until Ctrl-C
  tepui run -- echo hello     # in another terminal: runs a command on it
";

/// The version with its commit. Empty if the commit is unknown.
static VERSION: OnceLock<String> = OnceLock::new();

/// Sets the commit that `--version` prints.
pub(crate) fn set_commit(commit: Option<&str>) {
    if let Some(commit) = commit {
        VERSION.get_or_init(|| format!("{} ({commit})", api::VERSION));
    }
}

fn version() -> &'static str {
    VERSION.get().map_or(api::VERSION, String::as_str)
}

/// Runs actors, services and jobs on a cluster of machines.
#[derive(Debug, Parser)]
#[command(
    name = "tepui",
    version = version(),
    propagate_version = true,
    max_term_width = 100,
    arg_required_else_help = true,
    after_help = FIRST_STEPS,
    after_long_help = format!("{FIRST_STEPS}\n{}", exit::HELP)
)]
pub(crate) struct Cli {
    /// Logging options.
    #[command(flatten)]
    pub(crate) log: LogFlags,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses a [translated](crate::mesos::translate) command line and the environment variables of its flags. Exits
    /// with a message if that fails.
    ///
    /// An empty variable counts as not set: settings files have lines such as `MESOS_HOSTNAME=`.
    pub(crate) fn read(arguments: &[OsString]) -> Cli {
        let mut command = help::grouped(without_empty_variables(Cli::command()));
        let matches = command.try_get_matches_from_mut(arguments);
        let mut matches = matches.unwrap_or_else(|mut error| {
            if error.kind() == ErrorKind::DisplayHelp
                && let Some(place) = arguments.iter().position(|it| it == "-h" || it == "--help")
                && arguments[place] == "-h"
            {
                let summary = help::summary(&mut command, &command_path(&arguments[..place]));
                std::process::exit(i32::from(output::line(&summary).is_err()));
            }
            let words = arguments.iter().map(|word| word.to_string_lossy().into_owned());
            habits::advise(&mut error, &words.collect::<Vec<_>>());
            replace_usage(&mut error, &mut command, arguments);
            exit_with(&with_expected_number(with_source(error)), arguments)
        });
        match misplaced::check(&command, &matches, arguments) {
            Ok(Some(note)) => output::note(&format!("tepui: {note}")),
            Ok(None) => {}
            Err(error) => exit_with(&error, arguments),
        }
        if let Some(defaults) = MachineDefaults::find(&command, &matches) {
            matches =
                defaults.apply(without_empty_variables(Cli::command())).get_matches_from(arguments);
        }
        let cli = Cli::from_arg_matches_mut(&mut matches);
        cli.unwrap_or_else(|error| error.format(&mut command).exit())
    }
}

/// Prints an error of clap, or the help, and exits. Clap quotes arguments as they are, so control characters are
/// escaped here, and passwords are removed.
fn exit_with(error: &clap::Error, arguments: &[OsString]) -> ! {
    let has_controls = |word: &OsString| {
        let word = word.to_string_lossy();
        crate::escaping::lines(&word, false) != word
    };
    let text = error.render().to_string();
    let shown = without_passwords(&text, arguments);
    if !error.use_stderr() || (shown == text && !arguments.iter().any(has_controls)) {
        error.exit()
    }
    output::note(shown.trim_end());
    std::process::exit(error.exit_code())
}

/// Removes the passwords from the arguments, and from the values of options, that a message quotes.
fn without_passwords(message: &str, arguments: &[OsString]) -> String {
    arguments.iter().fold(message.to_owned(), |message, word| {
        let word = word.to_string_lossy();
        let option = word.split_once('=').filter(|_| word.starts_with("--"));
        let value = option.map_or(&*word, |(_, value)| value);
        message.replace(value, &durable::hosting::without_password(value))
    })
}

/// Replaces the usage in an error by that of the help. Clap lists options as required if their variables are set.
fn replace_usage(error: &mut clap::Error, root: &mut clap::Command, line: &[OsString]) {
    if error.get(ContextKind::Usage).is_none() {
        return;
    }
    root.build(); // sets the complete names of subcommands
    let mut command = root.clone();
    for name in command_path(line) {
        let Some(inner) = command.find_subcommand(&name).cloned() else {
            break;
        };
        command = inner;
    }
    let usage = ContextValue::StyledStr(command.render_usage());
    error.insert(ContextKind::Usage, usage);
}

/// Returns the names of the command and its subcommands, such as `services` and `start`. Ignores invalid options.
pub(crate) fn command_path(line: &[OsString]) -> Vec<String> {
    let command = without_variables(Cli::command()).ignore_errors(true);
    let mut matches = command.try_get_matches_from(line).unwrap_or_default();
    let mut path = Vec::new();
    while let Some((name, below)) = matches.remove_subcommand() {
        path.push(name);
        matches = below;
    }
    path
}

/// Removes the variables of all options, for command lines of other processes.
pub(crate) fn without_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|arg| arg.env(Resettable::Reset));
    command.mut_subcommands(without_variables)
}

/// Adds the variable and the settings file to the error about an invalid value, if it comes from there.
fn with_source(mut error: clap::Error) -> clap::Error {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.clone()),
        _ => None,
    };
    let option = text(ContextKind::InvalidArg);
    let value = text(ContextKind::InvalidValue).filter(|value| !value.is_empty());
    let Some((option, value)) = option.zip(value) else {
        return error;
    };
    if value.starts_with("postgres") {
        // Its password may contain a `/` or a `?`, at which other addresses end.
        let text = ContextValue::String(durable::hosting::without_password(&value));
        error.insert(ContextKind::InvalidValue, text);
    } else if value.contains("://") {
        // Addresses of ZooKeeper can contain a password, which must not reach the logs of a daemon.
        let text = ContextValue::String(without_credentials(&value));
        error.insert(ContextKind::InvalidValue, text);
    }
    if std::env::args().any(|argument| argument.contains(&value)) {
        return error;
    }
    let of_option = settings::variables_of(Cli::command(), &option);
    // A list is split before its items are read.
    let has = |name: &String| std::env::var(name).is_ok_and(|set| set.contains(&value));
    if let Some(name) = of_option.into_iter().find(has) {
        let tip = format!("the value was set by the variable {}", settings::described(&name));
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

/// Replaces the texts of the standard library for invalid numbers, which do not tell what is expected.
fn with_expected_number(error: clap::Error) -> clap::Error {
    const TEXTS: [(&str, &str); 4] = [
        ("invalid digit found in string", "expected a whole number"),
        ("cannot parse integer from empty string", "expected a whole number"),
        ("number too large to fit in target type", "the number is too large"),
        ("invalid float literal", "expected a number"),
    ];
    let text = error.render().to_string();
    match TEXTS.iter().find(|(standard, _)| text.contains(standard)) {
        None => error,
        Some((standard, expected)) => {
            let text = text.replace(standard, expected);
            let text = text.strip_prefix("error: ").unwrap_or(&text);
            clap::Error::raw(error.kind(), text)
        }
    }
}

fn without_empty_variables(command: clap::Command) -> clap::Command {
    let command = command.mut_args(|arg| {
        let value = arg.get_env().and_then(std::env::var_os);
        match value.is_some_and(|value| value.is_empty()) {
            true => arg.env(Resettable::Reset),
            false => arg,
        }
    });
    command.mut_subcommands(without_empty_variables)
}

/// Commands of `tepui`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Up(Box<up::Args>),
    Demo(demo::Args),
    Run(Box<run::Args>),
    #[command(visible_alias = "tasks")]
    Ps(ps::Args),
    Logs(logs::Args),
    Exec(exec::Args),
    Attach(attach::Args),
    Cp(cp::Args),
    #[command(alias = "stop")]
    Kill(kill::Args),
    Secrets(Box<secrets::Args>),
    Uploads(Box<uploads::Args>),
    #[command(aliases = ["node", "nodes"])]
    Agents(agents::Args),
    Explain(explain::Args),
    Simulate(simulate::Args),
    Volumes(volumes::Args),
    Frameworks(frameworks::Args),
    Teardown(teardown::Args),
    Admin(Box<admin::Args>),
    #[command(visible_alias = "history")]
    Changes(changes::Args),
    #[command(alias = "info")]
    Status(status::Args),
    Top(top::Args),
    Setup(setup::Args),
    Master(Box<master::Args>),
    Agent(Box<agent::Args>),
    Schedulers(schedulers::Args),
    Log(Box<log::Args>),
    Snapshot(Box<snapshot::Args>),
    Jobs(Box<jobs::Args>),
    Services(Box<services::Args>),
    Compose(Box<compose::Args>),
    Cron(Box<cron::Args>),
    Actors(actors::Args),
    Mpi(mpi::Args),
    Hadoop(hadoop::Args),
    Example(example::Args),
    Bench(bench::Args),
    Keygen(keygen::Args),
    Certs(certs::Args),
    Check(check::Args),
    Debug(Box<debug::Args>),
    Completions(completions::Args),
    JavaLibrary(java_library::Args),
    #[command(hide = true)]
    Man(man::Args),
    #[command(hide = true)]
    Zygote,
    #[command(hide = true)]
    Executor,
    #[command(hide = true)]
    ChildOf(hidden::ChildOf),
    #[command(hide = true)]
    EndTasks(hidden::EndTasks),
    #[command(hide = true)]
    Forwarder(Box<forwarder::Args>),
}

impl Command {
    /// Returns the name of a daemon in traces. `None`: the command does not run until it is stopped.
    pub(crate) fn daemon(&self) -> Option<&'static str> {
        match self {
            Command::Master(_) => Some("tepui-master"),
            Command::Agent(_) => Some("tepui-agent"),
            Command::Schedulers(_) => Some("tepui-schedulers"),
            Command::Log(args) if args.is_daemon() => Some("tepui-log"),
            Command::Jobs(args) if args.is_daemon() => Some("tepui-jobs"),
            Command::Services(args) if args.is_daemon() => Some("tepui-services"),
            Command::Cron(args) if args.is_daemon() => Some("tepui-cron"),
            _ => None,
        }
    }

    /// Returns whether the command is a daemon, or starts daemons with its own environment.
    pub(crate) fn reads_settings(&self) -> bool {
        self.daemon().is_some() || matches!(self, Command::Up(_))
    }

    /// Runs the command; returns the exit code of the program.
    pub(crate) fn run(self) -> Result<ExitCode> {
        match self {
            Command::Up(args) => up::run(*args),
            Command::Demo(args) => demo::run(&args),
            Command::Run(args) => run::run(*args),
            Command::Ps(args) => ps::run(&args),
            Command::Logs(args) => logs::run(&args),
            Command::Exec(args) => exec::run(&args),
            Command::Attach(args) => attach::run(&args),
            Command::Cp(args) => cp::run(&args),
            Command::Kill(args) => kill::run(&args),
            Command::Secrets(args) => secrets::run(&args),
            Command::Uploads(args) => uploads::run(&args),
            Command::Agents(args) => agents::run(&args),
            Command::Explain(args) => explain::run(&args),
            Command::Simulate(args) => simulate::run(&args),
            Command::Volumes(args) => volumes::run(&args),
            Command::Frameworks(args) => frameworks::run(&args),
            Command::Teardown(args) => teardown::run(&args),
            Command::Admin(args) => admin::run(*args),
            Command::Changes(args) => changes::run(&args),
            Command::Status(args) => status::run(&args),
            Command::Top(args) => top::run(&args),
            Command::Master(args) => master::run(*args),
            Command::Agent(args) => agent::run(*args),
            Command::Setup(args) => setup::run(&args),
            Command::Schedulers(args) => schedulers::run(&args),
            Command::Log(args) => log::run(&args),
            Command::Snapshot(args) => snapshot::run(&args),
            Command::Jobs(args) => jobs::run(*args),
            Command::Services(args) => services::run(*args),
            Command::Compose(args) => compose::run(*args),
            Command::Cron(args) => cron::run(*args),
            Command::Actors(args) => actors::run(&args),
            Command::Mpi(args) => mpi::run(args),
            Command::Hadoop(args) => hadoop::run(args),
            Command::Example(args) => example::run(args),
            Command::Bench(args) => bench::run(&args),
            Command::Keygen(args) => keygen::run(&args),
            Command::Certs(args) => certs::run(&args),
            Command::Check(args) => check::run(&args),
            Command::Debug(args) => debug::run(&args),
            Command::Completions(args) => completions::run(&args),
            Command::JavaLibrary(args) => java_library::run(&args),
            Command::Man(args) => man::run(&args),
            Command::Zygote => hidden::zygote(),
            Command::Executor => hidden::executor(),
            Command::ChildOf(args) => hidden::child_of(args),
            Command::EndTasks(args) => hidden::end_tasks(&args),
            Command::Forwarder(args) => forwarder::run(*args),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits a line into words as a shell does, up to a comment, a pipe or a redirection.
    fn words(line: &str) -> Vec<String> {
        let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
        for c in line.chars() {
            match quote {
                Some(end) if c == end => quote = None,
                Some(_) => word.get_or_insert_default().push(c),
                None if c == '"' || c == '\'' => {
                    quote = Some(c);
                    word.get_or_insert_default();
                }
                None if c.is_whitespace() => words.extend(word.take()),
                None if "#|<>".contains(c) && word.is_none() => break,
                None => word.get_or_insert_default().push(c),
            }
        }
        words.extend(word);
        words
    }

    /// Returns the examples in the help of a command and its subcommands.
    fn examples(command: &clap::Command) -> Vec<String> {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let lines = help.lines().map(str::trim).filter(|line| line.starts_with("tepui "));
        let mut examples: Vec<String> = lines.map(str::to_owned).collect();
        examples.extend(command.get_subcommands().flat_map(self::examples));
        examples
    }

    #[test]
    fn command_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn options_of_releases_are_accepted() {
        let ours = |command: &'static str| {
            let here = ["bench actors", "bench remote", "bench serve"].contains(&command);
            let benches = command == "log bench" || command.starts_with("bench ");
            (here || !benches).then_some(command) // the others are commands of `tepui-bench`
        };
        let lost = test_inputs::released::lost(Cli::command(), ours);
        assert!(lost.is_empty(), "{lost:#?}");
    }

    #[test]
    fn every_example_in_the_help_parses() {
        let examples = examples(&Cli::command());
        assert!(examples.len() > 30, "{}", examples.len());
        for example in examples {
            let arguments = words(&example).into_iter().map(Into::into);
            let translated = crate::mesos::translate(&Cli::command(), arguments, |_| None).unwrap();
            if let Err(error) = Cli::try_parse_from(translated.arguments) {
                panic!("`{example}` does not parse: {error}");
            }
        }
    }

    #[test]
    fn every_visible_command_has_an_example() {
        for command in Cli::command().get_subcommands().filter(|command| !command.is_hide_set()) {
            let name = command.get_name();
            let own = examples(command)
                .iter()
                .any(|example| words(example).get(1).is_some_and(|word| word == name));
            assert!(own, "{name}");
        }
    }

    #[test]
    fn usage_in_errors_is_that_of_the_help() {
        for (line, expected) in [
            ("tepui kill --master=n1", "Usage: tepui kill [OPTIONS] <TASK>..."),
            ("tepui admin drain -m n1", "Usage: tepui admin drain [OPTIONS] <AGENT>"),
        ] {
            let line: Vec<OsString> = words(line).into_iter().map(Into::into).collect();
            let mut command = Cli::command();
            let mut error = command.try_get_matches_from_mut(&line).unwrap_err();
            replace_usage(&mut error, &mut command, &line);
            let text = error.to_string();
            assert!(text.lines().any(|line| line == expected), "{text}");
        }
    }

    #[test]
    fn errors_quote_no_password() {
        for line in [
            "tepui actors init a postgres://a:x@yz@db",
            "tepui actors init a --store host=db password=yz",
        ] {
            let line: Vec<OsString> = words(line).into_iter().map(Into::into).collect();
            let text = Cli::try_parse_from(&line).unwrap_err().to_string();
            assert!(
                text.contains("yz") && !without_passwords(&text, &line).contains("yz"),
                "{text}"
            );
        }
    }

    #[test]
    fn unknown_flags_are_errors() {
        for line in ["tepui master --no-such", "tepui agent --no-such=1", "tepui ps --no-such"] {
            assert!(Cli::try_parse_from(words(line)).is_err(), "{line}");
        }
    }
}
