//! Seeded sequences of `actors deploy` and `remove`. Commands are interrupted after a random request, and then repeated
//! or followed by others. No data is deleted, and no empty store is served, unless the user has asked for that.

mod model;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_sim::{Cluster, Shape, seeds, simulate};
use deploy::Refusal;
use deploy::actors::{Contents, Data, DeployOptions, Site, Stage, settings_of};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use services::protocol::{Deployments, List, Remove};
use types::Role;

use self::model::{Model, StoreError, Stores};
use crate::compose::client::{Client, interrupt};
use crate::compose::crash;

const PAUSE: Duration = Duration::from_millis(300);
/// Role and host of the scheduler.
const ROLE: &str = "shop";

/// A fault that the checks have to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Planted {
    /// `remove` leaves no record of the store.
    ForgetsStore,
    /// `remove --keep-data` deletes the volumes.
    AlwaysDeletes,
}

#[derive(Debug)]
enum Command {
    Deploy(Box<DeployOptions>),
    Remove(Data),
}

impl Command {
    fn random(rng: &mut StdRng, step: u32, is_served: bool) -> Command {
        if rng.random_bool(if is_served { 0.7 } else { 0.2 }) {
            return Command::Remove(if rng.random_bool(0.6) { Data::Kept } else { Data::Deleted });
        }
        let mut options = DeployOptions::default();
        (options.name, options.hosts.hosts) = ("bank".to_owned(), Some(1));
        options.hosts.force = rng.random_bool(0.2);
        match rng.random_range(0..6) {
            0 => options.database = Some("postgres://db/shop".to_owned()),
            1 => options.database = Some(format!("postgres://db/new{step}")),
            2 | 3 => options.replicas = Some(3),
            _ => {}
        }
        let start = rng.random_range(0..4);
        (options.restores, options.allows_empty) = (start == 0, start == 1);
        Command::Deploy(Box::new(options))
    }
}

/// The kind of store in which the user expects data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    Nothing,
    Replicas,
    Database,
}

struct User {
    client: Client,
    stores: Stores,
    planted: Option<Planted>,
    expected: Expected,
    /// The database of the last hosts. `None`: they had none.
    database: Option<String>,
}

impl User {
    async fn run(&self, command: &Command, loses_answers: bool) -> Result<()> {
        let scheduler = Box::pin(self.client.connect()).await?;
        let (master, role) = (scheduler.cluster().await?, Role::new(ROLE).unwrap());
        let site = Site::new(&master, &scheduler, &role, &self.client);
        match command {
            Command::Deploy(options) => {
                let mut model = Model { stores: &self.stores, options, loses_answers };
                deploy::actors::deploy(site, &mut model, options, &mut Stage::Upload).await?;
            }
            Command::Remove(data) => {
                let deletes = self.planted == Some(Planted::AlwaysDeletes)
                    && self.expected == Expected::Replicas;
                deploy::actors::remove(
                    site,
                    "bank",
                    Some(if deletes { Data::Deleted } else { *data }),
                )
                .await?;
                if self.planted == Some(Planted::ForgetsStore) {
                    let path = "/tepui-removed".parse()?;
                    let _ = scheduler.ask(Remove { path, force: true, volumes: None }).await; // it may not exist
                }
            }
        }
        Ok(())
    }

    /// Waits until the scheduler has carried out the requests that it has received.
    async fn settle(&self) -> Result<()> {
        for _ in 0..500 {
            self.stores.cluster.sleep(PAUSE).await;
            if self.client.ask(Deployments {}).await.unwrap().is_empty() {
                return Ok(());
            }
        }
        bail!("a deployment does not end")
    }

    /// Checks that all volumes with entities exist, unless the command was to delete them.
    async fn check_volumes(&mut self, command: &Command) -> Result<()> {
        let deletes = matches!(command, Command::Remove(Data::Deleted));
        if deletes {
            self.stores.cluster.sleep(20 * PAUSE).await;
        }
        let master = Box::pin(self.client.connect()).await?.cluster().await?;
        let agents = master.holdings().await?;
        let held = agents.iter().flat_map(|agent| &agent.holdings);
        let ids: BTreeSet<&str> =
            held.filter_map(|held| held.holding.volume()?.persistence_id()).collect();
        let volumes = self.stores.volumes.get_mut();
        for (id, contents) in &*volumes {
            ensure!(
                deletes || *contents != Contents::Entities || ids.contains(id.as_str()),
                "{id} has vanished"
            );
        }
        volumes.retain(|id, _| ids.contains(id.as_str()));
        if deletes && self.expected == Expected::Replicas {
            self.expected = Expected::Nothing;
        }
        Ok(())
    }

