//! A framework inside the test, whose status updates the test waits for.

use std::collections::BTreeMap;

use sdk::prelude::*;
use test_rig::{Scratch, processes};
use tokio::sync::mpsc;

use super::PATIENCE;
use super::cluster::Cluster;
use super::retrying::{RUN, TASK};

/// Launches `left` tasks and forwards their status updates.
pub(crate) struct Watching {
    script: String,
    marker: String,
    left: usize,
    heard: mpsc::UnboundedSender<TaskUpdate>,
}

impl Framework for Watching {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.01).mem_mib(1);
        for offer in offers {
            let count = (offer.resources.count(&need) as usize).min(self.left);
            let task = |number: usize| {
                let id = format!("t{}-{}", self.left - number, self.marker);
                Task::command(&self.script, &need)
                    .id(TaskId::new(id.clone()).unwrap())
                    .env(RUN, &self.marker)
                    .env(TASK, id)
            };
            let tasks: Vec<_> = (0..count).map(task).collect();
            self.left -= count;
            calls.accept(&offer, tasks);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        let _ = self.heard.send(update);
    }
}

/// Starts the framework on the node of the test.
pub(crate) fn watch(
    place: &Scratch,
    cluster: &Cluster,
    script: String,
    tasks: usize,
) -> (sdk::Handle<Watching>, mpsc::UnboundedReceiver<TaskUpdate>) {
    let (heard, updates) = mpsc::unbounded_channel();
    let framework = Watching { script, marker: place.marker.clone(), left: tasks, heard };
    let info = FrameworkInfo {
        checkpoint: false, // the tasks end with the cluster
        ..FrameworkInfo::new("watching")
    };
    let handle = sdk::start(&cluster.node, cluster.master_pid(), framework, info).unwrap();
    (handle, updates)
}

/// Waits until `tasks` tasks have reached `state`. Panics if one reaches a state that is neither
/// this one nor in `passing`.
pub(crate) async fn await_all(
    updates: &mut mpsc::UnboundedReceiver<TaskUpdate>,
    tasks: usize,
    state: TaskState,
    passing: &[TaskState],
) -> BTreeMap<TaskId, TaskUpdate> {
    let mut there = BTreeMap::new();
    while there.len() < tasks {
        let update = tokio::time::timeout(PATIENCE, updates.recv()).await;
        let missing = || format!("only {} of {tasks} became {state}", there.len());
        let update = update.unwrap_or_else(|_| panic!("{}", missing())).unwrap();
        if update.state == state {
            there.insert(update.task_id.clone(), update);
        } else {
            assert!(passing.contains(&update.state), "{update:?}; {}", missing());
        }
    }
    there
}

/// Returns the first process of each task, by task id.
pub(crate) fn task_processes(place: &Scratch) -> BTreeMap<String, i32> {
    let marked = processes::with_variable(RUN, &place.marker).into_iter().rev();
    marked.filter_map(|pid| Some((processes::variable(pid, TASK)?, pid))).collect()
}
