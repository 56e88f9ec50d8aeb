//! Recovery after a restart: waits for the executors of the previous agent, and ends those that do
//! not reconnect.

use std::net::SocketAddr;
use std::time::Duration;

use api::executor::Reconnect;
use libproc::Context;
use types::{ContainerId, Reason, TaskState};

use crate::agent::Agent;
use crate::agent_state::Phase;
use crate::launcher::{Destroy, end_orphans};
use crate::life::Input;
use crate::nested::Name;

/// Interval at which executors are told the new address of the agent.
const REMIND: Duration = Duration::from_secs(2);

/// Executors of the previous agent that have not been handled yet.
#[derive(Debug, Default)]
pub(crate) struct UnresolvedExecutors {
    /// Executors that are expected to reconnect.
    pub(crate) awaited: Vec<ContainerId>,
    pub(crate) ending: Vec<ContainerId>,
    pub(crate) gone: Vec<ContainerId>,
    pub(crate) nested: Vec<(Name, u32)>,
    pub(crate) strangers: Vec<String>,
    pub(crate) orphans: Vec<(u32, std::path::PathBuf)>,
    /// Address of the previous agent, if it was another one.
    pub(crate) moved_from: Option<SocketAddr>,
}

impl Agent {
    /// Handles everything that the previous agent has left, except for executors that are expected
    /// to reconnect.
    pub(crate) fn take_over(&mut self, ctx: &mut Context<Self>) {
        let UnresolvedExecutors { awaited, ending, gone, nested, strangers, orphans, moved_from } =
            std::mem::take(&mut self.left);
        self.agent_changed();
        self.write_down();
        self.restore_nested(nested);
        self.restore_networks(ctx);
        for container_id in strangers {
            // Its task never arrived here, or was replaced elsewhere.
            tracing::warn!(container = container_id, "ending a container without a record");
            self.launch.destroy(&container_id, Destroy::Now);
        }
        for container_id in ending {
            let executor = self.state.executor_in(&container_id);
            let grace = executor.map_or(Duration::ZERO, |executor| self.grace(executor));
            let how = Destroy::After { grace };
            self.launch.destroy(container_id.as_str(), how);
        }
        if let Some(agent_id) = self.info.id.clone() {
            self.collect_former(&agent_id);
            self.collect_left(&agent_id);
        }
        self.drop_what_was_fetched_for(ctx);
        self.left.awaited = awaited;
        self.left.moved_from = moved_from;
        if orphans.is_empty() {
            return self.report_exited(gone, ctx);
        }
        tracing::warn!(orphans = orphans.len(), "ending processes that have lost their launcher");
        let ended = async move {
            let orphans = orphans.iter().map(|(pid, sandbox)| (*pid, sandbox.as_path()));
            end_orphans(orphans.collect()).await;
        };
        ctx.defer(ended, |agent, (), ctx| agent.report_exited(gone, ctx));
    }

    fn report_exited(&mut self, gone: Vec<ContainerId>, ctx: &mut Context<Self>) {
        for container_id in gone {
            self.container_ended(&container_id, None, ctx);
        }
    }

    /// Asks the executors of the previous agent to reconnect, and ends them if they do not.
    pub(crate) fn await_executors(&mut self, ctx: &mut Context<Self>) {
        let timeout = self.options.executor_reregistration_timeout;
        for container_id in std::mem::take(&mut self.left.awaited) {
            let Some(executor) = self.state.in_container(&container_id) else {
                continue;
            };
            if executor.command_only.is_some() {
                self.command_runs(&container_id, ctx); // in case the previous agent did not report it
                continue;
            }
            if executor.phase() == Phase::Starting {
                let timeout = self.options.executor_registration_timeout;
                self.expect_registration(&container_id, timeout, ctx);
                continue;
            }
            if let Some(process) = &executor.process {
                if !executor.earlier_keys.is_empty() {
                    let label = executor.container_id.as_str();
                    // Fails only if the record is damaged. The executor is then ended.
                    let _ = ctx.node().daemon().accept_delegate(label, &executor.earlier_keys);
                }
                if executor.delegated || !executor.earlier_keys.is_empty() {
                    ctx.node().daemon().expect_delegate(process.upid().address());
                }
            }
            let late = container_id.clone();
            let timer = ctx.after(timeout, move |agent, ctx| agent.not_back(&late, timeout, ctx));
            self.set_timeout(&container_id, timer);
            self.ask_to_reconnect(container_id, ctx);
        }
    }

    /// Asks an executor to reconnect. If the address of the agent has changed, this is repeated: the executor ignores
    /// other addresses until it has noticed the exit of the previous agent.
    fn ask_to_reconnect(&mut self, container_id: ContainerId, ctx: &mut Context<Self>) {
        let is_awaited =
            self.state.activity(&container_id).is_some_and(|activity| activity.timeout.is_some());
        let executor = self.state.executor_in(&container_id);
        let Some(process) = executor.and_then(|executor| executor.process.as_ref()) else {
            return;
        };
        if !is_awaited {
            return;
        }
        ctx.tell(process, Reconnect {});
        if self.left.moved_from.is_some() {
            ctx.after(REMIND, |agent, ctx| {
                agent.ask_to_reconnect(container_id, ctx);
            });
        }
    }

    fn not_back(&mut self, container_id: &ContainerId, timeout: Duration, ctx: &mut Context<Self>) {
        self.stop_timeout(container_id, ctx);
        if self.state.executor_in(container_id).is_none() {
            return;
        }
        tracing::warn!(container = %container_id, "executor did not reconnect in time");
        let reason = Reason::ExecutorReregistrationTimeout;
        match self.left.moved_from {
            None => {
                let message = format!("The executor did not come back within {timeout:?}");
                self.set_outcome(container_id, TaskState::Failed, reason, message);
            }
            Some(before) => {
                let message = format!(
                    "The address of the agent has changed from {before} to {}, and the executor could not reconnect \
                     within {timeout:?}",
                    self.at
                );
                self.set_outcome(container_id, TaskState::Gone, reason, message);
            }
        }
        self.live(container_id, Input::Kill, ctx);
        self.write_down();
    }
}
