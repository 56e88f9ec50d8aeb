//! Hadoop: maps that run near their input, backups for slow maps, and a reduce over their outputs.

use std::collections::BTreeMap;
use std::time::Duration;

use durable::prelude::*;
use durable::tasks::{Exit, Task};
use serde::{Deserialize, Serialize};

/// Time after which an unfinished map gets a backup, because its machine is slow, full or lost.
const BACKUP_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// Reads the split with the number `$SPLIT`, and writes the file `part-$SPLIT`.
    pub map: String,
    /// Reads the files `part-*`, and writes the file `result`.
    pub reduce: String,
    /// The hostname of the machine that stores each split.
    pub splits: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Hadoop {
    plan: Plan,
    /// The address of the output of each finished map.
    parts: BTreeMap<usize, String>,
    /// The exit of the reduce, or of a failed map. `None`: the job has not ended.
    result: Option<Exit>,
}

#[entity]
impl Hadoop {
    pub fn submit(&mut self, cx: &Cx<Self>, plan: Plan) -> Result<(), Failure> {
        if plan.splits.is_empty() || !self.plan.splits.is_empty() {
            return Err(Failure::bad_request("a job needs a new key and at least one split"));
        }
        self.plan = plan;
        for (split, hostname) in self.plan.splits.iter().enumerate() {
            let task = self.map(split).constraint(format!("hostname:IS:{hostname}"));
            cx.run(task).named(format!("map-{split}")).then(cx.me().mapped(split));
            cx.me().back_up(split).after(BACKUP_DELAY).named(format!("timer-{split}"));
        }
        Ok(())
    }

    pub fn result(&self) -> Option<Exit> {
        self.result.clone()
    }

    fn back_up(&self, cx: &Cx<Self>, split: usize) {
        let elsewhere = format!("hostname:UNLIKE:{}", self.plan.splits[split]);
        let task = self.map(split).constraint(elsewhere).priority(1);
        cx.run(task).named(format!("backup-{split}")).then(cx.me().mapped(split));
    }

    fn mapped(&mut self, cx: &Cx<Self>, split: usize, #[reply] exit: Exit) {
        if !exit.is_success() {
            (0..self.plan.splits.len()).for_each(|split| cancel(cx, split));
            return self.ended(exit);
        }
        cancel(cx, split);
        self.parts.insert(split, exit.files[&format!("part-{split}")].clone());
        if self.parts.len() == self.plan.splits.len() {
            let task = Task::shell(&self.plan.reduce).keep("result").retries(3);
            cx.run(self.parts.values().fold(task, Task::file)).then(cx.me().ended());
        }
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.result = Some(exit);
    }
}

impl Hadoop {
    fn map(&self, split: usize) -> Task {
        let task = Task::shell(&self.plan.map).env("SPLIT", split.to_string());
        task.keep(format!("part-{split}")).retries(3)
    }
}

fn cancel(cx: &Cx<Hadoop>, split: usize) {
    for work in ["map", "timer", "backup"] {
        cx.cancel(format!("{work}-{split}"));
    }
}
