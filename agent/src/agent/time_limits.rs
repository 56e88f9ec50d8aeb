//! Changes the time limit of a running task. Its executor has the timer, so the limit outlives a restart of the agent.

use std::time::Duration;

use api::agent::{SetTimeLimit, TaskOf};
use api::executor;
use libproc::AskError;
use libproc::prelude::*;

use crate::agent::Agent;
use crate::agent_state::Phase;

/// Maximum time for the answer of an executor. The master waits longer for the agent.
const EXECUTOR_ANSWER: Duration = Duration::from_secs(3);

impl Handler<SetTimeLimit> for Agent {
    type Result = Later<Result<(), String>>;
    fn handle(&mut self, message: SetTimeLimit, ctx: &mut Context<Self>) -> Self::Result {
        let SetTimeLimit { framework_id, task_id, limit } = message;
        let (answer, later) = Later::new();
        let of = TaskOf::new(&framework_id, &task_id);
        let obeys = self.obeys(ctx);
        let executor = self.state.executor_of(&of).map(|(_, executor)| executor);
        let running = executor.filter(|it| obeys && it.phase() == Phase::Running);
        let Some(process) = running.and_then(|it| it.process.clone()) else {
            answer.send(Err("it is starting or ending: try again when it runs".to_owned()));
            return later;
        };
        let set = executor::SetTimeLimit { task_id, limit };
        let asked = ctx.ask_within(&process, set, EXECUTOR_ANSWER);
        ctx.defer(asked, move |agent, changed, ctx| {
            let problem = match changed {
                Ok(true) => {
                    agent.state.set_time_limit(&of, limit);
                    return agent.once_written(ctx, |_, _| answer.send(Ok(())));
                }
                Ok(false) => "it is being stopped, or is not a single command".to_owned(),
                Err(AskError::NotAccepted) => {
                    "an earlier release has started it, and cannot change it: start it again".into()
                }
                Err(error) => format!("its executor has not confirmed it ({error}): try again"),
            };
            answer.send(Err(problem));
        });
        later
    }
}
