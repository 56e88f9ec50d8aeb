//! Lets concurrent requests share one blocking task.
//!
//! Each runtime with a request in a batch starts a blocking task. The first task does the work, and the others wait for
//! it. So a request does not depend on another runtime or on another request's future, a paused clock does not advance
//! during the work, and no thread keeps the file open after the last request.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::{BoxFuture, FutureExt as _, Shared, TryFutureExt as _};
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};
use tokio::task::JoinError;

/// Completes when a blocking task has ended.
type Task = Shared<BoxFuture<'static, Result<(), Arc<JoinError>>>>;

/// Collects requests in batches.
pub(super) struct Batches<T> {
    latest: Mutex<Weak<Batch<T>>>,
}

impl<T> Batches<T> {
    pub(super) fn new() -> Batches<T> {
        Batches { latest: Mutex::default() }
    }

    /// Adds a request to the open batch, or to a new one, and returns that batch.
    pub(super) fn add(&self, request: T) -> Arc<Batch<T>> {
        let mut latest = self.latest.lock();
        if let Some(batch) = &latest.upgrade()
            && let Some(requests) = &mut *batch.requests.lock()
        {
            requests.push(request);
            return Arc::clone(batch);
        }
        let requests = Mutex::new(Some(vec![request]));
        let batch = Arc::new(Batch { requests, tasks: Mutex::default(), done: OnceLock::new() });
        *latest = Arc::downgrade(&batch);
        batch
    }
}

/// Requests that are handled together.
pub(super) struct Batch<T> {
    /// `None`: the batch is closed.
    requests: Mutex<Option<Vec<T>>>,
    tasks: Mutex<Vec<(Id, Task)>>,
    done: OnceLock<()>,
}

impl<T: Send + 'static> Batch<T> {
    /// Returns the requests in their order. Later requests form a new batch.
    pub(super) fn close(&self) -> Vec<T> {
        self.requests.lock().take().unwrap_or_default()
    }

    /// Runs `work` once per batch. It must [close](Batch::close) the batch and handle the requests.
    pub(super) fn run(self: Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) -> Task {
        let (runtime, mut tasks) = (Handle::current(), self.tasks.lock());
        if let Some((_, task)) = tasks.iter().find(|(id, _)| *id == runtime.id()) {
            return task.clone();
        }
        let batch = Arc::clone(&self);
        let task = runtime.spawn_blocking(move || {
            batch.done.get_or_init(|| work(&batch));
        });
        let task = task.map_err(Arc::new).boxed().shared();
        tasks.push((runtime.id(), task.clone()));
        task
    }
}
