//! Finds a project on the cluster.
//!
//! Ids of apps have no `_`, so the projects `my-shop` and `my_shop` would have the same group. All operations find
//! their services here, and are refused if the group belongs to another project.

use anyhow::{Context as _, Result};
use api::claims::NamedVolume;
use api::master::{FrameworkState, GetVolumes};
use client::ClusterClient;
use services::compose::{PROJECT, Project, SERVICE};
use services::path::PathId;
use services::protocol::{List, SERVICES, ShowProject, Volumes};
use services::scheduler::AppVolume;
use services::view::AppView;
use services::written::Written;
use types::Role;

use crate::{Code, Refusal, Scheduler};

/// The services of a project, and the volumes of all projects.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) views: Vec<AppView>,
    pub(super) volumes: Vec<AppVolume>,
    /// Record of the project. `None`: it has none, or the scheduler has an earlier version.
    pub(super) record: Option<services::project::Project>,
    /// Named volumes of the role. Empty until [`State::add_named`] has listed them.
    pub(super) named: Vec<NamedVolume>,
    /// The named volumes with data.
    pub(super) written: Written,
}

impl State {
    /// Asks the scheduler. Fails if another project has services or volumes in the group.
    pub(super) async fn read(scheduler: &Scheduler, project: &Project) -> Result<State> {
        let views = views(scheduler, project, &[]).await?;
        let volumes = scheduler.ask(Volumes {}).await?;
        let group: PathId = project.group().parse()?;
        for volume in volumes.iter().filter(|it| it.app.is_in(&group) && !it.is_named) {
            check_owner(project, &volume.app, volume.labels.get(PROJECT).map(String::as_str))?;
        }
        let record = match scheduler.ask(ShowProject { group: group.clone() }).await {
            Err(error) if error.is_unsupported() => None,
            record => record?,
        };
        if let Some(record) = &record {
            let checked = record.check_name(&project.name, &group, !views.is_empty());
            checked.map_err(|why| Code::OtherProject.refusal(why.to_string()))?;
        }
        let record = record.filter(|record| record.name == project.name);
        Ok(State { views, volumes, record, ..State::default() })
    }

    /// Asks the master for the named volumes of a role. Masters of earlier releases have none.
    pub(super) async fn add_named(&mut self, cluster: &ClusterClient, role: &Role) -> Result<()> {
        self.named = match cluster.ask(GetVolumes { version: None }).await {
            Err(error) if error.is_unsupported() => Vec::new(),
            list => list?.volumes,
        };
        self.named.retain(|volume| volume.role == role.for_volumes());
        self.written = Written::new(&self.named);
        Ok(())
    }

    pub(super) fn view(&self, id: &str) -> Option<&AppView> {
        self.views.iter().find(|view| view.app.id.as_str() == id)
    }
}

/// Refuses an app in the group of a project that belongs to another project. `owner`: its label.
pub fn check_owner(project: &Project, app: &PathId, owner: Option<&str>) -> Result<(), Refusal> {
    let Some(owner) = owner.filter(|owner| *owner != project.name) else { return Ok(()) };
    Err(Code::OtherProject.refusal(format!(
        "the projects {} and {owner} would both be the group {}, and {app} belongs to {owner}: give this project \
         another name with -p NAME, or add -p {owner} if you mean that one. `tepui services remove {app}` removes the \
         app",
        project.name,
        project.group()
    )))
}

/// Returns the services of a project, or the `chosen` ones if there are any.
pub async fn views(
    scheduler: &Scheduler,
    project: &Project,
    chosen: &[PathId],
) -> Result<Vec<AppView>> {
    let mut views = scheduler.ask(List { group: project.group().parse()? }).await?;
    for AppView { app, .. } in &views {
        check_owner(project, &app.id, app.labels.get(PROJECT).map(String::as_str))?;
    }
    views.retain(|view| chosen.is_empty() || chosen.contains(&view.app.id));
    Ok(views)
}

/// Returns the name of a service in the file.
pub fn name_of(view: &AppView) -> &str {
    view.app.labels.get(SERVICE).map_or(view.app.id.as_str(), String::as_str)
}

/// Returns the role in which a scheduler has registered, and its user.
pub(super) async fn role_and_user(
    scheduler: &Scheduler,
    cluster: &ClusterClient,
) -> Result<(Role, Option<String>)> {
    let id = scheduler.framework().await;
    let mut frameworks = cluster.frameworks().await?.into_iter().map(|framework| framework.info);
    let found = frameworks.find(|info| id.is_some() && info.id == id);
    found.and_then(|info| Some((info.roles.into_iter().next()?, info.user))).with_context(|| {
        let name = cluster.name();
        format!("the scheduler is not registered with the master at {name}: see `tepui frameworks`, and try again")
    })
}

/// Returns the role of a scheduler, in which its projects run.
pub async fn role(scheduler: &Scheduler, cluster: &ClusterClient) -> Result<Role> {
    Ok(role_and_user(scheduler, cluster).await?.0)
}

/// Returns the number of schedulers of services that the master knows.
pub async fn count_schedulers(cluster: &ClusterClient) -> Result<usize> {
    let frameworks = cluster.frameworks().await?.into_iter();
    let open = frameworks.filter(|it| it.state != FrameworkState::Completed);
    Ok(open.filter(|it| it.info.labels.get(sdk::server::LABEL) == Some(SERVICES)).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_of_a_similar_project_is_refused() {
        let project = Project::named("my_shop", Default::default()).unwrap();
        let check = |owner| check_owner(&project, &"/my-shop/db".parse().unwrap(), owner);
        assert_eq!([check(None), check(Some("my_shop"))], [Ok(()), Ok(())]);
        assert_eq!(check(Some("my-shop")).unwrap_err().code, Code::OtherProject);
    }
}
