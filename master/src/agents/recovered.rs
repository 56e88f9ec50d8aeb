//! Agents and frameworks of an earlier master: they are in the registry, and have limited time to
//! return.

use std::sync::Arc;
use std::time::Duration;

use allocator::Command;
use api::master::FrameworkState;
use libproc::Upid;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{AgentId, FrameworkId};

use crate::agents::awaited::AwaitedAgents;
use crate::audit::MachineEvent;
use crate::cluster::{Agent, Framework};
use crate::monitoring::metrics;
use crate::process::MasterProcess;
use crate::registry::{AgentRecord, Operation, Presence};
use crate::routing::Routing;

/// With quotas, offers begin when this percentage of the agents has returned, or after this time.
/// Earlier offers could take resources that a guarantee needs.
const AGENTS_BACK_PERCENT: usize = 80;
const AGENTS_BACK_WITHIN: Duration = Duration::from_secs(10 * 60);
/// Minimum interval at which the deadline of missing agents is checked.
const LOOK_AT_LEAST: Duration = Duration::from_secs(1);
/// Interval at which old entries are removed from the registry.
const FORGET_EVERY: Duration = Duration::from_secs(15 * 60);

impl MasterProcess {
    /// Initializes the master from the registry.
    pub(crate) fn take_over_registry(&mut self) {
        let agents = self.registrar.registry().agents();
        for (id, record) in agents {
            match record.presence {
                Presence::Admitted => drop(self.recovered.insert(id.clone(), record.clone())),
                Presence::Unreachable { since_ms } => {
                    self.cluster.miss_agent(agent_of(id, record), since_ms);
                    if let Some(deactivation) = &record.deactivation {
                        self.cluster.set_deactivation(id, deactivation.clone());
                    }
                }
                Presence::Gone { .. } => self.cluster.remember_gone(id),
            }
        }
        let recovered = self.recovered.iter();
        let recovered = recovered.map(|(id, record)| (record.upid.clone(), id.clone()));
        self.awaited = AwaitedAgents::new(recovered);
        for (id, record) in self.registrar.registry().frameworks() {
            let state = match record.ended_ms {
                None => FrameworkState::Recovered,
                Some(_) => FrameworkState::Completed,
            };
            let mut framework = Framework::new(id.clone(), record.info.clone(), state);
            // The time of registration is not stored. Use the start of this master, or the end of
            // the framework.
            framework.registered_ms = record.ended_ms.unwrap_or(self.started_ms);
            framework.unregistered_ms = record.ended_ms;
            match state {
                FrameworkState::Completed => self.cluster.remember_ended(framework),
                _ => self.cluster.add_framework(framework),
            }
        }
        let services = self.registrar.registry().services().values();
        self.routing = Routing::restored(services.cloned());
        self.quotas = self.registrar.registry().quotas().clone();
        self.machines = Arc::new(self.registrar.registry().machines().clone());
        let weights = self.registrar.registry().weights().iter();
        let weights = weights.filter_map(|(role, thousandths)| {
            let weight = allocator::Weight::from_f64(*thousandths as f64 / 1_000.0);
            Some((role.clone(), weight.ok()?))
        });
        // Weights set by an operator take precedence over the flags.
        self.options.weights.extend(weights);
        self.secrets().check_keys();
    }

