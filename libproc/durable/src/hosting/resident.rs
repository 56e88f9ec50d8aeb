//! A host. It runs the entities of its program, and serves them over HTTP.
//!
//! The scheduler of services starts, checks and replaces a deployed host. It has no connection to a master or to a run,
//! and does not end when it loses contact with others: leases ensure that its entities do not run twice.

#[cfg(test)]
pub(crate) mod tests;

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use entities::{AdminError, Level, Store};
use futures_util::future::OptionFuture;
use libproc::prelude::*;
use tokio::time::{sleep, timeout};

use crate::hosting::app::App;
use crate::hosting::clients::new_client;
use crate::hosting::runner::{self, Disk, Site};
use crate::hosting::start::{self, Start};
use crate::hosting::startup::{DeployedHost, WorkerTask};
pub(crate) use crate::hosting::version_check::Check;
use crate::hosting::workers::{self, WorkerStep};
use crate::methods::client::Client;
use crate::methods::error::{Error, Result};
use crate::operations::database::Database;
use crate::operations::member::Settings;
use crate::operations::peers::{Contact, Credentials, Links, Peers, left_out};
use crate::operations::place::{Place, Purpose};
use crate::operations::tokens::Tokens;
use crate::operations::witness::{Hosted, Witness, hosted, witness_id};
use crate::serving::entity_kinds::EntityKinds;
use crate::serving::gateway::{Exposure, Port, Routes, Served, Server};
use crate::serving::task_endpoint::Endpoint;

/// Interval at which a starting host reports that it waits for the store.
const REPORT: Duration = Duration::from_secs(10);
/// Maximum time for the last messages of a host whose entities and HTTP requests have ended.
const DRAIN: Duration = Duration::from_secs(2);
/// Time for which a host without masters still serves after SIGTERM, while load balancers learn that it stops.
const BALANCERS: Duration = Duration::from_secs(5);
/// Maximum time for which running routes delay the move of entities to other hosts.
const ROUTES: Duration = Duration::from_secs(3);
/// Maximum time for the entities of the last host to stop. One whose handler never returns would keep it running.
const LAST_ENTITIES: Duration = Duration::from_secs(15);
/// Maximum time for which requests delay a host that yields. They may wait for hosts that it cannot reach.
const YIELDING: Duration = Duration::from_secs(1);
/// Maximum number of workers of a deployed host, unless it reserves more CPUs. Each costs memory and health checks.
const WORKERS_MAX: usize = 8;

/// Runs a worker of a deployment until it is idle.
pub(super) async fn serve_worker(app: App, task: WorkerTask) -> Result {
    check_program(&app.name, &task.instance.settings, &app.kinds)?;
    let client = |node: &Node| new_client(node, Store::of_members(node), &app.kinds, app.values);
    workers::serve_as_task(task, client).await
}

/// Runs a deployed host until it receives SIGTERM.
pub(super) async fn serve_deployed(app: App, host: DeployedHost) -> Result {
    let DeployedHost { instance, cpus, http_port, exposure, memory, version, process } = host;
    check_program(&app.name, &instance.settings, &app.kinds)?;
    let port = Port::bind(SocketAddr::new(instance.http_ip(), http_port))?;
    let opened = instance.settings.place().open(&app.name, Purpose::Serve).await?;
    let database = opened.database().cloned();
    let workers = worker_count(cpus, available_parallelism().map_or(1, usize::from));
    let builder = Node::builder().workers(1 + workers).substitute_workers().shed_load();
    let node = instance.bind_with(builder).await?;
    let check = match instance.settings.force {
        true => Check::Skipped,
        false => Check::Deployed(version.clone()),
    };
    let mut store = opened.store(&node).await?.with_worker_version(version.unwrap_or_default());
    if let Some(process) = process {
        store = store.with_process(process);
    }
    if let Some(database) = &database {
        if instance.settings.needs_data {
            Box::pin(check_data(&app.name, &store, database)).await?;
        }
        // Runs of the program do not have the password.
        store.relay()?;
    }
    let host =
        Resident::new(app, node, store.memory(memory), Tokens::derived(instance.access), check);
    let host = host.deployed(database).exposed(exposure).with_launcher(instance.settings.tasks);
    host.serve(workers, port, libproc::stop_signal(), || {}).await
}

/// Returns the number of workers of a host that has reserved `cpus`, and that its affinity and control group limit to
/// `cores`. A reservation is a minimum share, so the host may also use idle cores.
fn worker_count(cpus: f64, cores: usize) -> usize {
    cores.min(WORKERS_MAX).max(cpus.ceil() as usize)
}

