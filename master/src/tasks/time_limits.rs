//! Time limits of running tasks: changes by operators, and the end of tasks whose executors ignore their limit.

use std::time::Duration;

use allocator::Command;
use api::agent::{self, TaskOf};
use api::authority::Requester;
use api::master::SetTimeLimit;
use libproc::AskError;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{ExecutorKind, MAX_TASK_DURATION, Reason, Task, format_duration};

use crate::audit::Action;
use crate::cluster::Agent;
use crate::process::MasterProcess;
use crate::tasks::preemption::entry_of;

/// Maximum time for an agent to confirm a new limit. Clients wait longer for the master.
const AGENT_ANSWER: Duration = Duration::from_secs(4);

impl Handler<SetTimeLimit> for MasterProcess {
    type Result = Later<Result<(), String>>;
    fn handle(&mut self, message: SetTimeLimit, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let (client, limit) = (self.requester(ctx), message.limit);
        let change =
            match self.permit(&client, Action::SetTimeLimit(message.task_id.clone(), limit)) {
                Ok(change) => change,
                Err(refused) => {
                    answer.send(Err(format!("only operators can change it. {refused}")));
                    return later;
                }
            };
        let finish = move |outcome: Result<(), String>| {
            match &outcome {
                Ok(()) => change.done(),
                Err(error) => change.failed(error),
            }
            answer.send(outcome);
        };
        let (of, agent) = match self.limited_task(&message, &client) {
            Ok(found) => found,
            Err(error) => {
                finish(Err(error));
                return later;
            }
        };
        let (agent_id, host) = (agent.id.clone(), agent.info.hostname.clone());
        let TaskOf { framework_id, task_id } = of.clone();
        let set = agent::SetTimeLimit { framework_id, task_id, limit };
        let asked = ctx.ask_within(&agent.pid, set, AGENT_ANSWER);
        ctx.defer(asked, move |this, confirmed, _| {
            let outcome = confirmed.unwrap_or_else(|error| Err(unconfirmed(&host, &error)));
            if outcome.is_ok()
                && let Some(task) = this.cluster.set_time_limit(&agent_id, &of, limit)
            {
                this.allocator_client.send(Command::AddTask(agent_id, entry_of(task)));
            }
            finish(outcome);
        });
        later
    }
}

fn unconfirmed(host: &str, error: &AskError) -> String {
    match error {
        AskError::NotAccepted => format!(
            "the agent {host} has an earlier release, which cannot change it: upgrade it, and start the task again"
        ),
        error => format!("the agent {host} has not confirmed it ({error}): try again"),
    }
}

impl MasterProcess {
    /// Returns the task whose limit an operator changes, and its agent.
    fn limited_task(
        &self,
        message: &SetTimeLimit,
        client: &Requester,
    ) -> Result<(TaskOf, &Agent), String> {
        let SetTimeLimit { task_id, framework_id, limit } = message;
        if limit.is_zero() || *limit > MAX_TASK_DURATION {
            return Err("a running task needs a limit above zero, and of at most ten years".into());
        }
        let framework_id = self.find_task(task_id, framework_id.as_ref(), client)?;
        let task = self.cluster.framework(&framework_id).and_then(|it| it.task(task_id));
        let agent = task.and_then(|task| self.cluster.connected_agent(&task.agent_id));
        let Some((task, agent)) = task.zip(agent) else {
            return Err("its agent is not connected: try again when it has returned".to_owned());
        };
        if task.max_completion_time.is_none() {
            return Err("it was started without a time limit: kill it to end it earlier".into());
        }
        Ok((TaskOf::from(task), agent))
    }

    /// Kills the tasks of custom executors that are beyond their time limit, in roles that have one. Only the executors
    /// of agents apply the limit themselves.
    pub(crate) fn stop_overdue_tasks(&mut self, ctx: &Context<Self>) {
        let (now_ms, mut overdue) = (unix_ms(), Vec::new());
        for framework in self.cluster.frameworks().filter(|it| it.executors().next().is_some()) {
            let is_overdue = |task: &&Task| {
                let id = task.executor_id.as_ref();
                let executor = || id.and_then(|id| framework.executor(&task.agent_id, id));
                task.ends_by_ms().is_some_and(|ends_ms| ends_ms < now_ms)
                    && !task.state.is_terminal()
                    && executor().is_some_and(|it| it.info.kind == ExecutorKind::Custom)
                    && self.role_rules().of(&task.role).default_limit().is_some()
            };
            for task in framework.tasks().map(|entry| &entry.task).filter(is_overdue) {
                let limit = format_duration(task.max_completion_time.unwrap_or_default());
                let why = format!("Task exceeded its max completion time of {limit}");
                overdue.push(((TaskOf::from(task), task.agent_id.clone()), why));
            }
        }
        self.forget_stopped_tasks();
        for (task, why) in overdue {
            self.stop_task(task, (Reason::MaxCompletionTimeReached, why), ctx);
        }
    }
}
