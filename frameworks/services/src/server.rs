//! Answers to the messages and HTTP requests of clients.

mod coded;

use std::any::Any;
use std::net::SocketAddr;

use api::authority::Right;
use libproc::env::unix_ms;
use libproc::metrics::Families;
use libproc::prelude::*;
use sdk::Calls;
use sdk::server::{Answers, ApiServer, Asked, FrameworkHandle, Page, Refusal, Served};
use sdk::server::{CodedAnswer, Transport};
use serde_json::Value;
use small_code::Collect as _;

use crate::journal::Event;
use crate::path::PathId;
use crate::project::Project;
use crate::protocol::{
    Abandon, AbandonSlot, Apply, Deployments, Events, Foresee, ForgetProject, List, Peers, RIGHTS,
    ReattachVolume, Recreate, Restart, RestartAll, Resume, Revert, RollBack, SERVICES,
    SERVICES_PORT, Serving, SetStopTimeout, Show, ShowProject, Stranded, Undo, Vacating, Volumes,
};
use crate::scheduler::{
    AppVolume, Change, Deployed, Impossibles, Preview, Refused, ServiceScheduler, abandon, explain,
    lines, lines_of_apps, reattach, refresh_known_volumes,
};
use crate::view::{AppView, DeploymentView};
use crate::{group, marathon};

impl Served for ServiceScheduler {
    type Protocol = Serving;
    const ID: &'static str = SERVICES;
    const PORT: u16 = SERVICES_PORT;
    const WHAT: &'static str = "scheduler of services";
    const RIGHTS: &'static [(&'static str, Right)] = RIGHTS;
    const CHECKS_USERS: bool = true;
    const KEEPS_UPLOADS: bool = true;
    const NAMES_ACTIONS: bool = true;
    const NEEDS_ROLE_RULES: &'static [&'static str] = &["Apply", "Recreate", "Foresee"];
    const PAGES: &'static str =
        "Services, on the paths of Marathon: /v2/apps, /v2/groups, /v2/events, /ping";

    fn metrics(&self, _: &Calls) -> Families {
        self.families()
    }

    async fn page(handle: FrameworkHandle<Self>, asked: Asked) -> Page {
        marathon::route(&handle, asked).await
    }

    async fn ask_coded<T: Transport<Serving>>(
        message: &dyn Any,
        transport: &T,
    ) -> Option<Result<CodedAnswer, T::Error>> {
        coded::ask(message, transport).await
    }

    fn refused(refusal: &Refusal) -> Value {
        let mut body = refusal.details.clone();
        body.insert("message".to_owned(), refusal.message.clone().into());
        body.into()
    }
}

/// A result whose error is a message for people.
type TextResult<T> = Result<T, String>;

fn in_words<T>(done: Result<T, Refused>) -> TextResult<T> {
    done.map_err(|refused| refused.to_string())
}

impl Answers<Apply> for ServiceScheduler {
    fn answer(&mut self, message: Apply, calls: &mut Calls) -> TextResult<Deployed> {
        let change = Change {
            force: message.force,
            impossible: message.impossible,
            ..in_words(group::read_any(self, &message.json).map_err(Refused::from))?
        };
        in_words(self.change(change, calls))
    }
}

impl Answers<Recreate> for ServiceScheduler {
    fn answer(&mut self, message: Recreate, calls: &mut Calls) -> TextResult<Deployed> {
        let change = in_words(group::read_any(self, &message.json).map_err(Refused::from))?;
        let change = Change {
            restart: change.apps.keys().cloned().collect_set(),
            force: message.force,
            impossible: Impossibles::Refused,
            ..change
        };
        in_words(self.change(change, calls))
    }
}

impl Answers<Foresee> for ServiceScheduler {
    fn answer(&mut self, message: Foresee, calls: &mut Calls) -> TextResult<Preview> {
        let change = Change {
            force: message.force,
            impossible: message.impossible,
            ..in_words(group::read_any(self, &message.json).map_err(Refused::from))?
        };
        in_words(self.preview(&change, calls))
    }
}

impl Answers<ShowProject> for ServiceScheduler {
    fn answer(&mut self, message: ShowProject, _: &mut Calls) -> TextResult<Option<Project>> {
        Ok(self.project(&message.group).cloned())
    }
}

impl Answers<ForgetProject> for ServiceScheduler {
    fn answer(&mut self, message: ForgetProject, calls: &mut Calls) -> TextResult<()> {
        in_words(self.forget_project(&message.group, calls))
    }
}

impl Handler<Resume> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Deployed>>;
    fn handle(&mut self, message: Resume, ctx: &mut Context<Self>) -> Self::Result {
        let Resume { apps, restarted, force } = message;
        self.later(ctx, move |handle| async move {
            refresh_known_volumes(&handle).await?;
            in_words(
                handle
                    .ask(move |it, calls| it.start_again(&apps, &restarted, force, calls))
                    .await?,
            )
        })
    }
}

impl Answers<SetStopTimeout> for ServiceScheduler {
    fn answer(&mut self, message: SetStopTimeout, calls: &mut Calls) -> TextResult<()> {
        in_words(self.set_stop_timeout(&message.apps, message.timeout, calls))
    }
}

impl Handler<Vacating> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Vec<(PathId, Vec<String>)>>>;
    fn handle(&mut self, message: Vacating, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            let list = move |it: &mut ServiceScheduler, _: &mut Calls| {
                it.vacating_reasons(&message.agent_id)
            };
            let mut apps = handle.ask(list).await?;
            explain(&handle, apps.iter_mut().map(|(app, waits)| (&*app, waits))).await;
            Ok(lines_of_apps(&apps, unix_ms()))
        })
    }
}

