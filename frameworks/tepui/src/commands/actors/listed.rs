//! The deployed programs of all schedulers of services, each as one line or as JSON.

use std::net::SocketAddr;

use actors::deployment::{HOSTS, LABEL, StoreShape};
use anyhow::{Context as _, Error, Result};
use api::master::{FrameworkState, FrameworkSummary};
use api::problems::Health;
use serde_json::{Value, json};
use services::path::PathId;
use services::protocol::{List, SERVICES};
use services::scheduler::Failure;
use services::view::AppView;
use types::Role;

use super::deployed::{counted, settings_of};
use crate::client::Client as Master;
use crate::commands::compose;
use crate::commands::services::{Client, ServicesFlag, url};
use crate::schedulers::SchedulerFlag as _;
use crate::table;

/// A deployed program in a list.
pub(super) struct Listed {
    pub(super) name: String,
    /// `None`: its data is in PostgreSQL.
    pub(super) store: Option<AppView>,
    pub(super) hosts: Option<AppView>,
    /// Role and address of its scheduler. `None`: the list covers only one scheduler.
    pub(super) scheduler: Option<(Role, SocketAddr)>,
    /// Its health, and the address of its page. `None`: the master has an earlier version, or has not been asked.
    pub(super) overview: Option<(Health, String)>,
}

/// Returns the address of the page of a program.
pub(super) fn page(master: &Master, role: &Role, name: &str) -> String {
    let scheme = if master.security().is_tls() { "https" } else { "http" };
    format!("{scheme}://{}{}", master.leader(), api::programs::page(role, name))
}

/// Describes where the data of a program is: `3 replicas`. `None`: it has no replicas.
pub(super) fn stored_in(store: Option<&AppView>) -> String {
    store.map_or_else(|| "data in PostgreSQL".to_owned(), |store| counted(Some(store), "replica"))
}

/// Adds the health that `tepui status` reports. `role`: that of the programs without a scheduler of their own.
pub(super) async fn add_overviews(
    programs: &mut [Listed],
    master: &Master,
    role: Option<&Role>,
) -> Result<()> {
    // A program has no health until its hosts are deployed.
    if programs.iter().all(|it| it.hosts.is_none()) {
        return Ok(());
    }
    let summaries = master.problems().await?.programs;
    for listed in programs {
        let role = listed.scheduler.as_ref().map(|(role, _)| role).or(role);
        let found = summaries.iter().find(|it| it.name == listed.name && Some(&it.role) == role);
        listed.overview = found.map(|it| (it.health, page(master, &it.role, &it.name)));
    }
    Ok(())
}

impl Listed {
    /// Returns the app that is being changed, and the last failure of the definition that it gets.
    fn change(&self) -> Option<(&AppView, Option<&Failure>)> {
        let mut apps = self.hosts.iter().chain(&self.store);
        let view = apps.find(|it| it.deployment.is_some())?;
        let failure = view.failure.as_ref();
        let failure = failure.filter(|it| it.config == view.config && it.at_ms >= view.version.0);
        Some((view, failure))
    }

    pub(super) fn json(&self) -> Value {
        let counts = |view: Option<&AppView>| json!({"ready": view.map_or(0, AppView::ready), "all": view.map_or(0, |it| it.app.instances)});
        let change = |(view, failure): (&AppView, Option<&Failure>)| json!({"app": view.app.id, "failure": failure.map(|it| &it.message)});
        let mut json = json!({
            "name": self.name,
            "hosts": counts(self.hosts.as_ref()),
            "replicas": counts(self.store.as_ref()),
            "url": self.hosts.as_ref().and_then(url),
            "change": self.change().map(change),
        });
        if let Some(url) = self.hosts.as_ref().and_then(|hosts| settings_of(hosts)?.database) {
            json["database"] = json!(url);
        }
        if let Some((health, page)) = &self.overview {
            (json["health"], json["page"]) = (json!(health), json!(page));
        }
        if let Some((role, address)) = &self.scheduler {
            (json["role"], json["services"]) = (json!(role), json!(address));
        }
        json
    }

    /// Returns an entry for the list of all programs, in which `hosts` is the array of the hosts of a running program.
    pub(super) fn json_beside_running(&self) -> Value {
        json!({"name": self.name, "hosts": [], "deployed": self.json()})
    }

    pub(super) fn line(&self) -> String {
        let name = match &self.scheduler {
            Some((role, address)) => format!("{} (role {role}, --services={address})", self.name),
            None => self.name.clone(),
        };
        let Some(hosts) = &self.hosts else {
            return format!(
                "{} has a store, but no hosts: repeat `tepui actors deploy`, with its --restore if that was interrupted",
                table::plain(&name)
            );
        };
        let parts = [counted(Some(hosts), "host"), stored_in(self.store.as_ref())];
        let parts: Vec<String> = parts.into_iter().chain(url(hosts)).collect();
        let change = match self.change() {
            None => String::new(),
            Some((view, None)) => format!(". {} is being changed", view.app.id),
            Some((view, Some(failure))) => format!(
                ". The change of {0} fails: {1}. `tepui services rollback {0}` undoes it",
                view.app.id,
                failure.message.trim_end_matches('.')
            ),
        };
        let first = format!("{name} is deployed: {}{change}", parts.join(", "));
        let second = self
            .overview
            .as_ref()
            .map(|(health, page)| format!("\n  health: {health}, page: {page}"));
        format!("{}{}", table::plain(&first), second.unwrap_or_default())
    }
}

