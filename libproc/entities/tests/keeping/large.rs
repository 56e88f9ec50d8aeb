//! Entities whose data exceeds the maximum size of a message, on a node without a replica.

use std::time::Duration;

use entities::{Changed, Entity, EntityError, Store, entity};
use libproc::{AskError, Node};
use serde::{Deserialize, Serialize};

/// More than the 16 MiB that a message can have.
const LARGE: usize = 17 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Document {
    parts: Vec<String>,
}

impl Entity for Document {
    const KIND: &'static str = "document";
    type Protocol = Documents;
    type Event = String;
    fn apply(&mut self, part: String) {
        self.parts.push(part);
    }
}

entity! {
    protocol Documents for Document with scope {
        /// Adds a part of this length. Returns the number of parts.
        fn Add(&mut self, length: usize) -> usize {
            scope.keep(self, "x".repeat(length));
            self.parts.len()
        }
        fn Length(&mut self) -> usize { self.parts.iter().map(String::len).sum() }
        fn Read(&mut self) -> Vec<String> { self.parts.clone() }
        fn Stop(&mut self) { scope.stop() }
    }
}

#[test]
fn one_event_can_be_larger_than_a_message() {
    let directory = tempfile::tempdir().unwrap();
    let ran = libproc::run(async {
        let (replica, node) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
        node.cluster([])?;
        replica.cluster([node.address()])?;
        let replicas = [replica.address()];
        let _store = Store::open(&replica, replicas, directory.path()).await?;
        let store = Store::open(&node, replicas, "/nowhere").await?;
        let documents = store.host::<Document>()?;
        let mut changes = store.changes::<Document>();
        // More than enough events for a snapshot.
        for parts in 1..=70 {
            let length = if parts == 2 { LARGE } else { 1 };
            assert_eq!(documents.ask("a", Add { length }).await?, parts);
        }
        documents.tell("a", Stop {}).await?;
        assert_eq!(documents.ask("a", Length {}).await?, LARGE + 69);
        let too_large = Err(EntityError::Ask(AskError::TooLarge));
        let other = entities::Entities::<Document>::of(&replica);
        replica.members_when(|members| members.len() == 2).await;
        assert_eq!(other.ask("a", Read {}).await, too_large);
        let within = Duration::from_secs(60);
        let changed = tokio::time::timeout(within, changes.next()).await?;
        let Changed { key, state } = changed.map_err(std::io::Error::other)?;
        assert_eq!((&*key, state.is_some()), ("a", true));
        node.shutdown().await;
        replica.shutdown().await;
        Ok(())
    });
    ran.unwrap();
}
