//! Deploys a program of the demo with the same two apps as `tepui actors deploy`.
//!
//! That command would upload the executable, which has hundreds of megabytes in a debug build. The programs are part
//! of `tepui`, which each agent has, so their hosts need no upload.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use actors::deployment::{self, Build, Deployment, HostOptions, StoreShape};
use actors::member::{Access, Protection};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use durable::App;
use durable::hosting::client_of;
use entities::Condition;
use libproc::Node;
use serde_json::{Value, json};
use services::path::PathId;
use services::protocol::{Apply, Peers, Remove, Show};
use services::scheduler::{Impossibles, LeftVolumes};
use services::view::AppView;
use tokio::time::sleep;
use types::Role;

use crate::client::Client as Master;
use crate::commands::compose;
use crate::commands::services::Client as Services;

/// Number of replicas of a store that survives the loss of a machine.
pub(super) const REPLICAS: u16 = 3;
/// Limit on the stored data in bytes. Small, because the volumes reserve five times as much disk space.
const STORE_SIZE: u64 = 32 << 20;
/// Maximum time until an app is ready, or the store has a leader.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which a starting app is checked.
const INTERVAL: Duration = Duration::from_millis(50);

/// A running program, and a client of it.
pub(super) struct Deployed {
    pub(super) client: durable::Client,
    pub(super) role: Role,
    pub(super) store: AppView,
    pub(super) hosts: AppView,
    node: Node,
}

impl Deployed {
    /// Starts the store and the hosts for this number of agents, and waits until they are ready.
    pub(super) async fn start(
        master: &Master,
        app: &App,
        agents: u16,
        options: &HostOptions,
    ) -> Result<Deployed> {
        let name = app.name();
        let services: Services = master.scheduler().await?;
        let role = compose::role(&services, master).await?;
        let user = master.submitter();
        let opened = sdk::programs::create(&master.sdk(), &role, name, user.as_deref()).await;
        let opened =
            opened.map_err(|error| anyhow!("could not create the key of {name}: {error}"))?;
        let protection = Protection::of(master.security());
        let deployment = Deployment::new(name, &opened.user, protection)?;

        let replicas = if agents < REPLICAS { 1 } else { REPLICAS };
        let shape = StoreShape::new(None, Some(replicas.into()), Some(STORE_SIZE))?;
        let store = run_app(&services, &deployment.store(None, shape, &[])).await?;
        let group = deployment::group(name)?.parse()?;
        let seeds = services.ask_patiently(Peers { group }).await?;
        let node =
            Access::new(&opened.key, protection).join(Ipv4Addr::LOCALHOST.into(), &seeds).await;
        let node =
            node.map_err(|error| anyhow!("could not reach the store of {name}: {error:?}"))?;
        let client = client_of(&node, app.kinds());
        let electing = Instant::now();
        while client.store().condition().await == Condition::Unavailable {
            ensure!(
                electing.elapsed() < TIMEOUT,
                "the replicas of {name} have not elected a leader"
            );
            sleep(INTERVAL).await;
        }
        client.store().create().await?;

        let mut hosts = deployment.hosts(None, &Build::default(), options)?;
        hosts["cmd"] = json!(format!("exec \"$TEPUI\" demo host {name}"));
        hosts["fetch"] = json!([]);
        if agents > 1 {
            deployment::spread(&mut hosts);
        }
        let hosts = run_app(&services, &hosts).await?;
        Ok(Deployed { client, role, store, hosts, node })
    }

    /// Removes the hosts and the store, with their data.
    pub(super) async fn remove(self, master: &Master) -> Result<()> {
        let (services, apps): (Services, _) =
            (master.scheduler().await?, [&self.hosts, &self.store].map(|it| it.app.id.clone()));
        self.leave().await;
        for path in apps {
            services.ask(Remove { path, force: true, volumes: Some(LeftVolumes::Deleted) }).await?;
        }
        Ok(())
    }

    /// Disconnects the client, which the other nodes would otherwise report as lost. The program keeps running.
    pub(super) async fn leave(self) {
        self.node.shutdown().await;
    }
}

/// Starts an app, and waits until all of its instances are ready.
async fn run_app(services: &Services, app: &Value) -> Result<AppView> {
    let id: PathId = app["id"].as_str().context("the app has no id")?.parse()?;
    services
        .ask(Apply { json: app.to_string(), force: false, impossible: Impossibles::Wait })
        .await?;
    let began = Instant::now();
    loop {
        let view = services.ask_patiently(Show { app: id.clone() }).await?;
        let (ready, wanted) = (view.ready(), view.app.instances as usize);
        if ready >= wanted {
            return Ok(view);
        }
        if began.elapsed() > TIMEOUT {
            bail!(
                "only {ready} of {wanted} instances of {id} are ready after {} s",
                TIMEOUT.as_secs()
            );
        }
        sleep(INTERVAL).await;
    }
}
