//! Passes offers to a launcher, unless a host or a replica of its program needs the room. In a full cluster, tasks
//! would otherwise take the room of each crashed host, until the program is down.
//!
//! The scheduler of services is asked after each offer has arrived. It then knows of a crash that has freed this room.

use std::time::Duration;

use actors::deployment::group;
use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use sdk::Remote;
use services::path::PathId;
use services::scheduler::ServiceScheduler;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout};
use types::Offer;

use crate::framework::Launcher;

/// Time for which a missing instance precedes tasks in any case. The master does not know of it during the delay after
/// its crash.
const UNCONDITIONAL: Duration = Duration::from_secs(5);
/// Maximum time between two checks, and minimum time between two requests to the master.
const INTERVAL: Duration = Duration::from_millis(500);

/// Returns true if tasks of the program are in the way of an instance. `None`: the master does not answer.
async fn is_blocked(
    scheduler: &Remote<ServiceScheduler>,
    queries: Vec<ExplainQuery>,
) -> Option<bool> {
    for query in queries {
        let explained = scheduler.master().ask(Explain { query }, INTERVAL).await.ok()?.ok()?;
        if explained.iter().any(Explanation::waits_for_own_tasks) {
            return Some(true);
        }
    }
    Some(false)
}

/// Runs until the launcher or the scheduler ends.
pub(crate) async fn admit(
    program: &str,
    scheduler: &Remote<ServiceScheduler>,
    launcher: &Remote<Launcher>,
    mut arrivals: UnboundedReceiver<Offer>,
) -> Option<()> {
    let group: PathId = group(program).ok()?.parse().ok()?;
    let (mut missing_since, mut was_blocked, mut asked) = (None, false, Instant::now());
    loop {
        let (mut offers, group) = (Vec::new(), group.clone());
        let _ = timeout(INTERVAL, arrivals.recv_many(&mut offers, usize::MAX)).await;
        let missing = scheduler.ask(move |scheduler, calls| {
            let apps = scheduler.services_in(&group).filter(|service| service.missing > 0);
            Vec::from_iter(apps.map(|service| ExplainQuery {
                name: Some(format!("app {}", service.path)),
                framework_id: calls.framework_id(),
                task_id: None,
            }))
        });
        let missing = missing.await?;
        missing_since = missing_since.or(Some(Instant::now())).filter(|_| !missing.is_empty());
        if asked.elapsed() >= INTERVAL {
            was_blocked = is_blocked(scheduler, missing).await.unwrap_or(was_blocked);
            asked = Instant::now();
        }
        let gives_way =
            missing_since.is_some_and(|since| was_blocked || since.elapsed() < UNCONDITIONAL);
        launcher.ask(move |launcher, calls| launcher.admit(offers, gives_way, calls)).await?;
    }
}