impl Answers<Stranded> for ServiceScheduler {
    fn answer(&mut self, message: Stranded, _: &mut Calls) -> TextResult<Vec<(PathId, u32)>> {
        Ok(self.stranded(&message.agent_id))
    }
}

impl Answers<Volumes> for ServiceScheduler {
    fn answer(&mut self, _: Volumes, _: &mut Calls) -> TextResult<Vec<AppVolume>> {
        Ok(self.volumes())
    }
}

impl Answers<Peers> for ServiceScheduler {
    fn answer(&mut self, Peers { group }: Peers, _: &mut Calls) -> TextResult<Vec<SocketAddr>> {
        Ok(self.peers(&group))
    }
}

impl Handler<List> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Vec<AppView>>>;
    fn handle(&mut self, List { group }: List, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            let list = move |it: &mut ServiceScheduler, calls: &mut Calls| {
                let views = it.services_in(&group).filter_map(|service| it.view(service, calls));
                views.collect::<Vec<AppView>>()
            };
            let mut apps = handle.ask(list).await?;
            explain_views(&handle, &mut apps).await;
            Ok(apps)
        })
    }
}

impl Handler<Show> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<AppView>>;
    fn handle(&mut self, Show { app }: Show, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            let path = app.clone();
            let show = move |it: &mut ServiceScheduler, calls: &mut Calls| {
                it.service(&path).and_then(|service| it.view(service, calls))
            };
            let mut view = in_words(handle.ask(show).await?.ok_or(Refused::NoSuchApp(app)))?;
            explain_views(&handle, std::slice::from_mut(&mut view)).await;
            Ok(view)
        })
    }
}

/// Adds the reasons of the master and of agents to views.
async fn explain_views(handle: &FrameworkHandle<ServiceScheduler>, views: &mut [AppView]) {
    explain(handle, views.iter_mut().map(|it| (&it.app.id, &mut it.reasons))).await;
    for view in views {
        view.waits = lines(&view.reasons, unix_ms());
    }
}

impl Handler<Restart> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Deployed>>;
    fn handle(&mut self, Restart { app, force }: Restart, ctx: &mut Context<Self>) -> Self::Result {
        Handler::handle(self, RestartAll { apps: vec![app], force }, ctx)
    }
}

impl Handler<RestartAll> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Deployed>>;
    fn handle(&mut self, message: RestartAll, ctx: &mut Context<Self>) -> Self::Result {
        let RestartAll { apps, force } = message;
        self.later(ctx, move |handle| async move {
            refresh_known_volumes(&handle).await?;
            in_words(handle.ask(move |it, calls| it.restart(&apps, force, calls)).await?)
        })
    }
}

impl Handler<RollBack> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Deployed>>;
    fn handle(
        &mut self,
        RollBack { app, version, force }: RollBack,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        self.later(ctx, move |handle| async move {
            refresh_known_volumes(&handle).await?;
            in_words(handle.ask(move |it, calls| it.bring_back(&app, version, force, calls)).await?)
        })
    }
}

impl Answers<Revert> for ServiceScheduler {
    fn answer(&mut self, message: Revert, calls: &mut Calls) -> TextResult<Option<Deployed>> {
        in_words(self.revert(&message.app, message.from, calls))
    }
}

impl Handler<AbandonSlot> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<()>>;
    fn handle(&mut self, message: AbandonSlot, ctx: &mut Context<Self>) -> Self::Result {
        self.later(
            ctx,
            move |handle| async move { abandon(&handle, message.app, message.slot).await },
        )
    }
}

impl Handler<ReattachVolume> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<(String, String)>>;
    fn handle(&mut self, message: ReattachVolume, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            let ReattachVolume { volume, to, host } = message;
            if to.is_none()
                && host.is_none()
                && let Some(named) = reattach(&handle, volume.clone()).await?
            {
                return Ok(named);
            }
            let persistent = move |it: &mut ServiceScheduler, calls: &mut Calls| {
                it.reattach_to(&volume, to.as_ref(), host.as_deref(), calls)
            };
            let home = in_words(handle.ask(persistent).await?)?;
            Ok((home.name(), home.hostname))
        })
    }
}

impl Handler<Deployments> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Vec<DeploymentView>>>;
    fn handle(&mut self, _: Deployments, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, |handle| async move {
            let list = |it: &mut ServiceScheduler, calls: &mut Calls| {
                let all = it.deployments().values();
                let all = all.map(|deployment| it.deployment_view(deployment, calls));
                all.collect::<Vec<DeploymentView>>()
            };
            let mut deployments = handle.ask(list).await?;
            let waits = deployments.iter_mut().flat_map(|it| &mut it.reasons);
            explain(&handle, waits.map(|(app, waits)| (&*app, waits))).await;
            for deployment in &mut deployments {
                deployment.waits = lines_of_apps(&deployment.reasons, unix_ms());
            }
            Ok(deployments)
        })
    }
}

impl Handler<Undo> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<Deployed>>;
    fn handle(&mut self, Undo { id }: Undo, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, move |handle| async move {
            refresh_known_volumes(&handle).await?;
            in_words(handle.ask(move |it, calls| it.roll_back(id, calls)).await?)
        })
    }
}

impl Answers<Abandon> for ServiceScheduler {
    fn answer(&mut self, Abandon { id }: Abandon, calls: &mut Calls) -> TextResult<()> {
        in_words(self.cancel(id, calls))
    }
}

impl Handler<Events> for ApiServer<ServiceScheduler> {
    type Result = Later<TextResult<(u64, Vec<Event>)>>;
    fn handle(&mut self, Events { after }: Events, ctx: &mut Context<Self>) -> Self::Result {
        self.later(ctx, |handle| async move { Ok(marathon::news(&handle, after).await?) })
    }
}
