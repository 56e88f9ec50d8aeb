//! Finds a deployed program: its apps, its key and its store.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use actors::deployment::{self, HOSTS, HTTP_PORT, LABEL, RESTORE_LABEL, STORE, StoreShape};
use actors::member::{Access, Protection, Settings};
use anyhow::{Context as _, Result, anyhow, bail};
use api::problems::Instances;
use entities::{Condition, Store};
use libproc::Node;
use libproc::env::Instant;
use sdk::programs::{self, Opened, ProgramError, ProgramRefusal};
use services::app::Variable;
use services::path::PathId;
use services::protocol::{List, Peers, Volumes};
use services::scheduler::{AppVolume, Unused};
use services::view::{AppView, TaskView};
use state_postgres::PostgresStorage;
use types::Role;
use types::small_code::Collect;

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

/// The apps and volumes of a program. All are missing if it was never deployed.
pub(super) struct Apps {
    pub(super) name: String,
    pub(super) group: PathId,
    pub(super) store: Option<AppView>,
    pub(super) hosts: Option<AppView>,
    /// Volumes of the store, also after it was removed.
    pub(super) volumes: Vec<AppVolume>,
    /// Ids of the volumes that replicas have abandoned. They contain entities, too.
    pub(super) abandoned: BTreeSet<String>,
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

