//! Reregistration of agents after a disconnection, a partition, or a change of the master.

use std::hint::black_box;

use api::agent::{Agenting, KillTask, Refused, Reregistered, ShutdownFramework, TaskOf};
use api::master::{ConversionOutcome, Reregister};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{AgentId, AgentInfo, FrameworkId, TaskId, TaskState};

use crate::agents::transitions::{AgentKey, Ticket, Transition};
use crate::audit::MachineEvent;
use crate::cluster::{Agent, Readmission, Report};
use crate::process::MasterProcess;
use crate::registry::Operation;

/// Maximum number of tasks, executors and frameworks in the report of an agent. A message can
/// hardly contain more.
const MAX_REPORTED: usize = 100_000;
/// Size of one allocation, in bytes. It is below the size for which glibc uses `mmap`.
const ROOM: usize = 120 << 10;
/// Maximum number of tasks that are merged before other messages are handled. They take a few milliseconds.
const PORTION_TASKS: usize = 500;
/// Cost of merging an agent without its tasks, as a number of tasks.
const AGENT_TASKS: usize = 20;

/// A verified reregistration.
#[derive(Debug)]
pub(crate) struct Reregistration {
    id: AgentId,
    info: AgentInfo,
    pid: Pid<Agenting>,
    version: String,
    report: Report,
    conversions: Vec<ConversionOutcome>,
    /// Answer to the latest report. `None`: the agent does not wait for one.
    processed: Option<Answer<()>>,
}

impl Reregistration {
    /// Answers the report. If the agent is not registered afterwards, it repeats the report.
    fn answer(&mut self) {
        if let Some(processed) = self.processed.take() {
            processed.send(());
        }
    }
}

impl Handler<Reregister> for MasterProcess {
    type Result = Later<()>;

    /// Answers once the report is processed and stored. Until then, the agent does not repeat it.
    fn handle(&mut self, message: Reregister, ctx: &mut Context<Self>) -> Later<()> {
        let id = message.info.id.clone();
        let (processed, later) = Later::new();
        self.check_report(message, ctx);
        match id.and_then(|id| self.transitions.report_mut(&id)) {
            Some(reregistration) => reregistration.processed = Some(processed),
            None => processed.send(()),
        }
        later
    }
}

impl MasterProcess {
    /// Checks the report of an agent, and reregisters the agent.
    fn check_report(&mut self, message: Reregister, ctx: &mut Context<Self>) {
        self.metrics.received("Reregister");
        self.reports += 1;
        if ctx.sender() != Some(message.agent.upid()) {
            return self.drop_message("Reregister", "the sender is not the agent", ctx);
        }
        if self.too_old.refuse(message.agent.upid(), &message.info) {
            return self.drop_message("Reregister", "the release is too old", ctx);
        }
        let Some(id) = message.info.id.clone() else {
            return self.drop_message("Reregister", "the agent has no id", ctx);
        };
        let info = self.with_user(message.info, ctx);
        let message = Reregister { info, ..message };
        let known = self.cluster.agent(&id);
        if self.requester(ctx).login().is_some()
            && known.is_some_and(|known| known.info.only_user != message.info.only_user)
        {
            return self.drop_message("Reregister", "the agent belongs to another user", ctx);
        }
        let key = AgentKey::At(id.clone(), message.agent.upid().clone());
        if let Err(conflict) = self.transitions.check(&key, Transition::Returning(())) {
            return self.drop_message("Reregister", conflict.reason(), ctx);
        }
        if !self.refuse_return(&id, &message, ctx) {
            self.verify_and_reregister(id, message, ctx);
        }
    }

    /// Refuses an agent that is gone, invalid, or on a machine that is down. Returns true if it is refused.
    pub(super) fn refuse_return(
        &self,
        id: &AgentId,
        message: &Reregister,
        ctx: &Context<Self>,
    ) -> bool {
        let reported = message.tasks.len() + message.executors.len() + message.frameworks.len();
        let reason = if self.cluster.is_gone(id) {
            "Agent has been marked gone"
        } else if message.info.validate().is_err() || reported > MAX_REPORTED {
            "the agent or its report is invalid"
        } else {
            return self.is_on_down_machine(&message.info, &message.agent, ctx);
        };
        ctx.tell(&message.agent, Refused::because(reason.to_owned()));
        true
    }

