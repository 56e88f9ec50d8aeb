//! Decides what a deployment changes. Pure.

use actors::deployment::{
    self, Build, Deployment, HostOptions, Invalid, RESTORE_LABEL, STORE, StoreShape,
};
use actors::member::Protection;
use anyhow::{Result, anyhow, bail};
use api::master::AgentSummary;
use entities::ReplicaOptions;
use serde_json::Value;
use services::app::{App, read_app};
use services::definition::definition;
use services::path::PathId;
use services::view::AppView;
use types::Constraint;

use super::apps::Apps;
use super::left::EarlierVolumes;
use super::place::{self, History, Place};
use super::program::Contents;
use super::record::{PASSWORD_VARIABLE, Record};
use super::room;

/// Options of [`deploy`](super::deploy). `None` and empty lists keep the deployed value, or select the default.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct DeployOptions {
    /// Name of the program.
    pub name: String,
    /// Path of the executable, for messages.
    pub path: String,
    /// Options of the hosts. Their `force` also applies to the store.
    pub hosts: HostOptions,
    /// Operating system user of the tasks.
    pub run_as: Option<String>,
    /// Number of replicas.
    pub replicas: Option<u32>,
    /// Limit on the data of replicas, in bytes.
    pub store_size: Option<u64>,
    /// Constraints on the agents of replicas.
    pub store_constraints: Vec<Constraint>,
    /// URL of a PostgreSQL database, without a password.
    pub database: Option<String>,
    /// Name of the secret with the password of the database.
    pub password_secret: Option<String>,
    /// True if this machine has the password of `database`, and can read the progress of new hosts there.
    pub has_password: bool,
    /// True if a backup is loaded before hosts start.
    pub restores: bool,
    /// True if hosts may serve a store without entities, although the program has had data.
    pub allows_empty: bool,
}

impl DeployOptions {
    /// Returns true if an option applies only to replicas, and so selects them as the store.
    pub(super) fn describes_replicas(&self) -> bool {
        self.replicas.is_some() || self.store_size.is_some() || !self.store_constraints.is_empty()
    }
}

/// The cluster before a deployment.
pub(super) struct Facts {
    pub(super) apps: Apps,
    /// `None`: no removal has left data.
    pub(super) record: Option<Record>,
    pub(super) agents: Vec<AgentSummary>,
    pub(super) volumes: EarlierVolumes,
    /// Protection of the cluster.
    pub(super) protection: Protection,
}

/// A deployment whose options fit the facts.
pub(super) struct Plan<'a> {
    pub(super) facts: &'a Facts,
    pub(super) options: &'a DeployOptions,
    pub(super) place: Place,
    pub(super) history: History,
    shape: StoreShape,
}

