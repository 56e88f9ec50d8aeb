//! Runs tasks one after the other. Each gets the files that the previous one has kept, and a server is stopped as soon
//! as it is ready. The tests of tepui use it to compare `App::test`, `cargo run` and a cluster.
//!
//! Any client that can call `submit` can run any command as the user of the program.
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use durable::prelude::*;
use durable::tasks::{Exit, Phase, Status, Task};
use serde::{Deserialize, Serialize};

#[derive(Default, Clone, Serialize, Deserialize)]
pub struct Job {
    tasks: Vec<Task>,
    /// The status of each server when it was ready.
    pub ready: Vec<Status>,
    pub exits: Vec<Exit>,
}

#[entity]
impl Job {
    pub fn submit(&mut self, cx: &Cx<Self>, tasks: Vec<Task>) {
        *self = Job { tasks, ..Job::default() };
        self.start_next(cx);
    }

    /// `None`: a task has not ended yet.
    pub fn result(&self) -> Option<Job> {
        (self.exits.len() == self.tasks.len()).then(|| self.clone())
    }

    fn start_next(&self, cx: &Cx<Self>) {
        let Some(task) = self.tasks.get(self.exits.len()) else { return };
        let files = self.exits.last().into_iter().flat_map(|exit| exit.files.values());
        cx.run(files.fold(task.clone(), Task::file))
            .named("run")
            .on_change(cx.me().changed(task.options.health.is_some()))
            .then(cx.me().ended());
    }

    fn changed(&mut self, cx: &Cx<Self>, is_server: bool, #[reply] status: Status) {
        if is_server && status.phase == Phase::Ready {
            self.ready.push(status);
            cx.stop("run");
        }
    }

    fn ended(&mut self, cx: &Cx<Self>, #[reply] exit: Exit) {
        self.exits.push(exit);
        self.start_next(cx);
    }
}

fn main() -> durable::Result {
    App::new("pipeline").entity::<Job>().serve()
}
