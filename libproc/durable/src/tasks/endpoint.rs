//! Answers the launcher of the cluster, and notices its absence.

use std::time::Duration;

use entities::__private::TaskChanges;
use entities::Store;
use tokio::sync::watch;
use tokio::time::Instant;

use super::exchange::{Orders, Report, poll};
use crate::{Client, Result};

/// Time without a report after which the launcher counts as absent.
const ABSENT: Duration = Duration::from_secs(60);

/// The endpoint of a deployed host for the [exchange](super::exchange).
pub(crate) struct Endpoint {
    changes: TaskChanges,
    /// Time of the last report, or of the start of the host.
    asked: watch::Sender<Instant>,
}

impl Endpoint {
    pub(crate) fn new(store: &Store) -> Endpoint {
        Endpoint { changes: store.task_changes(), asked: watch::Sender::new(Instant::now()) }
    }

    pub(crate) async fn answer(&self, client: &Client, report: Report) -> Result<Orders> {
        self.asked.send_replace(Instant::now());
        poll(client, self.changes.changed.clone(), report).await
    }

    pub(crate) fn lacks_launcher(&self) -> bool {
        self.asked.borrow().elapsed() >= ABSENT
    }
}
