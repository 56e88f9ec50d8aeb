//! Runs a program without a cluster. Its overseer and one host share a node, so actors restart as on a cluster.

#[cfg(test)]
mod blocking_tests;
#[cfg(test)]
mod tests;

use durable::hosting::{HostOptions, OwnEntities, host_beside_main, private_node};
use libproc::{Local, Node};
use tokio::sync::oneshot;

use super::Program;
use crate::builds::BuildCheck;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::fleet::{Fleet, Limits};
use crate::host::Host;
use crate::kinds::Kinds;
use crate::orphans::Guarded;
use crate::overseer::Overseer;
use crate::protocol::OVERSEER;

impl Program {
    /// Runs actors and entities in this process until `main` returns. Only entities use `options`.
    pub(super) async fn run_in_process(
        self,
        options: HostOptions,
        main: impl AsyncFnOnce(Cluster) -> Result,
    ) -> Result {
        self.inputs.check()?;
        let _guarded = Guarded::begin();
        let Program { app, mut kinds, limits, call_queue, .. } = self;
        let main = async move |(cluster, host): (Cluster, Local<Host>)| {
            cluster.calls.set_limit(call_queue);
            let result = main(cluster.clone()).await;
            let result = result.and(cluster.finish(true).await);
            let _ = host.with(Host::abandon_remaining).await; // only fails if `main` has shut down the node
            result
        };
        let workers = std::thread::available_parallelism().map_or(1, usize::from);
        let builder = Node::builder().workers(1 + workers).reserve_worker();
        let notice = format!(
            "{} runs in this process, and ignores resources: set TEPUI_MASTER to use a cluster",
            app.name()
        );
        if kinds.entities.is_empty() {
            let node = private_node(builder).await?;
            eprintln!("{notice}");
            let result = main(begin(&node, kinds, limits, workers).await?).await;
            node.shutdown().await;
            return result;
        }
        let app = app.with_kinds(kinds.entities.clone());
        let main = async move |own: OwnEntities| {
            let OwnEntities { node, client, http, place } = own;
            eprintln!("{notice}. It serves http://{http}, with its data in {place}");
            kinds.client = client.into();
            main(begin(&node, kinds, limits, workers).await?).await
        };
        Box::pin(host_beside_main(app, (builder, workers), options, main)).await
    }
}

/// Starts the overseer and the host on a node that has `workers` threads besides its reserved one.
async fn begin(
    node: &Node,
    kinds: Kinds,
    limits: Limits,
    workers: usize,
) -> Result<(Cluster, Local<Host>)> {
    kinds.offer(node);
    let ((fleet, host), (ready, overseer)) = (Fleet::in_process(limits), oneshot::channel());
    let process = Overseer::new(fleet, None, BuildCheck::default(), None, ready);
    let pid = node.spawn_pinned(OVERSEER, 0, || process)?;
    let overseer = overseer.await?;
    // This host loses its overseer only when the node shuts down, which also ends its actors.
    let quit = Box::new(|_: &str, _| {});
    let host = Host::new(host, pid, None, quit).spawn(node, kinds.clone(), workers)?;
    Ok((Cluster::new(node.clone(), overseer, kinds), host))
}
