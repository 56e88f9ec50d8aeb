//! Common parts of masters and agents: the port that they listen on, and an orderly exit.

use std::future::Future;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, Result, anyhow};
use libproc::{Node, Security, Upid};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use os::lifeline::{self, Signals};

use crate::output;
use crate::setting_names::WORKER_THREADS;

/// The address that a daemon listens on, and the one that it announces.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listen {
    pub(crate) ip: IpAddr,
    pub(crate) port: u16,
    pub(crate) advertise_ip: Option<IpAddr>,
    pub(crate) advertise_port: Option<u16>,
}

impl Listen {
    /// Starts a node that listens on the address.
    ///
    /// # Errors
    /// Fails if the address cannot be used. The error names the option to change.
    pub(crate) async fn bind(self, security: Security) -> Result<Node> {
        allow_many_connections();
        let address = SocketAddr::new(self.ip, self.port);
        let builder = Node::builder().security(security).local_users().shed_load();
        let mut builder = builder.peer_buffer(master::PEER_BUFFER).connections(master::CONNECTIONS);
        if let Some(workers) = worker_threads() {
            builder = builder.workers(workers);
        }
        if self.advertise_ip.is_some() || self.advertise_port.is_some() {
            let ip = self.advertise_ip.unwrap_or(self.ip);
            let port = self.advertise_port.unwrap_or(self.port);
            if ip.is_unspecified() || port == 0 {
                let text = "other nodes could not use the advertised address: set \
                 --advertise-ip, and --port or --advertise-port to a port other than 0";
                return Err(anyhow!(text));
            }
            builder = builder.advertise(SocketAddr::new(ip, port));
        }
        let node = builder.bind(&address.to_string()).await;
        node.map_err(|error| match advice(error.kind(), address) {
            Some(advice) => anyhow!("could not listen on {address}: {advice}"),
            None => error.into(),
        })
    }
}

/// Maximum number of worker threads, as in Apache Mesos.
const WORKERS_MAX: usize = 1024;

/// Returns the number of worker threads from the environment. `None`: one per core.
fn worker_threads() -> Option<usize> {
    let text = std::env::var_os(WORKER_THREADS)?;
    let workers = parse_workers(&text.to_string_lossy());
    if workers.is_none() {
        tracing::warn!(value = ?text, "ignoring {WORKER_THREADS}: it must be a number from 1 to {WORKERS_MAX}");
    }
    workers
}

fn parse_workers(text: &str) -> Option<usize> {
    let workers = text.trim().parse().ok()?;
    (1..=WORKERS_MAX).contains(&workers).then_some(workers)
}

/// Raises the limit of open files to its maximum: each agent and executor is a connection, and many
/// systems start with 1,024. Processes that were started before keep their limit.
fn allow_many_connections() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, most)| setrlimit(Resource::RLIMIT_NOFILE, most, most));
    if let Err(error) = raised {
        tracing::warn!(%error, "could not raise the limit of open connections");
    }
}

/// Returns the reason for an error and the option to change.
fn advice(kind: ErrorKind, address: SocketAddr) -> Option<String> {
    let port = address.port();
    Some(match kind {
        ErrorKind::AddrInUse => format!(
            "another program uses the port (find it with `ss -ltnp 'sport = :{port}'`); stop it, \
             or choose another port with --port"
        ),
        ErrorKind::AddrNotAvailable => {
            format!("this machine does not have {}; choose another with --ip", address.ip())
        }
        ErrorKind::PermissionDenied => {
            format!("only root can use port {port}; choose one above 1023 with --port")
        }
        _ => return None,
    })
}

/// Prints the address of the daemon, waits for a signal, and then calls `stop`.
///
/// # Errors
/// Fails if the process at `upid` exits by itself.
pub(crate) async fn serve<S: Future<Output = ()>>(
    node: &Node,
    upid: &Upid,
    signals: Signals,
    child: bool,
    stop: impl FnOnce() -> S,
) -> Result<()> {
    serve_as(node, upid, upid, signals, child, stop).await
}

/// [`serve`] for a daemon that prints another address than that of its process.
///
/// # Errors
/// Fails if the process at `upid` exits by itself.
pub(crate) async fn serve_as<S: Future<Output = ()>>(
    node: &Node,
    shown: &Upid,
    upid: &Upid,
    mut signals: Signals,
    child: bool,
    stop: impl FnOnce() -> S,
) -> Result<()> {
    // The daemon also works when stdout is closed.
    let _ = output::line(&shown.to_string());
    let parent_gone = async {
        match child {
            true => drop(lifeline::parent_gone().await),
            false => std::future::pending().await,
        }
    };
    tokio::select! {
        reason = node.exit_of(upid) => return Err(anyhow!("{} {reason}", upid.id())),
        signal = signals.next() => tracing::info!(signal = signal.number(), "told to end"),
        () = parent_gone => tracing::info!("ending, because the program that started this one \
         has ended"),
    }
    // A second signal ends the program at once.
    tokio::select! {
        () = stop() => {}
        _ = signals.next() => {}
    }
    Ok(())
}

/// Takes over signals. Called before anything starts that needs an orderly exit.
///
/// # Errors
/// Fails if the operating system refuses.
pub(crate) fn signals() -> Result<Signals> {
    Signals::take().context("could not handle signals")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_worker_threads_is_limited() {
        for (text, workers) in [
            ("7", Some(7)),
            (" 1024 ", Some(1024)),
            ("0", None),
            ("1025", None),
            ("-1", None),
            ("many", None),
            ("", None),
        ] {
            assert_eq!(parse_workers(text), workers, "{text:?}");
        }
    }

    #[test]
    fn failed_listen_is_explained_with_the_flag_to_change() {
        let address = "127.0.0.1:5050".parse().unwrap();
        for (kind, option) in [
            (ErrorKind::AddrInUse, "--port"),
            (ErrorKind::AddrNotAvailable, "--ip"),
            (ErrorKind::PermissionDenied, "--port"),
        ] {
            assert!(advice(kind, address).is_some_and(|advice| advice.contains(option)));
        }
        assert_eq!(advice(ErrorKind::Other, address), None);
    }
}
