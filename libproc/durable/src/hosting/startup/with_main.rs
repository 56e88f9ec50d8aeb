//! Decides what a program with a `main` of its own does when a user starts it.
//!
//! Each setting of the entities means that the process uses no cluster, and is refused together with a named master.
//! So a process never uses other data than the user has named.

use std::ffi::OsString;

use super::notices::{self, Notice, WithNotices};
use super::options::{BESIDE_MAIN, HostOptions, Options, SEPARATOR};
use super::{Refusal, Startup, without_main};
use crate::operations::connection_string::names_database;
use crate::operations::environment::Environment;
use crate::operations::place::{Place, STORE_VARIABLE};

/// A program with the fields of [`Entry::Run`](super::Entry::Run).
pub(super) struct Program<'a> {
    pub(super) name: &'a str,
    pub(super) needs_cluster: bool,
    pub(super) names_master: bool,
}

/// The parts of a command line.
#[derive(Default)]
struct Parts {
    /// The options of [`BESIDE_MAIN`] before [`SEPARATOR`], as `NAME=VALUE`.
    options: Vec<OsString>,
    /// The arguments between [`SEPARATOR`] and `--`. `None`: there is no separator.
    command: Option<Vec<OsString>>,
    /// All other arguments, including `--`.
    of_main: Vec<OsString>,
}

fn is_option(word: &OsString, name: &str) -> bool {
    word.to_string_lossy().split_once('=').is_some_and(|(key, _)| key == name)
}

fn split(arguments: &[OsString]) -> Parts {
    let end = arguments.iter().position(|word| word == "--").unwrap_or(arguments.len());
    let (mut parts, mut words) = (Parts::default(), arguments[..end].iter().cloned());
    while let Some(mut word) = words.next() {
        if word == SEPARATOR {
            parts.command = Some(words.collect());
            break;
        }
        if BESIDE_MAIN.iter().any(|name| word == *name) {
            word.push("=");
            word.extend(words.next());
        }
        match BESIDE_MAIN.iter().any(|name| is_option(&word, name)) {
            true => parts.options.push(word),
            false => parts.of_main.push(word),
        }
    }
    parts.of_main.extend_from_slice(&arguments[end..]);
    parts
}

impl Program<'_> {
    pub(super) fn parse(
        &self,
        arguments: &[OsString],
        env: &Environment,
    ) -> Result<WithNotices<Startup>, Refusal> {
        let Parts { mut options, command, mut of_main } = split(arguments);
        let store = env.setting(STORE_VARIABLE);
        let has_database = store.is_some_and(names_database);
        let skip_main = |options: &[OsString], of_main: &[OsString], notice: Option<Notice>| {
            let mut startup = without_main(self.name, options, env).map_err(Refusal::Exit)?;
            startup.notices.extend(notice.into_iter().chain(notices::of_skipped_main(of_main)));
            Ok(startup)
        };
        match command {
            // Without the program's own `--force`, which must not replace a backup.
            Some(command) if !self.names_master || command == ["--help"] => {
                return skip_main(&[options, command].concat(), &of_main, None);
            }
            _ if self.needs_cluster && !has_database => return Ok(self.prefer_cluster(&[], env)),
            Some(_) => return Err(conflict(SEPARATOR)),
            None if self.needs_cluster => {
                (options, of_main) = arguments.iter().cloned().partition(|word| {
                    word == "--force" || is_option(word, "--listen") || is_option(word, "--mem")
                });
                return skip_main(&options, &of_main, Some(Notice::MainSkipped));
            }
            None => {}
        }
        // After other arguments it belongs to them, such as in `batch ls --help`.
        if of_main.first().is_some_and(|word| word == "--help") {
            return Ok(Startup::MainHelp(help(self.name)).into());
        }
        let option =
            BESIDE_MAIN.into_iter().find(|name| options.iter().any(|it| is_option(it, name)));
        if of_main.iter().take_while(|word| *word != "--").any(|word| word == "--force") {
            options.extend(of_main.extract_if(.., |word| word == "--force"));
        }
        match option.or(store.map(|_| STORE_VARIABLE)) {
            None => Ok(self.prefer_cluster(&options, env)),
            Some(name) if self.names_master => Err(conflict(name)),
            Some(name) if has_database && name != "--store" => {
                skip_main(&options, &of_main, Some(Notice::MainSkipped))
            }
            Some(_) => {
                let WithNotices { value, notices } =
                    self.in_process(&options, env).map_err(Refusal::Return)?;
                Ok(WithNotices { value: Startup::MainInProcess(value), notices })
            }
        }
    }

    /// Returns the start of `main` if no setting rules out a cluster.
    pub(super) fn prefer_cluster(
        &self,
        options: &[OsString],
        env: &Environment,
    ) -> WithNotices<Startup> {
        let notices = notices::of_main_on_cluster(env);
        if self.needs_cluster || self.names_master {
            return WithNotices { value: Startup::MainOnCluster, notices };
        }
        let on_cluster = WithNotices { value: (), notices };
        Startup::MainAnywhere { on_cluster, in_process: self.in_process(options, env) }.into()
    }

    fn in_process(
        &self,
        options: &[OsString],
        env: &Environment,
    ) -> Result<WithNotices<HostOptions>, String> {
        let options = Options::parse(options, env)?;
        let mut host = options.host(self.name, env)?;
        // Released programs may have options of their own with these names.
        host.exposure.takes_options = false;
        if matches!(host.store, Place::Database(_)) {
            return Err(format!(
                "a program with `main` keeps its data in a file: use --store=file:PATH, or set {STORE_VARIABLE} to run \
                 only its entities"
            ));
        }
        Ok(WithNotices { notices: notices::without_cluster(&options, &host, env), value: host })
    }
}

/// Returns the error for a setting that contradicts the named master.
fn conflict(setting: &str) -> Refusal {
    Refusal::Return(format!(
        "{setting} does not apply on a cluster, where `tepui actors` manages the deployed entities: \
         leave it out, or name no master with --master, TEPUI_MASTER or MESOS_MASTER"
    ))
}

fn help(name: &str) -> String {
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
