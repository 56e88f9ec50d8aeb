//! Input of a session: that of a process of the agent, or of a task with a terminal.

use std::io;
use std::sync::Arc;

use api::executor::{Executing, TaskInput, TaskWindow};
use api::session::Window;
use executor::ends::Input;
use libproc::{Node, Pid};
use types::TaskId;

/// Destination of input.
#[derive(Clone)]
pub(crate) enum Keys {
    /// A process that the agent has started.
    Process(Arc<Input>),
    /// A task, which gets its input from its executor.
    Task { node: Node, executor: Pid<Executing>, task_id: TaskId },
}

impl Keys {
    /// Passes on input, and waits until there is space for more. An empty input closes the stream,
    /// except on a terminal, where clients send Ctrl-D.
    ///
    /// # Errors
    /// The process no longer reads.
    pub(crate) async fn write(&self, data: &[u8]) -> io::Result<()> {
        match self {
            Keys::Process(input) => input.write(data).await,
            Keys::Task { node, executor, task_id } => {
                let (task_id, data) = (task_id.clone(), data.to_vec());
                let written = node.ask(executor, TaskInput { task_id, data }).await;
                written.map_err(io::Error::other)
            }
        }
    }

    /// Changes the size of the terminal.
    pub(crate) fn resize(&self, window: Window) {
        match self {
            Keys::Process(input) => input.resize(window),
            Keys::Task { node, executor, task_id } => {
                let task_id = task_id.clone();
                node.tell(executor, TaskWindow { task_id, window });
            }
        }
    }
}
