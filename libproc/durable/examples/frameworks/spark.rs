//! Spark: rounds over cached data. Each executor holds one partition in memory until the job ends.

use std::collections::BTreeMap;

use durable::prelude::*;
use durable::tasks::{Exit, Phase, Place, Status, Task};
use serde::{Deserialize, Serialize};

use super::http::Http;

#[derive(Default, Serialize, Deserialize)]
pub struct Spark {
    rounds_left: u32,
    /// The executor of each partition. `None`: it cannot be called now.
    executors: Vec<Option<Place>>,
    /// The sum of the previous round, which is the input of this one.
    sum: i64,
    /// The answers of this round, by partition.
    answers: BTreeMap<usize, i64>,
    result: Option<Result<i64, String>>,
}

#[entity]
impl Spark {
    /// Replaces the job. The command loads `$PARTITION`, and answers `GET /INPUT` on `$PORT0` with a number.
    pub fn submit(&mut self, cx: &Cx<Self>, command: String, partitions: usize, rounds: u32) {
        self.release(cx);
        *self = Spark { rounds_left: rounds, ..Spark::default() };
        for id in 0..partitions {
            self.executors.push(None);
            cx.run(Task::shell(&command).env("PARTITION", id.to_string()).health_tcp().retries(3))
                .named(format!("executor-{id}"))
                .on_change(cx.me().changed(id))
                .then(cx.me().ended());
        }
        self.begin_round(cx);
    }

    pub fn result(&self) -> Option<Result<i64, String>> {
        self.result.clone()
    }

    fn begin_round(&mut self, cx: &Cx<Self>) {
        if self.rounds_left == 0 || self.executors.is_empty() {
            self.result = Some(Ok(self.sum));
            return self.release(cx);
        }
        self.rounds_left -= 1;
        (0..self.executors.len()).for_each(|id| self.dispatch(cx, id));
    }

    fn changed(&mut self, cx: &Cx<Self>, id: usize, #[reply] status: Status) {
        let is_serving = matches!(status.phase, Phase::Ready | Phase::Draining);
        self.executors[id] = status.places.first().filter(|_| is_serving).cloned();
        self.dispatch(cx, id);
    }

    fn dispatch(&self, cx: &Cx<Self>, id: usize) {
        let name = format!("call-{id}");
        match self.executors[id].clone() {
            Some(executor) if !self.answers.contains_key(&id) => {
                cx.me().compute(executor, self.sum).named(name).then(cx.me().computed(id));
            }
            _ => cx.cancel(name),
        }
    }

    #[step(cancellable)]
    async fn compute(step: Step, executor: Place, input: i64) -> durable::Result<i64> {
        Ok(step.get::<Http>().get(executor, &format!("/{input}")).await?.trim().parse()?)
    }

    fn computed(&mut self, cx: &Cx<Self>, id: usize, #[reply] answer: i64) {
        self.answers.insert(id, answer);
        if self.answers.len() == self.executors.len() {
            self.sum = std::mem::take(&mut self.answers).into_values().sum();
            self.begin_round(cx);
        }
    }

    fn ended(&mut self, cx: &Cx<Self>, #[reply] exit: Exit) {
        self.result = Some(Err(format!("an executor has ended: {}", exit.reason)));
        self.release(cx);
    }

    fn release(&self, cx: &Cx<Self>) {
        for id in 0..self.executors.len() {
            cx.cancel(format!("executor-{id}"));
            cx.cancel(format!("call-{id}"));
        }
    }
}
