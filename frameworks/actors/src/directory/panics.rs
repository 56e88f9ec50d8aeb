//! Asks the host of an actor for the text and place of a panic, which the failed request does not report.

use std::future::ready;
use std::time::Duration;

use libproc::{AskError, Node, Pid, Upid};
use tokio::time::{Instant, timeout};

use super::{AGAIN, Boxed, Directory, pause};
use crate::error::SpawnError;
use crate::panics::Panic;
use crate::protocol::{HOST, Hosting, LastPanic};

/// Maximum time for which a caller waits for the details of a panic.
const DETAILS: Duration = Duration::from_secs(5);

impl Directory {
    /// Returns a handle whose requests report a panic as [`SpawnError::Panicked`].
    pub(crate) fn explaining(&self) -> Directory {
        Directory { explains_panics: true, ..self.clone() }
    }

    /// Adds the details to the error of a request that was `sent` to an actor, if it is a panic.
    pub(crate) fn explained(
        &self,
        error: SpawnError,
        actor: &Upid,
        sent: Instant,
    ) -> Boxed<SpawnError> {
        if !self.explains_panics || error != SpawnError::Answer(AskError::Panicked) {
            return Box::pin(ready(error));
        }
        let found = timeout(DETAILS, panic_since(self.node.clone(), actor.clone(), sent));
        let restarted = timeout(DETAILS, self.successor(actor.clone(), sent));
        Box::pin(async move {
            let panic = found.await.ok().flatten();
            // Until the restart, a message that the caller sends with its node or context would be lost.
            let _ = restarted.await;
            panic.map_or(error, SpawnError::Panicked)
        })
    }
}

/// Waits until the host has registered a panic of the actor. `None`: the host does not answer.
async fn panic_since(node: Node, actor: Upid, since: Instant) -> Option<Panic> {
    let (host, mut wait) = (Pid::<Hosting>::assume(Upid::new(HOST, actor.address()).ok()?), AGAIN);
    loop {
        match node.ask(&host, LastPanic { actor: actor.id().to_owned() }).await.ok()? {
            Some((panic, age)) if age <= since.elapsed() => return Some(panic),
            _ => pause(&mut wait).await,
        }
    }
}
