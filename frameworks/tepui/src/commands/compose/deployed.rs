//! Finds the tasks of a project.

use anyhow::Result;
use deploy::compose::{check_owner, count_schedulers};
use services::compose::{PROJECT, Project};
use services::instance::InstanceId;
use services::path::PathId;

use crate::client::{Client as Master, MasterFlag};
use crate::commands::kill::find_all;
use crate::commands::services::{Client, ServicesFlag};

/// Returns the framework with the tasks of a project, since several teams can have projects of the same name. `None`:
/// any. `named`: the framework that the user has named. Also works while the scheduler is down.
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
        && count_schedulers(&master).await? > 1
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
