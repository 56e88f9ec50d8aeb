//! A launcher for simulations. Executors are actors of a node, and commands are simulated. Executors of frameworks run
//! if they were [added](OwnExecutors::add).
//!
//! A command is a sequence of steps, separated by `;` or `&&`: `sleep N` (in simulated seconds), `true`, `false`,
//! `exit N`, `crash` (the executor vanishes), `answer N` (the number is the data of the last update, as from an
//! executor of a framework). Other steps succeed at once. The command ends with the first failing step.

mod own_executors;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use executor::{BuiltinTasks, Calls, Executor, ExecutorProcess, Identity, Start};
use libproc::{ExitReason, Node, Upid};
use tokio::sync::mpsc;
use types::{FrameworkId, KillPolicy, Reason, Resource, TaskId, TaskInfo, TaskState, TaskStatus};

use crate::launcher::{Destroy, ExitStatus, Launch, LaunchError, LaunchRequest, LauncherEvent};
use crate::launcher::{Launching, What};

pub use own_executors::OwnExecutors;

/// Signal reported for killed containers.
const SIGKILL: i32 = 9;
/// Signal reported for crashed executors.
const SIGSEGV: i32 = 11;
/// Exit status of an executor that panicked.
const EXIT_PANIC: i32 = 101;

/// Starts simulated executors on a node. Must be used on the thread that drives the node.
#[derive(Clone)]
pub struct SimulatedLauncher {
    node: Node,
    events: mpsc::UnboundedSender<LauncherEvent>,
    simulation: Arc<Mutex<Simulation>>,
    watch: Watch,
    executors: OwnExecutors,
}

/// Real start or end of a command, regardless of the reported status.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Happening<'a> {
    /// The command has started.
    Started(&'a FrameworkId, &'a TaskInfo),
    /// The command has ended. `None`: it was killed.
    Ended(&'a FrameworkId, &'a TaskId, Option<i32>),
    /// The executor of a framework reports the end of a task.
    Reported(&'a FrameworkId, &'a TaskStatus),
    /// Before the command starts, it adds its id to a file in each of its persistent volumes. This was the content
    /// before.
    Read(&'a TaskInfo, &'a Resource, &'a str),
}