    /// Checks the store of the hosts, and writes entities to it. Returns false if no host serves.
    async fn call(&mut self, command: &Command) -> Result<bool> {
        let allows_empty = matches!(command, Command::Deploy(options) if options.allows_empty);
        // The user has accepted the loss of the disks, even if the command has not started hosts.
        if allows_empty
            && self.expected == Expected::Replicas
            && self.stores.read(None) == Contents::Empty
        {
            self.expected = Expected::Nothing;
        }
        let views = self.client.ask(List { group: "/bank/hosts".parse()? }).await.unwrap();
        let Some(hosts) = views.first() else { return Ok(false) };
        let database = settings_of(hosts).unwrap().database;
        let is_named = matches!(command, Command::Deploy(options)
            if options.database == database && (database.is_some() || options.replicas.is_some()));
        let is_requested = allows_empty || is_named && database != self.database;
        self.database.clone_from(&database);
        if self.stores.is_refused_by(hosts) {
            return Ok(false);
        }
        match self.stores.read(database.as_deref()) {
            Contents::Entities => {}
            Contents::Empty if is_requested || self.expected == Expected::Nothing => {}
            found => bail!("hosts serve a store without the data: {database:?} is {found:?}"),
        }
        self.stores.write(database.as_deref(), Contents::Entities);
        self.expected = if database.is_some() { Expected::Database } else { Expected::Replicas };
        Ok(true)
    }

    /// Runs a command with a random fault, and checks the outcome. Returns whether the program has hosts.
    async fn step(&mut self, command: &Command, rng: &mut StdRng) -> Result<bool> {
        let (cluster, deploys) =
            (self.stores.cluster.clone(), matches!(command, Command::Deploy(_)));
        let work = Box::pin(self.run(command, rng.random_bool(0.2)));
        let has_succeeded = match rng.random_range(0..12) {
            0..5 => {
                interrupt(work, rng.random_range(4..if deploys { 70 } else { 24 })).await;
                false
            }
            5 => {
                let delay = Duration::from_millis(rng.random_range(0..2_000));
                let (done, ()) = tokio::join!(work, crash(&cluster, ROLE, delay));
                cluster.sleep(50 * PAUSE).await;
                done.is_ok()
            }
            _ => match work.await {
                Ok(()) => true,
                Err(error) if error.is::<Refusal>() || error.is::<StoreError>() => false,
                Err(error) => return Err(error),
            },
        };
        self.settle().await?;
        self.check_volumes(command).await?;
        let is_served = self.call(command).await?;
        ensure!(
            !has_succeeded || is_served == deploys,
            "the command has succeeded without its effect"
        );
        Ok(is_served)
    }
}

async fn sequence(cluster: Cluster, planted: Option<Planted>) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    let client = Client::start(&cluster, ROLE);
    cluster.sleep(30 * PAUSE).await;
    let stores = Stores { cluster, volumes: RefCell::default(), databases: RefCell::default() };
    let mut user = User { client, stores, planted, expected: Expected::Nothing, database: None };
    let (mut command, mut was_served) = (Command::random(&mut rng, 0, false), false);
    for step in 1..if planted.is_some() { 400 } else { 80 } {
        let checked = Box::pin(user.step(&command, &mut rng)).await;
        let is_served = checked.with_context(|| format!("step {step}: {command:?}"))?;
        was_served |= is_served;
        if user.stores.mounted().is_empty() && rng.random_bool(0.15) {
            user.stores.volumes.get_mut().clear(); // all disks are replaced
        }
        if !is_served && rng.random_bool(0.15) {
            user.stores.databases.get_mut().clear(); // all schemas are created again
        }
        if rng.random_bool(0.8) {
            command = Command::random(&mut rng, step, is_served);
        }
    }
    ensure!(was_served, "no command has deployed the program");
    Ok(())
}

fn shape() -> Shape {
    let mut shape =
        Shape { checkpoints: true, step: Duration::from_millis(25), ..Shape::default() };
    shape.resources = shape.resources.disk_mib(10_000);
    shape
}

#[test]
fn interrupted_commands_lose_no_data_and_serve_no_empty_store() {
    for seed in seeds(2) {
        simulate(seed, shape(), async |cluster| sequence(cluster, None).await.unwrap());
    }
}

#[test]
fn planted_faults_are_found() {
    for (planted, expected) in
        [(Planted::ForgetsStore, "without the data"), (Planted::AlwaysDeletes, "has vanished")]
    {
        simulate(1, shape(), async move |cluster| {
            let found = sequence(cluster, Some(planted)).await.expect_err("the fault is not found");
            assert!(found.root_cause().to_string().contains(expected), "{planted:?}: {found:#}");
        });
    }
}
