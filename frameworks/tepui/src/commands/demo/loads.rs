//! The frameworks of `tepui demo sharing`, and their work.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use jobs::queue::{Limits, Queue};
use jobs::spec::{Array, Command, Spec};
use sdk::prelude::{Calls, Framework, Offer, Task, TaskState, TaskUpdate};
use sdk::{Remote, reason};
use types::{FrameworkInfo, Resources};

use crate::client::Client;

/// The same amount of work at different times.
pub(super) static LOADS: [Load; 3] = [
    Load::new("reports", 0, 32, 1_500),
    Load { sends_requests: false, ..Load::new("training", 3, 16, 3_000) },
    Load::new("search", 6, 48, 1_000),
];

const ENDED: &str = "the framework has ended";

/// Work of one framework.
pub(super) struct Load {
    pub(super) name: &'static str,
    /// When it is submitted.
    pub(super) at: Duration,
    pub(super) runs: u32,
    /// Duration of a run.
    pub(super) each: Duration,
    /// False: the framework only waits for offers.
    pub(super) sends_requests: bool,
}

impl Load {
    const fn new(name: &'static str, at_s: u64, runs: u32, each_ms: u64) -> Self {
        let (at, each) = (Duration::from_secs(at_s), Duration::from_millis(each_ms));
        Self { name, at, runs, each, sends_requests: true }
    }
}

fn need() -> Resources {
    Resources::new().cpus(1.0).mem_mib(16)
}

/// A framework without requests, which launches one command a number of times.
#[derive(Default)]
pub(super) struct Launcher {
    command: String,
    waiting: u32,
    running: u32,
    /// Why a task has not succeeded. `None`: all have so far.
    failure: Option<String>,
}

impl Framework for Launcher {
    fn demand(&self) -> Option<u64> {
        Some(self.waiting.into())
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in offers {
            let count = offer.resources.count(&need()).min(self.waiting);
            (self.waiting, self.running) = (self.waiting - count, self.running + count);
            calls.accept(&offer, (0..count).map(|_| Task::command(&self.command, &need())));
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        self.running -= u32::from(update.state.is_terminal());
        if update.state.is_terminal() && update.state != TaskState::Finished {
            self.failure = Some(reason(&update).to_string());
        }
    }
}

/// A running framework.
#[derive(Clone)]
pub(super) enum Runner {
    Queue(Remote<Queue>),
    Launcher(Remote<Launcher>),
}

impl Runner {
    /// Starts the framework for a load, without work.
    pub(super) fn start(load: &Load, client: &Client) -> Result<Self> {
        let (node, line, info) = (&client.node, client.line(), FrameworkInfo::new(load.name));
        Ok(if load.sends_requests {
            Self::Queue(sdk::start(node, line, Queue::new(Limits::default()), info)?.remote())
        } else {
            Self::Launcher(sdk::start(node, line, Launcher::default(), info)?.remote())
        })
    }

    /// Gives the framework its work.
    pub(super) async fn submit(&self, load: &Load) -> Result<()> {
        let (words, runs) = (["sleep".to_owned(), load.each.as_secs_f64().to_string()], load.runs);
        match self {
            Self::Queue(queue) => {
                let mut spec = Spec::new(Command::Argv(words.into()));
                (spec.array, spec.task.need) = (Some(Array { first: 1, last: runs }), need());
                let submit = |queue: &mut Queue, calls: &mut Calls| {
                    queue.submit(vec![spec], calls).map(drop).map_err(|it| anyhow!("{it}"))
                };
                queue.ask(submit).await.context(ENDED)?
            }
            Self::Launcher(launcher) => {
                let submit = move |it: &mut Launcher, _: &mut Calls| {
                    (it.command, it.waiting) = (words.join(" "), runs);
                };
                launcher.ask(submit).await.context(ENDED)
            }
        }
    }

    /// Returns whether all runs have ended.
    pub(super) async fn is_done(&self) -> Result<bool> {
        match self {
            Self::Queue(queue) => queue.ask(|queue, _| queue.open() == 0).await.context(ENDED),
            Self::Launcher(launcher) => {
                let is_done = |it: &mut Launcher, _: &mut Calls| match &it.failure {
                    Some(failure) => Err(anyhow!("a task has failed: {failure}")),
                    None => Ok(it.waiting + it.running == 0),
                };
                launcher.ask(is_done).await.context(ENDED)?
            }
        }
    }

    pub(super) async fn stop(&self) {
        match self {
            Self::Queue(queue) => queue.ask(|_, calls| calls.stop()).await,
            Self::Launcher(launcher) => launcher.ask(|_, calls| calls.stop()).await,
        };
    }
}
