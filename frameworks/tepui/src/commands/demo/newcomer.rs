//! The framework of the demo: an entity with unlimited work.

#![allow(unreachable_pub, reason = "only `pub` methods are served over HTTP, and on the page")]

use durable::prelude::*;
use durable::tasks::{Exit, Task};

/// Name of the program.
pub(super) const NAME: &str = "newcomer";

/// Starts another task whenever one has ended.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Sleepers {
    /// The reason of the first failure. `None`: all tasks have succeeded.
    failure: Option<String>,
}

#[entity]
impl Sleepers {
    pub fn start(&self, cx: &Cx<Self>, count: u32) {
        for _ in 0..count {
            cx.run(Task::shell("sleep 1").cpus(1.0).mem_mib(32)).then(cx.me().ended());
        }
    }

    /// Kills all tasks, and returns the first failure.
    pub fn stop(&self, cx: &Cx<Self>) -> Option<String> {
        cx.delete();
        self.failure.clone()
    }

    fn ended(&mut self, cx: &Cx<Self>, #[reply] exit: Exit) {
        if !exit.is_success() {
            self.failure.get_or_insert(exit.reason);
        }
        self.start(cx, 1);
    }
}

pub(super) fn app() -> App {
    App::new(NAME).entity::<Sleepers>()
}