    /// Reregisters an agent whose id is verified.
    pub(super) fn reregister(&mut self, id: AgentId, message: Reregister, ctx: &mut Context<Self>) {
        let Reregister {
            info,
            agent: pid,
            version,
            mut frameworks,
            executors,
            tasks,
            claim: _,
            conversions,
        } = message;
        if !tasks.is_empty() {
            make_room();
        }
        // The reports of a whole cluster may wait at the same time, so they keep only what the merge needs.
        frameworks.retain(|info| {
            let id = info.id.as_ref();
            id.is_some_and(|id| self.cluster.framework(id).is_none())
        });
        frameworks.shrink_to_fit();
        let (upid, cost) = (pid.upid().clone(), AGENT_TASKS + tasks.len());
        let reregistration = Box::new(Reregistration {
            id: id.clone(),
            info: info.clone(),
            pid,
            version,
            report: Report::new(frameworks, executors, tasks),
            conversions,
            processed: None,
        });
        let key = AgentKey::At(id.clone(), upid.clone());
        let ticket = match self.transitions.begin(key, Transition::Returning(reregistration)) {
            Ok(begun) => begun.ticket,
            Err(conflict) => return self.drop_message("Reregister", conflict.reason(), ctx),
        };
        let other = self.cluster.agent_at(&upid);
        if let Some(other) = other.map(|agent| agent.id.clone()).filter(|other| *other != id) {
            self.replace_agent(&other, "another agent reregistered at its address", ctx);
        }
        if self.cluster.agent(&id).is_none() {
            self.store_return(Operation::MarkReachable { info, upid }, ticket, cost, ctx);
        } else if let Some(reregistration) = self.transitions.end_return(ticket) {
            self.take_back(*reregistration, ctx);
        }
    }

    /// Stores that an agent returns that was removed, or that only an earlier master knew. Its report is merged
    /// afterwards. `cost`: cost of the merge, as a number of tasks.
    fn store_return(
        &mut self,
        operation: Operation,
        ticket: Ticket,
        cost: usize,
        ctx: &mut Context<Self>,
    ) {
        ctx.defer(self.registrar.apply(operation), move |this, outcome, ctx| {
            if let Err(error) = outcome {
                if let Some(mut reregistration) = this.transitions.end_return(ticket) {
                    tracing::warn!(agent = %reregistration.id, %error, "agent could not reregister");
                    reregistration.answer();
                    this.answer_asked(&reregistration.id, ctx);
                }
            } else if this.transitions.queue_merge(ticket, cost) {
                this.merge_portion(ctx);
            }
        });
    }

    /// Reverts a canceled return in the registry, so that the next master does not wait for the agent.
    pub(super) fn revert_return(
        &mut self,
        mut reregistration: Reregistration,
        ctx: &Context<Self>,
    ) {
        reregistration.answer();
        let agent_id = reregistration.id;
        self.answer_asked(&agent_id, ctx);
        let operation = match self.cluster.unreachable_agent(&agent_id) {
            Some(lost) => Operation::MarkUnreachable { agent_id, since_ms: lost.since_ms },
            None if self.recovered.contains_key(&agent_id) => return, // it is still awaited
            None => Operation::Remove(agent_id),
        };
        drop(self.registrar.apply(operation));
    }

    /// Merges the oldest stored reports. The next portion runs after the messages that are in the mailbox by now, so
    /// requests do not wait for a whole cluster.
    fn merge_portion(&mut self, ctx: &mut Context<Self>) {
        let portion = self.transitions.take_portion(PORTION_TASKS);
        if portion.is_empty() {
            return;
        }
        for ticket in portion {
            if let Some(reregistration) = self.transitions.end_return(ticket) {
                self.readmit(*reregistration, ctx);
            }
        }
        ctx.local().run(Self::merge_portion);
    }

    /// Adds an agent whose return is stored.
    fn readmit(&mut self, mut reregistration: Reregistration, ctx: &mut Context<Self>) {
        reregistration.answer();
        let Reregistration { id, info, pid, .. } = &reregistration;
        let (id, version) = (id.clone(), reregistration.version.clone());
        let mut agent = Agent::new(id.clone(), info.clone(), pid.clone(), version);
        agent.registered_ms = unix_ms();
        let recovered = self.recovered.remove(&id);
        if recovered.is_some() {
            self.awaited.returned(self.started.elapsed());
        }
        self.cluster.add_agent(agent);
        if recovered.is_none() {
            self.machine_event(MachineEvent::Returned, &id, ctx);
        }
        if let Some(deactivation) = recovered.and_then(|record| record.deactivation) {
            self.cluster.set_deactivation(&id, deactivation);
        }
        self.agent_added(&id);
        self.take_back(reregistration, ctx);
        self.recall_ended(&id, ctx);
        self.agent_is_back(ctx);
        self.end_on_down_machine(&id, ctx);
    }