/// Fails if the schema is new or was emptied. One that hosts have served may have no entities.
async fn check_data(name: &str, store: &Store, database: &Database) -> Result {
    if store.is_unused().await? {
        return Err(Error::new(format!(
            "{name} was deployed before, but its schema in {database} is new and empty: deploy with --store=URL and \
             --restore=FILE, or with --allow-empty to begin without entities"
        )));
    }
    Ok(())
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
            "{name} has no entities, so there is nothing to deploy: register them with `entity`, or just run it"
        )));
    }
    if let Some(step) = WorkerStep::all(kinds).first().filter(|_| !settings.tasks) {
        return Err(Error::new(format!(
            "the step {} runs in workers, which are tasks: deploy with --tasks",
            step.name()
        )));
    }
    kinds.check_names()
}

pub(crate) struct Resident {
    served: Served,
    starts: Vec<Start>,
    /// `None`: the program has no routes.
    routes: Option<Routes>,
    check: Check,
    /// `None`: the store is not a database.
    pub(crate) database: Option<Database>,
    /// `None`: the host has masters or no database, or has begun to join its peers.
    credentials: Option<Credentials>,
    /// `None`: the store is not a database, or the host has not joined them yet.
    peers: Option<Peers>,
    /// Set by `start`, and taken when serving begins. Always `None` without replicas.
    links: Option<Links>,
    /// `None`: tasks cannot have volumes or kept files on this host.
    disk: Option<Disk>,
}

impl Resident {
    pub(crate) fn new(
        app: App,
        node: Node,
        store: Store,
        tokens: Tokens,
        check: Check,
    ) -> Resident {
        let App { name, kinds, values, routes, starts } = app;
        let client = new_client(&node, store.clone(), &kinds, values);
        let routes = routes.into_inner().map(|routes| routes(client.clone()));
        let served = Served::new(name, (node, client), kinds, tokens);
        let (database, credentials, peers, links, disk) = Default::default();
        Resident { served, starts, routes, check, database, credentials, peers, links, disk }
    }

    pub(crate) fn client(&self) -> Client {
        self.served.client.clone()
    }

    /// Makes this a host of a deployment. `None`: it has replicas instead of a database.
    pub(crate) fn deployed(mut self, database: Option<Database>) -> Resident {
        (self.served.is_deployed, self.database) = (true, database);
        self
    }

    /// Lets a deployed host start tasks, and answer the launcher of the cluster.
    pub(crate) fn with_launcher(mut self, has_launcher: bool) -> Resident {
        self.served.tasks = has_launcher.then(|| Arc::new(Endpoint::new(&self.served.client)));
        self
    }

    /// Makes this one of several hosts that have only a database in common.
    pub(crate) fn without_masters(
        mut self,
        database: Database,
        credentials: Credentials,
    ) -> Resident {
        self.credentials = Some(credentials);
        self.database = Some(database);
        self
    }

    /// Keeps the volumes and the files of tasks beside the store.
    pub(crate) fn with_disk(self, store: &Place) -> Resident {
        Resident { disk: Disk::beside(store), ..self }
    }

    pub(crate) fn exposed(mut self, exposure: Exposure) -> Resident {
        self.served.exposure = exposure;
        self
    }

    /// Hosts the entities until `stop` completes. The node has `workers` threads besides its reserved one. Calls
    /// `ready` when the port is open.
    pub(crate) async fn serve(
        mut self,
        workers: usize,
        port: Port,
        stop: impl Future,
        ready: impl FnOnce(),
    ) -> Result {
        if !self.served.is_deployed || self.served.tasks.is_some() {
            self.served.client.allow_tasks();
        }
        let site = Site::of_processes(self.disk.take(), self.served.local_tasks.clone());
        if !self.served.is_deployed {
            site.serve_files(&self.served.client);
        }
        let mut stop = pin!(stop);
        let started = tokio::select! {
            biased;
            _ = &mut stop => None,
            started = self.start(workers) => Some(started),
        };
        self.served.database = self.database.clone();
        let (served, routes) = (self.served.clone(), self.routes.take());
        let server =
            started.map(|started| started.and_then(|()| Server::start(port, served, routes)));
        let (mut linger, mut outcome, mut tasks) = (Duration::ZERO, Ok(()), None);
        if let Some(Ok(server)) = &server {
            ready();
            start::spawn(&self.starts, &self.served.client);
            workers::request(&self.served.client);
            if !self.served.is_deployed {
                tasks = Some(runner::spawn(&self.served.client, site.clone()));
            }
            let links = OptionFuture::from(self.links.take().map(|it| Box::pin(it.follow())));
            let Served { node, tokens, store, is_deployed, contact, .. } = &self.served;
            tokio::select! {
                ended = Box::pin(self.host_until(stop)) => outcome = ended,
                ended = Box::pin(left_out::follow(node, store, contact)), if !store.is_exclusive() => outcome = ended,
                Some(never) = links => match never {},
                () = tokens.follow(store) => {}
            }
            if self.database.is_some() && !is_deployed {
                linger = BALANCERS;
            }
            server.announce_end();
            self.served.client.announce_end();
        }
        let ended = match server.transpose() {
            Ok(Some(server)) => {
                self.finish(server, tasks, linger).await;
                outcome
            }
            other => {
                self.served.store.clone().retire().await;
                other.map(drop)
            }
        };
        if let Some(peers) = self.peers {
            peers.leave().await;
        }
        self.served.node.drain(DRAIN).await;
        site.close();
        ended
    }

