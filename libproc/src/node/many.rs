//! Sends one message to many processes. It crosses the network once per node.

use std::borrow::Cow;
use std::cell::Cell;
use std::future::Future;
use std::time::Duration;

use futures_util::future::Either;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Node;
use crate::ask::{AskError, unbox};
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::async_handler::polled_on;
use crate::context::due_after;
use crate::pid::{Pid, Upid};
use crate::protocol::{Accepts, Wire};
use crate::task::boxed;
use crate::transport::{self, Outgoing, Recipient};
use crate::waits::WaitsFor;

/// # Sending to many processes
/// Send one message to many processes, once per node.
impl Node {
    /// Like [`tell`](Node::tell) for each process of `to`, but the message is encoded once, and crosses
    /// the network once per node.
    ///
    /// Returns the number of processes for which the message was queued: in their mailbox on this node, or
    /// for the connection to theirs. For the others it is a [dead letter](crate::DeadLetter). Use
    /// [`deliver_many`](Node::deliver_many) to know that it was handled.
    pub fn tell_many<P: Accepts<M>, M: Wire + Clone>(&self, to: &[Pid<P>], message: &M) -> usize {
        self.post_many(None, to, message, &mut |_| None, &[])
    }

    /// Like [`ask`](Node::ask) for each process of `to`, but the message is encoded once, and crosses the
    /// network once per node. Sends it now, and returns the answers in the order of `to`. In an `async` handler, an
    /// ask fails with [`Deadlock`](AskError::Deadlock) if its receiver waits for that handler.
    ///
    /// ```
    /// use libproc::prelude::*;
    ///
    /// struct Scaler(u64);
    /// process! { protocol Scaling for Scaler {
    ///     fn Scale(&mut self, value: u64) -> u64 { self.0 * value }
    /// } }
    /// # libproc::run_alone(async {
    /// let (here, there) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
    /// let scalers = [2, 3].map(|factor| there.spawn_anonymous(Scaler(factor)));
    /// let mut sum = 0;
    /// for answer in here.ask_many(&scalers, &Scale { value: 10 }) {
    ///     sum += answer.await.expect("the process answers");
    /// }
    /// assert_eq!(sum, 50);
    /// # here.shutdown().await;
    /// # there.shutdown().await;
    /// # Ok(()) }).unwrap();
    /// ```
    pub fn ask_many<P: Accepts<M>, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: &M,
    ) -> Vec<impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<P, M>> {
        let outcomes = self.post_asks(to, message, false).into_iter();
        outcomes.map(|outcome| async move { unbox(&mut outcome.await) }).collect()
    }

    /// Like [`ask_many`](Node::ask_many), but each future only waits until its process has handled the
    /// message.
    pub fn deliver_many<P: Accepts<M>, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: &M,
    ) -> Vec<impl Future<Output = Result<(), AskError>> + Send + 'static + use<P, M>> {
        let outcomes = self.post_asks(to, message, true).into_iter();
        outcomes.map(|outcome| async move { outcome.await.map(drop) }).collect()
    }

    /// Sends asks, and returns their outcomes. They count as waits of the `async` handler that calls this, if any.
    fn post_asks<P: Accepts<M>, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: &M,
        is_receipt: bool,
    ) -> Vec<impl Future<Output = Outcome> + Send + 'static + use<P, M>> {
        let handler = polled_on(self).map(|at| self.upid_at(at));
        let (mut pending, numbers) = (Vec::with_capacity(to.len()), vec![Cell::new(0); to.len()]);
        let mut reply = |to: &Upid| {
            let (sender, answer) = oneshot::channel();
            let waits = handler.as_ref();
            let waits = waits.map(|from| WaitsFor::new(self, from, to, M::NAME));
            let asker = match &waits {
                Some(waits) => waits.asker(sender, is_receipt),
                None if is_receipt => Asker::Receipt(sender),
                None => Asker::Task(sender),
            };
            pending.push((waits, answer));
            Some(ReplyTo(asker))
        };
        self.post_many(None, to, message, &mut reply, &numbers);
        let asks = pending.into_iter().zip(numbers);
        asks.map(|((waits, answer), ask)| match waits {
            Some(waits) => {
                let never = due_after(Instant::now(), Duration::MAX);
                Either::Left(boxed(waits.outcome(ask.get(), answer, never)))
            }
            None => Either::Right(async move { answer.await.unwrap_or(Err(AskError::Lost)) }),
        })
        .collect()
    }

    /// Sends a message to each process of `to`, and returns for how many it was queued. `reply` is called
    /// once per process, in order. `numbers`, unless empty, receives the numbers of the asks to other nodes.
    pub(crate) fn post_many<P: Accepts<M>, M: Wire + Clone>(
        &self,
        from: Option<&Upid>,
        to: &[Pid<P>],
        message: &M,
        reply: &mut dyn FnMut(&Upid) -> Option<ReplyTo>,
        numbers: &[Cell<u64>],
    ) -> usize {
        // Addresses are rarely redirected. Copying them would cost as much as queueing the message.
        let mut to = Cow::Borrowed(to);
        for index in 0..to.len() {
            if let Some(successor) = self.successor(&to[index]) {
                to.to_mut()[index] = successor;
            }
        }
        let (mut queued, mut elsewhere) = (0, Vec::with_capacity(to.len()));
        for (index, to) in to.iter().enumerate() {
            let reply = reply(to.upid());
            if self.is_elsewhere(to.upid()) {
                elsewhere.push(Recipient::new(to.upid(), reply, numbers.get(index)));
            } else {
                queued += usize::from(self.post_here(from, to, message.clone(), reply));
            }
        }
        let write = |bytes: &mut Vec<u8>| message.to_wire(bytes);
        let message = Outgoing::new::<M>(&write, false);
        queued + transport::send_many(self, from, elsewhere, &message)
    }
}
