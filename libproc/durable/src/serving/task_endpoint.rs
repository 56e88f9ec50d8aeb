//! Answers the launcher of the cluster, and notices why no task can start.

use std::time::Duration;

use entities::__private::TaskChanges;
use program_health::HostFacts;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::methods::client::Client;
use crate::methods::failure::Result;
use crate::methods::tasks::Choose;
use crate::methods::tasks::exchange::{Orders, Report, poll};
use crate::serving::file_relay::Relay;

/// Time without a report after which the launcher counts as absent.
const ABSENT: Duration = Duration::from_secs(60);
/// Time for which an error of the scheduler is reported, and its maximum length in characters.
const RECENT: Duration = Duration::from_secs(30);
const ERROR_MAX: usize = 300;

/// The endpoint of a deployed host for the [exchange](crate::methods::tasks::exchange).
pub(crate) struct Endpoint {
    changes: TaskChanges,
    /// Time of the last report, or of the start of the host.
    asked: watch::Sender<Instant>,
    /// Time of the last answer, if tasks then waited for a newer launcher. `None`: no task did.
    outdated: watch::Sender<Option<Instant>>,
    pub(crate) files: Relay,
}

impl Endpoint {
    pub(crate) fn new(client: &Client) -> Endpoint {
        let files = Relay::default();
        client.set_file_source(files.source());
        Endpoint {
            changes: client.store().task_changes(),
            asked: watch::Sender::new(Instant::now()),
            outdated: watch::Sender::default(),
            files,
        }
    }

    pub(crate) async fn answer(&self, client: &Client, report: Report) -> Result<Orders> {
        self.asked.send_replace(Instant::now());
        let orders = poll(client, self.changes.changed.clone(), report).await?;
        self.outdated.send_replace(orders.needs_upgrade.then(Instant::now));
        Ok(orders)
    }

    pub(crate) fn add_facts(&self, client: &Client, facts: &mut HostFacts) {
        facts.lacks_launcher = self.asked.borrow().elapsed() >= ABSENT;
        facts.has_outdated_launcher =
            self.outdated.borrow().is_some_and(|time| time.elapsed() < RECENT);
        let failed = client.shared().optional::<Choose>().and_then(|it| it.failed.lock().clone());
        let recent = failed.filter(|(_, time)| time.elapsed() < RECENT);
        facts.scheduler_error =
            recent.map(|(text, _)| text.replace('\n', " ").chars().take(ERROR_MAX).collect());
    }
}
