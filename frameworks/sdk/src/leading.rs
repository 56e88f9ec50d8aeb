//! Election among several schedulers of a framework.
//!
//! It works like the election of masters. The leader subscribes, so that two schedulers do not take the
//! subscription from each other. The [state](crate::Options::kept_in) itself prevents a former leader from storing
//! anything.

use std::pin::Pin;
use std::time::Duration;

use election::{Candidacy, Contest, Standing};
use libproc::prelude::*;
use libproc::{AskError, env};
use rand::Rng as _;
use types::{FrameworkInfo, MasterInfo};

use crate::error::{Error, Result};

/// Time limit for withdrawing from an election, which cannot succeed while no master leads.
/// It covers a failover of the masters, because the leading one often stops together with this scheduler.
const RESIGN: Duration = Duration::from_secs(5);
/// Time for which a method of the framework may run before the scheduler gives up its leadership.
pub(crate) const HANG: Duration = Duration::from_secs(180);

/// Takes part in elections until this scheduler leads.
///
/// # Errors
/// The election cannot be reached.
pub(crate) async fn lead(
    contest: &dyn Contest,
    node: &Node,
    info: &FrameworkInfo,
) -> Result<Candidacy> {
    let address = node.address();
    let info = MasterInfo {
        id: format!("{}-{:016x}", info.name, env::rng().random::<u64>()),
        hostname: address.ip().to_string(),
        address: address.to_string(),
        version: api::VERSION.to_owned(),
        takes_requests: false,
    };
    loop {
        let address = &info.address;
        tracing::info!(framework = info.id, %address, "candidate in the election");
        let mut candidacy = contest.join(node, &info).await.map_err(Error::Election)?;
        match candidacy.decided().await {
            Standing::Leading => {
                tracing::info!(framework = info.id, "elected");
                return Ok(candidacy);
            }
            // It has not led yet, so it just tries again.
            Standing::Waiting | Standing::Lost => {}
        }
    }
}

/// Waits until the leadership is lost. Never returns without an election.
pub(crate) async fn lost(candidacy: Option<&mut Candidacy>) {
    match candidacy {
        Some(candidacy) => candidacy.lost().await,
        None => std::future::pending().await,
    }
}

/// Withdraws, so that another scheduler can lead at once.
pub(crate) async fn resign(candidacy: Option<Candidacy>) {
    if let Some(mut candidacy) = candidacy {
        // Others notice a missing scheduler anyway.
        drop(tokio::time::timeout(RESIGN, candidacy.take_resign()).await);
    }
}

/// A process that shares the thread of the framework, and so answers only between its methods.
struct Pulse;

process! {
    protocol Pulsing for Pulse {
        fn Beat(&mut self) {}
    }
}

/// Returns a future that ends when the thread of the framework has been blocked for `limit`.
pub(crate) fn hang(node: &Node, limit: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    let (node, pulse) = (node.clone(), node.spawn_anonymous(Pulse));
    Box::pin(async move {
        while node.ask_within(&pulse, Beat {}, limit).await != Err(AskError::Timeout) {
            tokio::time::sleep(limit / 10).await;
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    struct Stuck(mpsc::Receiver<()>);

    process! {
        protocol Sticking for Stuck {
            fn Stick(&mut self) {
                self.0.recv().unwrap_err();
            }
        }
    }

    #[test]
    fn blocked_framework_is_noticed_from_another_thread() {
        let ran = libproc::run(async {
            let node = Node::builder().workers(2).reserve_worker().bind("127.0.0.1:0").await?;
            let (release, released) = mpsc::channel();
            node.tell(&node.spawn_anonymous(Stuck(released)), Stick {});
            let noticed = hang(&node, Duration::from_millis(50));
            assert!(tokio::time::timeout(Duration::from_secs(60), noticed).await.is_ok());
            drop(release);
            Ok(())
        });
        ran.unwrap();
    }
}