/// Called when a command starts or ends.
pub type Watch = Arc<dyn Fn(Happening<'_>) + Send + Sync>;

#[derive(Default)]
struct Simulation {
    next_pid: u32,
    running: BTreeMap<String, Running>,
}

struct Running {
    upid: Upid,
    /// Exit status to report, unless the executor ends by itself.
    fate: Option<ExitStatus>,
}

impl SimulatedLauncher {
    /// Creates a launcher for executors on `node`, and returns it with the receiver of its events.
    pub fn new(node: &Node) -> (SimulatedLauncher, mpsc::UnboundedReceiver<LauncherEvent>) {
        SimulatedLauncher::watched(node, Arc::new(|_| {}))
    }

    /// Creates a launcher that also calls `watch` when commands start and end. If the node crashes,
    /// its commands end without an event.
    pub fn watched(
        node: &Node,
        watch: Watch,
    ) -> (SimulatedLauncher, mpsc::UnboundedReceiver<LauncherEvent>) {
        let (events, receiver) = mpsc::unbounded_channel();
        let (node, simulation) = (node.clone(), Arc::default());
        (
            SimulatedLauncher {
                node,
                events,
                simulation,
                watch,
                executors: OwnExecutors::default(),
            },
            receiver,
        )
    }

    /// Sets the executors of frameworks that this launcher can run.
    #[must_use]
    pub fn with_executors(self, executors: OwnExecutors) -> SimulatedLauncher {
        SimulatedLauncher { executors, ..self }
    }

    /// Returns the number of running executors.
    pub fn running(&self) -> usize {
        lock(&self.simulation).running.len()
    }

    /// Adds the id of a task to a file in each of its volumes.
    fn use_volumes(&self, task: &TaskInfo, sandbox: &Path) -> Result<(), LaunchError> {
        for volume in task.resources.iter().filter(|it| it.is_persistent_volume()) {
            let place = volume.disk.as_ref().and_then(|disk| disk.volume.as_ref());
            let path = place.map_or("", |place| place.container_path.as_str());
            let file = sandbox.join(path).join("tasks");
            let before = fs::read_to_string(&file).unwrap_or_default();
            (self.watch)(Happening::Read(task, volume, &before));
            let written = fs::write(&file, format!("{before}{}\n", task.task_id));
            written.map_err(|error| LaunchError::Refused(error.to_string()))?;
        }
        Ok(())
    }

    fn start(
        &self,
        container_id: String,
        bytes: &[u8],
        sandbox: &Path,
    ) -> Result<u32, LaunchError> {
        let start = Start::from_bytes(bytes).map_err(|error| {
            LaunchError::Refused(format!("the parameters of the executor are invalid: {error}"))
        })?;
        let Start { agent, framework_id, executor_id, container_id: id, grace, work, .. } = start;
        let BuiltinTasks::Command(task) = work else {
            let text = "simulations do not support groups of tasks".to_owned();
            return Err(LaunchError::Refused(text));
        };
        self.use_volumes(&task, sandbox)?;
        let crashing =
            Crashing { simulation: self.simulation.clone(), container_id: container_id.clone() };
        let identity = Identity { framework_id, executor_id, container_id: id };
        let pretended = SimulatedExecutor {
            crashing,
            run: None,
            framework_id: identity.framework_id.clone(),
            watch: self.watch.clone(),
        };
        let process = ExecutorProcess::new(pretended, identity, agent, grace).with_task(*task);
        let pid = self
            .node
            .try_spawn(&container_id, process)
            .map_err(|error| LaunchError::Refused(error.to_string()))?;
        Ok(self.started(container_id, pid.upid().clone()))
    }

    /// Records a started executor, and reports its exit. Returns its process id.
    fn started(&self, container_id: String, upid: Upid) -> u32 {
        let exited = self.node.exit_of(&upid);
        let number = {
            let mut simulation = lock(&self.simulation);
            simulation.next_pid += 1;
            simulation.running.insert(container_id.clone(), Running { upid, fate: None });
            simulation.next_pid
        };
        let (simulation, events) = (self.simulation.clone(), self.events.clone());
        tokio::task::spawn_local(async move {
            let reason = exited.await;
            let running = lock(&simulation).running.remove(&container_id);
            let natural = match reason {
                ExitReason::Panicked(_) => ExitStatus::Exited(EXIT_PANIC),
                _ => ExitStatus::Exited(0),
            };
            let status = running.and_then(|running| running.fate).unwrap_or(natural);
            // The agent may have exited.
            let _ = events.send(LauncherEvent::Exited {
                container_id,
                pid: number,
                status,
                usage: None,
            });
        });
        number
    }
}

impl Launch for SimulatedLauncher {
    fn launch(&self, request: LaunchRequest) -> Launching {
        let launched = match request.what {
            What::Builtin { start } => self.start(request.container_id, &start, &request.sandbox),
            What::Command(program) | What::Task(program) => {
                self.start_own(request.container_id, &request.environment, &program)
            }
        };
        Box::pin(async { launched })
    }

    fn destroy(&self, container_id: &str, how: Destroy) {
        let (simulation, node) = (self.simulation.clone(), self.node.clone());
        let container_id = container_id.to_owned();
        let kill = move || {
            let mut simulation = lock(&simulation);
            if let Some(running) = simulation.running.get_mut(&container_id) {
                running.fate.get_or_insert(ExitStatus::Signaled(SIGKILL));
                node.terminate(&running.upid);
            }
        };
        match how {
            Destroy::Now => kill(),
            Destroy::After { grace } => drop(tokio::task::spawn_local(async move {
                tokio::time::sleep(grace).await;
                kill();
            })),
        }
    }
}

fn lock(simulation: &Mutex<Simulation>) -> MutexGuard<'_, Simulation> {
    simulation.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A step of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Sleep(Duration),
    Exit(i32),
    Answer(u32),
    Crash,
}

fn steps(line: &str) -> Vec<Step> {
    line.split(';').flat_map(|part| part.split("&&")).map(step).collect()
}

fn step(text: &str) -> Step {
    let words: Vec<_> = text.split_whitespace().collect();
    match words.as_slice() {
        ["sleep", seconds] => {
            let seconds = seconds.parse().ok().and_then(|s| Duration::try_from_secs_f64(s).ok());
            Step::Sleep(seconds.unwrap_or_default())
        }
        ["exit", code] => Step::Exit(code.parse().unwrap_or(2)),
        ["false"] => Step::Exit(1),
        ["answer", number] => Step::Answer(number.parse().unwrap_or_default()),
        ["crash"] => Step::Crash,
        _ => Step::Sleep(Duration::ZERO),
    }
}

