//! Functions that an executor can call: send updates, wait, stop.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use api::agent::ToFramework;
use libproc::env;
use libproc::prelude::{ActorContext as _, Context};
use types::{Source, TaskId, TaskInfo, TaskState, TaskStatus};

use crate::process::{AgentSession, ExecutorProcess, Observed};
use crate::{Executor, Identity, Registration};

/// Connects an [`Executor`] to its agent, its framework and the clock.
pub struct Calls<'a, E: Executor> {
    pub(crate) session: &'a mut AgentSession,
    pub(crate) ctx: &'a mut Context<ExecutorProcess<E>>,
}

impl<E: Executor> Calls<'_, E> {
    /// Returns a status with only the required fields, to be sent with [`update`](Calls::update).
    pub fn status(&self, task_id: &TaskId, state: TaskState) -> TaskStatus {
        TaskStatus::new(task_id.clone(), state, Source::Executor, env::unix_ms())
    }

    /// Sends a status update. It gets an id and is resent until the agent acknowledges it; the
    /// agent then delivers it to the framework.
    ///
    /// Has no effect if the end of the task was reported before.
    pub fn update(&mut self, mut status: TaskStatus) {
        status.shorten();
        let session = &mut *self.session;
        if !session.tasks.accept(&status) {
            let (task, state) = (&status.task_id, status.state);
            return tracing::debug!(%task, %state, "ignoring the update of a task that has ended");
        }
        status.update_id = Some(session.update_id());
        status.source = Source::Executor;
        status.executor_id = Some(session.identity.executor_id.clone());
        if status.state.is_terminal() {
            session.observe(Observed::Ended(&status));
        }
        session.unacknowledged.push(status.clone());
        session.tell_update(status, self.ctx);
    }

    /// Reports that a task is running.
    pub fn running(&mut self, task_id: &TaskId) {
        self.update(self.status(task_id, TaskState::Running));
    }

    /// Reports that a task has succeeded.
    pub fn finished(&mut self, task_id: &TaskId) {
        self.update(self.status(task_id, TaskState::Finished));
    }

    /// Reports that a task has succeeded, with a result of at most 1 MiB. The framework receives it as
    /// `data` of the update. With a larger one, the task fails.
    pub fn finished_with(&mut self, task_id: &TaskId, data: impl Into<Vec<u8>>) {
        let status = self.status(task_id, TaskState::Finished);
        let data = data.into();
        self.update(TaskStatus { data, ..status });
    }

    /// Reports that a task has failed, and why.
    pub fn failed(&mut self, task_id: &TaskId, why: impl Into<String>) {
        let status = self.status(task_id, TaskState::Failed);
        self.update(TaskStatus { message: Some(why.into()), ..status });
    }

    /// Reports that a task was killed on request.
    pub fn killed(&mut self, task_id: &TaskId) {
        self.update(self.status(task_id, TaskState::Killed));
    }

    /// Runs `work` for a task on another thread, where it may block, and reports the start and the end
    /// of the task. The framework receives the returned bytes as `data` of the last update.
    ///
    /// If `work` returns an error or panics, the task fails, and the executor continues. Long work should return when
    /// [`is_killed`](crate::is_killed) is true: see [`kill`](Calls::kill).
    ///
    /// ```
    /// # use executor::prelude::*;
    /// struct Upper;
    ///
    /// impl Executor for Upper {
    ///     fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
    ///         calls.run(task, |task| match String::from_utf8(task.data) {
    ///             Ok(text) => Ok(text.to_uppercase()),
    ///             Err(_) => Err("the data is not valid UTF-8".to_owned()),
    ///         });
    ///     }
    /// }
    /// ```
    pub fn run<D: Into<Vec<u8>> + Send + 'static>(
        &mut self,
        task: TaskInfo,
        work: impl FnOnce(TaskInfo) -> Result<D, String> + Send + 'static,
    ) {
        let task_id = task.task_id.clone();
        self.running(&task_id);
        let simulated = self.session.simulated_work();
        let work = move || catch_unwind(AssertUnwindSafe(|| work(task)));
        let work = self.session.threads.add(task_id.clone(), work);
        let done = async move {
            let done = libproc::blocking(work).await;
            if let Some(time) = simulated {
                tokio::time::sleep(time).await;
            }
            done
        };
        self.defer(done, move |_, done, calls| {
            calls.session.threads.remove(&task_id);
            match done {
                Ok(Ok(data)) => calls.finished_with(&task_id, data),
                Ok(Err(why)) => calls.failed(&task_id, why),
                Err(panic) => calls.failed(&task_id, describe(panic)),
            }
        });
    }

    /// Sends a message to the framework. Delivery is not guaranteed.
    pub fn message(&mut self, data: Vec<u8>) {
        let Identity { framework_id, executor_id, .. } = self.session.identity.clone();
        let message = ToFramework { framework_id, executor_id, data };
        self.ctx.tell(&self.session.agent, message);
    }

    /// Calls `then` after a delay.
    pub fn after(
        &mut self,
        after: Duration,
        then: impl FnOnce(&mut E, &mut Calls<'_, E>) + Send + 'static,
    ) {
        self.ctx.after(after, move |process, ctx| {
            let (executor, mut calls) = process.turn(ctx);
            then(executor, &mut calls);
        });
    }

    /// Awaits `future` without blocking, then calls `then` with its result.
    pub fn defer<F>(
        &mut self,
        future: F,
        then: impl FnOnce(&mut E, F::Output, &mut Calls<'_, E>) + Send + 'static,
    ) where
        F: Future<Output: Send> + 'static,
    {
        self.ctx.defer(future, move |process, output, ctx| {
            let (executor, mut calls) = process.turn(ctx);
            then(executor, output, &mut calls);
        });
    }

    /// Runs `work` on another thread, where it may block, then calls `then` with its result. If
    /// `work` panics, the executor does too.
    pub fn spawn_blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
        then: impl FnOnce(&mut E, T, &mut Calls<'_, E>) + Send + 'static,
    ) {
        self.defer(libproc::blocking(work), then);
    }

    /// Ends the programs of tasks, and then the executor when the agent has acknowledged all updates,
    /// after a minute at the latest.
    pub fn stop(&mut self) {
        self.session.stop(self.ctx);
    }

    /// Ends the executor at once and without notice, as if it had crashed.
    pub fn vanish(&mut self) {
        self.ctx.terminate();
    }

    /// Returns the identity of the executor.
    pub fn identity(&self) -> &Identity {
        &self.session.identity
    }

    /// Returns the agent's reply to the registration. `None`: not registered yet.
    pub fn registration(&self) -> Option<&Registration> {
        self.session.registration.as_ref()
    }
}

/// Returns why the work for a task has no result.
fn describe(panic: Box<dyn Any + Send>) -> String {
    let text = match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => {
            panic.downcast::<&str>().map_or_else(|_| String::new(), |text| (*text).to_owned())
        }
    };
    format!("the executor panicked: {text}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::{self, task};

    /// Runs tasks that say how they end.
    struct Obedient;

    impl Executor for Obedient {
        fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
            calls.run(task, |task| match &task.data[..] {
                b"panic" => panic!("as told"),
                b"fail" => Err("as told".to_owned()),
                b"large" => Ok(vec![0; 20 << 20]), // more than a message can contain
                b"wait" => {
                    std::thread::sleep(Duration::from_millis(10));
                    Ok(task.data)
                }
                _ => Ok(task.data),
            });
        }
    }

    #[test]
    fn work_of_a_task_decides_how_it_ends() {
        testing::run(Obedient, async |agent| {
            for (data, state, message) in [
                ("fine", TaskState::Finished, None),
                ("fail", TaskState::Failed, Some("as told")),
                ("panic", TaskState::Failed, Some("the executor panicked: as told")),
            ] {
                agent.launch(task(data, data));
                assert_eq!(agent.update().await.state, TaskState::Running);
                let ended = agent.update().await;
                assert_eq!((ended.state, ended.message.as_deref()), (state, message));
                let result: &[u8] = if message.is_none() { b"fine" } else { b"" };
                assert_eq!(ended.data, result);
            }
        });
    }

    #[test]
    fn too_large_result_fails_the_task() {
        testing::run(Obedient, async |agent| {
            agent.launch(task("t", "large"));
            assert_eq!(agent.update().await.state, TaskState::Running);
            let ended = agent.update().await;
            assert_eq!(ended.state, TaskState::Failed);
            assert!(ended.message.unwrap().contains("20971520 bytes"));
        });
    }

    #[test]
    fn killed_task_reports_nothing_more() {
        testing::run(Obedient, async |agent| {
            agent.launch(task("long", "wait"));
            assert_eq!(agent.update().await.state, TaskState::Running);
            agent.kill("long");
            let killed = agent.update().await;
            // The work may have been faster than the request.
            assert!(killed.state.is_terminal());
            agent.launch(task("next", ""));
            assert_eq!(agent.update().await.task_id.as_str(), "next");
            assert_eq!(agent.update().await.task_id.as_str(), "next");
        });
    }
}
