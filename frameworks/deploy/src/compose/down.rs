//! `down`: ends the services of a project.

use std::time::Duration;

use anyhow::Result;
use client::ErrorKind;
use futures_util::future::LocalBoxFuture;
use services::compose::{PROJECT, Project};
use services::path::PathId;
use services::protocol::{ForgetProject, Remove};
use services::scheduler::LeftVolumes;

use super::deletion::Plan;
use super::facts::target;
use super::state::{State, role};
use super::{secrets, stop};
use crate::{Scheduler, Workstation};

/// Options of [`down`].
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct DownOptions {
    /// Deletes the volumes that the file declares, and the stored files.
    pub volumes: bool,
    /// With `volumes`, also deletes the other volumes of the project.
    pub remove_orphans: bool,
    /// Time for instances to exit. `None`: their `stop_grace_period`.
    pub timeout: Option<Duration>,
}

/// Ends and removes all services of a project, and waits for that.
pub fn down<'a>(
    scheduler: &'a Scheduler,
    here: &'a dyn Workstation,
    project: &'a Project,
    options: DownOptions,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let group: PathId = project.group().parse()?;
        let mut state = State::read(scheduler, project).await?;
        let mut deletion = None;
        if options.volumes {
            let cluster = scheduler.cluster().await?;
            let role = role(scheduler, &cluster).await?;
            state.add_named(&cluster, &role).await?;
            let holdings = cluster.holdings().await?;
            let away = holdings.into_iter().filter(|agent| agent.away_since_ms.is_some());
            let away = Vec::from_iter(away.map(|agent| agent.agent_id.to_string()));
            let mut plan = Plan::new(project, &group, &state, &away, options.remove_orphans)?;
            plan.add_directories(
                project,
                target(here, &cluster.agents().await?),
                options.remove_orphans,
            );
            deletion = Some((cluster, role, plan));
        }
        for view in state.views.iter().filter(|view| !view.app.labels.contains_key(PROJECT)) {
            here.note(&format!(
                "warning: {0} is not a service of the project, but ends with its group: `tepui services rollback {0}` \
                 restores it",
                view.app.id
            ));
        }
        stop::set_timeout(scheduler, &state.views, options.timeout).await?;
        // Errors are ignored here: the removal reports them, too.
        let _ = stop::end(scheduler, state.views.clone(), None, &|_| Ok(())).await;
        let left = match &deletion {
            Some((.., plan)) if plan.covers_group() => LeftVolumes::Deleted,
            _ => LeftVolumes::Kept,
        };
        match scheduler.ask(Remove { path: group.clone(), force: true, volumes: Some(left) }).await
        {
            Err(error) if error.kind() == &ErrorKind::NotFound => {
                here.note(&format!("{group} has no services"))
            }
            removal => {
                stop::wait_for(scheduler, removal?.id).await?;
                if !state.views.is_empty() {
                    here.line(&format!("{group} has ended"))?;
                }
            }
        }
        if let Some((cluster, role, plan)) = deletion {
            secrets::remove(&cluster, here, &role, &project.name).await?;
            plan.carry_out(scheduler, &cluster, here, project).await?;
            if state.record.is_some() && plan.covers_project() {
                scheduler.ask(ForgetProject { group }).await?;
            }
        }
        Ok(())
    })
}