/// Makes a simulated executor vanish.
struct Crashing {
    simulation: Arc<Mutex<Simulation>>,
    container_id: String,
}

/// An executor that simulates the command of its task.
struct SimulatedExecutor {
    crashing: Crashing,
    run: Option<Run>,
    framework_id: FrameworkId,
    watch: Watch,
}

/// A running command. Dropping it ends the command.
struct Run {
    task_id: TaskId,
    framework_id: FrameworkId,
    code: Option<i32>,
    data: Vec<u8>,
    watch: Watch,
}

impl Drop for Run {
    fn drop(&mut self) {
        (self.watch)(Happening::Ended(&self.framework_id, &self.task_id, self.code));
    }
}

impl SimulatedExecutor {
    fn go_on(&mut self, mut left: std::vec::IntoIter<Step>, calls: &mut Calls<'_, Self>) {
        if self.run.is_none() {
            return; // the command was killed
        }
        match left.next() {
            Some(Step::Sleep(time)) => {
                calls.after(time, |executor, calls| executor.go_on(left, calls));
            }
            Some(Step::Exit(code)) => self.end(code, calls),
            Some(Step::Answer(number)) => {
                if let Some(run) = &mut self.run {
                    run.data = number.to_string().into_bytes();
                }
                self.go_on(left, calls);
            }
            Some(Step::Crash) => {
                let mut simulation = lock(&self.crashing.simulation);
                if let Some(running) = simulation.running.get_mut(&self.crashing.container_id) {
                    running.fate = Some(ExitStatus::Signaled(SIGSEGV));
                }
                drop(simulation);
                calls.vanish();
            }
            None => self.end(0, calls),
        }
    }

    fn end(&mut self, code: i32, calls: &mut Calls<'_, Self>) {
        let Some(mut run) = self.run.take() else {
            return;
        };
        run.code = Some(code);
        let (task_id, data) = (run.task_id.clone(), std::mem::take(&mut run.data));
        drop(run);
        let message = format!("Command exited with status {code}");
        let state = if code == 0 { TaskState::Finished } else { TaskState::Failed };
        let mut status = calls.status(&task_id, state);
        status.data = data;
        if code == 0 {
            status.message = Some(message);
        } else {
            status = status.because(Reason::CommandExecutorFailed, message);
        }
        status.exit_code = Some(code);
        calls.update(status);
        calls.stop();
    }
}

impl Executor for SimulatedExecutor {
    fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
        calls.update(calls.status(&task.task_id, TaskState::Running));
        (self.watch)(Happening::Started(&self.framework_id, &task));
        self.run = Some(Run {
            task_id: task.task_id,
            framework_id: self.framework_id.clone(),
            code: None,
            data: Vec::new(),
            watch: self.watch.clone(),
        });
        let command = task.command.unwrap_or_default();
        let line = match command.shell {
            true => command.value,
            false => command.arguments.join(" "),
        };
        self.go_on(steps(&line).into_iter(), calls);
    }

    fn kill(&mut self, task_id: TaskId, _: Option<KillPolicy>, calls: &mut Calls<'_, Self>) {
        if self.run.as_ref().map(|run| &run.task_id) != Some(&task_id) {
            return;
        }
        self.run = None;
        let mut status = calls.status(&task_id, TaskState::Killed);
        status.message = Some("Command terminated with signal Terminated".to_owned());
        calls.update(status);
        calls.stop();
    }

    fn shutdown(&mut self, calls: &mut Calls<'_, Self>) {
        match self.run.as_ref().map(|run| run.task_id.clone()) {
            Some(task_id) => self.kill(task_id, None, calls),
            None => calls.stop(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_line_is_parsed_into_steps() {
        let second = Step::Sleep(Duration::from_secs(1));
        assert_eq!(steps("sleep 1"), [second]);
        assert_eq!(steps("sleep 1; exit 3"), [second, Step::Exit(3)]);
        assert_eq!(steps("sleep 1 && false && crash"), [second, Step::Exit(1), Step::Crash]);
        assert_eq!(steps("sleep -1"), [Step::Sleep(Duration::ZERO)]);
        assert_eq!(steps(""), [Step::Sleep(Duration::ZERO)]);
    }
}
