//! The path of a [`Request`]: resolve its images, check its apps with the agents, claim from the master, and only then
//! store it. A rehearsal takes the same path without the last step, so it refuses the same requests.

use std::time::Duration;

use api::master::GetAgents;
use sdk::Calls;
use sdk::placement::Survey;
use sdk::server::{CodedError, FrameworkHandle, Gone};

use super::{ServiceScheduler, asking_agents, claiming, named};
use crate::app::App;
use crate::request::{Applied, Request};

/// Maximum time for the master to list its agents.
const LIST: Duration = Duration::from_secs(2);

/// Whether a request is carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Deploy,
    Rehearse,
}

/// Checks a request, and carries it out unless it is a rehearsal.
pub(crate) async fn apply(
    handle: FrameworkHandle<ServiceScheduler>,
    request: Request,
    mode: Mode,
) -> Result<Applied, CodedError> {
    if mode == Mode::Deploy {
        handle.check_room(request.json.len()).await?;
    }
    handle.update_role_rules().await;
    let mut known = handle.ask(|it, _| it.survey.resources().count()).await?;
    if known == 0 {
        known = list_agents(&handle).await?;
    }
    match attempt(&handle, request.clone(), mode).await {
        // An agent that has registered since the last survey may be the only one that can run an app.
        Err(why) => match list_agents(&handle).await {
            Ok(count) if count > known => attempt(&handle, request, mode).await,
            Ok(_) | Err(_) => Err(why),
        },
        applied => applied,
    }
}

/// Takes all steps of a request with the present survey.
async fn attempt(
    handle: &FrameworkHandle<ServiceScheduler>,
    request: Request,
    mode: Mode,
) -> Result<Applied, CodedError> {
    let begin = move |it: &mut ServiceScheduler, calls: &mut Calls| {
        let draft = it.draft(request, calls)?;
        let queries = it.queries(&draft, calls);
        let agents = it.processes(queries.iter().flat_map(|query| &query.agents));
        Ok::<_, CodedError>((draft, queries, agents))
    };
    let (mut draft, queries, agents) = handle.ask(begin).await??;
    draft.request.is_dry_run &= mode == Mode::Rehearse;
    asking_agents::inspect(handle, queries, &agents, &mut draft).await;
    if draft.group.is_some() || draft.change.apps.values().flatten().any(App::has_named_volumes) {
        named::refresh_volumes(handle).await?;
    }

    let resolve = move |it: &mut ServiceScheduler, calls: &mut Calls| {
        it.resolve(&mut draft, calls)?;
        Ok::<_, CodedError>((it.candidates(&draft), it.claim_of_draft(&draft, calls)?, draft))
    };
    let (candidates, mut wanted, mut draft) = handle.ask(resolve).await??;
    asking_agents::check(handle, candidates, &mut draft).await?;
    wanted.dry_run = mode == Mode::Rehearse;
    draft.volumes = claiming::claim(handle, wanted).await?;
    // `compose up` rehearses first. Other claims can change the machines of its new volumes until it deploys.
    let is_repeated = mode == Mode::Rehearse && draft.group.is_some() && !draft.request.is_dry_run;
    if !draft.volumes.is_empty() && !is_repeated {
        let describe = move |it: &mut ServiceScheduler, _: &mut Calls| {
            it.describe_volumes(&mut draft);
            draft
        };
        draft = handle.ask(describe).await?;
    }

    let mut applied = Applied::default();
    match mode {
        Mode::Rehearse => applied.preview = std::mem::take(&mut draft.preview),
        Mode::Deploy => {
            let store = move |it: &mut ServiceScheduler, calls: &mut Calls| {
                Ok::<_, CodedError>((it.store_draft(&mut draft, calls)?, draft))
            };
            (applied.deployed, draft) = handle.ask(store).await??;
        }
    }
    (applied.notes, applied.images) = (draft.notes, draft.request.images);
    Ok(applied)
}

/// Renews the survey, if the master answers. Returns the number of agents that take tasks.
async fn list_agents(handle: &FrameworkHandle<ServiceScheduler>) -> Result<usize, Gone> {
    let agents = match handle.master().await {
        Some((master, _)) => handle.node().ask_within(&master, GetAgents {}, LIST).await.ok(),
        None => None,
    };
    let renew = move |it: &mut ServiceScheduler, _: &mut Calls| {
        if let Some(agents) = agents {
            it.survey = Survey::of(agents);
        }
        it.survey.resources().count()
    };
    handle.ask(renew).await
}
