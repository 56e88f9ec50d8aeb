//! Asks with a time limit, from synchronous code, and from `async` handlers.

use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::Either;
use tokio::runtime::Handle as Runtime;
use tokio::sync::oneshot;

use super::Node;
use crate::ask::{AskError, unbox};
use crate::asker::{Asker, Outcome, ReplyTo};
use crate::blocking;
use crate::pid::{Pid, Upid};
use crate::protocol::{Accepts, Wire};
use crate::task::{either, spawn_task};
use crate::terms::Tags;
use crate::transport::{self, Outgoing};
use crate::worker::LocalWorker;

/// Returns the outcome of an ask with a time limit. `answer` is `None` if the time is over.
fn outcome_of(answer: Option<Result<Outcome, oneshot::error::RecvError>>) -> Outcome {
    answer.ok_or(AskError::Timeout)?.unwrap_or(Err(AskError::Lost))
}

/// # Asking with limits
/// Ask with a time limit, also from synchronous code.
impl Node {
    /// Like [`ask`](Node::ask), but fails with [`AskError::Timeout`] if there is no answer after
    /// `within`. If the message is still in the mailbox by then, it is not handled.
    ///
    /// # Errors
    /// [`AskError`] if the process has exited, cannot be reached or does not answer in time.
    pub fn ask_within<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        within: Duration,
    ) -> impl Future<Output = Result<M::Result, AskError>> + Send + 'static + use<P, M> {
        let outcome = self.outcome_within(within, self.ask_until(to, message, within));
        async move { unbox(&mut outcome.await) }
    }

    /// Waits for the outcome of an ask. Not generic, so that the timer's code is not compiled for each message.
    fn outcome_within(
        &self,
        limit: Duration,
        answer: oneshot::Receiver<Outcome>,
    ) -> impl Future<Output = Outcome> + Send + use<> {
        let answer = self.within(limit, answer);
        async move { outcome_of(answer.await) }
    }

    /// Sends an ask that expires `within` this time. The caller has to stop waiting by then.
    fn ask_until<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        within: Duration,
    ) -> oneshot::Receiver<Outcome> {
        self.asks_within(within);
        let (sender, answer) = oneshot::channel();
        let reply = ReplyTo(Asker::Task(sender)).with_terms(within, Tags::NONE);
        self.post(None, None, to, message, Some(reply));
        answer
    }

    /// Returns the output of `future`, or `None` if it takes longer than `limit`. Works on any thread.
    pub(crate) fn within<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        // A thread without a runtime has no timers.
        let late = Runtime::try_current().is_err().then(|| self.late_after(limit));
        async move {
            match late {
                None => tokio::time::timeout(limit, future).await.ok(),
                Some(late) => match either(future, late).await {
                    Either::Left(output) => Some(output),
                    Either::Right(_) => None,
                },
            }
        }
    }

    /// Completes after `time`, on any thread.
    fn late_after(&self, time: Duration) -> oneshot::Receiver<()> {
        let (mut tell, late) = oneshot::channel();
        self.on_worker(move || {
            spawn_task(async move {
                if let Either::Left(()) = either(tokio::time::sleep(time), tell.closed()).await {
                    drop(tell);
                }
            });
        });
        late
    }

    /// Like [`ask_within`](Node::ask_within), but blocks the thread until there is an answer. For
    /// synchronous code, such as [`blocking`](crate::blocking) work or a thread of your own.
    ///
    /// ```
    /// use std::time::Duration;
    /// use libproc::prelude::*;
    ///
    /// #[derive(Default)]
    /// struct Counter { total: u64 }
    /// process! { protocol Counting for Counter {
    ///     fn Add(&mut self, by: u64) -> u64 { self.total += by; self.total }
    /// } }
    /// # libproc::run_alone(async {
    /// let node = Node::bind("127.0.0.1:0").await?;
    /// let counter = node.spawn("counter", Counter::default());
    /// let (asker, second) = (node.clone(), Duration::from_secs(1));
    /// let total = libproc::blocking(move || asker.ask_blocking(&counter, Add { by: 7 }, second));
    /// assert_eq!(total.await, Ok(7));
    /// # node.shutdown().await;
    /// # Ok(()) }).unwrap();
    /// ```
    ///
    /// # Errors
    /// See [`ask_within`](Node::ask_within).
    ///
    /// # Panics
    /// On a thread that runs processes, which could not answer meanwhile.
    pub fn ask_blocking<P: Accepts<M>, M: Wire>(
        &self,
        to: &Pid<P>,
        message: M,
        within: Duration,
    ) -> Result<M::Result, AskError> {
        assert!(
            !LocalWorker::runs_here(),
            "`ask_blocking` would block a thread that runs processes: await `ask_within` instead, \
            in a process with `defer`"
        );
        let answer = blocking::wait_for(pin!(self.ask_until(to, message, within)), within);
        unbox(&mut outcome_of(answer))
    }

    /// Runs a future on this node, and blocks the thread until it completes. For synchronous code that
    /// uses other parts of this crate, or entities. Returns `None` if the node is shut down before.
    ///
    /// # Panics
    /// On a thread that runs processes, which could not continue meanwhile.
    pub fn block_on<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        assert!(
            !LocalWorker::runs_here(),
            "`block_on` would block a thread that runs processes: await the future instead"
        );
        blocking::wait_for(pin!(self.run_on_worker(future)), Duration::MAX)?.ok()
    }

    /// Runs a future on a worker. There is no result if the node is shut down before.
    fn run_on_worker<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (tell, told) = oneshot::channel();
        self.on_worker(move || {
            spawn_task(async move { drop(tell.send(future.await)) });
        });
        told
    }

    /// Awaits a future that needs timers: on a worker if this thread has no runtime.
    pub(super) async fn with_timers(&self, future: impl Future<Output = ()> + Send + 'static) {
        if Runtime::try_current().is_ok() {
            return future.await;
        }
        drop(self.run_on_worker(future).await); // fails if the node is already shut down
    }
}

impl Node {
    /// Sends an ask of an `async` handler. Returns its number if it was sent to another node, otherwise 0.
    /// The caller has already replaced `to` by its successor, if any. `body`: the message, if it is already encoded.
    pub(crate) fn post_from_handler<P: Accepts<M>, M: Wire>(
        &self,
        from: Option<&Upid>,
        to: &Pid<P>,
        message: M,
        body: Option<&[u8]>,
        reply: ReplyTo,
    ) -> u64 {
        if !self.is_elsewhere(to) {
            self.post_here(from, to, message, Some(reply));
            return 0;
        }
        let write = |bytes: &mut Vec<u8>| match body {
            Some(body) => {
                bytes.extend_from_slice(body);
                true
            }
            None => message.to_wire(bytes),
        };
        let message = Outgoing::new::<M>(&write, false);
        transport::send(self, from, to, &message, Some(reply));
        message.ask.get()
    }
}
