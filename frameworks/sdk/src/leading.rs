//! Election among several schedulers of a framework.
//!
//! It works like the election of masters. The leader subscribes, so that two schedulers do not take the
//! subscription from each other. The [state](crate::Options::kept_in) itself prevents a former leader from storing
//! anything.

use std::time::Duration;

use election::{Candidacy, Contest, Standing};
use libproc::{Node, env};
use rand::Rng as _;
use types::{FrameworkInfo, MasterInfo};

use crate::error::{Error, Result};

/// Time limit for withdrawing from an election, which cannot succeed while no master leads.
/// It covers a failover of the masters, because the leading one often stops together with this scheduler.
const RESIGN: Duration = Duration::from_secs(5);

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