    /// Merges the report of an agent, answers it, and lets the allocator offer it.
    fn take_back(&mut self, reregistration: Reregistration, ctx: &mut Context<Self>) {
        let Reregistration { id, info, pid, version, report, conversions, .. } = reregistration;
        self.rescind_agent_offers(&id, ctx);
        let Some(old) = self.cluster.agent(&id).map(|agent| agent.pid.clone()) else {
            return;
        };
        let known = self.registrar.registry().agent(&id);
        let held = known.map(|record| record.info.resources.held());
        let has_other_holdings = held.is_some_and(|held| held != info.resources.held());
        if old != pid {
            ctx.unlink(old.upid());
            self.cluster.move_agent(&id, pid.clone());
        }
        if old != pid || has_other_holdings {
            // The next master has to expect the agent at its new address.
            drop(
                self.registrar.apply(Operation::MarkReachable {
                    info: info.clone(),
                    upid: pid.upid().clone(),
                }),
            );
        }
        if let Some(agent) = self.cluster.agent_mut(&id) {
            agent.info = AgentInfo { id: Some(id.clone()), ..info };
            agent.version = version;
            agent.connected = true;
            agent.disconnected_ms = None;
            agent.reregistered_ms = Some(unix_ms());
        }
        tracing::info!(agent = %id, %pid, tasks = report.tasks().len(), "agent reregistered");
        self.metrics.agent_reregistrations += 1;
        let added = self.unknown_to_watchers(&report);
        let ended = self.newly_ended(&report);
        let mut readmission = self.cluster.readmit(&id, report, unix_ms());
        for framework_id in &readmission.recovered {
            self.framework_added(framework_id);
        }
        for (framework_id, task_id) in &added {
            self.task_added(framework_id, task_id);
        }
        self.announce_return(&id, std::mem::take(&mut readmission.used), &ended);
        self.watch_agent(&id, ctx);
        self.follow_up(id.clone(), pid, readmission, ctx);
        self.settle_conversions(&id, conversions, ctx);
        self.answer_asked(&id, ctx);
        self.tell_to_drain(&id, ctx);
        self.look_after_drain(&id, ctx);
        self.debug_check_invariants();
    }

    /// Returns the unknown tasks of a report, if operators follow the events of the cluster.
    fn unknown_to_watchers(&self, report: &Report) -> Vec<(FrameworkId, TaskId)> {
        if self.watchers.is_empty() {
            return Vec::new();
        }
        let unknown = report.tasks().filter(|task| {
            let framework = self.cluster.framework(&task.framework_id);
            framework.is_none_or(|framework| framework.task(&task.task_id).is_none())
        });
        let named = unknown.map(|task| (task.framework_id.clone(), task.task_id.clone()));
        named.collect()
    }

    /// Sends the messages that result from the report of an agent.
    fn follow_up(
        &mut self,
        agent_id: AgentId,
        pid: Pid<Agenting>,
        readmission: Readmission,
        ctx: &mut Context<Self>,
    ) {
        let Readmission { shut_down, kill, unknown, told, recovered, used: _ } = readmission;
        let reregistered = Reregistered {
            agent_id: agent_id.clone(),
            master: self.info.clone(),
            silence: self.options.agent_silence(),
            unknown,
        };
        ctx.tell(&pid, reregistered);
        if let Some(agent) = self.cluster.agent(&agent_id) {
            self.tell_rules(&pid, &agent.info, None, ctx);
        }
        for framework_id in shut_down {
            ctx.tell(&pid, ShutdownFramework { framework_id });
        }
        for (of, kill_policy) in kill {
            let TaskOf { framework_id, task_id } = of;
            let kill = KillTask { framework_id, task_id, kill_policy };
            ctx.tell(&pid, kill);
        }
        for (framework_id, status) in told {
            // Other tasks had ended before, and were counted then.
            if matches!(status.state, TaskState::Gone | TaskState::Lost) {
                self.metrics.ended(&framework_id, status.state, status.source, status.reason);
            }
            self.task_updated(&framework_id, &status, status.state);
            self.update(&framework_id, status, ctx);
        }
        self.await_recovered(&recovered, ctx);
    }
}

/// Grows the heap before many tasks are added. Without this, the heap of a thread grows page by
/// page, and other threads wait each time: 100,000 tasks take ten times as long.
fn make_room() {
    drop(black_box(Vec::<u8>::with_capacity(ROOM)));
}