    /// Waits for agents and frameworks in the registry.
    pub(crate) fn await_returns(&mut self, ctx: &mut Context<Self>) {
        if !self.registrar.is_stored() {
            return;
        }
        let local = ctx.local();
        let help = "Time to store changes of the registry";
        let stored = metrics::timer(&ctx.metrics(), "registrar/state_store", help);
        // If a change cannot be stored, the master must end.
        self.registrar.begin(stored, move || local.run(|_, ctx| ctx.terminate()));
        let help = "Time to read the registry when the master started";
        let fetched = metrics::timer(&ctx.metrics(), "registrar/state_fetch", help);
        fetched.record(self.registrar.fetch_took());
        let now_ms = unix_ms();
        let grace = self.options.agent_reregister_timeout;
        let away = |(id, record): (&FrameworkId, &crate::registry::FrameworkRecord)| {
            let for_ms = record.away_since_ms.map_or(0, |since| now_ms.saturating_sub(since));
            let timeout = record.info.failover_timeout;
            let left = timeout.saturating_sub(Duration::from_millis(for_ms));
            // It may have tried to subscribe while there was no master.
            (record.ended_ms.is_none()).then(|| (id.clone(), left.max(grace)))
        };
        let frameworks = self.registrar.registry().frameworks().filter_map(away);
        let frameworks: Vec<(FrameworkId, Duration)> = frameworks.collect();
        for (id, within) in frameworks {
            self.await_framework(&id, within, ctx);
        }
        tracing::info!(agents = self.recovered.len(), "waiting for agents to reregister");
        self.look_for_missing(ctx);
        self.forget_later(ctx);
        if !self.quotas.is_empty() && !self.recovered.is_empty() {
            let missing = self.recovered.len() * (100 - AGENTS_BACK_PERCENT) / 100;
            self.offers_wait_for = Some(missing);
            self.allocator_client.send(Command::Pause);
            ctx.after(AGENTS_BACK_WITHIN, |this, _| this.offer_again());
        }
    }

    /// Begins to make offers when enough agents have returned, and answers all waiting reconciliations after the last
    /// one.
    pub(crate) fn agent_is_back(&mut self, ctx: &Context<Self>) {
        let missing = self.offers_wait_for;
        if missing.is_some_and(|missing| self.recovered.len() <= missing) {
            self.offer_again();
        }
        if !self.is_learning() {
            self.answer_all_asked(ctx);
        }
    }

    fn offer_again(&mut self) {
        if self.offers_wait_for.take().is_some() {
            self.allocator_client.send(Command::Resume);
        }
    }

    /// Waits until agents that are missing have to be given up.
    fn look_for_missing(&mut self, ctx: &mut Context<Self>) {
        if self.recovered.is_empty() {
            return;
        }
        let now = self.started.elapsed();
        let deadline = self.awaited.deadline(self.recovered.len(), &self.options);
        if now >= deadline {
            self.give_up_missing(ctx);
        }
        // The deadline can come closer when agents return, but not by more than this.
        let pause = self.options.agent_silence().max(LOOK_AT_LEAST);
        let left = deadline.saturating_sub(now);
        let pause = if left.is_zero() { pause } else { pause.min(left) };
        ctx.after(pause, Self::look_for_missing);
    }

    /// Gives up the agent that had the address of a new one.
    pub(crate) fn give_up_former_at(&mut self, upid: &Upid, ctx: &mut Context<Self>) {
        let former = self.awaited.former_at(upid);
        let former =
            former.filter(|id| self.recovered.contains_key(*id) && self.may_leave(id)).cloned();
        if let Some(id) = former {
            self.awaited.returned(self.started.elapsed()); // the machine has returned
            self.give_up(vec![id], "another agent has registered at its address", ctx);
        }
    }

    /// Marks agents unreachable that did not reregister in time.
    fn give_up_missing(&mut self, ctx: &mut Context<Self>) {
        let registry = self.registrar.registry();
        let is_admitted = |id: &&AgentId| {
            let record = registry.agent(id);
            record.is_some_and(|record| {
                record.presence == Presence::Admitted && !self.too_old.contains(&record.upid)
            })
        };
        let missing = self.recovered.keys().filter(is_admitted);
        let missing = missing.filter(|id| self.may_leave(id));
        let missing: Vec<AgentId> = missing.cloned().collect();
        let admitted = self.registrar.registry().agents();
        let admitted = admitted.filter(|(_, record)| record.presence == Presence::Admitted);
        let limit =
            admitted.count() * usize::from(self.options.recovery_agent_removal_limit_percent);
        if missing.len() * 100 > limit {
            tracing::error!(missing = missing.len(), "too many agents are missing, shutting down");
            return ctx.terminate();
        }
        for id in &missing {
            self.machine_event(MachineEvent::Lost, id, ctx);
        }
        self.give_up(missing, "it did not reregister in time", ctx);
    }

