//! The thread for network I/O and timers. It is not attached to the JVM, so the JVM can exit
//! without waiting for it.

use std::io::IsTerminal as _;
use std::sync::OnceLock;
use std::sync::mpsc::channel;
use std::thread;

use futures_util::future::LocalBoxFuture;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::jvm::Failure;

/// Starts a future on the network thread and keeps it there, as required by nodes of libproc.
type Job = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

/// The network thread.
struct Network {
    handle: Handle,
    jobs: UnboundedSender<Job>,
}

static NETWORK: OnceLock<Result<Network, String>> = OnceLock::new();

/// Returns the async runtime of all drivers. Starts it at the first call.
///
/// # Errors
/// Fails if the system cannot create a thread.
pub(crate) fn runtime() -> Result<&'static Handle, Failure> {
    Ok(&network()?.handle)
}

/// Starts a future on the network thread.
///
/// # Errors
/// Fails if the system cannot create a thread.
pub(crate) fn spawn_local(
    job: impl FnOnce() -> LocalBoxFuture<'static, ()> + Send + 'static,
) -> Result<(), Failure> {
    let taken = network()?.jobs.send(Box::new(job));
    taken.map_err(|_| Failure::state("the network thread has ended"))
}

fn network() -> Result<&'static Network, Failure> {
    let started = NETWORK.get_or_init(start);
    started
        .as_ref()
        .map_err(|error| Failure::state(format!("cannot start the network thread: {error}")))
}

fn start() -> Result<Network, String> {
    // Only show warnings, because Spark users read standard error.
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    let log = log.with_ansi(std::io::stderr().is_terminal());
    let _ = log.with_writer(|| default_log::Lines(std::io::stderr())).try_init();
    let (jobs, mut waiting) = unbounded_channel::<Job>();
    let (tell, started) = channel();
    let serve = move || {
        libproc::run_alone(async {
            let _ = tell.send(Handle::current());
            while let Some(job) = waiting.recv().await {
                tokio::task::spawn_local(job());
            }
            Ok(())
        })
    };
    let thread = thread::Builder::new().name("libmesos-network".to_owned());
    let thread = thread.spawn(serve).map_err(|error| error.to_string())?;
    match started.recv() {
        Ok(handle) => Ok(Network { handle, jobs }),
        Err(_) => Err(match thread.join() {
            Ok(Err(error)) => error.to_string(),
            Ok(Ok(())) | Err(_) => "it ended immediately".to_owned(),
        }),
    }
}
