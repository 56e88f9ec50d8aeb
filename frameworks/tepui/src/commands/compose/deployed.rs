//! Finds a project on the cluster.
//!
//! Ids of apps have no `_`, so the projects `my-shop` and `my_shop` would have the same group. All commands find their
//! services here, and are refused if the group belongs to another project.

use anyhow::{Context as _, Result, bail};
use api::master::FrameworkState;
use api::services::ServiceInfo;
use services::app::App;
use services::compose::{PROJECT, Project};
use services::instance::InstanceId;
use services::path::PathId;
use services::protocol::{List, SERVICES, ShowProject, Volumes};
use services::scheduler::AppVolume;
use services::view::AppView;
use services::written::Written;
use types::{FrameworkInfo, Role};

use crate::client::{Client as Master, MasterFlag};
use crate::commands::kill::find_all;
use crate::commands::services::{Client, ServicesFlag};

/// The services of a project, and the volumes of all projects.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) views: Vec<AppView>,
    pub(super) volumes: Vec<AppVolume>,
    /// Record of the project. `None`: it has none, or the scheduler has an earlier version.
    pub(super) record: Option<services::project::Project>,
    /// Named volumes with data. Empty until [`super::volumes::find_data`] has listed them.
    pub(super) written: Written,
}

impl State {
    /// Asks the scheduler.
    ///
    /// # Errors
    /// Fails if it does not answer, or another project has services or volumes in the group.
    pub(super) async fn read(client: &Client, project: &Project) -> Result<State> {
        let views = views(client, project, &[]).await?;
        let volumes = client.ask(Volumes {}).await?;
        let group: PathId = project.group().parse()?;
        for volume in volumes.iter().filter(|it| it.app.is_in(&group) && !it.is_named) {
            let owner = volume.labels.get(PROJECT);
            check_owner(project, &volume.app, owner.map(String::as_str))?;
        }
        let record = match client.ask(ShowProject { group: group.clone() }).await {
            Err(error) if error.is_unsupported() => None,
            record => record?,
        };
        if let Some(record) = &record {
            record
                .check_name(&project.name, &group, !views.is_empty())
                .map_err(anyhow::Error::msg)?;
        }
        let record = record.filter(|it| it.name == project.name);
        Ok(State { views, volumes, record, written: Written::default() })
    }

    /// Warns about names in the `links` of `apps` that will not resolve. Such a name belongs to the linked service, which may not be
    /// among them. Returns whether there are any.
    pub(super) fn warn_about_links(&self, project: &Project, apps: &[App]) -> bool {
        let mut has_warned = false;
        let is_changed = |name: &str| apps.iter().any(|it| it.id.as_str() == project.app_of(name));
        let linking = project.services().filter(|(_, it)| it["links"].is_array());
        for (name, service) in linking.filter(|(name, _)| is_changed(name)) {
            let links = service["links"].as_array().into_iter().flatten();
            for (other, alias) in links.filter_map(|it| it.as_str()?.split_once(':')) {
                let view = self.views.iter().find(|it| it.app.id.as_str() == project.app_of(other));
                let lacks = |it: ServiceInfo| it.names.iter().all(|name| name != alias);
                if !is_changed(other)
                    && alias != other
                    && view.and_then(|it| it.app.service()).is_some_and(lacks)
                {
                    crate::output::note(&format!(
                        "warning: {name} does not find {other} as {alias} until `tepui compose up {other}` gives it that name"
                    ));
                    has_warned = true;
                }
            }
        }
        has_warned
    }
}

/// Refuses an app in the group of a project that belongs to another project. `owner`: its label.
fn check_owner(project: &Project, app: &PathId, owner: Option<&str>) -> Result<()> {
    match owner.filter(|owner| *owner != project.name) {
        None => Ok(()),
        Some(owner) => bail!(
            "the projects {} and {owner} would both be the group {}, and {app} belongs to {owner}: give this project another \
             name with -p NAME, or add -p {owner} if you mean that one. `tepui services remove {app}` removes the app",
            project.name,
            project.group()
        ),
    }
}

/// Returns the services of a project, or the `chosen` ones if there are any.
///
/// # Errors
/// Fails if the scheduler does not answer, or another project has services in the group.
pub(super) async fn views(
    client: &Client,
    project: &Project,
    chosen: &[PathId],
) -> Result<Vec<AppView>> {
    let group = project.group().parse()?;
    let mut views = client.ask(List { group }).await?;
    for view in &views {
        let owner = view.app.labels.get(PROJECT);
        check_owner(project, &view.app.id, owner.map(String::as_str))?;
    }
    views.retain(|view| chosen.is_empty() || chosen.contains(&view.app.id));
    Ok(views)
}

/// Returns the scheduler as it has registered. `None`: the master does not know it.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn scheduler(client: &Client, master: &Master) -> Result<Option<FrameworkInfo>> {
    let id = client.framework().await;
    let mut frameworks = master.frameworks().await?.into_iter().map(|it| it.info);
    Ok(frameworks.find(|it| id.is_some() && it.id == id))
}

/// Returns the role of the scheduler, in which the project runs.
///
/// # Errors
/// Fails if the master does not answer, or does not know the scheduler.
pub(in crate::commands) async fn role(client: &Client, master: &Master) -> Result<Role> {
    let found = scheduler(client, master).await?;
    let role = found.and_then(|it| it.roles.into_iter().next());
    role.with_context(|| {
        let name = master.name();
        format!("the scheduler is not registered with the master at {name}: see `tepui frameworks`, and try again")
    })
}

/// Returns the number of schedulers of services that the master knows.
///
/// # Errors
/// Fails if the master does not answer.
pub(super) async fn schedulers(master: &Master) -> Result<usize> {
    let frameworks = master.frameworks().await?.into_iter();
    let open = frameworks.filter(|it| it.state != FrameworkState::Completed);
    let ours = open.filter(|it| it.info.labels.get(sdk::server::LABEL) == Some(SERVICES));
    Ok(ours.count())
}

/// Returns the framework with the tasks of a project, since several teams can have projects of the same name. `None`: any.
/// `named`: the framework that the user has named. Also works while the scheduler is down.
///
/// # Errors
/// Fails if the master does not answer, or tasks of another project run in the group.
pub(super) async fn framework_of_tasks(
    (flag, named): (&MasterFlag, Option<&str>),
    project: &Project,
) -> Result<Option<String>> {
    let master = Master::new(flag).await?;
    let mut framework = named.map(str::to_owned);
    if framework.is_none()
        && schedulers(&master).await? > 1
        && let Ok(client) = Client::new(&ServicesFlag::of(flag)).await
    {
        framework = client.framework().await.map(|id| id.to_string());
    }
    let group: PathId = project.group().parse()?;
    for found in find_all(&master, framework.as_deref(), false).await? {
        let app = InstanceId::app_of(found.task.task_id.as_str());
        let app = app.filter(|app| app.is_in(&group) && !found.task.state.is_terminal());
        if let Some(app) = app {
            check_owner(project, &app, found.task.labels.get(PROJECT))?;
        }
    }
    Ok(framework)
}
