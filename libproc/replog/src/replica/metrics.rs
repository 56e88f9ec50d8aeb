//! Metrics of a replica.

use libproc::metrics::Timer;
use libproc::prelude::*;
use paxos::Config;

use super::{ReplicaProcess, is_ready};

/// Name, help text and value of a gauge.
type Gauge = (&'static str, &'static str, fn(&ReplicaProcess) -> f64);

/// `log/recovered` and `log/ensemble_size` have the names and meaning of Mesos.
const GAUGES: [Gauge; 7] = [
    ("log/recovered", "1 if the replica votes, else 0", |replica| {
        f64::from(u8::from(is_ready(replica.core.status())))
    }),
    ("log/ensemble_size", "Number of voting replicas", |replica| {
        let members = replica.core.config().map(Config::members);
        members.map_or(0, <[_]>::len) as f64
    }),
    ("log/leading", "1 if the replica is the leader, else 0", |replica| {
        f64::from(u8::from(replica.leadership().leading.is_some()))
    }),
    (
        "log/leader_known",
        "1 if the replica leads, or receives messages of the leader, else 0",
        |replica| f64::from(u8::from(replica.core.leader().is_some())),
    ),
    ("log/begin", "First position that was not truncated", |replica| replica.core.begin().0 as f64),
    ("log/chosen", "Last position up to which all entries are chosen", |replica| {
        replica.core.commit().0 as f64
    }),
    ("log/disk_full", "1 if appends are rejected because the disk is full, else 0", |replica| {
        f64::from(u8::from(replica.pending.is_full()))
    }),
];

/// Registers the gauges, and returns the timer for writes.
pub(super) fn register(ctx: &mut Context<ReplicaProcess>) -> Timer {
    let (metrics, replica) = (ctx.metrics(), ctx.local());
    for (name, help, read) in GAUGES {
        // Another log on this node uses the same names. Only the first one is shown.
        if let Err(error) = metrics.pull_gauge_of(&replica, name, help, read) {
            tracing::debug!(%error, name, "metric is not registered");
        }
    }
    let help = "Time to write changes to disk. Changes of the cluster wait for it on most masters";
    metrics.timer("log/write", help).unwrap_or_default()
}
