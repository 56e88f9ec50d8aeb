//! Sends one message to many processes. It crosses the network once per node.

use std::future::Future;

use tokio::sync::oneshot;

use super::Node;
use crate::ask::{AskError, unbox};
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::pid::{Pid, Upid};
use crate::protocol::{Accepts, Wire};
use crate::transport::{self, Outgoing, Recipient};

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
        self.post_many(None, to, message, &mut || None)
    }

    /// Like [`ask`](Node::ask) for each process of `to`, but the message is encoded once, and crosses the
    /// network once per node. Sends it now, and returns the answers in the order of `to`.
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
        let answers = self.post_asks(to, message, Asker::Task).into_iter();
        answers
            .map(|answer| async move { unbox(&mut answer.await.unwrap_or(Err(AskError::Lost))) })
            .collect()
    }

    /// Like [`ask_many`](Node::ask_many), but each future only waits until its process has handled the
    /// message. Unlike [`deliver`](Node::deliver), this does not detect deadlocks of `async` handlers.
    pub fn deliver_many<P: Accepts<M>, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: &M,
    ) -> Vec<impl Future<Output = Result<(), AskError>> + Send + 'static + use<P, M>> {
        let receipts = self.post_asks(to, message, Asker::Receipt).into_iter();
        receipts
            .map(|receipt| async move { receipt.await.unwrap_or(Err(AskError::Lost)).map(drop) })
            .collect()
    }

    /// Sends asks for a task, and returns where their answers arrive.
    fn post_asks<P: Accepts<M>, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: &M,
        asker: fn(oneshot::Sender<Outcome>) -> Asker,
    ) -> Vec<oneshot::Receiver<Outcome>> {
        let mut answers = Vec::with_capacity(to.len());
        self.post_many(None, to, message, &mut || {
            let (sender, answer) = oneshot::channel();
            answers.push(answer);
            Some(ReplyTo(asker(sender)))
        });
        answers
    }

    /// Sends a message to each process of `to`, and returns for how many it was queued. `reply` is called
    /// once per process, in order.
    pub(crate) fn post_many<P: Accepts<M>, M: Wire + Clone>(
        &self,
        from: Option<&Upid>,
        to: &[Pid<P>],
        message: &M,
        reply: &mut dyn FnMut() -> Option<ReplyTo>,
    ) -> usize {
        let current = |to: &Pid<P>| self.successor(to).unwrap_or_else(|| to.clone());
        let to: Vec<Pid<P>> = to.iter().map(current).collect();
        let (mut queued, mut elsewhere) = (0, Vec::new());
        for to in &to {
            if self.is_elsewhere(to.upid()) {
                elsewhere.push(Recipient::new(to.upid(), reply()));
            } else {
                queued += usize::from(self.post_here(from, to, message.clone(), reply()));
            }
        }
        let write = |bytes: &mut Vec<u8>| message.to_wire(bytes);
        let message = Outgoing::new::<M>(&write, false);
        queued + transport::send_many(self, from, elsewhere, &message)
    }
}