impl<'a> Plan<'a> {
    /// Checks the options. `is_same`: compares the URLs of two databases.
    pub(super) fn new(
        facts: &'a Facts,
        options: &'a DeployOptions,
        is_same: impl Fn(&str, &str) -> bool,
    ) -> Result<Plan<'a>> {
        let apps = &facts.apps;
        // An interrupted command can leave a record beside the hosts.
        let earlier = match apps.hosts {
            Some(_) => Some(Place::of(apps.database())),
            None => facts.record.as_ref().map(|record| record.place.clone()),
        };
        let place = place::choose(apps, earlier.as_ref(), options)?;
        let history = match earlier {
            None => History::First,
            Some(earlier) if earlier == place => History::Same,
            Some(Place::Database(url)) if place.url().is_some_and(|new| is_same(&url, new)) => {
                History::Same
            }
            Some(earlier) => History::Moved(earlier),
        };
        let continued = match place {
            Place::Replicas => apps.shape_to_continue(options.replicas, options.hosts.force)?,
            Place::Database(_) => None,
        };
        let shape = StoreShape::new(continued, options.replicas, options.store_size);
        let shape = shape.map_err(|invalid| with_way_out(&invalid, apps))?;
        if place == Place::Replicas && !apps.has_replicas() {
            // New replicas will be blank, so a refusal need not wait for them.
            place::prepare(apps, &history, Contents::Blank, options)?;
        }
        Ok(Plan { facts, options, place, history, shape })
    }

    /// Returns the protection of the cluster, or that of the running tasks, which can only change for all at once.
    pub(super) fn protection(&self) -> Protection {
        self.facts.apps.protection().unwrap_or(self.facts.protection)
    }

    /// Returns a warning if the program is less protected than the cluster.
    pub(super) fn warning(&self) -> Option<String> {
        let lacks = match (self.protection(), self.facts.protection) {
            (Protection::None, Protection::Secret | Protection::Tls) => {
                "serves HTTP without a token"
            }
            (Protection::Secret, Protection::Tls) => "does not use TLS",
            _ => return None,
        };
        let name = &self.options.name;
        Some(format!(
            "warning: {name} {lacks}, because the cluster was not secured in this way at its first deployment: run \
             `tepui actors remove {name} --keep-data`, and deploy it again"
        ))
    }

    /// Names the data that the new hosts do not use. `None`: there is no such data.
    pub(super) fn left_behind(&self) -> Option<String> {
        let (apps, name) = (&self.facts.apps, &self.options.name);
        match &self.history {
            History::Moved(Place::Database(url)) if apps.hosts.is_none() => Some(format!(
                "warning: {name} gets another store, and its earlier data stays in --store='{url}'"
            )),
            _ if self.place != Place::Replicas && apps.has_replicas() => Some(format!(
                "tepui: the volumes of the earlier replicas are kept. To return to their data, remove {name}, and \
                 deploy it with --replicas. `tepui services remove {}/{STORE} --delete-volumes` deletes them",
                apps.group
            )),
            _ => None,
        }
    }

    /// Returns the app of the store. `None`: it has all replicas, and the user has not changed it.
    pub(super) fn store_app(&self, deployment: &Deployment) -> Result<Option<Value>> {
        let (before, constraints) = (&self.facts.apps, &self.options.store_constraints);
        let deployed = before.store.as_ref();
        if self.place != Place::Replicas {
            return Ok(None);
        }
        // A first deployment may have been interrupted while the replicas started.
        let is_starting =
            before.hosts.is_none() && deployed.is_some_and(|it| it.deployment.is_some());
        let is_for_backup =
            before.is_for_backup() || self.options.restores && before.hosts.is_none();
        if deployed.is_some_and(|it| it.app.instances == self.shape.replicas)
            && before.is_for_backup() == is_for_backup
            && before.shape() == Some(self.shape)
            && constraints.is_empty()
            && !is_starting
        {
            return Ok(None);
        }
        let mut app =
            deployment.store(deployed.map(|it| definition(&it.app)), self.shape, constraints);
        if is_for_backup {
            app["labels"][RESTORE_LABEL] = "".into();
        }
        let (machines, replicas) =
            (room::machines(&typed(&app)?, &self.facts.agents), self.shape.replicas);
        if before.volumes.is_empty() && machines < replicas as usize {
            match machines {
                0 => bail!(
                    "no active agent can run the store: see `tepui agents`, and check --store-constraint"
                ),
                _ => bail!(
                    "the {replicas} replicas of the store need a machine each, and the cluster has {machines} for \
                     them: add agents, or use --replicas=1, with which the loss of that machine loses the data"
                ),
            }
        }
        Ok(Some(app))
    }

    /// Returns the `--store-password` of a removed program that continues with its database. `None`: it had none, or
    /// the options replace it.
    fn remembered_password(&self) -> Option<String> {
        let hosts = &self.options.hosts;
        let mut variables = hosts.env.keys().chain(hosts.secrets.iter().map(|(place, _)| place));
        // The prefix also matches the variable for a file with the password.
        let is_replaced = hosts.reset || variables.any(|name| name.starts_with(PASSWORD_VARIABLE));
        let record = self.facts.record.as_ref().filter(|record| record.place == self.place)?;
        record.password_secret.clone().filter(|_| !is_replaced && self.facts.apps.hosts.is_none())
    }

    /// Returns the app of the hosts. It keeps the other options of the `deployed` one.
    pub(super) fn hosts_app(
        &self,
        deployment: &Deployment,
        build: &Build,
        deployed: Option<&AppView>,
    ) -> Result<Value> {
        let mut options = self.options.hosts.clone();
        let secret = self.options.password_secret.clone().or_else(|| self.remembered_password());
        options.secrets.extend(secret.map(|name| (PASSWORD_VARIABLE.to_owned(), name)));
        options.needs_data = self.place != Place::Replicas
            && place::needs_data(&self.facts.apps, &self.history, self.options);
        options.store_size = self.place.url().map_or(self.shape.size, |_| ReplicaOptions::SIZE_MAX);
        let mut app =
            deployment.hosts(deployed.map(|view| definition(&view.app)), build, &options)?;
        if room::machines(&typed(&app)?, &self.facts.agents) > 1 {
            deployment::spread(&mut app);
        }
        Ok(app)
    }
}

fn with_way_out(invalid: &Invalid, apps: &Apps) -> anyhow::Error {
    let name = &apps.name;
    match invalid {
        Invalid::Smaller(_) if apps.is_unlabelled() => anyhow!("{invalid}: leave the option out"),
        Invalid::OtherReplicas(_) | Invalid::Smaller(_) => anyhow!(
            "{invalid}: leave the option out, or move the data to a new store with `tepui actors backup {name} FILE`, \
             `tepui actors remove {name} --delete-data`, and this command with --restore=FILE"
        ),
        other => anyhow!(other.clone()),
    }
}

pub(super) fn typed(app: &Value) -> Result<App> {
    Ok(read_app(app.clone(), &PathId::root())?)
}

#[cfg(test)]
mod tests;
