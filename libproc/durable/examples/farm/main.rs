//! A build farm. Each job waits for other jobs, and is then built in a worker with a warm cache.
//!
//! ```sh
//! cargo run -p durable --example farm
//! curl --json '{"seconds": 3, "toolchain": "gcc", "after": ["lib"]}' localhost:8000/job/app/submit
//! curl --json '{"seconds": 3, "toolchain": "gcc", "after": []}' localhost:8000/job/lib/submit
//! curl localhost:8000/job/app
//! tepui actors deploy target/debug/examples/farm --tasks -p 8000        # workers are tasks of the cluster
//! ```
#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

/// An artifact, or the reason why there is none.
type Built = Result<String, String>;

/// The toolchains that this worker has loaded.
#[derive(Default)]
struct Cache(Mutex<BTreeSet<String>>);

#[derive(Default, Serialize, Deserialize)]
struct Job {
    /// Seconds and toolchain. `None`: it was not submitted.
    work: Option<(u32, String)>,
    /// The artifacts of the jobs that it waits for.
    inputs: BTreeMap<String, Option<String>>,
    /// The jobs that wait for this one.
    followers: Vec<String>,
    percent: u32,
    result: Option<Built>,
}

#[entity]
impl Job {
    pub fn submit(
        &mut self,
        cx: &Cx<Self>,
        seconds: u32,
        toolchain: String,
        after: Vec<String>,
    ) -> durable::Result {
        if self.work.replace((seconds, toolchain)).is_some() {
            return Err(Failure::conflict("this job exists"));
        }
        self.inputs = after.into_iter().map(|job| (job, None)).collect();
        self.inputs.keys().for_each(|job| _ = cx.post::<Job>(job).follow(cx.key().into()));
        self.start(cx);
        Ok(())
    }

    pub fn kill(&mut self, cx: &Cx<Self>) {
        self.ended(cx, Err(format!("{} was killed", cx.key())));
    }

    fn follow(&mut self, cx: &Cx<Self>, follower: String) {
        match self.result.clone() {
            Some(built) => _ = cx.post::<Job>(follower).input(cx.key().into(), built),
            None => self.followers.push(follower),
        }
    }

    fn input(&mut self, cx: &Cx<Self>, job: String, built: Built) {
        match built {
            Ok(artifact) => _ = self.inputs.insert(job, Some(artifact)),
            failed => self.ended(cx, failed),
        }
        self.start(cx);
    }

    fn start(&self, cx: &Cx<Self>) {
        let inputs = self.inputs.values().cloned().collect::<Option<_>>();
        if let (Some(work), Some(inputs), None) = (self.work.clone(), inputs, &self.result) {
            cx.me().build(work, inputs).named("build").then(cx.me().ended());
        }
    }

    #[step(cpus = 1, mem = "512MB")]
    async fn build(step: Step, work: (u32, String), inputs: Vec<String>) -> durable::Result<Built> {
        let is_cold = step.get::<Cache>().0.lock().is_ok_and(|mut warm| warm.insert(work.1));
        println!("building {}", step.entity_key());
        std::thread::sleep(Duration::from_secs(if is_cold { 2 } else { 0 }));
        for second in 1..=work.0 {
            std::thread::sleep(Duration::from_secs(1));
            let _ = step.entity::<Job>().progress(second * 100 / work.0).await;
        }
        let cache = if is_cold { "cold" } else { "warm" };
        Ok(Ok(format!("{}:{cache}({})", step.entity_key(), inputs.join(","))))
    }

    fn progress(&mut self, percent: u32) {
        self.percent = percent;
    }

    fn ended(&mut self, cx: &Cx<Self>, #[reply] built: Built) {
        cx.cancel("build");
        self.result.get_or_insert(built);
        std::mem::take(&mut self.followers).into_iter().for_each(|job| self.follow(cx, job));
    }
}

fn main() -> durable::Result {
    App::new("farm").entity::<Job>().with(Cache::default()).serve()
}
