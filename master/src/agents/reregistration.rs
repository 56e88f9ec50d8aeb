//! Reregistration of agents after a disconnection, a partition, or a change of the master.

use std::hint::black_box;

use api::agent::{Agenting, KillTask, Refused, Reregistered, ShutdownFramework, TaskOf};
use api::master::{ConversionOutcome, Reregister};
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{AgentId, AgentInfo, FrameworkId, TaskId, TaskState};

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
}

impl Handler<Reregister> for MasterProcess {
    type Result = Later<()>;

    /// Answers once the report is processed and stored. Until then, the agent does not repeat it.
    fn handle(&mut self, message: Reregister, ctx: &mut Context<Self>) -> Later<()> {
        let id = message.info.id.clone();
        let (processed, later) = Later::new();
        self.check_report(message, ctx);
        match id.filter(|id| self.returning.contains(id)) {
            Some(id) => drop(self.unanswered_reports.insert(id, processed)),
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
        if self.returning.contains(&id) || self.admitting.contains(message.agent.upid()) {
            return self.drop_message("Reregister", "the reregistration is being stored", ctx);
        }
        let is_leaving = known.is_some_and(|known| known.leaving);
        if self.cluster.is_gone(&id) {
            let reason = "Agent has been marked gone".to_owned();
            return ctx.tell(&message.agent, Refused::because(reason));
        }
        if self.marking_gone.contains(&id) {
            return self.drop_message("Reregister", "the agent is being marked gone", ctx);
        }
        let reported = message.tasks.len() + message.executors.len() + message.frameworks.len();
        if message.info.validate().is_err() || reported > MAX_REPORTED {
            let reason = "the agent or its report is invalid".to_owned();
            return ctx.tell(&message.agent, Refused::because(reason));
        }
        if self.is_on_down_machine(&message.info, &message.agent, ctx) {
            return;
        }
        if is_leaving {
            return self.drop_message("Reregister", "the agent is being removed", ctx);
        }
        if self.verify_identity(&id, &message, ctx) {
            self.reregister(id, message, ctx);
        }
    }

    /// Reregisters an agent whose id is verified.
    pub(crate) fn reregister(&mut self, id: AgentId, message: Reregister, ctx: &mut Context<Self>) {
        let is_leaving = self.cluster.agent(&id).is_some_and(|agent| agent.leaving);
        let is_changing = self.returning.contains(&id) || self.marking_gone.contains(&id);
        if is_leaving || is_changing || self.cluster.is_gone(&id) {
            return; // since the id was verified: the agent tries again
        }
        let other = self.cluster.agent_at(message.agent.upid());
        if let Some(other) = other.map(|agent| agent.id.clone()).filter(|other| *other != id) {
            self.replace_agent(&other, "another agent reregistered at its address", ctx);
        }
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
        let reregistration = Reregistration {
            id,
            info,
            pid,
            version,
            report: Report::new(frameworks, executors, tasks),
            conversions,
        };
        if self.cluster.agent(&reregistration.id).is_some() {
            self.take_back(reregistration, ctx);
        } else {
            self.store_return(Box::new(reregistration), ctx);
        }
    }

    /// Stores that an agent returns that was removed, or that only an earlier master knew. Its report is merged
    /// afterwards.
    fn store_return(&mut self, reregistration: Box<Reregistration>, ctx: &mut Context<Self>) {
        self.returning.insert(reregistration.id.clone());
        let stored = self.registrar.apply(Operation::MarkReachable {
            info: reregistration.info.clone(),
            upid: reregistration.pid.upid().clone(),
        });
        ctx.defer(stored, move |this, outcome, ctx| {
            if let Err(error) = outcome {
                let id = &reregistration.id;
                this.end_return(id);
                return tracing::warn!(agent = %id, %error, "agent could not reregister");
            }
            let cost = AGENT_TASKS + reregistration.report.tasks().len();
            if this.unmerged.push(reregistration, cost) {
                this.merge_portion(ctx);
            }
        });
    }

    /// Merges the oldest stored reports. The next portion runs after the messages that are in the mailbox by now, so
    /// requests do not wait for a whole cluster.
    fn merge_portion(&mut self, ctx: &mut Context<Self>) {
        let portion = self.unmerged.take_portion(PORTION_TASKS);
        if portion.is_empty() {
            return;
        }
        for reregistration in portion {
            self.readmit(*reregistration, ctx);
        }
        ctx.local().run(Self::merge_portion);
    }

    /// Answers the report of a returning agent. If the agent is not registered afterwards, it repeats the report.
    fn end_return(&mut self, id: &AgentId) {
        self.returning.remove(id);
        if let Some(processed) = self.unanswered_reports.remove(id) {
            processed.send(());
        }
    }

    /// Adds an agent whose return is stored.
    fn readmit(&mut self, reregistration: Reregistration, ctx: &mut Context<Self>) {
        let Reregistration { id, info, pid, .. } = &reregistration;
        let (id, version) = (id.clone(), reregistration.version.clone());
        self.end_return(&id);
        if self.cluster.agent_at(pid.upid()).is_some() || self.cluster.agent(&id).is_some() {
            return; // another agent has its address or id now; it will try again
        }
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
        let Reregistration { id, info, pid, version, report, conversions } = reregistration;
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
        let mut readmission = self.cluster.readmit(&id, report, unix_ms());
        for framework_id in &readmission.recovered {
            self.framework_added(framework_id);
        }
        for (framework_id, task_id) in &added {
            self.task_added(framework_id, task_id);
        }
        self.announce_use(&id, std::mem::take(&mut readmission.used));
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
