//! Typed calls that follow restarts: `cluster.at(&pid).pull()` and `team.all().step()`.

use std::time::Duration;

use durable::Failure;
use libproc::__private::{Sends, Target};
use libproc::text::Chain;
use libproc::{Accepts, AskError, Methods, Pid, Wire};
use tokio::time::timeout;

use super::{Boxed, Directory};
use crate::error::SpawnError;
use crate::team::Team;

impl Directory {
    /// Returns the methods of an actor, wherever it runs. Awaiting a call is like [`ask`](crate::Cluster::ask): it
    /// waits for a restart, and is repeated if the actor is lost. [`tell`](libproc::Call::tell) does neither.
    pub fn at<'a, P: Methods>(&'a self, pid: &'a Pid<P>) -> P::Client<'a, Directory> {
        P::client(Target::new(self, std::slice::from_ref(pid)))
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
        warn_if_too_large(&message);
        self.node.tell(&to[0], message);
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
        warn_if_too_large(&message);
        self.directory.node.tell_many(to, &message);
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

/// Reports a message that cannot cross the network, because `tell` returns no error.
fn warn_if_too_large<M: Wire>(message: &M) {
    if !libproc::fits_in_a_message(message, 0) {
        let name = M::NAME;
        tracing::warn!("{name} exceeds 16 MiB, and cannot reach another host: send smaller parts");
    }
}

/// Lets a method that returns a [`Failure`] use `?` on calls and spawns.
impl From<SpawnError> for Failure {
    fn from(error: SpawnError) -> Failure {
        Failure::internal(Chain(&error).to_string())
    }
}
