//! Queries of operators and schedulers about the cluster.
//!
//! In a large cluster, another thread reads a snapshot for them: the master has to answer agents and frameworks
//! meanwhile.

use api::authority::Requester;
use libproc::Soon;
use libproc::prelude::*;

use crate::operators::snapshot::ClientSnapshot;
use crate::process::MasterProcess;

/// Maximum number of records in a cluster that the master reads itself. This takes a few milliseconds.
const RECORDS_MAX: usize = 10_000;

/// Returns up to `limit` records, sorted by id. `after`: the last record of the previous page.
pub(crate) fn page<T, K: Ord>(
    mut all: Vec<T>,
    id: impl Fn(&T) -> Option<&K>,
    after: Option<&K>,
    limit: usize,
) -> Vec<T> {
    all.retain(|record| id(record) > after);
    all.sort_unstable_by(|a, b| id(a).cmp(&id(b)));
    all.truncate(limit);
    all
}

impl MasterProcess {
    /// Answers the sender of a message from the present state of the cluster.
    pub(crate) fn query<T: Send + 'static>(
        &mut self,
        ctx: &mut Context<Self>,
        read: impl FnOnce(ClientSnapshot) -> T + Send + 'static,
    ) -> Soon<T> {
        let viewer = self.requester(ctx);
        if self.cluster.size() <= RECORDS_MAX {
            return Soon::Now(read(self.snapshot_for(viewer)));
        }
        let (answer, later) = Later::new();
        self.read(viewer, read, move |result| answer.send(result), ctx);
        Soon::Later(later)
    }

    /// Reads the present state of the cluster for a client, and calls `then` with the result.
    pub(crate) fn read<T: Send + 'static>(
        &mut self,
        viewer: Requester,
        read: impl FnOnce(ClientSnapshot) -> T + Send + 'static,
        then: impl FnOnce(T) + Send + 'static,
        ctx: &mut Context<Self>,
    ) {
        let snapshot = self.snapshot_for(viewer);
        if self.cluster.size() <= RECORDS_MAX {
            return then(read(snapshot));
        }
        let reading = libproc::blocking(move || read(snapshot));
        ctx.defer(reading, |_, result, _| then(result));
    }
}
