//! The parts of a deployment that need more than the master and the scheduler.

use actors::member::Access;
use anyhow::Result;
use api::master::AgentSummary;
use entities::CheckProgress;
use futures_util::future::LocalBoxFuture;
use sdk::uploads::Content;
use serde_json::Value;
use services::view::AppView;
use types::Constraint;

use super::apps::Apps;

/// The contents of a store that answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Contents {
    /// The store is new or has lost all data, or a restore was interrupted.
    Blank,
    /// The store serves, and has no entities or posts.
    Empty,
    /// The store has entities or posts.
    Entities,
}

/// The files of a program, and the connections to its store and its hosts. Simulations replace them by a model.
pub trait Program {
    /// Returns the executable, and the constraints on its agents. Fails if no agent can run it.
    fn executable(&self, agents: &[AgentSummary]) -> Result<(Content, Vec<Constraint>)>;

    /// Returns an app as the scheduler gets it. Simulations replace its command.
    fn adapt(&self, app: Value) -> Value {
        app
    }

    /// Returns whether two URLs name the same servers and database.
    fn is_same_database(&self, first: &str, second: &str) -> bool;

    /// Connects to the database that the user has named. With a backup, creates a missing schema.
    fn open_database(&mut self) -> LocalBoxFuture<'_, Result<()>>;

    /// Connects to the replicas.
    fn join<'a>(&'a mut self, apps: &'a Apps, access: &'a Access)
    -> LocalBoxFuture<'a, Result<()>>;

    /// Closes the connection to the store, if there is one.
    fn leave(&mut self) -> LocalBoxFuture<'_, ()>;

    /// Inspects the replicas. Fails if they do not answer.
    fn contents(&self) -> LocalBoxFuture<'_, Result<Contents>>;

    /// Makes a blank store serve without entities.
    fn create(&self) -> LocalBoxFuture<'_, Result<()>>;

    /// Loads the backup. Fails if the store has entities.
    fn restore<'a>(&'a self, apps: &'a Apps) -> LocalBoxFuture<'a, Result<()>>;

    /// Returns how much of the store the hosts of a version have checked. `None`: unknown.
    fn checked<'a>(&'a self, version: &'a str) -> LocalBoxFuture<'a, Option<CheckProgress>>;

    /// Fails unless all ready hosts answer.
    fn check_hosts<'a>(
        &'a self,
        hosts: &'a AppView,
        access: &'a Access,
    ) -> LocalBoxFuture<'a, Result<()>>;
}
