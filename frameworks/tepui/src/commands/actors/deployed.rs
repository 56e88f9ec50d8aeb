//! Finds a deployed program: its apps, its key and its store.

use std::net::SocketAddr;
use std::time::Duration;

use actors::deployment::HTTP_PORT;
use actors::member::{Access, Protection};
use anyhow::{Context as _, Result, anyhow, bail};
use api::problems::Instances;
use api::problems::rule;
use deploy::actors::Site;
pub(super) use deploy::actors::{Apps, settings_of};
use entities::{Condition, Store};
use libproc::Node;
use libproc::env::Instant;
use services::protocol::Peers;
use services::view::{AppView, TaskView};
use state_postgres::PostgresStorage;
use types::Role;

use crate::client::{Client as Master, ip_towards};
use crate::commands::compose;
use crate::commands::services::{Client, ServicesFlag};
use crate::schedulers::SchedulerFlag as _;

/// Maximum time to wait for the replicas to elect a leader.
const ELECTION: Duration = Duration::from_secs(15);
/// Pause before the store is asked again.
const RETRY: Duration = Duration::from_millis(100);

/// Connections to the master and to its scheduler of services.
pub(super) struct Cluster {
    pub(super) master: Master,
    pub(super) services: Client,
    /// Role of the scheduler, and so of its programs.
    pub(super) role: Role,
}

/// This command's connection to the store of a program.
pub(super) struct Member {
    pub(super) node: Node,
    pub(super) store: Store,
    /// Name of the program.
    pub(super) name: String,
    /// `None`: the store has replicas, and the node is a member of their cluster.
    pub(super) database: Option<PostgresStorage>,
}

impl Cluster {
    /// Finds the master and the scheduler.
    pub(super) async fn connect(flag: &ServicesFlag) -> Result<Cluster> {
        let services = Client::new(flag).await?;
        let master = Master::new(flag.master()).await?;
        let role = compose::role(&services, &master).await?;
        Ok(Cluster { master, services, role })
    }

    /// Returns the connections for the operations of the crate `deploy`.
    pub(super) fn site(&self) -> Site<'_> {
        Site::new(&self.master, &self.services, &self.role, &crate::workstation::Here)
    }

    /// Reads the group of a program. Fails if it belongs to something else.
    pub(super) async fn apps(&self, name: &str) -> Result<Apps> {
        self.site().apps(name).await
    }

    /// Reads the group of a program. Fails unless it is deployed.
    pub(super) async fn deployed(&self, name: &str) -> Result<Apps> {
        let apps = self.apps(name).await?;
        if !apps.is_deployed() {
            bail!(
                "{name} is not deployed: see `tepui actors list`, or run `tepui actors deploy PATH`"
            );
        }
        Ok(apps)
    }

    /// Returns the credentials for the tasks of a deployed program.
    pub(super) async fn access(&self, apps: &Apps) -> Result<Access> {
        let opened = self.site().key(&apps.name).await?;
        let opened = opened.ok_or_else(|| apps.lost_key())?;
        let protection = apps.protection().unwrap_or(Protection::Secret);
        Ok(Access::new(&opened.key, protection))
    }

    /// Connects to the replicas of a program.
    pub(super) async fn join(&self, apps: &Apps, access: &Access) -> Result<Member> {
        let (name, group) = (&apps.name, apps.group.clone());
        if let Some(url) = apps.database() {
            bail!(
                "{name} has its data in PostgreSQL: add --store='{url}', and set TEPUI_STORE_PASSWORD_FILE"
            );
        }
        let seeds = self.services.ask_patiently(Peers { group }).await?;
        let advice = apps.advice_on_store();
        let first = seeds.first();
        let first = first.with_context(|| format!("no replica of {name} is running. {advice}"))?;
        let node = access
            .join(ip_towards(*first), &seeds)
            .await
            .map_err(|error| anyhow!("could not reach the store of {name}: {error:?}. {advice}"))?;
        let store = Store::of_members(&node);
        Ok(Member { node, store, name: name.clone(), database: None })
    }
}

impl Member {
    /// Returns the condition of the store. Waits for an election.
    pub(super) async fn condition(&self) -> Condition {
        let since = Instant::now();
        loop {
            match self.store.condition().await {
                Condition::Unavailable if since.elapsed() < ELECTION => {
                    tokio::time::sleep(RETRY).await
                }
                condition => return condition,
            }
        }
    }

    /// Fails unless the store serves.
    pub(super) async fn check(&self) -> Result<()> {
        match self.condition().await {
            Condition::Serving(_) => Ok(()),
            other => Err(self.not_serving(&other)),
        }
    }

    /// Says what is wrong with a store in this condition, and what to do. `None`: nothing is.
    pub(super) fn trouble(&self, condition: &Condition) -> Option<String> {
        let mut facts = actors::durable::hosting::facts_of(&self.name, &self.store);
        facts.store = Some(rule::StoreReport::new(super::replica::state_of(condition), None));
        let mut findings = rule::judge(&facts).findings.into_iter();
        findings.find(|finding| !finding.code.is_notice()).map(|finding| finding.text)
    }

    /// Returns the error for a store that does not serve.
    pub(super) fn not_serving(&self, condition: &Condition) -> anyhow::Error {
        anyhow!(self.trouble(condition).unwrap_or_default())
    }

    /// Leaves the other nodes, which would otherwise report this one as lost. Returns `result`.
    pub(super) async fn leave<T>(self, result: T) -> T {
        self.node.shutdown().await;
        result
    }
}

/// Returns the HTTP addresses of the ready instances of an app.
pub(super) fn ready_addresses(view: Option<&AppView>) -> Vec<SocketAddr> {
    view.iter()
        .flat_map(|view| &view.tasks)
        .filter(|task| task.ready)
        .filter_map(http_address)
        .collect()
}

/// Returns the HTTP address of a host or a replica.
pub(super) fn http_address(task: &TaskView) -> Option<SocketAddr> {
    Some(SocketAddr::new(task.ip?, *task.ports.get(HTTP_PORT)?))
}

/// Describes the ready instances of an app: `3 hosts`, `2 of 3 replicas`.
pub(super) fn counted(view: Option<&AppView>, noun: &str) -> String {
    let instances = view.map(|it| Instances::new(it.ready() as u64, it.app.instances.into()));
    instances.unwrap_or_default().counted(noun)
}
