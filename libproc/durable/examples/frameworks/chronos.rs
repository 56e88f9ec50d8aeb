//! Chronos: jobs that run at an interval, or after all their parents have succeeded.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use durable::prelude::*;
use durable::tasks::{Exit, Task};
use serde::{Deserialize, Serialize};

/// Maximum delay of a scheduled run. Older runs are skipped, for example after an outage.
const EPSILON: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
pub struct Chronos {
    command: String,
    /// Each parent, and whether it has succeeded since this job was last due.
    parents: BTreeMap<String, bool>,
    children: BTreeSet<String>,
    is_running: bool,
    runs: Runs,
}

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Runs {
    pub succeeded: u32,
    pub failed: u32,
    pub skipped: u32,
}

#[entity]
impl Chronos {
    pub fn schedule(&mut self, cx: &Cx<Self>, command: String, every_s: NonZeroU32) {
        self.command = command;
        self.parents.clear();
        self.due(cx, cx.now(), Duration::from_secs(every_s.get().into()));
    }

    pub fn depend(&mut self, cx: &Cx<Self>, command: String, parents: Vec<String>) {
        cx.cancel("next");
        for parent in &parents {
            cx.post::<Chronos>(parent).add_child(cx.key().into());
        }
        self.command = command;
        self.parents = parents.into_iter().map(|parent| (parent, false)).collect();
    }

    pub fn runs(&self) -> Runs {
        self.runs.clone()
    }

    fn add_child(&mut self, child: String) {
        self.children.insert(child);
    }

    fn due(&mut self, cx: &Cx<Self>, time: SystemTime, every: Duration) {
        cx.me().due(time + every, every).at(time + every).named("next");
        self.start(cx, time);
    }

    fn parent_succeeded(&mut self, cx: &Cx<Self>, parent: String) {
        let Some(has_succeeded) = self.parents.get_mut(&parent) else { return };
        *has_succeeded = true;
        if self.parents.values().all(|it| *it) {
            self.parents.values_mut().for_each(|it| *it = false);
            self.start(cx, cx.now());
        }
    }

    fn start(&mut self, cx: &Cx<Self>, due: SystemTime) {
        if self.is_running || cx.now() > due + EPSILON {
            self.runs.skipped += 1;
            return;
        }
        self.is_running = true;
        cx.run(Task::shell(&self.command).retries(2)).then(cx.me().ended());
    }

    fn ended(&mut self, cx: &Cx<Self>, #[reply] exit: Exit) {
        self.is_running = false;
        if !exit.is_success() {
            self.runs.failed += 1;
            return;
        }
        self.runs.succeeded += 1;
        for child in &self.children {
            cx.post::<Chronos>(child).parent_succeeded(cx.key().into());
        }
    }
}
