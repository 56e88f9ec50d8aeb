//! The methods that most programs need. They come first in the documentation of [`Node`].

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Node, SpawnError};
use crate::ask::AskError;
use crate::bind::NodeBuilder;
use crate::envelope::System;
use crate::link::ExitReason;
use crate::pid::{Pid, Upid};
use crate::process::Process;
use crate::protocol::{Accepts, Wire};
use crate::task::boxed;

/// # First steps
/// Start a node, spawn processes, send them messages, and shut the node down. Most programs need
/// nothing else.
impl Node {
    /// Starts a node on `address`: a `SocketAddr`, or text of the form `ip:port` or `host:port`. Port
    /// 0 selects a free port. With the IP address `0.0.0.0`, the node listens on all interfaces, and
    /// other machines reach it at the address of the default route, or at the
    /// [advertised](NodeBuilder::advertise) one.
    ///
    /// Works on every tokio runtime. Inside [`run`](crate::run) and any actix `System`, the first
    /// worker shares the current thread; inside [`run_alone`](crate::run_alone), the only worker
    /// does. Elsewhere, as inside `#[tokio::main]`, the node has threads of its own.
    ///
    /// # Errors
    /// If the address is invalid, not of this machine, or in use. The error contains the address, and
    /// its [`kind`](io::Error::kind) is that of the operating system.
    pub fn bind(address: impl fmt::Display) -> impl Future<Output = io::Result<Node>> + Send {
        Node::builder().bind(address)
    }

    /// Returns a builder for a node with non-default settings.
    pub fn builder() -> NodeBuilder {
        NodeBuilder::new()
    }

    /// Returns the address at which peers reach this node.
    pub fn address(&self) -> SocketAddr {
        self.0.home.address
    }

    /// Starts `actor` as the process `id` of this node.
    ///
    /// The ids `cluster`, `members` and `groups` are reserved on nodes in a cluster.
    ///
    /// After [`shutdown`](Node::shutdown), no process is started: `actor` is dropped, asks to the
    /// returned address fail with [`NoProcess`](AskError::NoProcess), and the log has a warning.
    /// [`try_spawn`](Node::try_spawn) returns an error instead.
    ///
    /// # Panics
    /// If `id` is invalid or taken, or the node is [draining](Node::drain). Use
    /// [`try_spawn`](Node::try_spawn) for ids from user input.
    pub fn spawn<A: Process + Send>(&self, id: &str, actor: A) -> Pid<A::Protocol> {
        match self.try_spawn(id, actor) {
            Err(SpawnError::Draining) if self.is_over() => Pid::assume(self.never_started(id)),
            spawned => spawned.unwrap_or_else(|error| panic!("could not spawn: {error}")),
        }
    }

    /// Sends `message` from outside any process, without waiting for an answer. Delivered at most
    /// once.
    pub fn tell<P: Accepts<M>, M: Wire>(&self, to: &Pid<P>, message: M) {
        self.post(None, None, to, message, None);
    }

    /// Sends `message` from outside any process and waits for the answer.
    ///
    /// Use [`ask_within`](Node::ask_within) if a process may be too busy to answer. An ask without a
    /// limit waits as long as the process holds the request, at another node [up to an
    /// hour](crate::NodeBuilder::ask_limit).
    ///
    /// # Errors
    /// [`AskError`] if the process has exited or cannot be reached.
    pub fn ask<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<P, M> {
        let mut answer = self.ask_for_task(to, message);
        std::future::poll_fn(move |cx| answer.poll(cx))
    }

    /// Sends `message` from outside any process, and waits until it was handled.
    ///
    /// In contrast to [`ask`](Node::ask), this does not wait for an answer that the process sends
    /// [later](crate::Later). Use it for messages that must not be lost unnoticed.
    ///
    /// # Errors
    /// [`AskError`] if the process has exited or cannot be reached. After
    /// [`Lost`](AskError::Lost) and [`Unreachable`](AskError::Unreachable), the message may have been
    /// handled. In an `async` handler, [`Deadlock`](AskError::Deadlock) if the receiver waits for it.
    pub fn deliver<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
    ) -> impl Future<Output = Result<(), AskError>> + Send + 'static + use<P, M> {
        let handled = self.send_awaited(to, message, None, true);
        async move { handled.await.map(drop) }
    }

    /// Waits until the process at `upid`, of this node or another, has exited. Returns the reason.
    ///
    /// Returns [`NoProcess`](ExitReason::NoProcess) if there is no such process.
    /// [`Disconnected`](ExitReason::Disconnected) and [`Unreachable`](ExitReason::Unreachable) mean
    /// that its node cannot be reached; the process may still be running. Monitoring starts with
    /// the call, not with the first poll, and ends when the future is dropped.
    pub fn exit_of(
        &self,
        upid: &Upid,
    ) -> impl Future<Output = ExitReason> + Send + 'static + use<> {
        self.monitor(upid)
    }

    /// Stops the process at `upid` before it handles further messages. Does nothing for a process
    /// of another node.
    ///
    /// The id stays taken until the process has exited. Await [`exit_of`](Node::exit_of) before you
    /// spawn another process with this id.
    pub fn terminate(&self, upid: &Upid) {
        if let Some(at) = self.locate(upid) {
            self.send_system(at, System::Stop(Box::new(ExitReason::Stopped)));
        }
    }

    /// Shuts the node down gracefully. It refuses new named processes, lets the existing ones
    /// handle their messages and answer all requests, and then calls [`shutdown`](Node::shutdown).
    ///
    /// `within` limits the time for this. Messages that arrive from other nodes meanwhile are handled
    /// too, so a node that is always busy uses all of it.
    ///
    /// Does not wait for timers and deferred futures on which no request depends, nor for processes that do not start
    /// traces. From its call on, `try_spawn` of a named process fails with `Draining`, and `spawn` panics.
    pub fn drain(&self, within: Duration) -> impl Future<Output = ()> + Send {
        let node = self.clone();
        boxed(self.with_timers(async move { node.finish(within).await }))
    }

    /// Stops every process, sends the queued messages, and closes all connections and the port.
    /// Another node can use the port when this returns.
    ///
    /// Takes a few seconds at most, and longer only while peers are receiving the queued messages.
    pub fn shutdown(&self) -> impl Future<Output = ()> + Send {
        let node = self.clone();
        boxed(self.with_timers(async move { node.stop().await }))
    }
}