/// Returns the programs of the scheduler that the user has named, or else of all, and an error for each scheduler that
/// has not listed them.
pub(super) async fn all(master: &Master, flag: &ServicesFlag) -> Result<(Vec<Listed>, Vec<Error>)> {
    let mut schedulers = master.frameworks().await?;
    schedulers.retain(|it| {
        it.state != FrameworkState::Completed && api::problems::scheduler_kind(it) == Some(SERVICES)
    });
    let (mut answers, mut only_role) = (Vec::new(), None);
    let is_named = flag.address().is_some_and(|it| !it.is_empty());
    if is_named || schedulers.len() == 1 {
        let answer = async {
            let services = Client::new(flag).await?;
            // A scheduler that is not registered has no role, and its programs have no health.
            only_role = compose::role(&services, master).await.ok();
            of(&services, None).await
        };
        answers.push(answer.await);
    } else {
        for scheduler in &schedulers {
            let answer = of_framework(master, scheduler).await;
            answers.push(answer.with_context(|| format!("of the role {}", role(scheduler))));
        }
    }
    let (mut programs, mut errors) = (Vec::new(), Vec::new());
    for answer in answers {
        match answer {
            Ok(listed) => programs.extend(listed),
            Err(error) => errors.push(error),
        }
    }
    add_overviews(&mut programs, master, only_role.as_ref()).await?;
    Ok((programs, errors))
}

fn role(scheduler: &FrameworkSummary) -> Role {
    let roles = &scheduler.info.roles;
    roles.first().cloned().unwrap_or_else(Role::any)
}

async fn of_framework(master: &Master, scheduler: &FrameworkSummary) -> Result<Vec<Listed>> {
    let services: Option<Client> = master.scheduler_of(scheduler).await?;
    let (services, pid) = services
        .zip(scheduler.pid.as_ref())
        .context("its scheduler is not connected: see `tepui status`")?;
    of(&services, Some((role(scheduler), pid.upid().address()))).await
}

async fn of(services: &Client, scheduler: Option<(Role, SocketAddr)>) -> Result<Vec<Listed>> {
    let group = PathId::root();
    let views = services.ask(List { group }).await?;
    let listed = views.iter().filter_map(|view| {
        let has_replicas = StoreShape::of_labels(&view.app.labels).is_some();
        if !has_replicas && !view.app.labels.contains_key(api::programs::DATABASE_LABEL) {
            return None;
        }
        let hosts = PathId::parse(HOSTS, &view.app.id.parent()).ok()?;
        Some(Listed {
            name: view.app.labels.get(LABEL)?.clone(),
            store: has_replicas.then(|| view.clone()),
            hosts: views.iter().find(|it| it.app.id == hosts).cloned(),
            scheduler: scheduler.clone(),
            overview: None,
        })
    });
    Ok(listed.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an app without instances.
    fn view(app: serde_json::Value) -> AppView {
        let version = services::version::Version(1_000);
        AppView {
            app: services::app::read_app(app, &services::path::PathId::root()).unwrap(),
            version,
            config: version,
            scaled: version,
            deployment: None,
            tasks: Vec::new(),
            complete: 0,
            failure: None,
            waits: Vec::new(),
            reasons: Vec::new(),
            published: Vec::new(),
        }
    }

    #[test]
    fn failing_upgrade_is_shown() {
        let listed = |is_changed: bool, failed_ms| {
            let mut hosts = view(json!({"id": "/bank/hosts", "cmd": "x", "instances": 0}));
            hosts.deployment = is_changed.then(|| "1".parse().unwrap());
            hosts.failure = Some(Failure {
                task_id: String::new(),
                state: "TASK_FAILED".to_owned(),
                message: "panicked".to_owned(),
                hostname: String::new(),
                agent_id: String::new(),
                at_ms: failed_ms,
                config: hosts.config,
                ..Failure::default()
            });
            Listed {
                name: "bank".to_owned(),
                store: Some(view(json!({"id": "/bank/store", "cmd": "x", "instances": 0}))),
                hosts: Some(hosts),
                scheduler: None,
                overview: None,
            }
        };
        let plain = "bank is deployed: 0 hosts, 0 replicas";
        assert_eq!(listed(false, 2_000).line(), plain);
        let earlier = listed(true, 999).line();
        assert_eq!(earlier, format!("{plain}. /bank/hosts is being changed"));
        let failing = listed(true, 2_000);
        assert!(failing.line().contains("/bank/hosts fails: panicked."));
        assert_eq!(failing.json()["change"]["failure"], "panicked");
    }
}
