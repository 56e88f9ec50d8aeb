//! The files of a program on this machine, and the connections to its store and its hosts.

use std::path::Path;

use actors::member::Access;
use anyhow::{Context as _, Result, anyhow};
use api::master::AgentSummary;
use archives::Shown;
use deploy::actors::{Apps, Contents, Program};
use entities::{CheckProgress, Condition};
use futures_util::future::LocalBoxFuture;
use sdk::executable::Executable;
use sdk::placement::Constraint;
use sdk::uploads::Content;
use services::view::AppView;
use state_postgres::Database;

use super::super::backup::{self, Backup};
use super::super::deployed::{Cluster, Member};
use super::super::gateway;
use super::Args;
use crate::commands::actors::kept_files::upload;
use crate::output;

/// A program whose executable is on this machine.
pub(super) struct BuiltProgram<'a> {
    pub(super) args: &'a Args,
    pub(super) name: &'a str,
    pub(super) cluster: &'a Cluster,
    pub(super) executable: Executable,
    /// `None`: nothing is restored.
    pub(super) backup: Option<Backup>,
    /// `None`: the store is not connected.
    pub(super) member: Option<Member>,
}

impl BuiltProgram<'_> {
    fn member(&self) -> Result<&Member> {
        self.member.as_ref().context("the store is not connected")
    }
}

impl Program for BuiltProgram<'_> {
    fn executable(&self, agents: &[AgentSummary]) -> Result<(Content, Vec<Constraint>)> {
        if let Some(unfit) =
            self.executable.check(self.name, agents).map_err(|unfit| anyhow!("{unfit}"))?
        {
            output::note(&format!("warning: {unfit}"));
        }
        let path = &self.args.path;
        let content =
            Content::of_file(path).with_context(|| format!("could not read {}", Shown(path)))?;
        Ok((content.named(self.name), self.executable.constraints()))
    }

    fn is_same_database(&self, first: &str, second: &str) -> bool {
        let address = |url| Some(Database::new(url, self.name).ok()?.to_string());
        let [first, second] = [first, second].map(address);
        first.is_some() && first == second
    }

    fn open_database(&mut self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if let Some(url) = self.args.store.url().filter(|_| self.backup.is_some()) {
                Database::with_env(url, self.name)?.init().await?;
            }
            self.member = self.args.store.open(self.name).await?;
            Ok(())
        })
    }

    fn join<'a>(
        &'a mut self,
        apps: &'a Apps,
        access: &'a Access,
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.member = Some(self.cluster.join(apps, access).await?);
            Ok(())
        })
    }

    fn leave(&mut self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(member) = self.member.take() {
                member.leave(()).await;
            }
        })
    }

    fn contents(&self) -> LocalBoxFuture<'_, Result<Contents>> {
        Box::pin(async move {
            let member = self.member()?;
            match member.condition().await {
                Condition::Blank => Ok(Contents::Blank),
                Condition::Serving(_) if member.store.kinds().await?.is_empty() => {
                    Ok(Contents::Empty)
                }
                Condition::Serving(_) => Ok(Contents::Entities),
                other => Err(member.not_serving(&other)),
            }
        })
    }

    fn create(&self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move { Ok(self.member()?.store.create().await?) })
    }

    fn restore<'a>(&'a self, apps: &'a Apps) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let member = self.member()?;
            let backup = self.backup.as_ref().context("no backup was named")?;
            let upload = async |name: &str, copy: &Path| upload(self.cluster, name, copy).await;
            backup.restore_files(upload).await.map_err(anyhow::Error::msg)?;
            backup::load(member, member.database.is_none().then_some(apps), backup).await
        })
    }

    fn checked<'a>(&'a self, version: &'a str) -> LocalBoxFuture<'a, Option<CheckProgress>> {
        Box::pin(async move { self.member.as_ref()?.store.check_progress(version).await.ok()? })
    }

    fn check_hosts<'a>(
        &'a self,
        hosts: &'a AppView,
        access: &'a Access,
    ) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(gateway::check_all(hosts, access))
    }
}
