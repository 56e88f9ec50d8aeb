//! Frameworks whose scheduler has disconnected, or that end.

use std::time::Duration;

use allocator::Command;
use api::agent::ShutdownFramework;
use api::master::FrameworkState;
use api::scheduler::{self, RejectionCause};
use api::work::WITHOUT_SUCCESSOR_LABEL;
use libproc::ExitReason;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{FrameworkId, Reason, TaskState, TaskStatus};

use crate::audit::Change;
use crate::process::MasterProcess;
use crate::registry::Operation;
use crate::tasks::status::Word;

/// Time after which the master checks whether a disconnected scheduler has ended. One that runs has usually subscribed
/// again by then.
const DEPARTURE: Duration = Duration::from_secs(1);

/// Whether a removed framework gets a message.
pub(crate) enum Farewell {
    /// No message: the framework asked for it, or is disconnected.
    Silent,
    /// The scheduler is told that an operator has ended the framework.
    Told(Box<Change>),
}

impl MasterProcess {
    /// Handles a broken connection to a scheduler. The tasks continue until the failover timeout
    /// ends.
    pub(crate) fn framework_disconnected(&mut self, id: &FrameworkId, ctx: &mut Context<Self>) {
        self.recover_framework_offers(id);
        self.cluster.disconnect_framework(id);
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let timeout = framework.info.failover_timeout;
        tracing::info!(framework = %id, timeout_ms = timeout.as_millis() as u64,
            "framework disconnected");
        if timeout.is_zero() {
            return self.remove_framework(id, Farewell::Silent, ctx);
        }
        self.framework_updated(id);
        self.allocator_client.send(Command::DeactivateFramework(id.clone()));
        self.remember_framework(id);
        self.await_framework(id, timeout, ctx);
    }

    /// Removes a disconnected framework that nobody can take over, if its scheduler has crashed. One that has stopped
    /// has chosen to leave its tasks running.
    pub(crate) fn end_with_process(
        &mut self,
        id: FrameworkId,
        scheduler: &Upid,
        reason: &ExitReason,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(&id) else { return };
        if framework.info.labels.get(WITHOUT_SUCCESSOR_LABEL).is_none() {
            return;
        }
        match reason {
            ExitReason::Panicked(_) => self.remove_framework(&id, Farewell::Silent, ctx),
            ExitReason::Disconnected => {
                let session = framework.session;
                let has_ended = ctx.node().daemon().has_ended(scheduler.address(), DEPARTURE);
                ctx.defer(has_ended, move |this, has_ended, ctx| {
                    let framework = this.cluster.framework(&id);
                    if has_ended && framework.is_some_and(|it| it.session == session) {
                        tracing::info!(framework = %id, "process of the framework has ended");
                        this.remove_framework(&id, Farewell::Silent, ctx);
                    }
                });
            }
            _ => {}
        }
    }

    /// Disconnects the scheduler of a framework, and tells it why.
    pub(crate) fn disconnect_scheduler(
        &mut self,
        id: &FrameworkId,
        reason: String,
        ctx: &mut Context<Self>,
    ) {
        let framework = self.cluster.framework(id).filter(|it| it.is_active());
        let Some(scheduler) = framework.and_then(|framework| framework.pid.clone()) else {
            return;
        };
        tracing::info!(framework = %id, reason, "scheduler disconnected by the master");
        let cause = RejectionCause::Refused;
        ctx.tell(&scheduler, scheduler::Rejected { reason, cause });
        self.unlink_scheduler(scheduler.upid(), ctx);
        self.framework_disconnected(id, ctx);
    }

    /// Removes a framework unless it subscribes again in time.
    pub(crate) fn await_framework(
        &mut self,
        id: &FrameworkId,
        within: Duration,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let (id, session) = (id.clone(), framework.session);
        ctx.after(within, move |this, ctx| {
            let framework = this.cluster.framework(&id);
            if framework.is_some_and(|framework| framework.session == session) {
                tracing::info!(framework = %id, "framework did not subscribe again in time");
                this.remove_framework(&id, Farewell::Silent, ctx);
            }
        });
    }

    /// Removes a framework. Its tasks are killed, and it cannot subscribe again.
    pub(crate) fn remove_framework(
        &mut self,
        id: &FrameworkId,
        farewell: Farewell,
        ctx: &mut Context<Self>,
    ) {
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let word = Word {
            state: TaskState::Killed,
            reason: Reason::FrameworkRemoved,
            message: "the framework was removed",
            at_ms: unix_ms(),
        };
        let pid = framework.pid.clone().filter(|_| framework.is_active());
        let live = framework.live_tasks();
        let info = framework.info.clone();
        let ended: Vec<TaskStatus> = framework
            .tasks()
            .filter(|entry| !entry.task.state.is_terminal())
            .map(|entry| word.of_task(&entry.task))
            .collect();
        self.count_usage_of(id, None);
        self.recover_framework_offers(id);
        let agents = self.cluster.remove_framework(id, word);
        for agent in &agents {
            self.look_after_drain(agent, ctx);
        }
        for agent in agents {
            if let Some(agent) = self.cluster.connected_agent(&agent) {
                let framework_id = id.clone();
                ctx.tell(&agent.pid, ShutdownFramework { framework_id });
            }
        }
        for status in ended {
            self.metrics.ended(id, status.state, status.source, status.reason);
            self.task_updated(id, &status, word.state);
        }
        self.framework_removed(&info);
        if let Some(pid) = pid {
            self.unlink_scheduler(pid.upid(), ctx);
            if matches!(farewell, Farewell::Told(_)) {
                let rejected = scheduler::Rejected {
                    reason: scheduler::REMOVED.to_owned(),
                    cause: RejectionCause::Removed,
                };
                ctx.tell(&pid, rejected);
            }
        }
        self.allocator_client.send(Command::RemoveFramework(id.clone()));
        drop(self.registrar.apply(Operation::EndFramework(id.clone(), unix_ms())));
        self.metrics.frameworks_removed += 1;
        self.operations.forget_framework(id);
        self.metrics.frameworks.remove(id);
        self.events_sent.borrow_mut().remove(id);
        tracing::info!(framework = %id, tasks = live, "framework removed");
        if let Farewell::Told(change) = farewell {
            change.done();
        }
        self.debug_check_invariants();
    }

    /// Waits for frameworks that agents have reported: for as long as agents have to reregister,
    /// plus the failover timeout.
    pub(crate) fn await_recovered(&mut self, ids: &[FrameworkId], ctx: &mut Context<Self>) {
        for id in ids {
            let Some(framework) = self.cluster.framework(id) else {
                continue;
            };
            debug_assert_eq!(framework.state, FrameworkState::Recovered);
            let within = self.options.agent_reregister_timeout;
            let within = within.saturating_add(framework.info.failover_timeout);
            self.await_framework(id, within, ctx);
        }
    }
}
