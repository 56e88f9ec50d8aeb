//! A deployed host. It runs the entities of its program, and serves them as JSON.
//!
//! The scheduler of services starts, checks and replaces it. It has no connection to a master or to a run, and does not end
//! when it loses contact with others: leases ensure that its entities do not run twice.

#[cfg(test)]
pub(crate) mod tests;

use std::net::SocketAddr;
use std::pin::pin;
use std::process::exit;
use std::time::Duration;

use entities::{CheckError, Store};
use libproc::prelude::*;
use tokio::time::{sleep, timeout};

use crate::entity_kinds::EntityKinds;
use crate::error::{Error, Result};
use crate::gateway::{Port, Served, Server};
use crate::member::{Instance, Protection, Settings, variable};
use crate::protocol::{ListKinds, RESIDENT, Residing};
use crate::stderr_log;

/// Interval at which a starting host reports that it waits for the store.
const REPORT: Duration = Duration::from_secs(10);
/// Pause before the store is read again.
const AGAIN: Duration = Duration::from_millis(100);
/// Maximum time for the last messages of a host whose entities and HTTP requests have ended.
const DRAIN: Duration = Duration::from_secs(2);

/// Answers runs and health checks. A host has one on each worker, so that a check notices a worker that is blocked.
struct Witness(Vec<String>);

impl Actor for Witness {
    type Context = Context<Self>;
}

impl Process for Witness {
    type Protocol = Residing;
    const STARTS_TRACES: bool = false;
}

impl Handler<ListKinds> for Witness {
    type Result = Reply<Vec<String>>;
    fn handle(&mut self, _: ListKinds, _: &mut Context<Self>) -> Self::Result {
        Reply(self.0.clone())
    }
}

/// Runs the host until it receives SIGTERM, and exits. If it cannot start, the reason is the last line of standard error,
/// which `tepui actors deploy` shows.
pub(crate) fn run(name: &str, kinds: EntityKinds) -> ! {
    stderr_log::install();
    let hosted = libproc::run_main(async {
        let instance = Instance::from_env()?;
        check_program(name, &instance.settings, &kinds)?;
        let cpus: f64 = variable("MARATHON_APP_RESOURCE_CPUS")?;
        let port = Port::bind(SocketAddr::new(instance.http_ip(), variable("PORT1")?))?;
        let workers = cpus.ceil().max(1.0) as usize;
        let builder = Node::builder().workers(1 + workers).reserve_worker();
        let node = instance.bind_with(builder).await?;
        let host = Resident::new(&instance, node.clone(), Store::of_members(&node), kinds);
        host.serve(workers, port, libproc::stop_signal()).await
    });
    match hosted {
        Ok(()) => exit(0),
        Err::<_, Error>(error) => {
            eprintln!("{}", format!("{error:?}").replace('\n', " "));
            exit(1)
        }
    }
}

/// Fails if this executable cannot be the deployment with these settings.
fn check_program(name: &str, settings: &Settings, kinds: &EntityKinds) -> Result {
    // Its runs would not find it.
    if name != settings.name {
        return Err(Error::new(format!(
            "this executable is the program {name}: deploy it with --name={name}"
        )));
    }
    if kinds.is_empty() {
        return Err(Error::new(format!(
            "{name} has no entities, so there is nothing to deploy: register them with Program::entity, or just run it"
        )));
    }
    kinds.check_names()
}

/// A deployed host.
pub(crate) struct Resident {
    served: Served,
    force: bool,
}

impl Resident {
    pub(crate) fn new(
        instance: &Instance,
        node: Node,
        store: Store,
        kinds: EntityKinds,
    ) -> Resident {
        let is_protected = instance.settings.protection != Protection::None;
        let served = Served {
            name: instance.settings.name.clone(),
            token: is_protected.then(|| instance.access.token()),
            node,
            store,
            kinds,
            witnesses: Vec::new(),
        };
        let force = instance.settings.force;
        Resident { served, force }
    }

    /// Hosts the entities until `stop` completes. The node has `workers` threads besides its reserved one.
    pub(crate) async fn serve(mut self, workers: usize, port: Port, stop: impl Future) -> Result {
        let mut stop = pin!(stop);
        let started = tokio::select! {
            biased;
            _ = &mut stop => None,
            started = self.start(workers) => Some(started),
        };
        let served = self.served.clone();
        let server = started.map(|started| started.and_then(|()| Server::start(port, served)));
        if let Some(Ok(server)) = &server {
            stop.await;
            server.announce_end();
        }
        // The gateway still answers, from the hosts to which the entities move.
        self.served.store.retire().await;
        let ended = match server.transpose() {
            Ok(Some(server)) => {
                server.finish().await;
                Ok(())
            }
            other => other.map(drop),
        };
        self.served.node.drain(DRAIN).await;
        ended
    }

    /// Checks the stored entities, hosts all kinds, and waits for a lease.
    async fn start(&mut self, workers: usize) -> Result {
        let Served { name, node, store, kinds, witnesses, .. } = &mut self.served;
        let checked = kinds.for_check();
        let waiting = |why: &dyn std::fmt::Display| {
            tracing::warn!("waiting for the store of {name}: {why}");
        };
        let mut report = tokio::time::Instant::now() + REPORT;
        // All hosts with the same definition have the same version.
        let deployment = variable::<String>("MARATHON_APP_VERSION").ok();
        let check = async || match &deployment {
            Some(deployment) => store.check_once(&checked, deployment).await,
            None => store.check(&checked).await,
        };
        while !self.force
            && let Err(error) = check().await
        {
            let error = match error {
                CheckError::Storage(error) => error,
                CheckError::UnreadablePost { .. } => {
                    let advice = format!("`tepui actors show {name} --waiting` lists them");
                    return Err(Error::new(format!("{error}. {advice}")));
                }
                _ => return Err(Error::new(error.to_string())),
            };
            if report <= tokio::time::Instant::now() {
                waiting(&error);
                report += REPORT;
            }
            sleep(AGAIN).await;
        }
        kinds.host(store)?;
        while timeout(REPORT, store.ready()).await.is_err() {
            waiting(&"this host has no lease");
        }
        for worker in 0..=workers {
            let (id, names) = (witness_id(worker), kinds.names());
            witnesses.push(node.spawn_pinned(&id, worker, || Witness(names))?);
        }
        Ok(())
    }
}

/// Returns the id of the witness on a worker. Runs ask that of the reserved worker.
fn witness_id(worker: usize) -> String {
    match worker {
        0 => RESIDENT.to_owned(),
        _ => format!("{RESIDENT}.worker{worker}"),
    }
}
