//! Decides what a program with entities does when a user starts it. Pure.
//!
//! Each setting of the entities means that the process uses no cluster, and is refused together with a named master.
//! So a process never uses other data than the user has named.

use std::ffi::OsString;

use durable::hosting::{SEPARATOR, STORE_VARIABLE, names_database};

/// The options of entities that may stand among the program's own arguments. Each has a value.
const OPTIONS: [&str; 4] = ["--store", "--listen", "--allow-host", "--mem"];

/// What the process does. The lists are options of the entities.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Runs `main` on a cluster, or in this process if it needs none and finds none.
    Anywhere(Vec<OsString>),
    /// Runs `main` and the entities in this process.
    InProcess(Vec<OsString>),
    /// Hosts the entities of the database in [`STORE_VARIABLE`], without `main`.
    Host(Vec<OsString>),
    /// Carries out the options after [`SEPARATOR`], without `main`.
    Command(Vec<OsString>),
    Help,
    /// Fails, because the setting with this name contradicts the named master.
    Conflict(&'static str),
}

/// How the user has started the process.
pub(super) struct Start {
    pub(super) arguments: Vec<OsString>,
    /// Value of [`STORE_VARIABLE`].
    pub(super) store: Option<String>,
    pub(super) names_master: bool,
    /// True for `Program::new`, whose arguments keep the meaning that they had in 0.1.6.
    pub(super) needs_cluster: bool,
}

fn is_option(word: &OsString, name: &str) -> bool {
    word.to_string_lossy().split_once('=').is_some_and(|(key, _)| key == name)
}

impl Start {
    pub(super) fn mode(mut self) -> Mode {
        let (mut options, mut others, mut command) = (Vec::new(), Vec::new(), None);
        let mut words = self.arguments.iter().take_while(|word| *word != "--").cloned();
        while let Some(mut word) = words.next() {
            if word == SEPARATOR {
                command = Some(words.collect::<Vec<_>>());
                break;
            }
            if OPTIONS.iter().any(|name| word == *name) {
                word.push("=");
                word.extend(words.next());
            }
            match OPTIONS.iter().any(|name| is_option(&word, name)) {
                true => options.push(word),
                false => others.push(word),
            }
        }
        let has_database = self.store.as_deref().is_some_and(names_database);
        match command {
            Some(command) if self.names_master && command != ["--help"] => {
                return match self.needs_cluster && !has_database {
                    true => Mode::Anywhere(Vec::new()),
                    false => Mode::Conflict(SEPARATOR),
                };
            }
            // Without the program's own `--force`, which must not replace a backup.
            Some(command) => return Mode::Command([options, command].concat()),
            None => {}
        }
        if self.needs_cluster {
            self.arguments.retain(|it| {
                it == "--force" || is_option(it, "--listen") || is_option(it, "--mem")
            });
            return if has_database {
                Mode::Host(self.arguments)
            } else {
                Mode::Anywhere(Vec::new())
            };
        }
        // After other arguments it belongs to them, such as in `batch ls --help`.
        if others.first().is_some_and(|word| word == "--help") {
            return Mode::Help;
        }
        let option = OPTIONS.into_iter().find(|name| options.iter().any(|it| is_option(it, name)));
        options.extend(others.into_iter().find(|word| word == "--force"));
        match option.or(self.store.map(|_| STORE_VARIABLE)) {
            None => Mode::Anywhere(options),
            Some(name) if self.names_master => Mode::Conflict(name),
            Some(name) if has_database && name != "--store" => Mode::Host(options),
            Some(_) => Mode::InProcess(options),
        }
    }
}

/// Returns the text for [`Mode::Help`].
pub(super) fn help(name: &str) -> String {
    format!(
        "Usage: {name} [OPTIONS] [ARGUMENTS]...

On a cluster, with the deployed entities:
  --master=ADDRESS    Master to use [default: TEPUI_MASTER, MESOS_MASTER, or one on this machine]

Without a cluster:
  --store=file:PATH   Store of the entities [default: {STORE_VARIABLE}, or file:./{name}.data]
  --listen=HOST:PORT  Address of their HTTP port
  {SEPARATOR} OPTIONS     Serve or administer the store without `main`: see {name} {SEPARATOR} --help"
    )
}

#[cfg(test)]
mod tests {
    use super::Mode::{Anywhere, Command, Conflict, Help, Host, InProcess};
    use super::*;

    const DATABASE: Option<&str> = Some("postgres://db/shop");

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    fn start(line: &str, store: Option<&str>, names_master: bool) -> Start {
        Start {
            arguments: words(line),
            store: store.map(str::to_owned),
            names_master,
            needs_cluster: false,
        }
    }

    #[test]
    fn each_setting_avoids_the_cluster_and_contradicts_a_named_master() {
        for (line, store, alone, name) in [
            (
                "x --store=file:a --force",
                None,
                InProcess(words("--store=file:a --force")),
                "--store",
            ),
            (
                "--mem=9 --store memory:",
                DATABASE,
                InProcess(words("--mem=9 --store=memory:")),
                "--store",
            ),
            ("--listen h:1", None, InProcess(words("--listen=h:1")), "--listen"),
            ("--listen h:1", DATABASE, Host(words("--listen=h:1")), "--listen"),
            ("", Some("file:a"), InProcess(vec![]), STORE_VARIABLE),
            ("--backup=x", DATABASE, Host(vec![]), STORE_VARIABLE),
            (
                "--force --store a --tepui --backup x",
                None,
                Command(words("--store=a --backup x")),
                SEPARATOR,
            ),
        ] {
            assert_eq!(start(line, store, false).mode(), alone, "{line}");
            assert_eq!(start(line, store, true).mode(), Conflict(name), "{line}");
        }
    }

    #[test]
    fn other_arguments_belong_to_the_program() {
        for line in ["--backup=x --stores=2", "-- --tepui --store=file:a", "ls --help"] {
            assert_eq!(start(line, None, true).mode(), Anywhere(vec![]), "{line}");
        }
    }

    #[test]
    fn help_starts_nothing() {
        assert_eq!(start("--store=file:a --help", None, false).mode(), Help);
        assert_eq!(start("--help", DATABASE, true).mode(), Help);
        assert_eq!(start("--tepui --help", None, true).mode(), Command(words("--help")));
    }

    #[test]
    fn released_programs_keep_their_arguments() {
        let mode = |store| {
            Start { needs_cluster: true, ..start("--store=s3 --mem=64", store, true) }.mode()
        };
        assert_eq!(mode(None), Anywhere(vec![]));
        assert_eq!(mode(DATABASE), Host(words("--mem=64")));
    }

    #[test]
    fn released_program_with_a_named_master_gets_the_separator() {
        let mode = |store, names_master| {
            Start { needs_cluster: true, ..start("--tepui --status", store, names_master) }.mode()
        };
        assert_eq!(mode(None, true), Anywhere(vec![]));
        assert_eq!(mode(None, false), Command(words("--status")));
        assert_eq!(mode(DATABASE, true), Conflict(SEPARATOR));
    }
}
