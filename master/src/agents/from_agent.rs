//! Messages from agents. Reregistration has a [file](super::reregistration) of its own.

use api::agent::{AcknowledgeUpdate, Registered, ShutdownFramework};
use api::master::{ExecutorExited, Register, ToFramework, Unregister, UpdateStatus};
use api::scheduler;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{AgentId, AgentInfo, MAX_DATA_BYTES, TaskStatus};

use crate::agents::transitions::{AgentKey, Begun, Transition};
use crate::audit::MachineEvent;
use crate::cluster::{Agent, Change};
use crate::process::MasterProcess;
use crate::registry::Operation;

impl Handler<Register> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: Register, ctx: &mut Context<Self>) {
        self.metrics.received("Register");
        let info = self.with_user(message.info, ctx);
        let message = Register { info, ..message };
        let upid = message.agent.upid();
        if ctx.sender() != Some(upid) {
            return self.drop_message("Register", "the sender is not the agent", ctx);
        }
        if self.too_old.refuse(upid, &message.info) {
            return self.drop_message("Register", "the release is too old", ctx);
        }
        if let Err(conflict) =
            self.transitions.check(&AgentKey::New(upid.clone()), Transition::Admitting)
        {
            return self.drop_message("Register", conflict.reason(), ctx);
        }
        if let Err(error) = message.info.validate() {
            let reason = format!("the agent is invalid: {error}");
            return ctx.tell(&message.agent, api::agent::Refused::because(reason));
        }
        if self.is_on_down_machine(&message.info, &message.agent, ctx) {
            return;
        }
        let here = self.cluster.agent_at(upid).cloned();
        match here {
            Some(agent) if agent.connected => {
                // The agent has not received the answer.
                let registered = self.registered(agent.id);
                ctx.tell(&message.agent, registered);
                self.tell_rules(&message.agent, &message.info, None, ctx);
            }
            Some(agent) => {
                let why = "another agent registered at its address";
                self.replace_agent(&agent.id, why, ctx);
                self.admit(message, ctx);
            }
            None => self.admit(message, ctx),
        }
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    /// Returns the description of an agent with the user that runs its tasks. Agents of another user
    /// of this machine cannot run them as anyone else.
    pub(crate) fn with_user(&self, info: AgentInfo, ctx: &Context<Self>) -> AgentInfo {
        let requester = self.requester(ctx);
        let only_user = requester.login().map(str::to_owned).or(info.only_user);
        AgentInfo { only_user, ..info }
    }

    /// Registers an agent after the registry has stored it.
    fn admit(&mut self, message: Register, ctx: &mut Context<Self>) {
        let Register { info, agent: pid, version } = message;
        let key = AgentKey::New(pid.upid().clone());
        let Begun { ticket, canceled } = match self.transitions.begin(key, Transition::Admitting) {
            Ok(begun) => begun,
            Err(conflict) => return self.drop_message("Register", conflict.reason(), ctx),
        };
        if let Some(reregistration) = canceled {
            self.revert_return(*reregistration, ctx);
        }
        let id = self.ids.agent();
        let info = AgentInfo { id: Some(id.clone()), ..info };
        let operation = Operation::Admit { info: info.clone(), upid: pid.upid().clone() };
        let stored = self.registrar.apply(operation);
        ctx.defer(stored, move |this, outcome, ctx| {
            this.transitions.end(ticket);
            if let Err(error) = outcome {
                return tracing::warn!(agent = %id, %error, "agent could not register");
            }
            tracing::info!(agent = %id, %pid, resources = %info.resources, "agent registered");
            let mut agent = Agent::new(id.clone(), info, pid.clone(), version);
            agent.registered_ms = unix_ms();
            this.cluster.add_agent(agent);
            this.announce_agent(&id);
            this.metrics.agent_registrations += 1;
            this.give_up_former_at(pid.upid(), ctx);
            this.agent_added(&id);
            this.machine_event(MachineEvent::Joined, &id, ctx);
            let registered = this.registered(id.clone());
            ctx.tell(&pid, registered);
            if let Some(agent) = this.cluster.agent(&id) {
                this.tell_rules(&pid, &agent.info, None, ctx);
            }
            this.watch_agent(&id, ctx);
            this.end_on_down_machine(&id, ctx);
            this.debug_check_invariants();
        });
    }

    fn registered(&self, agent_id: AgentId) -> Registered {
        Registered { agent_id, master: self.info.clone(), silence: self.options.agent_silence() }
    }

    /// Removes an agent at once, before the registry has stored that, because another one has its
    /// address.
    pub(crate) fn replace_agent(
        &mut self,
        id: &AgentId,
        why: &'static str,
        ctx: &mut Context<Self>,
    ) {
        debug_assert_eq!(self.transitions.of(id), None, "an agent is removed once");
        let stored = self.registrar.apply(Operation::Remove(id.clone()));
        let agent = id.clone();
        ctx.defer(stored, move |_, outcome, _| {
            if let Err(error) = outcome {
                tracing::error!(%agent, %error, "agent could not be removed");
            }
        });
        self.metrics.agents_replaced += 1;
        self.remove_agent(id, why, ctx);
    }
}

