//! Lets a simulation observe the tasks of an executor.

use std::time::Duration;

use rand::Rng as _;
use types::{TaskInfo, TaskStatus};

use super::{AgentSession, ExecutorProcess};
use crate::Executor;

/// Maximum duration of the work for a task in a simulation, in milliseconds of virtual time.
const WORK_MAX_MS: u64 = 2_000;

/// What an executor does with a task.
#[derive(Debug, Clone, Copy)]
pub enum Observed<'a> {
    /// The executor has received the task.
    Launched(&'a TaskInfo),
    /// The executor reports the end of the task.
    Ended(&'a TaskStatus),
}

/// Called when a task is launched, and before its end is reported.
pub(crate) type Observer = Box<dyn FnMut(Observed<'_>) + Send>;

impl<E: Executor> ExecutorProcess<E> {
    /// Runs the executor in a simulation: `observe` is called when a task starts or ends, and the work of
    /// [`Calls::run`](crate::Calls::run) takes up to two seconds of virtual time.
    #[must_use]
    pub fn simulated(mut self, observe: impl FnMut(Observed<'_>) + Send + 'static) -> Self {
        self.session.observer = Some(Box::new(observe));
        self
    }
}

impl AgentSession {
    pub(crate) fn observe(&mut self, observed: Observed<'_>) {
        if let Some(observer) = &mut self.observer {
            observer(observed);
        }
    }

    /// Returns how much virtual time the work for a task takes. `None`: the executor is not simulated.
    pub(crate) fn simulated_work(&mut self) -> Option<Duration> {
        self.observer.as_ref()?;
        let work_ms = self.rng.random_range(0..WORK_MAX_MS);
        Some(Duration::from_millis(work_ms))
    }
}
