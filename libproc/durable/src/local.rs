//! Runs a program without masters: one process with its data in a file, or several with their data in PostgreSQL.

mod admin;
mod beside_main;
mod options;
mod waiting;

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use entities::{Snapshot, Store};
use libproc::security::{HttpAccess, Keys};
use libproc::{Node, NodeBuilder, Security};
use ring::digest::{Context, SHA256};
use state::{FileStorage, MemoryStorage};

use crate::app::App;
use crate::database::Database;
use crate::error::{Error, Result};
use crate::gateway::{OwnNames, PAGE, Port};
use crate::log;
use crate::member::hex;
use crate::peers::Credentials;
use crate::resident::{Check, Resident};
use crate::tokens::Tokens;
use options::{Action, Options, Place};

pub use beside_main::{OwnEntities, host_beside_main};
pub use options::STORE_VARIABLE;

/// Runs a program that has a `main` of its own as a host with the database in [`STORE_VARIABLE`], until it receives
/// SIGTERM.
///
/// # Errors
/// Like [`App::serve`].
pub fn run_on_database(app: App) -> Result {
    // Other arguments are those of the program.
    let is_own = |word: &OsString| {
        word.to_str().is_some_and(|word| {
            word == "--force" || ["--listen=", "--mem="].iter().any(|it| word.starts_with(it))
        })
    };
    run(app, std::env::args_os().skip(1).filter(is_own))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

pub(crate) fn run(app: App, arguments: impl Iterator<Item = OsString>) -> Result {
    let options = Options::parse(&app.name, arguments, variable).map_err(Error::new)?;
    app.kinds.check()?;
    log::install();
    libproc::run_main(async {
        match &options.action {
            Action::Help => {
                print!("{}", options::help(&app.name));
                Ok(())
            }
            Action::Check(backup) => check(&app, backup).await,
            Action::Serve => serve(app, &options).await,
            Action::Admin(task) => admin::run(&app, &options.store, task).await,
            Action::Waiting(decision) => {
                let (_node, store) = open(&app, Node::builder().workers(1), &options.store).await?;
                waiting::run(&store, &app.kinds.for_check(), *decision).await
            }
        }
    })
}

/// Starts a node that no other process can use: the HTTP port is the only way in.
///
/// # Errors
/// If it cannot listen on the loopback address.
pub async fn private_node(builder: NodeBuilder) -> Result<Node> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| Error::new(error.to_string()))?;
    let builder =
        builder.security(Security::secret(Keys::from_bytes(&[secret])?).http(HttpAccess::Members));
    Ok(builder.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?)
}

async fn open(app: &App, builder: NodeBuilder, place: &Place) -> Result<(Node, Store)> {
    let node = private_node(builder).await?;
    let store = match place {
        Place::Memory => Store::exclusive(&node, MemoryStorage::default()).await?,
        // The file is locked, so no earlier process can still run an entity.
        Place::File(path) => {
            Store::exclusive(&node, FileStorage::open(path)?.refusing_when_full()).await?
        }
        Place::Database(url) => Database::open(url, &app.name).await?.store(&node),
    };
    Ok((node, store))
}

async fn serve(app: App, options: &Options) -> Result {
    let stop = libproc::stop_signal();
    let port = Port::bind(options.listen).map_err(|error| {
        Error::new(format!("{error:?}: choose another address, such as --listen=127.0.0.1:8001"))
    })?;
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let builder = Node::builder().workers(1 + workers).substitute_workers();
    let (name, url) = (app.name.clone(), format!("http://{}", port.address()?));
    let (host, place) = match &options.store {
        Place::Database(url) => {
            let database = Database::open(url, &name).await?;
            let (key, place) = (database.key(), database.to_string());
            let credentials = Credentials::new(&key, options.node.ip())?;
            let node =
                builder.security(credentials.security()?).seeds([]).bind(options.node).await?;
            let check = if options.force { Check::Skipped } else { Check::Build(own_digest()?) };
            let store = database.store(&node).memory(options.memory);
            (
                Resident::new(app, node, store, Tokens::of_database(&key), check)
                    .without_masters(database, credentials),
                place,
            )
        }
        place => {
            let (node, store) = open(&app, builder, place).await?;
            (alone(app, node, store, options), place.to_string())
        }
    };
    let ready = format!("{name} serves {url}, with its data in {place}\nits page is {url}{PAGE}");
    let names = OwnNames { port: port.address()?.port(), allowed: options.host_names.clone() };
    host.reached_as(names).serve(workers, port, stop, || println!("{ready}")).await
}

/// Returns the only host of a store.
fn alone(app: App, node: Node, store: Store, options: &Options) -> Resident {
    let check = if options.force { Check::Skipped } else { Check::Alone };
    let (store, tokens) = (store.memory(options.memory), Tokens::Fixed(options.token.clone()));
    Resident::new(app, node, store, tokens, check)
}

/// Returns the SHA-256 of this executable.
fn own_digest() -> Result<String> {
    let (mut digest, mut buffer) = (Context::new(&SHA256), vec![0; 1 << 16]);
    // The path of the executable may already lead to the next version.
    let mut file =
        File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    while let length @ 1.. = file.read(&mut buffer)? {
        digest.update(&buffer[..length]);
    }
    Ok(hex(digest.finish().as_ref()))
}

/// Checks that this version can run everything in a backup.
async fn check(app: &App, backup: &Path) -> Result {
    let snapshot = Snapshot::read(backup)?;
    let (_node, store) = open(app, Node::builder().workers(1), &Place::Memory).await?;
    store.restore(&snapshot).await?;
    store.check(&app.kinds.for_check()).await?;
    println!("this version of {} can run everything in {}", app.name, backup.display());
    Ok(())
}
