//! Measures bursts of tasks for one custom executor, and the response time of the agent meanwhile.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use api::agent::{Agenting, ReadFile};
use executor::Executor;
use libproc::{Node, Pid};
use sdk::prelude::*;
use serde::Serialize;
use types::{CommandInfo, ExecutorId, ExecutorInfo, KillPolicy};

/// Interval between requests to the agent during a burst.
const ASK_EVERY: Duration = Duration::from_millis(10);

/// One burst, from accepting the offer to the end of the last task.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Burst {
    tasks: u32,
    ms: f64,
    us_a_task: f64,
    /// Maximum response time of the agent.
    answer_max_ms: f64,
}

impl fmt::Display for Burst {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} tasks in {:.0} ms, {:.0} us each; the agent answered within {:.0} ms",
            self.tasks, self.ms, self.us_a_task, self.answer_max_ms
        )
    }
}

/// Finishes every task immediately.
struct Finisher;

impl Executor for Finisher {
    fn launch(&mut self, task: types::TaskInfo, calls: &mut executor::Calls<'_, Self>) {
        calls.update(calls.status(&task.task_id, TaskState::Running));
        calls.update(calls.status(&task.task_id, TaskState::Finished));
    }

    fn kill(&mut self, _: TaskId, _: Option<KillPolicy>, _: &mut executor::Calls<'_, Self>) {}
}

/// Runs the executor that the agent starts for the bursts.
///
/// # Errors
/// Fails if it was not started by an agent.
pub fn run_executor() -> anyhow::Result<()> {
    Ok(executor::run(Finisher)?)
}

struct Bursts {
    executor: ExecutorInfo,
    left: usize,
    burst: u32,
    running: u32,
    since: Instant,
    done: Arc<Mutex<Vec<Burst>>>,
    answers: Arc<Mutex<Duration>>,
}

impl Framework for Bursts {
    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.001).mem_mib(1);
        for offer in offers {
            if self.running > 0 || self.left == 0 {
                calls.decline(&offer);
                continue;
            }
            (self.since, self.running) = (Instant::now(), self.burst);
            let task = || Task::new(&need).executor(self.executor.clone());
            let filters = Filters { refuse: Duration::ZERO };
            calls.accept_with_filters(&offer, (0..self.burst).map(|_| task()), filters);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        if !update.state.is_terminal() {
            return;
        }
        self.running -= 1;
        if self.running > 0 {
            return;
        }
        let took = self.since.elapsed().as_secs_f64();
        let mut slowest = self.answers.lock().expect("no holder panics");
        self.done.lock().expect("no holder panics").push(Burst {
            tasks: self.burst,
            ms: took * 1e3,
            us_a_task: took * 1e6 / f64::from(self.burst),
            answer_max_ms: std::mem::take(&mut *slowest).as_secs_f64() * 1e3,
        });
        self.left -= 1;
        match self.left {
            0 => calls.stop(),
            _ => calls.revive(),
        }
    }
}

/// Runs `bursts` bursts of `tasks` tasks each.
pub(super) fn measure(
    tepui: &Path,
    master: &str,
    agent: SocketAddr,
    (count, burst): (usize, u32),
) -> anyhow::Result<Vec<Burst>> {
    let (done, answers) = (Arc::<Mutex<Vec<Burst>>>::default(), Arc::default());
    let over = Arc::new(AtomicBool::new(false));
    let asking = {
        let (answers, over) = (Arc::clone(&answers), Arc::clone(&over));
        std::thread::spawn(move || ask(agent, &answers, &over))
    };
    let program = tepui.display().to_string();
    let command = CommandInfo::argv([program.as_str(), "bench", "executor"]);
    let bursts = Bursts {
        executor: ExecutorInfo::custom(ExecutorId::new("finisher")?, command),
        left: count,
        burst,
        running: 0,
        since: Instant::now(),
        done: Arc::clone(&done),
        answers,
    };
    let options = sdk::Options::from_env().master(master);
    let ran = sdk::run_with(bursts, FrameworkInfo::new("bursts"), options);
    over.store(true, Ordering::Relaxed);
    asking
        .join()
        .map_err(|_| anyhow!("the thread that sends requests to the agent panicked"))??;
    ran.map_err(|error| anyhow!(error))?;
    let done = done.lock().map_err(|_| anyhow!("the framework panicked"))?;
    Ok(done.clone())
}

/// Requests something that the agent does not have, which it answers immediately.
fn ask(agent: SocketAddr, slowest: &Mutex<Duration>, over: &AtomicBool) -> anyhow::Result<()> {
    let agent: Pid<Agenting> = format!("agent@{agent}").parse()?;
    let (framework_id, task_id) = (FrameworkId::new("nobody")?, TaskId::new("nothing")?);
    libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        while !over.load(Ordering::Relaxed) {
            let question = ReadFile {
                framework_id: framework_id.clone(),
                task_id: task_id.clone(),
                path: String::new(),
                offset: 0,
                length: 0,
                holds: false,
            };
            let since = Instant::now();
            let answered = node.ask(&agent, question).await;
            answered.map(drop).map_err(std::io::Error::other)?;
            let took = since.elapsed();
            {
                let mut slowest = slowest.lock().expect("no holder panics");
                *slowest = slowest.max(took);
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
        node.shutdown().await;
        Ok(())
    })?;
    Ok(())
}
