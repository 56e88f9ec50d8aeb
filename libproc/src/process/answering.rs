//! Passes the response of a handler to the process or task that has asked, now or when it is available.

use std::any::Any;
use std::rc::Rc;

use actix::Handler;
use actix::dev::MessageResponse;
use tokio::sync::oneshot;

use super::Process;
use crate::ask::AskError;
use crate::asker::{Asker, Encode, Owed, ReplyTo, answer, dropped};
use crate::async_handler::Awaited;
use crate::context::Context;
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;
use crate::reply::{Later, Reply, Soon, outcome_of};
use crate::task::spawn_task;
use crate::worker::LocalWorker;

/// Passes a message to the actor, and its response to the asker, if any.
#[doc(hidden)]
#[inline]
pub fn open<A: Process + Handler<M>, M: Wire>(
    actor: &mut A,
    ctx: &mut Context<A>,
    message: M,
    reply: &mut Option<ReplyTo>,
) {
    if !actor.accepts(ctx) {
        return reject(ctx.sender(), M::NAME, reply.take(), ctx.node());
    }
    if reply.is_none() {
        return actor.handle(message, ctx).handle(ctx, None);
    }
    open_ask(actor, ctx, message, reply);
}

/// Not inlined, so that messages without an answer do not pay for its stack frame.
#[inline(never)]
fn open_ask<A: Process + Handler<M>, M: Wire>(
    actor: &mut A,
    ctx: &mut Context<A>,
    message: M,
    reply: &mut Option<ReplyTo>,
) {
    if is_refused(reply, ctx.node()) {
        return;
    }
    let owed = Due { worker: ctx.worker().clone(), reply };
    let mut response = Some(actor.handle(message, ctx));
    // Most handlers return the value itself, which needs no channel.
    if let Some(value) = value_of(&mut response) {
        return owed.send(value, M::answer_to_wire);
    }
    if const { may_be_soon::<<A as Handler<M>>::Result, M::Result>() }
        && let Some(soon) = soon_of(&mut response)
    {
        return owed.send_soon(soon, M::answer_to_wire, A::STARTS_TRACES);
    }
    if let Some(awaited) = awaited_of(&mut response) {
        return ctx.set_owed(awaited, owed.until_handled(A::STARTS_TRACES));
    }
    if let Some(response) = response {
        let (sender, receiver) = oneshot::channel();
        response.handle(ctx, Some(sender));
        owed.send_when(receiver, M::answer_to_wire, A::STARTS_TRACES);
    }
}

/// Fails an ask from another node if there is no room for its answer. Returns true in that case.
#[inline]
fn is_refused(reply: &mut Option<ReplyTo>, node: &Node) -> bool {
    let is_refused = matches!(reply, Some(ReplyTo(Asker::Peer(peer))) if peer.has_no_room());
    if is_refused && let Some(reply) = reply.take() {
        reply.fail(AskError::Busy, node);
    }
    is_refused
}

/// Takes the response of a handler if it is already available.
#[inline]
fn value_of<T: 'static>(response: &mut dyn Any) -> Option<T> {
    if let Some(value) = response.downcast_mut::<Option<T>>() {
        return value.take();
    }
    let Reply(value) = response.downcast_mut::<Option<Reply<T>>>()?.take()?;
    Some(value)
}

/// Returns false if the response `R` is certainly neither `Soon<T>` nor `Later<T>`, whose code is then not compiled.
/// Compares sizes, because a constant cannot compare types.
const fn may_be_soon<R, T>() -> bool {
    size_of::<R>() == size_of::<Soon<T>>() || size_of::<R>() == size_of::<Later<T>>()
}

/// Takes the response of a handler if it may come later.
fn soon_of<T: 'static>(response: &mut dyn Any) -> Option<Soon<T>> {
    if let Some(later) = response.downcast_mut::<Option<Later<T>>>() {
        return later.take().map(Soon::Later);
    }
    response.downcast_mut::<Option<Soon<T>>>()?.take()
}

/// Takes the response of a handler that is `async`.
fn awaited_of(response: &mut dyn Any) -> Option<Awaited> {
    response.downcast_mut::<Option<Awaited>>()?.take()
}

