//! Ends replaced executors when they are idle. Only the master knows all tasks of earlier schedulers.

use std::time::Duration;

use api::master::{GetTasks, TASKS_MAX, TaskSelection};
use libproc::prelude::*;
use types::{AgentId, ExecutorId, FrameworkId};

use super::SchedulerProcess;
use crate::calls::Call;
use crate::framework::Framework;
use crate::master_client::MasterClient;
use crate::session::Input;

/// Pause between two checks.
const PAUSE: Duration = Duration::from_secs(2);
/// Time limit for the list of an agent's tasks.
const ANSWER: Duration = Duration::from_secs(10);

impl<F: Framework + ?Sized> SchedulerProcess<F> {
    /// Ends the replaced executors that have no tasks, and repeats this while others remain.
    pub(super) fn end_replaced_executors(&mut self, ctx: &mut Context<Self>) {
        if self.is_checking_executors || !self.calls.executors.has_replaced() {
            return;
        }
        let Some(framework_id) = self.calls.framework_id() else { return };
        self.is_checking_executors = true;
        let (master, candidates) = (self.client.clone(), self.calls.executors.unused());
        let checked = async move {
            let mut idle = Vec::new();
            for key in candidates {
                if is_idle(&master, &framework_id, &key).await? {
                    idle.push(key);
                }
            }
            Ok::<_, AskError>(idle)
        };
        ctx.defer(checked, |this, idle, ctx| {
            // Apache Mesos does not support the request. The checks are not resumed.
            if matches!(idle, Err(AskError::NotAccepted)) {
                return tracing::warn!("this master cannot report idle executors: end replaced ones yourself");
            }
            let idle = idle.unwrap_or_else(|error| {
                tracing::warn!(%error, "could not check whether replaced executors are idle, retrying");
                Vec::new()
            });
            for (agent_id, executor_id) in this.calls.executors.end(idle) {
                tracing::info!(agent = %agent_id, executor = %executor_id, "ending a replaced executor");
                this.run(Input::Called(Call::ShutdownExecutor { agent_id, executor_id }), ctx);
            }
            ctx.after(PAUSE, |this, ctx| {
                this.is_checking_executors = false;
                this.end_replaced_executors(ctx);
            });
        });
    }
}

/// Asks the master whether an executor has no tasks.
async fn is_idle(
    master: &MasterClient,
    framework_id: &FrameworkId,
    (agent_id, executor_id): &(AgentId, ExecutorId),
) -> Result<bool, AskError> {
    let select = TaskSelection { agent_id: Some(agent_id.clone()), ..TaskSelection::default() };
    let request = GetTasks { framework_id: Some(framework_id.clone()), ended: false, select };
    let tasks = master.ask(request, ANSWER).await?;
    let is_used = tasks.iter().any(|it| it.task.executor_id.as_ref() == Some(executor_id));
    Ok(!is_used && tasks.len() < TASKS_MAX)
}
