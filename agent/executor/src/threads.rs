//! Stops the work of killed tasks that runs on threads. A thread cannot be killed, so the work either returns by
//! itself, or ends with the executor.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use types::TaskId;

use crate::{Calls, Executor};

/// Interval at which an executor with overdue work checks whether its other tasks have ended.
const CHECK: Duration = Duration::from_millis(250);

thread_local! {
    /// The kill flag of the work on this thread.
    static KILLED: RefCell<Weak<AtomicBool>> = const { RefCell::new(Weak::new()) };
}

/// Returns true inside the work of [`Calls::run`] if its task was killed. Long work should then return, so that the
/// executor can keep running.
pub fn is_killed() -> bool {
    KILLED.with_borrow(Weak::upgrade).is_some_and(|killed| killed.load(Ordering::Relaxed))
}

/// The running work of tasks.
#[derive(Debug, Default)]
pub(crate) struct Threads {
    /// Kill flags. Each is dropped when its work returns.
    flags: BTreeMap<TaskId, Weak<AtomicBool>>,
    /// True if the executor stops in order to end such work.
    pub(crate) must_exit: Arc<AtomicBool>,
}

impl Threads {
    /// Returns `work` with a kill flag.
    pub(crate) fn add<T, W: FnOnce() -> T>(
        &mut self,
        task_id: TaskId,
        work: W,
    ) -> impl FnOnce() -> T + use<T, W> {
        let killed = Arc::new(AtomicBool::new(false));
        self.flags.insert(task_id, Arc::downgrade(&killed));
        move || {
            KILLED.set(Arc::downgrade(&killed));
            work()
        }
    }

    /// Forgets work that has returned. A later task may have the same id.
    pub(crate) fn remove(&mut self, task_id: &TaskId) {
        if self.flags.get(task_id).is_some_and(|flag| flag.strong_count() == 0) {
            self.flags.remove(task_id);
        }
    }
}

impl<E: Executor> Calls<'_, E> {
    /// Asks the work of a task to return within `grace`.
    pub(crate) fn kill_work(&mut self, task_id: &TaskId, grace: Duration) {
        let Some(flag) = self.session.threads.flags.remove(task_id) else { return };
        let Some(killed) = flag.upgrade() else { return };
        killed.store(true, Ordering::Relaxed);
        let task = task_id.clone();
        self.after(grace, move |executor, calls| {
            if flag.strong_count() > 0 {
                tracing::warn!(
                    %task,
                    "the work of a killed task continues, so this executor exits when it has no other tasks: \
                     check `executor::is_killed` in long work"
                );
                stop_when_idle(executor, flag, calls);
            }
        });
    }
}

/// Shuts the executor down when it has no tasks, unless the work with this flag returns before.
fn stop_when_idle<E: Executor>(executor: &mut E, flag: Weak<AtomicBool>, calls: &mut Calls<'_, E>) {
    if flag.strong_count() == 0 {
        return;
    }
    if calls.session.tasks.ids().next().is_some() {
        calls.after(CHECK, move |executor, calls| stop_when_idle(executor, flag, calls));
    } else if !calls.session.threads.must_exit.swap(true, Ordering::Relaxed) {
        executor.shutdown(calls);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use types::{TaskInfo, TaskState};

    use super::*;
    use crate::testing::{self, task};

    /// Runs work that notices its kill, and then continues until the executor shuts down.
    struct Overdue(Arc<Barrier>);

    impl Executor for Overdue {
        fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
            let shutdown = self.0.clone();
            calls.run(task, move |_| {
                while !is_killed() {
                    std::thread::yield_now();
                }
                shutdown.wait();
                Ok("")
            });
        }

        fn shutdown(&mut self, calls: &mut Calls<'_, Self>) {
            std::mem::replace(&mut self.0, Arc::new(Barrier::new(1))).wait();
            calls.message(b"shutdown".to_vec());
        }
    }

    #[test]
    fn killed_work_that_continues_ends_the_executor() {
        testing::run(Overdue(Arc::new(Barrier::new(2))), async |agent| {
            agent.launch(task("t", ""));
            assert_eq!(agent.update().await.state, TaskState::Running);
            agent.kill_with_grace("t", Duration::ZERO);
            assert_eq!(agent.update().await.state, TaskState::Killed);
            assert_eq!(agent.message().await, b"shutdown");
        });
    }
}
