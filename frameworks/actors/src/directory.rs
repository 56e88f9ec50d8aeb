//! Sends messages to actors at their current address, from the program and from its hosts.

mod calls;
mod many;
mod panics;
mod spawning;

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use libproc::__private::{Request, Tags};
use libproc::{Accepts, AskError, Local, Node, Pid, Upid, Wire};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::error::SpawnError;
use crate::fleet::Parent;
use crate::host::Host;
use crate::kinds::Kinds;
use crate::overseer::Overseer;
use crate::protocol::{HOST, Location, OVERSEER};

/// Delay before an actor that did not answer is asked again. It doubles up to [`AGAIN_MAX`].
const AGAIN: Duration = Duration::from_millis(10);
const AGAIN_MAX: Duration = Duration::from_secs(1);
/// Timeout of an attempt, unless the request has its own.
const ATTEMPT: Duration = Duration::from_secs(60 * 60);
/// Maximum number of times that a request is repeated because the actor has ended or was lost while handling it, or
/// dropped it. Fewer than the failures after which an actor is not restarted, since the request may be
/// the cause.
const DROPPED_MAX: u32 = 3;

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Spawns the actors of a program, and reaches them by any of their earlier addresses. An actor gets it from
/// [`cx.cluster()`](crate::ContextExt::cluster), and a [`Cluster`](crate::Cluster) dereferences to it. Cheap to clone.
#[derive(Clone)]
pub struct Directory {
    node: Node,
    source: Source,
    /// The actor whose children this handle spawns. `None`: it does not belong to an actor.
    parent: Option<Parent>,
    /// `None`: the handle belongs neither to `main` nor to a spawned actor, and cannot spawn.
    kinds: Option<Arc<Kinds>>,
    /// True if a panic is reported as [`SpawnError::Panicked`].
    explains_panics: bool,
}

/// The local process that resolves the addresses of actors.
#[derive(Clone)]
enum Source {
    Program(Local<Overseer>),
    Host(Local<Host>),
    Missing,
}

/// How the address for a first attempt is found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// From the redirections of this node.
    Cached,
    /// By asking the program, which waits while the actor is being restarted.
    Fresh,
}

/// A single attempt to send a request.
struct Attempt<R> {
    to: Upid,
    sent: Instant,
    answer: Boxed<Result<R, AskError>>,
}

impl Directory {
    pub(crate) fn of(node: &Node) -> Directory {
        let upid = |id| Upid::new(id, node.address()).ok();
        let program = upid(OVERSEER).and_then(|it| node.local::<Overseer>(&Pid::assume(it)));
        let host = || node.local::<Host>(&Pid::assume(upid(HOST)?));
        let source = program.map(Source::Program);
        let source = source.or_else(|| host().map(Source::Host));
        Directory {
            node: node.clone(),
            source: source.unwrap_or(Source::Missing),
            parent: None,
            kinds: None,
            explains_panics: false,
        }
    }

    /// Returns the current address of an actor: see [`Cluster::find`](crate::Cluster::find).
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor has ended.
    pub async fn find<P>(&self, pid: &Pid<P>) -> Result<Pid<P>, SpawnError> {
        let location = self.locate(pid.upid()).await?;
        Ok(Pid::assume(location.upid))
    }

