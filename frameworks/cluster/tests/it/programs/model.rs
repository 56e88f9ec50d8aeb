//! A program whose tasks only sleep. The contents of its volumes and databases are a table.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use actors::member::Access;
use anyhow::{Result, ensure};
use api::master::AgentSummary;
use api::programs::KEY_VARIABLE;
use cluster_sim::Cluster;
use deploy::actors::{Apps, Contents, DeployOptions, Program, settings_of};
use entities::CheckProgress;
use futures_util::future::LocalBoxFuture;
use sdk::uploads::Content;
use serde_json::{Value, json};
use services::view::AppView;
use types::Constraint;

/// Time for a request to the store, and for its answer. A command can be interrupted during both.
const LATENCY: Duration = Duration::from_millis(25);

/// An error of the store, which is not a fault of the operation.
#[derive(Debug, thiserror::Error)]
#[error("the store has refused a request, or its answer was lost")]
pub(super) struct StoreError;

/// The contents of all stores.
pub(super) struct Stores {
    pub(super) cluster: Cluster,
    /// By id. Other volumes are blank.
    pub(super) volumes: RefCell<BTreeMap<String, Contents>>,
    /// By URL. Other databases are empty.
    pub(super) databases: RefCell<BTreeMap<String, Contents>>,
}

impl Stores {
    /// Returns the ids of the volumes of the running replicas.
    pub(super) fn mounted(&self) -> Vec<String> {
        self.cluster.truth(|truth| {
            let resources = truth.running().values().flat_map(|task| task.resources.iter());
            resources.filter_map(|resource| resource.persistence_id()).map(str::to_owned).collect()
        })
    }

    /// Reads a database, or else the running replicas.
    pub(super) fn read(&self, database: Option<&str>) -> Contents {
        let of_volume = |id: &String| self.volumes.borrow().get(id).copied();
        match database {
            Some(url) => self.databases.borrow().get(url).copied().unwrap_or(Contents::Empty),
            None => self.mounted().iter().find_map(of_volume).unwrap_or(Contents::Blank),
        }
    }

    /// Returns true if real hosts would exit, because their database is new.
    pub(super) fn is_refused_by(&self, hosts: &AppView) -> bool {
        let settings = settings_of(hosts).unwrap();
        settings.needs_data && self.read(settings.database.as_deref()) == Contents::Empty
    }

    pub(super) fn write(&self, database: Option<&str>, contents: Contents) {
        match database {
            Some(url) => _ = self.databases.borrow_mut().insert(url.to_owned(), contents),
            None => self
                .volumes
                .borrow_mut()
                .extend(self.mounted().into_iter().map(|id| (id, contents))),
        }
    }
}

/// The program of one `deploy`.
pub(super) struct Model<'a> {
    pub(super) stores: &'a Stores,
    pub(super) options: &'a DeployOptions,
    /// True if the answers to writes are lost.
    pub(super) loses_answers: bool,
}

impl Model<'_> {
    async fn delay(&self) -> Result<()> {
        self.stores.cluster.sleep(LATENCY).await;
        Ok(())
    }

    async fn fill(&self, contents: Contents) -> Result<()> {
        ensure!(self.contents().await? != Contents::Entities, StoreError);
        self.stores.write(self.options.database.as_deref(), contents);
        ensure!(!self.loses_answers, StoreError);
        self.delay().await
    }
}

impl Program for Model<'_> {
    fn executable(&self, _: &[AgentSummary]) -> Result<(Content, Vec<Constraint>)> {
        Ok((Content::of_bytes("bank", vec![1_u8]), Vec::new()))
    }

    /// Simulated agents fetch no files, and their tasks have no ports.
    fn adapt(&self, mut app: Value) -> Value {
        for field in ["fetch", "healthChecks", "readinessChecks", "secrets"] {
            app.as_object_mut().unwrap().remove(field);
        }
        app["env"].as_object_mut().unwrap().remove(KEY_VARIABLE);
        app["labels"].as_object_mut().unwrap().remove("tepui.peers");
        app["cmd"] = json!("sleep 1000000");
        app["portDefinitions"] = json!([]);
        app
    }

    fn is_same_database(&self, first: &str, second: &str) -> bool {
        first == second
    }

    fn open_database(&mut self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.delay())
    }

    fn join<'a>(&'a mut self, _: &'a Apps, _: &'a Access) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.delay())
    }

    fn leave(&mut self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn contents(&self) -> LocalBoxFuture<'_, Result<Contents>> {
        Box::pin(async move {
            self.delay().await?;
            Ok(self.stores.read(self.options.database.as_deref()))
        })
    }

    fn create(&self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.fill(Contents::Empty))
    }

    fn restore<'a>(&'a self, _: &'a Apps) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.fill(Contents::Entities))
    }

    fn checked<'a>(&'a self, _: &'a str) -> LocalBoxFuture<'a, Option<CheckProgress>> {
        Box::pin(async { Some(CheckProgress::default()) })
    }

    fn check_hosts<'a>(
        &'a self,
        hosts: &'a AppView,
        _: &'a Access,
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            ensure!(!self.stores.is_refused_by(hosts), StoreError);
            self.delay().await
        })
    }
}