    /// Reads the group of a program. Fails if it belongs to something else.
    pub(super) async fn apps(&self, name: &str) -> Result<Apps> {
        let group: PathId = deployment::group(name)?.parse()?;
        let list = List { group: group.clone() };
        let views = self.services.ask_patiently(list).await?;
        let volumes = self.services.ask_patiently(Volumes {}).await?;
        Apps::new(name, group, views, volumes)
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

    /// Asks the master for the key of a program. `None`: it has none.
    pub(super) async fn key(&self, name: &str) -> Result<Option<Opened>> {
        match programs::open(&self.master.sdk(), &self.role, name).await {
            Ok(opened) => Ok(Some(opened)),
            Err(ProgramError::Refused(ProgramRefusal::NotFound)) => Ok(None),
            Err(error) => Err(self.key_error(name, error)),
        }
    }

    /// Explains why the master has not returned or changed the key of a program.
    pub(super) fn key_error(&self, name: &str, error: ProgramError) -> anyhow::Error {
        match error {
            ProgramError::NoAnswer(error) => self.master.explain(&error).into(),
            error => anyhow!("{name}: {error}"),
        }
    }

    /// Returns the credentials for the tasks of a deployed program.
    pub(super) async fn access(&self, apps: &Apps) -> Result<Access> {
        let opened = self.key(&apps.name).await?;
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

    /// Finds a deployed program, and connects to its replicas.
    pub(super) async fn open(&self, name: &str) -> Result<(Apps, Member)> {
        let apps = self.deployed(name).await?;
        let access = self.access(&apps).await?;
        let member = self.join(&apps, &access).await?;
        Ok((apps, member))
    }
}

impl Apps {
    /// Selects the apps of a program from those of its group, and its volumes from all.
    fn new(
        name: &str,
        group: PathId,
        views: Vec<AppView>,
        mut volumes: Vec<AppVolume>,
    ) -> Result<Apps> {
        let (store, hosts) = (PathId::parse(STORE, &group)?, PathId::parse(HOSTS, &group)?);
        volumes.retain(|it| it.app == store);
        let is_abandoned = |it: &AppVolume| it.unused == Some(Unused::Abandoned);
        let (abandoned, volumes): (Vec<_>, Vec<_>) = volumes.into_iter().partition(is_abandoned);
        let has_program = views.iter().any(|it| it.app.labels.contains_key(LABEL));
        // Users may add other apps to the group of a program.
        let checked = views.iter().map(|view| (&view.app.id, &view.app.labels));
        let checked = checked.filter(|(id, _)| !has_program || [&store, &hosts].contains(id));
        // Volumes of which the scheduler has lost its record have no labels: see `shape_to_continue`.
        let left = volumes.iter().filter(|it| !it.labels.is_empty());
        for (id, labels) in checked.chain(left.map(|it| (&it.app, &it.labels))) {
            check_owner(name, id, labels)?;
        }
        let find = |id: &PathId| views.iter().find(|view| view.app.id == *id).cloned();
        Ok(Apps {
            name: name.to_owned(),
            store: find(&store),
            hosts: find(&hosts),
            group,
            volumes,
            abandoned: abandoned.into_iter().map(|it| it.id).collect_set(),
        })
    }

    /// Returns the id of [`STORE`] or [`HOSTS`].
    pub(super) fn id(&self, part: &str) -> Result<PathId> {
        Ok(PathId::parse(part, &self.group)?)
    }

    /// Returns whether the cluster has neither tasks nor data of the program.
    pub(super) fn is_empty(&self) -> bool {
        self.store.is_none() && self.hosts.is_none() && self.volumes.is_empty()
    }

    /// Returns the shape of the store, or of the one that has left the volumes. `None`: there is no store.
    pub(super) fn shape(&self) -> Option<StoreShape> {
        self.store_labels().find_map(StoreShape::of_labels)
    }

    /// Returns whether the store, or the one that has left the volumes, was created for a backup.
    pub(super) fn is_for_backup(&self) -> bool {
        self.store_labels().any(|it| it.contains_key(RESTORE_LABEL))
    }

    fn store_labels(&self) -> impl Iterator<Item = &BTreeMap<String, String>> {
        let of_app = self.store.iter().map(|view| &view.app.labels);
        of_app.chain(self.volumes.iter().map(|it| &it.labels))
    }

    pub(super) fn is_deployed(&self) -> bool {
        self.store.is_some() || self.database().is_some()
    }

    /// Returns the protection with which the tasks were started. `None`: there are no apps.
    pub(super) fn protection(&self) -> Option<Protection> {
        Some(settings_of(self.store.as_ref().or(self.hosts.as_ref())?)?.protection)
    }

    /// Returns the URL of the database of the hosts. `None`: they have none.
    pub(super) fn database(&self) -> Option<String> {
        settings_of(self.hosts.as_ref()?)?.database
    }

    /// Returns the error for a program whose tasks have a key that the master has lost.
    pub(super) fn lost_key(&self) -> anyhow::Error {
        let name = &self.name;
        anyhow!(
            "the master does not have the key of {name} any more: run `tepui actors remove {name} --keep-data`, and deploy it \
             again with a new key"
        )
    }

    /// Fails if abandoned volumes have entities of the program. As for all apps, they are only deleted by name.
    pub(super) fn check_no_copies(&self) -> Result<()> {
        let ids = self.abandoned.iter();
        let commands: Vec<String> = ids.map(|id| format!("tepui volumes {id} --destroy")).collect();
        if !commands.is_empty() {
            bail!(
                "{} has ended, but abandoned volumes still have its entities. They are only deleted by name:\n  {}",
                self.name,
                commands.join("\n  ")
            );
        }
        Ok(())
    }

    fn advice_on_store(&self) -> String {
        format!("`tepui services show {}/{STORE}` says what the replicas wait for", self.group)
    }
}

/// Returns the instructions for the tasks of an app. `None`: it is not part of a program.
pub(super) fn settings_of(view: &AppView) -> Option<Settings> {
    match view.app.env.get(Settings::VARIABLE)? {
        Variable::Text(text) => Settings::from_variable(text),
        Variable::Secret { .. } => None,
    }
}

/// Refuses an app, or the volumes of a removed one, that does not belong to the program `name`.
fn check_owner(name: &str, app: &PathId, labels: &BTreeMap<String, String>) -> Result<()> {
    match labels.get(LABEL) {
        Some(owner) if owner == name => Ok(()),
        Some(owner) => bail!(
            "{app} belongs to the program {owner}, which has the same group as {name}: use that name, or rename your program"
        ),
        None => bail!(
            "{app} is not part of a deployed program, and has the group that {name} needs: rename your program, or remove the \
             app with `tepui services remove {app}`"
        ),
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
        let name = &self.name;
        match (&self.database, condition) {
            (None, _) => {
                super::replica::state_of(condition).trouble(name, &deployment::group(name).ok()?)
            }
            (Some(_), Condition::Serving(_)) => None,
            (Some(_), Condition::Blank) => Some(format!(
                "a backup of {name} is being restored, or that was cut off: run `tepui actors restore {name}` again, with the \
                 file or with --empty"
            )),
            (Some(storage), _) => Some(format!("{} does not answer", storage.database())),
        }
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::rollout::tests::view;
    use super::*;

    fn apps(name: &str, all: &[(&str, Option<&str>)]) -> Result<Apps> {
        let views = all.iter().map(|(id, owner)| {
            let labels = owner.map_or_else(|| json!({}), |owner| json!({LABEL: owner}));
            view(json!({"id": id, "cmd": "x", "labels": labels}))
        });
        let group = deployment::group(name)?.parse()?;
        Apps::new(name, group, views.collect(), Vec::new())
    }

    #[test]
    fn abandoned_volumes_of_the_store_are_named() {
        let volume = |app: &str| {
            let volume = json!({"id": app.replace('/', "_"), "app": app, "unused": "abandoned"});
            serde_json::from_value(volume).unwrap()
        };
        let with = |app| {
            Apps::new("bank", "/bank".parse().unwrap(), Vec::new(), vec![volume(app)]).unwrap()
        };
        with("/bank/web").check_no_copies().unwrap();
        let left = with("/bank/store");
        let text = left.check_no_copies().unwrap_err().to_string();
        assert!(text.ends_with("volumes _bank_store --destroy"), "{text}");
        assert!(left.is_empty());
    }

    #[test]
    fn group_of_something_else_is_refused() {
        let error = |name, all| apps(name, all).err().unwrap().to_string();
        assert!(apps("bank", &[]).unwrap().is_empty());
        for id in ["/bank", "/bank/web", "/bank/hosts"] {
            let text = apps("bank", &[(id, None)]).err().unwrap().to_string();
            assert!(text.starts_with(&format!("{id} is not part of")), "{text}");
        }
        let other = error("my_bank", &[("/my-bank/store", Some("my-bank"))]);
        assert!(other.contains("belongs to the program my-bank"), "{other}");
        let mixed = error("bank", &[("/bank/store", Some("bank")), ("/bank/hosts", None)]);
        assert!(mixed.starts_with("/bank/hosts is not part of"), "{mixed}");
        let added = apps("bank", &[("/bank/store", Some("bank")), ("/bank/web", None)]).unwrap();
        assert!(added.store.is_some() && added.hosts.is_none());
    }
}