impl Handler<Unregister> for MasterProcess {
    type Result = ();
    fn handle(&mut self, Unregister { agent_id }: Unregister, ctx: &mut Context<Self>) {
        if !self.authorize_agent(&agent_id, "Unregister", ctx) {
            return;
        }
        let ticket = match self.begin_to_leave(&agent_id) {
            Ok(ticket) => ticket,
            Err(conflict) => return self.drop_message("Unregister", conflict.reason(), ctx),
        };
        self.rescind_agent_offers(&agent_id, ctx);
        let stored = self.registrar.apply(Operation::Remove(agent_id.clone()));
        ctx.defer(stored, move |this, outcome, ctx| {
            if let Err(error) = outcome {
                tracing::error!(agent = %agent_id, %error, "agent could not be removed");
            }
            this.transitions.end(ticket);
            this.metrics.agents_unregistered += 1;
            this.remove_agent(&agent_id, "the agent unregistered", ctx);
        });
    }
}

impl Handler<UpdateStatus> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: UpdateStatus, ctx: &mut Context<Self>) {
        if !self.authorize_agent(&message.agent_id, "UpdateStatus", ctx) {
            return;
        }
        if message.status.validate().is_err() {
            return self.drop_message("UpdateStatus", "the status is invalid", ctx);
        }
        let framework_id = message.framework_id.clone();
        if self.cluster.framework(&framework_id).is_none() {
            if self.cluster.is_completed(&framework_id) {
                // The agent was disconnected when the framework was removed.
                ctx.reply::<api::agent::Agenting, _>(ShutdownFramework { framework_id });
            }
            return self.drop_message("UpdateStatus", "unknown framework", ctx);
        }
        let agent_id = message.agent_id.clone();
        self.announce_exit(&message, ctx);
        self.take_in_update(message, ctx);
        self.look_after_drain(&agent_id, ctx);
        self.debug_check_invariants();
    }
}

impl MasterProcess {
    fn take_in_update(&mut self, message: UpdateStatus, ctx: &Context<Self>) {
        let UpdateStatus { agent_id, framework_id, status, latest } = message;
        self.metrics.status_updates += 1;
        let status = TaskStatus {
            agent_id: Some(agent_id.clone()),
            ..self.preemptions.explain(&framework_id, status)
        };
        let change = self.cluster.update_task(&agent_id, &framework_id, &status, latest);
        tracing::debug!(framework = %framework_id, task = %status.task_id, state = %status.state,
            ?change, "task updated");
        let known = change != Change::Unknown;
        match change {
            Change::Ended(freed) => {
                self.count_usage_of(&framework_id, Some(&status.task_id));
                self.metrics.ended(&framework_id, latest, status.source, status.reason);
                self.vacate_task(freed, &status.task_id);
            }
            Change::Alive => self.note_start(&framework_id, &status.task_id),
            Change::Unknown if self.runs_elsewhere(&framework_id, &status) => {
                // The framework would mistake it for an update of the task on the other agent.
                return self.acknowledge_for(&framework_id, &status, ctx);
            }
            Change::Over | Change::Unknown => {}
        }
        if known && status.update_id.is_none() && status.state.is_terminal() {
            // The update needs no acknowledgement, so the task moves to the history now.
            if self.keeps_room(&framework_id, &status.task_id) {
                self.acknowledge_end(framework_id.clone(), status.task_id.clone());
            }
            self.cluster.complete(&framework_id, &status.task_id);
        }
        if known {
            self.task_updated(&framework_id, &status, latest);
        }
        self.update(&framework_id, status, ctx);
    }

    /// Returns whether the framework has a task with this id on another agent.
    fn runs_elsewhere(&self, framework_id: &types::FrameworkId, status: &TaskStatus) -> bool {
        let framework = self.cluster.framework(framework_id);
        framework.is_some_and(|framework| framework.may_run(&status.task_id))
    }

    fn acknowledge_for(
        &self,
        framework_id: &types::FrameworkId,
        status: &TaskStatus,
        ctx: &Context<Self>,
    ) {
        if let Some(update_id) = status.update_id {
            let acknowledge = AcknowledgeUpdate {
                framework_id: framework_id.clone(),
                task_id: status.task_id.clone(),
                update_id,
            };
            ctx.reply::<api::agent::Agenting, _>(acknowledge);
        }
    }
}

impl Handler<ExecutorExited> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ExecutorExited, ctx: &mut Context<Self>) {
        let ExecutorExited { agent_id, framework_id, executor_id, exit } = message;
        if !self.authorize_agent(&agent_id, "ExecutorExited", ctx) {
            return;
        }
        let freed = self.cluster.remove_executor(&framework_id, &agent_id, &executor_id);
        let Some(freed) = freed else {
            // Probably the executor of a command, which is not recorded: its task has an update of
            // its own.
            return self.drop_message("ExecutorExited", "unknown executor", ctx);
        };
        self.vacate_executor(freed, &executor_id);
        if let Some(framework) = self.cluster.framework(&framework_id) {
            let failure =
                scheduler::Failure { agent_id, executor_id: Some(executor_id), exit: Some(exit) };
            self.send_to(framework, failure, ctx);
        }
        self.debug_check_invariants();
    }
}

impl Handler<ToFramework> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ToFramework, ctx: &mut Context<Self>) {
        let ToFramework { agent_id, framework_id, executor_id, data } = message;
        if !self.authorize_agent(&agent_id, "ToFramework", ctx) {
            return;
        }
        let framework = self.cluster.framework(&framework_id);
        let framework = framework.filter(|f| f.is_active() && data.len() <= MAX_DATA_BYTES);
        let Some(framework) = framework else {
            return self.drop_message(
                "ToFramework",
                "too long, or the framework is disconnected",
                ctx,
            );
        };
        let words = scheduler::FromExecutor { agent_id, executor_id, data };
        self.send_to(framework, words, ctx);
    }
}
