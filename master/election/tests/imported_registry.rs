//! A cluster with a single master is extended to three masters.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::Arc;

use election::{Contest as _, Ensemble, HostPort, ImportedRegistry, Standing};
use futures_util::future::{FutureExt as _, select_all};
use libproc::Node;
use replog::store::MemoryDisk;
use state::{FileStorage, State};
use types::MasterInfo;

const WHAT: &str = "weights";

fn place_of(node: &Node) -> HostPort {
    HostPort { host: node.address().ip().to_string(), port: node.address().port() }
}

#[test]
fn new_masters_import_previous_registry() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("registry");
    let ended = libproc::run_alone(async {
        let before = State::new(FileStorage::open(&file).unwrap());
        let variable = before.fetch::<u32>(WHAT).await.unwrap();
        before.store(variable.mutate(7)).await.unwrap().unwrap();
        drop(before);

        let mut nodes = Vec::new();
        for _ in 0..3 {
            nodes.push(Node::bind("127.0.0.1:0").await?);
        }
        let masters = nodes.iter().map(|node| (place_of(node), node.address()));
        let masters: Vec<_> = masters.collect();
        let (mut states, mut standing) = (Vec::new(), Vec::new());
        for (index, node) in nodes.iter().enumerate() {
            let ensemble = Ensemble::new(&masters, &masters[index].0).unwrap();
            let disk = replog::Place::Disk(Arc::new(MemoryDisk::new()));
            let imported = match index {
                1 => ImportedRegistry::find(&file).unwrap(),
                _ => None,
            };
            let opened = Ensemble::open(node, ensemble.options(disk), imported).await;
            let (contest, state) = opened.unwrap();
            let info = MasterInfo {
                id: index.to_string(),
                hostname: masters[index].0.host.clone(),
                address: node.address().to_string(),
                version: "1".to_owned(),
                takes_requests: false,
            };
            let mut candidacy = contest.join(node, &info).await.unwrap();
            states.push(state);
            standing.push(async move { (candidacy.decided().await, candidacy) }.boxed_local());
        }
        let ((decided, _candidacy), leads, _others) = select_all(standing).await;
        assert_eq!(decided, Standing::Leading);
        let variable = states[leads].fetch::<u32>(WHAT).await.unwrap();
        assert_eq!(variable.value(), Some(&7));
        for node in nodes {
            node.shutdown().await;
        }
        Ok(())
    });
    ended.unwrap();
    // The imported registry is kept, and never imported again.
    assert!(!file.exists() && directory.path().join("registry.moved").exists());
}
