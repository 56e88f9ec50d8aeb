//! Withdraws the requests of a launcher while a host or a replica of its program waits for room that no predecessor has
//! left, as in an upgrade or after the loss of a machine. In a full cluster, further tasks would otherwise take the
//! room of each task that ends.

use std::time::Duration;

use actors::deployment::group;
use api::explain::{ExplainQuery, Explanation};
use api::kept_room::KEPT_MAX;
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

/// Decides for how long missing instances precede tasks. Times are counted from the first check that misses one.
#[derive(Default)]
struct Precedence {
    was_blocked: bool,
    /// The latest time at which a task that was in the way can free its room.
    freed: Duration,
}

impl Precedence {
    /// Adds a result of [`is_blocked`], and returns true if tasks must wait. A task that has ended is no longer in the
    /// way, but the master may still keep its room, so the instance has not had its chance yet.
    fn check(&mut self, is_blocked: Option<bool>, now: Duration) -> bool {
        self.was_blocked = is_blocked.unwrap_or(self.was_blocked);
        if self.was_blocked {
            self.freed = now + KEPT_MAX;
        }
        now < self.freed + UNCONDITIONAL
    }
}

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
    let mut waiting = None;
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
        let gives_way = if missing.is_empty() {
            waiting = None;
            false
        } else {
            let (since, precedence) =
                waiting.get_or_insert((Instant::now(), Precedence::default()));
            precedence.check(is_blocked(scheduler, missing).await, since.elapsed())
        };
        launcher.ask(move |launcher, _| launcher.gives_way = gives_way).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second in which tasks may start, if the master gives these answers.
    fn first_start(is_blocked: fn(u64) -> Option<bool>) -> Option<u64> {
        let mut precedence = Precedence::default();
        (0..1_000).find(|at| !precedence.check(is_blocked(*at), Duration::from_secs(*at)))
    }

    #[test]
    fn tasks_wait_until_the_room_of_an_ended_task_is_free() {
        assert_eq!(first_start(|_| Some(false)), Some(5));
        assert_eq!(first_start(|_| None), Some(5));
        assert_eq!(first_start(|at| Some(at <= 100)), Some(125));
        assert_eq!(first_start(|at| Some(at != 100)), None);
        assert_eq!(first_start(|at| (at == 0).then_some(true)), None);
    }
}
