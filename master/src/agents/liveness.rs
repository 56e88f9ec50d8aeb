//! Pings agents, and marks those unreachable that do not answer.

use api::agent::Ping;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::AgentId;

use crate::agents::transitions::{AgentKey, Transition};
use crate::process::MasterProcess;
use crate::registry::Operation;

/// If the master receives at least this number of reregistrations during a ping, a timeout does not count: the answer
/// may be queued behind them.
const REPORTS_MANY: u64 = 1_000;

impl MasterProcess {
    /// Starts watching a newly registered agent: links to it, and pings it.
    pub(crate) fn watch_agent(&mut self, id: &AgentId, ctx: &mut Context<Self>) {
        self.sessions += 1;
        let session = self.sessions;
        let Some(agent) = self.cluster.agent_mut(id) else {
            return;
        };
        agent.session = session;
        agent.missed_pings = 0;
        agent.silent_since_ms = None;
        ctx.link(&agent.pid.upid().clone());
        self.ping(id.clone(), session, ctx);
    }

    /// Pings an agent, unless it has registered again.
    fn ping(&mut self, id: AgentId, session: u64, ctx: &mut Context<Self>) {
        let (timeout, reports) = (self.options.agent_ping_timeout, self.reports);
        let Some(agent) = self.cluster.agent_mut(&id) else {
            return;
        };
        if agent.session != session || self.transitions.is_leaving(&id) {
            return;
        }
        agent.missed_pings += 1;
        let registered = agent.connected;
        let pid = agent.pid.clone();
        let asked = ctx.ask_within(&pid, Ping { registered }, timeout);
        let answered = id.clone();
        ctx.defer(asked, move |this, answer, _| {
            let agent = this.cluster.agent_mut(&answered);
            if let Some(agent) = agent.filter(|agent| agent.session == session && answer.is_ok()) {
                agent.missed_pings = 0;
            }
        });
        ctx.after(timeout, move |this, ctx| {
            this.ping_is_over(id, session, this.reports - reports, ctx)
        });
    }

    /// Any message shows that an agent is alive, even if it is too busy to answer pings in time.
    pub(crate) fn agent_is_alive(&mut self, id: &AgentId) {
        let agent = self.cluster.agent(id);
        if agent.is_some_and(|agent| agent.missed_pings > 0)
            && let Some(agent) = self.cluster.agent_mut(id)
        {
            agent.missed_pings = 0;
        }
    }

    /// Pings an agent again after the timeout of a ping, or marks it unreachable. `reports`: number of reregistrations
    /// that the master received during the ping.
    fn ping_is_over(&mut self, id: AgentId, session: u64, reports: u64, ctx: &mut Context<Self>) {
        let agent = self.cluster.agent_mut(&id);
        let Some(agent) = agent.filter(|agent| agent.session == session) else {
            return;
        };
        if reports >= REPORTS_MANY {
            agent.missed_pings = agent.missed_pings.saturating_sub(1);
        }
        if agent.missed_pings < self.options.max_agent_ping_timeouts.max(1) {
            return self.ping(id, session, ctx);
        }
        let key = AgentKey::At(id.clone(), agent.pid.upid().clone());
        let Ok(begun) = self.transitions.begin(key, Transition::Leaving) else {
            return self.ping(id, session, ctx); // in case the registry rejects the other transition
        };
        tracing::warn!(agent = %id, missed = agent.missed_pings, "agent does not answer");
        let silence = self.options.agent_ping_timeout.saturating_mul(agent.missed_pings);
        agent.silent_since_ms = Some(unix_ms().saturating_sub(silence.as_millis() as u64));
        self.metrics.agents_silent += 1;
        let stored = self
            .registrar
            .apply(Operation::MarkUnreachable { agent_id: id.clone(), since_ms: unix_ms() });
        ctx.defer(stored, move |this, outcome, ctx| {
            this.transitions.end(begun.ticket);
            if let Err(error) = outcome {
                tracing::error!(agent = %id, %error, "agent could not be marked unreachable");
            }
            this.lose_agent(&id, ctx);
        });
    }
}
