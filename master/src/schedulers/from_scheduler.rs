//! Messages from schedulers. Subscriptions are in `subscription`, launches in `launch`, and inverse
//! offers in `machines`.

use allocator::Command;
use api::agent;
use api::master::{
    Accept, Acknowledge, AnswerInverseOffers, Decline, Kill, Reconcile, ReconcileTask, Revive,
    ShutdownExecutor,
};
use api::master::{SetRequests, Suppress, Teardown, ToExecutor, Wait};
use libproc::prelude::*;
use small_code::Collect as _;
use types::{AgentId, FrameworkId, KillPolicy, MAX_DATA_BYTES, TaskId};

use crate::audit::Change;
use crate::process::MasterProcess;
use crate::schedulers::failover::Farewell;

/// Maximum number of reasons for which a framework waits.
const WAITS_MAX: usize = 100;
/// Maximum length of a reason, in bytes.
const REASON_BYTES_MAX: usize = 4_096;

/// The sender of a request to kill a task.
pub(crate) enum KilledBy {
    /// The scheduler of the task.
    Scheduler,
    /// The master, to make room for other tasks or at a time limit.
    Master,
    /// An operator, who may end the task.
    Operator(Box<Change>),
}

/// Handles messages of schedulers with methods of the master. Calls over HTTP use the same methods.
/// `caller` is the address of the scheduler.
macro_rules! scheduler_messages {
    ($($message:ident => $method:ident),* $(,)?) => { $(
        impl Handler<$message> for MasterProcess {
            type Result = ();
            fn handle(&mut self, message: $message, ctx: &mut Context<Self>) {
                let caller = ctx.sender().cloned();
                self.$method(message, caller.as_ref(), ctx);
            }
        }
    )* };
}

scheduler_messages! {
    Accept => accept_offers,
    Decline => decline,
    AnswerInverseOffers => answer_inverse_offers,
    Revive => revive,
    Suppress => suppress,
    SetRequests => set_requests,
    Wait => wait,
    Kill => kill_task,
    ShutdownExecutor => shutdown_executor,
    Acknowledge => acknowledge,
    Reconcile => reconcile,
    ToExecutor => forward_to_executor,
    Teardown => teardown,
}

impl MasterProcess {
    pub(crate) fn teardown(
        &mut self,
        Teardown { framework_id }: Teardown,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        if self.authorize_framework(&framework_id, "Teardown", caller, ctx).is_some() {
            self.remove_framework(&framework_id, Farewell::Silent, ctx);
        }
    }

    pub(crate) fn decline(
        &mut self,
        message: Decline,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let id = &message.framework_id;
        if self.authorize_framework(id, "Decline", caller, ctx).is_none() {
            return;
        }
        for offer in &message.offer_ids {
            let ours = self.cluster.offer(offer);
            if ours.is_some_and(|offer| offer.framework_id == *id) {
                self.metrics.offers_declined += 1;
                self.metrics.frameworks.of(id).offers_declined += 1;
                self.decline_offer(offer, message.filters);
            } else {
                self.metrics.offers_invalid += 1;
            }
        }
        self.debug_check_invariants();
    }

    pub(crate) fn revive(
        &mut self,
        message: Revive,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let Revive { framework_id, roles } = message;
        let Some(framework) = self.authorize_framework(&framework_id, "Revive", caller, ctx) else {
            return;
        };
        if roles.iter().any(|role| !framework.info.roles.contains(role)) {
            return self.drop_message("Revive", "the framework does not have the role", ctx);
        }
        self.metrics.frameworks.of(&framework_id).revive(&roles);
        let revive = Command::Revive(framework_id, roles.into_iter().collect_set());
        self.allocator_client.send(revive);
    }

    pub(crate) fn suppress(
        &mut self,
        message: Suppress,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let Suppress { framework_id, roles } = message;
        let Some(framework) = self.authorize_framework(&framework_id, "Suppress", caller, ctx)
        else {
            return;
        };
        if roles.iter().any(|role| !framework.info.roles.contains(role)) {
            return self.drop_message("Suppress", "the framework does not have the role", ctx);
        }
        let suppressed =
            if roles.is_empty() { framework.info.roles.clone() } else { roles.clone() };
        self.metrics.frameworks.of(&framework_id).suppress(suppressed);
        let suppress = Command::Suppress(framework_id, roles.into_iter().collect_set());
        self.allocator_client.send(suppress);
    }

    pub(crate) fn wait(&mut self, message: Wait, caller: Option<&Upid>, ctx: &mut Context<Self>) {
        let Wait { framework_id, mut reasons } = message;
        if self.authorize_framework(&framework_id, "Wait", caller, ctx).is_none() {
            return;
        }
        reasons.truncate(WAITS_MAX);
        for reason in &mut reasons {
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        }
        if let Some(framework) = self.cluster.framework_mut(&framework_id) {
            framework.waits = reasons;
        }
    }

