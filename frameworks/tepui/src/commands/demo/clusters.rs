//! Starts the clusters of a demo, and watches their processes while it runs.

use std::cell::Cell;
use std::pin::pin;

use anyhow::{Context as _, Result, anyhow};
use local::{Cluster, Reaper, START};
use os::lifeline::Signals;

use crate::{exit, output};

/// Receives the exits of child processes, and the signals that stop the demo.
pub(super) struct Supervisor {
    reaper: Reaper,
    signals: Signals,
}

impl Supervisor {
    /// Creates the supervisor. Called before any process is started.
    pub(super) fn new() -> Result<Supervisor> {
        let signals = Signals::take().context("could not handle signals")?;
        Ok(Supervisor { signals, reaper: Reaper::new(output::note)? })
    }

    /// Starts the clusters with their schedulers.
    pub(super) async fn start(&mut self, clusters: &mut [Cluster]) -> Result<()> {
        let start = async {
            for cluster in &mut *clusters {
                cluster.start(&drop).await?;
                cluster.start_schedulers()?;
                let served = tokio::time::timeout(START, cluster.schedulers_serve()).await;
                served.context("the schedulers did not start")??;
            }
            anyhow::Ok(())
        };
        let (pid, how) = tokio::select! {
            started = start => return started,
            died = self.reaper.next() => died,
            _ = self.signals.next() => return Err(interrupted()),
        };
        Err(match clusters.iter_mut().find_map(|cluster| cluster.died(pid, how)) {
            Some(died) => died.fatal(),
            None => anyhow!("process {pid} ended with {how}"),
        })
    }

    /// Runs `work`. Returns `None` if a signal arrives first. Fails if a process of the clusters exits, unless `work`
    /// has stored its id in `killed`.
    pub(super) async fn watch<T>(
        &mut self,
        clusters: &mut [Cluster],
        killed: &Cell<Option<i32>>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result.map(Some),
                (pid, how) = self.reaper.next() => {
                    let died = clusters.iter_mut().find_map(|cluster| cluster.died(pid, how));
                    if let Some(died) = died.filter(|_| killed.get() != Some(pid)) {
                        return Err(died.fatal());
                    }
                }
                _ = self.signals.next() => return Ok(None),
            }
        }
    }

    /// Stops the clusters, and returns the `outcome` of the demo. Its error precedes that of stopping, because it
    /// explains more.
    pub(super) async fn stop<T>(
        &mut self,
        clusters: Vec<Cluster>,
        outcome: Result<T>,
    ) -> Result<T> {
        let stopped = Cluster::stop_all(clusters, &mut self.reaper).await;
        outcome.and_then(|value| stopped.map(|()| value))
    }
}

/// Returns the error of a demo that a signal has stopped.
pub(super) fn interrupted() -> anyhow::Error {
    exit::error(exit::SIGNAL + 2, "stopped before the end")
}
