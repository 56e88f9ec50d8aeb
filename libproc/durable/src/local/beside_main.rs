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

/// Returns the options that a program carries out instead of its own `main`: those after `--tepui`, or those of a host
/// if [`STORE_VARIABLE`] names a database. `None`: it runs `main`.
pub fn options_instead_of_main() -> Option<Vec<OsString>> {
    let place = variable(STORE_VARIABLE).and_then(|text| Place::parse(&text).ok());
    select(std::env::args_os().skip(1).collect(), matches!(place, Some(Place::Database(_))))
}

fn select(mut words: Vec<OsString>, has_database: bool) -> Option<Vec<OsString>> {
    let Some(at) = words.iter().take_while(|word| *word != "--").position(|word| word == SEPARATOR)
    else {
        words.retain(|word| is_among(word, &["--listen=", "--mem="]));
        return has_database.then_some(words);
    };
    let options = words.split_off(at + 1);
    // The program's own `--force` must not replace a backup.
    words.retain(|word| word != "--force" && is_among(word, &OF_HOST));
    Some([words, options].concat())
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
    mut arguments: Vec<OsString>,
    main: impl AsyncFnOnce(OwnEntities) -> Result,
) -> Result {
    arguments.retain(|word| is_among(word, &OF_HOST));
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
    fn arguments_before_the_separator_belong_to_the_program() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (line, has_database, expected) in [
            ("--backup=x --status", false, None),
            ("-- --tepui", false, None),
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
