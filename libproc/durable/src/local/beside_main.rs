//! Hosts entities in the process of a program that has a `main` of its own, and no cluster.

use std::ffi::OsString;
use std::net::SocketAddr;

use libproc::{Node, NodeBuilder};
use tokio::sync::oneshot;

use super::options::{Options, SEPARATOR};
use super::{alone, private_node, variable};
use crate::app::App;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::gateway::{OwnNames, Port};
use crate::place::{Place, Purpose, STORE_VARIABLE};

/// The options that apply while `main` runs.
const OF_HOST: [&str; 4] = ["--listen=", "--allow-host=", "--mem=", "--store="];

/// Returns true if a word is `--force`, or begins with one of `options`.
fn is_among(word: &OsString, options: &[&str]) -> bool {
    word == "--force" || options.iter().any(|option| word.to_string_lossy().starts_with(option))
}

/// Returns the words of [`OF_HOST`] before `--`, each joined with its value.
fn of_host(words: &[OsString]) -> Vec<OsString> {
    let (mut words, mut found) = (words.iter().take_while(|word| *word != "--"), Vec::new());
    while let Some(word) = words.next() {
        if let Some(option) = OF_HOST.iter().find(|option| word == option.trim_end_matches('=')) {
            let mut joined = OsString::from(option);
            joined.extend(words.next().cloned());
            found.push(joined);
        } else if word != "--force" && is_among(word, &OF_HOST) {
            found.push(word.clone());
        }
    }
    found
}

/// The names of the given settings that apply only if this process hosts the entities. Values may have a password.
pub struct OwnOptions(Vec<&'static str>);

impl OwnOptions {
    /// Reads these arguments, and the environment.
    pub fn new(arguments: &[OsString]) -> OwnOptions {
        let words = of_host(arguments);
        let given = OF_HOST.into_iter().filter(|it| words.iter().any(|word| is_among(word, &[it])));
        let names = given.map(|option| option.trim_end_matches('='));
        OwnOptions(names.chain(variable(STORE_VARIABLE).map(|_| STORE_VARIABLE)).collect())
    }

    /// Returns true if the user has chosen a store.
    pub fn names_store(&self) -> bool {
        self.0.iter().any(|name| ["--store", STORE_VARIABLE].contains(name))
    }

    /// `None`: no such setting was given.
    pub fn first_name(&self) -> Option<&'static str> {
        self.0.first().copied()
    }
}

/// Returns the options that a program carries out instead of its own `main`: those after `--tepui`, or those of a host
/// if [`STORE_VARIABLE`] names a database. `None`: it runs `main`.
///
/// `takes_store`: true if `main` can run with `--store`, which then takes precedence over the variable.
pub fn options_instead_of_main(takes_store: bool) -> Option<Vec<OsString>> {
    let place = variable(STORE_VARIABLE).and_then(|text| Place::parse(&text).ok());
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let is_requested = words.iter().any(|word| word == SEPARATOR);
    let is_overridden = takes_store && OwnOptions::new(&words).0.contains(&"--store");
    let options = select(words, !is_overridden && matches!(place, Some(Place::Database(_))))?;
    if !is_requested {
        eprintln!(
            "{STORE_VARIABLE} names a database, so this process hosts entities: unset it to run `main`"
        );
    }
    Some(options)
}

fn select(mut words: Vec<OsString>, has_database: bool) -> Option<Vec<OsString>> {
    let Some(at) = words.iter().take_while(|word| *word != "--").position(|word| word == SEPARATOR)
    else {
        words.retain(|word| is_among(word, &["--listen=", "--mem="]));
        return has_database.then_some(words);
    };
    let options = words.split_off(at + 1);
    // The program's own `--force` must not replace a backup.
    Some([of_host(&words[..at]), options].concat())
}

/// The entities that this process hosts.
pub struct OwnEntities {
    /// Their node, which no other process can use.
    pub node: Node,
    /// Their client.
    pub client: Client,
    /// Address of their HTTP port.
    pub http: SocketAddr,
    /// Where their data is kept.
    pub place: String,
}

/// Hosts the entities of `app` until `main` returns. The node of `builder` has `workers` threads besides its reserved
/// one. Those of the `arguments` that are not options of a host are left to the program.
///
/// # Errors
/// Like [`App::serve`], and the error of `main`.
pub async fn host_beside_main(
    app: App,
    (builder, workers): (NodeBuilder, usize),
    arguments: Vec<OsString>,
    main: impl AsyncFnOnce(OwnEntities) -> Result,
) -> Result {
    let force = arguments.iter().take_while(|word| *word != "--").find(|word| *word == "--force");
    let arguments: Vec<_> = of_host(&arguments).into_iter().chain(force.cloned()).collect();
    let is_port_chosen =
        arguments.iter().any(|word| word.to_string_lossy().starts_with("--listen="));
    let options = Options::parse(&app.name, arguments.into_iter(), variable).map_err(Error::new)?;
    if matches!(options.store, Place::Database(_)) {
        return Err(Error::new(format!(
            "a program with `main` keeps its data in a file: use --store=file:PATH, or set {STORE_VARIABLE} to run \
             only its entities"
        )));
    }
    app.kinds.check()?;
    let port = match Port::bind(options.listen) {
        Err(_) if !is_port_chosen => Port::bind(SocketAddr::new(options.listen.ip(), 0))?,
        bound => bound?,
    };
    let opened = options.store.open(&app.name, Purpose::Serve).await?;
    let (node, http) = (private_node(builder).await?, port.address()?);
    let (host, _socket) = alone(app, node.clone(), &opened, &options, http).await?;
    let own = OwnEntities { node, client: host.client(), http, place: options.store.to_string() };
    let host = host.reached_as(OwnNames { port: http.port(), allowed: options.host_names });
    let ((begin, begun), (stop, stopped)) = (oneshot::channel(), oneshot::channel::<()>());
    let served = Box::pin(host.serve(workers, port, stopped, move || drop(begin.send(own))));
    let ran = async move {
        // If the host does not start, it returns the reason.
        let Ok(own) = begun.await else { return Ok(()) };
        let result = main(own).await;
        drop(stop);
        result
    };
    let (served, ran) = tokio::join!(served, ran);
    ran.and(served)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_a_host_are_found_in_both_spellings() {
        for (line, first, names_store) in [
            ("--store=file:a", Some("--store"), true),
            ("x --store memory:", Some("--store"), true),
            ("--listen 127.0.0.1:1", Some("--listen"), false),
            ("--force --stores=2 -- --store=file:a", None, false),
        ] {
            let own = OwnOptions::new(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
            assert_eq!((own.first_name(), own.names_store()), (first, names_store), "{line}");
        }
    }

    #[test]
    fn arguments_before_the_separator_belong_to_the_program() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (line, has_database, expected) in [
            ("--backup=x --status", false, None),
            ("-- --tepui", false, None),
            ("--store file:a x --tepui --status", false, Some("--store=file:a --status")),
            ("--backup=x --mem=64", true, Some("--mem=64")),
            (
                "--keys --force --store=file:a --tepui --backup x",
                false,
                Some("--store=file:a --backup x"),
            ),
        ] {
            assert_eq!(select(words(line), has_database), expected.map(words), "{line}");
        }
    }
}
