//! Requests with two messages: the first answers with a text, and the second with a code. One function serves both.

use std::any::Any;

use libproc::prelude::*;
use sdk::Calls;
use sdk::server::{Answers, ApiServer, CodedAnswer, CodedError, FrameworkHandle, Transport};

use crate::protocol::{ClaimVolumes, ClaimVolumesCoded, Deploy, DeployCoded, Rehearse};
use crate::protocol::{RehearseCoded, Remove, RemoveCoded, Scale, ScaleCoded, Serving};
use crate::request::{Applied, Claimed};
use crate::scheduler::{Deployed, Mode, ServiceScheduler};
use crate::scheduler::{apply, claim_for_tasks, refresh_known_volumes};

type Handle = FrameworkHandle<ServiceScheduler>;

macro_rules! answer_with_text {
    ($($first:ident: $serve:ident -> $value:ty;)+) => {
        $(impl Handler<$first> for ApiServer<ServiceScheduler> {
            type Result = Later<Result<$value, String>>;
            fn handle(&mut self, first: $first, ctx: &mut Context<Self>) -> Self::Result {
                self.later(ctx, |handle| async { Ok(Box::pin($serve(handle, first)).await?) })
            }
        })+
    };
}

answer_with_text! {
    Deploy: deploy -> Applied;
    Rehearse: rehearse -> Applied;
    ClaimVolumes: claim -> Claimed;
    Scale: scale -> Deployed;
}

// Programs can call this implementation, and the SDK derives the `Handler` from it.
impl Answers<Remove> for ServiceScheduler {
    fn answer(&mut self, message: Remove, calls: &mut Calls) -> Result<Deployed, String> {
        let Remove { path, force, volumes } = message;
        super::in_words(self.remove_with_volumes(&path, force, volumes, calls))
    }
}

macro_rules! pairs {
    ($($first:ident, $second:ident: $serve:ident -> $value:ty;)+) => {
        $(impl Handler<$second> for ApiServer<ServiceScheduler> {
            type Result = Later<Result<$value, CodedError>>;
            fn handle(&mut self, second: $second, ctx: &mut Context<Self>) -> Self::Result {
                self.later(ctx, |handle| Box::pin($serve(handle, second.first)))
            }
        })+

        /// Sends the second message in place of a first one. `None`: the message has no second one.
        pub(super) async fn ask<T: Transport<Serving>>(
            message: &dyn Any,
            transport: &T,
        ) -> Option<Result<CodedAnswer, T::Error>> {
            $(if let Some(first) = message.downcast_ref::<$first>().cloned() {
                let answer = transport.ask($second { first }).await;
                return Some(answer.map(|answer| Ok(Box::new(answer?) as Box<dyn Any + Send>)));
            })+
            None
        }

        #[test]
        fn both_messages_need_the_same_right() {
            let rights = std::collections::BTreeMap::from_iter(crate::protocol::RIGHTS.iter().copied());
            $(assert_eq!(rights[stringify!($first)], rights[stringify!($second)]);)+
        }
    };
}

pairs! {
    Deploy, DeployCoded: deploy -> Applied;
    Rehearse, RehearseCoded: rehearse -> Applied;
    ClaimVolumes, ClaimVolumesCoded: claim -> Claimed;
    Remove, RemoveCoded: remove -> Deployed;
    Scale, ScaleCoded: scale -> Deployed;
}

async fn deploy(handle: Handle, Deploy { request }: Deploy) -> Result<Applied, CodedError> {
    apply(handle, request, Mode::Deploy).await
}

async fn rehearse(handle: Handle, Rehearse { request }: Rehearse) -> Result<Applied, CodedError> {
    apply(handle, request, Mode::Rehearse).await
}

async fn claim(handle: Handle, message: ClaimVolumes) -> Result<Claimed, CodedError> {
    claim_for_tasks(&handle, message.json, message.options).await
}

async fn remove(handle: Handle, message: Remove) -> Result<Deployed, CodedError> {
    let Remove { path, force, volumes } = message;
    handle.check_room(path.as_str().len()).await?;
    let removed = handle.ask(move |it, calls| it.remove_with_volumes(&path, force, volumes, calls));
    Ok(removed.await??)
}

async fn scale(handle: Handle, message: Scale) -> Result<Deployed, CodedError> {
    let Scale { app, instances, force } = message;
    let scaled = app.clone();
    if handle.ask(move |it, _| it.adds_mounters(&scaled, instances)).await? {
        refresh_known_volumes(&handle).await?;
    }
    Ok(handle.ask(move |it, calls| it.scale(&app, instances, force, calls)).await??)
}
