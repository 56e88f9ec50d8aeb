//! Background tasks that continue when their caller stops waiting. They run beside a process of the
//! node and end with it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use libproc::prelude::*;
use tokio::sync::{mpsc, oneshot};

use crate::StorageError;

protocol! {
    /// Has no messages: the process only owns the tasks.
    pub(super) protocol Silent {}
}

type Task = BoxFuture<'static, ()>;

/// Starts background tasks. Cheap to clone; the process ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct BackgroundTasks {
    tasks: mpsc::UnboundedSender<Task>,
}

impl BackgroundTasks {
    pub(super) fn new(node: &Node) -> BackgroundTasks {
        let (tasks, waiting) = mpsc::unbounded_channel();
        let waiting = Some(waiting);
        node.spawn_anonymous(Worker { waiting });
        BackgroundTasks { tasks }
    }

    /// Runs a task in the background.
    pub(super) fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        if self.tasks.send(Box::pin(task)).is_err() {
            tracing::debug!("node has shut down, dropping a background task of its variables");
        }
    }

    /// Runs work to its end in the background, even if the returned future is dropped, and returns
    /// its result.
    pub(super) async fn finish<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, StorageError>> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (answer, answered) = oneshot::channel();
        self.start(async move {
            // Fails if the caller no longer waits for the result.
            let _ = answer.send(work.await);
        });
        let gone = |error| Err(StorageError::Unknown(Arc::new(error)));
        answered.await.unwrap_or_else(gone)
    }
}

struct Worker {
    waiting: Option<mpsc::UnboundedReceiver<Task>>,
}

impl Actor for Worker {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let Some(mut waiting) = self.waiting.take() else {
            return;
        };
        let tasks = async move {
            while let Some(task) = waiting.recv().await {
                tokio::task::spawn_local(task);
            }
        };
        ctx.defer(tasks, |_, (), ctx| ctx.stop());
    }
}

impl Process for Worker {
    type Protocol = Silent;
    const STARTS_TRACES: bool = false;
}