/// Rejects a message that the process does not accept.
#[cold]
fn reject(from: Option<&Upid>, message: &str, reply: Option<ReplyTo>, node: &Node) {
    tracing::warn!(message, ?from, "message rejected by its receiver");
    if let Some(reply) = reply {
        reply.fail(AskError::NotAccepted, node);
    }
}

/// The pending answer to an ask. Sent when the handler returns; if it panics, the ask fails.
struct Due<'a> {
    worker: Rc<LocalWorker>,
    /// Borrowed, because moving it soon after it was written would stall the processor.
    reply: &'a mut Option<ReplyTo>,
}

impl Due<'_> {
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn send<T: Send + 'static>(self, value: T, encode: Encode<T>) {
        // The common case.
        if let Some(ReplyTo(Asker::Process { at, number })) = *self.reply {
            std::mem::forget(self.reply.take()); // holds nothing to drop
            let (node, outcome) = (self.worker.node(), Ok(answer(value)));
            return node.answer(at, number, outcome, Some(&self.worker));
        }
        if let Some(ReplyTo(Asker::Cell(sender))) = self.reply {
            sender.send(Ok(answer(value)));
            return std::mem::forget(self.reply.take()); // the sender has released its cell
        }
        self.send_away(value, encode);
    }

    fn send_away<T: Send + 'static>(self, value: T, encode: Encode<T>) {
        match self.reply.take() {
            Some(ReplyTo(Asker::Peer(peer))) => peer.send(Ok(&|body| encode(&value, body))),
            Some(reply) => reply.send(Ok(value), encode, self.worker.node(), Some(&self.worker)),
            None => {}
        }
    }

    fn send_soon<T: Send + 'static>(self, soon: Soon<T>, encode: Encode<T>, is_request: bool) {
        let Later { mut answer, guard, is_handling } = match soon {
            Soon::Now(value) => return self.send(value, encode),
            Soon::Later(later) => later,
        };
        match answer.try_recv() {
            Ok(Ok(value)) => self.send(value, encode),
            Ok(Err(error)) => self.fail(error),
            Err(oneshot::error::TryRecvError::Closed) => drop(self),
            Err(oneshot::error::TryRecvError::Empty) => {
                let owed = match is_handling {
                    true => self.until_handled(is_request),
                    false => self.later(is_request),
                };
                let Some(owed) = owed else {
                    return;
                };
                crate::worker::spawn_movable(Box::pin(async move {
                    let answer = outcome_of(answer, guard.as_ref()).await;
                    owed.send(answer, encode);
                    drop(guard);
                }));
            }
        }
    }

    /// Sends the response of a type that only actix knows.
    fn send_when<T: Send + 'static>(
        self,
        mut value: oneshot::Receiver<T>,
        encode: Encode<T>,
        is_request: bool,
    ) {
        match value.try_recv() {
            Ok(value) => self.send(value, encode),
            Err(oneshot::error::TryRecvError::Closed) => drop(self),
            Err(oneshot::error::TryRecvError::Empty) => {
                let Some(owed) = self.later(is_request) else {
                    return;
                };
                spawn_task(async move {
                    owed.send(value.await.map_err(|_| AskError::Lost), encode);
                });
            }
        }
    }

    fn fail(self, error: AskError) {
        if let Some(reply) = self.reply.take() {
            reply.fail(error, self.worker.node());
        }
    }

    /// Returns the answer to send later. `None` if the sender does not wait for it. `is_request` is
    /// false for background work, which does not keep a draining node running.
    fn later(self, is_request: bool) -> Option<Owed> {
        let node = self.worker.node();
        let reply = self.reply.take()?.confirm(node)?;
        reply.leave_open(node);
        Some(Owed::later(node.clone(), reply, is_request))
    }

    /// Like [`later`](Due::later), for a message that is still being handled: its sender waits too if it
    /// expects no answer.
    fn until_handled(self, is_request: bool) -> Option<Owed> {
        let reply = self.reply.take()?;
        Some(Owed::later(self.worker.node().clone(), reply, is_request))
    }
}

impl Drop for Due<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.reply.is_some() {
            fail_dropped(self.reply, &self.worker);
        }
    }
}

#[cold]
fn fail_dropped(reply: &mut Option<ReplyTo>, worker: &LocalWorker) {
    if let Some(reply) = reply.take() {
        reply.fail(dropped(), worker.node());
    }
}
