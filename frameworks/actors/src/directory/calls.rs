//! Typed calls that follow restarts: `cluster.at(&pid).pull()` and `team.all().step()`.

use std::time::Duration;

use durable::Failure;
use libproc::__private::{Sends, Target};
use libproc::text::Chain;
use libproc::{Accepts, AskError, Methods, Pid, Upid, Wire};
use tokio::time::timeout;

use super::{Boxed, Directory, Source};
use crate::error::SpawnError;
use crate::team::Team;
use crate::tells::Receipts as _;

impl Directory {
    /// Returns the methods of an actor, wherever it runs. Awaiting a call is like [`ask`](crate::Cluster::ask): it
    /// waits for a restart, and is repeated if the actor is lost. [`tell`](libproc::Call::tell) does neither: the
    /// terminal reports a told call that was not completed.
    pub fn at<'a, P: Methods>(&'a self, pid: &'a Pid<P>) -> P::Client<'a, Directory> {
        P::client(Target::new(self, std::slice::from_ref(pid)))
    }

    /// Passes the receipt of a told call to the process that awaits it.
    fn track(&self, to: &Upid, method: &'static str, receipt: Boxed<Result<(), AskError>>) {
        let to = to.clone();
        match &self.source {
            Source::Program(overseer) => {
                overseer.run(move |it, ctx| it.track(to, method, receipt, ctx))
            }
            Source::Host(host) => host.run(move |it, ctx| it.track(to, method, receipt, ctx)),
            Source::Missing => {
                tracing::warn!(%to, method, "a told call may be lost: this node has no running program")
            }
        }
    }
}

impl<P: Methods> Team<P> {
    /// Returns the methods of all members. Awaiting a call is like [`ask`](Team::ask), and returns the replies by rank.
    pub fn all(&self) -> P::Client<'_, Team<P>> {
        P::client(Target::new(self, self.pids()))
    }
}

impl Sends for Directory {
    type Reply<R: 'static> = R;
    type Error = SpawnError;

    fn convert<T: 'static, R: 'static, U: Fn(T) -> R>(reply: T, unwrap: U) -> R {
        unwrap(reply)
    }

    fn tell<P: Accepts<M> + 'static, M: Wire + Clone>(&self, to: &[Pid<P>], message: M) {
        self.track(to[0].upid(), M::NAME, Box::pin(self.node.deliver(&to[0], message)));
    }

    fn ask<P: Accepts<M> + 'static, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: M,
    ) -> impl Future<Output = Result<M::Result, SpawnError>> + Send + 'static + use<P, M> {
        let (this, to) = (self.explaining(), to[0].clone());
        Box::pin(async move { Directory::ask(&this, &to, message).await })
    }

    fn ask_within<P: Accepts<M> + 'static, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: M,
        within: Duration,
    ) -> Boxed<Result<M::Result, SpawnError>> {
        let (this, to) = (self.explaining(), to[0].clone());
        Box::pin(async move { Directory::ask_within(&this, &to, message, within).await })
    }
}

impl<Q: 'static> Sends for Team<Q> {
    type Reply<R: 'static> = Vec<R>;
    type Error = SpawnError;

    fn convert<T: 'static, R: 'static, U: Fn(T) -> R>(replies: Vec<T>, unwrap: U) -> Vec<R> {
        replies.into_iter().map(unwrap).collect()
    }

    fn tell<P: Accepts<M> + 'static, M: Wire + Clone>(&self, to: &[Pid<P>], message: M) {
        for (pid, receipt) in to.iter().zip(self.directory.node.deliver_many(to, &message)) {
            self.directory.track(pid.upid(), M::NAME, Box::pin(receipt));
        }
    }

    fn ask<P: Accepts<M> + 'static, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: M,
    ) -> impl Future<Output = Result<Vec<M::Result>, SpawnError>> + Send + 'static + use<Q, P, M>
    {
        let (directory, to) = (self.directory.explaining(), to.to_vec());
        Box::pin(async move { directory.ask_many(&to, message).await })
    }

    fn ask_within<P: Accepts<M> + 'static, M: Wire + Clone>(
        &self,
        to: &[Pid<P>],
        message: M,
        within: Duration,
    ) -> Boxed<Result<Vec<M::Result>, SpawnError>> {
        let asked = Sends::ask(self, to, message);
        Box::pin(async move {
            timeout(within, asked).await.unwrap_or(Err(SpawnError::Answer(AskError::Timeout)))
        })
    }
}

/// Lets a method that returns a [`Failure`] use `?` on calls and spawns.
impl From<SpawnError> for Failure {
    fn from(error: SpawnError) -> Failure {
        Failure::internal(Chain(&error).to_string())
    }
}