    /// Sends a message to an actor, and returns when it was handled: see [`Cluster::tell`](crate::Cluster::tell).
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor has ended or the message may be lost.
    pub async fn tell<P, M>(&self, pid: &Pid<P>, message: M) -> Result<(), SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        // At an outdated address, it could be unknown whether the message was handled.
        let first = self.first_address(pid.upid(), Lookup::Fresh).await?;
        let (mut found, mut wait) = (Pid::<P>::assume(first), AGAIN);
        loop {
            match self.node.deliver(&found, message.clone()).await {
                Ok(()) => return Ok(()),
                Err(AskError::NoProcess | AskError::Refused) => {}
                Err(error) => return Err(self.failed(pid.upid(), &message, error)),
            }
            pause(&mut wait).await;
            found = self.find(pid).await?;
        }
    }

    /// Sends a request to an actor, and repeats it if the actor is lost: see [`Cluster::ask`](crate::Cluster::ask).
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if the actor has ended, or the request has failed.
    pub async fn ask<P, M>(&self, pid: &Pid<P>, message: M) -> Result<M::Result, SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        let questions = vec![(pid.upid().clone(), message)];
        let answers = self.ask_until::<P, M>(questions, None).await?;
        answers.into_iter().next().ok_or(SpawnError::Ending)
    }

    /// Like [`ask`](Directory::ask), with a timeout for all attempts together.
    ///
    /// # Errors
    /// As for [`ask`](Directory::ask), and [`AskError::Timeout`] in a [`SpawnError::Answer`].
    pub async fn ask_within<P, M>(
        &self,
        pid: &Pid<P>,
        message: M,
        within: Duration,
    ) -> Result<M::Result, SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        let questions = vec![(pid.upid().clone(), message)];
        let asked = self.ask_until::<P, M>(questions, Instant::now().checked_add(within));
        let late = |_| SpawnError::Answer(AskError::Timeout);
        let answers = timeout(within, asked).await.map_err(late)??;
        answers.into_iter().next().ok_or(SpawnError::Ending)
    }

    /// Sends all requests before waiting for the first answer: see [`ask`](Directory::ask). The answers are in the
    /// order of the requests.
    ///
    /// # Errors
    /// Returns a [`SpawnError`] if one of the requests has failed.
    pub async fn ask_all<'a, P, M>(
        &self,
        questions: impl IntoIterator<Item = (&'a Pid<P>, M)>,
    ) -> Result<Vec<M::Result>, SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        let mut owned = Vec::new();
        for (pid, message) in questions {
            owned.push((pid.upid().clone(), message));
        }
        self.ask_until::<P, M>(owned, None).await
    }

    async fn ask_until<P, M>(
        &self,
        questions: Vec<(Upid, M)>,
        deadline: Option<Instant>,
    ) -> Result<Vec<M::Result>, SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        let count = questions.len();
        let mut answers: Vec<Option<M::Result>> = (0..count).map(|_| None).collect();
        let mut open = Vec::with_capacity(count);
        for (index, (upid, _)) in questions.iter().enumerate() {
            open.push((index, self.first_address(upid, Lookup::Cached)));
        }
        let (mut wait, mut dropped) = (AGAIN, vec![0; count]);
        loop {
            let mut attempts = Vec::with_capacity(open.len());
            for (index, address) in std::mem::take(&mut open) {
                let to = address.await?;
                let message = questions[index].1.clone();
                attempts.push((index, self.attempt::<P, M>(to, message, deadline)));
            }
            for (index, Attempt { to, sent, answer }) in attempts {
                match answer.await {
                    Ok(answer) => answers[index] = Some(answer),
                    Err(AskError::Unreachable)
                        if has_ended(&AskError::Lost, &mut dropped[index]) =>
                    {
                        open.push((index, self.successor(to, sent)));
                    }
                    Err(AskError::Unreachable) => return Err(SpawnError::Answer(AskError::Lost)),
                    Err(error) if has_ended(&error, &mut dropped[index]) => {
                        open.push((index, self.address(to)));
                    }
                    Err(error) => {
                        let error = self.failed(&to, &questions[index].1, error);
                        return Err(self.explained(error, &to, sent).await);
                    }
                }
            }
            if open.is_empty() {
                return Ok(answers.into_iter().flatten().collect());
            }
            // The notification that the actor has ended may still be on its way. A lost host can
            // take thousands of actors with it, so wait once for all of them.
            pause(&mut wait).await;
        }
    }

    fn attempt<P, M>(&self, to: Upid, message: M, deadline: Option<Instant>) -> Attempt<M::Result>
    where
        P: Accepts<M> + 'static,
        M: Wire,
    {
        let (pid, sent) = (Pid::<P>::assume(to.clone()), Instant::now());
        let request = Request {
            from: None,
            within: deadline.map_or(ATTEMPT, |deadline| deadline - sent),
            tags: Tags::NONE,
            body: None,
        };
        // Unlike `ask`, this counts as a wait of the calling handler, so that deadlocks are detected.
        let answer = Box::pin(self.node.request(&pid, message, request));
        Attempt { to, sent, answer }
    }

    /// Returns where an actor runs, once it does. The lookup begins with the call.
    fn locate(&self, upid: &Upid) -> Boxed<Result<Location, SpawnError>> {
        let (upid, (found, location)) = (upid.clone(), oneshot::channel());
        match &self.source {
            Source::Program(overseer) => overseer.run(move |it, _| it.find_at(&upid, found)),
            Source::Host(host) => host.run(move |host, ctx| host.find(upid, found, ctx)),
            Source::Missing => drop(found.send(Err(SpawnError::NoProgram))),
        }
        Box::pin(async { location.await.map_err(|_| SpawnError::Ending)? })
    }

    /// Returns the address for a first attempt. Addresses of processes outside the program are not changed.
    fn first_address(&self, upid: &Upid, lookup: Lookup) -> Boxed<Result<Upid, SpawnError>> {
        if lookup == Lookup::Cached {
            let successor = self.node.daemon().successor_of(upid);
            return Box::pin(ready(Ok(successor.unwrap_or_else(|| upid.clone()))));
        }
        let (location, upid) = (self.locate(upid), upid.clone());
        Box::pin(async {
            match location.await {
                Ok(location) => Ok(location.upid),
                Err(SpawnError::NoSuchActor(_) | SpawnError::NoProgram) => Ok(upid),
                Err(error) => Err(error),
            }
        })
    }

    /// Returns the address of an actor at the time at which the result is awaited.
    fn address(&self, upid: Upid) -> Boxed<Result<Upid, SpawnError>> {
        let this = self.clone();
        Box::pin(async move { Ok(this.locate(&upid).await?.upid) })
    }

    /// Returns the address of the actor that replaces the one to which a request was `sent` before the connection
    /// broke. Until then, the request may still be at work. Fails if the program does not lose the actor too.
    fn successor(&self, used: Upid, sent: Instant) -> Boxed<Result<Upid, SpawnError>> {
        let (this, broken, mut wait) = (self.clone(), Instant::now(), AGAIN);
        Box::pin(async move {
            loop {
                let (since_sent, since_broken) = (sent.elapsed(), broken.elapsed());
                let location = this.locate(&used).await?;
                if location.upid != used || location.age < since_sent {
                    return Ok(location.upid);
                }
                if since_broken > location.certainty {
                    return Err(SpawnError::Answer(AskError::Unreachable));
                }
                pause(&mut wait).await;
            }
        })
    }

    /// Returns the error of a message. If it made the actor panic, this does not count as a failure of
    /// the actor, which would otherwise end for everybody after some of them.
    fn failed(&self, upid: &Upid, message: &impl Wire, error: AskError) -> SpawnError {
        if error == AskError::Panicked {
            self.node.keep_panicked(upid, message);
            let upid = upid.clone();
            match &self.source {
                Source::Program(overseer) => overseer.run(move |it, _| it.excuse(&upid)),
                Source::Host(host) => host.run(move |host, ctx| host.excuse(upid, ctx)),
                Source::Missing => {}
            }
        }
        SpawnError::Answer(error)
    }
}

async fn pause(wait: &mut Duration) {
    sleep(*wait).await;
    *wait = (2 * *wait).min(AGAIN_MAX);
}

/// Returns true if an attempt is certainly not at work, and should be repeated. Counts in `dropped` how often the actor
/// lost the request.
fn has_ended(error: &AskError, dropped: &mut u32) -> bool {
    match error {
        AskError::Lost => {
            *dropped += 1;
            *dropped <= DROPPED_MAX
        }
        // The actor does not exist yet or any more, or has no room for the request.
        AskError::NoProcess | AskError::Refused | AskError::Busy => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempt_that_may_be_at_work_is_not_repeated() {
        for error in [AskError::Timeout, AskError::Unreachable] {
            assert!(!has_ended(&error, &mut 0));
        }
        let mut dropped = 0;
        let repeats = (0..9).take_while(|_| has_ended(&AskError::Lost, &mut dropped));
        assert_eq!(repeats.count(), 3);
    }
}
