//! One test for each framework, on three simulated machines. A seed chooses durations and the machine that fails.

mod batches;
mod servers;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use durable::tasks::{Exit, Task};
use durable::{Failure, Machine, Test};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::Instant;

use super::http::Http;

const SECOND: Duration = Duration::from_secs(1);
const HOSTNAMES: [&str; 3] = ["a", "b", "c"];

/// One run of a fake command.
#[derive(Debug, Clone)]
struct Process {
    command: String,
    task: Task,
    began: Instant,
    is_running: bool,
}

/// The random numbers of a test, and its processes in the order of their starts.
struct World {
    random: Mutex<StdRng>,
    processes: Mutex<Vec<Process>>,
}

/// Records the end of the process with this index, also if it is killed.
struct Running(Arc<World>, usize);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.processes.lock()[self.1].is_running = false;
    }
}

impl World {
    fn seconds(&self, range: Range<u32>) -> Duration {
        self.random.lock().random_range(range.start * SECOND..range.end * SECOND)
    }

    fn hostname(&self) -> &'static str {
        HOSTNAMES[self.random.lock().random_range(0..HOSTNAMES.len())]
    }

    fn started(&self, command: &str) -> Vec<Process> {
        self.processes.lock().iter().filter(|it| it.command == command).cloned().collect()
    }

    fn running(&self) -> Vec<Process> {
        self.processes.lock().iter().filter(|it| it.is_running).cloned().collect()
    }

    /// Returns the sorted commands of the running processes.
    fn commands(&self) -> Vec<String> {
        let mut commands = Vec::from_iter(self.running().into_iter().map(|it| it.command));
        commands.sort();
        commands
    }
}

/// Returns the exit of a command, which takes two to four seconds. `None`: it runs until it is killed.
type Command = fn(&Process) -> Option<Exit>;
/// Returns the answer of a process to a request for a path, which takes up to a second. `None`: an error.
type Handler = fn(&Process, &str) -> Option<String>;

fn machine(hostname: &str) -> Machine {
    Machine::new(hostname).cpus(2.0)
}

fn check(command: Command, handler: Handler, test: impl AsyncFn(&Test, &World) -> durable::Result) {
    libproc::sim::check(libproc::sim::seeds(2), |seed| {
        let random = Mutex::new(StdRng::seed_from_u64(seed));
        let world = Arc::new(World { random, processes: Mutex::default() });
        let (for_tasks, for_http) = (world.clone(), world.clone());
        super::app()
            .fake_tasks(move |task| run(for_tasks.clone(), command, task))
            .with(Http::new(move |at, path| answer(for_http.clone(), handler, at.ports[0], path)))
            .test(async |app| {
                app.machines(HOSTNAMES.map(machine));
                test(&app, &world).await
            });
    });
}

async fn run(world: Arc<World>, command: Command, task: Task) -> Exit {
    let line = task.argv.last().unwrap().clone();
    let process = Process { command: line, task, began: Instant::now(), is_running: true };
    let _running = Running(world.clone(), world.processes.lock().len());
    world.processes.lock().push(process.clone());
    let Some(exit) = command(&process) else { return std::future::pending().await };
    tokio::time::sleep(world.seconds(2..4)).await;
    exit
}

async fn answer(
    world: Arc<World>,
    handler: Handler,
    port: u16,
    path: String,
) -> durable::Result<String> {
    tokio::time::sleep(world.seconds(0..1)).await;
    let server = world.running().into_iter().find(|it| it.task.env["PORT0"] == port.to_string());
    server.and_then(|it| handler(&it, &path)).ok_or(Failure::internal("the request has failed"))
}
