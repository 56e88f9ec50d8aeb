//! Runs a program without a cluster: one process, with its data in a file.

mod options;
mod waiting;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use entities::{Snapshot, Store};
use libproc::security::Keys;
use libproc::{Node, NodeBuilder, Security};
use state::{FileStorage, MemoryStorage};

use crate::app::App;
use crate::error::{Error, Result};
use crate::gateway::{PAGE, Port};
use crate::log;
use crate::resident::{Check, Resident};
use crate::tokens::Tokens;
use options::{Action, Options, Place, TOKEN_VARIABLE};

pub(crate) fn run(app: App, arguments: impl Iterator<Item = OsString>) -> Result {
    let token = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.trim().is_empty());
    let options = Options::parse(&app.name, arguments, token.is_some()).map_err(Error::new)?;
    app.kinds.check()?;
    log::install();
    libproc::run_main(async {
        match &options.action {
            Action::Help => {
                print!("{}", options::help(&app.name));
                Ok(())
            }
            Action::Check(backup) => check(&app, backup).await,
            Action::Serve => serve(app, &options, token).await,
            Action::Waiting(decision) => {
                let (_node, store) = open(Node::builder().workers(1), &options.store).await?;
                waiting::run(&store, *decision).await
            }
        }
    })
}

/// Starts a node that no other process can use: the HTTP port is the only way in.
pub(crate) async fn private_node(builder: NodeBuilder) -> Result<Node> {
    let mut secret = [0; 32];
    getrandom::fill(&mut secret).map_err(|error| Error::new(error.to_string()))?;
    let builder = builder.security(Security::secret(Keys::from_bytes(&[secret])?));
    Ok(builder.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await?)
}

async fn open(builder: NodeBuilder, place: &Place) -> Result<(Node, Store)> {
    let node = private_node(builder).await?;
    let store = match place {
        Place::Memory => Store::exclusive(&node, MemoryStorage::default()).await?,
        // The file is locked, so no earlier process can still run an entity.
        Place::File(path) => Store::exclusive(&node, FileStorage::open(path)?).await?,
    };
    Ok((node, store))
}

async fn serve(app: App, options: &Options, token: Option<String>) -> Result {
    let stop = libproc::stop_signal();
    let port = Port::bind(options.listen).map_err(|error| {
        Error::new(format!("{error:?}: choose another address, such as --listen=127.0.0.1:8001"))
    })?;
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let builder = Node::builder().workers(1 + workers).reserve_worker();
    let (node, store) = open(builder, &options.store).await?;
    let (name, url, place) = (&app.name, format!("http://{}", port.address()?), &options.store);
    let ready = format!("{name} serves {url}, with its data in {place}\nits page is {url}{PAGE}");
    let check = if options.force { Check::Skipped } else { Check::Alone };
    let host = Resident::new(app, node, store, Tokens::Fixed(token), check);
    host.serve(workers, port, stop, || println!("{ready}")).await
}

/// Checks that this version can run everything in a backup.
async fn check(app: &App, backup: &Path) -> Result {
    let snapshot = Snapshot::read(backup)?;
    let (_node, store) = open(Node::builder().workers(1), &Place::Memory).await?;
    store.restore(&snapshot).await?;
    store.check(&app.kinds.for_check()).await?;
    println!("this version of {} can run everything in {}", app.name, backup.display());
    Ok(())
}
