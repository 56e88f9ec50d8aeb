//! Requests of operators to kill tasks or end frameworks.

use api::authority::Requester;
use api::master::{KillTask, TeardownFramework};
use libproc::prelude::*;
use types::{FrameworkId, TaskId};

use crate::audit::Action;
use crate::cluster::Framework;
use crate::process::MasterProcess;
use crate::schedulers::failover::Farewell;
use crate::schedulers::from_scheduler::KilledBy;

impl Handler<KillTask> for MasterProcess {
    type Result = Reply<Result<(), String>>;
    fn handle(&mut self, message: KillTask, ctx: &mut Context<Self>) -> Self::Result {
        let KillTask { task_id, framework_id } = message;
        let client = self.requester(ctx);
        let found = self.find_task(&task_id, framework_id.as_ref(), &client);
        let killed = found.and_then(|framework_id| {
            let action = Action::KillTask(framework_id.clone(), task_id.clone());
            let change = self.permit(&client, action);
            let change = change.map_err(|refused| refused.to_string())?;
            let by = KilledBy::Operator(Box::new(change));
            self.kill(&framework_id, task_id, None, None, by, ctx);
            Ok(())
        });
        self.debug_check_invariants();
        Reply(killed)
    }
}

impl Handler<TeardownFramework> for MasterProcess {
    type Result = Reply<Result<(), String>>;
    fn handle(&mut self, message: TeardownFramework, ctx: &mut Context<Self>) -> Self::Result {
        let id = message.framework_id;
        let client = self.requester(ctx);
        if self.cluster.framework(&id).is_some() && self.shows(&client, &id) {
            let action = Action::EndFramework(id.clone());
            return Reply(match self.permit(&client, action) {
                Ok(change) => {
                    self.remove_framework(&id, Farewell::Told(Box::new(change)), ctx);
                    Ok(())
                }
                Err(refused) => Err(refused.to_string()),
            });
        }
        Reply(Err(if self.cluster.is_completed(&id) {
            format!("the framework {id} has already ended")
        } else {
            format!("unknown framework {id}")
        }))
    }
}

impl MasterProcess {
    /// Finds the framework of a task that a client may see. If several frameworks have a task with this id, the caller
    /// has to name one.
    pub(crate) fn find_task(
        &self,
        task_id: &TaskId,
        framework_id: Option<&FrameworkId>,
        viewer: &Requester,
    ) -> Result<FrameworkId, String> {
        let asked = |framework: &&Framework| framework_id.is_none_or(|id| framework.id == *id);
        let alive = |framework: &&Framework| {
            let task = framework.task(task_id);
            task.is_some_and(|task| !task.state.is_terminal())
                || framework.unreachable_task(task_id).is_some()
        };
        let seen = |framework: &&Framework| self.shows_task(viewer, &framework.id, task_id);
        let found = self.cluster.frameworks().filter(asked).filter(alive);
        let mut found = found.filter(seen);
        match (found.next(), found.next()) {
            (Some(framework), None) => Ok(framework.id.clone()),
            (Some(_), Some(_)) => {
                Err(format!("several frameworks have a task {task_id}: name the framework"))
            }
            (None, _) => {
                Err(so_far(format!("no running task has the id {task_id}"), self.recovered.len()))
            }
        }
    }
}

/// Adds to an error about something unknown that agents may still report it, after the master has changed. `awaited`:
/// the number of these agents.
pub(crate) fn so_far(error: String, awaited: usize) -> String {
    match awaited {
        0 => error,
        1 => format!("{error}. An agent has not connected to this master yet: try again"),
        agents => {
            format!("{error}. {agents} agents have not connected to this master yet: try again")
        }
    }
}
