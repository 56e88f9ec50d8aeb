//! Passes messages to the [queue of this node](crate::calls), and collects their replies.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::stream::FuturesUnordered;
use libproc::__private::{CallReply, Calls};
use libproc::{AskError, Pid, Upid, Wire};

use super::{Boxed, Directory, Source};
use crate::calls::{Manner, Message, Pending, Receivers, Repeat, Request, Route, open_reply};
use crate::error::SpawnError;
use crate::tells::{Fault, Receipts as _, any_member_like};

/// The calls of one message, or the reason why it cannot be sent.
pub(crate) type Submitted = Result<Vec<Pending>, SpawnError>;

impl Directory {
    pub(crate) fn routes<P>(&self, pids: &[Pid<P>]) -> Vec<Route> {
        pids.iter().map(|pid| self.route(pid.upid())).collect()
    }

    pub(crate) fn route(&self, upid: &Upid) -> Route {
        let address = self.node.daemon().successor_of(upid).unwrap_or_else(|| upid.clone());
        Route { key: Calls(&self.node).origin_of(upid), address }
    }

    /// Makes a call whose caller needs the replies. `within` limits all its attempts together.
    pub(crate) fn submit(
        &self,
        to: Receivers<'_>,
        message: Message,
        manner: Manner,
        within: Option<Duration>,
    ) -> Submitted {
        let all_restart = match to {
            Receivers::All(routes) => routes.iter().all(|it| self.calls.restarts(&it.key)),
            Receivers::Any(pool) => pool.members.iter().all(|it| self.calls.restarts(it)),
        };
        let repeat = if all_restart { Repeat::Lost } else { Repeat::Rejected };
        self.submit_as(to, message, (manner, repeat, false), within)
    }

    /// Makes a call. With `is_receipt`, its reply is not sent.
    fn submit_as(
        &self,
        to: Receivers<'_>,
        message: Message,
        (manner, repeat, is_receipt): (Manner, Repeat, bool),
        within: Option<Duration>,
    ) -> Submitted {
        let (name, mut terms) = (message.name, Calls(&self.node).terms(message.name, within));
        terms.is_receipt = is_receipt;
        terms.handler.take_if(|_| manner == Manner::Told);
        let leaves_node = match to {
            Receivers::All(routes) => {
                routes.iter().any(|it| it.address.address() != self.node.address())
            }
            Receivers::Any(pool) if pool.members.is_empty() => return Err(SpawnError::EmptyTeam),
            Receivers::Any(pool) => {
                pool.members.iter().any(|it| it.address() != self.node.address())
            }
        };
        let request = Request::new(self.clone(), terms, message, leaves_node);
        let request = request.map_err(|error| SpawnError::Answer(error).of_method(name))?;
        Ok(self.queue_calls(request, to, manner, repeat))
    }

    /// Makes a told call, and passes its receipts to the process that awaits them.
    pub(super) fn submit_told(&self, to: Receivers<'_>, message: Message) {
        let (method, error_in) = (message.name, message.error_in);
        // Only a reply that can be an error is sent, because replies may be large.
        let mut calls = self
            .submit_as(to, message, (Manner::Told, Repeat::Absent, error_in.is_none()), None)
            .map(Vec::into_iter);
        let actors = match to {
            Receivers::All(routes) => {
                routes.iter().map(|route| route.key.id().to_owned()).collect()
            }
            Receivers::Any(pool) => {
                vec![any_member_like(pool.members.first().map_or("member", Upid::id))]
            }
        };
        for actor in actors {
            let call = calls.as_mut().map(Iterator::next).map_err(|error| error.clone());
            let receipt = Box::pin(async move {
                match call?.ok_or(SpawnError::Ending)?.await {
                    Ok(reply) => match error_in.and_then(|error_in| error_in(reply)) {
                        Some(error) => Err(Fault::Returned(error)),
                        None => Ok(()),
                    },
                    // The method has returned a `Later`.
                    Err(SpawnError::Answer(AskError::Pending)) => Ok(()),
                    Err(error) => Err(Fault::Incomplete(error)),
                }
            });
            self.track_told(actor, method, receipt);
        }
    }

    /// Passes the receipt of a told call to the process that awaits those of this node.
    pub(crate) fn track_told(
        &self,
        actor: String,
        method: &'static str,
        receipt: Boxed<Result<(), Fault>>,
    ) {
        match &self.source {
            Source::Program(overseer) => {
                overseer.run(move |it, ctx| it.track(actor, method, receipt, ctx))
            }
            Source::Host(host) => host.run(move |it, ctx| it.track(actor, method, receipt, ctx)),
            Source::Missing => {
                tracing::warn!(
                    actor,
                    method,
                    "a told call may be lost: this node has no running program"
                );
            }
        }
    }

    /// Returns when all these actors have handled a message, which each does at most once.
    pub(crate) fn deliver(
        &self,
        routes: Vec<Route>,
        message: Message,
        repeat: Repeat,
    ) -> Boxed<Result<(), SpawnError>> {
        // At an outdated address, it could be unknown whether the message was handled.
        let refresh = |route: Route| {
            let location = self.locate(&route.address);
            async move {
                match location.await {
                    Ok(location) => Ok(Route { address: location.upid, ..route }),
                    Err(SpawnError::NoSuchActor(_) | SpawnError::NoProgram) => Ok(route),
                    Err(error) => Err(error),
                }
            }
        };
        let (this, lookups) = (self.clone(), Vec::from_iter(routes.into_iter().map(refresh)));
        Box::pin(async move {
            let routes = all_or_first_error(lookups).await?;
            let calls = this.submit_as(
                Receivers::All(&routes),
                message,
                (Manner::Awaited, repeat, true),
                None,
            );
            gather(calls).await.map(drop)
        })
    }
}

/// Returns the replies to calls with a message `M`, in their order.
pub(crate) async fn replies<M: Wire>(calls: Submitted) -> Result<Vec<M::Result>, SpawnError> {
    let mut replies = Vec::new();
    for reply in gather(calls).await? {
        replies.push(open_reply::<M>(reply)?);
    }
    Ok(replies)
}

/// Returns the reply to a single call with a message `M`.
pub(super) async fn reply<M: Wire>(call: Submitted) -> Result<M::Result, SpawnError> {
    open_reply::<M>(single(call).await?)
}

fn single(call: Submitted) -> Boxed<Result<CallReply, SpawnError>> {
    Box::pin(async { call?.pop().ok_or(SpawnError::Ending)?.explained().await })
}

fn gather(calls: Submitted) -> Boxed<Result<Vec<CallReply>, SpawnError>> {
    Box::pin(async {
        all_or_first_error(calls?.into_iter().map(Pending::explained).collect()).await
    })
}

/// Awaits all futures at the same time, and returns their results in order. Unlike `try_join_all`, returns an error at
/// once also if many earlier futures are pending.
async fn all_or_first_error<T>(
    futures: Vec<impl Future<Output = Result<T, SpawnError>>>,
) -> Result<Vec<T>, SpawnError> {
    let (mut pending, mut results) = (FuturesUnordered::new(), Vec::new());
    for (index, future) in futures.into_iter().enumerate() {
        pending.push(async move { future.await.map(|value| (index, value)) });
        results.push(None);
    }
    while let Some((index, value)) = pending.try_next().await? {
        results[index] = Some(value);
    }
    Ok(results.into_iter().flatten().collect())
}
