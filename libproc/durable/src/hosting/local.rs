//! Runs a program without masters: one process with its data in a file, or several with their data in PostgreSQL.

mod admin;
mod beside_main;
mod tasks;

use std::io::{Write as _, stderr};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use entities::{Snapshot, Store};
use libproc::security::{HttpAccess, Keys};
use libproc::{Node, NodeBuilder, Security};
use tokio::signal::unix::{SignalKind, signal};

use crate::hosting::app::App;
use crate::hosting::resident::{Check, Resident};
use crate::hosting::startup::{Action, Command, HostOptions, help};
use crate::methods::error::{Error, Result};
use crate::operations::admin::socket::{Listening, listen};
use crate::operations::backup::unreadable;
use crate::operations::peers::Credentials;
use crate::operations::place::{Opened, Place, Purpose};
use crate::operations::tokens::Tokens;
use crate::serving::gateway::{PAGE, Port};

pub use beside_main::{OwnEntities, host_beside_main};

/// Time within which two signals count as one, because a parent process may forward its own.
const FORWARDED: Duration = Duration::from_millis(200);

/// Exit code of `--status` if the program has a problem, as of `tepui status`.
const HAS_PROBLEM: i32 = 3;

/// Carries out a command.
pub(super) fn run(app: &App, command: &Command) -> Result {
    app.kinds.check()?;
    let mut has_problem = false;
    libproc::run_main(async {
        match &command.action {
            Action::Help => {
                print!("{}", help(&app.name));
                Ok(())
            }
            Action::Check(backup) => Box::pin(check(app, backup)).await,
            Action::OpenApi => print_openapi(app),
            Action::Init => Box::pin(tasks::init(app, &command.store)).await,
            Action::Backup(file) => Box::pin(tasks::backup(app, command, file)).await,
            Action::Restore(file) => Box::pin(tasks::restore(app, &command.store, file)).await,
            Action::Admin(task) => {
                has_problem = Box::pin(admin::run(app, &command.store, task)).await?;
                Ok(())
            }
        }
    })?;
    if has_problem {
        std::process::exit(HAS_PROBLEM);
    }
    Ok(())
}

#[cfg(feature = "openapi")]
fn print_openapi(app: &App) -> Result {
    let (document, warnings) = crate::serving::openapi::document(&app.name, &app.kinds);
    warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    println!("{document:#}");
    Ok(())
}

#[cfg(not(feature = "openapi"))]
fn print_openapi(_: &App) -> Result {
    Err(Error::new(
        "this program was built without OpenAPI: add `features = [\"openapi\"]` to durable in Cargo.toml",
    ))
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

/// Opens a store for a task that hosts no entities.
async fn open(app: &App, place: &Place, purpose: Purpose) -> Result<(Node, Store, Opened)> {
    let opened = place.open(&app.name, purpose).await?;
    let node = private_node(Node::builder().workers(1)).await?;
    let store = opened.store(&node).await?;
    Ok((node, store, opened))
}

/// Hosts the entities until the process receives SIGTERM.
pub(super) async fn serve(app: App, options: &HostOptions) -> Result {
    app.kinds.check()?;
    let mut stop = pin!(libproc::stop_signal());
    let port = Port::bind(options.listen).map_err(|error| {
        Error::new(format!("{error:?}: choose another address, such as --listen=127.0.0.1:8001"))
    })?;
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let builder = Node::builder().workers(1 + workers).substitute_workers().shed_load();
    let (name, url) = (app.name.clone(), format!("http://{}", port.address()?));
    // The first poll installs the handler. Without one, the kernel discards a SIGTERM for process 1 of a container.
    let opened = tokio::select! {
        biased;
        () = &mut stop => return Ok(()),
        opened = options.store.open(&name, Purpose::Serve) => opened?,
    };
    let (host, _socket) = match opened.database() {
        Some(database) => {
            let credentials = Credentials::new(&database.key(), options.node.ip())?;
            let node =
                builder.security(credentials.security()?).seeds([]).bind(options.node).await?;
            let check = if options.force { Check::Skipped } else { Check::Shared };
            let store = opened.store(&node).await?.memory(options.memory);
            let store = store.with_certificate(credentials.certificate());
            let host = Resident::new(app, node, store, Tokens::of_database(&database.key()), check);
            (host.without_masters(database.clone(), credentials), None)
        }
        None => alone(app, private_node(builder).await?, &opened, options, port.address()?).await?,
    };
    let ready = format!("{name} serves {url}, with its data in {opened}\nits page is {url}{PAGE}");
    let host = host.exposed(options.exposure.clone());
    tokio::select! {
        served = host.serve(workers, port, stop, || println!("{ready}")) => served,
        Some(()) = second_interrupt() => {
            Err(Error::new("interrupted again: unfinished work continues at the next start"))
        }
    }
}

/// Returns when Ctrl-C is pressed for the second time. `None`: signals cannot be received.
async fn second_interrupt() -> Option<()> {
    let listen = || signal(SignalKind::interrupt()).ok();
    listen()?.recv().await?;
    tokio::time::sleep(FORWARDED).await;
    let mut second = listen()?;
    // Ctrl-C may have ended the reader of a pipe, and `eprintln!` would then panic.
    let _ = writeln!(
        stderr(),
        "shutting down: press Ctrl-C again to exit at once, without waiting for running work"
    );
    second.recv().await
}

/// Returns the only host of a store, and for a file, the socket through which commands reach it.
async fn alone(
    app: App,
    node: Node,
    opened: &Opened,
    options: &HostOptions,
    http: SocketAddr,
) -> Result<(Resident, Option<Listening>)> {
    let check = if options.force { Check::Skipped } else { Check::Alone };
    let store = opened.store(&node).await?.memory(options.memory);
    let socket = match &options.store {
        Place::File(path) => listen(path, &app.name, (&node, &store), options.token.clone(), http),
        _ => None,
    };
    let host = Resident::new(app, node, store, Tokens::Fixed(options.token.clone()), check);
    Ok((host.with_disk(&options.store), socket))
}

/// Checks that this version can run everything in a backup.
async fn check(app: &App, backup: &Path) -> Result {
    let snapshot = Snapshot::read(backup).map_err(|error| unreadable(backup, error))?;
    let (_node, store, _) = open(app, &Place::Memory, Purpose::Serve).await?;
    store.restore(&snapshot).await?;
    store.check(&app.kinds.for_check()).await?;
    println!("this version of {} can run everything in {}", app.name, backup.display());
    Ok(())
}
