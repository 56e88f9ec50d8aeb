//! A framework that launches `true` as fast as possible, or one at a time to measure latencies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use sdk::PublishedPort;
use sdk::prelude::*;

/// Number of concurrent tasks when the rate is measured.
const IN_FLIGHT: u32 = 200;
/// Ports that tasks publish in turn, because that of an ended container is free only after a moment.
const PORTS: std::ops::Range<u32> = 20_000..21_000;

/// Results of a run, shared with its caller.
#[derive(Default)]
struct Measured {
    running: Vec<Duration>,
    finished: u32,
    elapsed: Duration,
    failed: Option<String>,
}

struct Storm {
    left: u32,
    in_flight_max: u32,
    /// Each task gets a network of its own and publishes a port.
    publishes: bool,
    accepted: BTreeMap<TaskId, Instant>,
    began: Option<Instant>,
    measured: Arc<Mutex<Measured>>,
}

impl Framework for Storm {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let now = Instant::now();
        self.began.get_or_insert(now);
        let need = Resources::new().cpus(0.1).mem_mib(32);
        for offer in offers {
            let room = self.in_flight_max - self.accepted.len() as u32;
            let count = offer.resources.count(&need).min(self.left).min(room);
            self.left -= count;
            let first = self.left;
            let task = |number: u32| {
                let task = Task::new(&need).argv(["true"]);
                match self.publishes {
                    true => task.publish(&[published(first + number)]),
                    false => task,
                }
            };
            let filters = Filters { refuse: Duration::ZERO };
            let ids = calls.accept_with_filters(&offer, (0..count).map(task), filters);
            self.accepted.extend(ids.into_iter().map(|id| (id, now)));
        }
        if self.accepted.len() as u32 == self.in_flight_max || self.left == 0 {
            calls.suppress();
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        let mut measured = self.measured.lock().expect("no holder panics");
        match update.state {
            TaskState::Running => {
                if let Some(accepted) = self.accepted.get(&update.task_id) {
                    measured.running.push(accepted.elapsed());
                }
                return;
            }
            TaskState::Finished => measured.finished += 1,
            state if state.is_terminal() => {
                measured.failed = Some(format!("a task was {state}: {:?}", update.message));
                calls.stop();
            }
            _ => return,
        }
        self.accepted.remove(&update.task_id);
        if self.left == 0 && self.accepted.is_empty() {
            measured.elapsed = self.began.map(|began| began.elapsed()).unwrap_or_default();
            calls.stop();
        } else if self.left > 0 && self.accepted.len() as u32 == self.in_flight_max / 2 {
            calls.revive();
        }
    }
}

/// Returns the port that a task publishes.
fn published(number: u32) -> PublishedPort {
    let port = PORTS.start + number % PORTS.len() as u32;
    format!("{port}:80").parse().expect("a valid port")
}

/// Runs `count` tasks, up to `in_flight_max` at the same time.
fn run(master: &str, count: u32, in_flight_max: u32, publishes: bool) -> anyhow::Result<Measured> {
    let measured = Arc::new(Mutex::new(Measured::default()));
    let (accepted, began) = (BTreeMap::new(), None);
    let storm = Storm {
        left: count,
        in_flight_max,
        publishes,
        accepted,
        began,
        measured: measured.clone(),
    };
    let options = sdk::Options::from_env().master(master);
    // As most schedulers of Apache Mesos: agents store nothing about the tasks.
    let info = FrameworkInfo { checkpoint: false, ..FrameworkInfo::new("storm") };
    sdk::run_with(storm, info, options).map_err(|error| anyhow!(error))?;
    let measured = std::mem::take(&mut *measured.lock().map_err(|_| anyhow!("it panicked"))?);
    if let Some(failed) = measured.failed {
        return Err(anyhow!(failed));
    }
    ensure!(measured.finished == count, "{} of {count} tasks finished", measured.finished);
    Ok(measured)
}

/// Returns the times from sending an accept to receiving TASK_RUNNING, for `count` tasks one at a
/// time.
pub(crate) fn one_by_one(master: &str, count: u32) -> anyhow::Result<Vec<Duration>> {
    Ok(run(master, count, 1, false)?.running)
}

/// Like [`one_by_one`], for tasks with a network of their own that publish a port.
pub(crate) fn publishing(master: &str, count: u32) -> anyhow::Result<Vec<Duration>> {
    Ok(run(master, count, 1, true)?.running)
}

/// Returns the number of tasks per second, from the first offer to the end of the last task.
pub(crate) fn tasks_per_second(master: &str, count: u32) -> anyhow::Result<f64> {
    Ok(f64::from(count) / run(master, count, IN_FLIGHT.min(count), false)?.elapsed.as_secs_f64())
}
