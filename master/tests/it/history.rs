//! Tests the history of the cluster.

use std::time::Duration;

use ::master::Options;
use api::audit::{Action, Entry, Identity};
use api::master::{GetChanges, HistoryEntry, KillTask, ReportChanges};
use state::{MemoryStorage, State};

use crate::world::*;

async fn all_changes(world: &World) -> Vec<HistoryEntry> {
    let asked = world.node.ask(&world.master, GetChanges { after: 0 });
    asked.await.unwrap()
}

/// Returns the changes, without machines that have come or gone.
async fn changes(world: &World) -> Vec<HistoryEntry> {
    let mut changes = all_changes(world).await;
    changes.retain(|change| !change.entry.action.starts_with("agent_"));
    changes
}

fn reported(action: &'static str) -> ReportChanges {
    let by = Identity { name: Some("alice".to_owned()), ..Identity::default() };
    let action = Action::change(action, "/web");
    ReportChanges { changes: vec![Entry::new(by, "services", action, Ok(()))] }
}

#[test]
fn next_master_knows_the_changes_of_all_programs() {
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        let life = |seed| Options { seed: Some(seed), ..options() };
        world.master_from(&state, life(10)).await;
        let running = Running::new(&world).await;
        let kill = KillTask { task_id: "t".parse().unwrap(), framework_id: None };
        world.node.ask(&world.master, kill).await.unwrap().unwrap();
        // Neither an agent nor a scheduler.
        let foreign = world.node.ask(&world.master, reported("forged"));
        assert!(foreign.await.is_err());
        let report = reported("prune_images");
        running.agent.ask(&world.master, report.clone()).await;
        running.agent.ask(&world.master, report).await; // as if the first answer was lost
        let report = reported("scale_app");
        running.scheduler.ask(&world.master, report).await;
        let before = changes(&world).await;
        let described = before
            .iter()
            .map(|HistoryEntry { entry, .. }| (&*entry.program, &*entry.action, &*entry.on));
        assert_eq!(
            described.collect::<Vec<_>>(),
            [
                ("master", "kill_task", "t"),
                ("agent host", "prune_images", "/web"),
                ("services", "scale_app", "/web"),
            ]
        );
        tokio::time::sleep(Duration::from_secs(3)).await;
        let all = all_changes(&world).await;
        let joined = all.iter().find(|it| it.entry.action == "agent_joined");
        let joined = joined.and_then(|change| change.entry.label.as_deref());
        assert_eq!((joined, all.len()), (Some("host"), before.len() + 1));
        world.master_from(&state, life(11)).await;
        assert_eq!(all_changes(&world).await, all);
        let last = all.last().unwrap().number;
        let later = world.node.ask(&world.master, GetChanges { after: last });
        assert_eq!(later.await, Ok(Vec::new()));
    });
}