    fn give_up(&mut self, missing: Vec<AgentId>, why: &'static str, ctx: &mut Context<Self>) {
        for id in missing {
            let Ok(ticket) = self.begin_to_leave(&id) else { continue };
            let hostname = self.recovered.get(&id).map(|record| &record.info.hostname);
            tracing::warn!(agent = %id, hostname, why, "agent is unreachable");
            self.metrics.agents_silent += 1;
            let since_ms = unix_ms();
            let operation = Operation::MarkUnreachable { agent_id: id.clone(), since_ms };
            let stored = self.registrar.apply(operation);
            ctx.defer(stored, move |this, outcome, ctx| {
                this.transitions.end(ticket);
                if let Err(error) = outcome {
                    return tracing::error!(agent = %id, %error, "agent could not be marked unreachable");
                }
                this.agent_missed(&id, since_ms, ctx);
            });
        }
    }

    /// Handles an agent that did not reregister in time. Its tasks are unknown, so each framework
    /// is told about the agent, and reconciles.
    fn agent_missed(&mut self, id: &AgentId, since_ms: u64, ctx: &Context<Self>) {
        let Some(record) = self.recovered.remove(id) else {
            return;
        };
        self.metrics.agents_unreachable += 1;
        self.metrics.agents_missing += 1;
        self.cluster.miss_agent(agent_of(id, &record), since_ms);
        if let Some(deactivation) = record.deactivation {
            self.cluster.set_deactivation(id, deactivation);
        }
        self.awaited_agent_failed(id, ctx);
    }

    /// Tells all frameworks that an agent is lost whose tasks are unknown, so that they reconcile.
    pub(crate) fn awaited_agent_failed(&mut self, id: &AgentId, ctx: &Context<Self>) {
        self.report_lost_agent(id, ctx);
        self.answer_asked(id, ctx);
        self.agent_is_back(ctx); // offers may have waited for it
    }

    /// Returns whether agents or schedulers of the previous master are about to reconnect. Until then, lists of tasks
    /// are incomplete.
    pub(crate) fn is_settling(&self) -> bool {
        let mut frameworks = self.registrar.registry().frameworks();
        // Schedulers that were already disconnected from the previous master are not expected soon.
        let mut awaits_schedulers = || {
            frameworks.any(|(id, record)| {
                let framework = self.cluster.framework(id);
                record.away_since_ms.is_none()
                    && framework.is_some_and(|it| it.state == FrameworkState::Recovered)
            })
        };
        self.awaited.are_returning(self.started.elapsed())
            && (!self.recovered.is_empty() || awaits_schedulers())
    }

    /// Returns whether an agent exists, reachable or not.
    pub(crate) fn knows_agent(&self, id: &AgentId) -> bool {
        self.cluster.has_agent(id) || self.recovered.contains_key(id)
    }

    /// Copies the registry's record of an agent that has not reregistered yet. Returns false if the
    /// agent is not awaited.
    pub(crate) fn refresh_awaited(&mut self, id: &AgentId) -> bool {
        let record = self.registrar.registry().agent(id).cloned();
        match (self.recovered.get_mut(id), record) {
            (Some(awaited), Some(record)) => {
                *awaited = record;
                true
            }
            _ => false,
        }
    }

    fn forget_later(&mut self, ctx: &mut Context<Self>) {
        ctx.after(FORGET_EVERY, |this, ctx| {
            let age_ms = this.options.registry_max_agent_age.as_millis() as u64;
            let before_ms = unix_ms().saturating_sub(age_ms);
            drop(this.registrar.apply(Operation::Forget { before_ms }));
            this.forget_later(ctx);
        });
    }

    /// Stores a framework in the registry, without waiting for the result. If it is lost, the
    /// framework subscribes again, or agents report it.
    pub(crate) fn remember_framework(&mut self, id: &FrameworkId) {
        let Some(framework) = self.cluster.framework(id) else {
            return;
        };
        let record = crate::registry::FrameworkRecord {
            info: framework.info.clone(),
            away_since_ms: (!framework.is_active()).then(unix_ms),
            ended_ms: None,
        };
        drop(self.registrar.apply(Operation::KeepFramework(record)));
    }
}

/// Returns a disconnected agent from its registry entry.
pub(crate) fn agent_of(id: &AgentId, record: &AgentRecord) -> Agent {
    let pid = Pid::assume(record.upid.clone());
    let mut agent = Agent::new(id.clone(), record.info.clone(), pid, String::new());
    agent.connected = false;
    agent
}