    pub(crate) fn kill_task(
        &mut self,
        message: Kill,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let Kill { framework_id, task_id, agent_id, kill_policy } = message;
        if self.authorize_framework(&framework_id, "Kill", caller, ctx).is_some() {
            self.kill(&framework_id, task_id, agent_id, kill_policy, KilledBy::Scheduler, ctx);
        }
    }

    /// Sends a kill to the agent of a task, now and whenever it reregisters. Tells the framework the
    /// state of a task that has ended or is unknown.
    pub(crate) fn kill(
        &mut self,
        framework_id: &FrameworkId,
        task_id: TaskId,
        agent_id: Option<AgentId>,
        kill_policy: Option<KillPolicy>,
        by: KilledBy,
        ctx: &Context<Self>,
    ) {
        if let KilledBy::Operator(change) = by {
            change.done();
        }
        let Some(framework) = self.cluster.framework(framework_id) else {
            return;
        };
        let lost = framework.unreachable_task(&task_id).map(|entry| &entry.task);
        let known = framework.task(&task_id).or(lost);
        let elsewhere =
            known.filter(|task| agent_id.as_ref().is_some_and(|id| *id != task.agent_id));
        if let Some(task) = elsewhere {
            let agent = &task.agent_id;
            return tracing::warn!(framework = %framework_id, task = %task_id, %agent, named = ?agent_id,
                "task not killed: it is on another agent than the one named");
        }
        let live = framework.task(&task_id);
        let live = live.filter(|task| !task.state.is_terminal());
        let Some(task) = live else {
            // The task is killed if its agent still has it.
            self.cluster.kill_later(framework_id, &task_id, kill_policy);
            let asked = ReconcileTask { task_id, agent_id };
            if self.reconcile_one(framework_id, &asked, ctx) {
                self.repeat_updates_again(framework_id, ctx);
            }
            return;
        };
        let agent = self.cluster.agent(&task.agent_id);
        if let Some(agent) = agent.filter(|agent| agent.connected) {
            let (framework_id, task_id) = (framework_id.clone(), task_id.clone());
            ctx.tell(&agent.pid, agent::KillTask { framework_id, task_id, kill_policy });
        }
        // The connection may break before the message arrives.
        self.cluster.kill_later(framework_id, &task_id, kill_policy);
    }

    pub(crate) fn acknowledge(
        &mut self,
        message: Acknowledge,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let Acknowledge { framework_id, agent_id, task_id, update_id } = message;
        if self.authorize_framework(&framework_id, "Acknowledge", caller, ctx).is_none() {
            return;
        }
        let Some(agent) = self.cluster.connected_agent(&agent_id) else {
            // The agent repeats the update when it is back, and the framework acknowledges it
            // again.
            return self.drop_message("Acknowledge", "the agent is not connected", ctx);
        };
        let acknowledge = agent::AcknowledgeUpdate {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            update_id,
        };
        ctx.tell(&agent.pid, acknowledge);
        let keeps_room = self.keeps_room(&framework_id, &task_id);
        let ended = self.cluster.acknowledge(&agent_id, &framework_id, &task_id, update_id);
        if ended {
            self.drop_question(&framework_id, &task_id, &agent_id);
            if keeps_room {
                self.acknowledge_end(framework_id, task_id);
            }
        }
        self.look_after_drain(&agent_id, ctx);
        self.debug_check_invariants();
    }

    pub(crate) fn shutdown_executor(
        &mut self,
        message: ShutdownExecutor,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let ShutdownExecutor { framework_id, agent_id, executor_id } = message;
        if self.authorize_framework(&framework_id, "ShutdownExecutor", caller, ctx).is_none() {
            return;
        }
        let Some(agent) = self.cluster.connected_agent(&agent_id) else {
            return self.drop_message("ShutdownExecutor", "the agent is not connected", ctx);
        };
        let shutdown = agent::ShutdownExecutor { framework_id, executor_id };
        ctx.tell(&agent.pid, shutdown);
    }

    pub(crate) fn forward_to_executor(
        &mut self,
        message: ToExecutor,
        caller: Option<&Upid>,
        ctx: &mut Context<Self>,
    ) {
        let ToExecutor { framework_id, agent_id, executor_id, data } = message;
        if self.authorize_framework(&framework_id, "ToExecutor", caller, ctx).is_none() {
            return;
        }
        let agent = self.cluster.connected_agent(&agent_id);
        let Some(agent) = agent.filter(|_| data.len() <= MAX_DATA_BYTES) else {
            return self.drop_message("ToExecutor", "too long, or the agent is not connected", ctx);
        };
        let words = agent::ToExecutor { framework_id, executor_id, data };
        ctx.tell(&agent.pid, words);
    }
}
