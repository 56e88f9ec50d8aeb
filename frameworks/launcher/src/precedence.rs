//! Withdraws the requests of a launcher while a host or a replica of its program waits for room that no predecessor has
//! left, as in an upgrade or after the loss of a machine. In a full cluster, further tasks would otherwise take the
//! room of each task that ends.

use std::time::Duration;

use actors::deployment::group;
use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use sdk::Remote;
use services::path::PathId;
use services::scheduler::ServiceScheduler;
use tokio::time::{Instant, sleep};

use crate::framework::Launcher;

/// Time for which a missing instance precedes tasks in any case. The master only names the tasks in its way once no
/// others would take their room.
const UNCONDITIONAL: Duration = Duration::from_secs(5);
/// Pause between two checks.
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
pub(crate) async fn give_way_to_hosts(
    program: &str,
    scheduler: &Remote<ServiceScheduler>,
    launcher: &Remote<Launcher>,
) -> Option<()> {
    let group: PathId = group(program).ok()?.parse().ok()?;
    let (mut missing_since, mut was_blocked) = (None, false);
    loop {
        sleep(INTERVAL).await;
        let group = group.clone();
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
        was_blocked = is_blocked(scheduler, missing).await.unwrap_or(was_blocked);
        let gives_way =
            missing_since.is_some_and(|since| was_blocked || since.elapsed() < UNCONDITIONAL);
        launcher.ask(move |launcher, _| launcher.gives_way = gives_way).await?;
    }
}
