//! The context of handlers that `await`.

use std::future::Future;
use std::marker::PhantomData;
use std::time::Duration;

use actix::ActorContext;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::ask::{AskError, unbox};
use crate::asker::ReplyTo;
use crate::async_handler::with_context;
use crate::context::{Context, due_after};
use crate::envelope::Sender;
use crate::local::Local;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::protocol::{Accepts, Wire};
use crate::security::Caller;
use crate::terms::Tags;
use crate::waits::WaitsFor;

/// Default timeout of an ask in an `async` handler. Bounds how long messages wait for it.
const WITHIN: Duration = Duration::from_secs(30);

/// Gives an [`async` handler](crate::AsyncHandler) access to its process and node.
pub struct AsyncContext<A: Process> {
    node: Node,
    upid: Upid,
    sender: Sender,
    of: PhantomData<fn(A)>,
}

impl<A: Process> AsyncContext<A> {
    pub(crate) fn new(ctx: &Context<A>) -> AsyncContext<A> {
        AsyncContext {
            node: ctx.node().clone(),
            upid: ctx.upid().clone(),
            sender: ctx.current_sender(),
            of: PhantomData,
        }
    }

    /// Returns the node this process runs on.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the address of this process.
    pub fn upid(&self) -> &Upid {
        &self.upid
    }

    /// Returns the address of this process, typed by its protocol.
    pub fn pid(&self) -> Pid<A::Protocol> {
        Pid::assume(self.upid.clone())
    }

    /// Returns the sender of the message being handled, as in [`Context::sender`].
    pub fn sender(&self) -> Option<Upid> {
        match &self.sender {
            Sender::None => None,
            Sender::Local(at) => Some(self.node.upid_at(*at)),
            Sender::Remote(upid) => Some(upid.clone()),
        }
    }

    /// Returns the authenticated peer that sent the message, as in [`Context::caller`].
    pub fn caller(&self) -> Option<&Caller> {
        match &self.sender {
            Sender::Remote(upid) => Some(upid.caller()),
            Sender::None | Sender::Local(_) => None,
        }
    }

    /// Returns a handle for sending local messages and closures to this process. They wait until the
    /// handler completes.
    pub fn local(&self) -> Local<A> {
        let at = self.upid.handle();
        let at = at.expect("the address of a local process has a handle");
        Local::of(self.node.clone(), at)
    }

    /// Sends `message`, without waiting for an answer.
    pub fn tell<P: Accepts<M>, M: Wire>(&self, to: &Pid<P>, message: M) {
        self.node.post(None, Some(&self.upid), to, message, None);
    }

    /// Sends `message` now, and returns its answer when awaited. Times out after 30 seconds.
    ///
    /// Await several asks together, for example with `tokio::join!`, to let their receivers work at the
    /// same time.
    ///
    /// A process that gives the future to a task does not wait itself, and cannot cause a deadlock.
    ///
    /// A deadlock is not detected if it includes an answer promised with `as answer`, `Node::ask`, `Context::wait`, or
    /// another future such as a lock. In `select!`, use `ctx.node().ask(…)`: this method can fail with `Deadlock`
    /// although another branch would complete.
    ///
    /// # Errors
    /// [`AskError`] if there is no answer. [`Deadlock`](AskError::Deadlock) if the receiver waits in an
    /// `async` handler for this process, directly or through others.
    pub fn ask<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<A, P, M> {
        self.ask_within(to, message, WITHIN)
    }

    /// Like [`ask`](AsyncContext::ask), with another timeout.
    ///
    /// # Errors
    /// Like [`ask`](AsyncContext::ask).
    pub fn ask_within<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        within: Duration,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<A, P, M> {
        let until = due_after(Instant::now(), within);
        self.node.asks_within(within);
        let (node, from) = (&self.node, &self.upid);
        let successor = node.successor(to);
        let to = successor.as_ref().unwrap_or(to);
        let waits = WaitsFor::new(node, from, to.upid(), M::NAME);
        let (sender, answer) = oneshot::channel();
        let reply = ReplyTo(waits.asker(sender, false)).until(Some(until), Tags::NONE);
        let ask = node.post_from_handler(Some(from), to, message, None, reply);
        async move { unbox(&mut waits.outcome(ask, answer, until).await) }
    }

    /// Stops the process when the handler completes.
    ///
    /// # Panics
    /// Outside the handler, such as in a task that it has started.
    pub fn stop(&self) {
        self.with(|ctx| ctx.stop());
    }

    /// Calls `run` with the [`Context`], to set timers or link to processes. [`Context::fail`] also cancels the
    /// handler at its next `await`.
    ///
    /// # Panics
    /// Outside the handler, such as in a task that it has started.
    pub fn with<R>(&self, run: impl FnOnce(&mut Context<A>) -> R) -> R {
        with_context(run)
    }
}
