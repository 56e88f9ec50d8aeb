//! Sends one message to many actors. The first attempt crosses the network once per host. Further ones are made for
//! each actor alone, while the others work, because they may wait for it.

use std::sync::{Mutex, PoisonError};

use futures_util::TryStreamExt as _;
use futures_util::stream::FuturesUnordered;
use libproc::{Accepts, AskError, Pid, Wire};
use tokio::time::Instant;

use super::{AGAIN, Directory, Lookup, has_ended, pause};
use crate::error::SpawnError;

impl Directory {
    /// Like [`ask`](Directory::ask) for each actor. Returns the answers in their order.
    pub(crate) async fn ask_many<P, M>(
        &self,
        pids: &[Pid<P>],
        message: M,
    ) -> Result<Vec<M::Result>, SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        let pids = self.first_addresses(pids, Lookup::Cached).await?;
        let (sent, answers) = (Instant::now(), self.node.ask_many(&pids, &message));
        // The lock makes this future `Send` for a message that is not `Sync`.
        let message = &Mutex::new(message);
        let mut asks = Vec::with_capacity(pids.len());
        for (pid, answer) in pids.iter().zip(answers) {
            asks.push(async move {
                match answer.await {
                    Ok(answer) => return Ok(answer),
                    Err(AskError::Unreachable) => {
                        self.successor(pid.upid().clone(), sent).await?;
                    }
                    Err(error) if has_ended(&error, &mut 0) => pause(&mut { AGAIN }).await,
                    Err(error) => {
                        let error = self.failed(pid.upid(), &copy(message), error);
                        return Err(self.explained(error, pid.upid(), sent).await);
                    }
                }
                self.ask(pid, copy(message)).await
            });
        }
        all_or_first_error(asks).await
    }

    /// Like [`tell`](Directory::tell) for each actor, but waits while there is no room for the message.
    pub(crate) async fn tell_many<P, M>(
        &self,
        pids: &[Pid<P>],
        message: M,
    ) -> Result<(), SpawnError>
    where
        P: Accepts<M> + 'static,
        M: Wire + Clone,
    {
        // At an outdated address, it could be unknown whether the message was handled.
        let pids = self.first_addresses(pids, Lookup::Fresh).await?;
        let (receipts, message) = (self.node.deliver_many(&pids, &message), &message);
        let mut tells = Vec::with_capacity(pids.len());
        for (pid, receipt) in pids.iter().zip(receipts) {
            tells.push(async move {
                match receipt.await {
                    Ok(()) => return Ok(()),
                    Err(AskError::NoProcess | AskError::Refused | AskError::Busy) => {}
                    Err(error) => return Err(self.failed(pid.upid(), message, error)),
                }
                let mut wait = AGAIN;
                loop {
                    pause(&mut wait).await;
                    match self.tell(pid, message.clone()).await {
                        Err(SpawnError::Answer(AskError::Busy)) => {}
                        outcome => return outcome,
                    }
                }
            });
        }
        all_or_first_error(tells).await.map(drop)
    }

    /// Returns the addresses for the first attempt, once all actors run.
    async fn first_addresses<P>(
        &self,
        pids: &[Pid<P>],
        lookup: Lookup,
    ) -> Result<Vec<Pid<P>>, SpawnError> {
        let mut lookups = Vec::with_capacity(pids.len());
        for pid in pids {
            lookups.push(self.first_address(pid.upid(), lookup));
        }
        let upids = all_or_first_error(lookups).await?;
        Ok(upids.into_iter().map(Pid::assume).collect())
    }
}

fn copy<M: Clone>(message: &Mutex<M>) -> M {
    message.lock().unwrap_or_else(PoisonError::into_inner).clone()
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