    /// Gives up the entities whenever this host must yield, and hosts them again afterwards, until `stop` completes.
    async fn host_until(&self, stop: impl Future) -> Result {
        let Served { store, kinds, contact, .. } = &self.served;
        let (mut stop, mut contact, mut has_yielded) = (pin!(stop), contact.subscribe(), false);
        loop {
            let has_changed = move |contact: &Contact| contact.has_yielded() != has_yielded;
            tokio::select! {
                _ = &mut stop => return Ok(()),
                () = async { drop(contact.wait_for(has_changed).await) } => {}
            }
            has_yielded = !has_yielded;
            if has_yielded {
                tracing::warn!(
                    "leaving all entities to the other hosts, until this one reaches them"
                );
                store.clone().close_within(YIELDING).await;
            } else {
                tracing::info!("this host reaches all serving hosts, and runs entities again");
                kinds.host(store)?;
            }
        }
    }

    /// Returns true if another host can take over the entities.
    async fn has_successor(&self) -> bool {
        let node = &self.served.node;
        let mut others: Vec<_> = node.members().iter().map(|member| member.address).collect();
        others.retain(|address| *address != node.address());
        hosted(node, &others, &[]).await == Hosted::All
    }

    /// Ends the tasks, the requests and the entities, so that each request finds its entities. The port stays open for
    /// `linger`. `tasks`: `None` on a cluster.
    async fn finish(&self, server: Server, mut tasks: Option<runner::Handle>, linger: Duration) {
        let (store, lingered) = (&self.served.store, sleep(linger));
        // The other hosts may be stopping too.
        let _ = timeout(ROUTES, server.await_routes()).await;
        let mut has_successor = self.has_successor().await;
        if has_successor && let Some(tasks) = tasks.take() {
            // Once this host has released its lease, another one starts the unfinished tasks again.
            // The time for steps runs meanwhile, and `retire` waits for the rest of it.
            tokio::select! {
                biased;
                () = tasks.finished() => {}
                () = store.finish_steps() => tasks.finished().await,
            }
            has_successor = self.has_successor().await;
        }
        if has_successor {
            // The gateway still answers, from the hosts to which the entities move.
            tokio::join!(store.clone().retire(), lingered);
            server.finish().await;
        } else {
            // Steps may still call entities, and requests may wait for their results.
            let tasks = OptionFuture::from(tasks.as_ref().map(runner::Handle::finished));
            tokio::join!(lingered, store.finish_steps(), tasks);
            self.served.client.announce_closing();
            server.finish().await;
            if timeout(LAST_ENTITIES, store.clone().retire()).await.is_err() {
                tracing::warn!("ending without the entities that have not stopped in time");
            }
        }
    }

    /// Checks the stored entities, hosts all kinds, and waits for a lease.
    async fn start(&mut self, workers: usize) -> Result {
        let Served { name, node, store, kinds, tokens, is_deployed, contact, .. } =
            &mut self.served;
        self.check.identify(store, kinds);
        // Other errors are retried below.
        if let Err(error @ AdminError::LaterLevel { .. }) = store.read_level().await {
            return Err(error.into());
        }
        if let Some(database) = &self.database {
            let joined = Peers::join(name, (node, store), self.credentials.take(), contact.clone());
            self.peers = Some(joined.await?);
            database.set_deployed(*is_deployed).await?;
        }
        let checked = kinds.for_check();
        let waiting = |why: &dyn std::fmt::Display| {
            tracing::warn!("waiting for the store of {name}: {why}");
        };
        self.check.run(name, store, kinds, tokens).await?;
        if store.has_replicas() {
            self.links = Some(Box::pin(Links::join(name, (node, store), contact.clone())).await?);
        }
        kinds.host(store)?;
        while timeout(REPORT, store.ready()).await.is_err() {
            waiting(&"this host has no lease");
        }
        store.note_served(&checked).await;
        if store.is_exclusive() {
            kinds.await_indexes(store).await;
        }
        let level = store.level();
        if let Some(database) = self.database.as_ref().filter(|_| level >= Level::Three) {
            database.guard_leases().await;
        }
        for worker in 0..=workers {
            let (id, names) = (witness_id(worker), kinds.names());
            node.spawn_pinned(&id, worker, || Witness(names))?;
        }
        Ok(())
    }
}
