//! `up`: starts or updates the services of a project.

use anyhow::{Context as _, Result};
use futures_util::future::LocalBoxFuture;
use services::app::Flaws;
use services::compose::Project;
use services::protocol::{Deploy, Rehearse};
use services::request::{Applied, Note, Pull};
use services::scheduler::Preview;

use super::built::Building;
use super::facts::{Facts, Site};
use super::plan::{self, Plan, UpOptions};
use super::waiting::Deploying;
use super::{images, state, stop, users, volumes};
use crate::{Scheduler, Workstation};

/// The result of [`up`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Started {
    /// Changes that the scheduler has predicted.
    pub preview: Preview,
    /// Deployment to [wait](super::wait) for. `None`: this was a dry run.
    pub deploying: Option<Deploying>,
}

/// Sends the services of a project to the scheduler.
pub fn up<'a>(
    scheduler: &'a Scheduler,
    here: &'a dyn Workstation,
    project: &'a Project,
    options: &'a UpOptions,
) -> LocalBoxFuture<'a, Result<Started>> {
    Box::pin(async move {
        let site = Site { cluster: &scheduler.cluster().await?, scheduler: Some(scheduler), here };
        let building = match (options.building, options.pull) {
            (Building::Usual, Some(Pull::Always)) => Building::Unpullable,
            (building, _) => building,
        };
        let mut peers = Vec::new();
        let (facts, draft, rehearsal) = loop {
            let mut selected = project.clone();
            let services = [&options.services[..], &peers].concat();
            selected.select(&services, options.no_deps).map_err(|flaw| Flaws(vec![flaw]))?;
            let mut facts = Facts::read(site, selected).await?;
            facts.show(here, options.strict)?;
            facts
                .add_images(site, building, &options.services, options.pull == Some(Pull::Missing))
                .await?;
            let draft = plan::draft(&facts, options)?;
            let rehearsal = scheduler.ask(Rehearse { request: draft.request.clone() }).await?;
            let found = plan::peers(&facts, &draft, &rehearsal, options);
            if found.is_empty() || !peers.is_empty() {
                break (facts, draft, rehearsal);
            }
            here.note(&format!("also updating {}, because of the same image", found.join(", ")));
            peers = found;
        };
        draft.warnings.iter().chain(&draft.notes).for_each(|text| here.note(text));
        rehearsal.notes.iter().for_each(|note| here.note(&worded(note)));
        let plan = plan::confirm(&facts, draft, &rehearsal, options)?;
        images::warn_about_losses(scheduler, here, &facts.project, &plan.replaced).await?;
        let deploying = match options.dry_run {
            true => None,
            false => Some(carry_out(site, scheduler, &facts, plan, &rehearsal, options).await?),
        };
        Ok(Started { preview: rehearsal.preview, deploying })
    })
}

async fn carry_out(
    site: Site<'_>,
    scheduler: &Scheduler,
    facts: &Facts,
    plan: Plan,
    rehearsal: &Applied,
    options: &UpOptions,
) -> Result<Deploying> {
    let (here, request) = (site.here, plan.request().clone());
    volumes::warn_if_temporary(here, &facts.agents, &rehearsal.preview);
    facts.provide(site).await?;
    stop::set_timeout(scheduler, &plan.replaced, options.timeout).await?;
    if !request.remove.is_empty() {
        here.note(&format!("removing {}. Their volumes are kept", plan::listed(&request.remove)));
    }
    let applied = scheduler.ask(Deploy { request }).await?;
    let news = applied.notes.iter().filter(|note| !rehearsal.notes.contains(note));
    news.for_each(|note| here.note(&worded(note)));
    let last = applied.deployed.context("the scheduler has started no deployment")?;
    let views = state::views(scheduler, &facts.project, &[]).await?;
    users::warn(here, views.iter().filter(|view| plan.apps.contains(view.app.id.as_str())));
    // An unchanged service can be newer than the deployment that this operation joins.
    let own = facts.state.views.iter().map(|view| view.version).chain([last.version]).max();
    Ok(Deploying { group: facts.project.group().parse()?, apps: plan.apps, last, own })
}

/// Returns a remark of the scheduler as users read it.
pub fn worded(Note { app, is_warning, text, .. }: &Note) -> String {
    format!("{}{app}: {text}", if *is_warning { "warning: " } else { "" })
}
