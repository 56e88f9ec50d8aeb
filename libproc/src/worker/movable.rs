//! Tasks that any worker may poll. A task of tokio stays on its thread, also while a handler blocks that thread.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, Wake, Waker};

use parking_lot::Mutex;

/// Maximum number of polls before the processes of the thread run again.
const POLLS_MAX: usize = 64;

type Boxed = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    /// The tasks that this thread polls, and the number of its worker.
    static HERE: OnceCell<(Arc<Tasks>, usize)> = const { OnceCell::new() };
}

/// The movable tasks of a node.
#[derive(Default)]
pub(super) struct Tasks(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    ready: VecDeque<Job>,
    /// The workers that wait for tasks, with their numbers.
    idle: Vec<(usize, Waker)>,
}

struct Job {
    future: Boxed,
    task: Arc<Task>,
}

struct Task {
    tasks: Arc<Tasks>,
    state: Mutex<State>,
}

enum State {
    Waiting(Job),
    /// The task is queued, is being polled, or has completed.
    Active,
    /// The task was woken while it was active.
    Woken,
}

/// Returns true if [`spawn_movable`] creates movable tasks on this thread.
pub(crate) fn has_movable_tasks() -> bool {
    HERE.with(|here| here.get().is_some())
}

/// Starts a task that any worker may poll. If this worker cannot get a substitute, the task stays on its thread.
pub(crate) fn spawn_movable(future: Boxed) {
    HERE.with(|here| match here.get() {
        Some((tasks, _)) => {
            let task = Arc::new(Task { tasks: tasks.clone(), state: Mutex::new(State::Active) });
            tasks.push(Job { future, task });
        }
        None => crate::task::spawn(future),
    });
}

impl Tasks {
    /// Registers this thread as that of `worker`.
    pub(super) fn join(self: &Arc<Self>, worker: usize) {
        HERE.with(|here| _ = here.get_or_init(|| (self.clone(), worker)));
    }

    /// Queues a job. A worker wakes only itself, because waking another thread takes longer than most polls.
    fn push(self: &Arc<Self>, job: Job) {
        let own = HERE.try_with(|it| it.get().filter(|it| Arc::ptr_eq(&it.0, self)).map(|it| it.1));
        let own = own.ok().flatten();
        let mut queue = self.0.lock();
        queue.ready.push_back(job);
        let chosen = queue.idle.iter().rposition(|idle| own.is_none_or(|own| own == idle.0));
        let chosen = chosen.map(|position| queue.idle.swap_remove(position));
        drop(queue);
        if let Some((_, waker)) = chosen {
            waker.wake();
        }
    }

    /// Wakes all workers. Blocked ones are then not chosen again until they continue.
    pub(super) fn wake_all(&self) {
        let idle = std::mem::take(&mut self.0.lock().idle);
        idle.into_iter().for_each(|(_, waker)| waker.wake());
    }

    /// Polls ready tasks on the thread of `worker`. Never completes.
    pub(super) fn poll(&self, worker: usize, cx: &task::Context<'_>) -> Poll<()> {
        for _ in (0..POLLS_MAX).take_while(|_| tokio::task::coop::has_budget_remaining()) {
            let mut queue = self.0.lock();
            let Some(job) = queue.ready.pop_front() else {
                queue.idle.push((worker, cx.waker().clone()));
                return Poll::Pending;
            };
            drop(queue);
            job.poll();
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Job {
    fn poll(mut self) {
        let (task, waker) = (self.task.clone(), Waker::from(self.task.clone()));
        let poll = || {
            let polled = self.future.as_mut().poll(&mut task::Context::from_waker(&waker));
            polled.is_pending().then_some(self)
        };
        let Ok(Some(job)) = catch_unwind(AssertUnwindSafe(poll)) else { return };
        let mut state = task.state.lock();
        match std::mem::replace(&mut *state, State::Active) {
            State::Woken => task.tasks.push(job),
            State::Active | State::Waiting(_) => *state = State::Waiting(job),
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        let mut state = self.state.lock();
        if let State::Waiting(job) = std::mem::replace(&mut *state, State::Woken) {
            *state = State::Active;
            drop(state);
            self.tasks.push(job);
        }
    }
}
